//! Measures whether this node is short of CPU time, and which groups keep it busy. Automatic splits of shards use this.

use dtkv_contract::v1::{GroupLoad, NodeLoad};
use dtkv_node_base::processor;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

const BUSY_PERCENT: u32 = 80;
/// An interval below `BUSY_PERCENT` cancels this many busy ones, so that a short lull does not reset the count.
const LULL_WEIGHT: u64 = 10;
const BUSY_MS_MAX: u64 = 3_600_000;

/// The process's CPU time at the end of the last interval, and the load in that interval.
#[derive(Default)]
pub(crate) struct CpuMonitor(Mutex<(Duration, Option<NodeLoad>)>);

impl CpuMonitor {
    /// Records an interval that has just ended. `groups` has the operations of the busiest groups.
    pub fn record(&self, length_ms: u64, groups: &BTreeMap<u32, u64>) {
        let Some(used) = processor::used_time() else { return };
        if length_ms == 0 {
            return;
        }
        let allowed = Duration::from_millis(length_ms).mul_f64(processor::cores());
        let (before, load) = &mut *self.0.lock();
        let processor_percent = (100.0 * used.saturating_sub(*before).div_duration_f64(allowed)) as u32;
        let busy_ms = load.as_ref().map_or(0, |load| load.busy_ms);
        let busy_ms = if processor_percent >= BUSY_PERCENT {
            BUSY_MS_MAX.min(busy_ms + length_ms)
        } else {
            busy_ms.saturating_sub(LULL_WEIGHT * length_ms)
        };
        let rate = |(id, count): (&u32, &u64)| GroupLoad {
            group_id: *id,
            operations_per_second: count * 1_000 / length_ms,
        };
        *load = Some(NodeLoad { processor_percent, busy_ms, groups: groups.iter().map(rate).collect() });
        *before = used;
    }

    pub fn load(&self) -> Option<NodeLoad> {
        self.0.lock().1.clone()
    }
}
