//! Gives disk space back: that of destroyed groups, and while the disk is low, that of everything that was removed or purged.
//! A deletion only hides records; their tables shrink when RocksDB compacts them, which may never happen by itself.
//!
//! Whole files are never deleted here: the group may exist again by now, and then they hold its new records.
//!
//! Recycled write-ahead files keep their size, too. They shrink as soon as the node is quiet or its disk is low.

use crate::databases::{Databases, Record};
use crate::health::space::SpaceWatch;
use crate::rocks::Rocks;
use crate::rocks::room::{END, WORTHWHILE_BYTES};
use crate::rocks::tuning::RECYCLED_FILES;
use dtkv_host::thread::Thread;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{Family, group_log_range, group_state_range};
use dtkv_node_base::ids::GroupId;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A node is quiet if it logs less than [`WORTHWHILE_BYTES`] in this time.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// After it has compacted everything, the thread rests so many times as long, within these bounds.
const REST: u32 = 2;
const REST_MIN: Duration = Duration::from_millis(500);
const REST_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Reclaimer {
    rocks: Arc<Rocks>,
    space: Arc<SpaceWatch>,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    destroyed: VecDeque<GroupId>,
    is_disk_low: bool,
    rests_until: Option<Instant>,
    /// What had been logged when the write-ahead files last shrank.
    logged_at_shrink: u64,
    stopping: bool,
}

impl Reclaimer {
    pub(crate) fn new(rocks: Arc<Rocks>, space: Arc<SpaceWatch>) -> Reclaimer {
        Reclaimer { rocks, space, state: Mutex::default(), wake: Condvar::new() }
    }

    /// Notes that the records of a group were deleted.
    pub(crate) fn destroyed(&self, group: GroupId) {
        self.state.lock().destroyed.push_back(group);
        self.wake.notify_one();
    }

    /// To be called regularly while the disk is low.
    pub(crate) fn disk_is_low(&self) {
        let mut state = self.state.lock();
        if state.rests_until.is_none_or(|until| clock::now() >= until) {
            state.is_disk_low = true;
            self.wake.notify_one();
        }
    }

    /// Ends the thread, and the compaction that it waits for. The engine must have written everything.
    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_one();
        self.rocks.stop_compactions();
    }

    fn run(&self) {
        while self.compact_next(None) {
            if self.has_large_log_files() && self.wait_until_quiet() && self.has_large_log_files() {
                self.shrink_log_files();
            }
        }
    }

    fn has_large_log_files(&self) -> bool {
        let logged_at_shrink = self.state.lock().logged_at_shrink;
        self.rocks.logged_bytes() - logged_at_shrink >= WORTHWHILE_BYTES
    }

    fn shrink_log_files(&self) {
        self.state.lock().logged_at_shrink = self.rocks.logged_bytes();
        // The current file and each recycled one must be used once more. If the disk is broken, writes notice it.
        if let Err(refusal) = (0..RECYCLED_FILES + 2).try_for_each(|_| self.rocks.switch_log_file()) {
            tracing::info!(%refusal, "cannot shrink the write-ahead files now");
        }
    }

    /// False: the engine stops.
    fn wait_until_quiet(&self) -> bool {
        loop {
            let (logged, began) = (self.rocks.logged_bytes(), clock::now());
            if !self.compact_next(Some(QUIET_TIME)) {
                return false;
            }
            if began.elapsed() >= QUIET_TIME && self.rocks.logged_bytes() - logged < WORTHWHILE_BYTES {
                return true;
            }
        }
    }

    /// Waits for a destroyed group or a low disk, at most for `timeout`, and compacts. False: the engine stops.
    fn compact_next(&self, timeout: Option<Duration>) -> bool {
        if let Some(group) = self.next(timeout) {
            // The first compaction usually covers the neighbours as well, and they are not worth another one.
            let state = || group_state_range(group);
            for (family, range) in
                [(Family::State, state()), (Family::State1, state()), (Family::Log, group_log_range(group))]
            {
                if self.rocks.table_bytes(family, &range) >= WORTHWHILE_BYTES && !self.state.lock().stopping {
                    self.rocks.compact(family, &range);
                }
            }
        }
        if self.state.lock().is_disk_low {
            self.compact_all();
        }
        !self.state.lock().stopping
    }

    fn compact_all(&self) {
        let began = clock::now();
        if self.has_large_log_files() && self.has_room_to_compact(Family::Log) {
            self.shrink_log_files();
        }
        for family in [Family::Log, Family::State1, Family::State] {
            if self.rocks.take_garbage(family) && !self.compact_in_pieces(family) {
                self.rocks.keep_garbage(family);
            }
        }
        let mut state = self.state.lock();
        state.is_disk_low = false;
        state.rests_until = Some(clock::now() + (began.elapsed() * REST).clamp(REST_MIN, REST_MAX));
    }

    /// False: it had to stop. A snapshot that is being sent keeps the old tables, so each piece can leave less room.
    fn compact_in_pieces(&self, family: Family) -> bool {
        if !self.has_room_to_compact(family) {
            return false;
        }
        self.look_for_damage(family);
        for piece in self.rocks.pieces(family) {
            if self.state.lock().stopping || !self.has_room_to_compact(family) {
                return false;
            }
            self.rocks.compact(family, &piece);
        }
        true
    }

    /// A damaged block that a compaction meets ends the node, and with it the sound state in memory. One that a read
    /// meets prevents the compaction, and begins a repair.
    fn look_for_damage(&self, family: Family) {
        let reads_on = |record: io::Result<Record>| record.is_ok() && !self.state.lock().stopping;
        self.rocks.scan_snapshot(family, &[], &END[..], || true, reads_on);
    }

    fn has_room_to_compact(&self, family: Family) -> bool {
        self.space.look();
        self.space.state().free_bytes > self.rocks.room_to_compact(family, self.space.logs().bytes)
    }

    fn next(&self, timeout: Option<Duration>) -> Option<GroupId> {
        let mut state = self.state.lock();
        let is_idle = |state: &mut State| state.destroyed.is_empty() && !state.is_disk_low && !state.stopping;
        match timeout {
            Some(timeout) => _ = self.wake.wait_while_for(&mut state, is_idle, timeout),
            None => self.wake.wait_while(&mut state, is_idle),
        }
        state.destroyed.pop_front()
    }
}

/// Starts the thread.
pub(crate) fn spawn(reclaimer: &Arc<Reclaimer>) -> Thread {
    let reclaimer = reclaimer.clone();
    Thread::spawn("engine-reclaim", move || reclaimer.run())
}
