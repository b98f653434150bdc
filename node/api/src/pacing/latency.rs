//! Decides which calls of a keyspace are slow. Times are in seconds.
//!
//! A call may take twice as long as the fastest of its kind, and some *slack*. The slack grows while calls are slow although no
//! other keyspace can give way, so the jitter of a disk or a network is not blamed on a neighbour for long.

use super::work::Queue;
use dtkv_node_base::ids::GroupId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const SLACK_MIN: f64 = 0.002;
const SLACK_MAX: f64 = 2.0;
const SLACK_GROWTH: f64 = 1.1;
/// The part of the slack that is lost in a second.
const SLACK_DECAY: f64 = 0.05;
/// After another keyspace has given way, the slack does not shrink for this time. Otherwise that one could never speed up.
const SLACK_KEPT_FOR: Duration = Duration::from_secs(5);
/// With each call, so that it follows a leader that has moved away.
const FASTEST_GROWTH: f64 = 1.002;
/// A keyspace with more calls a second than this may have more slow ones.
const CALLS_COUNTED_MAX: f64 = 200.0;

pub(super) struct Latency {
    fastest: BTreeMap<(GroupId, Queue), f64>,
    slack: f64,
    shrinks_from: Instant,
    counted_since: Instant,
    calls: u64,
    slow_calls: u64,
}

impl Latency {
    pub fn new(now: Instant) -> Latency {
        let fastest = BTreeMap::new();
        Latency { fastest, slack: SLACK_MIN, shrinks_from: now, counted_since: now, calls: 0, slow_calls: 0 }
    }

    /// Returns whether the call is the first slow one since they were last taken.
    pub fn note(&mut self, kind: (GroupId, Queue), took: Duration, now: Instant) -> bool {
        let took = took.as_secs_f64();
        let fastest = self.fastest.entry(kind).or_insert(took);
        *fastest = took.min(*fastest * FASTEST_GROWTH);
        let excess = took - 2.0 * *fastest;
        let is_slow = excess > SLACK_MIN && excess > self.slack(now);
        self.calls += 1;
        self.slow_calls += u64::from(is_slow);
        is_slow && self.slow_calls == 1
    }

    /// The slow calls since the last time, scaled down for a keyspace with many calls; None if there were none.
    pub fn take_slow_calls(&mut self, now: Instant) -> Option<f64> {
        if self.slow_calls == 0 {
            return None;
        }
        let seconds = now.saturating_duration_since(self.counted_since).as_secs_f64();
        let weight = (CALLS_COUNTED_MAX * seconds / self.calls as f64).min(1.0);
        (self.counted_since, self.calls) = (now, 0);
        Some(weight * std::mem::take(&mut self.slow_calls) as f64)
    }

    /// Another keyspace has given way.
    pub fn note_relief(&mut self, now: Instant) {
        self.slack = self.slack(now);
        self.shrinks_from = now + SLACK_KEPT_FOR;
    }

    /// None could give way for these slow calls.
    pub fn tolerate(&mut self, slow_calls: f64, now: Instant) {
        self.slack = SLACK_MAX.min(self.slack(now) * SLACK_GROWTH.powf(slow_calls.min(1.0)));
        self.shrinks_from = self.shrinks_from.max(now);
    }

    fn slack(&self, now: Instant) -> f64 {
        let seconds = now.saturating_duration_since(self.shrinks_from).as_secs_f64();
        SLACK_MIN.max(self.slack * (-SLACK_DECAY * seconds).exp())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;

    fn is_slow(latency: &mut Latency, shard: u32, ms: u64, now: Instant) -> bool {
        latency.note((GroupId(shard), Queue::Writes), Duration::from_millis(ms), now);
        latency.take_slow_calls(now).is_some()
    }

    #[test]
    fn a_distant_leader_is_not_slow_and_jitter_is_learned_and_forgotten() {
        let now = clock::now();
        let latency = &mut Latency::new(now);
        let calls = [(1, 1), (2, 80), (2, 100), (1, 20)];
        assert_eq!(calls.map(|(shard, ms)| is_slow(latency, shard, ms, now)), [false, false, false, true]);
        (0..100).for_each(|_| latency.tolerate(1.0, now));
        assert!(!is_slow(latency, 1, 20, now));
        assert!(is_slow(latency, 1, 20, now + Duration::from_secs(600)));
    }

    #[test]
    fn the_same_share_of_slow_calls_counts_the_same_at_higher_rates() {
        for calls in [200, 20_000] {
            let now = clock::now();
            let mut latency = Latency::new(now);
            for ms in (1..=calls).map(|call| if call % 100 == 0 { 50 } else { 1 }) {
                latency.note((GroupId(1), Queue::Reads), Duration::from_millis(ms), now);
            }
            assert_eq!(latency.take_slow_calls(now + Duration::from_secs(1)), Some(2.0));
        }
    }
}
