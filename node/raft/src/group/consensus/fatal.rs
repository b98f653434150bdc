//! Confines a failure to its replica. When the Raft core stops by itself, or other work of the replica panics, the replica
//! accepts no more requests. The store decides whether the node restarts.

use crate::group::consensus::types::TypeConfig;
use crate::group::{Group, Inner};
use dtkv_node_base::clock;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::supervisor::{Scope, catch_panic, catch_panic_in};
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;
use parking_lot::Mutex;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Why a replica stopped without being asked to.
#[derive(Clone, Debug)]
pub struct FatalError {
    /// The error of openraft, or that it panicked.
    pub cause: String,
    /// How long the replica had been running, parked or not.
    pub ran: Duration,
}

/// Spawns the tasks of one replica, for components that have no handle on the [`Group`].
#[derive(Default)]
pub(in crate::group) struct ReplicaTasks {
    group: OnceLock<Weak<Inner>>,
    /// The first panic. It is kept here because a panic during log replay happens before the `Group` exists.
    panic: Mutex<Option<String>>,
    has_panicked: AtomicBool,
    /// Makes the blocking work of this name panic.
    #[cfg(test)]
    panics_in: OnceLock<&'static str>,
}

impl ReplicaTasks {
    /// Spawns a task whose panic stops the replica. The task does not keep the replica alive.
    pub fn spawn(
        self: &Arc<Self>,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let tasks = self.clone();
        tokio::spawn(catch_panic(work).map(move |outcome| {
            if let Err(panic) = outcome {
                tasks.stop_replica(name, &panic);
            }
        }))
    }

    /// Like [`ReplicaTasks::spawn`], for work with a result. Its panic is also an error for the caller.
    pub fn run<T: Send + 'static>(
        self: &Arc<Self>,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        let tasks = self.clone();
        let work = catch_panic(work)
            .map(move |outcome| outcome.inspect_err(|panic| tasks.stop_replica(name, panic)));
        let task = tokio::spawn(work);
        Box::pin(async move { task.await.map_err(io::Error::other)?.map_err(io::Error::other) })
    }

    /// Runs work on a blocking thread. Its panic stops the replica, and is an error for the caller.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        #[cfg(test)]
        let work = {
            let panics = self.panics_in.get() == Some(&name);
            move || {
                assert!(!panics, "a test wants it");
                work()
            }
        };
        let outcome = dtkv_host::thread::spawn_blocking(work).await;
        if let Some(panic) = outcome.as_ref().err().filter(|error| error.is_panic()) {
            self.stop_replica(name, &panic.to_string());
        }
        outcome.map_err(io::Error::other)
    }

    /// Fails once a task has panicked, because it may have left the state half changed.
    pub fn check_no_panic(&self) -> io::Result<()> {
        self.panic.lock().clone().map_or(Ok(()), |cause| Err(io::Error::other(cause)))
    }

    fn stop_replica(&self, name: &str, panic: &str) {
        self.panic.lock().get_or_insert_with(|| format!("its task {name} panicked: {panic}"));
        self.stop_if_panicked();
    }

    fn stop_if_panicked(&self) {
        let panic = self.panic.lock().clone();
        if let Some((cause, inner)) = panic.zip(self.group.get().and_then(Weak::upgrade)) {
            Group(inner).stop_after_panic(cause);
        }
    }
}

impl Group {
    /// See [`ReplicaTasks::spawn`].
    pub(in crate::group) fn spawn(
        &self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        self.0.raft.tasks.spawn(name, work)
    }

    /// Runs this replica's share of a task of the whole node, so that a panic stops only the replica. After a panic, it
    /// runs nothing any more.
    pub fn contain(&self, name: &'static str, work: impl FnOnce()) {
        if !self.0.raft.tasks.has_panicked.load(Ordering::Relaxed)
            && let Err(panic) = catch_panic_in(work)
        {
            self.0.raft.tasks.stop_replica(name, &panic);
        }
    }

    fn stop_after_panic(&self, cause: String) {
        if self.0.raft.tasks.has_panicked.swap(true, Ordering::Relaxed) {
            return;
        }
        self.record_fatal_error(cause, self.0.contact.age());
        let group = self.clone();
        tokio::spawn(async move { group.shutdown().await });
    }

    fn record_fatal_error(&self, cause: String, ran: Duration) {
        tracing::error!(group = %self.id(), cause, "the replica has stopped by itself and serves no more requests");
        if self.0.fatal_error.set(FatalError { cause, ran }).is_ok() {
            self.0.options.supervisor.count(Scope::Replica);
        }
        self.0.peers.record_role_change();
    }

    /// Why the replica stopped by itself; None while it runs and after a regular shutdown.
    pub fn fatal_error(&self) -> Option<&FatalError> {
        self.0.fatal_error.get()
    }

    /// Spawns a task that follows the role changes of a newly started Raft core, and detects when the core ends. The
    /// returned channel has the term in which the replica leads, and fires whenever its vote, leader or members change.
    pub(in crate::group) fn watch_raft(&self) -> watch::Receiver<Option<u64>> {
        let group = Arc::downgrade(&self.0);
        let woken = clock::now();
        self.0.raft.tasks.group.get_or_init(|| group.clone());
        self.0.raft.tasks.stop_if_panicked();
        let (raft, is_stop_requested) = self.0.raft.get_with_stop_flag();
        let mut changes = raft.server_metrics();
        let last = raft.metrics();
        drop(raft);
        let (led_term, led_terms) = watch::channel(None);
        self.spawn("roles", async move {
            let mut known = None;
            while changes.changed().await.is_ok() {
                // The last contact changes with every append on a follower.
                let roles =
                    RaftServerMetrics { last_leader_contact: None, ..changes.borrow_watched().clone() };
                if known.as_ref() == Some(&roles) || roles.state == ServerState::Shutdown {
                    continue;
                }
                let Some(inner) = group.upgrade() else { return };
                inner.raft.drop_frozen_metrics();
                Group(inner).on_roles_changed();
                led_term.send_replace(roles.state.is_leader().then_some(roles.vote.leader_id.term));
                known = Some(roles);
            }
            if let Some(inner) = group.upgrade() {
                let is_stop_requested = is_stop_requested.load(Ordering::SeqCst);
                Group(inner).on_core_exit(woken, is_stop_requested, &last.borrow_watched().running_state);
            }
        });
        led_terms
    }

    fn on_core_exit(&self, woken: Instant, is_stop_requested: bool, state: &Result<(), Fatal<TypeConfig>>) {
        let cause = match state {
            Err(Fatal::Stopped) if is_stop_requested => return,
            // openraft reports the end of the task that applies entries like a regular shutdown.
            Err(Fatal::Stopped) => "its state machine has failed".to_owned(),
            Err(error) => error.to_string(),
            // After a panic, openraft does not update its metrics; their channel just closes.
            Ok(()) => "its Raft core panicked".to_owned(),
        };
        let ran =
            if planted::has(Mistake::RunCountedFromWake) { woken.elapsed() } else { self.0.contact.age() };
        self.record_fatal_error(cause, ran);
    }

    /// Makes a task of the replica panic.
    #[cfg(test)]
    pub async fn panic_in_task(&self) {
        self.spawn("test", async { panic!("a test wants it") }).await.expect("the panic is caught");
    }

    /// Makes the blocking work of this name panic.
    #[cfg(test)]
    pub fn panic_in_blocking(&self, name: &'static str) {
        self.0.raft.tasks.panics_in.get_or_init(|| name);
    }

    /// Makes the task that applies entries panic.
    #[cfg(test)]
    pub async fn panic_in_state_machine(&self) {
        let _ = self.raft().external_state_machine_request(|_| panic!("a test wants it")).await;
    }

    /// Makes the Raft core panic.
    #[cfg(test)]
    pub async fn panic_in_raft(&self) {
        let _: Result<(), _> = self.raft().with_raft_state(|_| panic!("a test wants it")).await;
    }
}
