//! Backpressure against reset floods: stops reading an HTTP/2 connection whose client sends frames faster than it reads
//! the replies.
//!
//! h2 answers a frame for a stream that it has forgotten with a reset, and queues these without a bound. Its own limit
//! counts them over the whole life of a connection, and so eventually closes an honest one: data is often in flight
//! when the node ends a call. This module limits the resets that can wait at one time instead.

use bytes::Bytes;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// A client that is behind may send one more frame each time it has read this many bytes. A queued reset takes less
/// memory than that.
const SENT_BYTES_PER_FRAME: usize = 1 << 10;

/// Tracks the frame boundaries in the bytes that h2 reads.
pub(super) struct Intake {
    /// The bytes that the client must read to pay for the frames that it has sent since h2 last had nothing to write.
    debt: usize,
    debt_max: usize,
    /// The header of the next frame, as far as it has arrived.
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// The bytes to skip before the next header.
    skipped: usize,
    /// The stream id of the last frame. Consecutive frames of one stream count once, because only one reset is queued
    /// for it.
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

    /// Records the result of a write by h2.
    pub fn record_write(&mut self, written: &Poll<io::Result<usize>>) {
        self.is_behind = written.is_pending();
        if let Poll::Ready(Ok(bytes)) = written {
            self.debt = self.debt.saturating_sub(*bytes);
        }
    }

    /// Clears the debt unless a write is blocked, and resumes reading. Call it after polling h2, which has then written
    /// all that it can.
    pub fn after_poll(&mut self, context: &Context<'_>) {
        if !self.is_behind {
            self.debt = 0;
        }
        if self.is_paused && self.debt < self.debt_max {
            self.is_paused = false;
            context.waker().wake_by_ref();
        }
    }

    /// Counts the frames in `bytes`, and returns how many bytes h2 may read.
    fn take(&mut self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() && self.debt < self.debt_max {
            let skipped = self.skipped.min(rest.len());
            self.skipped -= skipped;
            rest = &rest[skipped..];
            let (part, after) = rest.split_at(rest.len().min(HEAD_BYTES - self.head_bytes));
            self.head[self.head_bytes..][..part.len()].copy_from_slice(part);
            self.head_bytes += part.len();
            rest = after;
            if self.head_bytes == HEAD_BYTES {
                self.begin_frame();
            }
        }
        bytes.len() - rest.len()
    }

    fn begin_frame(&mut self) {
        let [high, middle, low, _kind, _flags, stream @ ..] = self.head;
        self.head_bytes = 0;
        self.skipped = u32::from_be_bytes([0, high, middle, low]) as usize;
        if std::mem::replace(&mut self.stream, stream) != stream {
            self.debt += SENT_BYTES_PER_FRAME;
        }
    }
}
