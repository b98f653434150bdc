//! A node inside a test process: a real store, engine and transport. The store's tests and the simulation build their
//! clusters from it.

use super::roll_call::RollCallOptions;
use super::{Store, StoreOptions, identity, records};
use crate::group::metrics::ReplicaMetrics;
use crate::group::{Group, GroupOptions};
use dtkv_checker::leftover::fail_unless_gone;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, Lane};
use dtkv_node_engine::{Engine, EngineError, EngineMetrics, EngineOptions};
use dtkv_node_net::transport::{
    AddressBook, EarlyPort, Identity, Transport, TransportMetrics, TransportOptions,
};
use prometheus::Registry;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

type StartError = Box<dyn Error + Send + Sync>;

/// The options in which tests differ.
#[derive(Clone)]
pub struct NodeOptions {
    pub group: GroupOptions,
    /// A peer that is silent for this long is lost.
    pub silence_max: Duration,
    /// When a disk counts as stalled.
    pub disk_stall: Option<Duration>,
    /// Stands in for the size of the real disk.
    pub disk_probe: Option<dtkv_node_engine::DiskProbe>,
    /// How soon a checkpoint is durable.
    pub state_flush_interval: Duration,
    /// Groups prefer to be led by nodes with a higher priority.
    pub leader_priority: u32,
    /// A lane has stalled after this many pings.
    pub silent_pings_max: u32,
}

/// For tests that drop no pings, so that only a busy machine delays them.
pub const LENIENT_PINGS_MAX: u32 = 100;

/// An address for a node. It has a loopback IP of its own, so that no other test takes its port while it is down.
pub fn new_address(id: u64) -> v1::NodeAddress {
    let a = rand::random_range(1..255);
    let b = rand::random_range(0..255);
    let address = format!("127.{a}.{b}.{id}:{}", rand::random_range(21_000..31_000));
    v1::NodeAddress { node_id: id, client_address: address.clone(), peer_address: address }
}

/// A transport that accepts connections.
pub struct Server {
    transport: Transport,
    task: JoinHandle<()>,
}

impl Server {
    fn start(transport: Transport, port: EarlyPort) -> Server {
        Server { transport, task: tokio::spawn(async move { drop(port.serve().await) }) }
    }

    /// Starts only the transport of a node: peers can connect, but no replica answers.
    pub async fn without_store(address: &v1::NodeAddress, directory: &Path, options: &NodeOptions) -> Server {
        let parts = Parts::open(address, directory, options).await.expect("the node opens");
        Server::start(parts.transport, parts.port)
    }

    /// Closes all connections and the port.
    pub async fn stop(self) {
        self.transport.shutdown().await;
        self.task.abort();
        let _ = self.task.await;
    }
}

/// A running node.
pub struct TestNode {
    pub store: Store,
    pub server: Server,
}

impl TestNode {
    /// Starts a node on the data in `directory`. `before_serving` runs before the node accepts connections.
    pub async fn start(
        address: &v1::NodeAddress,
        directory: &Path,
        options: &NodeOptions,
        before_serving: impl FnOnce(&Store) -> Result<(), String>,
    ) -> Result<TestNode, StartError> {
        let Parts { engine, identity, transport, port } = Parts::open(address, directory, options).await?;
        let options = StoreOptions {
            group: options.group.clone(),
            tick_interval: Duration::from_millis(10),
            roll_call: RollCallOptions {
                interval: Duration::from_millis(options.group.heartbeat_interval_ms),
                silence_max: options.silence_max,
            },
            leader_priority: options.leader_priority,
            durability: "fsync",
            memory: options.group.memory.clone(),
            address: address.clone(),
        };
        let metrics = ReplicaMetrics::register(&Registry::new())?;
        let store = Store::open(options, identity, engine, transport.clone(), metrics).await?;
        before_serving(&store)?;
        Ok(TestNode { store, server: Server::start(transport, port) })
    }

    /// Stops the node without handing over leadership.
    pub async fn stop(self) {
        self.server.stop().await;
        self.store.shutdown(Duration::ZERO).await;
    }
}

/// What a store runs on.
struct Parts {
    engine: Engine,
    identity: identity::NodeIdentity,
    transport: Transport,
    port: EarlyPort,
}

impl Parts {
    async fn open(
        address: &v1::NodeAddress,
        directory: &Path,
        options: &NodeOptions,
    ) -> Result<Parts, StartError> {
        // The server of a node that has just stopped may hold the port for a moment longer.
        let listener = eventually("the port is free", || TcpListener::bind(&address.peer_address)).await;
        let engine = open_engine(directory, options).await?;
        let identity = identity::load(&engine, NodeId(address.node_id)).await?;
        let transport = Transport::new(
            Identity {
                cluster_id: identity.cluster_id.clone(),
                node: identity.node_id,
                incarnation: identity.incarnation.clone(),
                peer_address: address.peer_address.clone(),
                client_address: address.client_address.clone(),
            },
            TransportOptions {
                ping_interval: Duration::from_millis(200),
                silent_pings_max: options.silent_pings_max,
                reconnect_delay_max: Duration::from_millis(50),
                ..TransportOptions::default()
            },
            AddressBook::new(records::addresses(&engine)?),
            TransportMetrics::register(&Registry::new()),
        );
        let port = transport.answer_probes(listener);
        Ok(Parts { engine, identity, transport, port })
    }
}

/// Opens an engine. Tasks of a node that has just stopped may hold the directory's lock for a moment longer.
async fn open_engine(directory: &Path, options: &NodeOptions) -> Result<Engine, EngineError> {
    eventually("the data directory is unlocked", || async {
        let options = EngineOptions {
            disk_stall: options.disk_stall,
            disk_probe: options.disk_probe.clone().unwrap_or_else(|| Arc::new(dtkv_node_engine::disk_size)),
            state_flush_interval: options.state_flush_interval,
            fail_stop: Arc::new(fail_unless_gone(directory)),
            ..EngineOptions::new(directory)
        };
        let open = move || Engine::open(options, EngineMetrics::register(&Registry::new()));
        match dtkv_host::thread::spawn_blocking(open).await.expect("a thread") {
            Err(locked @ EngineError::Locked { .. }) => Err(locked),
            opened => Ok(opened),
        }
    })
    .await
}

/// Makes the stores members of cluster "c", which has these nodes, and waits until they reach each other.
pub async fn join(stores: &[Store], nodes: Vec<v1::NodeAddress>) {
    for store in stores {
        let request = v1::JoinClusterRequest { epoch: 0, cluster_id: "c".into(), nodes: nodes.clone() };
        store.join_cluster(request).await.expect("a new node joins");
    }
    wait_connected(stores).await;
}

/// Waits until every store reaches every other. A link that dialed a peer too early refuses calls until its next
/// attempt.
pub async fn wait_connected(stores: &[Store]) {
    for from in stores {
        for to in stores.iter().map(Store::node_id).filter(|to| *to != from.node_id()) {
            for lane in [Lane::Control, Lane::Append] {
                let ping = pb::Message { body: Some(Body::Ping(0)), ..pb::Message::default() };
                let call = || from.0.transport.call_within(WAIT_TIMEOUT, to, lane, ping.clone());
                eventually(&format!("{} reaches {to}", from.node_id()), call).await;
            }
        }
    }
}

/// Waits until each store has run the ticks of this much time, for checks that something does not happen. A sleep could
/// end before a node on a busy machine has had any opportunity to act.
pub async fn tick_for(stores: &[Store], time: Duration) {
    let ticked = |store: &Store| *store.0.ticked.lock();
    let ends: Vec<Duration> = stores.iter().map(|store| ticked(store) + time).collect();
    for (store, end) in stores.iter().zip(ends) {
        eventually(&format!("{} ticks", store.node_id()), || async { ticked(store) >= end }).await;
    }
}

/// Whether this replica leads, and a quorum confirms it.
pub async fn is_confirmed_leader(group: &Group) -> bool {
    group.is_leader() && group.status(true).await.is_ok_and(|status| status.confirmed)
}
