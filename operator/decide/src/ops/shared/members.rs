//! Membership changes of one group. The planner computes each step; this module converts the operator's observation for
//! it, and turns its answer into a step of the decision.

use crate::draft::Draft;
use crate::facts::GroupFacts;
use crate::observed::{Doubt, GroupId, Leader, NodeId, Peer, Replica, Seconds};
use crate::placement::membership::{Goal, Learner, Next, Progress, next_step};
use crate::planted::{Mistake, has};
use crate::step::Step;
use dtkv_client::v1::{GroupStatus, Integrity, PeerProgress};
use std::collections::BTreeSet;

/// The next step toward a goal.
pub fn next(draft: &Draft, group: &GroupFacts, leader: &Leader, goal: Goal, learner: Learner) -> Next {
    next_step(goal, &leader_status(group, leader), learner, successor(draft, group, leader, leader.node))
}

/// Takes the next step toward a goal that adds no voter. Returns whether there was one.
pub fn advance(draft: &mut Draft, id: GroupId, group: &GroupFacts, goal: Goal) -> bool {
    let Some(leader) = group.leader else { return false };
    let step = next(draft, group, leader, goal, Learner::Loading);
    take(draft, id, group, step)
}

/// The state of the new replica on a node.
pub fn learner(
    progress: &mut Progress,
    now: Seconds,
    group: &GroupFacts,
    leader: &Leader,
    node: NodeId,
) -> Learner {
    if has(Mistake::LoadingIgnored) {
        return Learner::Loaded;
    }
    let own = replica(group, node).map(replica_status);
    progress.observe(now * 1_000, &leader_status(group, leader), node, own.as_ref())
}

/// Adds a step to the decision, if the group has the majorities for it. Returns whether it has.
pub fn take(draft: &mut Draft, id: GroupId, group: &GroupFacts, next: Next) -> bool {
    let Some(leader) = group.leader else { return false };
    let config = &leader.config;
    let present = if config.outgoing.is_empty() { &config.voters } else { &config.outgoing };
    let leader = leader.node;
    let config_index = config.index;
    match next {
        Next::TransferLeader { to } => draft.take(Step::TransferLeader { group: id, leader, to }),
        _ if !group.has_majority(present) => false,
        Next::AddLearner { node } => draft.take(Step::AddLearner { group: id, leader, node, config_index }),
        Next::ChangeMembership { voters, learners } => {
            let voters = BTreeSet::from_iter(voters);
            let learners = BTreeSet::from_iter(learners);
            // The planner assumes that the leader is healthy, so count the majority again. It has checked a learner
            // that it promotes.
            let counts = |node: &&NodeId| group.counts(**node) || config.learners.contains(node);
            let config_index = config_index + u64::from(has(Mistake::GuardMissing));
            2 * voters.iter().filter(counts).count() > voters.len()
                && draft.take(Step::ChangeMembership { group: id, leader, config_index, voters, learners })
        }
        Next::Wait(_) | Next::Done | Next::Abort(_) => false,
    }
}

/// The healthy voter that should lead next: if possible one that may lead groups, then by priority, and then the one
/// with most of the log. Never one whose node evicts its leaders, because it would hand the group back.
pub fn successor(draft: &Draft, group: &GroupFacts, leader: &Leader, not: NodeId) -> Option<NodeId> {
    let rank = |node: &NodeId| {
        draft.facts.placement_input.nodes.get(node).map(|node_input| (node_input.leads, node_input.priority))
    };
    let serves = |node: &NodeId| draft.facts.nodes.get(node).is_some_and(|facts| facts.serving);
    let keeps_it =
        |node: &NodeId| draft.cluster().nodes[node].store.answer().is_some_and(|store| !store.evicting);
    let matched = |node: &NodeId| leader.peers.get(node).map_or(0, |peer| peer.matched);
    let healthy =
        leader.config.voters.iter().copied().filter(|node| *node != not && group.healthy.contains(node));
    healthy
        .filter(serves)
        .filter(keeps_it)
        .max_by_key(|node| (rank(node), matched(node), std::cmp::Reverse(*node)))
}

/// The leader's status, for the planner. A voter that does not help to commit is shown as out of contact, even if the
/// leader hears its node.
fn leader_status(group: &GroupFacts, leader: &Leader) -> GroupStatus {
    let config = &leader.config;
    let peer = |(&node_id, peer): (&NodeId, &Peer)| {
        let is_trusted = config.learners.contains(&node_id) || group.counts(node_id);
        PeerProgress {
            node_id,
            match_index: peer.matched,
            last_contact_ms: if is_trusted { peer.contact_ms } else { u64::MAX },
            snapshot_in_flight: peer.gets_snapshot,
            snapshot_sent_bytes: peer.snapshot_sent,
        }
    };
    let integrity = if group.is_disputed() { Integrity::Disputed } else { Integrity::Sound };
    GroupStatus {
        node_id: leader.node,
        term: leader.term,
        generation: replica(group, leader.node).map_or(0, |replica| replica.end.generation),
        voters: config.voters.iter().copied().collect(),
        learners: config.learners.iter().copied().collect(),
        outgoing_voters: config.outgoing.iter().copied().collect(),
        config_index: config.index,
        config_committed: config.committed,
        commit_index: leader.commit,
        tree_bytes: leader.tree_bytes,
        peers: leader.peers.iter().map(peer).collect(),
        integrity: integrity.into(),
        ..GroupStatus::default()
    }
}

/// A learner's own status, with only the fields that the planner reads.
fn replica_status(replica: &Replica) -> GroupStatus {
    let integrity = match replica.doubt {
        None => Integrity::Sound,
        Some(Doubt::Damaged(_)) => Integrity::Damaged,
        Some(Doubt::Disputed) => Integrity::Disputed,
    };
    GroupStatus {
        generation: replica.end.generation,
        applied_index: replica.applied,
        failure: replica.failure.clone().unwrap_or_default(),
        unloaded_bytes: replica.is_unloaded.into(),
        integrity: integrity.into(),
        ..GroupStatus::default()
    }
}

fn replica<'a>(group: &GroupFacts<'a>, node: NodeId) -> Option<&'a Replica> {
    group.group?.replicas.get(&node)
}
