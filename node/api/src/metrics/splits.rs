//! Metrics of splits. The leader of the parent records them.

use super::{counter, counters, gauge};
use dtkv_node_base::telemetry::register;
use prometheus::{Counter, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, Registry};
use std::time::Duration;

/// Buckets from 0.1 s to an hour.
const SECONDS: [f64; 10] = [0.1, 0.3, 1.0, 3.0, 10.0, 30.0, 100.0, 300.0, 1_000.0, 3_600.0];

/// How an attempt has ended.
#[derive(Clone, Copy)]
pub(crate) enum Outcome {
    Switched,
    Aborted,
    /// The parent has got another leader, which begins again.
    Interrupted,
}

impl Outcome {
    fn label(self) -> &'static str {
        match self {
            Outcome::Switched => "switched",
            Outcome::Aborted => "aborted",
            Outcome::Interrupted => "interrupted",
        }
    }
}

#[derive(Clone)]
pub(crate) struct SplitMetrics {
    attempts: IntCounterVec,
    seconds: Histogram,
    pub in_progress: IntGauge,
    pub copied_bytes: IntCounter,
    pub throttled_seconds: Counter,
}

impl SplitMetrics {
    pub(super) fn register(registry: &Registry) -> SplitMetrics {
        let seconds = HistogramOpts::new(
            "dtkv_keyspace_split_seconds",
            "Duration of attempts to split a shard, until the switch or the failure.",
        );
        let throttled_seconds = Counter::new(
            "dtkv_keyspace_split_throttled_seconds_total",
            "Time for which splits have waited for memory, disk space or the disk queue on the nodes of the new shard.",
        );
        let metrics = SplitMetrics {
            attempts: counters(
                "dtkv_keyspace_split_attempts_total",
                "Attempts to split a shard that this node leads, by outcome: switched, aborted, or interrupted by a change of the leader.",
                &["outcome"],
            ),
            seconds: Histogram::with_opts(seconds.buckets(SECONDS.to_vec()))
                .expect("the options are constants"),
            in_progress: gauge(
                "dtkv_keyspace_splits_in_progress",
                "Shards that this node is copying to new ones.",
            ),
            copied_bytes: counter(
                "dtkv_keyspace_split_copied_bytes_total",
                "Bytes that this node has copied to new shards.",
            ),
            throttled_seconds: throttled_seconds.expect("a metric's name is a constant"),
        };
        // A series that appears with its first increment has no rate.
        for outcome in [Outcome::Switched, Outcome::Aborted, Outcome::Interrupted] {
            metrics.attempts.with_label_values(&[outcome.label()]);
        }
        register(registry, Box::new(metrics.attempts.clone()));
        register(registry, Box::new(metrics.seconds.clone()));
        register(registry, Box::new(metrics.in_progress.clone()));
        register(registry, Box::new(metrics.copied_bytes.clone()));
        register(registry, Box::new(metrics.throttled_seconds.clone()));
        metrics
    }

    pub fn record_attempt(&self, outcome: Outcome, took: Duration) {
        self.attempts.with_label_values(&[outcome.label()]).inc();
        self.seconds.observe(took.as_secs_f64());
    }
}
