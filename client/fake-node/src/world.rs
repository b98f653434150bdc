//! The state that the nodes of a cluster share, and how operations change it.

use crate::FakeNode;
use crate::owners::Owners;
use crate::sessions::{Sessions, Verdict};
use crate::tree::Tree;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::txn::{Txn, TxnResult};
use dtkv_contract::packed::{self, Kind, Op};
use dtkv_contract::v1::{Code, Failure, Keyspace, NodeAddress};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Group, index, key and value of a put.
type Logged = (u32, u64, Vec<u8>, Vec<u8>);

/// A cluster: addresses, leaders and data.
#[derive(Default)]
pub struct World {
    pub addresses: Mutex<BTreeMap<u64, SocketAddr>>,
    pub tombstones: Mutex<BTreeSet<u64>>,
    pub cluster_ids: Mutex<BTreeMap<u64, String>>,
    /// A previous cluster whose clients are accepted.
    pub predecessor: Mutex<Option<String>>,
    pub members: Mutex<BTreeMap<u32, Vec<u64>>>,
    /// Group and node of each learner. One with a replica has caught up, and can be promoted.
    pub learners: Mutex<BTreeSet<(u32, u64)>>,
    /// Group and node of each replica.
    pub bootstrapped: Mutex<BTreeSet<(u32, u64)>>,
    pub leaders: Mutex<BTreeMap<u32, u64>>,
    /// The leaders that nodes name in their listings, where a test wants them to differ from `leaders`.
    pub reported_leaders: Mutex<BTreeMap<u32, u64>>,
    pub keyspaces: Mutex<Vec<Keyspace>>,
    /// Number of calls of `GetKeyspace`.
    pub lookups: AtomicU64,
    pub sessions: Mutex<Sessions>,
    pub owners: Mutex<Owners>,
    /// How often each key was put.
    pub puts: Mutex<BTreeMap<Vec<u8>, usize>>,
    /// Every put, for watches.
    pub(crate) log: Mutex<Vec<Logged>>,
    /// Locked before everything else.
    trees: Mutex<BTreeMap<u32, Tree>>,
    elections: AtomicU64,
}

impl World {
    /// A cluster whose groups are all led by the first node.
    pub fn start(nodes: u64, groups: u32) -> (Arc<World>, Vec<FakeNode>) {
        let world = Arc::new(World::default());
        let started: Vec<FakeNode> = (1..=nodes).map(|id| FakeNode::start(id, &world, 0)).collect();
        for group in 1..=groups {
            world.leaders.lock().insert(group, 1);
            world.members.lock().insert(group, (1..=nodes).collect());
            world.bootstrapped.lock().extend((1..=nodes).map(|node| (group, node)));
        }
        (world, started)
    }

    /// Like [`World::start`], on the in-memory [`network`](crate::network) and in simulated time.
    pub fn simulate(nodes: u64, groups: u32) -> (Arc<World>, Vec<FakeNode>) {
        crate::network::simulate();
        World::start(nodes, groups)
    }

    /// Makes a node a member of every group. Nothing needs to listen at its address.
    pub fn add_member(&self, node: u64, address: &str) {
        self.addresses.lock().insert(node, address.parse().unwrap());
        self.members.lock().values_mut().for_each(|members| members.push(node));
    }

    pub fn lead(&self, group: u32, node: u64) {
        self.elections.fetch_add(1, Ordering::SeqCst);
        self.leaders.lock().insert(group, node);
    }

    /// Removes all keys and events, and resets the indexes.
    pub fn clear(&self) {
        self.trees.lock().clear();
        self.log.lock().clear();
    }

    pub(crate) fn term(&self) -> u64 {
        2 + self.elections.load(Ordering::SeqCst)
    }

    pub(crate) fn address(&self, node: u64) -> Option<NodeAddress> {
        let client_address = self.addresses.lock().get(&node)?.to_string();
        Some(NodeAddress { node_id: node, client_address, peer_address: format!("n{node}.invalid:9331") })
    }

    pub fn with_tree<T>(&self, group: u32, work: impl FnOnce(&mut Tree) -> T) -> T {
        work(self.trees.lock().entry(group).or_default())
    }

    /// Applies packed operations, writes as one entry, and returns the index. A scope in front numbers them.
    pub(crate) fn apply(
        &self,
        group: u32,
        stamp: u64,
        is_read: bool,
        ops: &[u8],
        results: &mut Vec<u8>,
    ) -> Result<u64, Failure> {
        if is_read {
            self.check_stamp(group, stamp)?;
        }
        let has_split = self.has_split(group, stamp)?;
        self.with_tree(group, |tree| {
            let mut rest = packed::ops(ops);
            let scope = rest.next().and_then(|op| Scope::read(&op.unwrap()));
            let mut ops = ops;
            if let Some(scope) = &scope {
                ops = &ops[rest.offset()..];
                assert_eq!(usize::from(scope.operations), packed::ops(ops).count());
                match self.sessions.lock().begin(group, scope) {
                    Verdict::Fresh => {}
                    Verdict::Repeated(index, again) => {
                        results.extend_from_slice(&again);
                        return Ok(index);
                    }
                    Verdict::Expired => {
                        let refuse =
                            |op: Op<'_>| packed::pack_refusal(op.kind, Code::SessionExpired, results);
                        packed::ops(ops).flatten().for_each(refuse);
                        return Ok(tree.index);
                    }
                }
            }
            if has_split {
                packed::ops(ops)
                    .flatten()
                    .for_each(|op| packed::pack_refusal(op.kind, Code::WrongShard, results));
                return Ok(tree.index);
            }
            tree.index += u64::from(!is_read);
            for op in packed::ops(ops) {
                let op = op.unwrap();
                let client = op.session.map(|(client, _)| client).or(scope.map(|scope| scope.client_id));
                Applying { world: self, group, is_read, client, tree }.apply(&op, results);
            }
            if let Some(scope) = &scope {
                self.sessions.lock().record(group, scope, tree.index, results);
            }
            Ok(tree.index)
        })
    }
}

/// The context of one operation.
struct Applying<'a> {
    world: &'a World,
    group: u32,
    is_read: bool,
    client: Option<[u8; 16]>,
    tree: &'a mut Tree,
}

impl Applying<'_> {
    fn apply(&mut self, op: &Op<'_>, results: &mut Vec<u8>) {
        let is_done = self.world.owners.lock().apply(self.group, self.tree.index, self.client, op, results);
        self.log_grants();
        if is_done {
            return;
        }
        match op.kind {
            Kind::Get => self.tree.read(op.key, results),
            Kind::Txn => self.apply_txn(&Txn::read(op.value).unwrap(), results),
            Kind::Batch => {
                let mut codes = Vec::new();
                packed::ops(op.value).for_each(|op| self.apply(&op.unwrap(), &mut codes));
                packed::pack_batch_result(Code::Success, &codes, results);
            }
            _ => {
                let code = self.tree.change(op);
                if op.kind == Kind::Put && matches!(code, Code::Success | Code::SuccessOverwrite) {
                    *self.world.puts.lock().entry(op.key.to_vec()).or_default() += 1;
                    self.world.log.lock().push((
                        self.group,
                        self.tree.index,
                        op.key.to_vec(),
                        op.value.to_vec(),
                    ));
                }
                results.push(code as u8);
            }
        }
    }

    /// Reports to watches the locks that were granted to a waiting client.
    fn log_grants(&mut self) {
        for (group, key, value) in self.world.owners.lock().take_granted() {
            // A read that finds an expired hold stands in for the entry in which a real leader removes it.
            self.tree.index += u64::from(self.is_read);
            self.world.log.lock().push((group, self.tree.index, key, value));
        }
    }

    /// A branch fails only where it makes a directory in the place of a value, and is not rolled back.
    fn apply_txn(&mut self, txn: &Txn<'_>, results: &mut Vec<u8>) {
        let succeeded = txn.compares.iter().all(|compare| self.tree.satisfies(compare));
        let mut inner = Vec::new();
        for (number, op) in txn.branch(succeeded).flatten().enumerate() {
            self.apply(&op, &mut inner);
            if op.kind == Kind::Mkdir && inner.last() == Some(&(Code::ValueExists as u8)) {
                let failed_op = Some(number as u16);
                return TxnResult { code: Code::ValueExists, succeeded, failed_op, results: b"" }
                    .pack(results);
            }
        }
        TxnResult { code: Code::Success, succeeded, failed_op: None, results: &inner }.pack(results);
    }
}
