//! Leader election with pre-vote, triggered by the node's failure detector instead of election timers.
//!
//! A replica follows its leader until that node is lost, or answers that it no longer leads (see `store::roll_call`).
//! Only then is a task spawned to find a new leader.
//!
//! The pre-vote keeps a replica that was merely partitioned from disrupting the group. The voters campaign in staggered
//! time slots, in an order that differs from group to group. That avoids split votes, and spreads the groups of a lost
//! node over those that remain.
//!
//! An election takes as long as two syncs, so no fixed pause between attempts would do. Instead, a replica neither
//! campaigns nor grants a pre-vote while an election in which it takes part waits for a disk (`Group::is_electing`). A
//! majority with fast disks is not delayed by that.

use crate::group::consensus::types::{LogId, Membership, Vote, log_id_to_pb};
use crate::group::leader::contact::Role;
use crate::group::leader::quorum_clock::reached_by_quorum;
use crate::group::{DiskState, Group, Inner};
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The time slot in which one voter may campaign before the next one does.
const ELECTION_SLOT: Duration = Duration::from_millis(200);
/// Extra delay before a parked group campaigns, which leaves the CPU to active groups.
const PARKED_DELAY: Duration = Duration::from_millis(500);
/// How long the members of a new group leave the first election to its preferred leader.
const PREFERRED_HEAD_START: Duration = Duration::from_secs(10);
/// The timeout of a pre-vote, unless the voter's node is known to be slow.
pub const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// A peer's sync may take this many times as long as a local one, because its write may queue behind a running sync.
const PEER_SYNC_FACTOR: u32 = 3;

/// The search of a replica for a leader.
#[derive(Debug, Default)]
pub struct Search {
    is_running: AtomicBool,
    /// The creator of the group has asked this replica to lead first.
    is_preferred: AtomicBool,
    /// The last vote of this replica, and when it was seen first. A recent vote means that an election is running, so
    /// the replica waits.
    last_vote: Mutex<Option<(Vote, Instant)>>,
    /// When a majority last said that it has no leader either.
    leaderless_at: Mutex<Option<Instant>>,
    /// The highest term that another voter is known to have reached.
    highest_term: AtomicU64,
}

impl Search {
    /// Records a term that another voter has reached. openraft ignores the term of a candidate whose log is too short,
    /// so the next campaign would otherwise be for a term in which that candidate has already voted for itself.
    pub fn observe_term(&self, term: u64) {
        self.highest_term.fetch_max(term, Ordering::Relaxed);
    }
}

/// The order in which the nodes of a group try to lead it.
pub fn precedence(group: GroupId, node: NodeId) -> u64 {
    let mut bytes = [0; 12];
    bytes[..4].copy_from_slice(&group.0.to_le_bytes());
    bytes[4..].copy_from_slice(&node.0.to_le_bytes());
    xxhash_rust::xxh3::xxh3_64(&bytes)
}

impl Group {
    /// Starts the search for a leader, unless there is a leader or the search is running.
    pub fn find_leader(&self) {
        let is_misled = planted::has(Mistake::VoteTakenForLeader) && self.leader().is_some();
        if self.has_leader() || is_misled || self.0.search.is_running.swap(true, Ordering::SeqCst) {
            return;
        }
        self.spawn("election", search(std::sync::Arc::downgrade(&self.0)));
    }

    /// Handles the loss or resignation of `leader`. Searches for a new one if this replica followed it.
    pub fn lose_leader(&self, leader: NodeId) {
        if self.0.leader_view.forget_leader(leader) {
            self.find_leader();
        }
        // A parked group with TTLs rarely checks its quorum by itself.
        self.0.replica.earlier_deadline().notify_one();
    }

    /// Resumes replication to a node that was lost and is reachable again.
    pub fn node_returned(&self, node: NodeId) {
        if self.is_leader() && self.member_nodes().contains(&node) {
            self.touch();
            // Replication backs off exponentially while a follower cannot be reached.
            let group = self.clone();
            let nodes = [node];
            self.spawn(
                "reset-backoff",
                async move { drop(group.raft().trigger().reset_backoff(nodes).await) },
            );
        }
    }

    /// The leader that this replica follows, and its term.
    pub fn follows(&self) -> Option<(NodeId, u64)> {
        let Role::Follows(leader, term) = self.0.contact.role() else { return None };
        Some((leader, term))
    }

    /// How long the group has had its current leader.
    pub fn led_for(&self) -> Duration {
        self.0.search.last_vote.lock().map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    /// The nodes of all members.
    pub fn member_nodes(&self) -> BTreeSet<NodeId> {
        self.members().nodes().map(|(node, _)| *node).collect()
    }

    /// The nodes of all members, and whether each is a voter.
    pub fn member_roles(&self) -> BTreeMap<NodeId, bool> {
        let members = self.members();
        members.nodes().map(|(node, _)| (*node, members.voter_ids().any(|voter| voter == *node))).collect()
    }

    /// Whether the replica leads or follows a leader.
    pub(in crate::group) fn has_leader(&self) -> bool {
        self.0.contact.role().leader().is_some()
    }

    /// Call this whenever the vote, the leader or the members have changed.
    pub(in crate::group) fn on_roles_changed(&self) {
        let vote = {
            let metrics = self.0.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.membership_config.membership().nodes().map(|(node, _)| *node);
            for node in members.filter(|node| *node != self.node_id()) {
                self.0.peers.watch(node);
            }
            metrics.vote
        };
        self.0.peers.record_role_change();
        let mut last = self.0.search.last_vote.lock();
        if last.is_none_or(|(known, _)| known != vote) {
            *last = Some((vote, clock::now()));
        }
        drop(last);
        self.find_leader();
    }

    /// Whether a majority has reported within this time that it has no leader either. False once this replica knows
    /// that it was removed, because replicas that have missed their removal may be a majority of the members that they
    /// know.
    pub(in crate::group) fn was_group_leaderless(&self, within: Duration) -> bool {
        self.0.search.leaderless_at.lock().is_some_and(|at| at.elapsed() < within)
            && !self.knows_of_removal()
            && !planted::has(Mistake::LeaderlessTakenForRemoved)
    }

    /// Asks the other replicas for a leader that this one has not heard yet.
    pub async fn ask_for_leader(self) {
        if !self.has_leader() {
            self.ask_for_votes().await;
        }
    }

    /// Tries to become the leader now.
    pub async fn elect(&self) {
        if !self.has_leader() && self.ask_for_votes().await {
            self.campaign().await;
        }
    }

    /// Begins the first election of a group whose members all know the voters.
    pub(in crate::group) async fn elect_first(&self) {
        self.0.search.is_preferred.store(true, Ordering::SeqCst);
        self.elect().await;
    }

    fn defers_to_preferred(&self) -> bool {
        self.awaits_first_leader() && !self.0.search.is_preferred.load(Ordering::SeqCst) && !self.is_stopped()
    }

    /// Whether this replica's vote in an election, for itself or another candidate, is waiting for the disk.
    pub(crate) fn is_storing_vote(&self) -> bool {
        self.0.log.unsynced_vote().is_some()
    }

    /// Whether an election in which this replica takes part is waiting for a disk. Waits for other nodes are limited
    /// by the speed of this node's disk, so that a hanging disk does not hold up fast ones.
    pub(in crate::group) fn is_electing(&self) -> bool {
        if self.is_storing_vote() {
            return true;
        }
        match self.0.contact.role() {
            // Two candidates would grant each other pre-votes while a third voter stores the deciding vote.
            Role::Searches(None) if self.0.quorum.is_requesting_votes() => {
                let own = self.0.log.last_vote_sync();
                own.is_some_and(|own| own.end.elapsed() < (own.end - own.start) * PEER_SYNC_FACTOR)
            }
            Role::HandsOver(_) => {
                self.0.quorum.offered_at().is_some_and(|at| at.elapsed() < self.peer_sync_time())
            }
            _ => false,
        }
    }

    /// How long a peer with a disk like this node's may take to store a vote.
    pub(in crate::group) fn peer_sync_time(&self) -> Duration {
        self.0.log.engine().recent_sync_time() * PEER_SYNC_FACTOR
    }

    /// Begins an election, once no leader relies on this replica any more.
    async fn campaign(&self) {
        // The election would wait for the disk, and then disturb the next leader.
        if self.disk_state() == DiskState::Hanging || self.is_electing() {
            return;
        }
        self.touch();
        // openraft starts no election while it leads, even if this replica has given that up.
        let has_given_up = matches!(self.0.contact.role(), Role::HandsOver(_) | Role::Resigned);
        let terms_behind = self.0.search.highest_term.load(Ordering::Relaxed).saturating_sub(self.term());
        if has_given_up || (terms_behind > 0 && !self.has_leader()) {
            let skipped = terms_behind.max(1);
            let target = self.term() + skipped;
            let _ = self.skip_terms(skipped).await;
            // Repeat the pre-vote: while that vote was stored, another candidate may have begun, or be about to win the
            // skipped term.
            let is_granted = self.ask_for_votes().await;
            if !is_granted || self.0.search.highest_term.load(Ordering::Relaxed) > target {
                return;
            }
        }
        let elect = async {
            // Check again, because a leader's messages may have extended the vote hold for a long time.
            if self.may_campaign() && !self.has_leader() && !self.is_storing_vote() {
                let _ = self.raft().trigger().elect(false).await;
            }
        };
        self.0.vote_hold.vote(elect).await;
    }

    /// Whether another replica has said that the group has removed this one.
    pub(in crate::group) fn knows_of_removal(&self) -> bool {
        self.0.leader_view.is_removed(self.last_log_id())
    }

    fn last_log_id(&self) -> Option<LogId> {
        self.0.raft.data_metrics().borrow_watched().last_log
    }

    pub(in crate::group) fn members(&self) -> Membership {
        self.0.raft.server_metrics().borrow_watched().membership_config.membership().clone()
    }

    /// A voter stays one until its demotion is committed: until then the others may need its log.
    fn is_committed_voter(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut committed = metrics.committed_membership_config.voter_ids();
        committed.any(|node| node == self.node_id()) && !planted::has(Mistake::DemotedVoterRests)
    }

    /// Runs a pre-vote, and returns whether a quorum would elect this replica. A voter that leads answers with a
    /// heartbeat.
    async fn ask_for_votes(&self) -> bool {
        if !self.may_campaign() {
            return false;
        }
        let members = self.members();
        let mut term = self.term();
        // The second time, ask with the highest term that the voters reported.
        for _ in 0..2 {
            let (granted, highest) = self.ask_for_votes_after(term, &members).await;
            let is_voter =
                members.voter_ids().any(|node| node == self.node_id()) || self.is_committed_voter();
            if is_voter && is_quorum(&members, &granted) {
                return true;
            }
            if highest <= term {
                return false;
            }
            term = highest;
        }
        false
    }

    /// Sends a pre-vote for `term + 1` to one node.
    pub(in crate::group) async fn ask_for_vote(&self, node: NodeId, term: u64) -> Option<pb::VoteReply> {
        let last_log_id = self.last_log_id();
        let question = self.message_of(Body::PreVote(pb::VoteRequest {
            vote: Some(pb::Vote { term: term + 1, node_id: self.node_id().0, committed: false }),
            last_log_id: last_log_id.as_ref().map(log_id_to_pb),
            leader_transfer: false,
        }));
        let peers = &self.0.peers;
        let slow_max = Duration::from_millis(self.0.options.election_timeout_max_ms);
        let is_slow = peers.is_slow(node) && !peers.is_lost(node);
        let timeout = if is_slow { slow_max.max(ASK_TIMEOUT) } else { ASK_TIMEOUT };
        let answer = self.0.transport.call_within(timeout, node, pb::Lane::Control, question).await;
        let Body::VoteReply(reply) = answer.ok()?.body? else { return None };
        if reply.candidate_removed {
            self.0.leader_view.record_removal(last_log_id);
        }
        self.0.search.observe_term(reply.vote.map_or(0, |vote| vote.term));
        Some(reply)
    }

    async fn ask_for_votes_after(&self, term: u64, members: &Membership) -> (BTreeSet<NodeId>, u64) {
        let others: BTreeSet<NodeId> = members.voter_ids().filter(|node| *node != self.node_id()).collect();
        let ask = |node| async move { (node, self.ask_for_vote(node, term).await) };
        let mut answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        let mut granted = BTreeSet::from([self.node_id()]);
        let mut highest = term;
        let mut leaderless = granted.clone();
        while let Some((node, answer)) = answers.next().await {
            let Some(reply) = answer else { continue };
            if reply.granted {
                granted.insert(node);
            }
            if reply.lacks_leader && leaderless.insert(node) && is_quorum(members, &leaderless) {
                *self.0.search.leaderless_at.lock() = Some(clock::now());
            }
            highest = highest.max(reply.vote.map_or(0, |vote| vote.term));
            if is_quorum(members, &granted) {
                break;
            }
        }
        (granted, highest)
    }

    /// The delay before attempt number `attempt`, counted from 0: this voter's slot first, then exponential backoff
    /// with jitter.
    fn campaign_delay(&self, attempt: u32) -> Duration {
        if attempt > 0 {
            let longest = Duration::from_millis(self.0.options.election_timeout_max_ms);
            return (ELECTION_SLOT * (2 << attempt.min(4))).min(longest).mul_f64(rand::random());
        }
        let own = precedence(self.id(), self.node_id());
        let members = self.members();
        let voters: BTreeSet<NodeId> = members.voter_ids().collect();
        // Groups in use come first: there may be thousands to wake.
        let later = if self.is_parked() { PARKED_DELAY } else { Duration::ZERO };
        let is_ahead = |node: &&NodeId| !self.0.peers.is_lost(**node) && precedence(self.id(), **node) < own;
        later + ELECTION_SLOT * voters.iter().filter(is_ahead).count() as u32
    }

    /// When this replica may try to lead.
    fn next_attempt(&self, attempt: u32) -> Instant {
        let stored_at = self.0.search.last_vote.lock().map(|(_, at)| at);
        let voted_at = if self.is_electing() { Some(clock::now()) } else { stored_at };
        let voted = voted_at.map(|at| at + ELECTION_SLOT);
        // A damaged replica is the last resort: it alone may have the newest entries, which it then passes on.
        let later =
            Duration::from_millis(if self.is_damaged() { self.0.options.election_timeout_max_ms } else { 0 });
        // A leader that has given up has the longest log, so it would win again unless it gave the others a head start.
        let has_given_up = matches!(self.0.contact.role(), Role::HandsOver(_) | Role::Resigned);
        let offered_at = self.0.quorum.offered_at();
        let mut earliest = self.0.vote_hold.until().max(clock::now());
        if let Some(voted) = voted {
            earliest = earliest.max(voted);
        }
        if has_given_up && let Some(offered_at) = offered_at {
            earliest = earliest.max(offered_at + self.0.options.silence_max());
        }
        earliest + self.campaign_delay(attempt) + later
    }

    fn last_vote(&self) -> Option<Vote> {
        self.0.search.last_vote.lock().map(|(vote, _)| vote)
    }

    /// Returns whether this search task should exit, and marks the search as not running if it is over.
    fn is_found(&self) -> bool {
        let is_over = || self.has_leader() || self.is_stopped() || self.members().nodes().next().is_none();
        if !is_over() {
            return false;
        }
        self.0.search.is_running.store(false, Ordering::SeqCst);
        // Check again: the leader may have been lost just before the flag was cleared, when no other task could start a
        // search.
        is_over() || self.0.search.is_running.swap(true, Ordering::SeqCst)
    }

    pub(in crate::group) fn is_stopped(&self) -> bool {
        self.fatal_error().is_some() || self.0.raft.metrics().borrow_watched().running_state.is_err()
    }
}

fn is_quorum(members: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    reached_by_quorum(members, |node| nodes.contains(&node).then_some(())).is_some()
}

/// Campaigns until the group has a leader. The reference is weak, so that the sleeping task does not keep the replica
/// alive.
async fn search(group: Weak<Inner>) {
    let deferred_until = clock::now() + PREFERRED_HEAD_START;
    while clock::now() < deferred_until && group.upgrade().is_some_and(|it| Group(it).defers_to_preferred()) {
        tokio::time::sleep(ELECTION_SLOT).await;
    }
    let mut attempt = 0;
    loop {
        let (due, vote) = {
            let Some(inner) = group.upgrade() else { return };
            let group = Group(inner);
            if group.is_found() {
                return;
            }
            if attempt == 0 && group.0.leader_view.last_heard().is_none() {
                // The replica has just started. If there is a leader, it answers the pre-vote with a heartbeat.
                group.ask_for_votes().await;
            }
            (group.next_attempt(attempt), group.last_vote())
        };
        tokio::time::sleep_until(due.into()).await;
        let Some(inner) = group.upgrade() else { return };
        let group = Group(inner);
        // Reschedule if another candidate was faster or the vote hold was renewed. Replicas that just waited for the
        // end of the hold would all campaign at once.
        let has_voted = group.last_vote() != vote || group.is_electing();
        if group.has_leader() || has_voted || group.0.vote_hold.until() > clock::now() {
            continue;
        }
        attempt += 1;
        // Another election may have stored a vote while the pre-vote ran.
        if group.ask_for_votes().await && group.last_vote() == vote {
            group.campaign().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_turn_is_spread_evenly() {
        let mut first = [0; 3];
        for group in 1..=3_000 {
            let nodes = [1, 2, 3].map(NodeId);
            let best =
                nodes.iter().min_by_key(|node| precedence(GroupId(group), **node)).expect("there are nodes");
            first[best.0 as usize - 1] += 1;
        }
        assert!(first.iter().all(|count| (900..1_100).contains(count)), "{first:?}");
    }
}
