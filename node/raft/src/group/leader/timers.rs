//! Timers for stalls and commit latency, which are fed by periodic samples.

use std::time::{Duration, Instant};

/// Measures how long a value that should advance has been stalled.
#[derive(Debug, Default)]
pub struct StallTimer<T>(Option<(T, Instant)>);

impl<T: PartialEq> StallTimer<T> {
    /// Records a sample, and returns the duration of the stall. `value` is None while no progress is expected.
    pub fn measure(&mut self, value: Option<T>, now: Instant) -> Duration {
        if self.0.as_ref().map(|(known, _)| known) != value.as_ref() {
            self.0 = value.map(|value| (value, now));
        }
        self.until(now)
    }

    /// Does not count this much of the time that has passed.
    pub fn discount(&mut self, time: Duration) {
        if let Some((_, since)) = &mut self.0 {
            *since += time;
        }
    }

    /// The duration of the stall at `now`.
    pub fn until(&self, now: Instant) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |(_, since)| now.saturating_duration_since(*since))
    }
}

/// Measures how long a condition has held without a break.
#[derive(Debug, Default)]
pub struct ConditionTimer(StallTimer<()>);

impl ConditionTimer {
    /// Records a sample, and returns how long the condition has held. That is zero at the first sample at which it
    /// holds.
    pub fn measure(&mut self, holds: bool, now: Instant) -> Duration {
        self.0.measure(holds.then_some(()), now)
    }

    /// Starts again at the next check.
    pub fn reset(&mut self) {
        *self = ConditionTimer::default();
    }
}

/// Measures the latency from append to apply, by sampling one entry at a time.
#[derive(Debug, Default)]
pub struct CommitTime {
    /// The index of the sampled entry, and when it was first seen.
    followed: Option<(u64, Instant)>,
    /// The latencies of the last two sampled entries.
    earlier: [Duration; 2],
}

impl CommitTime {
    /// To be called at every check.
    pub fn measure(&mut self, last_index: u64, applied: u64, now: Instant) {
        if last_index <= applied {
            *self = CommitTime::default();
            return;
        }
        if let Some((_, since)) = self.followed.take_if(|(index, _)| *index <= applied) {
            self.earlier = [self.earlier[1], now.saturating_duration_since(since)];
        }
        self.followed.get_or_insert((last_index, now));
    }

    /// The latency that two samples in a row have reached. A single sample may have met a stall that is over.
    pub fn at(&self, now: Instant) -> Duration {
        self.earlier[1].min(self.waited(now).max(self.earlier[0]))
    }

    /// The longer of the last two waits.
    pub fn recent_wait(&self, now: Instant) -> Duration {
        self.earlier[1].max(self.waited(now))
    }

    /// An upper bound on the wait of any pending entry, since all were appended after the last completed sample.
    pub fn wait_max(&self, now: Instant) -> Duration {
        self.earlier[1] + self.waited(now)
    }

    fn waited(&self, now: Instant) -> Duration {
        self.followed.map_or(Duration::ZERO, |(_, since)| now.saturating_duration_since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shortest and the longest commit time from the 20th second on, of a log that gets an entry each second.
    fn commit_seconds(applied: impl Fn(u64) -> u64) -> [u64; 2] {
        let start = dtkv_node_base::clock::now();
        let mut time = CommitTime::default();
        let measure = |second| {
            let now = start + Duration::from_secs(second);
            time.measure(second, applied(second), now);
            time.at(now).as_secs()
        };
        let all: Vec<u64> = (1..60).map(measure).skip(20).collect();
        [all.iter().min(), all.iter().max()].map(|seconds| *seconds.expect("there are some"))
    }

    #[test]
    fn entries_that_are_all_slow_count_although_the_log_never_stands_still() {
        assert_eq!(commit_seconds(|second| second.saturating_sub(7)), [7, 7]);
    }

    #[test]
    fn a_single_stall_does_not_count() {
        assert_eq!(commit_seconds(|second| if (30..40).contains(&second) { 29 } else { second - 1 }), [1, 1]);
        assert_eq!(commit_seconds(|second| second), [0, 0]);
    }
}
