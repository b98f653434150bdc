//! Limits the memory of responses that clients have not taken yet.
//!
//! Each connection buffers little, but a large value is copied for each of them, and a node has thousands. Beyond the
//! limit, watches wait, and the node closes the connections that have stopped reading. A watch loses nothing by that: its
//! client continues at its cursor.

use bytes::Bytes;
use dtkv_node_base::clock;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_net::accept::Origin;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::time::Sleep;

/// Smaller parts of a response are not counted.
const COUNTED_BYTES_MIN: usize = 16 << 10;
/// However little memory there is, the largest answer fits.
const LIMIT_BYTES_MIN: usize = 16 << 20;
/// A connection that has not taken a part of a response for this long has stopped reading.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// How often a waiting watch checks for room.
const WAIT: Duration = Duration::from_millis(10);

/// The responses of this node that wait for their connections.
pub(crate) struct Unsent {
    bytes: AtomicUsize,
    bytes_max: usize,
    parts: Mutex<Parts>,
}

#[derive(Default)]
struct Parts {
    next: u64,
    /// Oldest first.
    waiting: BTreeMap<u64, (Instant, usize, Arc<Origin>)>,
    /// Their sum. It leaves out the parts on connections that are being closed.
    bytes: usize,
}

impl Unsent {
    pub fn new(bytes_max: usize) -> Arc<Unsent> {
        let bytes_max = bytes_max.max(LIMIT_BYTES_MIN);
        Arc::new(Unsent { bytes: AtomicUsize::new(0), bytes_max, parts: Mutex::default() })
    }

    /// Counts the body of a response on this connection. That of a watch waits while there is no room.
    pub fn count<B>(self: &Arc<Self>, body: B, origin: Arc<Origin>, is_watch: bool) -> Counted<B> {
        Counted { body, unsent: self.clone(), origin, is_watch, pause: None }
    }

    fn is_full(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > self.bytes_max
    }

    fn add(self: &Arc<Self>, data: Bytes, origin: &Arc<Origin>) -> Bytes {
        if data.len() < COUNTED_BYTES_MIN || planted::has(Mistake::UnsentNotCounted) {
            return data;
        }
        let mut parts = self.parts.lock();
        let number = parts.next;
        (parts.next, parts.bytes) = (number + 1, parts.bytes + data.len());
        parts.waiting.insert(number, (clock::now(), data.len(), origin.clone()));
        drop(parts);
        self.bytes.fetch_add(data.len(), Ordering::Relaxed);
        if self.is_full() {
            self.close_stalled();
        }
        Bytes::from_owner(Part { data, number, unsent: self.clone() })
    }

    /// Answers to other calls cannot wait, because they exist already. So at twice the limit, age does not matter.
    fn close_stalled(&self) {
        let parts = &mut *self.parts.lock();
        while let Some(oldest) = parts.waiting.first_entry()
            && (oldest.get().0.elapsed() >= STALLED_AFTER || parts.bytes > 2 * self.bytes_max)
        {
            let (_, bytes, origin) = oldest.remove();
            parts.bytes -= bytes;
            if !origin.is_closing() {
                tracing::debug!(address = %origin.address, "closing a connection that does not read its responses");
                origin.close_now();
            }
        }
    }
}

/// A part of a response, until its connection has written or dropped it.
struct Part {
    data: Bytes,
    number: u64,
    unsent: Arc<Unsent>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.unsent.bytes.fetch_sub(self.data.len(), Ordering::Relaxed);
        let mut parts = self.unsent.parts.lock();
        if parts.waiting.remove(&self.number).is_some() {
            parts.bytes -= self.data.len();
        }
    }
}

/// See [`Unsent::count`].
pub(crate) struct Counted<B> {
    body: B,
    unsent: Arc<Unsent>,
    origin: Arc<Origin>,
    is_watch: bool,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Counted<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        while self.is_watch && self.unsent.is_full() {
            ready!(
                self.pause.get_or_insert_with(|| Box::pin(tokio::time::sleep(WAIT))).as_mut().poll(context)
            );
            self.pause = None;
            self.unsent.close_stalled();
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(|data| self.unsent.add(data, &self.origin)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_net::tls::PortKind;
    use futures::FutureExt;
    use std::future::poll_fn;

    /// A connection, and the only part of a response of 6 MiB on it.
    fn respond(
        unsent: &Arc<Unsent>,
        is_watch: bool,
    ) -> (Arc<Origin>, impl Future<Output = Bytes> + Unpin + use<>) {
        let origin = Arc::new(Origin::new(PortKind::Client, [127, 0, 0, 1].into(), false, None));
        let mut body = unsent.count(axum::body::Body::from(vec![0; 6 << 20]), origin.clone(), is_watch);
        let frame = poll_fn(move |context| Pin::new(&mut body).poll_frame(context));
        (origin, frame.map(|frame| frame.unwrap().unwrap().into_data().unwrap()))
    }

    async fn stall(unsent: &Arc<Unsent>, count: usize, is_watch: bool) -> Vec<(Arc<Origin>, Bytes)> {
        let stall = |(origin, part)| async { (origin, part.await) };
        let responses = (0..count).map(|_| respond(unsent, is_watch));
        futures::future::join_all(responses.map(stall)).await
    }

    #[tokio::test]
    async fn a_watch_waits_until_connections_that_do_not_read_are_closed() {
        let unsent = Unsent::new(0);
        let stalled = stall(&unsent, 3, true).await;
        let (origin, mut next) = respond(&unsent, true);
        while !stalled.iter().all(|(origin, _)| origin.is_closing()) {
            assert!(tokio::time::timeout(WAIT, &mut next).await.is_err());
        }
        drop(stalled);
        drop(next.await);
        assert!(!origin.is_closing());
        assert_eq!((unsent.bytes.load(Ordering::Relaxed), unsent.parts.lock().bytes), (0, 0));
    }

    #[tokio::test]
    async fn answers_that_cannot_wait_displace_the_oldest() {
        let open = async || {
            let stalled = stall(&Unsent::new(0), 8, false).await;
            stalled.iter().map(|(origin, _)| !origin.is_closing()).collect::<Vec<_>>()
        };
        let found = open().await;
        assert!(found[7] && !found[..3].contains(&true), "{found:?}");
        let _planted = Mistake::UnsentNotCounted.plant();
        assert_eq!(open().await, [true; 8]);
    }
}
