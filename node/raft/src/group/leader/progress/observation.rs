//! What a leader sees at one check, as plain data.

use crate::group::consensus::types::StoredMembership;
use crate::group::leader::quorum_clock::reached_by_quorum;
use dtkv_node_base::ids::NodeId;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// All inputs of one check.
#[derive(Debug)]
pub struct Observation {
    pub now: Instant,
    /// The end of the last pause of this process.
    pub resumed: Instant,
    /// How long a leader may commit nothing. Most other limits are fractions of it.
    pub stall_max: Duration,
    /// How long a follower may make no progress.
    pub silence_max: Duration,
    /// The node of the leader.
    pub me: NodeId,
    pub term: u64,
    pub is_parked: bool,
    pub last_index: u64,
    pub applied_index: u64,
    pub purged_index: u64,
    /// Whether writes are queued or in flight.
    pub has_proposals: bool,
    /// Whether its own disk has held up writes for `stall_max`.
    pub disk_hangs: bool,
    /// Whether the voters that are not lost, including the leader, are a quorum.
    pub reaches_quorum: bool,
    /// Whether the group has TTLs, and is in an outage.
    pub has_ttl_outage: bool,
    /// Voters and learners, including the leader, in the order of their ids.
    pub members: Vec<Member>,
    /// Defines the quorums.
    pub config: Arc<StoredMembership>,
}

/// What the leader knows about a member and its node.
#[derive(Debug)]
pub struct Member {
    pub node: NodeId,
    pub is_voter: bool,
    /// The index up to which it has the leader's log.
    pub matched: u64,
    /// Whether the leader cannot reach it.
    pub is_lost: bool,
    /// Whether it keeps calling, but answers no calls of the leader.
    pub is_mute: bool,
    /// Whether it can store entries, and the leader or a node that the leader reaches can reach it.
    pub can_work: bool,
    /// When it last reported that it is rolled back; None if it has caught up since.
    pub rolled_back_at: Option<Instant>,
    /// Time since anything arrived from it, even a late answer; None if nothing ever did.
    pub silence: Option<Duration>,
    /// Whether it has reported that the leader answers none of its calls.
    pub finds_us_mute: bool,
    /// If it answers the leader, but its own calls do not arrive in time: the nodes that it reaches better.
    pub reaches_instead: Option<Vec<NodeId>>,
    /// When its append lane last made progress while requests of this group were queued on it.
    pub lane_progress_at: Option<Instant>,
    /// Whether its append lane has been stuck for `stall_max`.
    pub is_append_stalled: bool,
    /// The snapshot of this group that is on its way to it.
    pub snapshot: Option<Snapshot>,
}

/// A snapshot that the leader is sending.
#[derive(Debug)]
pub struct Snapshot {
    /// Time since any snapshot to that node has made progress.
    pub idle_for: Duration,
    /// Whether an attempt has just failed after taking longer than `stall_max`.
    pub follows_failure: bool,
}

impl Observation {
    /// The voters, including the leader if it is one.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// The voters except the leader.
    pub fn other_voters(&self) -> impl Iterator<Item = &Member> {
        self.voters().filter(|voter| voter.node != self.me)
    }

    /// Whether the voters that `count` are a majority, in both configurations if there are two.
    pub fn is_quorum(&self, count: impl Fn(&Member) -> bool) -> bool {
        self.reached_by_quorum(|voter| count(voter).then_some(())).is_some()
    }

    /// The index up to which a quorum has the leader's log.
    pub fn quorum_index(&self) -> u64 {
        self.reached_by_quorum(|voter| Some(voter.matched)).unwrap_or(0)
    }

    fn reached_by_quorum<T: Ord + Copy>(&self, value_of: impl Fn(&Member) -> Option<T>) -> Option<T> {
        let member = |node| self.members.iter().find(|member| member.node == node);
        reached_by_quorum(self.config.membership(), |node| value_of(member(node)?))
    }
}
