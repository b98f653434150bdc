//! Gives the disk space of destroyed groups back. A deleted range only hides its records; their tables shrink when
//! RocksDB compacts them, which may never happen by itself.
//!
//! Whole files are never deleted here: the group may exist again by now, and then they hold its new records.
//!
//! Recycled write-ahead files keep their size, too. They shrink as soon as the node is quiet; a busy one needs them.

use crate::databases::Databases;
use crate::rocks::Rocks;
use crate::rocks::tuning::RECYCLED_FILES;
use dtkv_host::thread::Thread;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{Family, group_log_range, group_state_range};
use dtkv_node_base::ids::GroupId;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Less than this is left to RocksDB: a compaction also rewrites the neighbours in the same tables.
const WORTHWHILE_BYTES: u64 = 1 << 20;
/// A node is quiet if it logs less than that in this time.
const QUIET_TIME: Duration = Duration::from_secs(2);

pub(crate) struct Reclaimer {
    rocks: Arc<Rocks>,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    destroyed: VecDeque<GroupId>,
    stopping: bool,
}

impl Reclaimer {
    pub(crate) fn new(rocks: Arc<Rocks>) -> Reclaimer {
        Reclaimer { rocks, state: Mutex::default(), wake: Condvar::new() }
    }

    /// Notes that the records of a group were deleted.
    pub(crate) fn destroyed(&self, group: GroupId) {
        self.state.lock().destroyed.push_back(group);
        self.wake.notify_one();
    }

    /// Ends the thread, and the compaction that it waits for. The engine must have written everything.
    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_one();
        self.rocks.stop_compactions();
    }

    fn run(&self) {
        let mut logged_at_shrink = 0;
        while self.compact_destroyed(None) {
            if self.rocks.logged_bytes() - logged_at_shrink >= WORTHWHILE_BYTES && self.wait_until_quiet() {
                logged_at_shrink = self.rocks.logged_bytes();
                // The current file and each recycled one must be used once more. If the disk is broken, writes notice it.
                if let Err(refusal) = (0..RECYCLED_FILES + 2).try_for_each(|_| self.rocks.switch_log_file()) {
                    tracing::info!(%refusal, "cannot shrink the write-ahead files now");
                }
            }
        }
    }

    /// False: the engine stops.
    fn wait_until_quiet(&self) -> bool {
        loop {
            let (logged, began) = (self.rocks.logged_bytes(), clock::now());
            if !self.compact_destroyed(Some(QUIET_TIME)) {
                return false;
            }
            if began.elapsed() >= QUIET_TIME && self.rocks.logged_bytes() - logged < WORTHWHILE_BYTES {
                return true;
            }
        }
    }

    /// Waits for a destroyed group, at most for `timeout`, and compacts its ranges. False: the engine stops.
    fn compact_destroyed(&self, timeout: Option<Duration>) -> bool {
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
        !self.state.lock().stopping
    }

    fn next(&self, timeout: Option<Duration>) -> Option<GroupId> {
        let mut state = self.state.lock();
        let is_idle = |state: &mut State| state.destroyed.is_empty() && !state.stopping;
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
