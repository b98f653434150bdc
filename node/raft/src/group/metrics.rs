//! Metrics that all replicas of a node share. The API collects those of single groups.

use prometheus::{Histogram, HistogramOpts, IntCounter, Registry};

/// Metrics of all replicas of a node together.
#[derive(Clone)]
pub struct ReplicaMetrics {
    /// Proposals passed to Raft.
    pub proposals: IntCounter,
    /// Operations in these proposals.
    pub commands: IntCounter,
    /// Writes whose deadline passed before they were committed.
    pub proposals_expired: IntCounter,
    /// Time from a proposal to its answer, in seconds.
    pub proposal_seconds: Histogram,
    /// Time to apply one entry, in seconds.
    pub apply_seconds: Histogram,
    /// Quorum rounds that confirmed the leader for reads.
    pub read_rounds: IntCounter,
    /// Checkpoints written.
    pub checkpoints: IntCounter,
    /// Snapshots received and installed.
    pub snapshots_installed: IntCounter,
    /// Times that records on disk were not those that had been written.
    pub record_mismatches: IntCounter,
    /// Comparisons with the other replicas that have had a result.
    pub comparisons: IntCounter,
    /// Damaged states that were replaced.
    pub repairs: IntCounter,
    /// Tree nodes removed because their TTL had expired.
    pub expired: IntCounter,
    /// Time from the expiry of a TTL to the removal of its node, in seconds.
    pub expiry_lag_seconds: Histogram,
    /// Times that an idle group was parked.
    pub parked: IntCounter,
    /// Times that a parked group was woken.
    pub woken: IntCounter,
    /// Times that a leader resigned because it could not commit.
    pub resignations: IntCounter,
}

impl ReplicaMetrics {
    /// Registers all of them.
    ///
    /// # Errors
    /// When a name is taken.
    pub fn register(registry: &Registry) -> Result<ReplicaMetrics, prometheus::Error> {
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok::<_, prometheus::Error>(counter)
        };
        let histogram = |name: &str, help: &str, first: f64| {
            let buckets = prometheus::exponential_buckets(first, 2.0, 18)?;
            let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))?;
            registry.register(Box::new(histogram.clone()))?;
            Ok::<_, prometheus::Error>(histogram)
        };
        Ok(ReplicaMetrics {
            proposals: counter("dtkv_group_proposals_total", "Proposals passed to Raft")?,
            commands: counter("dtkv_group_commands_total", "Operations in the proposals")?,
            proposals_expired: counter(
                "dtkv_group_proposals_expired_total",
                "Writes whose deadline passed before they were committed",
            )?,
            proposal_seconds: histogram(
                "dtkv_group_proposal_seconds",
                "Time from a proposal to its answer",
                0.000_05,
            )?,
            apply_seconds: histogram("dtkv_group_apply_seconds", "Time to apply one entry", 0.000_001)?,
            read_rounds: counter(
                "dtkv_group_read_rounds_total",
                "Quorum rounds that confirmed the leader for reads",
            )?,
            checkpoints: counter("dtkv_group_checkpoints_total", "Checkpoints written")?,
            snapshots_installed: counter(
                "dtkv_group_snapshots_installed_total",
                "Snapshots received from a leader and installed",
            )?,
            record_mismatches: counter(
                "dtkv_group_record_mismatches_total",
                "Times that the records of a checkpoint or snapshot on disk were not those that had been written",
            )?,
            comparisons: counter(
                "dtkv_group_comparisons_total",
                "Times that a replica has compared its state with those of the other replicas",
            )?,
            repairs: counter(
                "dtkv_group_repairs_total",
                "Times that the state of a damaged replica was replaced",
            )?,
            expired: counter(
                "dtkv_group_expired_nodes_total",
                "Tree nodes that this node, as the leader, removed because their TTL had expired",
            )?,
            expiry_lag_seconds: histogram(
                "dtkv_group_expiry_lag_seconds",
                "Time from the expiry of a TTL to the removal of its node",
                0.001,
            )?,
            parked: counter("dtkv_group_parked_total", "Times that an idle group was parked")?,
            woken: counter("dtkv_group_woken_total", "Times that a parked group was woken")?,
            resignations: counter(
                "dtkv_group_resignations_total",
                "Times that a leader on this node resigned because it could not commit",
            )?,
        })
    }
}
