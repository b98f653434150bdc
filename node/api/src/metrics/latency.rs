//! Latency histograms with logarithmic buckets. Histograms of several nodes can be added up, which percentiles cannot.

use std::sync::atomic::{AtomicU32, Ordering};

/// The buckets reach from 10 us to 10 s, and a percentile is off by at most 9 %. Nodes exchange them, so they never change.
const BUCKETS: usize = 80;
const FIRST_SECONDS: f64 = 0.000_01;
const BUCKETS_PER_DOUBLING: f64 = 4.0;

/// The operations since the last [`LatencyCounts::take`].
pub struct LatencyCounts([AtomicU32; BUCKETS]);

impl Default for LatencyCounts {
    fn default() -> LatencyCounts {
        LatencyCounts([const { AtomicU32::new(0) }; BUCKETS])
    }
}

impl LatencyCounts {
    pub fn add(&self, operations: u32, seconds: f64) {
        let bucket = ((seconds / FIRST_SECONDS).log2() * BUCKETS_PER_DOUBLING) as usize;
        self.0[bucket.min(BUCKETS - 1)].fetch_add(operations, Ordering::Relaxed);
    }

    /// Returns the count in each bucket, and resets it.
    pub fn take(&self) -> Vec<u32> {
        self.0.iter().map(|count| count.swap(0, Ordering::Relaxed)).collect()
    }
}

/// The sum of the counts of several nodes.
pub struct LatencySum([u64; BUCKETS]);

impl LatencySum {
    pub fn of<'a>(latencies: impl Iterator<Item = &'a Vec<u32>>) -> LatencySum {
        let mut sums = [0; BUCKETS];
        for latency in latencies {
            sums.iter_mut().zip(latency).for_each(|(sum, count)| *sum += u64::from(*count));
        }
        LatencySum(sums)
    }

    /// The percentile, or `None` if there were no operations.
    pub fn percentile_ms(&self, percent: u64) -> Option<f64> {
        let rank = (self.0.iter().sum::<u64>() * percent).div_ceil(100).max(1);
        let mut seen = 0;
        let bucket = self.0.iter().position(|count| {
            seen += count;
            seen >= rank
        })?;
        let middle = FIRST_SECONDS * ((bucket as f64 + 0.5) / BUCKETS_PER_DOUBLING).exp2();
        Some((middle * 1e6).round() / 1e3)
    }
}
