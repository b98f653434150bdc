//! Starts and stops a replica's openraft instance.
//!
//! An instance has tasks, and queues that keep their largest size. So a follower's instance is suspended when the
//! replica is *parked* (quiesced, because its group is idle): the instance is stopped, and a new one is started for the
//! next use. Its last metrics stay readable. A leader's instance keeps running, because a new one could only lead again
//! after an election.

use crate::group::consensus::fatal::ReplicaTasks;
use crate::group::consensus::state_machine::MachineDropped;
use crate::group::consensus::types::TypeConfig;
use crate::group::storage::snapshot::SnapshotHandle;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::storage::RaftStateMachine;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{JoinErrorOf, WatchReceiverOf};
use openraft::{Raft, RaftMetrics};
use parking_lot::RwLock;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

type Receiver<T> = WatchReceiverOf<TypeConfig, T>;
type VoteResult = Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>>;

/// An openraft instance, and a future that completes when it has dropped its state machine.
pub type Started<SM> = (Raft<TypeConfig, SM>, MachineDropped);

/// Starts openraft on the current log and state machine.
pub type Starter<SM> = Box<dyn Fn() -> BoxFuture<'static, io::Result<Started<SM>>> + Send + Sync>;

/// The openraft instance of one replica.
pub struct RaftHandle<SM>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotHandle>,
{
    node_id: NodeId,
    start: Option<Starter<SM>>,
    state: RwLock<State<SM>>,
    /// Starts the other tasks of the replica.
    pub(in crate::group) tasks: Arc<ReplicaTasks>,
}

struct State<SM>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotHandle>,
{
    raft: Raft<TypeConfig, SM>,
    machine_dropped: MachineDropped,
    /// Set before this instance is stopped on purpose.
    is_stop_requested: Arc<AtomicBool>,
    phase: Phase,
    /// The metrics of the suspended instance, which are served until its successor has reported its own.
    frozen_metrics: Option<FrozenMetrics>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Awake,
    Stopping {
        /// Whether openraft is to be restarted as soon as it has stopped.
        is_wanted: bool,
    },
    Suspended,
    Ended,
}

/// The result of [`RaftHandle::suspend`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuspendOutcome {
    /// openraft is suspended until it is woken.
    Suspended,
    /// openraft was not stopped.
    Skipped,
    /// openraft was needed while it stopped, and has been restarted.
    Resumed,
}

struct FrozenMetrics {
    term: u64,
    all: Receiver<RaftMetrics<TypeConfig>>,
    data: Receiver<RaftDataMetrics<TypeConfig>>,
    server: Receiver<RaftServerMetrics<TypeConfig>>,
}

fn frozen<T: Clone + Send + Sync + 'static>(receiver: &Receiver<T>) -> Receiver<T> {
    let (_, frozen) = TypeConfig::watch_channel(receiver.borrow_watched().clone());
    frozen
}

impl<SM> State<SM>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotHandle>,
{
    /// The frozen metrics, as long as openraft's own are not valid.
    fn frozen_metrics(&self) -> Option<&FrozenMetrics> {
        // A new core begins with empty metrics. It reports all of them at once, these last.
        let is_up = |frozen_metrics: &&FrozenMetrics| {
            self.phase == Phase::Awake
                && self.raft.metrics().borrow_watched().vote.leader_id.term >= frozen_metrics.term
        };
        self.frozen_metrics.as_ref().filter(|frozen_metrics| !is_up(frozen_metrics))
    }
}

impl<SM> RaftHandle<SM>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotHandle>,
{
    /// Wraps a running instance. `start` restarts it; without `start`, it is never suspended.
    pub(in crate::group) fn new(
        (raft, machine_dropped): Started<SM>,
        start: Option<Starter<SM>>,
        tasks: Arc<ReplicaTasks>,
    ) -> RaftHandle<SM> {
        let node_id = *raft.node_id();
        let state = State {
            raft,
            machine_dropped,
            is_stop_requested: Arc::default(),
            phase: Phase::Awake,
            frozen_metrics: None,
        };
        RaftHandle { node_id, start, state: RwLock::new(state), tasks }
    }

    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The openraft instance. It refuses all requests while it is suspended, so touch the replica first.
    pub fn get(&self) -> Raft<TypeConfig, SM> {
        self.state.read().raft.clone()
    }

    /// The instance, and a flag that is set before it is stopped on purpose.
    pub fn get_with_stop_flag(&self) -> (Raft<TypeConfig, SM>, Arc<AtomicBool>) {
        let state = self.state.read();
        (state.raft.clone(), state.is_stop_requested.clone())
    }

    /// Asks for this replica's vote; the first poll passes the request to openraft.
    ///
    /// With our configuration, openraft's own leader lease never expires, and only a request that names the replica's
    /// current vote overrides it. So the request is refused if the replica has a new leader that its metrics do not
    /// show yet.
    ///
    /// # Errors
    /// When openraft has stopped.
    pub async fn vote(&self, request: VoteRequest<TypeConfig>) -> VoteResult {
        let leadership_transfer_from = Some(self.server_metrics().borrow_watched().vote);
        self.get().vote(VoteRequest { leadership_transfer_from, ..request }).await
    }

    /// Like [`RaftHandle::vote`], whichever leader the replica has.
    ///
    /// # Errors
    /// When openraft has stopped.
    pub async fn vote_at_once(&self, mut request: VoteRequest<TypeConfig>) -> VoteResult {
        let mut own = self.server_metrics().borrow_watched().vote;
        loop {
            request.leadership_transfer_from = Some(own);
            let answer = self.get().vote(request.clone()).await?;
            if answer.vote_granted || answer.vote == own {
                return Ok(answer);
            }
            own = answer.vote;
        }
    }

    pub fn metrics(&self) -> Receiver<RaftMetrics<TypeConfig>> {
        let state = self.state.read();
        state
            .frozen_metrics()
            .map_or_else(|| state.raft.metrics(), |frozen_metrics| frozen_metrics.all.clone())
    }

    pub fn data_metrics(&self) -> Receiver<RaftDataMetrics<TypeConfig>> {
        let state = self.state.read();
        state
            .frozen_metrics()
            .map_or_else(|| state.raft.data_metrics(), |frozen_metrics| frozen_metrics.data.clone())
    }

    pub fn server_metrics(&self) -> Receiver<RaftServerMetrics<TypeConfig>> {
        let state = self.state.read();
        state
            .frozen_metrics()
            .map_or_else(|| state.raft.server_metrics(), |frozen_metrics| frozen_metrics.server.clone())
    }

    /// To be called when openraft has reported something. Drops the metrics of the previous instance.
    pub fn drop_frozen_metrics(&self) {
        let mut state = self.state.write();
        if state.frozen_metrics.is_some() && state.frozen_metrics().is_none() {
            state.frozen_metrics = None;
        }
    }

    /// Suspends openraft until it is woken, unless it leads or `is_used` by now. `flush` must complete once all its
    /// writes are durable.
    pub async fn suspend(
        &self,
        is_used: impl Fn() -> bool,
        flush: impl Future<Output = io::Result<()>>,
    ) -> SuspendOutcome {
        let Some((raft, machine_dropped)) = self.begin_suspend(is_used) else {
            return SuspendOutcome::Skipped;
        };
        let _ = raft.shutdown().await;
        if !planted::has(Mistake::StartedTooEarly) {
            let _ = machine_dropped.await;
        }
        // When openraft starts, it assumes that the whole log is durable, and would acknowledge it.
        let is_durable = flush.await.is_ok();
        let mut state = self.state.write();
        let Phase::Stopping { is_wanted } = state.phase else { return SuspendOutcome::Suspended };
        // After a failure of the disk, the node ends.
        state.phase = if is_durable { Phase::Suspended } else { Phase::Ended };
        if is_durable && is_wanted && self.start(&mut state) {
            SuspendOutcome::Resumed
        } else {
            SuspendOutcome::Suspended
        }
    }

    fn begin_suspend(&self, is_used: impl Fn() -> bool) -> Option<Started<SM>> {
        let mut state = self.state.write();
        if state.phase != Phase::Awake || state.frozen_metrics().is_some() || self.start.is_none() {
            return None;
        }
        let vote = state.raft.server_metrics().borrow_watched().vote;
        if vote.leader_id.voted_for == self.node_id {
            return None;
        }
        state.phase = Phase::Stopping { is_wanted: false };
        // From now on, every use of the replica sees the phase.
        if is_used() {
            state.phase = Phase::Awake;
            return None;
        }
        state.is_stop_requested.store(true, Ordering::SeqCst);
        let term = vote.leader_id.term;
        let all = state.raft.metrics();
        let data = state.raft.data_metrics();
        let server = state.raft.server_metrics();
        state.frozen_metrics =
            Some(FrozenMetrics { term, all: frozen(&all), data: frozen(&data), server: frozen(&server) });
        Some((state.raft.clone(), state.machine_dropped.clone()))
    }

    /// Whether openraft is stopped and can be woken.
    pub fn is_suspended(&self) -> bool {
        matches!(self.state.read().phase, Phase::Stopping { .. } | Phase::Suspended)
    }

    /// Starts openraft if it is suspended. Returns whether it did.
    pub fn wake(&self) -> bool {
        let mut state = self.state.write();
        match state.phase {
            Phase::Awake | Phase::Ended => false,
            Phase::Stopping { .. } => {
                state.phase = Phase::Stopping { is_wanted: true };
                false
            }
            Phase::Suspended => self.start(&mut state),
        }
    }

    fn start(&self, state: &mut State<SM>) -> bool {
        let Some(start) = &self.start else { return false };
        // Nothing here waits: the log and the state are in memory.
        match tokio::task::unconstrained(start()).now_or_never() {
            Some(Ok((raft, machine_dropped))) => {
                state.raft = raft;
                state.machine_dropped = machine_dropped;
                state.phase = Phase::Awake;
                state.is_stop_requested = Arc::default();
                true
            }
            Some(Err(error)) => {
                tracing::error!(%error, "cannot start a replica that rested; trying again");
                false
            }
            None => {
                tracing::error!("a replica that rested did not start at once; trying again");
                false
            }
        }
    }

    /// Stops openraft permanently, and waits until it applies nothing any more.
    ///
    /// # Errors
    /// When it panicked.
    pub async fn shutdown(&self) -> Result<(), JoinErrorOf<TypeConfig>> {
        let (raft, machine_dropped) = {
            let mut state = self.state.write();
            state.phase = Phase::Ended;
            state.is_stop_requested.store(true, Ordering::SeqCst);
            (state.raft.clone(), state.machine_dropped.clone())
        };
        let stopped = raft.shutdown().await;
        let _ = machine_dropped.await;
        stopped
    }
}
