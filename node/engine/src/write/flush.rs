//! Flushes the log's memtable right after a purge, when it has the fewest live entries to write.
//!
//! RocksDB blocks the caller until it can accept another table, which takes seconds on a slow disk. So a separate
//! thread flushes, and no write waits for it.

use crate::rocks::Rocks;
use dtkv_host::thread::Thread;
use dtkv_node_base::supervisor::{Supervisor, Task};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;

pub(crate) struct Flusher {
    rocks: Arc<Rocks>,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    has_purged: bool,
    stopping: bool,
}

impl Flusher {
    pub(crate) fn new(rocks: Arc<Rocks>) -> Flusher {
        Flusher { rocks, state: Mutex::default(), wake: Condvar::new() }
    }

    /// Wakes the thread after entries were purged from the log.
    pub(crate) fn purged(&self) {
        self.state.lock().has_purged = true;
        self.wake.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_one();
    }

    fn run(&self, task: &Task) {
        while self.wait() {
            // RocksDB often refuses to flush now, and the next purge tries again. If the disk is broken,
            // writes notice it.
            if let Err(refusal) = self.rocks.flush_purged_log() {
                tracing::info!(%refusal, "cannot flush the memtable of the log now");
            }
            task.succeeded();
        }
    }

    /// Waits for the next purge. Returns false when the engine stops.
    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        while !state.has_purged && !state.stopping {
            self.wake.wait(&mut state);
        }
        state.has_purged = false;
        !state.stopping
    }
}

pub(crate) fn spawn(flusher: &Arc<Flusher>, supervisor: &Supervisor) -> Thread {
    let flusher = flusher.clone();
    supervisor.spawn_thread("engine-flush", move |task| flusher.run(&task))
}
