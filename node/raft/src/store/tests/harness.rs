//! Several nodes in one process, each with its own directory and ports, and short timeouts.

use crate::group::propose::WriteFrame;
use crate::group::read::ReadFrame;
use crate::group::reply::{FrameResult, Reply};
use crate::group::{Group, GroupOptions};
use crate::store::test_node::{self, LENIENT_PINGS_MAX, NodeOptions, Server, TestNode};
use crate::store::{Store, identity};
use bytes::Bytes;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::packed::delivery::{DeliveryKind, deliveries};
use dtkv_contract::packed::{self, Kind, Op, PackedNode, PackedResult};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_base::planted::Plot;
use dtkv_node_engine::DiskProbe;
use dtkv_node_machine::watch::{Outbox, OutboxOptions, WatchRequest};
use dtkv_node_net::transport::Transport;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tempfile::TempDir;

/// Runs a test whose threads all see the mistakes that it plants.
pub fn run(test: impl Future<Output = ()>) {
    let plot = Plot::here();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2).enable_all().on_thread_start(move || plot.enter());
    builder.build().unwrap().block_on(test);
}

/// Options for the groups of a test.
#[derive(Clone)]
pub struct Options {
    group: GroupOptions,
    priorities: BTreeMap<u64, u32>,
    state_flush_interval: Duration,
    disks: BTreeMap<u64, DiskProbe>,
}

impl Default for Options {
    fn default() -> Options {
        Options::of(GroupOptions {
            election_timeout_min_ms: 400,
            election_timeout_max_ms: 800,
            heartbeat_interval_ms: 100,
            park_after: None,
            ..GroupOptions::default()
        })
    }
}

impl Options {
    fn of(group: GroupOptions) -> Options {
        let small_checkpoint_interval = group.checkpoint_interval;
        let group = GroupOptions { small_checkpoint_interval, ..group };
        Options {
            group,
            priorities: BTreeMap::new(),
            disks: BTreeMap::new(),
            state_flush_interval: Duration::from_millis(100),
        }
    }

    /// Gives nodes 1, 2 and so on these leader priorities, and lets them balance their leaders soon.
    pub fn with_priorities(self, priorities: &[u32]) -> Options {
        let group = GroupOptions { heartbeat_interval_ms: 20, ..self.group };
        Options { group, priorities: (1..).zip(priorities.iter().copied()).collect(), ..self }
    }

    /// Lets a test choose the size of the disk of a node.
    pub fn with_disk(mut self, node: u64, probe: DiskProbe) -> Options {
        self.disks.insert(node, probe);
        self
    }

    fn node(&self, id: u64) -> NodeOptions {
        NodeOptions {
            leader_priority: self.priorities.get(&id).copied().unwrap_or(1),
            group: self.group.clone(),
            // A killed node refuses connections, so it is lost at once. Silence only means that the machine is busy.
            silence_max: WAIT_TIMEOUT,
            disk_stall: None,
            disk_probe: self.disks.get(&id).cloned(),
            state_flush_interval: self.state_flush_interval,
            silent_pings_max: LENIENT_PINGS_MAX,
        }
    }

    /// Frequent checkpoints and a short log.
    pub fn small_log() -> Options {
        let group = GroupOptions {
            checkpoint_log_bytes: 64 << 10,
            checkpoint_interval: Duration::from_millis(100),
            log_bytes_max: 128 << 10,
            log_tail_bytes: 32 << 10,
            ..Options::default().group
        };
        Options::of(group)
    }

    /// Frequent checkpoints, with log kept after them.
    pub fn keeps_a_tail() -> Options {
        let group =
            GroupOptions { checkpoint_interval: Duration::from_millis(100), ..Options::default().group };
        Options::of(group)
    }

    /// Checkpoints only when something needs one.
    pub fn no_checkpoints() -> Options {
        Options::of(GroupOptions {
            checkpoint_interval: Duration::from_secs(3_600),
            ..Options::default().group
        })
    }

    /// Checkpoints become durable only when something waits for that.
    pub fn no_state_flushes() -> Options {
        Options::default().and_no_state_flushes()
    }

    pub fn and_no_state_flushes(self) -> Options {
        Options { state_flush_interval: Duration::from_secs(3_600), ..self }
    }

    /// Elections only on request.
    pub fn no_elections() -> Options {
        let group = GroupOptions {
            election_timeout_min_ms: 30_000,
            election_timeout_max_ms: 60_000,
            ..Options::default().group
        };
        Options::of(group)
    }

    /// A disk may take a minute before it counts as hanging.
    pub fn no_stalls() -> Options {
        Options::of(GroupOptions { election_timeout_max_ms: 60_000, ..Options::default().group })
    }

    /// The loops that run at every roll call do not come round during a test.
    pub fn no_roll_calls() -> Options {
        Options::default().and_no_roll_calls()
    }

    pub fn and_no_roll_calls(self) -> Options {
        Options::of(GroupOptions { heartbeat_interval_ms: 3_600_000, ..self.group })
    }

    /// Parks groups soon.
    pub fn parking() -> Options {
        Options::default().and_parking()
    }

    pub fn and_parking(self) -> Options {
        let group = GroupOptions {
            checkpoint_interval: Duration::from_millis(100),
            park_after: Some(Duration::from_millis(500)),
            ..self.group
        };
        Options { group, ..self }
    }
}

/// Some nodes that know each other.
pub struct Cluster {
    options: Options,
    dirs: BTreeMap<u64, TempDir>,
    addresses: BTreeMap<u64, v1::NodeAddress>,
    nodes: BTreeMap<u64, TestNode>,
    deaf: Vec<Server>,
}

/// Repeats a request like a client does, while the group is not ready for it and it has had no effect.
async fn when_ready<T, F: Future<Output = Result<T, Failure>>>(
    request: impl Fn() -> F,
) -> Result<T, Failure> {
    eventually("the group is ready for a request", || async {
        match request().await {
            Err(failure) if failure.reason == Reason::GroupNotReady && !failure.outcome_unknown => {
                Err(failure)
            }
            result => Ok(result),
        }
    })
    .await
}

pub fn pack(op: Op<'_>) -> Bytes {
    let mut ops = Vec::new();
    op.pack(&mut ops);
    ops.into()
}

impl Cluster {
    /// Starts nodes 1 to `count` as members of cluster "c", and waits until they reach each other.
    pub async fn start(count: u64, options: Options) -> Cluster {
        let mut cluster = Cluster {
            options,
            dirs: (1..=count).map(|id| (id, TempDir::new().unwrap())).collect(),
            addresses: (1..=count).map(|id| (id, test_node::new_address(id))).collect(),
            nodes: BTreeMap::new(),
            deaf: Vec::new(),
        };
        for id in 1..=count {
            cluster.start_node(id).await;
        }
        test_node::join(&cluster.stores(), cluster.addresses.values().cloned().collect()).await;
        cluster
    }

    /// Starts a node on its directory, without waiting for its connections.
    pub async fn start_node(&mut self, id: u64) {
        let options = self.options.node(id);
        let node = TestNode::start(&self.addresses[&id], self.dirs[&id].path(), &options, |_| Ok(())).await;
        self.nodes.insert(id, node.unwrap());
    }

    fn stores(&self) -> Vec<Store> {
        self.nodes.values().map(|node| node.store.clone()).collect()
    }

    /// Keeps the nodes from evening out their leaders, as an operator does.
    pub async fn disable_balancing(&self) {
        for store in self.stores() {
            store.check_epoch(1).await.unwrap();
        }
    }

    /// Stops a node without a handover.
    pub async fn kill(&mut self, id: u64) {
        let node = self.nodes.remove(&id).unwrap();
        let engine = node.store.0.engine.clone();
        node.stop().await;
        engine.shutdown();
    }

    /// Changes the data format that the directory of a killed node names.
    pub fn set_format(&self, id: u64, format: u32) {
        std::fs::write(self.dirs[&id].path().join("FORMAT"), format!("dtkv data format {format}\n")).unwrap();
    }

    /// Flips a bit where the tables of a node's database have this text.
    pub fn flip_bit(&self, id: u64, database: &str, text: &str) {
        dtkv_node_engine::crash::flip_bit(self.dirs[&id].path(), database, text.as_bytes());
    }

    /// Sets the memory of the replicas that start from now on; 0: no limit.
    pub fn set_memory_limit(&mut self, bytes: u64) {
        self.options.group.memory = Arc::new(MemoryMonitor::of_data_alone(bytes));
    }

    /// Starts a killed node again, and waits until all running nodes reach each other.
    pub async fn revive(&mut self, id: u64) {
        self.start_node(id).await;
        test_node::wait_connected(&self.stores()).await;
    }

    /// Starts only the transport of a killed node: it is connected, but no replica answers.
    pub async fn revive_deaf(&mut self, id: u64) {
        let options = self.options.node(id);
        self.deaf.push(Server::without_store(&self.addresses[&id], self.dirs[&id].path(), &options).await);
    }

    pub fn transport(&self, id: u64) -> &Transport {
        &self.store(id).0.transport
    }

    /// Kills a node and starts it again.
    pub async fn restart(&mut self, id: u64) {
        self.kill(id).await;
        self.revive(id).await;
    }

    /// Stops everything.
    pub async fn stop(mut self) {
        for server in std::mem::take(&mut self.deaf) {
            server.stop().await;
        }
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.kill(id).await;
        }
    }

    pub fn store(&self, id: u64) -> &Store {
        &self.nodes[&id].store
    }

    /// The highest operator epoch on the disk of a node.
    pub async fn epoch_on_disk(&self, id: u64) -> u64 {
        identity::load(&self.store(id).0.engine, NodeId(id)).await.unwrap().operator_epoch
    }

    pub fn address(&self, id: u64) -> v1::NodeAddress {
        self.addresses[&id].clone()
    }

    /// The request that creates a group.
    pub fn bootstrap_request(&self, group: u32, members: &[u64], layout: &str) -> v1::BootstrapRequest {
        v1::BootstrapRequest {
            epoch: self.store(members[0]).identity().operator_epoch,
            cluster_id: "c".into(),
            group_id: group,
            members: members.to_vec(),
            layout_hash: layout.into(),
            preferred_leader: members[0],
        }
    }

    /// Creates a group on its members.
    pub async fn bootstrap(&self, group: u32, members: &[u64]) {
        for node in members.iter().rev() {
            self.store(*node).bootstrap(self.bootstrap_request(group, members, "layout")).await.unwrap();
        }
    }

    /// The leader, as soon as a quorum confirms it.
    pub async fn leader(&self, group: u32) -> u64 {
        eventually(&format!("g{group} has a leader"), || async {
            let mut others = Vec::new();
            for (id, node) in &self.nodes {
                let Ok(replica) = node.store.group(GroupId(group)) else { continue };
                if test_node::is_confirmed_leader(&replica).await {
                    return Ok(*id);
                }
                others.push(replica.status_now());
            }
            Err(others)
        })
        .await
    }

    /// Makes this node the leader of group 1.
    pub async fn lead(&self, to: u64) {
        eventually("leadership is handed over", || async {
            let leader = self.leader(1).await;
            let epoch = self.store(leader).identity().operator_epoch;
            let request = v1::TransferLeaderRequest { group_id: 1, to, epoch, ..Default::default() };
            leader == to || self.store(leader).transfer_leader(request).await.is_ok()
        })
        .await;
    }

    pub fn status(&self, node: u64, group: u32) -> v1::GroupStatus {
        self.store(node).group(GroupId(group)).unwrap().status_now()
    }

    /// How many snapshots a node has received and installed.
    pub fn snapshots_installed(&self, node: u64) -> u64 {
        self.store(node).0.metrics.snapshots_installed.get()
    }

    /// Proposes one operation.
    pub async fn write(&self, node: u64, group: u32, op: Op<'_>) -> Result<FrameResult, Failure> {
        self.frame(node, group, pack(op).into(), 1).await
    }

    /// Proposes packed operations, as soon as the group is ready for them.
    pub async fn frame(
        &self,
        node: u64,
        group: u32,
        ops: Vec<u8>,
        count: u32,
    ) -> Result<FrameResult, Failure> {
        let ops = Bytes::from(ops);
        when_ready(|| {
            let ops = ops.clone();
            let deadline = clock::now() + WAIT_TIMEOUT;
            self.ask(node, group, move |replica, reply| {
                replica.propose(WriteFrame { ops, count, deadline, reply })
            })
        })
        .await
    }

    /// One attempt to put a value in group 1, for tests that expect it to fail.
    pub async fn try_put(&self, node: u64, key: &str, value: &str) -> Result<FrameResult, Failure> {
        let ops = pack(Op::new(Kind::Put, key.as_bytes(), value.as_bytes()));
        let deadline = clock::now() + Duration::from_secs(1);
        self.ask(node, 1, |replica, reply| replica.propose(WriteFrame { ops, count: 1, deadline, reply }))
            .await
    }

    /// One attempt to read a key.
    pub async fn try_get(
        &self,
        node: u64,
        group: u32,
        key: &str,
        consistency: Consistency,
    ) -> Result<FrameResult, Failure> {
        let ops = pack(Op::new(Kind::Get, key.as_bytes(), b""));
        let deadline = clock::now() + WAIT_TIMEOUT;
        let read =
            |replica: &Group, reply| replica.read(ReadFrame { ops, count: 1, consistency, deadline, reply });
        self.ask(node, group, read).await
    }

    async fn ask(
        &self,
        node: u64,
        group: u32,
        send: impl FnOnce(&Group, Reply),
    ) -> Result<FrameResult, Failure> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        send(&self.store(node).group(GroupId(group))?, Box::new(move |result| drop(sender.send(result))));
        receiver.await.expect("every frame gets a reply")
    }

    /// Writes 600 entries of 4 KiB to group 1.
    pub async fn write_much(&self, leader: u64) {
        let value = "x".repeat(4096);
        for i in 0..600 {
            self.put(leader, 1, &format!("k{}", i % 300), &value).await.unwrap();
        }
    }

    /// Waits until a node has purged most of what [`Cluster::write_much`] wrote.
    pub async fn wait_purged(&self, node: u64) {
        eventually("the log is purged", || async { self.status(node, 1).purged_index > 400 }).await;
    }

    pub async fn put(&self, node: u64, group: u32, key: &str, value: &str) -> Result<Code, Failure> {
        let answer = self.write(node, group, Op::new(Kind::Put, key.as_bytes(), value.as_bytes())).await?;
        match packed::results(&answer.results).next(Kind::Put) {
            Ok(PackedResult::Code(code)) => Ok(code),
            other => panic!("{other:?}"),
        }
    }

    /// Reads one tree node and passes its value to `read_node`; None if it does not exist.
    pub async fn read_node<T>(
        &self,
        (node, group, key): (u64, u32, &str),
        consistency: Consistency,
        read_node: impl FnOnce(PackedNode<'_>) -> T,
    ) -> Result<Option<T>, Failure> {
        let answer = when_ready(|| self.try_get(node, group, key, consistency)).await?;
        match packed::results(&answer.results).next(Kind::Get) {
            Ok(PackedResult::Node(node)) => Ok(Some(read_node(node))),
            Ok(PackedResult::Code(Code::NotFound)) => Ok(None),
            other => panic!("{other:?}"),
        }
    }

    pub async fn get(
        &self,
        node: u64,
        group: u32,
        key: &str,
        consistency: Consistency,
    ) -> Result<Option<String>, Failure> {
        self.read_node((node, group, key), consistency, |node| {
            String::from_utf8(node.value.to_vec()).unwrap()
        })
        .await
    }

    /// Waits until the trees of these replicas are equal at one index.
    pub async fn wait_equal(&self, group: u32, nodes: &[u64]) {
        eventually("the replicas are equal", || async {
            let mut digests = Vec::new();
            for node in nodes {
                let request = v1::TreeDigestRequest { group_id: group };
                digests.push(self.store(*node).tree_digest(request).await);
            }
            let are_equal = digests.iter().all(|digest| digest.is_ok() && *digest == digests[0]);
            if are_equal { Ok(()) } else { Err(digests) }
        })
        .await;
    }

    /// Waits until all nodes have run the ticks of this much time.
    pub async fn tick_for(&self, time: Duration) {
        test_node::tick_for(&self.stores(), time).await;
    }

    /// Waits until these replicas are parked.
    pub async fn wait_parked(&self, group: u32, nodes: &[u64]) {
        eventually("the replicas are parked", || async {
            nodes.iter().all(|node| self.status(*node, group).parked)
        })
        .await;
    }
}

/// A watch stream without a network.
pub struct Watches {
    outbox: Arc<Outbox>,
    acknowledged: u64,
    /// The applied index in the latest registration.
    pub created_index: u64,
    pub states: Vec<(DeliveryKind, u64)>,
    pub events: usize,
    pub ended: Vec<v1::WatchEnded>,
}

impl Watches {
    pub fn new() -> Watches {
        let outbox = Outbox::new(OutboxOptions {
            window_bytes: 1 << 20,
            queue_bytes_max: 1 << 20,
            watches_max: 100,
            progress_interval: Duration::from_secs(3),
        });
        let states = Vec::new();
        let ended = Vec::new();
        Watches { outbox, acknowledged: 0, created_index: 0, states, events: 0, ended }
    }

    pub fn add(&mut self, group: &Group, id: u32, key: &str, mode: v1::WatchMode) {
        let key = Arc::from(key.as_bytes());
        let kinds = Vec::new();
        let request =
            WatchRequest { id, key, mode, index: None, keys_only: true, kinds, generation: 0, hold: None };
        group.watch(request, &self.outbox).unwrap();
    }

    /// Takes all deliveries so far.
    pub fn take(&mut self) {
        let waker = futures::task::noop_waker();
        while let Poll::Ready(Some(response)) = self.outbox.poll(&Context::from_waker(&waker)) {
            self.acknowledged += u64::from(response.bytes);
            self.outbox.acknowledge(self.acknowledged);
            self.created_index = response.created.last().map_or(self.created_index, |created| created.index);
            for delivery in deliveries(&response.deliveries) {
                let (_, delivery) = delivery.unwrap();
                if delivery.kind.is_state() {
                    self.states.push((delivery.kind, delivery.index))
                } else {
                    self.events += 1;
                }
            }
            self.ended.extend(response.ended);
        }
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.outbox.close();
    }
}
