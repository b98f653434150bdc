//! Groups of openraft over real sockets on loopback, with logs in memory.

use super::*;
use crate::group::consensus::inbound::GroupInbound;
use crate::group::consensus::raft_handle::RaftHandle;
use crate::group::consensus::types::{
    Applied, Commands, Entry, LogId, Membership, StoredMembership, stored_membership_from_pb,
};
use crate::group::leader::leader_view::LeaderView;
use crate::group::leader::vote_hold::VoteHold;
use crate::group::storage::snapshot::Received;
use crate::group::storage::stored_state::Database;
use bytes::Bytes;
use dtkv_checker::ports::free_address;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_node_machine::watch::{Hub, WatchOptions};
use dtkv_node_net::transport::{
    AddressBook, Identity, Inbound, NodeAddress, Records, ReplySender, SnapshotSink, TransportMetrics,
    TransportOptions, unpack_records,
};
use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::storage::{
    EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder,
    RaftStateMachine, Snapshot,
};
use openraft::{ChangeMembers, EntryPayload, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::future::ready;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, OnceLock};

type TestRaft = Raft<TypeConfig, State>;

/// A log in memory.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<LogParts>>);

#[derive(Default)]
struct LogParts {
    entries: BTreeMap<u64, Entry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        Ok(self.0.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let parts = self.0.lock();
        let last = parts.entries.last_key_value().map(|(_, entry)| entry.log_id());
        Ok(LogState { last_purged_log_id: parts.purged, last_log_id: last.or(parts.purged) })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.0.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        self.0.lock().entries.extend(entries.into_iter().map(|entry| (entry.log_id().index(), entry)));
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.0.lock().entries.retain(|index, _| last.is_some_and(|last| *index <= last.index()));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let mut parts = self.0.lock();
        parts.entries.retain(|index, _| *index > upto.index());
        parts.purged = Some(upto);
        Ok(())
    }
}

/// Stores the operations of every proposal.
#[derive(Clone, Default)]
struct State(Arc<Mutex<StateParts>>);

#[derive(Clone, Default)]
struct StateParts {
    applied: Option<LogId>,
    membership: StoredMembership,
    ops: Vec<Bytes>,
    /// Records of a received snapshot that is not installed yet.
    received: Vec<Bytes>,
}

impl State {
    fn ops(&self) -> Vec<Bytes> {
        self.0.lock().ops.clone()
    }

    fn snapshot(&self) -> Snapshot<CommittedLeader, Membership, SnapshotHandle> {
        let parts = self.0.lock().clone();
        let record = |(i, ops): (usize, Bytes)| {
            Ok((Box::from((i as u32).to_be_bytes()), ops.to_vec().into_boxed_slice()))
        };
        let records: Records = Box::new(parts.ops.into_iter().enumerate().map(record));
        let meta = SnapshotMeta { last_log_id: parts.applied, last_membership: parts.membership };
        Snapshot { meta, snapshot: SnapshotHandle::Outgoing(records, 0) }
    }
}

type CommittedLeader = openraft::vote::leader_id_std::CommittedLeaderId<u64>;

impl RaftStateMachine<TypeConfig> for State {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = State;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let parts = self.0.lock();
        Ok((parts.applied, parts.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let id = entry.log_id();
            {
                let mut parts = self.0.lock();
                parts.applied = Some(id);
                match entry.payload {
                    EntryPayload::Blank => {}
                    EntryPayload::Normal(commands) => parts.ops.push(commands.ops),
                    EntryPayload::Membership(membership) => {
                        parts.membership = StoredMembership::new(Some(id), membership);
                    }
                }
            }
            if let Some(responder) = responder {
                responder.send(Applied { index: id.index(), ..Applied::default() });
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> State {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        assert!(matches!(snapshot, SnapshotHandle::Received(Received { epoch: 9, .. })));
        let mut parts = self.0.lock();
        parts.applied = meta.last_log_id;
        parts.membership = meta.last_membership.clone();
        parts.ops = std::mem::take(&mut parts.received);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotHandle>>, io::Error> {
        Ok(Some(self.snapshot()))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for State {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotHandle>, io::Error> {
        Ok(self.snapshot())
    }
}

/// One node with one replica.
struct Node {
    id: NodeId,
    transport: Transport,
    address: String,
    raft: TestRaft,
    state: State,
    hub: Arc<Hub>,
    rollback_guard: Arc<RollbackGuard>,
}

/// Passes messages to the replica as soon as it exists.
#[derive(Default)]
struct Endpoint(OnceLock<(GroupInbound<State>, TestRaft, State)>);

impl Inbound for Endpoint {
    fn message(&self, _from: NodeId, message: pb::Message, reply: ReplySender) {
        if let Some((inbound, ..)) = self.0.get() {
            inbound.message(message, reply, None);
        }
    }

    fn snapshot(
        &self,
        _from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        let (_, raft, state) = self.0.get().unwrap().clone();
        async move { Ok(Box::new(Sink { raft, state, header }) as Box<dyn SnapshotSink>) }.boxed()
    }

    fn peer_lost(&self, _: NodeId) {}
    fn address_changed(&self, _: NodeAddress) {}
}

struct Sink {
    raft: TestRaft,
    state: State,
    header: pb::SnapshotHeader,
}

impl SnapshotSink for Sink {
    fn records(&mut self, chunk: Bytes) -> BoxFuture<'_, Result<(), Failure>> {
        let ops = unpack_records(chunk).unwrap().into_iter().map(|(_, ops)| ops);
        self.state.0.lock().received.extend(ops);
        async { Ok(()) }.boxed()
    }

    fn finish(
        self: Box<Self>,
        _end: pb::SnapshotEnd,
    ) -> BoxFuture<'static, Result<pb::SnapshotReply, Failure>> {
        async move {
            let meta = SnapshotMeta {
                last_log_id: self.header.last_log_id.as_ref().map(log_id_from_pb),
                last_membership: stored_membership_from_pb(&self.header.last_membership.unwrap()).unwrap(),
            };
            let vote = vote_from_pb(&self.header.vote.unwrap());
            let snapshot = Snapshot {
                meta,
                snapshot: SnapshotHandle::Received(Received {
                    epoch: 9,
                    database: Database::State,
                    tally: Default::default(),
                }),
            };
            let reply = self.raft.install_full_snapshot(vote, snapshot).await.unwrap();
            Ok(pb::SnapshotReply { vote: Some(vote_to_pb(&reply.vote)) })
        }
        .boxed()
    }
}

impl Node {
    async fn start(id: u64) -> Node {
        let listener = tokio::net::TcpListener::bind(free_address()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let id = NodeId(id);
        let identity = Identity {
            cluster_id: "c".into(),
            node: id,
            incarnation: id.to_string(),
            peer_address: address.clone(),
            client_address: String::new(),
        };
        let metrics = TransportMetrics::register(&prometheus::Registry::new());
        let transport =
            Transport::new(identity, TransportOptions::default(), AddressBook::default(), metrics);
        let server = transport.clone();
        tokio::spawn(async move { server.serve(listener).await });
        let endpoint = Arc::new(Endpoint::default());
        transport.set_inbound(endpoint.clone());
        let config = openraft::Config {
            heartbeat_interval: 300,
            election_timeout_min: 1000,
            election_timeout_max: 2000,
            enable_pre_vote: Some(true),
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: 0,
            ..Default::default()
        };
        let quorum = Arc::new(QuorumClock::new(id));
        let leader_view = Arc::new(LeaderView::default());
        let hub = Arc::new(Hub::new(GroupId(1), 0, &WatchOptions::default()));
        let rollback_guard = Arc::new(RollbackGuard::default());
        let network = GroupNetwork::new(
            transport.clone(),
            (GroupId(1), 5, true),
            (quorum.clone(), rollback_guard.clone()),
            Arc::default(),
            Arc::default(),
            hub.clone(),
            Duration::from_millis(400),
        );
        let state = State::default();
        let raft = Raft::new(id, Arc::new(config), network, Log::default(), state.clone()).await.unwrap();
        let vote_hold = Arc::new(VoteHold::new(clock::now(), Duration::from_secs(1)));
        let machine_dropped = tokio::sync::oneshot::channel().1.shared();
        let inbound = GroupInbound::new(
            Arc::new(RaftHandle::new((raft.clone(), machine_dropped), None, Arc::default())),
            (GroupId(1), 5),
            hub.clone(),
            vote_hold,
            leader_view,
            quorum,
            Arc::default(),
        );
        assert!(endpoint.0.set((inbound, raft.clone(), state.clone())).is_ok());
        Node { id, transport, address, raft, state, hub, rollback_guard }
    }

    fn entry(&self) -> NodeAddress {
        NodeAddress { node: self.id, peer_address: self.address.clone(), ..NodeAddress::default() }
    }

    /// All applied operations, once there are at least `count`.
    async fn applied(&self, count: usize) -> Vec<Bytes> {
        let ops = || ready(Some(self.state.ops()).filter(|ops| ops.len() >= count));
        eventually(&format!("{} applies {count} operations", self.id), ops).await
    }
}

async fn nodes<const N: usize>() -> [Node; N] {
    let nodes = futures::future::join_all((1..=N as u64).map(Node::start)).await;
    for node in &nodes {
        for other in nodes.iter().filter(|other| other.id != node.id) {
            node.transport.book().put(other.entry()).unwrap();
        }
    }
    nodes.try_into().unwrap_or_else(|_| panic!("{N} nodes"))
}

fn ids(nodes: &[&Node]) -> BTreeSet<NodeId> {
    nodes.iter().map(|node| node.id).collect()
}

async fn elect(nodes: &[&Node]) -> NodeId {
    let members: BTreeMap<_, _> = ids(nodes).into_iter().map(|id| (id, EmptyNode::new())).collect();
    nodes[0].raft.initialize(members).await.unwrap();
    let metrics =
        nodes[0].raft.wait(Some(WAIT_TIMEOUT)).metrics(|m| m.current_leader.is_some(), "leader").await;
    let leader = metrics.unwrap().current_leader.unwrap();
    serves(&nodes.iter().find(|node| node.id == leader).unwrap().raft).await;
    leader
}

/// Waits until the leader accepts writes, which requires an answer of a majority.
async fn serves(leader: &TestRaft) {
    eventually("the leader serves", || leader.ensure_linearizable(openraft::ReadPolicy::LeaseRead)).await;
}

fn op(i: usize) -> Bytes {
    // Small operations are copied on arrival, and large ones are not.
    let padding = if i.is_multiple_of(50) { 30_000 } else { 100 };
    Bytes::from(format!("{i:06}{}", "x".repeat(padding)))
}

/// Proposes everything without waiting in between, and then waits for all answers.
async fn propose(leader: &TestRaft, range: std::ops::Range<usize>) {
    let writes = range.map(|i| leader.client_write(Commands { count: 1, ops: op(i), ..Commands::default() }));
    for result in futures::future::join_all(writes).await {
        result.unwrap();
    }
}

fn check(ops: &[Bytes], count: usize) {
    assert_eq!(ops.len(), count);
    let mut sorted = ops.to_vec();
    sorted.sort();
    assert!(sorted.iter().enumerate().all(|(i, got)| *got == op(i)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_was_rolled_back_sends_no_entry() {
    let nodes: [Node; 2] = nodes().await;
    let leader = elect(&nodes.each_ref()).await.0 as usize - 1;
    let (leader, follower) = (&nodes[leader], &nodes[1 - leader]);
    let last_index = |node: &Node| node.raft.metrics().borrow_watched().last_log_index;
    propose(&leader.raft, 0..1).await;
    follower.applied(1).await;
    let before = last_index(follower);
    leader.rollback_guard.set_rolled_back();
    leader.raft.write(Commands { count: 1, ops: op(1), ..Commands::default() }).await.unwrap();
    // Without the check, the entry would arrive within milliseconds.
    let arrival = follower.raft.wait(Some(Duration::from_secs(1)));
    assert!(arrival.metrics(|metrics| metrics.last_log_index > before, "an entry").await.is_err());
    assert!(last_index(leader) > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_of_a_shard_keeps_events_for_the_watches_of_its_followers() {
    let nodes: [Node; 2] = nodes().await;
    let leader = elect(&nodes.each_ref()).await.0 as usize - 1;
    let (leader, follower) = (&nodes[leader], &nodes[1 - leader]);
    let is_watched_after_a_write = async || {
        propose(&leader.raft, 0..1).await;
        leader.hub.trim();
        leader.hub.is_watched()
    };
    assert!(!is_watched_after_a_write().await);
    // This marks the follower as a watch would.
    follower.hub.record_watch_on_follower();
    follower.hub.trim();
    assert!(is_watched_after_a_write().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_elect_replicate_and_hand_leadership_over() {
    let nodes: [Node; 3] = nodes().await;
    let leader = elect(&nodes.each_ref()).await;
    let at = |id: NodeId| &nodes[id.0 as usize - 1];
    propose(&at(leader).raft, 0..1000).await;
    let expected = at(leader).applied(1000).await;
    check(&expected, 1000);
    for node in &nodes {
        assert_eq!(node.applied(1000).await, expected, "{}", node.id);
    }
    let next = nodes.iter().map(|node| node.id).find(|id| *id != leader).unwrap();
    at(leader).raft.trigger().transfer_leader(next).await.unwrap();
    let moved = at(leader).raft.wait(Some(WAIT_TIMEOUT)).current_leader(next, "moved").await.unwrap();
    assert!(moved.current_term > 1);
    at(next).raft.wait(Some(WAIT_TIMEOUT)).current_leader(next, "leads").await.unwrap();
    serves(&at(next).raft).await;
    propose(&at(next).raft, 1000..1200).await;
    for node in &nodes {
        check(&node.applied(1200).await, 1200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_was_cut_off_catches_up() {
    let nodes: [Node; 3] = nodes().await;
    let leader = elect(&nodes.each_ref()).await;
    let leader = &nodes[leader.0 as usize - 1];
    let cut = nodes.iter().find(|node| node.id != leader.id).unwrap();
    propose(&leader.raft, 0..100).await;
    cut.applied(100).await;
    // As if this node had left the network of the cluster and returned.
    cut.transport.set_cluster_id("elsewhere");
    propose(&leader.raft, 100..400).await;
    assert!(cut.state.ops().len() < 400);
    cut.transport.set_cluster_id("c");
    check(&cut.applied(400).await, 400);
    let term = leader.raft.metrics().borrow_watched().current_term;
    assert_eq!(cut.raft.metrics().borrow_watched().current_term, term, "a pre-vote does not change the term");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_without_the_log_gets_a_snapshot() {
    let nodes: [Node; 2] = nodes().await;
    let [first, learner] = &nodes;
    elect(&[first]).await;
    propose(&first.raft, 0..500).await;
    first.raft.trigger().snapshot().await.unwrap();
    let purged = |m: &openraft::RaftMetrics<TypeConfig>| m.purged.is_some_and(|id| id.index() >= 500);
    first.raft.wait(Some(WAIT_TIMEOUT)).metrics(purged, "purged").await.unwrap();
    first.raft.add_learner(learner.id, EmptyNode::new(), true).await.unwrap();
    check(&learner.applied(500).await, 500);
    propose(&first.raft, 500..600).await;
    check(&learner.applied(600).await, 600);
    let voters = ChangeMembers::AddVoterIds(ids(&[learner]));
    first.raft.change_membership(voters, false).await.unwrap();
    let members: Membership = first.state.0.lock().membership.membership().clone();
    assert_eq!(members.voter_ids().count(), 2);
}
