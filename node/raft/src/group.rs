//! One replica of one Raft group, built on openraft. [`Group`] is its handle, and the submodules add methods to it.

pub mod consensus;
pub mod integrity;
pub mod journal;
pub mod leader;
pub mod lifecycle;
pub mod memory;
pub mod metrics;
pub mod parking;
pub mod requests;
pub mod shard;
pub mod split;
pub mod status;
pub mod storage;
pub mod ttl;

pub use requests::{propose, read, reply};
pub use storage::log_store;

use crate::group::consensus::fatal::FatalError;
use crate::group::consensus::inbound::GroupInbound;
use crate::group::consensus::raft_handle::RaftHandle;
use crate::group::consensus::state_machine::StateMachine;
use crate::group::consensus::types::TypeConfig;
use crate::group::integrity::Integrity;
use crate::group::integrity::rollback_guard::RollbackGuard;
use crate::group::leader::contact::{Contact, Role};
use crate::group::leader::election::Search;
use crate::group::leader::heartbeat::Heartbeat;
use crate::group::leader::leader_view::LeaderView;
use crate::group::leader::peer_liveness::{NoEntries, PeerLiveness};
use crate::group::leader::progress::Progress;
use crate::group::leader::quorum_clock::QuorumClock;
use crate::group::leader::vote_hold::VoteHold;
use crate::group::metrics::ReplicaMetrics;
use crate::group::parking::Parking;
use crate::group::requests::fair_share::FairShare;
use crate::group::requests::propose::{Proposals, WriteFrame};
use crate::group::requests::read::{ReadFrame, Reads};
use crate::group::requests::read_index::FollowerReads;
use crate::group::requests::reply::FrameResult;
use crate::group::storage::catch_up::CatchUp;
use crate::group::storage::log_store::{LogBudget, LogStore};
use crate::group::storage::oversized::Oversized;
use crate::group::storage::replica::{Replica, State};
use crate::group::storage::upkeep::Upkeep;
use crate::group::ttl::expiry::Scheduler;
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_base::peer_v1::ShardNote;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::supervisor::Supervisor;
use dtkv_node_engine::Engine;
use dtkv_node_machine::tree::{ClientId, Digest, ListPage, ListQuery, OwnedQuery, Tree};
use dtkv_node_machine::watch::WatchOptions;
use dtkv_node_net::transport::Transport;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Options of a group; the same for every replica of a node.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// Shortest election timeout, in ms.
    pub election_timeout_min_ms: u64,
    /// Longest election timeout, in ms.
    pub election_timeout_max_ms: u64,
    /// Time between two heartbeats, in ms.
    pub heartbeat_interval_ms: u64,
    /// A checkpoint begins after this many bytes of commands, unless its interval has passed first.
    pub checkpoint_log_bytes: u64,
    /// A checkpoint begins after this time, unless `checkpoint_log_bytes` is reached first.
    pub checkpoint_interval: Duration,
    /// Replaces `checkpoint_interval` if there is little to write. A checkpoint costs as much as several small writes.
    pub small_checkpoint_interval: Duration,
    /// Maximum log kept for a slow follower; one that is further behind gets a snapshot.
    pub log_bytes_max: u64,
    /// Limits the total size of the logs of all groups on the node.
    pub log_budget: Arc<LogBudget>,
    /// Which groups of the node are being written to.
    pub fair_share: Arc<FairShare>,
    /// Lets only one replica of the node compact its tree at a time.
    pub compaction_lock: Arc<tokio::sync::Mutex<()>>,
    /// Log that all replicas of a node together keep after checkpoints, for members that lag a little when
    /// leadership moves.
    pub log_tail_bytes: u64,
    /// A group without traffic for this long is parked (quiesced); None: never.
    pub park_after: Option<Duration>,
    /// How often the replicas of a group that is written to compare their states; None: only when there is a reason.
    pub compare_interval: Option<Duration>,
    pub memory: Arc<MemoryMonitor>,
    pub supervisor: Supervisor,
    /// History and metrics of watches.
    pub watch: WatchOptions,
    /// Makes this replica panic at every start.
    #[cfg(test)]
    pub panics_at_start: Arc<OnceLock<(NodeId, GroupId)>>,
    /// Makes a task of this group panic during every start.
    #[cfg(test)]
    pub task_panics_at_start: Arc<OnceLock<GroupId>>,
}

impl Default for GroupOptions {
    fn default() -> GroupOptions {
        GroupOptions {
            election_timeout_min_ms: 1000,
            election_timeout_max_ms: 2000,
            heartbeat_interval_ms: 250,
            checkpoint_log_bytes: 32 << 20,
            checkpoint_interval: Duration::from_secs(1),
            small_checkpoint_interval: Duration::from_secs(10),
            log_bytes_max: 64 << 20,
            memory: Arc::default(),
            supervisor: Supervisor::default(),
            log_budget: Arc::default(),
            fair_share: Arc::default(),
            compaction_lock: Arc::default(),
            log_tail_bytes: 32 << 20,
            park_after: Some(Duration::from_secs(10)),
            compare_interval: Some(Duration::from_secs(300)),
            watch: WatchOptions::default(),
            #[cfg(test)]
            panics_at_start: Arc::default(),
            #[cfg(test)]
            task_panics_at_start: Arc::default(),
        }
    }
}

impl GroupOptions {
    /// How long a leader may commit nothing. A commit may wait for two syncs, and disks that take a second for each must
    /// cause no election.
    pub fn stall_max(&self) -> Duration {
        Duration::from_millis(self.election_timeout_max_ms).mul_f64(1.25)
    }

    pub(crate) fn disk_state(&self, engine: &Engine) -> DiskState {
        match engine.disk_busy_for() {
            busy if busy <= self.stall_max() / 2 => DiskState::Well,
            _ if engine.disk_blocks_writes_for() <= self.stall_max() => DiskState::Late,
            _ => DiskState::Hanging,
        }
    }

    /// How long a replica stays ready without contact or progress.
    fn silence_max(&self) -> Duration {
        2 * Duration::from_millis(self.election_timeout_max_ms)
    }
}

/// How well the disk of a node responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskState {
    Well,
    /// Syncs are slow, so no leader counts on this node. All leaders learn of that well before they would resign.
    Late,
    /// The node can store no vote, and cannot lead.
    Hanging,
}

type Raft = openraft::Raft<TypeConfig, StateMachine>;

struct Inner {
    id: GroupId,
    node_id: NodeId,
    generation: u64,
    first_index: u64,
    origin: Option<Box<v1::GroupOrigin>>,
    is_of_keyspaces: bool,
    admits_owners: Box<dyn Fn() -> bool + Send + Sync>,
    split_origin: Option<split::SplitOrigin>,
    least_level: u32,
    /// Whether the replica was stopped to be revived.
    is_reviving: AtomicBool,
    options: GroupOptions,
    raft: Arc<RaftHandle<StateMachine>>,
    replica: Arc<Replica>,
    log: LogStore,
    proposals: Arc<Proposals>,
    reads: Arc<Reads>,
    inbound: GroupInbound<StateMachine>,
    transport: Transport,
    peers: Arc<PeerLiveness>,
    leader_view: Arc<LeaderView>,
    vote_hold: Arc<VoteHold>,
    rollback_guard: Arc<RollbackGuard>,
    catch_up: Arc<CatchUp>,
    /// Held by the receiver of a snapshot.
    receiving: Arc<tokio::sync::Mutex<()>>,
    oversized: Mutex<Option<Oversized>>,
    integrity: Integrity,
    quorum: Arc<QuorumClock>,
    progress: Progress,
    search: Search,
    pin: leader::pin::Pin,
    heartbeat: Heartbeat,
    follower_reads: FollowerReads,
    parking: Parking,
    contact: Arc<Contact>,
    upkeep: Upkeep,
    metrics: ReplicaMetrics,
    /// Set right after the start, and again whenever openraft is resumed after parking.
    expiry: Mutex<Option<Scheduler>>,
    /// Set when the replica stops by itself.
    fatal_error: OnceLock<FatalError>,
}

/// A handle on one replica of one group.
#[derive(Clone)]
pub struct Group(Arc<Inner>);

impl Group {
    pub fn id(&self) -> GroupId {
        self.0.id
    }

    pub fn node_id(&self) -> NodeId {
        self.0.node_id
    }

    /// Distinguishes this group from earlier groups with the same id, which were destroyed.
    pub fn generation(&self) -> u64 {
        self.0.generation
    }

    /// The index of the last entry that this replica has.
    pub fn last_index(&self) -> u64 {
        self.0.log.last_index()
    }

    fn raft(&self) -> Raft {
        self.0.raft.get()
    }

    fn disk_state(&self) -> DiskState {
        self.0.options.disk_state(self.0.log.engine())
    }

    /// Proposes packed writes without blocking. The reply is called exactly once.
    pub fn propose(&self, frame: WriteFrame) {
        self.propose_with_note(frame, None);
    }

    /// Like [`Group::propose`], with the shard metadata that the entry carries.
    pub fn propose_with_note(&self, frame: WriteFrame, shard: Option<ShardNote>) {
        self.touch();
        // Only a leader reports its damage. A damaged follower redirects to the leader, like any other follower.
        let sound = match self.0.replica.check_sound() {
            Err(failure) if self.is_leader() => Err(failure),
            _ => Ok(()),
        };
        let serves = sound.and_then(|()| self.check_serves(v1::Consistency::Linearizable));
        match serves.and_then(|()| self.check_quorum()) {
            Ok(()) => self.0.proposals.propose(frame, shard),
            Err(failure) => (frame.reply)(Err(failure)),
        }
        // The replica may have been parked since the `touch` above.
        self.wake();
    }

    /// Proposes an internal write of the node, and waits for its result.
    ///
    /// # Errors
    /// Those of any write.
    pub async fn write_entry(
        &self,
        ops: bytes::Bytes,
        count: u32,
        shard: Option<ShardNote>,
        deadline: Instant,
    ) -> Result<FrameResult, Failure> {
        let (send, receive) = tokio::sync::oneshot::channel();
        let reply = Box::new(move |answer| drop(send.send(answer)));
        self.propose_with_note(WriteFrame { ops, count, deadline, reply }, shard);
        receive.await.map_err(|_| Failure::stopping(self.id()).unknown())?
    }

    /// Returns the failure for a write that this node's disk cannot take. Callers retry on an overloaded node, so a
    /// follower redirects to the leader instead. A parked leader is woken, so that it resigns if its disk hangs.
    pub fn refuse_write(&self, why: Failure) -> Failure {
        if !self.is_leader() {
            return Failure::not_leader(self.id(), self.leader().filter(|leader| *leader != self.node_id()));
        }
        self.touch();
        why
    }

    /// Reads packed gets without waiting. The reply is called exactly once.
    pub fn read(&self, frame: ReadFrame) {
        self.touch();
        if let Err(failure) = self.check_serves(frame.consistency) {
            return (frame.reply)(Err(failure));
        }
        if frame.consistency != v1::Consistency::Stale || self.is_fresh() {
            return self.0.reads.read(frame);
        }
        let group = self.clone();
        tokio::spawn(async move {
            group.refresh().await;
            group.0.reads.read(frame);
        });
    }

    /// Lists a directory. The service has checked the request.
    ///
    /// # Errors
    /// When this replica cannot answer.
    pub async fn list(
        &self,
        request: &v1::ListRequest,
        deadline: Instant,
    ) -> Result<v1::ListResponse, Failure> {
        let query = ListQuery {
            key: &request.key,
            limit: request.limit,
            continuation: &request.continuation,
            keys_only: request.keys_only,
            recursive: request.recursive,
        };
        let page = |lag_ms| self.read_page(|state| state.machine.tree.list(&query), lag_ms);
        self.read_with(request.consistency(), deadline, page).await
    }

    /// Lists the nodes that a client owns. The service has checked the request.
    ///
    /// # Errors
    /// When this replica cannot answer.
    pub async fn list_owned(
        &self,
        owner: ClientId,
        request: &v1::ListOwnedRequest,
        deadline: Instant,
    ) -> Result<v1::ListResponse, Failure> {
        let query = OwnedQuery {
            owner,
            limit: request.limit,
            continuation: &request.continuation,
            keys_only: request.keys_only,
        };
        let page = |lag_ms| self.read_page(|state| state.machine.tree.list_owned(&query), lag_ms);
        self.read_with(request.consistency(), deadline, page).await
    }

    /// Reads as many of the keys as fit into a page. Returns their number and their packed results.
    ///
    /// # Errors
    /// When this replica cannot answer.
    pub async fn get_page(
        &self,
        request: &v1::BatchGetRequest,
        deadline: Instant,
    ) -> Result<(usize, FrameResult), Failure> {
        let page = |lag_ms| read::answer_page(&self.0.replica, &request.keys, lag_ms);
        self.read_with(request.consistency(), deadline, page).await
    }

    /// Adds the owner's label to a node that was just read, unless its owner has changed since.
    pub fn add_label(&self, node: &mut v1::Node) {
        let Some((owner, Ok(state))) = node.owner.as_ref().map(|owner| (owner, self.0.replica.state()))
        else {
            return;
        };
        let ttl = state.machine.tree.get(&node.key).ok().and_then(|found| found.ttl());
        node.owner_label = ttl.filter(|ttl| ttl.owner == owner[..]).and_then(|ttl| ttl.owner_label());
    }

    /// Calls `read` with the tree and the group clock. Returns its result, the applied index, and the lag of a stale
    /// read.
    ///
    /// # Errors
    /// When this replica cannot answer.
    pub async fn read_tree<T>(
        &self,
        consistency: v1::Consistency,
        deadline: Instant,
        read: impl Fn(&Tree, u64) -> T,
    ) -> Result<(T, u64, Option<u64>), Failure> {
        let read = |lag_ms| {
            let clock_ms = self.0.replica.clock_ms();
            let state = self.0.replica.state()?;
            Ok((read(&state.machine.tree, clock_ms), state.applied_index(), lag_ms))
        };
        self.read_with(consistency, deadline, read).await
    }

    /// Calls `read` when the tree is fresh enough, with the lag of a stale read.
    async fn read_with<T>(
        &self,
        consistency: v1::Consistency,
        deadline: Instant,
        read: impl Fn(Option<u64>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.touch();
        self.check_serves(consistency)?;
        if consistency == v1::Consistency::Stale && !self.is_fresh() {
            self.refresh().await;
        }
        if consistency == v1::Consistency::Lease
            && let Some(page) = self.0.reads.by_lease(|| read(None))
        {
            return page;
        }
        let lag_ms = self.0.reads.permit(consistency, deadline).await?;
        read(lag_ms)
    }

    fn read_page(
        &self,
        list: impl Fn(&State) -> Result<ListPage, v1::Code>,
        lag_ms: Option<u64>,
    ) -> Result<v1::ListResponse, Failure> {
        let (index, page) = {
            let state = self.0.replica.state()?;
            (state.applied_index(), list(&state))
        };
        let mut response = v1::ListResponse { index, lag_ms, ..Default::default() };
        match page {
            Ok(page) => {
                let clock_ms = self.0.replica.clock_ms();
                response.nodes = page.nodes.into_iter().map(|node| node.into_message(clock_ms)).collect();
                response.continuation = page.continuation.into();
            }
            Err(code) => response.code = code.into(),
        }
        Ok(response)
    }

    /// The applied index, a digest of the state in memory at this index, and the number of nodes. For tests only:
    /// unlike [`Group::digest_of_disk`], it blocks the group while it runs.
    ///
    /// # Errors
    /// While a snapshot is being installed.
    pub fn digest(&self) -> Result<(u64, Digest, u64), Failure> {
        let state = self.0.replica.state()?;
        Ok((state.applied_index(), state.machine.digest(), state.machine.tree.visible_count()))
    }

    /// The index of the last entry that this replica has applied.
    pub fn applied_index(&self) -> u64 {
        self.0.replica.applied_index()
    }

    /// Whether this replica leads, or is handing its leadership over.
    pub fn is_leader(&self) -> bool {
        matches!(self.0.contact.role(), Role::Leads(..) | Role::HandsOver(_)) && self.fatal_error().is_none()
    }

    /// The term in which this replica leads. None if it does not, or has offered its leadership to another node.
    pub fn leads(&self) -> Option<u64> {
        let Role::Leads(_, term) = self.0.contact.role() else { return None };
        self.fatal_error().is_none().then_some(term)
    }

    /// The node to which callers are referred.
    pub fn leader(&self) -> Option<NodeId> {
        match self.0.contact.role() {
            Role::HandsOver(node) | Role::Searches(Some(node)) => Some(node),
            role => role.leader(),
        }
    }

    /// The term, as far as this replica knows.
    pub fn term(&self) -> u64 {
        self.0.raft.server_metrics().borrow_watched().vote.leader_id.term
    }

    /// Whether the replica has replayed the log that it had at its start, and is making progress: a follower receives
    /// entries, and a leader commits and has its reads confirmed by a quorum.
    pub fn is_ready(&self) -> bool {
        !self.is_stopped()
            && !self.is_damaged()
            && !self.is_rolled_back()
            && !self.is_contradicted()
            && self.is_recovered()
            && self.0.contact.is_recent(self.0.options.silence_max())
            && self.no_entries().is_none()
            && !self.is_too_long(self.commit_wait())
            && self.0.reads.unconfirmed_for() <= self.0.options.silence_max()
            // With a hanging disk, an idle leader could not even record that it has been replaced.
            && (self.disk_state() != DiskState::Hanging || !self.is_leader())
    }

    /// Whether this replica is itself the reason that it is not ready: it has stopped, or it follows a live leader.
    /// Otherwise the whole group lacks a leader or a quorum, and calling another node would not help.
    pub fn is_at_fault(&self) -> bool {
        let hears_leader = self.has_leader() && self.0.contact.is_recent(self.0.options.silence_max());
        self.is_stopped() || hears_leader && !self.is_leader()
    }

    /// Whether the group runs without this replica: the leader does not replicate to it, or it finds no leader although
    /// a majority is reachable and does not report being leaderless.
    pub fn is_orphaned(&self) -> bool {
        let orphan_timeout = 5 * Duration::from_millis(self.0.options.election_timeout_max_ms);
        let is_alone =
            || self.0.contact.is_orphaned(orphan_timeout) && !self.was_group_leaderless(orphan_timeout);
        // An empty replica is left over from an attempt to create a group or to add a learner, unless it replaces a
        // voter that the disk has lost. It also counts as unused if a damaged table has emptied it and no leader
        // refills it, since that may need an administrator.
        let is_unused = || {
            self.0.contact.age() > orphan_timeout
                && self.member_nodes().is_empty()
                && (!self.may_replace_voter() || self.lacks_source_of_entries())
                && self.no_entries().is_none()
                && !planted::has(Mistake::EmptyReplicaAwaited)
        };
        self.fatal_error().is_none()
            && (self.no_entries() == Some(NoEntries::LeftOut) || is_alone() || is_unused())
    }

    /// How long ago this replica was started.
    pub fn age(&self) -> Duration {
        self.0.contact.age()
    }

    /// Whether this shard began empty, because the keys of a lost one were given up.
    pub fn is_empty_replacement(&self) -> bool {
        self.0.origin.as_ref().is_some_and(|origin| origin.backup == dtkv_contract::keyspace::GIVEN_UP)
    }

    /// Whether the node can be ready although this replica is not.
    pub(crate) fn is_excused(&self) -> bool {
        // A rolled-back voter counts for no quorum until it has its snapshot, so a rolling restart must wait for it.
        let is_awaited = self.no_entries() == Some(NoEntries::LeftOut) && self.may_replace_voter();
        self.is_damaged() || self.is_orphaned() && !is_awaited
    }

    /// Drops history for watches and cached log that exceed their limits. To be called for parked replicas as well.
    pub fn trim_history(&self) {
        self.0.replica.hub().trim();
        self.0.log.trim(self.0.replica.durable_index());
    }

    /// Periodic work: deadlines, checkpoints, log purges and parking.
    ///
    /// `log_tail_bytes` is this replica's share of the log that the node keeps after checkpoints.
    pub fn tick(&self, log_tail_bytes: u64) {
        self.retry_to_wake();
        let now = clock::now();
        let expired = self.0.proposals.expire(now);
        self.0.metrics.proposals_expired.inc_by(expired as u64);
        self.upkeep(now, log_tail_bytes);
        self.send_heartbeat_if_needed(now);
        self.find_leader();
        self.recover_if_needed(now);
        self.trim_history();
        self.check_watches_ahead();
        self.end_watches_if_in_doubt();
        self.park_if_idle();
    }
}
