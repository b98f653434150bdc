//! Whether a replica has a leader, how long ago it was in contact with it, and how old its data may be.
//!
//! The vote on disk may name a leader that is long gone, so a known name is not enough. A follower must have received a
//! message of this leader, and a leader must have been confirmed by a quorum. From then on, the messages between the
//! nodes count, whatever group they are for: a group may be silent for long.

use crate::group::consensus::raft_handle::RaftHandle;
use crate::group::consensus::state_machine::StateMachine;
use crate::group::consensus::types::{Membership, TypeConfig};
use crate::group::leader::leader_view::{CommitMark, LeaderView};
use crate::group::leader::peer_liveness::PeerLiveness;
use crate::group::leader::quorum_clock::{QuorumClock, reached_by_quorum};
use crate::group::storage::replica::Replica;
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The role of a replica in its group. The numbers are terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The replica leads. The id is that of its own node.
    Leads(NodeId, u64),
    /// The replica has offered its leadership to another node. It still takes requests, but has no lease and does not
    /// withhold its vote.
    HandsOver(NodeId),
    /// The replica has resigned, but openraft still considers it the leader.
    Resigned,
    /// The replica has received a message from this leader, and has not lost it since.
    Follows(NodeId, u64),
    /// The replica has no leader. Its vote may still name one.
    Searches(Option<NodeId>),
}

impl Role {
    pub fn of(metrics: &RaftServerMetrics<TypeConfig>, quorum: &QuorumClock, view: &LeaderView) -> Role {
        let me = metrics.id;
        let term = metrics.vote.leader_id.term;
        // While the disk hangs, `metrics` stays in an earlier term, whose leader would no longer report on this replica.
        if let Some((leader, leaders_term)) = view.leader()
            && !metrics.state.is_leader()
            && (metrics.current_leader == Some(leader) || leaders_term > term)
        {
            return Role::Follows(leader, leaders_term.max(term));
        }
        match metrics.current_leader {
            named if !metrics.state.is_leader() => Role::Searches(named),
            _ if quorum.resigned_term() == Some(term) => Role::Resigned,
            _ if quorum.allows_lease(term) => Role::Leads(me, term),
            _ => Role::HandsOver(me),
        }
    }

    /// The leader that the replica relies on: itself, or the one that it follows.
    pub fn leader(self) -> Option<NodeId> {
        let (Role::Leads(node, _) | Role::Follows(node, _)) = self else { return None };
        Some(node)
    }
}

/// Contact of a replica with its leader, or of a leader with a quorum.
pub struct Contact {
    node_id: NodeId,
    raft: Arc<RaftHandle<StateMachine>>,
    peers: Arc<PeerLiveness>,
    quorum: Arc<QuorumClock>,
    leader_view: Arc<LeaderView>,
    replica: Arc<Replica>,
    began: Instant,
}

impl Contact {
    pub fn new(
        raft: Arc<RaftHandle<StateMachine>>,
        peers: Arc<PeerLiveness>,
        quorum: Arc<QuorumClock>,
        leader_view: Arc<LeaderView>,
        replica: Arc<Replica>,
    ) -> Contact {
        let node_id = raft.node_id();
        let began = clock::now();
        Contact { node_id, raft, peers, quorum, leader_view, replica, began }
    }

    pub fn role(&self) -> Role {
        Role::of(&self.raft.server_metrics().borrow_watched(), &self.quorum, &self.leader_view)
    }

    /// Whether the role is [`Role::Resigned`]. Every request asks, so it usually takes no lock.
    pub fn has_resigned(&self) -> bool {
        self.quorum.resigned_term().is_some() && self.role() == Role::Resigned
    }

    /// How long ago the replica was started.
    pub fn age(&self) -> Duration {
        self.began.elapsed()
    }

    /// Whether the nodes of a majority, including this one, can be reached.
    pub fn reaches_quorum(&self) -> bool {
        if !self.peers.is_any_lost() {
            return true;
        }
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let is_there = |node| (node == self.node_id || !self.peers.is_lost(node)).then_some(());
        reached_by_quorum(metrics.membership_config.membership(), is_there).is_some()
    }

    /// Maximum age of the data: everything that was committed that long ago has been applied here. None: not
    /// known yet.
    pub fn data_age(&self) -> Option<Duration> {
        if planted::has(Mistake::SilenceForAge) {
            return self.silence();
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        // A leader knows everything that earlier leaders committed once it has applied an entry of its own
        // term.
        let knows_all = self.replica.applied_term() == metrics.current_term;
        let confirmed = self.quorum.confirmed_at(&metrics).filter(|_| knows_all);
        // Read last, so that everything acknowledged before the confirmation has been applied at this index.
        let index = self.replica.applied_index();
        if let Some(at) = confirmed {
            self.leader_view.record_reached(CommitMark { index, at });
        }
        self.leader_view.latest_reached(index).map(|mark| mark.at.elapsed())
    }

    /// Time since the node of the leader was heard or, on the leader, the nodes of a quorum. Without a leader, time
    /// since one was last heard. None: never.
    pub fn silence(&self) -> Option<Duration> {
        match self.role() {
            Role::Leads(..) => {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                self.quorum.confirmed_at(&metrics)?;
                self.silence_of_majorities(metrics.membership_config.membership())
            }
            Role::Follows(leader, _) => self.peers.silence(leader),
            _ => self.leader_view.last_heard().map(|at| at.elapsed()),
        }
    }

    /// Whether the replica has a leader and was in contact within the last `silence_max`. A follower also needs an answer
    /// to a roll call, because only that shows whether it misses entries.
    pub fn is_recent(&self, silence_max: Duration) -> bool {
        self.role()
            .leader()
            .is_some_and(|node| node == self.node_id || !self.peers.is_answer_overdue(node, silence_max))
            && self.silence().is_some_and(|silence| silence <= silence_max)
    }

    /// Whether no leader was heard within the timeout although a majority is reachable. Most likely the group has
    /// removed this replica, or was destroyed, while this node was away.
    pub fn is_orphaned(&self, timeout: Duration) -> bool {
        if self.began.elapsed() < timeout || self.silence().is_some_and(|silence| silence < timeout) {
            return false;
        }
        let metrics = self.raft.server_metrics();
        let nodes = self.silence_of_majorities(metrics.borrow_watched().membership_config.membership());
        nodes.is_some_and(|silence| silence < timeout)
    }

    /// Forgets the commit index that the replica on `node` has acknowledged, because it may have lost data.
    pub fn forget_known_commit(&self, node: NodeId) {
        self.quorum.forget_known_commit(node);
    }

    /// On a leader: whether every other member that can be reached knows what is committed.
    pub fn all_know_commit(&self) -> bool {
        self.all_know_commit_up_to(self.committed_index())
    }

    /// The commit index, as far as this replica knows.
    pub fn committed_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().local_committed.map_or(0, |id| id.index())
    }

    /// Like [`Contact::all_know_commit`], up to this index.
    pub fn all_know_commit_up_to(&self, committed: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut others = metrics.membership_config.membership().nodes().map(|(node, _)| *node);
        others.all(|node| {
            node == self.node_id
                || self.peers.is_lost(node)
                || self.quorum.known_commit(node, metrics.current_term) >= committed
        })
    }

    /// The shortest time within which a majority of the nodes, including this one, was heard.
    fn silence_of_majorities(&self, members: &Membership) -> Option<Duration> {
        let silence_of =
            |node| if node == self.node_id { Some(Duration::ZERO) } else { self.peers.silence(node) };
        reached_by_quorum(members, |node| silence_of(node).map(Reverse)).map(|Reverse(silence)| silence)
    }
}
