//! Stops reading an HTTP/2 connection whose client sends frames faster than it takes the replies to them.
//!
//! h2 answers a frame for a stream that it has forgotten with a reset, and queues these without a bound. Its own limit counts
//! them over the whole life of a connection, and so closes an honest one in the end: data is often on its way when the node
//! ends a call. This limits the resets that can wait at one time instead.

use bytes::Bytes;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// A client that is behind may send one more frame for so many bytes that it takes. A waiting reset takes less memory.
const SENT_BYTES_PER_FRAME: usize = 1 << 10;

/// Follows the frames that h2 reads.
pub(super) struct Intake {
    /// What the client has sent since h2 last had nothing to write, in bytes that it must take for that.
    debt: usize,
    debt_max: usize,
    /// The beginning of the next frame.
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// The bytes before the next head.
    skipped: usize,
    /// That of the last frame. Frames in a row for one stream count once, because only one reset waits for it.
    stream: [u8; 4],
    /// Bytes that were read beyond the limit.
    deferred: Bytes,
    /// Whether the last write of h2 had to wait.
    is_behind: bool,
    is_paused: bool,
}

impl Intake {
    pub fn new(frames_max: usize) -> Intake {
        Intake {
            debt: 0,
            debt_max: frames_max * SENT_BYTES_PER_FRAME,
            head: [0; HEAD_BYTES],
            head_bytes: 0,
            skipped: PREFACE_BYTES,
            stream: [0; 4],
            deferred: Bytes::new(),
            is_behind: false,
            is_paused: false,
        }
    }

    pub fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.is_paused = self.debt >= self.debt_max;
        if self.is_paused {
            return Poll::Pending;
        }
        if self.deferred.is_empty() {
            let before = buffer.filled().len();
            ready!(Pin::new(stream).poll_read(context, buffer))?;
            let end = before + self.take(&buffer.filled()[before..]);
            self.deferred = Bytes::copy_from_slice(&buffer.filled()[end..]);
            buffer.set_filled(end);
        } else {
            let mut deferred = std::mem::take(&mut self.deferred);
            let taken = self.take(&deferred[..deferred.len().min(buffer.remaining())]);
            buffer.put_slice(&deferred.split_to(taken));
            self.deferred = deferred;
        }
        Poll::Ready(Ok(()))
    }

    /// Notes the result of a write of h2.
    pub fn note_write(&mut self, written: &Poll<io::Result<usize>>) {
        self.is_behind = written.is_pending();
        if let Poll::Ready(Ok(bytes)) = written {
            self.debt = self.debt.saturating_sub(*bytes);
        }
    }

    /// To be called after h2 was polled. By then it has written all that it may, unless a write had to wait.
    pub fn end_turn(&mut self, context: &Context<'_>) {
        if !self.is_behind {
            self.debt = 0;
        }
        if self.is_paused && self.debt < self.debt_max {
            self.is_paused = false;
            context.waker().wake_by_ref();
        }
    }

    /// How many of these bytes h2 may read.
    fn take(&mut self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() && self.debt < self.debt_max {
            let skipped = self.skipped.min(rest.len());
            (self.skipped, rest) = (self.skipped - skipped, &rest[skipped..]);
            let (part, after) = rest.split_at(rest.len().min(HEAD_BYTES - self.head_bytes));
            self.head[self.head_bytes..][..part.len()].copy_from_slice(part);
            (self.head_bytes, rest) = (self.head_bytes + part.len(), after);
            if self.head_bytes == HEAD_BYTES {
                self.begin_frame();
            }
        }
        bytes.len() - rest.len()
    }

    fn begin_frame(&mut self) {
        let [high, middle, low, _kind, _flags, stream @ ..] = self.head;
        (self.head_bytes, self.skipped) = (0, u32::from_be_bytes([0, high, middle, low]) as usize);
        if std::mem::replace(&mut self.stream, stream) != stream {
            self.debt += SENT_BYTES_PER_FRAME;
        }
    }
}
