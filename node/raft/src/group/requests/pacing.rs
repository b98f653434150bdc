//! Slows a group that writes much, while that delays the small writes of other groups.
//!
//! Those may be led elsewhere, so their latency is not known here. But all groups wait in the same queues, so the group
//! judges by its own proposals: if they take much longer than they can, it has fewer bytes in flight, and if one proposal
//! at a time is still too much, it rests in between. With idle disks and cores, it keeps its speed.

use std::time::{Duration, Instant};

/// A proposal has waited in queues if it took twice as long as the fastest one, and this much more, ...
const DELAY_MAX: Duration = Duration::from_millis(1);
/// ... besides the time for its own bytes at about 1 Gbit/s.
const NANOS_PER_BYTE: u64 = 10;
/// The network may have become slower, so the fastest proposal counts only for this long.
const FASTEST_KEPT: Duration = Duration::from_secs(10);
const REST_MAX: Duration = Duration::from_millis(50);
/// The window grows by this part of each proposal that was not delayed.
const GROWTH_PART: usize = 8;

/// The pace of one group.
#[derive(Debug)]
pub(super) struct Pacing {
    window_bytes: usize,
    window_bytes_max: usize,
    /// How long it took, and when it ended.
    fastest: Option<(Duration, Instant)>,
    narrowed_at: Option<Instant>,
}

impl Pacing {
    pub fn new(window_bytes_max: usize) -> Pacing {
        Pacing { window_bytes: window_bytes_max, window_bytes_max, fastest: None, narrowed_at: None }
    }

    /// With this many bytes in flight, the group proposes no more. Never 0.
    pub fn window_bytes(&self) -> usize {
        self.window_bytes
    }

    /// Notes a proposal that has ended now. Returns how long the group should rest.
    pub fn note(&mut self, bytes: usize, took: Duration, now: Instant) -> Option<Duration> {
        self.fastest.take_if(|(fastest, at)| took <= *fastest || now >= *at + FASTEST_KEPT);
        let (fastest, _) = *self.fastest.get_or_insert((took, now));
        if took > 2 * fastest + DELAY_MAX + Duration::from_nanos(bytes as u64 * NANOS_PER_BYTE) {
            // Proposals that were in flight together have seen the same delay, which counts once.
            if self.narrowed_at.is_none_or(|at| now >= at + took) {
                (self.window_bytes, self.narrowed_at) =
                    (self.window_bytes.div_ceil(2).max(bytes / 4), Some(now));
            }
        } else {
            self.window_bytes = (self.window_bytes + bytes / GROWTH_PART).min(self.window_bytes_max);
        }
        (self.window_bytes < bytes)
            .then(|| took.mul_f64(bytes as f64 / self.window_bytes as f64 - 1.0).min(REST_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;

    const FRAME: usize = 256 << 10;
    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_slow_network_alone_does_not_slow_the_group() {
        let (mut pacing, now) = (Pacing::new(8 * FRAME), clock::now());
        assert!([40, 50, 70, 45].iter().all(|ms| pacing.note(FRAME, *ms * MS, now).is_none()));
        assert_eq!(pacing.window_bytes(), 8 * FRAME);
    }

    #[test]
    fn a_large_proposal_may_take_longer_than_a_small_one() {
        let (mut pacing, now) = (Pacing::new(8 * FRAME), clock::now());
        pacing.note(100, MS / 2, now);
        pacing.note(FRAME, 4 * MS, now);
        assert_eq!(pacing.window_bytes(), 8 * FRAME);
    }

    #[test]
    fn delays_narrow_the_window_then_cause_rests_and_both_pass() {
        let (mut pacing, now) = (Pacing::new(8 * FRAME), clock::now());
        pacing.note(FRAME, MS, now);
        (0..5).for_each(|_| _ = pacing.note(FRAME, 10 * MS, now));
        assert_eq!(pacing.window_bytes(), 4 * FRAME, "they were in flight together");
        let rests = [1, 2, 3, 4, 5]
            .map(|turn| pacing.note(FRAME, 10 * MS, now + turn * 10 * MS).map_or(0, |rest| rest.as_millis()));
        assert_eq!(rests, [0, 0, 10, 30, 30]);
        (0..100).for_each(|_| _ = pacing.note(FRAME, 10 * MS, now + FASTEST_KEPT));
        assert_eq!(pacing.window_bytes(), 8 * FRAME);
    }
}
