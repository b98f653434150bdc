//! Measures the progress of a connection between nodes in bytes, and closes a connection that makes none.
//!
//! On a slow link, one message takes many seconds, and so does an HTTP/2 ping that waits behind it. So progress is
//! measured on the byte stream, below both. A write alone does not count, because the kernel may merely have buffered
//! it.

use dtkv_host::network::Duplex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::server::Connected;

/// A connection counts as having *moved* each time it has carried this much. That is more than the small packets that
/// pass despite a wrong MTU, and takes an eighth of a second at 1 Mbit/s.
const STEP_BYTES: usize = 16 << 10;
/// A connection is checked this many times in each keep-alive interval.
const CHECKS_PER_INTERVAL: u32 = 5;
/// A connection is closed within two keep-alive intervals of silence. Checks are counted rather than timed, so that a
/// pause of this process does not count as silence.
const SILENT_CHECKS_MAX: u32 = 2 * CHECKS_PER_INTERVAL - 1;

/// Counts the bytes that have certainly crossed a connection.
#[derive(Debug, Default)]
pub(super) struct Meter {
    bytes: AtomicUsize,
    /// The value of `bytes` when the connection last moved.
    step_at: AtomicUsize,
}

impl Meter {
    pub fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether the connection has moved since this last returned true.
    pub fn has_moved(&self) -> bool {
        let bytes = self.bytes.load(Ordering::Relaxed);
        let has_moved = bytes.wrapping_sub(self.step_at.load(Ordering::Relaxed)) >= STEP_BYTES;
        if has_moved {
            self.step_at.store(bytes, Ordering::Relaxed);
        }
        has_moved
    }
}

/// A connection with a meter. Requests that arrive on it get `I` as an extension.
pub(super) struct Wire<I = ()> {
    stream: Box<dyn Duplex>,
    meter: Arc<Meter>,
    info: I,
    /// Whether the last write found the buffer full.
    is_blocked: bool,
    period: Duration,
    check: Pin<Box<Sleep>>,
    checked_bytes: usize,
    silent_checks: u32,
}

impl<I> Wire<I> {
    /// Wraps a stream. The side that has dialled pings after `keep_alive` of silence.
    pub fn new(stream: Box<dyn Duplex>, meter: Arc<Meter>, keep_alive: Duration, info: I) -> Wire<I> {
        let period = keep_alive / CHECKS_PER_INTERVAL;
        let check = Box::pin(sleep(period));
        Wire { stream, meter, info, is_blocked: false, period, check, checked_bytes: 0, silent_checks: 0 }
    }

    /// For a read or write that has to wait: fails once the connection has been silent for too long.
    fn wait<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        while self.silent_checks < SILENT_CHECKS_MAX {
            std::task::ready!(self.check.as_mut().poll(context));
            self.check.as_mut().reset(Instant::now() + self.period);
            let bytes = self.meter.bytes.load(Ordering::Relaxed);
            self.silent_checks = if bytes == self.checked_bytes { self.silent_checks + 1 } else { 0 };
            self.checked_bytes = bytes;
        }
        let text = format!("no byte has crossed the connection for {:?}", self.period * SILENT_CHECKS_MAX);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)))
    }

    /// Counts a write as progress if the previous one was blocked: a full buffer drains only when the other machine has
    /// accepted bytes.
    fn record_write(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let was_blocked = std::mem::replace(&mut self.is_blocked, written.is_pending());
        match written {
            Poll::Pending => return self.wait(context),
            Poll::Ready(Ok(bytes)) if was_blocked => self.meter.add(bytes),
            Poll::Ready(_) => {}
        }
        written
    }
}

impl<I: Clone + Send + Sync + 'static> Connected for Wire<I> {
    type ConnectInfo = I;

    fn connect_info(&self) -> I {
        self.info.clone()
    }
}

impl<I: Unpin> AsyncRead for Wire<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_pending() {
            return self.wait(context);
        }
        self.meter.add(buffer.filled().len() - before);
        read
    }
}

impl<I: Unpin> AsyncWrite for Wire<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.record_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.record_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        if flushed.is_pending() { self.wait(context) } else { flushed }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(context);
        if closed.is_pending() { self.wait(context) } else { closed }
    }
}
