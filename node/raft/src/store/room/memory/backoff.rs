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
    began: Instant,
    /// The shortest pause after this attempt.
    pause: Duration,
    /// None until the attempt has failed.
    retry_at: Option<Instant>,
}

impl Backoff {
    /// Records an attempt to load the replica.
    pub(super) fn begin(&mut self, id: GroupId, now: Instant) {
        let pause = self.0.get(&id).map_or(RECOVERY_INTERVAL, |last| PAUSE_MAX.min(2 * last.pause));
        self.0.insert(id, Attempt { began: now, pause, retry_at: None });
    }

    /// Whether this unloaded replica may be loaded. The pause begins with the first call after an attempt, and lasts at
    /// least as long as the attempt did, so that slow attempts take at most half of the time.
    pub(super) fn is_due(&mut self, id: GroupId, now: Instant) -> bool {
        let Some(attempt) = self.0.get_mut(&id) else { return true };
        let pause = attempt.pause.max(now - attempt.began);
        now >= *attempt.retry_at.get_or_insert(now + pause)
    }

    /// Forgets the attempts that have succeeded, and those whose pause ended long ago.
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, attempt| now < attempt.retry_at.unwrap_or(attempt.began) + PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;

    const GROUP: GroupId = GroupId(1);

    /// The pauses in milliseconds after attempts that each fail after so many seconds.
    fn pauses_after(attempts: &[u64]) -> Vec<u128> {
        let mut backoff = Backoff::default();
        let mut now = clock::now();
        let mut pauses = Vec::new();
        for seconds in attempts {
            backoff.begin(GROUP, now);
            now += Duration::from_secs(*seconds);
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
        let pauses = pauses_after(&[0; 9]);
        assert_eq!(pauses, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000, 64_000]);
    }

    #[test]
    fn a_slow_attempt_does_not_use_up_its_pause() {
        assert_eq!(pauses_after(&[18, 4, 0]), [18_000, 4_000, 2_000]);
    }

    #[test]
    fn a_replica_that_has_stayed_loaded_starts_over() {
        assert_eq!(pauses_after(&[0, 0, 64, 0]), [500, 1_000, 0, 500]);
    }
}
