//! The memory and disk budget that the logs of all groups of a node share, divided by dynamic thresholds.

use dtkv_node_base::counter::Subtract;
use dtkv_node_base::threshold::DynamicThreshold;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The limits of the node, and what its groups use of them.
#[derive(Debug)]
pub struct LogBudget {
    memory: Shared,
    disk: Shared,
    serves_followers: AtomicBool,
}

#[derive(Debug)]
struct Shared {
    used: AtomicU64,
    bytes_max: u64,
    /// The part of `bytes_max` that is not available now.
    withheld: AtomicU64,
}

/// The bytes that the log of one group uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub memory: u64,
    pub disk: u64,
}

impl LogBudget {
    pub fn new(memory_bytes_max: u64, disk_bytes_max: u64) -> LogBudget {
        let shared = |bytes_max| Shared { used: AtomicU64::new(0), bytes_max, withheld: AtomicU64::new(0) };
        LogBudget {
            memory: shared(memory_bytes_max),
            disk: shared(disk_bytes_max),
            serves_followers: AtomicBool::new(true),
        }
    }

    /// Limits the memory budget to an eighth of its maximum plus `spare_bytes`, so that it shrinks under memory
    /// pressure.
    pub fn fit(&self, spare_bytes: u64) {
        let withheld = (self.memory.bytes_max / 8 * 7).saturating_sub(spare_bytes);
        self.memory.withheld.store(withheld, Ordering::Relaxed);
    }

    /// How much memory [`LogBudget::fit`] can free.
    pub fn reclaimable_bytes(&self) -> u64 {
        self.memory.used.load(Ordering::Relaxed).saturating_sub(self.memory.bytes_max / 8)
    }

    /// The size of all logs.
    pub fn disk_bytes(&self) -> u64 {
        self.disk.used.load(Ordering::Relaxed)
    }

    /// Whether leaders keep the entries that followers lack. If not, those get snapshots.
    pub fn serves_followers(&self) -> bool {
        self.serves_followers.load(Ordering::Relaxed)
    }

    /// See [`LogBudget::serves_followers`].
    pub fn set_serves_followers(&self, serves: bool) {
        self.serves_followers.store(serves, Ordering::Relaxed);
    }

    /// How many bytes a group that uses `own` may keep in memory.
    pub(super) fn memory_for(&self, own: u64) -> u64 {
        self.memory.fair(own)
    }

    /// How many bytes a group that uses `own` may keep on disk.
    pub(super) fn disk_for(&self, own: u64) -> u64 {
        self.disk.fair(own)
    }

    pub(super) fn change(&self, before: Usage, after: Usage) {
        self.memory.change(before.memory, after.memory);
        self.disk.change(before.disk, after.disk);
    }
}

impl Default for LogBudget {
    fn default() -> LogBudget {
        LogBudget::new(128 << 20, 1 << 30)
    }
}

impl Shared {
    /// The limit for a group that uses `own`: as much as it would leave free, so groups that need much get equal
    /// shares.
    fn fair(&self, own: u64) -> u64 {
        let used = self.used.load(Ordering::Relaxed);
        debug_assert!(used >= own, "the {used} bytes of all logs must include the {own} of this one");
        let others = used.saturating_sub(own);
        let capacity = self.bytes_max - self.withheld.load(Ordering::Relaxed);
        DynamicThreshold::new(1, capacity, others).share()
    }

    fn change(&self, before: u64, after: u64) {
        if after > before {
            self.used.fetch_add(after - before, Ordering::Relaxed);
        } else if after < before {
            self.used.subtract(before - after, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_that_need_much_get_equal_parts_and_never_more_than_there_is() {
        let budget = LogBudget::new(1_000, 4_000);
        let mut groups = [Usage::default(); 3];
        for _ in 0..50 {
            for own in &mut groups {
                let after = Usage { memory: budget.memory_for(own.memory), disk: budget.disk_for(own.disk) };
                budget.change(*own, after);
                *own = after;
                assert!(budget.memory.used.load(Ordering::Relaxed) <= 1_000);
            }
        }
        for own in groups {
            assert!((249..=251).contains(&own.memory) && (999..=1_001).contains(&own.disk), "{groups:?}");
        }
        budget.change(groups[0], Usage::default());
        assert!(budget.memory_for(groups[1].memory) > 370);
    }
}
