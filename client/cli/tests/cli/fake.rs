//! A fake node with the groups 1 and 2 in memory, without Raft. A single one is a complete cluster.

mod admin;
mod kv;
#[path = "../../../tests/library/fake/owners.rs"]
mod owners;
mod tree;

use dtkv_client::v1::admin_server::AdminServer;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::kv_server::KvServer;
use dtkv_client::v1::{ExternalAddress, Failure, IdentityResponse, Integrity, NodeAddress, NodeStatus};
use parking_lot::Mutex;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tonic::Status;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tree::Tree;

pub const CLUSTER_ID: &str = "cluster-of-tests";

#[derive(Default)]
struct State {
    id: u64,
    address: String,
    /// The other nodes of the cluster. They are members of every group unless they have a tombstone.
    others: Mutex<Vec<NodeStatus>>,
    /// What `Identity` returns, apart from id and address.
    identity: Mutex<IdentityResponse>,
    /// Number of next digests for an index that no other replica has.
    lone_digests: AtomicUsize,
    /// Of every replica. A repair makes disputed ones sound, and leaves damaged ones as they are.
    integrity: Mutex<Integrity>,
    /// States that were set aside, by name.
    set_aside: Mutex<BTreeMap<String, String>>,
    trees: Mutex<BTreeMap<u32, Tree>>,
    /// If set, the answer to every write.
    failure: Mutex<Option<Failure>>,
    external: Mutex<Vec<ExternalAddress>>,
    /// Calls that change the cluster, as text.
    calls: Mutex<Vec<String>>,
    /// Number of frames with a scope.
    numbered: AtomicUsize,
}

impl State {
    fn own_address(&self) -> NodeAddress {
        NodeAddress {
            node_id: self.id,
            client_address: self.address.clone(),
            peer_address: "127.0.0.1:1".into(),
        }
    }

    fn with_tree<T>(&self, group: u32, work: impl FnOnce(&mut Tree) -> T) -> Result<T, Failure> {
        let mut trees = self.trees.lock();
        let tree = trees.get_mut(&group).ok_or_else(|| failure(Reason::GroupNotFound, false))?;
        Ok(work(tree))
    }

    fn note(&self, call: String) {
        self.calls.lock().push(call);
    }
}

pub fn failure(reason: Reason, outcome_unknown: bool) -> Failure {
    let message = format!("the fake answers {}", reason.as_str_name());
    Failure { reason: reason.into(), message, outcome_unknown, ..Failure::default() }
}

fn status(failure: &Failure) -> Status {
    let code = if failure.reason() == Reason::Timeout {
        tonic::Code::DeadlineExceeded
    } else {
        tonic::Code::FailedPrecondition
    };
    Status::with_details(code, failure.message.clone(), failure.encode_to_vec().into())
}

/// A running fake node; it stops when this value is dropped.
pub struct Fake {
    state: Arc<State>,
    _runtime: tokio::runtime::Runtime,
}

impl Fake {
    /// Starts a cluster of one node.
    pub fn start() -> Fake {
        Fake::start_as(1)
    }

    /// Starts the node with this id. n1 leads every group.
    pub fn start_as(id: u64) -> Fake {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let incoming = {
            let _guard = runtime.enter();
            TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap()
        };
        let address = incoming.local_addr().unwrap().to_string();
        let trees = [(1, Tree::default()), (2, Tree::default())].into();
        let state = Arc::new(State { id, address, trees: Mutex::new(trees), ..State::default() });
        let server = Server::builder()
            .add_service(KvServer::new(kv::Service(state.clone())))
            .add_service(AdminServer::new(admin::Service(state.clone())));
        runtime.spawn(server.serve_with_incoming(incoming));
        Fake { state, _runtime: runtime }
    }

    pub fn address(&self) -> &str {
        &self.state.address
    }

    /// Adds another node, which need not exist, to those that this node knows.
    pub fn knows(&self, node_id: u64, address: &str, tombstone: bool) {
        let address = NodeAddress { node_id, client_address: address.into(), ..NodeAddress::default() };
        let status = NodeStatus { address: Some(address), tombstone, ..NodeStatus::default() };
        self.state.others.lock().push(status);
    }

    /// Changes what `Identity` returns.
    pub fn identity(&self, change: impl FnOnce(&mut IdentityResponse)) {
        change(&mut self.state.identity.lock());
    }

    /// Computes the next digests for an index that no other replica has.
    pub fn digest_alone(&self, times: usize) {
        self.state.lone_digests.store(times, Ordering::Relaxed);
    }

    pub fn set_integrity(&self, integrity: Integrity) {
        *self.state.integrity.lock() = integrity;
    }

    pub fn set_aside(&self, name: &str, lines: &str) {
        self.state.set_aside.lock().insert(name.into(), lines.into());
    }

    /// Answers every write with this failure from now on.
    pub fn fail_writes(&self, failure: Failure) {
        *self.state.failure.lock() = Some(failure);
    }

    /// Reads or changes the temporary nodes and locks of group 1.
    pub fn owners<T>(&self, work: impl FnOnce(&mut owners::Owners) -> T) -> T {
        self.state.with_tree(1, |tree| work(&mut tree.owners)).unwrap()
    }

    /// Number of frames with numbered writes.
    pub fn numbered(&self) -> usize {
        self.state.numbered.load(Ordering::Relaxed)
    }

    /// The calls that changed the cluster.
    pub fn calls(&self) -> Vec<String> {
        self.state.calls.lock().clone()
    }
}
