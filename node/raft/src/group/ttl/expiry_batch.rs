//! Adaptive batch size for expiries: how many nodes one log entry may remove.
//!
//! A replica applies an entry in one step, and everything behind it in the log waits. So the size of such an
//! entry follows from the time that this replica has recently needed for each node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long an entry should take.
const ENTRY_TIME: Duration = Duration::from_millis(1);
/// Fewer nodes in an entry would cost more than they save, however slow the replica is.
pub const NODES_MIN: usize = 64;
/// Bounds the bytes of an entry, too; see [`Tree::due`](dtkv_node_machine::tree::Tree::due).
const NODES_MAX: usize = 2_000;
/// Assumed until the first measurement.
const NODE_TIME: Duration = Duration::from_micros(4);

/// An exponentially weighted moving average of the time that a replica needs to remove an expired node.
#[derive(Debug)]
pub struct ExpiryBatchSize {
    node_ns: AtomicU64,
}

impl Default for ExpiryBatchSize {
    fn default() -> ExpiryBatchSize {
        ExpiryBatchSize { node_ns: AtomicU64::new(NODE_TIME.as_nanos() as u64) }
    }
}

impl ExpiryBatchSize {
    /// Number of nodes for the next entry.
    pub fn nodes(&self) -> usize {
        let node_ns = self.node_ns.load(Ordering::Relaxed).max(1);
        ((ENTRY_TIME.as_nanos() as u64 / node_ns) as usize).clamp(NODES_MIN, NODES_MAX)
    }

    /// Records how long it took to apply an entry that removed this many nodes. Called by one thread at a time.
    pub fn record(&self, nodes: usize, took: Duration) {
        // The fixed costs of an entry would hide those of a few nodes.
        if nodes < NODES_MIN {
            return;
        }
        let latest = took.as_nanos() as u64 / nodes as u64;
        let average = self.node_ns.load(Ordering::Relaxed);
        // Smooth the samples, because a thread that was preempted says little about the next entry.
        self.node_ns.store((7 * average + latest) / 8, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_grow_and_shrink_with_the_speed_of_the_replica() {
        let batch = ExpiryBatchSize::default();
        let after = |node_us: u64| {
            (0..100).for_each(|_| batch.record(100, Duration::from_micros(100 * node_us)));
            batch.nodes()
        };
        assert!((490..=500).contains(&after(2)), "{}", batch.nodes());
        assert!((95..=105).contains(&after(10)), "{}", batch.nodes());
        assert_eq!(after(1_000), NODES_MIN);
        assert_eq!(after(0), NODES_MAX);
    }

    #[test]
    fn one_slow_entry_or_a_few_nodes_change_little() {
        let batch = ExpiryBatchSize::default();
        (0..100).for_each(|_| batch.record(100, Duration::from_micros(200)));
        batch.record(500, Duration::from_millis(3));
        assert!(batch.nodes() > 350, "{}", batch.nodes());
        (0..100).for_each(|_| batch.record(1, Duration::from_millis(3)));
        assert!(batch.nodes() > 350, "{}", batch.nodes());
    }
}
