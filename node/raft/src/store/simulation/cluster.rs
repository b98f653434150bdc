//! The nodes of a simulation: real stores on real engines, each in a directory of its own.

use super::network::{Endpoint, Network};
use crate::group::requests::propose::WriteFrame;
use crate::group::requests::read::ReadFrame;
use crate::group::requests::reply::{FrameResult, Reply};
use crate::group::{Group, GroupOptions};
use crate::store::Store;
use crate::store::inbound::StoreInbound;
use crate::store::test_node::{self, LENIENT_PINGS_MAX, NodeOptions, TestNode};
use bytes::Bytes;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::v1::{self, Code, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::planted::Plot;
use dtkv_node_engine::WriteOp;
use dtkv_node_engine::crash::copy_unsynced_lost;
use dtkv_node_machine::watch::WatchOptions;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::sleep;

/// The group under test.
pub const GROUP: GroupId = GroupId(1);
/// Keys that fill the tree, so that a snapshot has several chunks.
const BALLAST: usize = 3;
const BALLAST_BYTES: usize = 150_000;

/// A node that never starts, so nobody learns which data formats it knows.
const ABSENT: u64 = 9;

/// What to simulate.
#[derive(Clone)]
pub struct Setup {
    /// Whether the stale reads that check each replica's reported age behave like those of clients, which wake the
    /// replica and make the leader ask its quorum. A script that needs an idle group turns this off.
    pub reads_wake: bool,
    pub seed: u64,
    /// Number of nodes. The first three are members of the group.
    pub nodes: u64,
    pub group: GroupOptions,
    /// When a disk counts as stalled.
    pub disk_stall: Option<Duration>,
    /// How soon a checkpoint is durable.
    pub state_flush_interval: Duration,
    /// Whether the nodes stay on the first data format until [`Cluster::switch_format`].
    pub holds_format: bool,
    /// A lane has stalled after this many pings.
    pub silent_pings_max: u32,
}

impl Setup {
    /// Like [`Setup::new`], with longer election timeouts: for scripts that need a certain leader.
    pub fn script() -> Setup {
        let mut setup = Setup::new(0, 4);
        setup.group.election_timeout_min_ms = 1_000;
        setup.group.election_timeout_max_ms = 1_500;
        setup.group.heartbeat_interval_ms = 100;
        setup.group.park_after = None;
        setup.group.compare_interval = None;
        setup
    }

    /// Short timeouts and a small log, so that much happens soon.
    pub fn new(seed: u64, nodes: u64) -> Setup {
        let group = GroupOptions {
            memory: Arc::default(),
            election_timeout_min_ms: 200,
            election_timeout_max_ms: 400,
            heartbeat_interval_ms: 50,
            checkpoint_log_bytes: 32 << 10,
            checkpoint_interval: Duration::from_millis(80),
            small_checkpoint_interval: Duration::from_millis(80),
            log_bytes_max: 16 << 10,
            log_budget: Arc::default(),
            fair_share: Arc::default(),
            compaction_lock: Arc::default(),
            log_tail_bytes: 4 << 10,
            park_after: Some(Duration::from_millis(20)),
            compare_interval: Some(Duration::from_millis(300)),
            watch: WatchOptions::default(),
            supervisor: Default::default(),
            panics_at_start: Arc::default(),
            task_panics_at_start: Arc::default(),
        };
        Setup {
            seed,
            nodes,
            group,
            reads_wake: true,
            disk_stall: None,
            state_flush_interval: Duration::from_millis(50),
            holds_format: false,
            silent_pings_max: LENIENT_PINGS_MAX,
        }
    }
}

struct Node {
    running: TestNode,
    alive: Arc<AtomicBool>,
    directory: PathBuf,
}

/// Some nodes and the network between them.
pub struct Cluster {
    pub plot: Plot,
    pub network: Arc<Network>,
    setup: Setup,
    root: TempDir,
    addresses: BTreeMap<u64, v1::NodeAddress>,
    nodes: Mutex<BTreeMap<u64, Node>>,
    /// Counts the starts of all nodes.
    lives: AtomicU64,
    directories: Mutex<BTreeMap<u64, PathBuf>>,
    /// Whether a script has changed records.
    is_damaged: AtomicBool,
}

/// A runtime whose threads see the mistakes and pauses that `plot` plants.
pub fn runtime(plot: &Plot) -> tokio::runtime::Runtime {
    let enter = plot.clone();
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .on_thread_start(move || enter.enter())
        .enable_all()
        .build()
        .expect("a runtime")
}

fn get_frame(key: &str, consistency: Consistency, timeout: Duration, reply: Reply) -> ReadFrame {
    let mut ops = Vec::new();
    Op::new(Kind::Get, key.as_bytes(), b"").pack(&mut ops);
    ReadFrame { ops: ops.into(), count: 1, consistency, deadline: clock::now() + timeout, reply }
}

impl Cluster {
    /// Starts the nodes and creates the group on the first three.
    pub async fn start(setup: Setup, plot: Plot) -> Arc<Cluster> {
        let network = Network::new(setup.seed, tokio::runtime::Handle::current());
        let addresses =
            (1..=setup.nodes).chain([ABSENT]).map(|id| (id, test_node::new_address(id))).collect();
        let cluster = Arc::new(Cluster {
            plot,
            network,
            root: tempfile::tempdir().expect("a directory"),
            addresses,
            nodes: Mutex::default(),
            lives: AtomicU64::new(0),
            directories: Mutex::default(),
            is_damaged: AtomicBool::new(false),
            setup,
        });
        for id in 1..=cluster.setup.nodes {
            cluster.directories.lock().insert(id, cluster.root.path().join(format!("n{id}")));
            cluster.restart(id).await.expect("a new node starts");
        }
        let stores: Vec<Store> = cluster.ids().into_iter().filter_map(|id| cluster.store(id)).collect();
        let absent = cluster.setup.holds_format.then_some(ABSENT);
        let nodes = cluster.ids().into_iter().chain(absent).map(|id| cluster.address(id)).collect();
        test_node::join(&stores, nodes).await;
        cluster.bootstrap("layout").await;
        cluster.lead(1).await;
        cluster.fill().await;
        cluster
    }

    /// Creates the group on the first three nodes. The first one leads at the beginning.
    pub async fn bootstrap(&self, layout: &str) {
        for node in (1..=3).rev() {
            let request = v1::BootstrapRequest {
                epoch: 0,
                cluster_id: "c".into(),
                group_id: GROUP.0,
                members: vec![1, 2, 3],
                layout_hash: layout.into(),
                preferred_leader: 1,
            };
            self.store(node).expect("it runs").bootstrap(request).await.expect("a new group");
        }
    }

    async fn fill(&self) {
        for number in 0..BALLAST {
            let value = vec![b'x'; BALLAST_BYTES];
            self.put_somewhere(&format!("ballast{number}"), &value).await;
        }
    }

    pub fn ids(&self) -> Vec<u64> {
        (1..=self.setup.nodes).collect()
    }

    /// How often parked replicas were woken, since the last start of their nodes.
    pub fn woken(&self) -> u64 {
        self.nodes.lock().values().map(|node| node.running.store.0.metrics.woken.get()).sum()
    }

    /// How often replicas have compared their states, since the last start of their nodes.
    pub fn comparisons(&self) -> u64 {
        self.nodes.lock().values().map(|node| node.running.store.0.metrics.comparisons.get()).sum()
    }

    pub fn running(&self) -> Vec<u64> {
        self.nodes.lock().keys().copied().collect()
    }

    pub fn address(&self, id: u64) -> v1::NodeAddress {
        self.addresses[&id].clone()
    }

    pub fn store(&self, id: u64) -> Option<Store> {
        self.nodes.lock().get(&id).map(|node| node.running.store.clone())
    }

    pub fn group(&self, id: u64) -> Option<Group> {
        self.store(id)?.group(GROUP).ok()
    }

    /// The current data directory of a node.
    pub fn directory(&self, id: u64) -> PathBuf {
        self.directories.lock()[&id].clone()
    }

    /// Simulates a power cut. Other nodes see nothing that the node does from now on, and everything that it did not
    /// sync is lost.
    pub async fn crash(&self, id: u64) {
        self.check_records(id);
        let Some(node) = self.nodes.lock().remove(&id) else { return };
        node.alive.store(false, Ordering::SeqCst);
        node.running.store.0.transport.disks().close();
        self.network.set_dead(id, true);
        let life = self.lives.fetch_add(1, Ordering::SeqCst) + 1;
        let copy = self.root.path().join(format!("n{id}-{life}"));
        let from = node.directory.clone();
        let to = copy.clone();
        dtkv_host::thread::spawn_blocking(move || copy_unsynced_lost(&from, &to)).await.expect("a copy");
        self.directories.lock().insert(id, copy);
        let TestNode { store, server } = node.running;
        server.stop().await;
        // What remains of the node stops in the background, in a directory that is no longer used.
        tokio::spawn(async move { store.shutdown(Duration::ZERO).await });
    }

    /// Starts a node on its current data.
    ///
    /// # Errors
    /// When the node refuses to start.
    pub async fn restart(&self, id: u64) -> Result<(), String> {
        let directory = self.directory(id);
        let Setup { group, disk_stall, state_flush_interval, silent_pings_max, .. } = self.setup.clone();
        let silence_max = Duration::from_millis(group.election_timeout_min_ms);
        let options = NodeOptions {
            disk_probe: None,
            group,
            silence_max,
            disk_stall,
            state_flush_interval,
            leader_priority: 1,
            silent_pings_max,
        };
        let alive = Arc::new(AtomicBool::new(true));
        let connect = |store: &Store| {
            if let Some((group, error)) = store.failed_groups().first() {
                return Err(format!("{group} cannot be opened: {error}"));
            }
            let endpoint = Endpoint::new(id, StoreInbound::new(store), self.network.clone(), alive.clone());
            store.0.transport.set_inbound(endpoint);
            Ok(())
        };
        self.network.set_dead(id, false);
        let running = TestNode::start(&self.addresses[&id], &directory, &options, connect).await;
        let running = running.map_err(|error| error.to_string())?;
        self.nodes.lock().insert(id, Node { running, alive, directory });
        Ok(())
    }

    /// Stops everything in order.
    pub async fn stop(&self) {
        let nodes = std::mem::take(&mut *self.nodes.lock());
        for node in nodes.into_values() {
            node.running.stop().await;
        }
    }

    /// Waits for a leader that a quorum confirms.
    pub async fn leader(&self) -> u64 {
        self.leader_among(&self.ids()).await
    }

    /// Like [`Cluster::leader`], but only among these nodes.
    pub async fn leader_among(&self, nodes: &[u64]) -> u64 {
        eventually(&format!("a leader among {nodes:?}"), || async {
            for (id, group) in nodes.iter().filter_map(|id| Some((*id, self.group(*id)?))) {
                if test_node::is_confirmed_leader(&group).await {
                    return Some(id);
                }
            }
            None
        })
        .await
    }

    /// Makes this node the leader.
    pub async fn lead(&self, id: u64) {
        eventually(&format!("n{id} leads"), || async {
            let leader = self.leader().await;
            if leader != id
                && let Some(group) = self.group(leader)
            {
                let _ = group.transfer_leader(Some(NodeId(id)), Duration::from_secs(2)).await;
            }
            leader == id
        })
        .await;
    }

    /// Sends a write to a node. If the node crashes meanwhile, its answer does not count.
    pub async fn write(&self, id: u64, op: Op<'_>, timeout: Duration) -> Result<FrameResult, Failure> {
        self.write_scoped(id, None, op, timeout).await
    }

    /// Like [`Cluster::write`], with a sequence of its client.
    pub async fn write_scoped(
        &self,
        id: u64,
        scope: Option<Scope>,
        op: Op<'_>,
        timeout: Duration,
    ) -> Result<FrameResult, Failure> {
        let mut ops = Vec::new();
        scope.iter().for_each(|scope| scope.pack(&mut ops));
        op.pack(&mut ops);
        let ops = Bytes::from(ops);
        let count = 1;
        let deadline = clock::now() + timeout;
        let written =
            self.ask(id, |group, reply| group.propose(WriteFrame { ops, count, deadline, reply })).await;
        if let (Ok(answer), Some(group)) = (&written, self.group(id)) {
            self.network.audit.acknowledged(group.generation(), answer.index);
        }
        written
    }

    /// Writes operations as one entry, and repeats it until it is acknowledged.
    pub async fn write_entry(&self, ops: &[Op<'_>]) {
        let mut packed = Vec::new();
        ops.iter().for_each(|op| op.pack(&mut packed));
        let (ops, count) = (Bytes::from(packed), ops.len() as u32);
        let propose = |group: &Group, reply| {
            group.propose(WriteFrame {
                ops: ops.clone(),
                count,
                deadline: clock::now() + WAIT_TIMEOUT,
                reply,
            });
        };
        while self.ask(self.leader().await, propose).await.is_err() {}
    }

    async fn ask(&self, id: u64, send: impl FnOnce(&Group, Reply)) -> Result<FrameResult, Failure> {
        let found = self.nodes.lock().get(&id).and_then(|node| {
            let group = node.running.store.group(GROUP).ok()?;
            Some((group, node.alive.clone()))
        });
        let Some((group, alive)) = found else {
            return Err(Failure::stopping(NodeId(id)));
        };
        let (sender, receiver) = tokio::sync::oneshot::channel();
        send(&group, Box::new(move |answer| drop(sender.send(answer))));
        let answer = receiver.await.unwrap_or_else(|_| Err(Failure::stopping(NodeId(id)).unknown()));
        if !alive.load(Ordering::SeqCst) {
            return Err(Failure::stopping(NodeId(id)).unknown());
        }
        answer
    }

    pub async fn put(&self, id: u64, key: &str, value: &str) -> Result<u64, Failure> {
        let op = Op::new(Kind::Put, key.as_bytes(), value.as_bytes());
        self.write(id, op, Duration::from_secs(2)).await.map(|answer| answer.index)
    }

    /// Puts a value on the leader, and repeats it until it is acknowledged.
    pub async fn put_somewhere(&self, key: &str, value: &[u8]) {
        self.put_among(&self.ids(), key, value).await;
    }

    /// Like [`Cluster::put_somewhere`], but only with a leader among these nodes.
    pub async fn put_among(&self, nodes: &[u64], key: &str, value: &[u8]) {
        let op = Op::new(Kind::Put, key.as_bytes(), value);
        eventually("a put is acknowledged", || async {
            self.write(self.leader_among(nodes).await, op, Duration::from_secs(5)).await
        })
        .await;
    }

    /// Reads a key on the leader, and repeats it until it is answered.
    pub async fn value(&self, key: &str) -> Option<String> {
        eventually("a read is answered", || async {
            self.get(self.leader().await, key, Consistency::Linearizable).await
        })
        .await
    }

    /// The value of a key, and the index at which it was read.
    pub async fn read(
        &self,
        id: u64,
        key: &str,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<(FrameResult, Option<Vec<u8>>), Failure> {
        let answer = self.ask(id, |group, reply| group.read(get_frame(key, consistency, timeout, reply)));
        let answer = answer.await?;
        let value = match packed::results(&answer.results).next(Kind::Get) {
            Ok(PackedResult::Node(node)) => Some(node.value.to_vec()),
            Ok(PackedResult::Code(Code::NotFound)) => None,
            other => panic!("{other:?}"),
        };
        Ok((answer, value))
    }

    pub async fn get(&self, id: u64, key: &str, consistency: Consistency) -> Result<Option<String>, Failure> {
        let (_, value) = self.read(id, key, consistency, Duration::from_secs(2)).await?;
        Ok(value.map(|bytes| String::from_utf8(bytes).expect("text")))
    }

    /// Writes so much that no replica keeps the log of it, and waits until these nodes have purged theirs.
    pub async fn outgrow_log(&self, nodes: &[u64]) {
        let before = self.group(self.leader().await).map_or(0, |group| group.status_now().last_index);
        for number in 0..100 {
            self.put_somewhere(&format!("filler{}", number % 7), &[b'f'; 400]).await;
        }
        eventually("the log is purged", || async {
            let purged = |id: &u64| self.group(*id).is_some_and(|g| g.status_now().purged_index > before);
            nodes.iter().all(purged)
        })
        .await;
    }

    /// Waits until the members have applied the same index, and compares their trees.
    pub async fn wait_equal(&self, nodes: &[u64]) {
        eventually("the replicas are equal", || async {
            let groups: Vec<Group> = nodes.iter().filter_map(|id| self.group(*id)).collect();
            let digests: Vec<_> = groups.iter().flat_map(Group::digest).collect();
            // Sample after the digests, so that the index at which the replicas meet is always compared.
            groups.iter().for_each(|group| self.network.audit.sample(group));
            nodes.iter().for_each(|id| self.check_records(*id));
            digests.len() == nodes.len() && digests.windows(2).all(|pair| pair[0].0 == pair[1].0)
                || !self.network.audit.violations().is_empty()
        })
        .await;
    }

    /// Waits until these members have applied the same index, and have it in a durable checkpoint.
    pub async fn wait_checkpointed(&self, nodes: &[u64]) {
        self.wait_equal(nodes).await;
        eventually("everything is in a durable checkpoint", || async {
            nodes.iter().all(|id| self.group(*id).is_some_and(|group| group.is_checkpointed()))
        })
        .await;
    }

    /// Waits until the running nodes have run the ticks of this much time.
    pub async fn tick_for(&self, time: Duration) {
        let stores: Vec<Store> = self.ids().into_iter().filter_map(|id| self.store(id)).collect();
        test_node::tick_for(&stores, time).await;
    }

    /// Waits until the members have nothing left to write or to send.
    pub async fn wait_idle(&self, nodes: &[u64]) {
        for id in self.running() {
            let engine = self.store(id).expect("it runs").0.engine.clone();
            eventually("the newest format", || async { engine.format() == disk_format::FORMAT_VERSION })
                .await;
        }
        self.wait_checkpointed(nodes).await;
        eventually("the replicas are idle", || async {
            nodes.iter().all(|id| self.group(*id).is_some_and(|group| group.is_quiescent()))
        })
        .await;
    }

    /// Makes all state durable that a node has written.
    pub async fn flush_state(&self, id: u64) {
        let engine = self.store(id).expect("it runs").0.engine.clone();
        engine.flush_state(engine.write_state(Vec::new()).await.expect("a mark")).await.expect("a flush");
    }

    /// Lets a node move on to the newest data format.
    pub async fn switch_format(&self, id: u64) {
        let store = self.store(id).expect("it runs");
        store.tombstone(v1::TombstoneRequest { epoch: 0, node_id: ABSENT }).await.expect("a tombstone");
        eventually("the newest format", || async { store.0.engine.format() == disk_format::FORMAT_VERSION })
            .await;
    }

    /// Changes state behind the back of the replica. RocksDB's checksums cannot see that.
    pub async fn damage(&self, id: u64, ops: Vec<WriteOp>) {
        self.is_damaged.store(true, Ordering::SeqCst);
        let engine = self.store(id).expect("it runs").0.engine.clone();
        engine.flush_state(engine.write_state(ops).await.expect("a write")).await.expect("a flush");
    }

    /// Checks that no scrub or comparison has found a difference, unless a script has changed records.
    fn check_records(&self, id: u64) {
        let mismatches = self.store(id).map_or(0, |store| store.0.metrics.record_mismatches.get());
        let (integrity, detail, _) = self.group(id).map(|group| group.integrity()).unwrap_or_default();
        let is_doubted = matches!(integrity, v1::Integrity::Damaged | v1::Integrity::Disputed);
        if (mismatches > 0 || is_doubted) && !self.is_damaged.load(Ordering::SeqCst) {
            self.network.audit.violation(format!("n{id} has other records than it should: {detail}"));
        }
    }

    /// The epochs under which a node has records of the group.
    pub fn epochs(&self, id: u64) -> Vec<u64> {
        let Some(store) = self.store(id) else { return Vec::new() };
        let (from, to) = disk_format::group_state_range(GROUP);
        let epoch = |key: &[u8]| disk_format::decode_state_key(key).map(|(_, epoch, _)| epoch);
        let found = [Family::State1, Family::State].into_iter().flat_map(|family| {
            let records = store.0.engine.scan(family, &from, &to);
            records.filter_map(|record| epoch(&record.ok()?.0)).filter(|epoch| *epoch > 0)
        });
        let mut epochs: Vec<u64> = found.collect();
        epochs.dedup();
        epochs
    }

    async fn check_age(&self, id: u64, group: &Group) {
        let asked = clock::now();
        let read = |group: &Group, reply| {
            let frame = get_frame("key", Consistency::Stale, WAIT_TIMEOUT, reply);
            if self.setup.reads_wake { group.read(frame) } else { group.read_without_waking(frame) }
        };
        if let Ok(answer) = self.ask(id, read).await
            && let Some(lag_ms) = answer.lag_ms
        {
            self.network.audit.stale_read(group, asked, answer.index, lag_ms);
        }
    }

    /// Checks all replicas regularly, until it is aborted.
    pub async fn watch(self: Arc<Self>) {
        loop {
            for id in self.running() {
                self.check_records(id);
                if let Some(group) = self.group(id) {
                    self.network.audit.sample(&group);
                    self.check_age(id, &group).await;
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}
