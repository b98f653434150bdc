//! Liveness detection for an HTTP/2 connection between a client and a node, based on the bytes that cross it.
//!
//! On a narrow link, a ping or its answer waits behind a large message, and hyper ignores all other traffic once it has
//! sent a ping. So hyper only sends the pings, and [`Wire`] decides when to give up. Kernels and proxies buffer
//! megabytes, so only the reader knows that a message still makes progress. It reports that with *receipts*: empty
//! frames of a type that HTTP/2 ignores.

mod frames;
#[cfg(test)]
mod tests;

use crate::network::Duplex;
use frames::{Frames, Kind, RECEIPT};
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// The timeout for hyper. It ends a connection whose peer keeps sending, but never answers a ping.
pub const PING_WAIT_MAX: Duration = Duration::from_secs(600);
/// The fewest bytes for one receipt. It is only about a packet, because many connections may share a narrow link.
const STEP_BYTES: usize = 1 << 10;
/// The shortest time between receipts. A fast link needs none.
const STEP_TIME: Duration = Duration::from_millis(250);
/// A transfer counts as active for this long after it last made progress. That covers a lost packet on a long link.
const STEP_AGE_MAX: Duration = Duration::from_secs(3);

/// When one side pings, and how long it then waits.
#[derive(Clone, Copy, Debug)]
pub struct KeepAlive {
    /// hyper pings a connection that has been quiet for this time.
    pub interval: Duration,
    /// The connection ends if it stays quiet for this time more.
    pub timeout: Duration,
}

/// Shows whether a slow transfer occupies a connection.
#[derive(Clone, Debug, Default)]
pub struct Transfers(Arc<Mutex<Option<Instant>>>);

impl Transfers {
    /// Whether a slow transfer makes progress, in either direction. Other messages queue behind it, so their delay does
    /// not mean that the peer is silent.
    pub fn are_moving(&self) -> bool {
        self.0.lock().is_some_and(|step| step.elapsed() < STEP_AGE_MAX)
    }

    fn record_progress(&self, now: Instant) {
        *self.0.lock() = Some(now);
    }
}

/// The bytes that have arrived since the last receipt, or since a read last ended at a frame boundary.
struct Step {
    since: Instant,
    bytes: usize,
}

/// A stream that sends receipts, and fails when its peer is silent. One task must both read and write it.
pub struct Wire<S> {
    stream: S,
    keep_alive: KeepAlive,
    transfers: Transfers,
    incoming: Frames,
    outgoing: Frames,
    /// When bytes last arrived, or the peer last accepted bytes of a blocked write.
    alive_at: Instant,
    unanswered_pings: u32,
    is_write_blocked: bool,
    is_flush_blocked: bool,
    /// Exists while a ping or a write waits for the peer.
    timer: Option<Pin<Box<Sleep>>>,
    step: Option<Step>,
    /// The rest of a receipt that was written in part.
    unsent: &'static [u8],
}

impl<S: Duplex> Wire<S> {
    /// The client's end of a new connection.
    pub fn of_client(stream: S, keep_alive: KeepAlive, transfers: Transfers) -> Wire<S> {
        Wire { transfers, outgoing: Frames::after_preface(), ..Wire::new(stream, keep_alive) }
    }

    /// The node's end of a new connection.
    pub fn of_node(stream: S, keep_alive: KeepAlive) -> Wire<S> {
        Wire { incoming: Frames::after_preface(), ..Wire::new(stream, keep_alive) }
    }

    fn new(stream: S, keep_alive: KeepAlive) -> Wire<S> {
        Wire {
            stream,
            keep_alive,
            transfers: Transfers::default(),
            incoming: Frames::default(),
            outgoing: Frames::default(),
            alive_at: Instant::now(),
            unanswered_pings: 0,
            is_write_blocked: false,
            is_flush_blocked: false,
            timer: None,
            step: None,
            unsent: &[],
        }
    }

    /// Fails if a ping or a write waits for the peer, and the peer has been silent for too long. Otherwise arms a timer
    /// that wakes the task.
    fn check_silence(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.unanswered_pings == 0 && !self.is_write_blocked && !self.is_flush_blocked {
            self.timer = None;
            return Ok(());
        }
        let KeepAlive { interval, timeout } = self.keep_alive;
        let limit = interval + timeout;
        // The peer gets the whole timeout, even if this process has paused or has asked late.
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(Instant::now() + timeout)));
        while timer.as_mut().poll(context).is_ready() {
            if self.alive_at + limit <= timer.deadline() {
                let message = format!("no byte has crossed the connection for {limit:?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            }
            timer.as_mut().reset(self.alive_at + limit);
        }
        Ok(())
    }

    /// Records received bytes. Returns whether a receipt is due.
    fn record_read(&mut self, bytes: &[u8]) -> bool {
        let now = Instant::now();
        self.alive_at = now;
        self.incoming.follow(bytes, |kind| match kind {
            Kind::Pong => self.unanswered_pings = self.unanswered_pings.saturating_sub(1),
            Kind::Receipt => self.transfers.record_progress(now),
            Kind::Ping | Kind::Other => {}
        });
        let step = self.step.get_or_insert(Step { since: now, bytes: 0 });
        step.bytes += bytes.len();
        let is_complete = step.bytes >= STEP_BYTES && step.since + STEP_TIME <= now;
        if is_complete {
            *step = Step { since: now, bytes: 0 };
            self.transfers.record_progress(now);
        }
        // The read ended at a frame boundary, so the link keeps up. The wait for the next frame is not part of a
        // transfer.
        if self.incoming.is_at_boundary() {
            self.step = None;
        }
        is_complete
    }

    /// Sends a receipt, unless other bytes are being written, which prove liveness to the peer just as well.
    fn send_receipt(&mut self, context: &mut Context<'_>) {
        if self.outgoing.is_at_boundary() && self.unsent.is_empty() && !self.is_write_blocked {
            self.unsent = &RECEIPT;
            // The next write or flush completes it, or meets the same error.
            if matches!(self.poll_unsent(context), Poll::Ready(Ok(()))) {
                let _ = Pin::new(&mut self.stream).poll_flush(context);
            }
        }
    }

    fn poll_unsent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unsent = &self.unsent[written..],
            }
        }
        Poll::Ready(Ok(()))
    }

    fn record_written(&mut self, slices: &[IoSlice<'_>], mut bytes: usize) {
        for slice in slices {
            let part = &slice[..bytes.min(slice.len())];
            bytes -= part.len();
            self.outgoing.follow(part, |kind| self.unanswered_pings += u32::from(kind == Kind::Ping));
        }
    }

    /// Completes a partly written receipt, and then writes.
    fn write_with(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let written = match self.poll_unsent(context)? {
            Poll::Ready(()) => write(Pin::new(&mut self.stream), context)?,
            Poll::Pending => Poll::Pending,
        };
        let was_blocked = std::mem::replace(&mut self.is_write_blocked, written.is_pending());
        if let Poll::Ready(bytes) = written {
            self.record_written(slices, bytes);
            // A full send buffer drains only when the other machine has accepted bytes.
            if was_blocked {
                self.alive_at = Instant::now();
            }
        }
        self.check_silence(context)?;
        written.map(Ok)
    }

    /// Completes a partly written receipt, and then flushes or shuts down.
    fn flush_with(
        &mut self,
        context: &mut Context<'_>,
        flush: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        let flushed = match self.poll_unsent(context)? {
            Poll::Ready(()) => flush(Pin::new(&mut self.stream), context)?,
            Poll::Pending => Poll::Pending,
        };
        let was_blocked = std::mem::replace(&mut self.is_flush_blocked, flushed.is_pending());
        if was_blocked && flushed.is_ready() {
            self.alive_at = Instant::now();
        }
        self.check_silence(context)?;
        flushed.map(Ok)
    }
}

impl<S: Duplex> AsyncRead for Wire<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if Pin::new(&mut self.stream).poll_read(context, buffer)?.is_pending() {
            self.check_silence(context)?;
            return Poll::Pending;
        }
        if self.record_read(&buffer.filled()[before..]) {
            self.send_receipt(context);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Duplex> AsyncWrite for Wire<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write_with(context, &[IoSlice::new(bytes)], |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write_with(context, slices, |stream, context| stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.flush_with(context, S::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.flush_with(context, S::poll_shutdown)
    }
}
