//! Admission control by free disk space.
//!
//! A write that fails for lack of space ends the process, so growth has to stop earlier. The node keeps a reserve: the
//! bytes that it still has to write for data that it has accepted, plus a margin for votes, removes and writes in
//! flight. As the disk fills, the node first refuses growth in its groups, then replicated entries that grow the data,
//! and finally snapshots.
//!
//! Renewals and removes are never refused, and a follower cannot predict how much its deduplication cache will grow.
//! These can make a checkpoint large, so a large checkpoint waits until it fits.
//!
//! The formulas for the reserve are in [`dtkv_contract::capacity`], because planners need them too.

use crate::{EngineMetrics, EngineOptions};
use dtkv_contract::capacity::{self, DiskUsage};
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// State can be on the disk twice: in a new table, and in the output of a compaction.
pub(crate) const STATE_COPIES: u64 = 2;
/// An entry can also be in the write-ahead file, in a table of the log, and in a compaction of the log.
pub const DISK_COPIES: u64 = STATE_COPIES + 3;
/// A checkpoint that rewrites at most this much never waits, because it may be the one that frees the disk.
const SMALL_REWRITE_BYTES_MAX: u64 = 128 << 10;

/// Total and free size of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSize {
    /// Free for this process.
    pub free: u64,
    pub total: u64,
}

/// Measures the disk under a directory.
pub type DiskProbe = Arc<dyn Fn(&Path) -> io::Result<DiskSize> + Send + Sync>;

/// Measures the disk with `statvfs`.
///
/// # Errors
/// When the directory cannot be accessed.
pub fn disk_size(directory: &Path) -> io::Result<DiskSize> {
    let found = rustix::fs::statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(DiskSize { free: bytes(found.f_bavail), total: bytes(found.f_blocks) })
}

/// The space on an engine's disk, as last measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Free bytes; 0 before the first successful measurement.
    pub free_bytes: u64,
    /// Size of the disk; 0 before the first successful measurement.
    pub total_bytes: u64,
    /// Growth is refused when less than this is free.
    pub reserve_bytes: u64,
    /// The reserve without [`LogSizes::rewritable_bytes`]. Checkpoints of those bytes can wait until other work has freed
    /// space.
    pub base_reserve_bytes: u64,
    /// Whether growth is refused now.
    pub is_low: bool,
    /// Whether so little of the reserve is left that entries of other leaders are refused too.
    pub is_exhausted: bool,
}

impl DiskSpace {
    /// Whether the disk would also be low without the reserve for histories and renewals.
    pub fn is_low_at_base_reserve(&self) -> bool {
        self.is_low && self.free_bytes < capacity::with_hysteresis(self.base_reserve_bytes)
    }
}

/// The total sizes of the logs of all groups.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogSizes {
    /// All entries that are not purged.
    pub bytes: u64,
    /// The entries that no checkpoint contains yet, or their changes to the state if these are larger.
    pub unsaved_bytes: u64,
    /// The bytes of existing state that a checkpoint may have to write again because of renewals and removes.
    pub rewritable_bytes: u64,
}

/// Disk space that is reserved for one checkpoint until this guard is dropped.
pub struct CheckpointReservation {
    monitor: Arc<DiskMonitor>,
    bytes: u64,
}

impl CheckpointReservation {
    /// Releases the reservation after the checkpoint was written. For a large one, first measures the disk again, so
    /// that its bytes are never uncounted.
    pub fn release(self) {
        if self.bytes > STATE_COPIES * SMALL_REWRITE_BYTES_MAX {
            self.monitor.refresh();
        }
    }
}

impl Drop for CheckpointReservation {
    fn drop(&mut self) {
        self.monitor.checkpoint_bytes.subtract(self.bytes, Ordering::Relaxed);
    }
}

/// The bytes that the engine has yet to write, and the current size of its memtables and tables.
#[derive(Default)]
pub(crate) struct PendingWrites {
    pub bytes: u64,
    /// The part of `bytes` that is for compactions.
    pub compaction_bytes: u64,
    /// The bytes that tombstones would add if keys were removed.
    pub removal_bytes: u64,
    pub memtable_bytes: u64,
    pub table_bytes: u64,
}

/// Computes the pending writes from the total size of the logs.
pub(crate) type PendingWritesFn = Box<dyn Fn(u64) -> PendingWrites + Send + Sync>;

/// The steps in which a filling disk stops taking data.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    Growth,
    Entries,
    Snapshots,
    Checkpoints,
}

/// The inputs from which the limits were last computed.
#[derive(Clone, Copy, Default)]
struct Measurement {
    /// The part of `reserved` that this measurement already reflects.
    seen: u64,
    free: u64,
    total: u64,
    pending_write_bytes: u64,
    compaction_bytes: u64,
    unsaved_bytes: u64,
    /// What renewals and removes may add to `pending_write_bytes`.
    possible_rewrite_bytes: u64,
    memtable_bytes: u64,
    table_bytes: u64,
}

/// Measures the free space periodically, and deducts the writes in between from it.
pub(crate) struct DiskMonitor {
    directory: PathBuf,
    probe: DiskProbe,
    pending_write_bytes: PendingWritesFn,
    metrics: EngineMetrics,
    configured_reserve: Option<u64>,
    write_buffer_bytes: u64,
    logs: Mutex<LogSizes>,
    state: Mutex<DiskSpace>,
    measurement: Mutex<Measurement>,
    /// What `reserved` was at the last measurement. Locked during a measurement.
    reserved_at_refresh: Mutex<u64>,
    /// A running total of the disk space that all writes so far may need.
    reserved: AtomicU64,
    /// The size of the states that are being copied.
    copied: AtomicU64,
    /// The total size of all [`CheckpointReservation`]s.
    checkpoint_bytes: AtomicU64,
    /// For each [`Limit`], the value of `reserved` at which it is reached.
    limits: [AtomicU64; 4],
}

impl DiskMonitor {
    /// Measures the disk for the first time.
    pub(crate) fn new(
        options: &EngineOptions,
        pending_write_bytes: PendingWritesFn,
        metrics: EngineMetrics,
    ) -> DiskMonitor {
        let monitor = DiskMonitor {
            directory: options.path.clone(),
            probe: options.disk_probe.clone(),
            pending_write_bytes,
            metrics,
            configured_reserve: options.disk_reserve_bytes,
            write_buffer_bytes: options.write_buffer_bytes as u64,
            logs: Mutex::default(),
            state: Mutex::default(),
            measurement: Mutex::default(),
            reserved_at_refresh: Mutex::default(),
            reserved: AtomicU64::new(0),
            copied: AtomicU64::new(0),
            checkpoint_bytes: AtomicU64::new(0),
            limits: [u64::MAX; 4].map(AtomicU64::new),
        };
        monitor.refresh();
        monitor
    }

    /// Reserves disk space for writes that no measurement reflects yet.
    pub(crate) fn take(&self, bytes: u64) {
        self.reserved.fetch_add(bytes, Ordering::Relaxed);
    }

    /// See [`crate::Engine::with_space_for_copy`].
    pub(crate) fn with_space_for_copy<T>(&self, bytes: u64, copy: impl FnOnce() -> T) -> Option<T> {
        let limit = self.limits[Limit::Growth as usize].load(Ordering::Relaxed);
        let take = |reserved: u64| (reserved + STATE_COPIES * bytes < limit).then_some(reserved + bytes);
        self.reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, take).ok()?;
        self.copied.fetch_add(bytes, Ordering::Relaxed);
        let result = copy();
        self.take(bytes);
        self.copied.subtract(bytes, Ordering::Relaxed);
        Some(result)
    }

    /// See [`crate::Engine::acquire_for_checkpoint`]. An urgent checkpoint reserves no space for its compaction.
    pub(crate) fn acquire_for_checkpoint(
        self: &Arc<Self>,
        rewritten_bytes: u64,
        is_urgent: bool,
    ) -> Option<CheckpointReservation> {
        let copies = if is_urgent { 1 } else { STATE_COPIES };
        let bytes = copies * rewritten_bytes;
        let headroom_bytes = self.headroom_until(Limit::Checkpoints);
        let is_small = rewritten_bytes <= SMALL_REWRITE_BYTES_MAX;
        let promise = |checkpoint_bytes: u64| {
            (is_small || checkpoint_bytes + bytes <= headroom_bytes).then_some(checkpoint_bytes + bytes)
        };
        self.checkpoint_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, promise).ok()?;
        Some(CheckpointReservation { monitor: self.clone(), bytes })
    }

    /// The bytes that are left before a limit is reached.
    pub(crate) fn headroom_until(&self, limit: Limit) -> u64 {
        self.limits[limit as usize]
            .load(Ordering::Relaxed)
            .saturating_sub(self.reserved.load(Ordering::Relaxed))
    }

    /// The bytes left for a snapshot that makes the checkpoint of `replaced_bytes` of entries unnecessary.
    pub(crate) fn headroom_for_snapshot(&self, replaced_bytes: u64) -> u64 {
        let measurement = *self.measurement.lock();
        self.snapshot_headroom(measurement, replaced_bytes)
    }

    /// Like [`DiskMonitor::headroom_for_snapshot`], but includes the space reserved for compactions, which can wait.
    pub(crate) fn headroom_for_small_snapshot(&self, replaced_bytes: u64) -> u64 {
        let measurement = *self.measurement.lock();
        let pending_write_bytes = measurement.pending_write_bytes - measurement.compaction_bytes;
        self.snapshot_headroom(Measurement { pending_write_bytes, ..measurement }, replaced_bytes)
    }

    /// Whether `bytes` fit in the margin of the reserve.
    pub(crate) fn is_within_margin(&self, bytes: u64) -> bool {
        bytes <= capacity::disk_margin(self.measurement.lock().total)
    }

    fn snapshot_headroom(&self, measurement: Measurement, replaced_bytes: u64) -> u64 {
        let Measurement { seen, free, total, pending_write_bytes, unsaved_bytes, .. } = measurement;
        let pending_write_bytes = pending_write_bytes - STATE_COPIES * replaced_bytes.min(unsaved_bytes);
        let [.., floor] = self.floors(total, pending_write_bytes, 0);
        let limit = seen.saturating_add(free.saturating_sub(floor));
        limit.saturating_sub(self.reserved.load(Ordering::Relaxed)).max(self.headroom_until(Limit::Snapshots))
    }

    pub(crate) fn set_logs(&self, logs: LogSizes) {
        *self.logs.lock() = logs;
    }

    pub(crate) fn logs(&self) -> LogSizes {
        *self.logs.lock()
    }

    /// Measures the disk again. If that fails, the last result stays valid.
    pub(crate) fn refresh(&self) {
        let mut reserved_at_refresh = self.reserved_at_refresh.lock();
        // The writes since the previous measurement count once more: they may be neither in `logs` nor on the disk yet.
        let seen = std::mem::replace(&mut *reserved_at_refresh, self.reserved.load(Ordering::Relaxed));
        let logs = self.logs();
        let pending = (self.pending_write_bytes)(logs.bytes);
        // The tables may have changed between the two sums.
        let compaction_bytes = pending.compaction_bytes.min(pending.bytes);
        let pending_write_bytes =
            pending.bytes + STATE_COPIES * logs.unsaved_bytes + self.copied.load(Ordering::Relaxed);
        let DiskSize { free, total } = match (self.probe)(&self.directory) {
            Ok(size) => size,
            Err(error) => return tracing::debug!(%error, "cannot read the free space of the data directory"),
        };
        let possible_rewrite_bytes = pending.removal_bytes + STATE_COPIES * logs.rewritable_bytes;
        *self.measurement.lock() = Measurement {
            seen,
            free,
            total,
            pending_write_bytes,
            compaction_bytes,
            unsaved_bytes: logs.unsaved_bytes,
            possible_rewrite_bytes,
            memtable_bytes: pending.memtable_bytes,
            table_bytes: pending.table_bytes,
        };
        let [reserve, for_entries, for_snapshots] =
            self.floors(total, pending_write_bytes, possible_rewrite_bytes);
        let [base_reserve_bytes, ..] = self.floors(total, pending_write_bytes, pending.removal_bytes);
        // Checkpoints may use the space for compactions. Those can wait, and the log's may fit only after a checkpoint.
        let floors = [reserve, for_entries, for_snapshots, pending.bytes - compaction_bytes];
        let was_low = self.state().is_low;
        let low_threshold = if was_low { capacity::with_hysteresis(reserve) } else { reserve };
        let is_low = free < low_threshold;
        let is_exhausted = free < for_entries;
        *self.state.lock() = DiskSpace {
            free_bytes: free,
            total_bytes: total,
            reserve_bytes: reserve,
            base_reserve_bytes,
            is_low,
            is_exhausted,
        };
        let free_for = [if is_low { 0 } else { free }, free, free, free];
        for ((limit, floor), free) in self.limits.iter().zip(floors).zip(free_for) {
            let headroom_bytes =
                if self.configured_reserve == Some(0) { u64::MAX } else { free.saturating_sub(floor) };
            limit.store(seen.saturating_add(headroom_bytes), Ordering::Relaxed);
        }
        self.metrics.disk_free_bytes.set(as_gauge(free));
        self.metrics.disk_reserve_bytes.set(as_gauge(reserve));
        self.metrics.disk_low.set(is_low.into());
        match (was_low, is_low) {
            (false, true) => {
                tracing::warn!(free, reserve, "the disk is nearly full: refusing writes that grow the data");
            }
            (true, false) => tracing::info!(free, reserve, "the disk has space again"),
            _ => {}
        }
    }

    /// The free space below which growth, entries and snapshots stop. `pending_write_bytes` bytes are yet to be written, and renewals
    /// and removes may add `possible_rewrite_bytes` more.
    fn floors(&self, total: u64, pending_write_bytes: u64, possible_rewrite_bytes: u64) -> [u64; 3] {
        let usual = capacity::disk_reserve_min(total);
        let margin = capacity::disk_margin(total);
        match self.configured_reserve.or(planted::has(Mistake::ReserveIgnoresOwed).then_some(usual)) {
            None => [
                capacity::disk_reserve(total, pending_write_bytes + possible_rewrite_bytes),
                pending_write_bytes + margin / 2,
                pending_write_bytes + margin / 4,
            ],
            Some(reserve) => [
                reserve,
                (pending_write_bytes + margin / 2).min(reserve / 2),
                (pending_write_bytes + margin / 4).min(reserve / 4),
            ],
        }
    }

    pub(crate) fn state(&self) -> DiskSpace {
        *self.state.lock()
    }

    /// See [`crate::Engine::disk_headroom`].
    pub(crate) fn headroom(&self, data_bytes: u64) -> Option<u64> {
        let Measurement { free, total, possible_rewrite_bytes, table_bytes, .. } = *self.measurement.lock();
        let usage = DiskUsage {
            total,
            free,
            data_bytes,
            table_bytes,
            write_buffer_bytes: self.write_buffer_bytes,
            rewrite_bytes: possible_rewrite_bytes,
            configured_reserve: self.configured_reserve,
        };
        if total == 0 {
            return None;
        }
        Some(if self.state().is_low { 0 } else { capacity::disk_headroom(usage) })
    }

    pub(crate) fn memtable_bytes(&self) -> u64 {
        self.measurement.lock().memtable_bytes
    }

    /// The free space at the last measurement. Unlimited if the disk cannot be measured.
    pub(crate) fn free_bytes(&self) -> u64 {
        let DiskSpace { free_bytes, total_bytes, .. } = self.state();
        if total_bytes == 0 { u64::MAX } else { free_bytes }
    }
}

fn as_gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::Registry;
    use proptest::prelude::*;

    const MIB: u64 = 1 << 20;

    /// A monitor for a disk of 100,000 bytes whose free bytes the test sets. The pending writes equal the size of the
    /// logs.
    fn watch(disk_reserve_bytes: Option<u64>) -> (Arc<AtomicU64>, DiskMonitor) {
        let free = Arc::new(AtomicU64::new(50_000));
        let seen = free.clone();
        let disk_probe: DiskProbe =
            Arc::new(move |_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 100_000 }));
        let options = EngineOptions { disk_probe, disk_reserve_bytes, ..EngineOptions::new(".") };
        (
            free,
            DiskMonitor::new(
                &options,
                Box::new(|bytes| PendingWrites {
                    bytes,
                    compaction_bytes: bytes / 4 * 3,
                    ..PendingWrites::default()
                }),
                EngineMetrics::register(&Registry::new()),
            ),
        )
    }

    #[test]
    fn a_disk_is_low_below_its_reserve_and_heals_a_little_above() {
        let (free, monitor) = watch(Some(8_000));
        for (now, is_low) in [(8_000, false), (7_999, true), (8_500, true), (8_999, true), (9_000, false)] {
            free.store(now, Ordering::Relaxed);
            monitor.refresh();
            let state = monitor.state();
            assert_eq!((state.free_bytes, state.reserve_bytes, state.is_low), (now, 8_000, is_low));
            assert_eq!(state.is_low_at_base_reserve(), is_low);
            assert_eq!(monitor.metrics.disk_low.get(), i64::from(is_low));
            assert_eq!(monitor.headroom_until(Limit::Growth), if is_low { 0 } else { now - 8_000 });
        }
    }

    #[test]
    fn the_reserve_covers_what_is_owed_unless_it_is_set() {
        for (configured, reserve) in [(None, 12_500 + 30_000), (Some(700), 700), (Some(0), 0)] {
            let (free, monitor) = watch(configured);
            monitor.set_logs(LogSizes { bytes: 20_000, unsaved_bytes: 5_000, ..LogSizes::default() });
            free.store(0, Ordering::Relaxed);
            monitor.refresh();
            let state = monitor.state();
            let stops = reserve > 0;
            assert_eq!((state.reserve_bytes, state.is_low, state.is_exhausted), (reserve, stops, stops));
            assert_eq!(monitor.headroom_until(Limit::Snapshots) == 0, stops);
        }
        assert_eq!(watch(None).1.floors(1 << 40, 100 << 20, 0)[0], 512 << 20);
        assert_eq!(watch(None).1.floors(80_000, 1_000, 500), [11_500, 6_000, 3_500]);
    }

    #[test]
    fn a_snapshot_may_use_the_room_for_the_checkpoint_that_it_replaces() {
        let (_, monitor) = watch(None);
        monitor.set_logs(LogSizes { bytes: 20_000, unsaved_bytes: 15_000, ..LogSizes::default() });
        monitor.refresh();
        let rooms =
            [0, 1_000, 15_000, 99_000].map(|replaced_bytes| monitor.headroom_for_snapshot(replaced_bytes));
        assert_eq!(rooms, [0, 0, 26_875, 26_875]);
        monitor.take(875);
        assert_eq!(monitor.headroom_for_snapshot(15_000), 26_000);
    }

    #[test]
    fn a_small_snapshot_may_use_the_space_for_compactions_but_not_that_for_flushes() {
        let (_, monitor) = watch(None);
        monitor.set_logs(LogSizes { bytes: 60_000, ..LogSizes::default() });
        monitor.refresh();
        assert_eq!(
            (monitor.headroom_for_snapshot(0), monitor.headroom_for_small_snapshot(0)),
            (0, 50_000 - 15_000 - 3_125)
        );
        assert_eq!([12_500, 12_501].map(|bytes| monitor.is_within_margin(bytes)), [true, false]);
    }

    #[test]
    fn writes_count_until_two_measurements_have_followed() {
        let (_, monitor) = watch(None);
        let rooms =
            || [Limit::Growth, Limit::Entries, Limit::Snapshots].map(|limit| monitor.headroom_until(limit));
        assert_eq!(rooms(), [37_500, 43_750, 46_875]);
        monitor.take(40_000);
        monitor.refresh();
        assert_eq!(rooms(), [0, 3_750, 6_875]);
        monitor.refresh();
        assert_eq!(rooms(), [37_500, 43_750, 46_875]);
    }

    #[test]
    fn copies_do_not_share_their_room_however_long_they_take() {
        let (_, monitor) = watch(None);
        let fits = |bytes| monitor.with_space_for_copy(bytes, || ()).is_some();
        let look_twice = || (0..2).for_each(|_| monitor.refresh());
        assert!(!fits(19_000));
        let copy = || {
            assert!(!fits(15_000));
            look_twice();
            assert!(!fits(15_000));
        };
        assert!(monitor.with_space_for_copy(15_000, copy).is_some());
        look_twice();
        assert!(fits(15_000));
    }

    #[test]
    fn what_renewals_and_removes_may_rewrite_stops_only_growth() {
        let (_, monitor) = watch(None);
        monitor.set_logs(LogSizes { rewritable_bytes: 20_000, ..LogSizes::default() });
        monitor.refresh();
        let state = monitor.state();
        assert_eq!((state.reserve_bytes, state.is_low, state.is_exhausted), (12_500 + 40_000, true, false));
        assert_eq!((state.base_reserve_bytes, state.is_low_at_base_reserve()), (12_500, false));
    }

    #[test]
    fn checkpoints_do_not_share_their_room_and_small_ones_need_none() {
        let (free, monitor) = watch(None);
        let monitor = Arc::new(monitor);
        let fits = |bytes| monitor.acquire_for_checkpoint(bytes, false).is_some();
        assert!(fits(SMALL_REWRITE_BYTES_MAX) && !fits(SMALL_REWRITE_BYTES_MAX + 1));
        free.store(3_000_000, Ordering::Relaxed);
        monitor.set_logs(LogSizes { bytes: 4_000_000, ..LogSizes::default() });
        monitor.refresh();
        assert!(!fits(1_000_001) && monitor.acquire_for_checkpoint(2_000_000, true).is_some());
        let headroom_bytes =
            monitor.acquire_for_checkpoint(1_000_000, false).expect("only flushes come first");
        assert!(!fits(200_000));
        headroom_bytes.release();
        assert!(fits(1_000_000));
    }

    /// A disk with only the tables of an engine. The pending writes equal the size of the logs.
    fn with_tables(total: u64, table_bytes: u64, disk_reserve_bytes: Option<u64>) -> DiskMonitor {
        let disk_probe: DiskProbe = Arc::new(move |_| Ok(DiskSize { free: total - table_bytes, total }));
        let options =
            EngineOptions { disk_probe, disk_reserve_bytes, ..EngineOptions::new(".") }.fit_to_disk();
        let pending_write_bytes =
            Box::new(move |bytes| PendingWrites { bytes, table_bytes, ..PendingWrites::default() });
        DiskMonitor::new(&options, pending_write_bytes, EngineMetrics::register(&Registry::new()))
    }

    #[test]
    fn the_headroom_ignores_logs_and_pending_writes_until_the_disk_is_low() {
        let headroom = |table_mib: u64, logs| {
            let monitor = with_tables(300 * MIB, table_mib * MIB, None);
            monitor.set_logs(logs);
            monitor.refresh();
            monitor.headroom(100 * MIB).map(|bytes| bytes / MIB)
        };
        let busy = LogSizes { bytes: 30 * MIB, unsaved_bytes: 20 * MIB, ..LogSizes::default() };
        assert_eq!(headroom(100, LogSizes::default()), Some(124));
        assert_eq!(headroom(160, busy), Some(124));
        assert_eq!(headroom(200, busy), Some(0));
        assert_eq!(headroom(100, LogSizes { rewritable_bytes: 4 * MIB, ..LogSizes::default() }), Some(115));
    }

    #[test]
    fn a_disk_that_cannot_be_measured_has_no_headroom_to_report() {
        let disk_probe: DiskProbe = Arc::new(|_| Err(io::Error::other("unknown")));
        let options = EngineOptions { disk_probe, ..EngineOptions::new(".") };
        let metrics = EngineMetrics::register(&Registry::new());
        assert_eq!(
            DiskMonitor::new(&options, Box::new(|_| PendingWrites::default()), metrics).headroom(0),
            None
        );
    }

    proptest! {
        #[test]
        fn an_empty_disk_reports_its_estimate_and_accepts_growth_with_that_much_data(
            total in (32..64_u64, 20..36_u32).prop_map(|(size, shift)| size << shift),
            reserve in proptest::option::of(0..8 * MIB),
        ) {
            let headroom = with_tables(total, 0, reserve).headroom(0);
            prop_assert!(reserve.is_some() || headroom == capacity::of_empty_node(0, total).disk_bytes);
            let data_bytes = headroom.expect("the disk has a size");
            let full = with_tables(total, data_bytes, reserve);
            full.set_logs(LogSizes { bytes: 3 * full.write_buffer_bytes, ..LogSizes::default() });
            full.refresh();
            prop_assert!(!full.state().is_low && full.headroom_until(Limit::Growth) > 0);
            prop_assert_eq!(full.headroom(data_bytes), Some(0));
        }
    }

    #[test]
    fn a_real_disk_has_a_size() {
        let size = disk_size(Path::new(".")).expect("this directory is on a disk");
        assert!(size.total > 0 && size.free <= size.total, "{size:?}");
        assert!(disk_size(Path::new("no/such/directory")).is_err());
    }
}
