//! Write coalescing, like `TCP_CORK`: buffers the writes of a connection during one poll of its task, so that answers
//! that are ready together leave in one system call. h2 would make one for each answer of 256 bytes or more.

use super::intake::Intake;
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The limit of the buffer. A write that does not fit goes to the stream without a copy.
const COLLECTED_BYTES_MAX: usize = 32 << 10;

/// A stream that ignores flushes. Its owner keeps a clone, and calls [`Corked::poll_send`] before its task sleeps.
pub(super) struct Corked<S>(Arc<Mutex<Inner<S>>>);

struct Inner<S> {
    stream: S,
    collected: Vec<u8>,
    intake: Intake,
}

impl<S> Clone for Corked<S> {
    fn clone(&self) -> Corked<S> {
        Corked(self.0.clone())
    }
}

impl<S: AsyncWrite + Unpin> Corked<S> {
    pub fn new(stream: S, intake: Intake) -> Corked<S> {
        Corked(Arc::new(Mutex::new(Inner { stream, collected: Vec::new(), intake })))
    }

    /// Writes and flushes the buffer.
    pub fn poll_send(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let inner = &mut *self.0.lock();
        inner.intake.after_poll(context);
        ready!(inner.poll_drain(context))?;
        Pin::new(&mut inner.stream).poll_flush(context)
    }
}

impl<S: AsyncWrite + Unpin> Inner<S> {
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.collected.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.collected))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                // Most connections are idle, and keep no buffer.
                all if all == self.collected.len() => self.collected = Vec::new(),
                some => drop(self.collected.drain(..some)),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Writes the buffer and then the slices, in one call if possible. Returns how many bytes of the slices were
    /// written.
    fn poll_write_behind(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        while !self.collected.is_empty() {
            let all = [&[IoSlice::new(&self.collected)], slices].concat();
            match ready!(Pin::new(&mut self.stream).poll_write_vectored(context, &all))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                some if some <= self.collected.len() => self.collected = self.collected.split_off(some),
                more => return Poll::Ready(Ok(more - std::mem::take(&mut self.collected).len())),
            }
        }
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Inner { stream, intake, .. } = &mut *self.0.lock();
        intake.poll_read(stream, context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Corked<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let inner = &mut *self.0.lock();
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        let written = if inner.collected.len() + bytes > COLLECTED_BYTES_MAX {
            inner.poll_write_behind(context, slices)
        } else {
            inner.collected.reserve(bytes);
            slices.iter().for_each(|slice| inner.collected.extend_from_slice(slice));
            Poll::Ready(Ok(bytes))
        };
        inner.intake.record_write(&written);
        written
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.0.lock().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use proptest::prelude::*;
    use std::future::poll_fn;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test]
    async fn small_writes_wait_for_the_end_of_the_turn() {
        let (near, mut far) = duplex(100);
        let mut corked = Corked::new(near, Intake::new(1));
        let mut read = [0; 100];
        for part in ["one", "two"] {
            corked.write_all(part.as_bytes()).await.unwrap();
            corked.flush().await.unwrap();
        }
        assert!(far.read(&mut read).now_or_never().is_none());
        poll_fn(|context| corked.poll_send(context)).await.unwrap();
        assert_eq!(far.read(&mut read).await.unwrap(), 6);
        assert_eq!(corked.0.lock().collected.capacity(), 0);
    }

    proptest! {
        #[test]
        fn a_slow_reader_gets_all_bytes_in_order_and_little_is_kept(
            lengths in prop::collection::vec(prop_oneof![0..500_usize, 20_000..50_000_usize], 0..8),
            room in 100..40_000_usize,
        ) {
            let (near, mut far) = duplex(room);
            let parts = Vec::from_iter(lengths.iter().map(|length| Vec::from_iter((0..*length).map(|at| (at % 251) as u8))));
            let (mut corked, mut read) = (Corked::new(near, Intake::new(1)), Vec::new());
            let write = async {
                for part in &parts {
                    corked.write_all(part).await?;
                    assert!(corked.0.lock().collected.len() <= COLLECTED_BYTES_MAX);
                }
                corked.shutdown().await
            };
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            runtime.block_on(futures::future::try_join(write, far.read_to_end(&mut read)))?;
            prop_assert!(read == parts.concat());
        }
    }
}
