//! Reclaims disk space with manual compactions: for destroyed groups, and while the disk is low, for everything that
//! was removed or purged. A deletion only writes a tombstone. The tables shrink when RocksDB compacts them, which may
//! never happen by itself.
//!
//! Recycled WAL files also keep their size. This thread shrinks them as soon as the node is quiet or its disk is low.

use crate::databases::Databases;
use crate::health::space::DiskMonitor;
use crate::rocks::Rocks;
use crate::rocks::accounting::{WORTHWHILE_BYTES, everything};
use crate::rocks::tuning::RECYCLED_FILES;
use dtkv_host::thread::Thread;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{Family, group_log_range, group_state_range};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::supervisor::{Supervisor, Task};
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the thread retries deferred work. A node is quiet if it logs less than [`WORTHWHILE_BYTES`] in this time.
const INTERVAL: Duration = Duration::from_secs(2);
/// How often votes and descriptors are scrubbed. Nothing else reads most of them. If a compaction were the first to
/// find them damaged, it would stop a node that cannot start again.
const SCRUB_INTERVAL: Duration = Duration::from_secs(10);
/// After a full compaction, the thread backs off for this multiple of its duration, within the bounds below.
const BACKOFF_FACTOR: u32 = 2;
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A compaction leaves this much space free for concurrent writes.
const SLACK_BYTES: u64 = 1 << 20;

pub(crate) struct Reclaimer {
    rocks: Arc<Rocks>,
    space: Arc<DiskMonitor>,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    destroyed: BTreeSet<GroupId>,
    is_disk_low: bool,
    is_log_requested: bool,
    backoff_until: Option<Instant>,
    /// The bytes that had been written to the WAL when its files last shrank.
    logged_at_shrink: u64,
    stopping: bool,
}

impl Reclaimer {
    pub(crate) fn new(rocks: Arc<Rocks>, space: Arc<DiskMonitor>) -> Reclaimer {
        Reclaimer { rocks, space, state: Mutex::default(), wake: Condvar::new() }
    }

    /// Records that a group was deleted.
    pub(crate) fn destroyed(&self, group: GroupId) {
        self.state.lock().destroyed.insert(group);
        self.wake.notify_one();
    }

    /// To be called regularly while the disk is low.
    pub(crate) fn disk_is_low(&self) {
        let mut state = self.state.lock();
        if state.backoff_until.is_none_or(|until| clock::now() >= until) {
            state.is_disk_low = true;
            self.wake.notify_one();
        }
    }

    /// Requests a compaction of the log in the next round. Only of the log: a compaction of the state could take more
    /// space than the reserve covers.
    pub(crate) fn request_log(&self) {
        self.state.lock().is_log_requested = true;
    }

    /// Ends the thread, and the compaction that it waits for. The engine must have written everything.
    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_one();
        self.rocks.stop_compactions();
    }

    fn run(&self, task: &Task) {
        let mut destroyed = BTreeSet::new();
        let mut is_shrink_due = false;
        let mut interval_began = clock::now();
        let mut logged = self.rocks.logged_bytes();
        let mut scrubbed = clock::now();
        while let Some((mut new, is_disk_low)) = self.wait() {
            is_shrink_due |= !new.is_empty() || is_disk_low;
            destroyed.append(&mut new);
            destroyed.retain(|group| !self.compact_group(*group));
            let is_log_requested = std::mem::take(&mut self.state.lock().is_log_requested);
            if is_disk_low {
                self.compact_all();
            } else if is_log_requested {
                self.compact_families(&[Family::Log]);
            }
            if interval_began.elapsed() >= INTERVAL {
                let is_quiet = self.rocks.logged_bytes() - logged < WORTHWHILE_BYTES;
                if is_quiet && std::mem::take(&mut is_shrink_due) {
                    self.shrink_log_files();
                }
                self.merge_small_tables();
                interval_began = clock::now();
                logged = self.rocks.logged_bytes();
            }
            if scrubbed.elapsed() >= SCRUB_INTERVAL {
                self.scrub(Family::Meta);
                scrubbed = clock::now();
            }
            task.succeeded();
        }
    }

    /// Waits for an interval at most. Returns the groups that were destroyed, and whether the disk is low; None if the engine
    /// stops.
    fn wait(&self) -> Option<(BTreeSet<GroupId>, bool)> {
        let mut state = self.state.lock();
        let is_idle = |state: &mut State| state.destroyed.is_empty() && !state.is_disk_low && !state.stopping;
        self.wake.wait_while_for(&mut state, is_idle, INTERVAL);
        if state.stopping {
            return None;
        }
        Some((std::mem::take(&mut state.destroyed), state.is_disk_low))
    }

    fn shrink_log_files(&self) {
        let logged = self.rocks.logged_bytes();
        if logged - self.state.lock().logged_at_shrink < WORTHWHILE_BYTES || !self.fits(self.flush_bytes()) {
            return;
        }
        self.state.lock().logged_at_shrink = logged;
        // The current file and each recycled one must be used once more. If the disk is broken, writes notice it.
        if let Err(refusal) = (0..RECYCLED_FILES + 2).try_for_each(|_| self.rocks.switch_log_file()) {
            tracing::info!(%refusal, "cannot shrink the write-ahead files now");
        }
    }

    /// Compacts the ranges of a destroyed group. Returns false if that must be retried.
    fn compact_group(&self, group: GroupId) -> bool {
        let state = || group_state_range(group);
        let mut is_done = true;
        for (family, range) in
            [(Family::State, state()), (Family::State1, state()), (Family::Log, group_log_range(group))]
        {
            // The first compaction usually covers the neighbours as well, and they are not worth another one.
            if self.rocks.table_bytes(family, &range) >= WORTHWHILE_BYTES {
                let needed =
                    self.flush_bytes() + self.rocks.space_to_compact(family, &range, None, self.log_bytes());
                is_done &= self.may_compact(family, needed)
                    && self.is_safe(family)
                    && self.rocks.compact(family, &range);
            }
        }
        is_done
    }

    /// Merges runs of small tables. A flush often leaves a table that overlaps no other, such as one with only the
    /// range deletion of a new group. RocksDB moves it to the last level unchanged, where it would take memory and a
    /// file descriptor for ever.
    fn merge_small_tables(&self) {
        for family in [Family::Meta, Family::State1, Family::State] {
            let Some(range) = self.rocks.small_tables(family) else { continue };
            let needed = self.flush_bytes()
                + self.rocks.space_to_compact(family, &range, None, self.log_bytes())
                + self.rocks.table_bytes(family, &range);
            if self.may_compact(family, needed) && self.is_safe(family) {
                self.rocks.rewrite(family, &range);
            }
        }
    }

    fn compact_all(&self) {
        let began = clock::now();
        self.compact_families(&[Family::Log, Family::State1, Family::State]);
        let mut state = self.state.lock();
        state.is_disk_low = false;
        state.backoff_until =
            Some(clock::now() + (began.elapsed() * BACKOFF_FACTOR).clamp(BACKOFF_MIN, BACKOFF_MAX));
    }

    fn compact_families(&self, families: &[Family]) {
        self.shrink_log_files();
        for family in families.iter().copied() {
            if self.rocks.take_garbage(family) && !self.compact_in_pieces(family) {
                self.rocks.keep_garbage(family);
            }
        }
    }

    /// Compacts a family, piece by piece if the whole does not fit. Returns false if some piece is left.
    fn compact_in_pieces(&self, family: Family) -> bool {
        if !self.may_compact(family, 0) {
            return false;
        }
        let Some(live) = self.rocks.measure(family, || self.is_stopping()) else { return false };
        // The compactions must see every deletion that the measurement has seen.
        if !self.fits(self.rocks.flush_bytes(family, self.log_bytes())) || self.rocks.flush(family).is_err() {
            return false;
        }
        if self.may_compact(family, self.rocks.space_to_compact_all(family, &live, self.log_bytes())) {
            return self.rocks.compact(family, &everything());
        }
        let mut is_done = true;
        for piece in self.rocks.pieces(family) {
            let needed = self.rocks.space_to_compact(family, &piece, Some(&live), self.log_bytes());
            is_done &= self.may_compact(family, needed) && self.rocks.compact(family, &piece);
        }
        is_done
    }

    /// Whether a compaction that needs `needed` bytes may run now. A long scan, as for a backup, pins the tables that
    /// it began with. While it pins obsolete tables, further compactions would only take more space.
    fn may_compact(&self, family: Family, needed: u64) -> bool {
        !self.is_stopping()
            && !self.rocks.cannot_compact(family)
            && self.rocks.pinned_bytes(family) < WORTHWHILE_BYTES
            && self.fits(needed)
    }

    /// Scrubs a family of the log database before its compaction. If a compaction meets a damaged block there, the node
    /// stops. If a read meets the block first, the compaction is skipped and the replicas can save their states.
    fn is_safe(&self, family: Family) -> bool {
        family == Family::State || self.scrub(family)
    }

    fn scrub(&self, family: Family) -> bool {
        self.rocks.measure(family, || self.is_stopping()).is_some()
    }

    fn fits(&self, needed: u64) -> bool {
        self.space.refresh();
        self.space.free_bytes() > needed + SLACK_BYTES
    }

    /// The output of the flushes with which a compaction may begin.
    fn flush_bytes(&self) -> u64 {
        [Family::Log, Family::State]
            .map(|family| self.rocks.flush_bytes(family, self.log_bytes()))
            .iter()
            .sum()
    }

    fn log_bytes(&self) -> u64 {
        self.space.logs().bytes
    }

    fn is_stopping(&self) -> bool {
        self.state.lock().stopping
    }
}

pub(crate) fn spawn(reclaimer: &Arc<Reclaimer>, supervisor: &Supervisor) -> Thread {
    let reclaimer = reclaimer.clone();
    supervisor.spawn_thread("engine-reclaim", move |task| reclaimer.run(&task))
}
