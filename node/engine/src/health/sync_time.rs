//! The median time of the latest syncs. A mean would follow a single outlier.

use dtkv_node_base::clock;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

const SAMPLES: usize = 5;
/// An idle node does not sync, and must not report for ever that its disk was slow.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(60);

/// When each of the latest syncs ended, and how long it took.
#[derive(Default)]
pub(crate) struct SyncTimes(Mutex<[Option<(Instant, Duration)>; SAMPLES]>);

impl SyncTimes {
    /// Records a sync that ends now.
    pub(crate) fn record(&self, took: Duration) {
        let mut samples = self.0.lock();
        samples.rotate_right(1);
        samples[0] = Some((clock::now(), took));
    }

    /// The median of the samples. Those that are missing or too old count as zero.
    pub(crate) fn median(&self, now: Instant) -> Duration {
        let is_recent =
            |(ended, _): &(Instant, Duration)| now.saturating_duration_since(*ended) < SAMPLE_AGE_MAX;
        let samples = *self.0.lock();
        let mut times =
            samples.map(|sample| sample.filter(is_recent).map_or(Duration::ZERO, |(_, took)| took));
        times.sort_unstable();
        times[SAMPLES / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_ignores_two_outliers_follows_the_third_and_expires() {
        let times = SyncTimes::default();
        let after = |ms| {
            times.record(Duration::from_millis(ms));
            times.median(clock::now()).as_millis()
        };
        assert_eq!([900, 1, 1, 1, 1, 900, 900, 900].map(after), [0, 0, 1, 1, 1, 1, 1, 900]);
        assert_eq!(times.median(clock::now() + SAMPLE_AGE_MAX), Duration::ZERO);
    }
}
