//! The basis of leader leases and ReadIndex: when a quorum last confirmed this leader. That is the send time of the
//! requests that the quorum answered.
//!
//! openraft also reports such a time, but it can be too recent: it includes the answers that the leader gives itself
//! (`known_log`), and those of rolled-back replicas. A leader that relied on it could return values that
//! others have overwritten meanwhile.

use crate::group::consensus::types::{Membership, TypeConfig};
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use openraft::RaftMetrics;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// For each replica, the latest append request that it accepted.
#[derive(Debug)]
pub struct QuorumClock {
    me: NodeId,
    accepted: Mutex<BTreeMap<NodeId, Accepted>>,
    /// For each replica: when its lane last made progress while requests of this group were queued on it.
    lane_progress: Mutex<BTreeMap<NodeId, Instant>>,
    /// For each replica: when it last reported that it is rolled back.
    rolled_back: Mutex<BTreeMap<NodeId, Instant>>,
    /// The replicas whose answer to a heartbeat is awaited, once for each heartbeat.
    asked: Mutex<Vec<NodeId>>,
    /// Each unanswered request for a vote holds a clone.
    vote_requests: Arc<()>,
    /// The last term in which this leader offered its leadership to another node.
    offered_term: AtomicU64,
    /// When this leader last offered its leadership.
    offered_at: Mutex<Option<Instant>>,
    /// The last term in which it resigned. openraft does not know that, because its core may be what hangs.
    resigned_term: AtomicU64,
    resignation: Notify,
    /// The highest commit index that this replica has sent to any other.
    announced: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
struct Accepted {
    term: u64,
    sent: Instant,
    /// The highest commit index in the requests that it accepted in this term.
    known_commit: u64,
}

/// A heartbeat whose answer is awaited.
pub struct Asking<'c>(&'c QuorumClock, NodeId);

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        let mut asked = self.0.asked.lock();
        if let Some(position) = asked.iter().position(|node| *node == self.1) {
            asked.swap_remove(position);
        }
    }
}

impl QuorumClock {
    /// The clock of the replica on node `me`. No replica has answered it yet.
    pub fn new(me: NodeId) -> QuorumClock {
        QuorumClock {
            me,
            accepted: Mutex::default(),
            lane_progress: Mutex::default(),
            rolled_back: Mutex::default(),
            asked: Mutex::default(),
            vote_requests: Arc::default(),
            offered_term: AtomicU64::new(0),
            offered_at: Mutex::default(),
            resigned_term: AtomicU64::new(0),
            resignation: Notify::new(),
            announced: AtomicU64::new(0),
        }
    }

    /// Call this before the replica, as leader of `term`, offers its leadership to another node.
    pub fn record_offer(&self, term: u64) {
        *self.offered_at.lock() = Some(clock::now());
        self.offered_term.fetch_max(term, Ordering::SeqCst);
    }

    /// When this replica last offered its leadership, or resigned.
    pub fn offered_at(&self) -> Option<Instant> {
        *self.offered_at.lock()
    }

    /// The leader of `term` gives up its leadership without naming a successor.
    pub fn record_resignation(&self, term: u64) {
        self.record_offer(term);
        self.resigned_term.fetch_max(term, Ordering::SeqCst);
        self.resignation.notify_waiters();
    }

    /// Lets a leader that has resigned campaign as early as any other replica.
    pub fn clear_campaign_delay(&self) {
        *self.offered_at.lock() = None;
    }

    /// The last term in which this replica resigned.
    pub fn resigned_term(&self) -> Option<u64> {
        let term = self.resigned_term.load(Ordering::SeqCst);
        (term > 0).then_some(term)
    }

    /// Completes at the first resignation after this call.
    pub fn next_resignation(&self) -> Notified<'_> {
        self.resignation.notified()
    }

    /// Whether the leader of `term` may rely on a lease. Once it has offered its leadership, another node can
    /// be elected at any time.
    pub fn allows_lease(&self, term: u64) -> bool {
        self.offered_term.load(Ordering::SeqCst) < term || planted::has(Mistake::LeaseKeptAfterOffer)
    }

    /// Call this before a request with this commit index is sent.
    pub fn announce(&self, committed: u64) {
        self.announced.fetch_max(committed, Ordering::SeqCst);
    }

    /// The highest commit index sent so far. No follower has applied more on the word of this leader.
    pub fn announced(&self) -> u64 {
        self.announced.load(Ordering::SeqCst)
    }

    /// Records that the replica on `node` accepted a request, which this replica sent at `sent` as the leader of
    /// `term`, and which carried the commit index `known_commit`.
    pub fn record(&self, node: NodeId, term: u64, sent: Instant, known_commit: u64) {
        let sent = if planted::has(Mistake::LaterRequestsConfirmed) { clock::now() } else { sent };
        let new = Accepted { term, sent, known_commit };
        let mut accepted = self.accepted.lock();
        let last = accepted.entry(node).or_insert(new);
        let known_commit = if last.term == term { known_commit.max(last.known_commit) } else { known_commit };
        if (term, sent) >= (last.term, last.sent) {
            *last = Accepted { known_commit, ..new };
        } else if last.term == term {
            last.known_commit = known_commit;
        }
    }

    /// Counts a heartbeat to `node` as in flight until the guard is dropped.
    pub fn asking(&self, node: NodeId) -> Asking<'_> {
        self.asked.lock().push(node);
        Asking(self, node)
    }

    /// Counts a vote request as in flight until the guard is dropped.
    pub fn requesting_vote(&self) -> Arc<()> {
        self.vote_requests.clone()
    }

    /// Whether any request for a vote is unanswered.
    pub fn is_requesting_votes(&self) -> bool {
        Arc::strong_count(&self.vote_requests) > 1
    }

    /// Whether the answers to the heartbeats on their way would make a quorum.
    pub fn is_asking_quorum(&self, membership: &Membership) -> bool {
        let asked = self.asked.lock();
        reached_by_quorum(membership, |node| (node == self.me || asked.contains(&node)).then_some(()))
            .is_some()
    }

    /// Records when the lane to `node` last made progress while requests were queued on it. That does not confirm
    /// leadership.
    pub fn record_lane_progress(&self, node: NodeId, at: Instant) {
        self.lane_progress.lock().insert(node, at);
    }

    /// When the lane to `node` last made progress while requests were queued on it.
    pub fn lane_progress_at(&self, node: NodeId) -> Option<Instant> {
        self.lane_progress.lock().get(&node).copied()
    }

    /// Records that the replica on `node` is rolled back, so that it gives no votes.
    pub fn record_rollback(&self, node: NodeId) {
        self.rolled_back.lock().insert(node, clock::now());
    }

    /// When the replica on `node` last reported a rollback; None if it has confirmed this leader since.
    pub fn rolled_back_at(&self, node: NodeId) -> Option<Instant> {
        let reported = self.rolled_back.lock().get(&node).copied()?;
        self.accepted.lock().get(&node).is_none_or(|last| last.sent < reported).then_some(reported)
    }

    /// Forgets the commit index that the replica on `node` has acknowledged, because it may have lost data.
    pub fn forget_known_commit(&self, node: NodeId) {
        self.accepted.lock().entry(node).and_modify(|last| last.known_commit = 0);
    }

    /// The commit index that the replica on `node` knows from the leader of `term`.
    pub fn known_commit(&self, node: NodeId, term: u64) -> u64 {
        self.accepted.lock().get(&node).filter(|last| last.term == term).map_or(0, |last| last.known_commit)
    }

    /// The latest time at which a quorum confirmed that this replica leads. None if it does not lead or no
    /// quorum has answered yet.
    ///
    /// The metrics may be one configuration behind openraft. That is enough, because quorums of two
    /// successive configurations have a voter in common.
    pub fn confirmed_at(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<Instant> {
        if metrics.current_leader != Some(self.me) {
            return None;
        }
        let accepted = self.accepted.lock();
        reached_by_quorum(metrics.membership_config.membership(), |node| {
            if node == self.me {
                return Some(clock::now());
            }
            let last = accepted.get(&node).filter(|last| last.term == metrics.current_term);
            last.map(|last| last.sent)
        })
    }
}

/// The highest value that a majority of the voters has reached, in both configurations if there are two. None
/// if there is no such majority.
pub fn reached_by_quorum<T: Ord + Copy>(
    membership: &Membership,
    value_of: impl Fn(NodeId) -> Option<T>,
) -> Option<T> {
    let of_majority = |voters: &BTreeSet<NodeId>| {
        let mut values: Vec<T> = voters.iter().filter_map(|node| value_of(*node)).collect();
        values.sort_unstable();
        // Of n sorted values, the one that n / 2 + 1 voters have reached.
        values.iter().rev().nth(voters.len() / 2).copied()
    };
    let values = membership.get_joint_config().iter().map(of_majority);
    values.collect::<Option<Vec<T>>>()?.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::consensus::types::StoredMembership;
    use openraft::EmptyNode;
    use std::sync::Arc;
    use std::time::Duration;

    fn membership(configs: &[&[u64]]) -> Membership {
        let configs: Vec<BTreeSet<_>> =
            configs.iter().map(|ids| ids.iter().copied().map(NodeId).collect()).collect();
        let nodes: BTreeMap<_, _> = configs.iter().flatten().map(|id| (*id, EmptyNode::new())).collect();
        Membership::new(configs, nodes).expect("a membership")
    }

    #[test]
    fn a_quorum_has_reached_what_a_majority_of_each_configuration_has() {
        let value = |NodeId(id)| (id < 6).then_some(id * 10);
        for (configs, reached) in [
            (&[&[1][..]][..], Some(10)),
            (&[&[1, 2]], Some(10)),
            (&[&[1, 2, 3]], Some(20)),
            (&[&[1, 2, 3, 4]], Some(20)),
            (&[&[1, 2, 3, 4, 5]], Some(30)),
            (&[&[3, 4, 5], &[1, 2, 3]], Some(20)),
            // 6 and 7 have none.
            (&[&[4, 5, 6]], Some(40)),
            (&[&[5, 6, 7]], None),
            (&[&[1, 2, 3], &[5, 6, 7]], None),
        ] {
            assert_eq!(reached_by_quorum(&membership(configs), value), reached, "{configs:?}");
        }
    }

    fn metrics(leader: u64, term: u64) -> RaftMetrics<TypeConfig> {
        let mut metrics = RaftMetrics::new_initial(NodeId(1));
        metrics.current_leader = Some(NodeId(leader));
        metrics.current_term = term;
        let members = membership(&[&[1, 2, 3, 4, 5]]);
        metrics.membership_config = Arc::new(StoredMembership::new(None, members));
        metrics
    }

    #[test]
    fn what_a_quorum_confirms_is_no_later_than_what_it_answered_in_this_term() {
        let clock = QuorumClock::new(NodeId(1));
        let start = clock::now() - Duration::from_secs(1);
        let at = |ms| start + Duration::from_millis(ms);
        clock.record(NodeId(2), 7, at(20), 0);
        assert_eq!(clock.confirmed_at(&metrics(1, 7)), None, "two of five");
        clock.record(NodeId(3), 7, at(10), 0);
        assert_eq!(clock.confirmed_at(&metrics(1, 7)), Some(at(10)));
        // A late answer does not move the time backwards.
        clock.record(NodeId(2), 7, at(5), 0);
        clock.record(NodeId(4), 6, at(30), 0);
        assert_eq!(clock.confirmed_at(&metrics(1, 7)), Some(at(10)));
        clock.record(NodeId(4), 7, at(15), 0);
        assert_eq!(clock.confirmed_at(&metrics(1, 7)), Some(at(15)));
        assert_eq!(clock.confirmed_at(&metrics(2, 7)), None, "another node leads");
        assert_eq!(clock.confirmed_at(&metrics(1, 8)), None, "that was another term");
    }

    #[test]
    fn what_a_replica_was_told_in_this_term_stays_in_any_order_of_answers() {
        let (clock, start) = (QuorumClock::new(NodeId(1)), clock::now());
        let record = |term, ms, known_commit| {
            clock.record(NodeId(2), term, start + Duration::from_millis(ms), known_commit)
        };
        assert_eq!(clock.known_commit(NodeId(2), 7), 0);
        record(7, 10, 5);
        record(7, 5, 6);
        record(7, 20, 3);
        assert_eq!((clock.known_commit(NodeId(2), 7), clock.known_commit(NodeId(2), 8)), (6, 0));
        record(8, 30, 1);
        record(7, 40, 9);
        assert_eq!((clock.known_commit(NodeId(2), 8), clock.known_commit(NodeId(2), 7)), (1, 0));
    }
}
