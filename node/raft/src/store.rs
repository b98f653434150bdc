//! The multi-Raft store: all replicas of this node, on one engine and one transport.

pub mod admin;
mod balance;
mod destroyed;
mod disks;
mod external;
mod first_index;
mod format;
mod headroom;
pub mod identity;
pub mod inbound;
mod integrity;
pub mod keyspaces;
mod known_groups;
mod progress;
pub mod records;
mod recovery;
mod removal;
pub mod roll_call;
mod sweep;
pub mod ticker;

use crate::group::integrity::set_aside::SetAside;
use crate::group::leader::peer_liveness::PeerLiveness;
use crate::group::lifecycle::GroupParts;
use crate::group::metrics::ReplicaMetrics;
use crate::group::split::SplitOrigin;
use crate::group::{Group, GroupOptions};
use crate::store::identity::NodeIdentity;
use crate::store::keyspaces::{catalog, shards};
use crate::store::recovery::{backup, origin};
use crate::store::roll_call::RollCallOptions;
use dtkv_contract::v1;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_base::supervisor::{Scope, Supervisor, Task, catch_panic};
use dtkv_node_engine::Engine;
use dtkv_node_net::transport::Transport;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use parking_lot::{Mutex, RwLock};
use rustc_hash::{FxHashMap, FxHashSet};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

/// When to retry a write that was refused for lack of disk space or memory.
const SPACE_RETRY_AFTER_MS: u32 = 1_000;
/// Number of replicas that are loaded at the same time when the node starts. Most of them wait for the disk.
const STARTS_AT_ONCE: u64 = 16;
/// The memory that one loading replica needs, for a few entries of the largest size.
const START_BYTES: u64 = 96 << 20;
/// How many leaderships a node that stops hands over at the same time, if the timeout allows. A handover is an
/// election, and the group takes no writes until it is over.
const HANDOVERS_AT_ONCE: usize = 8;
/// Time that a handover takes on a busy node.
const HANDOVER_TIME: Duration = Duration::from_millis(200);
/// Limits the digests that are computed at the same time, because each keeps a core busy.
const DIGESTS_AT_ONCE: usize = 2;
/// How often [`Store::broken_replica`] polls the replicas.
const FATAL_ERROR_INTERVAL: Duration = Duration::from_secs(1);

/// Options of the store and its replicas.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Options of every replica.
    pub group: GroupOptions,
    /// How often the upkeep of the groups runs.
    pub tick_interval: Duration,
    /// Groups prefer to be led by nodes with a higher priority.
    pub leader_priority: u32,
    /// How the nodes watch each other.
    pub roll_call: RollCallOptions,
    pub memory: Arc<MemoryMonitor>,
    /// fsync or os; only reported.
    pub durability: &'static str,
    /// The addresses that this node advertises.
    pub address: v1::NodeAddress,
}

/// Why the store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The identity on disk does not match the configuration.
    #[error("{0}")]
    Identity(String),
    /// The engine failed.
    #[error("cannot open the store: {}. {}", .0, dtkv_node_engine::advice(&.0.to_string()))]
    Io(#[from] io::Error),
}

struct Inner {
    engine: Engine,
    transport: Transport,
    options: StoreOptions,
    metrics: ReplicaMetrics,
    started: Instant,
    /// When a write first needed a data format that not every node had confirmed.
    format_needed_at: OnceLock<Instant>,
    peers: Arc<PeerLiveness>,
    member_headroom: headroom::MemberHeadroom,
    roles: Mutex<roll_call::Roles>,
    progress: Mutex<progress::Reviews>,
    /// The time that the ticker has slept through, by which tests measure the node's opportunities to act.
    #[cfg(test)]
    ticked: Mutex<Duration>,
    identity: RwLock<NodeIdentity>,
    /// Held while a changed identity is written to disk.
    saving_identity: tokio::sync::Mutex<()>,
    groups: RwLock<FxHashMap<GroupId, Group>>,
    /// Groups that cannot be opened, with the errors.
    failed: RwLock<FxHashMap<GroupId, String>>,
    /// See [`Store::after_pending_deletes`].
    destroying: tokio::sync::RwLock<()>,
    /// Held while the tombstone of a node is in force, but not durable yet.
    removing_node: tokio::sync::Mutex<()>,
    /// Held by bootstraps, destructions and other changes of the replicas on this node, so that they run one
    /// at a time.
    changing: tokio::sync::Mutex<()>,
    /// The groups whose records are arriving from a backup, which takes too long to hold `changing`.
    restoring: Mutex<FxHashSet<GroupId>>,
    /// Records of new groups that are not stored yet.
    bootstrapped: tokio::sync::Mutex<Vec<v1::KnownGroup>>,
    evicting_until: Mutex<Option<Instant>>,
    is_stopping: AtomicBool,
    /// The highest index in the replica tombstones.
    destroyed_index: AtomicU64,
    external: external::ExternalAddresses,
    catalog: RwLock<Arc<catalog::Catalog>>,
    /// The shards that the leaders of splits have announced, by the number of the keyspace.
    announced_shards: RwLock<FxHashMap<u32, u32>>,
    set_aside: Arc<SetAside>,
    digests: tokio::sync::Semaphore,
    /// Tasks that run as long as the store.
    tasks: Mutex<tokio::task::JoinSet<()>>,
}

/// A handle on the store of this node.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

impl Store {
    /// Starts every replica on this node. `identity` comes from [`identity::load`], and `transport` must use
    /// the same one. If a replica cannot be opened, the others still serve.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn open(
        options: StoreOptions,
        identity: NodeIdentity,
        engine: Engine,
        transport: Transport,
        metrics: ReplicaMetrics,
    ) -> BoxFuture<'static, Result<Store, StoreError>> {
        let store = Store(Arc::new(Inner {
            set_aside: Arc::new(SetAside::new(engine.clone())),
            digests: tokio::sync::Semaphore::new(DIGESTS_AT_ONCE),
            engine,
            transport,
            options,
            metrics,
            started: dtkv_node_base::clock::now(),
            format_needed_at: OnceLock::new(),
            peers: Arc::default(),
            member_headroom: headroom::MemberHeadroom::default(),
            roles: Mutex::default(),
            progress: Mutex::default(),
            #[cfg(test)]
            ticked: Mutex::default(),
            identity: RwLock::new(identity),
            saving_identity: tokio::sync::Mutex::new(()),
            groups: RwLock::default(),
            failed: RwLock::default(),
            removing_node: tokio::sync::Mutex::default(),
            destroying: tokio::sync::RwLock::default(),
            changing: tokio::sync::Mutex::new(()),
            restoring: Mutex::default(),
            bootstrapped: tokio::sync::Mutex::default(),
            evicting_until: Mutex::new(None),
            is_stopping: AtomicBool::new(false),
            destroyed_index: AtomicU64::new(0),
            external: external::ExternalAddresses::default(),
            catalog: RwLock::default(),
            announced_shards: RwLock::default(),
            tasks: Mutex::default(),
        }));
        // Boxed, so that crates that await it do not compile the whole function and openraft again.
        Box::pin(store.start())
    }

    async fn start(self) -> Result<Store, StoreError> {
        self.begin_run().await?;
        self.set_rescue();
        self.spawn_loop("disk-stamps", disks::run);
        self.spawn_loop("capacity-reports", headroom::report);
        self.spawn_loop("page-release", headroom::memory::release);
        let greeting = tokio::spawn(self.clone().greet_peers());
        self.0.external.load(&self.0.engine)?;
        self.recall_destroyed_index()?;
        *self.0.catalog.write() = Arc::new(catalog::Catalog::read(records::catalog(&self.0.engine)?));
        let descriptors = futures::stream::iter(records::descriptors(&self.0.engine)?);
        let start = async |descriptor: pb::Descriptor| {
            let store = self.clone();
            let id = GroupId(descriptor.group_id);
            // A task of its own, so that replicas start on all cores.
            let started = tokio::spawn(async move { store.start_group(&descriptor).await.map(drop) });
            if let Err(error) = started.await.map_err(io::Error::other).flatten() {
                tracing::error!(group = %id, %error, "cannot open the replica; the others still serve");
                self.0.failed.write().insert(id, error.to_string());
            }
        };
        let limit = match self.memory().state().limit_bytes {
            0 => u64::MAX,
            limit => limit,
        };
        let at_once = (limit / START_BYTES).clamp(1, STARTS_AT_ONCE) as usize;
        descriptors.for_each_concurrent(at_once, start).await;
        greeting.await.map_err(io::Error::other)?;
        self.recall_removal();
        self.stop_if_removed().await;
        self.drop_destroyed().await;
        self.0.transport.set_inbound(Arc::new(inbound::StoreInbound::new(&self)));
        // Until now this node has refused heartbeats, so its replicas ask for their leaders again.
        self.groups().into_iter().for_each(|group| drop(tokio::spawn(group.ask_for_leader())));
        self.spawn_loop("ticker", ticker::run);
        self.spawn_loop("roll-call", roll_call::run);
        self.spawn_loop("leader-balance", balance::run);
        self.spawn_loop("replica-reload", headroom::memory::recover);
        self.spawn_loop("destroyed-groups", destroyed::run);
        self.spawn_loop("group-records", known_groups::run);
        self.spawn_loop("integrity", integrity::run);
        self.spawn_loop("read-back", integrity::read_back);
        self.spawn_job("data-format", format::run(Arc::downgrade(&self.0)));
        self.spawn_job("sweep", sweep::run(Arc::downgrade(&self.0)));
        Ok(self)
    }

    /// Starts a loop that runs as long as the store.
    fn spawn_loop<F>(&self, name: &'static str, run: fn(Weak<Inner>, Task) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let store = Arc::downgrade(&self.0);
        let work = self.supervisor().run(name, move |task| run(store, task).boxed());
        self.0.tasks.lock().spawn(work);
    }

    /// Starts a task that ends when its work is done.
    fn spawn_job(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        self.0.tasks.lock().spawn(self.supervisor().guard(name, work.boxed()));
    }

    pub fn supervisor(&self) -> &Supervisor {
        &self.0.options.group.supervisor
    }

    /// The replica of a group.
    ///
    /// # Errors
    /// GROUP_NOT_FOUND, or INTERNAL when the replica is on this node but cannot be opened.
    pub fn group(&self, id: GroupId) -> Result<Group, Failure> {
        if let Some(group) = self.0.groups.read().get(&id) {
            return Ok(group.clone());
        }
        match self.0.failed.read().get(&id) {
            Some(error) => {
                Err(Failure::internal(format!("the replica of {id} on this node failed: {error}")))
            }
            None => Err(Failure::group_not_found(id)),
        }
    }

    /// Every replica, by group id.
    pub fn groups(&self) -> Vec<Group> {
        let mut groups: Vec<Group> = self.0.groups.read().values().cloned().collect();
        groups.sort_by_key(Group::id);
        groups
    }

    /// Groups that cannot be opened, with the errors.
    pub fn failed_groups(&self) -> Vec<(GroupId, String)> {
        let mut failed: Vec<_> =
            self.0.failed.read().iter().map(|(id, error)| (*id, error.clone())).collect();
        failed.sort();
        failed
    }

    /// Runs `f` once all deletions of replicas are durable. Until then a crash would bring a replica back, so we may
    /// report it neither as present nor as deleted.
    pub async fn after_pending_deletes<T>(&self, f: impl FnOnce(&Store) -> T) -> T {
        let _no_deletes = self.0.destroying.read().await;
        f(self)
    }

    /// The identity and state of this node.
    pub fn identity(&self) -> v1::IdentityResponse {
        let knows_catalog = self.knows_catalog();
        let next_first_index = self.next_first_index();
        let headroom = self.headroom();
        let identity = self.0.identity.read();
        let groups = self.0.groups.read();
        let disk = self.0.engine.disk_space();
        let memory = self.0.options.memory.state();
        v1::IdentityResponse {
            cluster_id: identity.cluster_id.clone(),
            node_id: identity.node_id.0,
            incarnation: identity.incarnation.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            disk_format_version: self.0.engine.format(),
            marks_temp_events: true,
            operator_epoch: identity.operator_epoch,
            draining: identity.draining,
            evicting_leaders: self.is_evicting_leaders(),
            resigned_recently: self.has_resigned_recently(),
            durability: self.0.options.durability.to_owned(),
            address: Some(self.0.options.address.clone()),
            uptime_ms: self.0.started.elapsed().as_millis() as u64,
            groups: groups.len() as u32,
            leaders: groups.values().filter(|group| group.is_leader()).count() as u32,
            disk_free_bytes: disk.free_bytes,
            disk_reserve_bytes: disk.reserve_bytes,
            disk_low: disk.is_low || groups.values().any(Group::is_oversized),
            memory_limit_bytes: memory.limit_bytes,
            memory_low: memory.is_low || groups.values().any(|group| group.unloaded_bytes().is_some()),
            backups: Some(backup::history(&identity.backups)),
            restore: Some(identity.restore.clone()),
            knows_catalog,
            known_groups: identity.known_groups.iter().map(known_groups::public).collect(),
            next_first_index,
            states_set_aside: self.0.set_aside.count(),
            headroom: Some(headroom),
            // The service adds the remaining fields, which describe the process.
            ..v1::IdentityResponse::default()
        }
    }

    /// Whether the disk responds and every replica is ready. Replicas that their groups have most likely
    /// removed do not count, and neither do damaged ones: their calls are forwarded, and the other groups need the node.
    /// Nor does the child of a split before it serves.
    pub fn is_ready(&self) -> bool {
        self.is_ready_among(|_| true)
    }

    /// Like [`Store::is_ready`], but only for the replicas that `counts` selects.
    pub fn is_ready_among(&self, counts: impl Fn(&Group) -> bool) -> bool {
        let passes = |group: &Group| {
            group.is_ready() || !counts(group) || group.is_excused() || self.is_unopened_child(group)
        };
        !self.is_disk_stalled()
            && self.0.failed.read().is_empty()
            && self.0.groups.read().values().all(passes)
    }

    /// Waits until a replica that has run for at least `steady_after` stops by itself, and returns its group
    /// and the cause. The next start of the node loads the replica from disk. A replica that stops sooner
    /// would do so after every start, so it stays stopped while the others serve.
    ///
    /// Also returns when a table is damaged, as soon as the node has saved what it can. Only a start removes that table.
    pub async fn broken_replica(&self, steady_after: Duration) -> String {
        loop {
            if let Some(damage) = self.save_from_damaged_table(steady_after).await {
                return damage;
            }
            let broken = self.0.groups.read().values().find_map(|group| {
                let fatal_error =
                    group.fatal_error().filter(|fatal_error| fatal_error.ran >= steady_after)?;
                Some(format!("the replica of {} stopped by itself: {}", group.id(), fatal_error.cause))
            });
            match broken {
                Some(broken) => return broken,
                None => tokio::time::sleep(FATAL_ERROR_INTERVAL).await,
            }
        }
    }

    /// Whether the disk is stalled. Until it recovers, this node hands over its leaderships wherever it can.
    pub fn is_disk_stalled(&self) -> bool {
        self.0.engine.is_disk_stalled()
    }

    pub fn memory(&self) -> &Arc<MemoryMonitor> {
        &self.0.options.memory
    }

    /// Refuses requests that grow the data while the disk or the memory is nearly full.
    ///
    /// # Errors
    /// OVERLOADED, with the setting for the reserve.
    pub fn check_space(&self) -> Result<(), Failure> {
        self.check_own_memory().and_then(|()| self.check_disk_space())
    }

    /// Refuses requests that grow the data while the disk is nearly full.
    ///
    /// # Errors
    /// OVERLOADED, with the setting for the reserve.
    pub fn check_disk_space(&self) -> Result<(), Failure> {
        if !self.0.engine.is_disk_low() {
            return Ok(());
        }
        let disk = self.0.engine.disk_space();
        let message = format!(
            "the disk of this node is nearly full: {} bytes are free, node.disk_reserve_bytes is {}; writes \
             that grow the data are refused until space is available again. {}",
            disk.free_bytes,
            disk.reserve_bytes,
            headroom::disk_advice(Some(disk))
        );
        Err(Failure::overloaded(Limit::DiskFull, message, SPACE_RETRY_AFTER_MS))
    }

    /// Id of this node's cluster; empty until the node joins one.
    pub fn cluster_id(&self) -> String {
        self.0.identity.read().cluster_id.clone()
    }

    pub fn node_id(&self) -> NodeId {
        self.0.identity.read().node_id
    }

    /// Addresses of a node, for hints to clients.
    pub fn address(&self, node: NodeId) -> Option<v1::NodeAddress> {
        if node == self.node_id() {
            return Some(self.0.options.address.clone());
        }
        self.0.transport.book().get(node).map(admin::public_address)
    }

    fn is_evicting_leaders(&self) -> bool {
        self.is_disk_stalled() || self.prefers_to_follow() || self.lacks_rules()
    }

    /// Whether this node was asked to evict its leaders, or its disk takes no more entries.
    fn prefers_to_follow(&self) -> bool {
        self.0.evicting_until.lock().is_some_and(|until| dtkv_node_base::clock::now() < until)
            || self.0.engine.disk_space().is_exhausted
    }

    /// Whether this node lacks the access rules that its peers have. It then refuses clients.
    fn lacks_rules(&self) -> bool {
        self.0.transport.options().entrance.peers.stricter_peer().is_some()
    }

    /// Starts a replica. A panic during the start is reported like any other failure to open it.
    async fn start_group(&self, descriptor: &pb::Descriptor) -> io::Result<Group> {
        let opened = catch_panic(Box::pin(self.open_group(descriptor))).await;
        let opened =
            opened.unwrap_or_else(|panic| Err(io::Error::other(format!("its start panicked: {panic}"))));
        opened.inspect_err(|_| self.supervisor().count(Scope::Replica))
    }

    async fn open_group(&self, descriptor: &pb::Descriptor) -> io::Result<Group> {
        let id = GroupId(descriptor.group_id);
        #[cfg(test)]
        assert_ne!(
            self.0.options.group.panics_at_start.get(),
            Some(&(self.node_id(), id)),
            "a test wants it"
        );
        self.drop_unreadable_state(descriptor).await?;
        self.plant_seed(descriptor).await?;
        let group = Group::start(GroupParts {
            id,
            node_id: self.node_id(),
            generation: descriptor.generation,
            first_index: first_index::of(descriptor),
            origin: origin::of(&descriptor.layout_hash),
            is_of_keyspaces: shards::is_of_keyspaces(id.0, &descriptor.layout_hash),
            admits_owners: self.admits_owners(descriptor),
            split_origin: SplitOrigin::of(&descriptor.layout_hash),
            least_level: self.least_level(descriptor),
            first_epoch: descriptor.first_epoch,
            options: self.0.options.group.clone(),
            engine: self.0.engine.clone(),
            transport: self.0.transport.clone(),
            peers: self.0.peers.clone(),
            set_aside: self.0.set_aside.clone(),
            metrics: self.0.metrics.clone(),
        })
        .await?;
        self.0.groups.write().insert(id, group.clone());
        Ok(group)
    }

    /// Starts a replica in place of one that has stopped, which refers clients to other nodes until then.
    async fn replace_group(&self, descriptor: &pb::Descriptor) -> io::Result<Group> {
        let started = self.start_group(descriptor).await;
        if let Err(error) = &started {
            self.0.failed.write().insert(GroupId(descriptor.group_id), error.to_string());
            self.0.groups.write().remove(&GroupId(descriptor.group_id));
        }
        self.0.peers.record_role_change();
        started
    }

    /// Hands over leadership, answers requests in flight and stops every replica.
    pub async fn shutdown(&self, handover_timeout: Duration) {
        self.0.is_stopping.store(true, Ordering::Relaxed);
        self.hand_over(handover_timeout).await;
        self.0.tasks.lock().abort_all();
        futures::future::join_all(self.groups().iter().map(Group::shutdown)).await;
        self.save_peer_disks();
    }

    /// Hands over all leaderships: a few at a time, or more if there would not be enough time for all.
    async fn hand_over(&self, timeout: Duration) {
        let deadline = dtkv_node_base::clock::now() + timeout;
        let hand_over = async |group: Group| {
            group.hand_over(deadline.saturating_duration_since(dtkv_node_base::clock::now())).await;
        };
        // The second round covers groups that other nodes were handing to this one.
        for _ in 0..2 {
            let mut led: Vec<Group> = self.groups().into_iter().filter(Group::is_leader).collect();
            // A group that waits for a successor must not use up the time of those that have one.
            led.sort_by_cached_key(|group| !group.has_successor());
            let rounds = (timeout.as_millis() / HANDOVER_TIME.as_millis()).max(1) as usize;
            let at_once = led.len().div_ceil(rounds).max(HANDOVERS_AT_ONCE);
            futures::stream::iter(led).for_each_concurrent(at_once, hand_over).await;
        }
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod test_node;
#[cfg(test)]
mod tests;
