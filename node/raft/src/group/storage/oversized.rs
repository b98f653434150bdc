//! Backoff after a snapshot or copy that did not fit on the disk.
//!
//! Only an attempt shows how much space a state needs, but it wastes bandwidth, and takes disk space from other groups
//! until it fails. So the next attempt waits until the state is smaller or more space is free.

use std::time::{Duration, Instant};

/// A change by the size of the state divided by this is worth another attempt.
const CHANGE_DIVISOR: u64 = 16;
/// A snapshot never takes this many times its size on disk. If more than that was free, something else has used it up.
const COPIES_MAX: u64 = 6;
/// Something else may have caused any failure, so another attempt follows after this many times the duration of the
/// last.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The circumstances in which a snapshot begins.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// The size that its sender has named; 0 if none.
    pub state_bytes: u64,
    /// How much of the disk it may take.
    pub headroom_bytes: u64,
    /// Whether it follows an attempt that ran out of space.
    pub is_retry: bool,
    pub at: Instant,
}

/// An attempt that ran out of disk space.
#[derive(Clone, Copy, Debug)]
pub struct Oversized {
    /// The last entry in its state.
    pub index: u64,
    state_bytes: u64,
    headroom_bytes: u64,
    retry_at: Instant,
}

impl Attempt {
    /// Ends the attempt, after so many bytes of the state at this index.
    pub fn failed(self, index: u64, received_bytes: u64, now: Instant) -> Oversized {
        // The sender's checkpoint may predate a removal, and be larger than it has said.
        let state_bytes = self.state_bytes.max(received_bytes);
        let pause = ((now - self.at) * PAUSE_FACTOR).min(PAUSE_MAX);
        let used_max = received_bytes.saturating_mul(COPIES_MAX);
        // Cap the space only for the first attempt. Otherwise snapshots that compete for space would retry without a
        // pause.
        let headroom_bytes =
            if self.is_retry { self.headroom_bytes } else { self.headroom_bytes.min(used_max) };
        Oversized { index, state_bytes, headroom_bytes, retry_at: now + pause }
    }
}

impl Oversized {
    /// Whether the next attempt has a chance to succeed.
    pub fn allows(&self, next: Attempt) -> bool {
        let change = self.state_bytes / CHANGE_DIVISOR;
        let has_shrunk = next.state_bytes > 0 && next.state_bytes + change < self.state_bytes;
        has_shrunk
            || next.headroom_bytes > self.headroom_bytes.saturating_add(change)
            || next.at >= self.retry_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_attempt_needs_a_smaller_state_or_more_room_or_a_long_pause() {
        let start = dtkv_node_base::clock::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let attempt = |state_bytes, headroom_bytes, seconds| Attempt {
            state_bytes,
            headroom_bytes,
            is_retry: false,
            at: after(seconds),
        };
        let failed = attempt(1_600, 1_000, 0).failed(7, 900, after(10));
        for same in [attempt(1_500, 1_100, 109), attempt(0, 1_000, 11)] {
            assert!(!failed.allows(same), "{same:?}");
        }
        for changed in [attempt(1_499, 1_000, 11), attempt(1_600, 1_101, 11), attempt(1_600, 1_000, 110)] {
            assert!(failed.allows(changed), "{changed:?}");
        }
        let crowded_out = attempt(1_600, 9_000, 0).failed(7, 900, after(10));
        assert!(crowded_out.allows(attempt(1_600, 9_000, 11)));
        let again = Attempt { is_retry: true, ..attempt(1_600, 9_000, 0) }.failed(7, 900, after(10));
        assert!(!again.allows(attempt(1_600, 9_000, 11)));
        let outdated = attempt(5, 1_000, 0).failed(7, 900, after(10));
        assert!(outdated.allows(attempt(5, 1_000, 11)));
    }
}
