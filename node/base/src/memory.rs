//! Tracks the memory of this node against its limit, for admission control and load shedding.
//!
//! The OOM killer ends a process that exceeds the limit of its container. So the node keeps a reserve, and degrades in
//! stages as less of it is left:
//!
//! | left | the node |
//! |---|---|
//! | less than the reserve | is *low*: it refuses writes that grow the data |
//! | less than five eighths of it | also limits client connections |
//! | less than half of it | also refuses locks, registrations and overwrites, loads no replica, and unloads those that grow |
//! | less than three eighths of it | is *critical*: it takes only a few MiB of entries each second |
//!
//! The limit can change while the node runs. Only the first row follows a lowered limit or `memory.high`. The others follow
//! the *ceiling*, the highest hard limit since the start, so that no change of a limit unloads data.
//!
//! The allocator keeps the pages of removed keys as long as other keys share them, and reuses them for new ones. So
//! that memory counts as free, but only up to a point: new values of another size may not fit into it.
//!
//! The rules for the reserve are in [`dtkv_contract::capacity`], because planners need them too.

mod baseline;
mod limit;
mod pages;

pub use limit::{MemoryLimits, is_small, is_tiny, memory_limit};
pub use pages::{reclaim_buffers, release_pages};

use crate::clock;
use crate::counter::Subtract;
use crate::planted::{self, Mistake};
use baseline::Baseline;
use dtkv_contract::capacity;
use parking_lot::Mutex;
use prometheus::{IntGauge, Registry};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

/// The memory is measured again whenever the data has grown by the reserve divided by this.
const STEP_DIVISOR: u64 = 64;
/// With half of the reserve used, the data may still grow by the reserve divided by this before a replica is unloaded.
const GRACE_DIVISOR: u64 = 16;
/// Concurrent checkpoints take at most the limit divided by this.
const CHECKPOINTS_DIVISOR: u64 = 32;
/// The unsaved changes of a replica may take the free memory divided by this, and always `UNSAVED_BYTES_MIN`.
const UNSAVED_DIVISOR: u64 = 8;
const UNSAVED_BYTES_MIN: u64 = 256 << 10;
/// Entries from other leaders that are not on disk yet take at most the free memory divided by this.
const ENTRIES_DIVISOR: u64 = 8;
/// While the memory is critical, entries are throttled: after each `CRITICAL_BYTES`, RocksDB and the allocator get this
/// long to free their memory.
const CRITICAL_PAUSE: Duration = Duration::from_millis(250);
/// Smaller requests get a proportional share of the pause, so that many groups can still renew and remove.
const CRITICAL_BYTES: u64 = 1 << 20;
/// However full a node is, it accepts a client connection for each of this many bytes of its limit.
const CONNECTION_BYTES: u64 = 512 << 10;

/// New nodes are in memory this many times until their checkpoint is on disk: in the tree, the batch and the memtable.
pub const COPIES: u64 = 3;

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

/// Measures the memory of one node in this process, and decides what may still use it.
#[derive(Debug)]
pub struct MemoryMonitor {
    /// The present soft limit, below which the data may grow.
    limit: AtomicU64,
    /// The highest hard limit since the start.
    ceiling: AtomicU64,
    /// The number of nodes in the process. `None` in tests and simulations, where only the data counts as used.
    nodes: Option<u64>,
    used: AtomicU64,
    /// The sum of all [`DataAccount`]s.
    data: AtomicU64,
    /// When the data reaches this size, the memory is measured again.
    refresh_at: AtomicU64,
    /// When the data exceeds this size, a replica that grows is unloaded.
    unload_at: AtomicU64,
    growth_headroom: AtomicU64,
    load_capacity: AtomicU64,
    headroom: AtomicU64,
    /// See [`MemoryMonitor::set_reclaimable`].
    reclaimable: AtomicU64,
    /// The lasting usage. `None` while the memory is low, and if only the data counts.
    baseline: Mutex<Option<Baseline>>,
    has_reserve: AtomicBool,
    /// The sum of all [`EntryReservation`]s.
    entries: AtomicU64,
    next_entries_at: Mutex<Instant>,
    peak: Mutex<Peak>,
    is_low: AtomicBool,
    has_unloaded: AtomicBool,
    changed: Notify,
    short: Notify,
    /// A permit for each KiB.
    checkpoints: Semaphore,
    /// The bytes for which `checkpoints` has permits. Like all buffers, it keeps the size that it got at the start.
    checkpoints_bytes: u64,
    limit_bytes: IntGauge,
    used_bytes: IntGauge,
    low: IntGauge,
}

/// The high-water mark of the data, and the other memory that was in use at that time.
#[derive(Debug, Default)]
struct Peak {
    data: u64,
    overhead: u64,
}

impl Peak {
    /// Updates the mark, and returns how much of the used memory is only left over from removed data.
    fn reusable(&mut self, used: u64, data: u64) -> u64 {
        if data >= self.data || planted::has(Mistake::FreedMemoryIgnored) {
            *self = Peak { data, overhead: used.saturating_sub(data) };
        }
        (self.data - data).min(used.saturating_sub(data).saturating_sub(self.overhead))
    }
}

/// The size of the data of one replica. It counts for its node until it is dropped.
#[derive(Debug)]
pub struct DataAccount {
    watch: Arc<MemoryMonitor>,
    bytes: AtomicU64,
}

impl DataAccount {
    pub fn new(watch: Arc<MemoryMonitor>) -> DataAccount {
        DataAccount { watch, bytes: AtomicU64::new(0) }
    }

    /// The memory of the node.
    pub fn node(&self) -> &MemoryMonitor {
        &self.watch
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Sets the size. Measures the memory after much growth, because a replica that catches up can fill the reserve
    /// between two regular measurements.
    pub fn set(&self, bytes: u64) {
        let watch = &self.watch;
        let before = self.bytes.swap(bytes, Relaxed);
        if bytes < before {
            if before - bytes > watch.reserve() / STEP_DIVISOR {
                // Record the peak before it is gone, because it may lie between two measurements.
                watch.refresh();
            }
            // Not `subtract`: this may overtake the addition of another call for the same account.
            watch.data.fetch_sub(before - bytes, Relaxed);
        } else if bytes > before
            && watch.data.fetch_add(bytes - before, Relaxed) + (bytes - before)
                >= watch.refresh_at.load(Relaxed)
        {
            watch.refresh();
        }
    }
}

impl Drop for DataAccount {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A reservation of memory for entries on their way to the disk, released on drop.
#[derive(Debug)]
pub struct EntryReservation(Arc<MemoryMonitor>, u64);

impl Drop for EntryReservation {
    fn drop(&mut self) {
        self.0.entries.subtract(self.1, Relaxed);
    }
}

impl MemoryMonitor {
    /// Measures the memory for the first time. `limits` are those of this node; `nodes` share the process equally.
    ///
    /// # Errors
    /// When the registry already has these metrics.
    pub fn new(limits: MemoryLimits, nodes: usize, registry: &Registry) -> prometheus::Result<MemoryMonitor> {
        let nodes = if dtkv_host::is_simulated() { None } else { Some(nodes.max(1) as u64) };
        MemoryMonitor::register(limits, nodes, registry)
    }

    /// For tests, which share their process: a node in which only the data takes memory.
    pub fn of_data_alone(limit: u64) -> MemoryMonitor {
        MemoryMonitor::register(MemoryLimits::fixed(limit), None, &Registry::new())
            .expect("the registry is empty")
    }

    fn register(
        limits: MemoryLimits,
        nodes: Option<u64>,
        registry: &Registry,
    ) -> prometheus::Result<MemoryMonitor> {
        let gauge = |name, help| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            prometheus::Result::Ok(gauge)
        };
        let checkpoints_bytes = limits.soft / CHECKPOINTS_DIVISOR;
        let watch = MemoryMonitor {
            limit: AtomicU64::new(0),
            ceiling: AtomicU64::new(0),
            nodes,
            used: AtomicU64::new(0),
            data: AtomicU64::new(0),
            refresh_at: AtomicU64::new(u64::MAX),
            unload_at: AtomicU64::new(u64::MAX),
            growth_headroom: AtomicU64::new(u64::MAX),
            load_capacity: AtomicU64::new(u64::MAX),
            headroom: AtomicU64::new(0),
            reclaimable: AtomicU64::new(0),
            baseline: Mutex::default(),
            has_reserve: AtomicBool::new(true),
            entries: AtomicU64::new(0),
            next_entries_at: Mutex::new(clock::now()),
            peak: Mutex::default(),
            is_low: AtomicBool::new(false),
            has_unloaded: AtomicBool::new(false),
            changed: Notify::new(),
            short: Notify::new(),
            checkpoints: Semaphore::new(kib(checkpoints_bytes) as usize),
            checkpoints_bytes,
            limit_bytes: gauge(
                "dtkv_memory_limit_bytes",
                "Memory that this node may take; 0 without a limit.",
            )?,
            used_bytes: gauge(
                "dtkv_memory_used_bytes",
                "Memory of this node that the operating system cannot take back.",
            )?,
            low: gauge(
                "dtkv_memory_low",
                "1 while writes that grow the data are refused for lack of memory.",
            )?,
        };
        watch.store_limits(limits);
        Ok(watch)
    }

    /// Applies reloaded limits. A node that has had a limit never goes back to none.
    pub fn set_limits(&self, limits: MemoryLimits) {
        let before = self.limit();
        if limits.soft == 0 || limits.soft == before && limits.hard <= self.ceiling() {
            return;
        }
        tracing::info!(before, limit = limits.soft, hard_limit = limits.hard, "the memory limit has changed");
        self.store_limits(limits);
        self.changed.notify_one();
    }

    fn store_limits(&self, limits: MemoryLimits) {
        let measuring = self.peak.lock();
        self.ceiling.fetch_max(limits.hard.max(limits.soft), Relaxed);
        self.limit.store(limits.soft, Relaxed);
        self.limit_bytes.set(as_gauge(limits.soft));
        drop(measuring);
        self.refresh();
    }

    fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    fn ceiling(&self) -> u64 {
        self.ceiling.load(Relaxed)
    }

    /// The reserve below the ceiling.
    fn reserve(&self) -> u64 {
        match self.ceiling() {
            0 => u64::MAX,
            ceiling => capacity::memory_reserve(ceiling),
        }
    }

    /// Measures the memory again.
    pub fn refresh(&self) {
        // Locked first, so that an older measurement never replaces a newer one.
        let mut peak = self.peak.lock();
        let data = self.data.load(Relaxed);
        if let Some(used) = self.nodes.map_or(Some(data), |nodes| Some(process_bytes()? / nodes)) {
            self.record(&mut peak, used, data);
        }
    }

    fn record(&self, peak: &mut Peak, used: u64, data: u64) {
        let used_before = self.used.swap(used, Relaxed);
        self.used_bytes.set(as_gauge(used));
        let limit = self.limit();
        if limit == 0 {
            return;
        }
        let reserve = capacity::memory_reserve(limit);
        let was_low = self.is_low();
        let reusable = peak.reusable(used, data);
        let growth_headroom = capacity::memory_for_growth(limit, used, reusable);
        let is_low = growth_headroom <= if was_low { capacity::hysteresis(reserve) } else { 0 };
        self.growth_headroom.store(if is_low { 0 } else { growth_headroom }, Relaxed);
        self.load_capacity.store(capacity::memory_for_loading(limit, used, reusable), Relaxed);
        self.headroom.store(self.estimate_headroom(used, data, is_low), Relaxed);
        self.refresh_at.store(data + reserve / STEP_DIVISOR, Relaxed);
        self.check_ceiling(data);
        if is_low != was_low {
            self.is_low.store(is_low, Relaxed);
            self.low.set(is_low.into());
            if is_low {
                tracing::warn!(
                    used,
                    data,
                    limit,
                    "the memory is nearly full: refusing writes that grow the data"
                );
            } else {
                tracing::info!(used, data, limit, "there is memory again");
            }
        }
        let step = (reserve / STEP_DIVISOR).max(1);
        if used / step != used_before / step || is_low != was_low {
            self.changed.notify_one();
        }
        if self.wants_pages_back() {
            self.short.notify_one();
        }
    }

    /// Updates the baseline with a measurement, and returns the headroom above it.
    fn estimate_headroom(&self, used: u64, data: u64, is_low: bool) -> u64 {
        let limit = self.limit();
        let mut last = self.baseline.lock();
        if is_low {
            *last = None;
            return 0;
        }
        let Some(nodes) = self.nodes else { return capacity::memory_headroom(limit, used) };
        let lasting = used.saturating_sub(self.reclaimable.load(Relaxed) / nodes);
        let measured = Baseline::new(lasting, data, clock::now());
        let baseline = last.map_or(measured, |last| last.follow(measured, capacity::memory_reserve(limit)));
        *last = Some(baseline);
        // In a shared process, the data of one node may exceed its share of the usage.
        capacity::estimate_memory(limit, baseline.bytes, data.min(used))
    }

    /// Decides at which size of the data a growing replica is unloaded.
    fn check_ceiling(&self, data: u64) {
        let reserve = self.reserve();
        let has_reserve = self.free() > reserve / 2;
        self.has_reserve.store(has_reserve, Relaxed);
        if has_reserve {
            self.unload_at.store(u64::MAX, Relaxed);
        } else {
            let grace = if self.is_critical() { reserve / STEP_DIVISOR } else { reserve / GRACE_DIVISOR };
            self.unload_at.fetch_min(data + grace, Relaxed);
        }
    }

    /// Waits for a measurement that differs noticeably from the one before. For one caller only.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits for a measurement after which the node [wants pages back](Self::wants_pages_back). For one caller only.
    pub async fn short(&self) {
        self.short.notified().await;
    }

    /// Records that a replica was unloaded.
    pub fn record_unloaded(&self) {
        self.has_unloaded.store(true, Relaxed);
    }

    /// Whether a replica has ever been unloaded, so that it is worth looking for those that still are.
    pub fn has_ever_unloaded(&self) -> bool {
        self.has_unloaded.load(Relaxed)
    }

    /// Whether growth is refused.
    #[inline]
    pub fn is_low(&self) -> bool {
        self.is_low.load(Relaxed)
    }

    /// By how many bytes the data may grow before the memory is low.
    #[inline]
    pub fn growth_headroom(&self) -> u64 {
        self.growth_headroom.load(Relaxed)
    }

    /// How many bytes of data the node may load. This includes half of the reserve, so that data that has filled a node
    /// fits again after a restart or an unload.
    #[inline]
    pub fn load_capacity(&self) -> u64 {
        self.load_capacity.load(Relaxed)
    }

    /// How many more bytes of replicas the node can load and still accept writes; None without a limit. Unlike
    /// [`MemoryMonitor::growth_headroom`], this is steady under load.
    pub fn headroom(&self) -> Option<u64> {
        (self.limit() > 0).then(|| self.headroom.load(Relaxed))
    }

    /// Records how much of the used memory is in memtables, and in caches that shrink as the data grows.
    pub fn set_reclaimable(&self, bytes: u64) {
        self.reclaimable.store(bytes, Relaxed);
    }

    /// The size of all replicas that are loaded.
    pub fn data_bytes(&self) -> u64 {
        self.data.load(Relaxed)
    }

    /// Whether half of the reserve below the ceiling is left.
    #[inline]
    pub fn has_reserve(&self) -> bool {
        self.has_reserve.load(Relaxed)
    }

    /// Whether more clients may connect than are `open`. Their connections must leave some of the reserve for locks.
    pub fn has_headroom_for_connections(&self, open: u64) -> bool {
        open < self.ceiling() / CONNECTION_BYTES || self.free() > self.reserve() / 8 * 5
    }

    /// Whether the data keeps growing although half of the reserve is gone.
    #[inline]
    pub fn is_overrun(&self) -> bool {
        self.data.load(Relaxed) > self.unload_at.load(Relaxed)
    }

    /// Whether it is worth the time to make the allocator return free pages.
    pub fn wants_pages_back(&self) -> bool {
        let limit = self.limit();
        limit > 0 && self.used.load(Relaxed) > limit - capacity::memory_reserve(limit) / 2 * 3
    }

    /// How many bytes of changes a replica may have before it must wait for a checkpoint, which needs a multiple of them.
    #[inline]
    pub fn unsaved_bytes_max(&self) -> u64 {
        if self.checkpoints_bytes == 0 {
            return u64::MAX;
        }
        (self.free() / UNSAVED_DIVISOR).min(self.checkpoints_bytes).max(UNSAVED_BYTES_MIN)
    }

    /// Reserves memory for entries that another leader has sent, or returns `None` to refuse them. Some always get
    /// through, because a removal that frees memory may follow them in the log.
    pub fn reserve_for_entries(self: &Arc<Self>, bytes: u64) -> Option<EntryReservation> {
        if self.is_low() {
            self.refresh();
        }
        let others = self.entries.fetch_add(bytes, Relaxed);
        let reservation = EntryReservation(self.clone(), bytes);
        let fits = if self.is_critical() {
            (others == 0 || others + bytes <= CRITICAL_BYTES) && self.admit_throttled_entries(bytes)
        } else {
            others == 0 || others + bytes <= self.free() / ENTRIES_DIVISOR
        };
        (fits || planted::has(Mistake::EntriesNotCounted)).then_some(reservation)
    }

    fn is_critical(&self) -> bool {
        self.free() < self.reserve() / 8 * 3
    }

    /// The rate limiter for entries while the memory is critical. Returns whether these bytes may pass now.
    fn admit_throttled_entries(&self, bytes: u64) -> bool {
        let mut next = self.next_entries_at.lock();
        let now = clock::now();
        let is_due = *next <= now + CRITICAL_PAUSE / 2;
        if is_due {
            *next =
                (*next).max(now) + CRITICAL_PAUSE.mul_f64((bytes as f64 / CRITICAL_BYTES as f64).min(1.0));
        }
        is_due
    }

    fn free(&self) -> u64 {
        match self.ceiling() {
            0 => u64::MAX,
            ceiling => ceiling.saturating_sub(self.used.load(Relaxed)),
        }
    }

    /// Waits for a permit to write a checkpoint of this many bytes, alongside those of other replicas.
    pub async fn acquire_for_checkpoint(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        // The less memory is free, the more permits each byte takes.
        let all = self.checkpoints_bytes;
        let counted = bytes.saturating_mul(all.div_ceil(self.unsaved_bytes_max()));
        self.checkpoints.acquire_many(kib(counted.min(all))).await.ok()
    }

    /// The last measurement.
    pub fn state(&self) -> MemoryState {
        MemoryState { used_bytes: self.used.load(Relaxed), limit_bytes: self.limit(), is_low: self.is_low() }
    }
}

impl Default for MemoryMonitor {
    /// A node that has the process to itself, and no limit.
    fn default() -> MemoryMonitor {
        MemoryMonitor::new(MemoryLimits::default(), 1, &Registry::new()).expect("the registry is empty")
    }
}

/// Resident memory of the process without pages of files, which the system can drop.
fn process_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split_whitespace().skip(1).map(|field| field.parse::<u64>().ok());
    let resident = pages.next()??;
    let of_files = pages.next()??;
    Some(resident.saturating_sub(of_files) * rustix::param::page_size() as u64)
}

fn kib(bytes: u64) -> u32 {
    u32::try_from(bytes >> 10).unwrap_or(u32::MAX)
}

fn as_gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(limit_mib: u64) -> MemoryMonitor {
        MemoryMonitor::of_data_alone(limit_mib << 20)
    }

    fn measure(watch: &MemoryMonitor, used_mib: u64, data_mib: u64) {
        watch.data.store(data_mib << 20, Relaxed);
        watch.record(&mut watch.peak.lock(), used_mib << 20, data_mib << 20);
    }

    #[test]
    fn memory_is_low_when_little_is_left_and_heals_a_little_above() {
        let watch = node(6_400);
        for (used, is_low) in [(0, false), (5_599, false), (5_600, true), (5_500, true), (5_499, false)] {
            measure(&watch, used, 0);
            assert_eq!(
                watch.state(),
                MemoryState { used_bytes: used << 20, limit_bytes: 6_400 << 20, is_low }
            );
            assert_eq!((watch.low.get(), watch.growth_headroom() == 0), (i64::from(is_low), is_low));
        }
        measure(&watch, u64::MAX >> 20, 0);
        assert!(watch.is_low());
    }

    #[test]
    fn a_small_node_keeps_more_in_reserve() {
        for (limit, low_at) in [(400, 336), (256, 192), (128, 80)] {
            let watch = node(limit);
            measure(&watch, low_at - 1, 0);
            assert_eq!(watch.growth_headroom(), 1 << 20, "{low_at} of {limit}");
            measure(&watch, low_at, 0);
            assert!(watch.is_low(), "{low_at} of {limit}");
        }
    }

    #[test]
    fn a_raised_limit_lets_a_full_node_grow_and_load() {
        let watch = node(256);
        measure(&watch, 240, 240);
        measure(&watch, 250, 250);
        assert!(watch.is_low() && watch.is_overrun() && watch.load_capacity() == 0);
        watch.set_limits(MemoryLimits::fixed(2 << 30));
        assert!(!watch.is_low() && !watch.is_overrun() && watch.has_reserve());
        assert_eq!((watch.growth_headroom() >> 20, watch.load_capacity() >> 20), (1_542, 1_670));
        assert_eq!((watch.state().limit_bytes, watch.limit_bytes.get()), (2 << 30, 2 << 30));
    }

    #[test]
    fn a_lowered_limit_and_memory_high_stop_growth_but_unload_nothing() {
        let lowered = node(2_048);
        lowered.set_limits(MemoryLimits::fixed(256 << 20));
        let throttled = MemoryLimits { hard: 2 << 30, soft: 256 << 20 };
        for watch in [lowered, MemoryMonitor::register(throttled, None, &Registry::new()).unwrap()] {
            measure(&watch, 300, 300);
            measure(&watch, 400, 400);
            assert!(watch.is_low() && watch.load_capacity() == 0);
            assert!(watch.has_reserve() && !watch.is_overrun() && !watch.is_critical());
            measure(&watch, 1_950, 1_950);
            measure(&watch, 2_000, 2_000);
            assert!(watch.is_overrun(), "the ceiling still protects the process");
        }
    }

    #[test]
    fn without_a_limit_memory_is_never_low() {
        let watch = node(0);
        measure(&watch, u64::MAX >> 20, 1);
        assert!(!watch.is_low() && watch.has_reserve() && !watch.is_overrun() && !watch.wants_pages_back());
    }

    #[test]
    fn removed_data_makes_room_although_the_allocator_keeps_its_pages() {
        let room_after = |used, data| {
            let watch = node(256);
            measure(&watch, 196, 150);
            assert!(watch.is_low());
            measure(&watch, used, data);
            watch.growth_headroom() >> 20
        };
        assert_eq!(room_after(196, 75), 20);
        assert_eq!(room_after(196, 149), 0);
        assert_eq!(room_after(121, 75), 71, "pages that were returned count once");
        assert_eq!(room_after(216, 80), 0, "new values that do not fit into the freed memory");
        let _planted = Mistake::FreedMemoryIgnored.plant();
        assert_eq!(room_after(196, 75), 0);
    }

    /// One of `nodes` in a real process, which has an overhead.
    fn real_node(limit_mib: u64, nodes: u64) -> MemoryMonitor {
        MemoryMonitor { nodes: Some(nodes), ..node(limit_mib) }
    }

    fn headroom_mib(watch: &MemoryMonitor) -> u64 {
        watch.headroom().expect("it has a limit") >> 20
    }

    #[test]
    fn an_empty_node_reports_its_estimate_and_accepts_writes_with_that_much_data() {
        for limit in (32..4_096).step_by(7).chain([256, 512, 1 << 20]) {
            let watch = real_node(limit, 1);
            measure(&watch, 7, 0);
            assert_eq!(watch.headroom(), capacity::of_empty_node(limit << 20, 0).memory_bytes);
            let data = headroom_mib(&watch);
            assert!(data << 20 <= watch.load_capacity(), "{limit}");
            // The copy has made the node low for a moment.
            measure(&watch, limit, data);
            measure(&watch, 7 + data, data);
            assert!(!watch.is_low() && watch.has_reserve(), "{limit}");
        }
    }

    #[test]
    fn kept_pages_are_no_headroom_and_a_low_node_has_none() {
        let watch = real_node(256, 1);
        watch.set_reclaimable(20 << 20);
        measure(&watch, 192, 161);
        assert_eq!((watch.is_low(), watch.headroom()), (true, Some(0)));
        measure(&watch, 186, 41);
        assert_eq!((watch.is_low(), headroom_mib(&watch)), (false, 18));
        measure(&watch, 60, 41);
        assert_eq!(headroom_mib(&watch), 120, "the allocator has returned the pages");
    }

    #[test]
    fn caches_memtables_and_peaks_do_not_lower_the_headroom() {
        let watch = real_node(256, 1);
        for (used, reclaimable) in [(57, 0), (95, 25), (110, 25), (85, 12), (90, 0)] {
            watch.set_reclaimable(reclaimable << 20);
            // Only a peak that lasts for seconds counts.
            measure(&watch, 57 + reclaimable, 50);
            measure(&watch, used, 50);
            assert_eq!(headroom_mib(&watch), 111, "{used} {reclaimable}");
        }
    }

    #[test]
    fn nodes_in_one_process_have_the_headroom_of_their_shares() {
        let headroom_with = |data| {
            let watch = real_node(256, 3);
            watch.set_reclaimable(30 << 20);
            measure(&watch, 100, data);
            headroom_mib(&watch)
        };
        assert_eq!([0, 250].map(headroom_with), [94, 61]);
    }

    #[test]
    fn a_node_in_which_only_the_data_counts_has_no_overhead() {
        let watch = node(64);
        watch.set_reclaimable(20 << 20);
        measure(&watch, 10, 10);
        assert_eq!(headroom_mib(&watch), 27);
        assert_eq!(node(0).headroom(), None);
    }

    #[test]
    fn a_node_gives_up_more_as_its_reserve_shrinks() {
        let watch = node(256);
        for (used, data, has_reserve, is_overrun) in [
            (223, 150, true, false),
            (224, 150, false, false),
            (230, 150, false, false),
            (230, 154, false, false),
            (230, 155, false, true),
            (230, 100, false, false),
            (230, 105, false, true),
            (250, 50, false, false),
            (250, 52, false, true),
            (223, 160, true, false),
        ] {
            measure(&watch, used, data);
            assert_eq!((watch.has_reserve(), watch.is_overrun()), (has_reserve, is_overrun), "{used} {data}");
        }
    }

    #[test]
    fn entries_on_their_way_take_a_part_of_what_is_free_and_one_request_always_fits() {
        let watch = Arc::new(node(256));
        let accepted = |used| {
            measure(&watch, used, used);
            (0..10).map_while(|_| watch.reserve_for_entries(4 << 20)).collect::<Vec<_>>().len()
        };
        assert_eq!([0, 192, 230, 300].map(accepted), [8, 2, 1, 1]);
        *watch.next_entries_at.lock() = clock::now();
        assert_eq!((0..16).map_while(|_| watch.reserve_for_entries(8 << 10)).collect::<Vec<_>>().len(), 16);
        *watch.next_entries_at.lock() += Duration::from_secs(3_600);
        assert_eq!([230, 250].map(accepted), [1, 0]);
        let _planted = Mistake::EntriesNotCounted.plant();
        assert_eq!(accepted(250), 10);
    }

    #[test]
    fn connections_beyond_a_few_hundred_need_memory() {
        let watch = node(256);
        for (used, open, has_room) in [(215, 9_000, true), (216, 512, false), (250, 511, true)] {
            measure(&watch, used, 0);
            assert_eq!(watch.has_headroom_for_connections(open), has_room, "{used} {open}");
        }
    }

    #[test]
    fn nodes_share_the_memory_of_their_process() {
        let _ballast = std::hint::black_box(vec![1_u8; 8 << 20]);
        let used = |nodes| {
            MemoryMonitor::new(MemoryLimits::default(), nodes, &Registry::new()).unwrap().state().used_bytes
        };
        // Other tests in this process allocate and free memory meanwhile.
        let before = used(1);
        let one_of_two = used(2);
        let alone = before.max(used(1));
        assert!(alone > 4 << 20, "{alone}");
        assert!(one_of_two < alone / 4 * 3, "{one_of_two} of {alone}");
    }
}
