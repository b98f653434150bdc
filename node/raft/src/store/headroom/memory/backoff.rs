//! Exponential backoff for loading a replica. The size of its state is an estimate, and its log may enlarge it, so a
//! replica that seemed to fit can be unloaded again. Each attempt replays the log, and slows down catching up.

use super::RECOVERY_INTERVAL;
use dtkv_node_base::ids::GroupId;
use rustc_hash::FxHashMap;
use std::time::{Duration, Instant};

/// The longest pause. A replica that has stayed loaded for this long has no failed attempts.
const PAUSE_MAX: Duration = Duration::from_secs(64);

/// The recent attempts to load replicas.
#[derive(Default)]
pub(super) struct Backoff(FxHashMap<GroupId, Attempt>);

struct Attempt {
    ended: Instant,
    pause: Duration,
    /// None until the replica is unloaded again.
    retry_at: Option<Instant>,
}

impl Backoff {
    /// Records that the replica was loaded and has replayed its log. The next pause is at least as long as this attempt
    /// took.
    pub(super) fn record(&mut self, id: GroupId, began: Instant, ended: Instant) {
        let doubled = self.0.get(&id).map_or(RECOVERY_INTERVAL, |last| 2 * last.pause);
        let pause = doubled.max(ended - began).min(PAUSE_MAX);
        self.0.insert(id, Attempt { ended, pause, retry_at: None });
    }

    /// Whether this unloaded replica may be loaded. The pause begins with the first call after an attempt.
    pub(super) fn is_due(&mut self, id: GroupId, now: Instant) -> bool {
        let Some(attempt) = self.0.get_mut(&id) else { return true };
        now >= *attempt.retry_at.get_or_insert(now + attempt.pause)
    }

    /// Forgets the attempts that have succeeded, and those whose pause ended long ago.
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, attempt| now < attempt.retry_at.unwrap_or(attempt.ended) + PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;

    const GROUP: GroupId = GroupId(1);

    /// The pauses in milliseconds after attempts, each with the seconds for which it loads and then serves.
    fn pauses_after(attempts: &[(u64, u64)]) -> Vec<u128> {
        let mut backoff = Backoff::default();
        let mut now = clock::now();
        let mut pauses = Vec::new();
        for (loads, serves) in attempts {
            let ended = now + Duration::from_secs(*loads);
            backoff.record(GROUP, now, ended);
            now = ended + Duration::from_secs(*serves);
            let failed_at = now;
            loop {
                backoff.expire(now);
                if backoff.is_due(GROUP, now) {
                    break;
                }
                now += RECOVERY_INTERVAL;
            }
            pauses.push((now - failed_at).as_millis());
        }
        pauses
    }

    #[test]
    fn pauses_double_up_to_a_limit() {
        let pauses = pauses_after(&[(0, 0); 9]);
        assert_eq!(pauses, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000, 64_000]);
    }

    #[test]
    fn a_slow_attempt_does_not_use_up_its_pause() {
        assert_eq!(pauses_after(&[(4, 0), (0, 0), (90, 0)]), [4_000, 8_000, 64_000]);
    }

    #[test]
    fn time_in_service_does_not_lengthen_a_pause_and_ends_the_doubling() {
        assert_eq!(pauses_after(&[(0, 0), (0, 60), (0, 64), (0, 0)]), [500, 1_000, 0, 500]);
    }
}
