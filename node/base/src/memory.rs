//! Measures the memory of this node against its limit, and decides whether growth has to stop.
//!
//! The system kills a process that exceeds the limit of its container. So the node refuses what grows its data when
//! little is left, and stays up for reads and removes.

mod limit;

pub use limit::memory_limit;

use prometheus::{IntGauge, Registry};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Growth is refused when less than this fraction of the limit, or less than this many bytes, is free. Accepted writes
/// need that reserve: they are in memory several times until they are on disk. The reserve is at most a quarter of the
/// limit.
const RESERVE_PART: u64 = 8;
const RESERVE_BYTES_MIN: u64 = 64 << 20;
const RESERVE_PART_MAX: u64 = 4;
/// Growth is accepted again when this fraction of the reserve is free in addition to it. This prevents flapping.
const RELIEF_PART: u64 = 8;

/// New nodes are in memory this many times until their checkpoint is on disk: in the tree, the batch and the memtable.
const COPIES: u64 = 3;

/// The memory of a node, as last measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryState {
    /// Bytes that the system cannot reclaim.
    pub used_bytes: u64,
    /// The limit in bytes; 0: none.
    pub limit_bytes: u64,
    /// Whether growth is refused now.
    pub is_low: bool,
}

impl MemoryState {
    /// The memory that the node needs to create tree nodes of this size as well.
    pub fn needed_to_create(&self, bytes: usize) -> u64 {
        self.used_bytes + COPIES * bytes as u64
    }
}

/// Watches the memory of one of the nodes in this process.
#[derive(Debug)]
pub struct MemoryWatch {
    limit: u64,
    nodes: u64,
    used: AtomicU64,
    is_low: AtomicBool,
    used_bytes: IntGauge,
    low: IntGauge,
}

impl MemoryWatch {
    /// Measures the memory for the first time. `limit` is that of this node, or 0 for none; `nodes` share the process
    /// equally.
    ///
    /// # Errors
    /// When the registry already has these metrics.
    pub fn new(limit: u64, nodes: usize, registry: &Registry) -> prometheus::Result<MemoryWatch> {
        let gauge = |name, help| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            prometheus::Result::Ok(gauge)
        };
        gauge("dtkv_memory_limit_bytes", "Memory that this node may take; 0 without a limit.")?
            .set(as_gauge(limit));
        let watch = MemoryWatch {
            limit,
            nodes: nodes.max(1) as u64,
            used: AtomicU64::new(0),
            is_low: AtomicBool::new(false),
            used_bytes: gauge(
                "dtkv_memory_used_bytes",
                "Memory of this node that the operating system cannot take back.",
            )?,
            low: gauge(
                "dtkv_memory_low",
                "1 while writes that grow the data are refused for lack of memory.",
            )?,
        };
        watch.look();
        Ok(watch)
    }

    /// Measures the memory again.
    pub fn look(&self) {
        if let Some(used) = process_bytes() {
            self.note(used / self.nodes);
        }
    }

    fn note(&self, used: u64) {
        self.used.store(used, Ordering::Relaxed);
        self.used_bytes.set(as_gauge(used));
        if self.limit == 0 {
            return;
        }
        let was_low = self.is_low.load(Ordering::Relaxed);
        let reserve = (self.limit / RESERVE_PART).max(RESERVE_BYTES_MIN).min(self.limit / RESERVE_PART_MAX);
        let needed = if was_low { reserve + reserve / RELIEF_PART } else { reserve };
        let is_low = self.limit.saturating_sub(used) < needed;
        if is_low == was_low {
            return;
        }
        self.is_low.store(is_low, Ordering::Relaxed);
        self.low.set(is_low.into());
        let limit = self.limit;
        if is_low {
            tracing::warn!(used, limit, "the memory is nearly full: refusing writes that grow the data");
        } else {
            tracing::info!(used, limit, "there is memory again");
        }
    }

    /// Whether growth is refused.
    #[inline]
    pub fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// The last measurement.
    pub fn state(&self) -> MemoryState {
        MemoryState {
            used_bytes: self.used.load(Ordering::Relaxed),
            limit_bytes: self.limit,
            is_low: self.is_low(),
        }
    }
}

impl Default for MemoryWatch {
    /// A node that has the process to itself, and no limit.
    fn default() -> MemoryWatch {
        MemoryWatch::new(0, 1, &Registry::new()).expect("the registry is empty")
    }
}

/// Resident memory of the process without pages of files, which the system can drop.
fn process_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split_whitespace().skip(1).map(|field| field.parse::<u64>().ok());
    let (resident, of_files) = (pages.next()??, pages.next()??);
    Some(resident.saturating_sub(of_files) * rustix::param::page_size() as u64)
}

fn as_gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_low_when_little_is_left_and_heals_a_little_above() {
        let limit = 6_400 << 20;
        let watch = MemoryWatch::new(limit, 1, &Registry::new()).unwrap();
        for (used, is_low) in [(0, false), (5_600, false), (5_601, true), (5_501, true), (5_500, false)] {
            let used = used << 20;
            watch.note(used);
            assert_eq!(watch.state(), MemoryState { used_bytes: used, limit_bytes: limit, is_low });
            assert_eq!(watch.low.get(), i64::from(is_low));
        }
        watch.note(u64::MAX);
        assert!(watch.is_low());
    }

    #[test]
    fn a_small_node_keeps_more_in_reserve() {
        for (limit, used_max) in [(400, 336), (256, 192), (100, 75)] {
            let watch = MemoryWatch::new(limit << 20, 1, &Registry::new()).unwrap();
            // What this process takes does not matter.
            watch.note(0);
            watch.note(used_max << 20);
            assert!(!watch.is_low(), "{used_max} of {limit}");
            watch.note((used_max << 20) + 1);
            assert!(watch.is_low(), "{used_max} of {limit}");
        }
    }

    #[test]
    fn without_a_limit_memory_is_never_low() {
        let watch = MemoryWatch::new(0, 1, &Registry::new()).unwrap();
        watch.note(u64::MAX);
        assert!(!watch.is_low());
    }

    #[test]
    fn nodes_share_the_memory_of_their_process() {
        let _ballast = std::hint::black_box(vec![1_u8; 8 << 20]);
        let used = |nodes| MemoryWatch::new(0, nodes, &Registry::new()).unwrap().state().used_bytes;
        let (alone, one_of_two) = (used(1), used(2));
        assert!(alone > 4 << 20, "{alone}");
        assert!(one_of_two < alone / 4 * 3, "{one_of_two} of {alone}");
    }
}
