//! The only place that reads a clock.

use std::time::Instant;

/// Monotonic time.
#[expect(clippy::disallowed_methods, reason = "only this module reads the clock")]
#[inline]
pub fn now() -> Instant {
    Instant::now()
}

/// Wall clock in ms since the Unix epoch. It may jump: use it for people and for the timestamps in log
/// entries, never to measure durations.
#[inline]
pub fn wall_ms() -> u64 {
    dtkv_host::wall_clock().as_millis() as u64
}

/// Wall clock in seconds since the Unix epoch, for the expiry of certificates and tokens.
pub fn wall_seconds() -> u64 {
    wall_ms() / 1_000
}
