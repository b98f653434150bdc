//! Admission control: acquires in-flight permits for the operations of callers, and queues them in lanes.

use super::frame::{ManyResults, Waiter};
use super::lane::{FrameOptions, Lane, Size};
use super::limiter::units;
use super::{Shared, ended, round_up};
use crate::error::Error;
use crate::limits::FRAME_BYTES_TARGET;
use crate::packed::{self, Kind, Op};
use crate::v1::failure::Reason;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

impl Shared {
    /// Sends one operation. It must be valid and complete, and the caller must have acquired its permits.
    #[inline]
    pub fn send(
        &self,
        lane: &Arc<Lane>,
        frame_options: FrameOptions<'_>,
        op: &Op<'_>,
        size: Size,
        waiter: Waiter,
    ) {
        self.push(lane, op.kind, waiter, size, frame_options, || std::iter::once(*op));
    }

    /// Sends many gets in one frame. `None` if they do not fit.
    pub async fn call_gets(
        &self,
        lane: &Arc<Lane>,
        frame_options: FrameOptions<'_>,
        keys: &[Bytes],
    ) -> Option<Result<ManyResults, Error>> {
        let bytes = keys.iter().map(|key| packed::HEADER_BYTES + key.len()).sum();
        if keys.len() > self.options.frame_ops_max || bytes > FRAME_BYTES_TARGET {
            return None;
        }
        let ops = u32::try_from(keys.len()).ok()?;
        let size = Size { ops, bytes, units: units(bytes) };
        let timeout = match self.acquire_permits(size, frame_options.timeout).await {
            Ok(timeout) => timeout,
            Err(error) => return Some(Err(error)),
        };
        let (caller, answer) = oneshot::channel();
        let gets = || keys.iter().map(|key| Op::new(Kind::Get, key, b""));
        self.push(
            lane,
            Kind::Get,
            Waiter::Many(ops, caller),
            size,
            FrameOptions { timeout, ..frame_options },
            gets,
        );
        Some(answer.await.unwrap_or_else(|_| Err(ended().of_read())))
    }

    /// Acquires in-flight permits for operations, waiting at most `timeout`. Returns the remaining time.
    pub async fn acquire_permits(&self, size: Size, timeout: Duration) -> Result<Duration, Error> {
        if self.limiter.try_take(size.ops, size.units) {
            return Ok(timeout);
        }
        let deadline = Instant::now() + timeout;
        let permits = self.limiter.take(size.ops, size.units);
        if tokio::time::timeout_at(deadline, permits).await.is_err() {
            let message = format!(
                "the client was at its limit of {1} operations or {2} bytes in flight for {0} ms; send less, or raise \
                 the limits with `ClientBuilder`",
                timeout.as_millis(),
                self.options.in_flight_ops_max,
                self.options.in_flight_bytes_max
            );
            return Err(Error::did_not_happen(Reason::Overloaded, message));
        }
        Ok(round_up(deadline.saturating_duration_since(Instant::now()), timeout))
    }

    #[inline]
    fn push<'a, I: Iterator<Item = Op<'a>>>(
        &self,
        lane: &Arc<Lane>,
        kind: Kind,
        waiter: Waiter,
        size: Size,
        frame_options: FrameOptions<'_>,
        ops: impl Fn() -> I,
    ) {
        if let Some(destination) = lane.push(kind, waiter, size, frame_options, ops) {
            self.schedule(lane.clone(), destination);
        }
        if self.dispatch.ticker_sleeps.load(Ordering::SeqCst) {
            self.dispatch.ticker.notify_one();
        }
    }
}
