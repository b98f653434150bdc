//! Backpressure for the copy of a split, on the leader of the child.
//!
//! A node refuses the writes of all its groups once its headroom is used up, and a copy writes faster than checkpoints,
//! flushes and purges give space back. So a piece is admitted only if every voter then keeps a *margin* of headroom for
//! clients. Capacity reports lag, so the pieces of a sliding window count against them. The rate of the copy therefore
//! falls with the headroom, and reaches zero at the margin.

use dtkv_contract::capacity::memory_reserve;
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::COPIES;
use dtkv_node_base::peer_v1::{ChildProgress, Deferral, DiskReport, MemoryReport};
use dtkv_node_engine::{DISK_COPIES, Engine};
use dtkv_node_raft::group::Group;
use dtkv_node_raft::store::Store;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A margin is a node's reserve divided by this. A compaction takes much of the disk's reserve a second time while it
/// runs.
const MEMORY_MARGIN_DIVISOR: u64 = 4;
const DISK_MARGIN_DIVISOR: u64 = 2;
/// Well below the headroom at which nodes begin to report it.
const MARGIN_BYTES_MAX: u64 = 256 << 20;
/// Clients of the parent wait for an urgent piece, so its margin is divided by this.
const URGENT_MARGIN_DIVISOR: u64 = 4;
/// A piece may be missing from the reports for this long: it has to reach the voter, which reports four times a second.
const REPORT_LAG: Duration = Duration::from_millis(500);
/// A voter with much headroom sends no report. Until that can be known, the copy takes at most this much.
const UNREPORTED_BYTES_MAX: u64 = 1 << 20;
/// The pieces in flight take up to the disk queue's limit divided by this, so they wait while less is free.
pub(super) const DISK_QUEUE_DIVISOR: usize = 4;
/// About the largest piece.
const PIECE_BYTES: u64 = 4 << 20;
/// How long a piece waits here before it is deferred. A deferral costs more, because the piece is then sent again.
const WAIT_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Throttle {
    store: Store,
    engine: Engine,
    queue_bytes_max: usize,
    /// Locked while a piece waits, so that pieces keep their order.
    queue: tokio::sync::Mutex<()>,
    recent: Mutex<SlidingWindow>,
}

impl Throttle {
    pub fn new(store: Store, engine: Engine, queue_bytes_max: usize) -> Throttle {
        Throttle {
            store,
            engine,
            queue_bytes_max,
            queue: tokio::sync::Mutex::default(),
            recent: Mutex::default(),
        }
    }

    /// Waits a while until the voters of a child have headroom for a piece of this size. An urgent piece never waits.
    pub async fn admit(&self, child: &Group, bytes: u64, is_urgent: bool) -> ChildProgress {
        let arrived = clock::now();
        // An urgent piece skips the queue: a piece of another split may hold the lock for longer than a freeze lasts.
        let _guard = if is_urgent { None } else { Some(self.queue.lock().await) };
        let mut throttled_us = 0;
        loop {
            let now = clock::now();
            let deferral = self.try_admit(child, bytes, is_urgent, now);
            if deferral.is_none() || is_urgent || now >= arrived + WAIT_MAX {
                return ChildProgress { tree_bytes: 0, throttled_us, deferral };
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            throttled_us = clock::now().duration_since(arrived).as_micros() as u64;
        }
    }

    /// Compacts purged log entries if the disk nears the margin. Call it regularly on each node of a child: the engine
    /// does this by itself only once its disk is low, which the throttle prevents.
    pub fn reclaim_log_if_short(&self) {
        let margin = disk_margin(self.engine.disk_space().reserve_bytes);
        if self.engine.disk_growth_headroom() < 2 * margin + DISK_COPIES * PIECE_BYTES {
            self.engine.reclaim_log();
        }
    }

    /// Counts a piece against the reports, unless it must be deferred.
    fn try_admit(&self, child: &Group, bytes: u64, is_urgent: bool, now: Instant) -> Option<Deferral> {
        let mut recent = self.recent.lock();
        let deferral = self.check(child, Load { bytes: recent.bytes(now) + bytes, is_urgent });
        if deferral.is_none() {
            recent.add(now, bytes);
        }
        deferral
    }

    /// The largest shortage of any voter.
    fn check(&self, child: &Group, load: Load) -> Option<Deferral> {
        let of_voter = |(node, report): (NodeId, Option<MemoryReport>)| match report {
            Some(report) => load.shortage(node, child.id(), &report),
            None if child.age() < REPORT_LAG => load.without_report(node),
            None => None,
        };
        let shortages = self.store.member_reports(child).into_iter().filter_map(of_voter);
        shortages.chain(self.check_disk_queue(load)).max_by_key(|shortage| shortage.missing_bytes)
    }

    fn check_disk_queue(&self, load: Load) -> Option<Deferral> {
        let for_clients = if load.is_urgent { 0 } else { self.queue_bytes_max / DISK_QUEUE_DIVISOR };
        let waiting = self.engine.queue_bytes();
        let limit = self.queue_bytes_max - for_clients;
        let node = self.store.node_id();
        deferral(waiting as u64, limit as u64, |_| {
            format!(
                "{waiting} bytes wait for the disk of {node}, and a split pauses above {limit}; try again under less load"
            )
        })
    }
}

/// The pieces that were admitted within [`REPORT_LAG`], the oldest first.
#[derive(Default)]
struct SlidingWindow(VecDeque<(Instant, u64)>);

impl SlidingWindow {
    fn add(&mut self, now: Instant, bytes: u64) {
        self.0.push_back((now, bytes));
    }

    fn bytes(&mut self, now: Instant) -> u64 {
        self.0.retain(|(at, _)| now < *at + REPORT_LAG);
        self.0.iter().map(|(_, bytes)| bytes).sum()
    }
}

/// A piece, with the earlier ones that no report may include yet.
#[derive(Clone, Copy)]
struct Load {
    bytes: u64,
    is_urgent: bool,
}

impl Load {
    fn shortage(self, node: NodeId, child: GroupId, report: &MemoryReport) -> Option<Deferral> {
        let on_disk = report.disk.and_then(|disk| self.disk_shortage(node, child, report, disk));
        self.memory_shortage(node, child, report).or(on_disk)
    }

    fn memory_shortage(self, node: NodeId, child: GroupId, report: &MemoryReport) -> Option<Deferral> {
        let MemoryReport { used_bytes, limit_bytes, .. } = report;
        let margin = self.required_margin(memory_margin(*limit_bytes));
        let headroom = if report.unloaded_groups.contains(&child.0) { 0 } else { report.room_bytes };
        deferral(COPIES * self.bytes + margin, headroom, |missing| {
            format!(
                "{node} lacks {missing} bytes of memory for the next piece of the new shard: {used_bytes} of {limit_bytes} \
                 bytes are used, and a split leaves {margin} to clients besides the reserve; move groups to other nodes, \
                 or raise the limit of its container or node.memory_bytes"
            )
        })
    }

    fn disk_shortage(
        self,
        node: NodeId,
        child: GroupId,
        report: &MemoryReport,
        disk: DiskReport,
    ) -> Option<Deferral> {
        let DiskReport { free_bytes, reserve_bytes, .. } = disk;
        let margin = self.required_margin(disk_margin(reserve_bytes));
        let headroom = if report.oversized_groups.contains(&child.0) { 0 } else { disk.room_bytes };
        let in_reserve = if disk.is_low { reserve_bytes.saturating_sub(free_bytes) } else { 0 };
        deferral(in_reserve.saturating_add(DISK_COPIES * self.bytes + margin), headroom, |missing| {
            format!(
                "{node} lacks {missing} bytes of disk space for the next piece of the new shard: {free_bytes} bytes are \
                 free, and a split leaves {margin} to clients besides the reserve of {reserve_bytes}; move groups to other \
                 nodes, or enlarge the disk"
            )
        })
    }

    fn without_report(self, node: NodeId) -> Option<Deferral> {
        deferral(self.bytes, UNREPORTED_BYTES_MAX, |_| format!("{node} has not reported its headroom yet"))
    }

    /// How much of a margin must stay free.
    fn required_margin(self, margin: u64) -> u64 {
        if self.is_urgent { margin / URGENT_MARGIN_DIVISOR } else { margin }
    }
}

/// The memory that a split leaves to clients on a node with this limit.
pub(super) fn memory_margin(limit_bytes: u64) -> u64 {
    (memory_reserve(limit_bytes) / MEMORY_MARGIN_DIVISOR).min(MARGIN_BYTES_MAX)
}

fn disk_margin(reserve_bytes: u64) -> u64 {
    (reserve_bytes / DISK_MARGIN_DIVISOR).min(MARGIN_BYTES_MAX)
}

/// A deferral, if fewer bytes are available than needed. `reason` gets the number of missing bytes.
fn deferral(needed: u64, available: u64, reason: impl FnOnce(u64) -> String) -> Option<Deferral> {
    let missing_bytes = needed.saturating_sub(available);
    (missing_bytes > 0).then(|| Deferral {
        reason: reason(missing_bytes),
        missing_bytes,
        ..Deferral::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const CHILD: GroupId = GroupId(7);

    /// The report of a node with a memory limit of 256 MiB, and a reserve of 40 MiB on its disk.
    fn report(memory_bytes: u64, disk_bytes: u64) -> MemoryReport {
        let disk = DiskReport {
            room_bytes: disk_bytes,
            free_bytes: disk_bytes + 40 * MIB,
            reserve_bytes: 40 * MIB,
            ..DiskReport::default()
        };
        MemoryReport {
            room_bytes: memory_bytes,
            limit_bytes: 256 * MIB,
            disk: Some(disk),
            ..MemoryReport::default()
        }
    }

    fn shortage(bytes: u64, is_urgent: bool, report: &MemoryReport) -> Option<Deferral> {
        Load { bytes, is_urgent }.shortage(NodeId(3), CHILD, report)
    }

    #[test]
    fn a_piece_leaves_a_margin_in_memory_and_on_disk() {
        let memory = (COPIES + 16) * MIB;
        let disk = (DISK_COPIES + 20) * MIB;
        assert_eq!(shortage(MIB, false, &report(memory, disk)), None);
        for (report, words) in [
            (report(memory - 9, disk), "n3 lacks 9 bytes of memory"),
            (report(memory, disk - 9), "n3 lacks 9 bytes of disk space"),
        ] {
            let found = shortage(MIB, false, &report).expect("a shortage");
            assert!(found.missing_bytes == 9 && found.reason.starts_with(words), "{found:?}");
        }
    }

    #[test]
    fn an_urgent_piece_may_use_most_of_the_margin_but_never_the_reserve() {
        assert_eq!(shortage(MIB, true, &report(16 * MIB, 20 * MIB)), None);
        assert!(shortage(MIB, true, &report(COPIES * MIB, u64::MAX / 2)).is_some());
        assert!(shortage(MIB, true, &report(u64::MAX, DISK_COPIES * MIB)).is_some());
    }

    #[test]
    fn a_voter_that_cannot_keep_the_child_stops_the_copy() {
        let ample = report(100 * MIB, 100 * MIB);
        let unloaded = |id| MemoryReport { unloaded_groups: vec![id], ..ample.clone() };
        let oversized = |id| MemoryReport { oversized_groups: vec![id], ..ample.clone() };
        for (id, is_short) in [(CHILD.0, true), (CHILD.0 + 1, false)] {
            assert_eq!(shortage(1, false, &unloaded(id)).is_some(), is_short);
            assert_eq!(shortage(1, false, &oversized(id)).is_some(), is_short);
        }
    }

    #[test]
    fn a_node_without_limits_is_never_short() {
        let unlimited = MemoryReport { room_bytes: u64::MAX, ..MemoryReport::default() };
        assert_eq!(shortage(1 << 30, false, &unlimited), None);
    }

    /// Offers a piece each millisecond to a disk whose reports are 400 ms old. A piece takes all its copies at first, and
    /// only one after two seconds. Returns the MiB that were admitted, and the least headroom.
    fn copy_to_disk(disk_bytes: u64, wanted_mib: u64) -> (u64, u64) {
        let began = clock::now();
        let mut recent = SlidingWindow::default();
        let mut admitted = Vec::<u64>::new();
        let mut least = disk_bytes;
        for ms in 0..30_000_u64 {
            let headroom_at = |ms: u64| {
                let copies = |at: &u64| if ms < at + 2_000 { DISK_COPIES } else { 1 };
                disk_bytes - admitted.iter().filter(|at| **at < ms).map(copies).sum::<u64>() * MIB
            };
            least = least.min(headroom_at(ms));
            let now = began + Duration::from_millis(ms);
            let stale = headroom_at(ms.saturating_sub(400));
            let fits = shortage(recent.bytes(now) + MIB, false, &report(u64::MAX, stale)).is_none();
            if fits && (admitted.len() as u64) < wanted_mib {
                recent.add(now, MIB);
                admitted.push(ms);
            }
        }
        (admitted.len() as u64, least / MIB)
    }

    #[test]
    fn a_fast_copy_slows_down_until_it_fits_and_stops_at_the_margin_if_it_does_not() {
        let (copied, least) = copy_to_disk(200 * MIB, 111);
        assert!(copied == 111 && least >= 20, "{copied} MiB, {least} left");
        let (copied, least) = copy_to_disk(100 * MIB, 111);
        assert!((60..=80).contains(&copied) && least >= 20, "{copied} MiB, {least} left");
    }
}
