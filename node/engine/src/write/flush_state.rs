//! Flushes the state of the groups to table files. The state has no WAL, so it is durable only after a flush, and until
//! then the log of its group must be kept. No caller waits for a flush, except at the end of a snapshot.

use crate::EngineOptions;
use crate::databases::Databases;
use crate::rocks::tuning::STATE_BUFFER_DIVISOR;
use crate::write::commit::{self, Commit};
use dtkv_host::thread::{Condvar, Thread};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::Family;
use dtkv_node_base::supervisor::{Supervisor, Task};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How often the thread polls whether there is enough to flush.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A point in the order of all writes of state. It is durable if [`crate::Engine::durable_mark`] has reached it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(pub(crate) u64);

pub(crate) struct StateFlusher {
    databases: Arc<dyn Databases>,
    /// The memtable is flushed when it has this many bytes, or when the log has grown by as many: most of a log that is
    /// purged soon is never written to a table file.
    bytes: u64,
    /// The longest time for which written state stays unflushed.
    interval: Duration,
    state: Mutex<State>,
    wake: Condvar,
    progress: watch::Sender<Progress>,
}

#[derive(Default)]
struct State {
    /// Since when there is something to flush.
    written: Option<Instant>,
    /// Whether a caller waits for the flush.
    is_wanted: bool,
    stopping: bool,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    durable_mark: Mark,
    has_ended: bool,
}

impl StateFlusher {
    pub(crate) fn new(options: &EngineOptions, databases: Arc<dyn Databases>) -> StateFlusher {
        let durable_mark = Mark(databases.latest_sequence(Family::State));
        StateFlusher {
            databases,
            bytes: (options.write_buffer_bytes / STATE_BUFFER_DIVISOR) as u64,
            interval: options.state_flush_interval,
            state: Mutex::default(),
            wake: Condvar::default(),
            progress: watch::Sender::new(Progress { durable_mark, has_ended: false }),
        }
    }

    /// Records that state was written.
    pub(crate) fn written(&self) {
        let mut state = self.state.lock();
        if state.written.is_none() {
            state.written = Some(clock::now());
            self.wake.notify_one();
        }
    }

    /// Everything up to this mark is durable.
    pub(crate) fn durable_mark(&self) -> Mark {
        self.progress.borrow().durable_mark
    }

    /// Makes everything up to this mark durable at once.
    pub(crate) async fn flush_state(&self, mark: Mark) -> io::Result<()> {
        let mut progress = self.progress.subscribe();
        if progress.borrow().durable_mark < mark {
            self.state.lock().is_wanted = true;
            self.wake.notify_one();
        }
        let progress =
            progress.wait_for(|progress| progress.durable_mark >= mark || progress.has_ended).await;
        if progress.is_ok_and(|progress| progress.durable_mark >= mark) {
            Ok(())
        } else {
            Err(commit::stopped())
        }
    }

    /// Ends the thread after a last flush, so that the next start has little to do.
    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_one();
    }

    fn run(&self, task: &Task) -> io::Result<()> {
        let mut logged = 0;
        loop {
            let (has_unflushed, stopping) = self.wait(logged)?;
            if has_unflushed {
                logged = self.databases.logged_bytes();
                let durable_mark = Mark(self.databases.latest_sequence(Family::State));
                self.databases.flush_state()?;
                self.progress.send_modify(|progress| progress.durable_mark = durable_mark);
                task.succeeded();
            }
            if stopping {
                return Ok(());
            }
        }
    }

    /// Waits until a flush is due, or the engine stops. Returns whether there is unflushed state, and whether the
    /// engine stops.
    fn wait(&self, logged: u64) -> io::Result<(bool, bool)> {
        let mut state = self.state.lock();
        loop {
            let has_unflushed = state.written.is_some();
            let is_due = match state.written {
                Some(since) => {
                    state.is_wanted
                        || since.elapsed() >= self.interval
                        || self.databases.logged_bytes() - logged >= self.bytes
                        || self.databases.unflushed_state_bytes()? >= self.bytes
                }
                None => false,
            };
            if is_due || state.stopping {
                // State that is written from now on may miss this flush.
                state.written = None;
                state.is_wanted = false;
                return Ok((has_unflushed, state.stopping));
            }
            if has_unflushed {
                self.wake.wait_for(&mut state, POLL_INTERVAL.min(self.interval));
            } else {
                self.wake.wait(&mut state);
            }
        }
    }
}

pub(crate) fn spawn(
    state_flusher: &Arc<StateFlusher>,
    commit: &Arc<Commit>,
    supervisor: &Supervisor,
) -> Thread {
    let state_flusher = state_flusher.clone();
    let commit = commit.clone();
    let run = move |task| {
        if let Err(cause) = state_flusher.run(&task) {
            commit.fail(&format!("flush of the state: {cause}"), Vec::new());
        }
        state_flusher.progress.send_modify(|progress| progress.has_ended = true);
    };
    supervisor.spawn_thread("engine-settle", run)
}
