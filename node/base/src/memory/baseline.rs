//! Separates the lasting memory usage of a node from the peaks of writes and checkpoints, with a minimum filter.
//!
//! Placement follows the reported headroom, so a peak must not make replicas move off a node. The baseline falls at
//! once, and rises at once by the growth of the data. Any other rise takes time.

use std::time::{Duration, Instant};

/// The baseline takes this long to rise by the size of the reserve.
const RISE_TIME: Duration = Duration::from_secs(60);
/// Writes in flight take at most the reserve divided by this, so the baseline is never further below a measurement.
const LAG_DIVISOR: u64 = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Baseline {
    pub(super) bytes: u64,
    data: u64,
    at: Instant,
}

impl Baseline {
    /// Begins at a measurement.
    pub(super) fn new(used: u64, data: u64, at: Instant) -> Baseline {
        Baseline { bytes: used, data, at }
    }

    /// The baseline after a later measurement.
    pub(super) fn follow(self, measured: Baseline, reserve: u64) -> Baseline {
        let elapsed = measured.at.saturating_duration_since(self.at);
        let rise = (reserve as f64 * elapsed.div_duration_f64(RISE_TIME)) as u64;
        let growth = measured.data.saturating_sub(self.data);
        let highest = self.bytes.saturating_add(growth).saturating_add(rise);
        let lowest = measured.bytes.saturating_sub(reserve / LAG_DIVISOR);
        Baseline { bytes: highest.clamp(lowest, measured.bytes), ..measured }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    /// The baseline of a node that used 1,000 bytes for 500 of data, after measurements of (seconds, used, data).
    fn after(measurements: &[(u64, u64, u64)]) -> u64 {
        let start = clock::now();
        let follow = |baseline: Baseline, &(seconds, used, data): &(u64, u64, u64)| {
            baseline.follow(Baseline::new(used, data, start + Duration::from_secs(seconds)), 640)
        };
        measurements.iter().fold(Baseline::new(1_000, 500, start), follow).bytes
    }

    #[test]
    fn a_peak_counts_only_if_it_lasts_or_is_large() {
        assert_eq!(after(&[(0, 1_300, 500)]), 1_000);
        assert_eq!(after(&[(15, 1_300, 500)]), 1_160);
        assert_eq!(after(&[(15, 1_300, 500), (30, 1_300, 500)]), 1_300);
        assert_eq!(after(&[(15, 1_300, 500), (15, 900, 500)]), 900);
        assert_eq!(after(&[(0, 2_000, 500)]), 1_680);
    }

    #[test]
    fn new_data_counts_at_once_and_removed_data_only_when_its_pages_are_returned() {
        assert_eq!(after(&[(0, 1_300, 700)]), 1_200);
        assert_eq!(after(&[(0, 1_000, 100)]), 1_000);
        assert_eq!(after(&[(0, 1_000, 100), (0, 1_000, 400)]), 1_000);
        assert_eq!(after(&[(0, 600, 100)]), 600);
    }
}
