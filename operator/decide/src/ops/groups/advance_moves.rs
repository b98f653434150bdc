//! Advances every replica move by one step: the new replica catches up as a learner, a joint change of the voters
//! replaces the old replica, and the old replica is destroyed. The progress of a move is derived from the group's
//! configuration, so a new operator resumes at the right step; the memory only records the reason of a move and its
//! start time.

mod find;

use crate::decision::OperationKind;
use crate::draft::Draft;
use crate::facts::GroupFacts;
use crate::memory::{MoveReason, MoveRecord};
use crate::observed::{GroupId, Leader, NodeId, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::members;
use crate::ops::shared::moves::{goal, kind_of, must_go};
use crate::ops::shared::pods::is_outdated;
use crate::placement::membership::{Abort, Goal, Learner, Next, Progress};
use crate::planted::{Mistake, has};
use crate::step::Step;
use dtkv_client::v1::Headroom;

/// A learner whose purpose no operator remembers is left alone for this long, because a user may be moving the replica by hand.
const FOUND_GRACE: Seconds = 60;

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    if draft.cluster().identity.bootstrapped && facts.is_frozen() {
        // A learner cannot make progress without a leader, so this time must not count against it.
        let restarted = Progress::new(draft.cluster().now * 1_000);
        draft.memory.moves.values_mut().for_each(|note| note.progress = restarted);
        return OperationState::Idle;
    }
    draft.memory.moves.retain(|group, _| facts.groups.contains_key(group));
    for (&id, group) in &facts.groups {
        find::record_unknown_learner(draft, id, group);
        advance(draft, id, group);
    }
    if let Some((group, note)) = draft.memory.moves.iter().next() {
        let text = format!("move a replica of group {group} to node {}", note.add);
        let waiting_for = match note.reason {
            MoveReason::Found => "the plan to need this learner, which is removed otherwise",
            _ => "the new replica to catch up",
        };
        return OperationState::waiting(kind_of(note.reason), text, waiting_for);
    }
    let mut groups = facts.groups.iter();
    match groups.find(|(_, group)| group.leader.is_some() && !group.is_at_rest()) {
        Some((id, _)) => {
            let text = format!("change the members of group {id}");
            OperationState::waiting(OperationKind::Move, text, "the change to be committed")
        }
        None => OperationState::Idle,
    }
}

/// Takes the step that the configuration of the group calls for.
fn advance(draft: &mut Draft, id: GroupId, group: &GroupFacts) {
    let Some(leader) = group.leader else { return };
    if !leader.config.committed || group.is_disputed() {
        return;
    }
    if !leader.config.outgoing.is_empty() {
        if !has(Mistake::JointChangeLeft) {
            members::advance(draft, id, group, Goal::default());
        }
        return;
    }
    destroy_leftovers(draft, id, group, leader);
    let now = draft.cluster().now;
    let nodes = &draft.facts.cluster.nodes;
    let Some(note) = draft.memory.moves.get_mut(&id) else { return };
    let learner = members::learner(&mut note.progress, now, group, leader, note.add);
    let store = nodes.get(&note.add).and_then(|node| node.store.answer());
    let is_full = store.is_some_and(|store| store.memory_low || store.disk_low);
    let learner = note.progress.check_reserve(now * 1_000, learner, is_full);
    let note = note.clone();
    let next = members::next(draft, group, leader, goal(&note), learner);
    match next {
        Next::Done | Next::Abort(_) if leader.config.voters.contains(&note.add) => complete(draft, id, &note),
        _ if leader.config.voters.contains(&note.add) => _ = members::take(draft, id, group, next),
        _ if note.reason == MoveReason::Found => remove_found(draft, id, group, &note),
        _ if !is_wanted(draft, leader, &note) => _ = give_up(draft, id, group, note.add),
        Next::Abort(Abort::Outdated) => _ = give_up(draft, id, group, note.add),
        // Applies even before the learner is added: a node that keeps refusing a learner must not block the other moves
        // to it.
        _ if matches!(learner, Learner::CannotLoad | Learner::Stalled) => {
            fail(draft, id, group, &note, learner)
        }
        _ if now >= note.since + draft.cluster().policy.rebalance.catch_up => {
            fail(draft, id, group, &note, learner)
        }
        Next::AddLearner { .. } => add_again(draft, id, group, note.add, next),
        _ => _ = members::take(draft, id, group, next),
    }
}

/// Destroys replicas that no configuration names.
fn destroy_leftovers(draft: &mut Draft, id: GroupId, group: &GroupFacts, leader: &Leader) {
    let Some(observed) = group.group else { return };
    let coming = draft.memory.moves.get(&id).map(|note| note.add);
    for &node in observed.replicas.keys() {
        let joined = draft.facts.nodes.get(&node).is_some_and(|facts| facts.joined);
        let counts = leader.config.names(node) && !has(Mistake::CountingReplicasDestroyed);
        let fits = joined && !counts && coming != Some(node);
        // The first configuration has removed no replica, so one with entries is not from this group.
        let is_explained = leader.config.index > 0 || observed.replicas[&node].is_blank();
        if fits && is_explained && draft.facts.most_answer(node) {
            draft.take(Step::DestroyReplica { node, group: id, removed_at: leader.config.index });
        }
    }
}

/// Ends a move. Balancing must not bring a replica straight back to the node that could not load it.
fn complete(draft: &mut Draft, id: GroupId, note: &MoveRecord) {
    draft.memory.moves.remove(&id);
    if let Some(node) = note.remove
        && note.reason == MoveReason::Unloaded
    {
        let headroom = draft.memory.headroom.get(&node).copied().unwrap_or_default();
        back_off(draft, id, node, only_memory(headroom));
    }
}

fn remove_found(draft: &mut Draft, id: GroupId, group: &GroupFacts, note: &MoveRecord) {
    if draft.cluster().now >= note.since + draft.cluster().policy.grace(FOUND_GRACE) {
        give_up(draft, id, group, note.add);
    }
}

/// Whether the reason of the move still holds.
fn is_wanted(draft: &Draft, leader: &Leader, note: &MoveRecord) -> bool {
    let fit = draft.facts.nodes.get(&note.add).is_some_and(|node| !node.lost && !node.offline);
    // A full node may never catch up, and the move would hold up the restart that gives it more memory.
    let is_stuck = draft.cluster().nodes.get(&note.add).is_some_and(|node| {
        node.store.answer().is_some_and(|store| store.memory_low)
            && node.pod.as_ref().is_some_and(|pod| is_outdated(draft, pod))
    });
    let size = leader.config.voters.len();
    let replicas = draft.cluster().policy.replicas as usize;
    let stays = note.remove.is_some_and(|remove| leader.config.voters.contains(&remove));
    fit && !is_stuck
        && match note.reason {
            MoveReason::Drain | MoveReason::Repair => {
                note.remove.is_some_and(|remove| stays && must_go(draft, remove))
            }
            // Go on even if an unloaded voter has been loaded again, because that may not last.
            MoveReason::Unloaded | MoveReason::Zones | MoveReason::Balance => stays && size <= replicas,
            MoveReason::Resize => size < replicas,
            MoveReason::Found => false,
        }
}

/// Ends a move, and removes its learner if that was added. Returns whether it could.
fn give_up(draft: &mut Draft, id: GroupId, group: &GroupFacts, node: NodeId) -> bool {
    let is_learner = group.leader.is_some_and(|leader| leader.config.learners.contains(&node));
    let has_ended = !is_learner || members::advance(draft, id, group, Goal::remove_learner(node));
    if has_ended {
        draft.memory.moves.remove(&id);
    }
    has_ended
}

/// Gives up a learner that cannot load or does not catch up, and backs off from its node.
fn fail(draft: &mut Draft, id: GroupId, group: &GroupFacts, note: &MoveRecord, learner: Learner) {
    if !give_up(draft, id, group, note.add) {
        return;
    }
    let (what, headroom) = match learner {
        Learner::CannotLoad => ("does not fit into memory", only_memory(note.headroom)),
        Learner::Stalled => ("has stopped making progress", note.headroom),
        Learner::Loading | Learner::Missing | Learner::Loaded => ("did not catch up in time", note.headroom),
    };
    let text = format!("the new replica of group {id} on node {} {what} and is removed", note.add);
    draft.warn("ReplicaDidNotCatchUp", text);
    if !is_outage(draft, note) {
        back_off(draft, id, note.add, headroom);
    }
}

/// Whether the learner's node is down for a reason other than its memory. There is no back-off then, so a repair
/// continues once the node is back.
fn is_outage(draft: &Draft, note: &MoveRecord) -> bool {
    let pod = draft.cluster().nodes.get(&note.add).and_then(|node| node.pod.as_ref());
    let was_killed = pod.and_then(|pod| pod.oom_killed_at).is_some_and(|at| at >= note.since);
    !serves(draft, note.add) && !was_killed
}

fn back_off(draft: &mut Draft, id: GroupId, node: NodeId, headroom: Headroom) {
    let retry_at = draft.cluster().now + draft.cluster().policy.rebalance.back_off;
    draft.memory.failed_learners.record(id, node, headroom, retry_at);
}

/// The headroom to record for a replica that lacks memory. It omits the disk, because more disk space would not help.
fn only_memory(headroom: Headroom) -> Headroom {
    Headroom { disk_bytes: None, ..headroom }
}

fn serves(draft: &Draft, node: NodeId) -> bool {
    draft.facts.nodes.get(&node).is_some_and(|facts| facts.serving)
}

/// Adds the learner again: the call failed, or a user has undone it.
fn add_again(draft: &mut Draft, id: GroupId, group: &GroupFacts, node: NodeId, next: Next) {
    if !(serves(draft, node) && group.is_at_rest() && members::take(draft, id, group, next)) {
        draft.memory.moves.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::FOUND_GRACE;
    use crate::simulation::{Operator, converged, policy};

    /// Seconds until a new operator promotes the learner that its predecessor added.
    fn time_to_resume(grace_limit: Option<u64>) -> u64 {
        let (mut world, mut operator) = converged(policy(3, 3, 3));
        world.policy.nodes = 4;
        world.policy.grace_limit = grace_limit;
        let mut time_until = |operator: &mut Operator, has_learner: bool| {
            let reached = (0..300).find(|_| {
                operator.reconcile(&mut world, usize::MAX);
                world.tick(1);
                world.groups.values().any(|group| !group.config.learners.is_empty()) == has_learner
            });
            reached.expect("it does not happen")
        };
        time_until(&mut operator, true);
        time_until(&mut Operator::new(), false)
    }

    #[test]
    fn an_unknown_learner_is_left_alone_for_the_grace_period() {
        assert!(time_to_resume(None) >= FOUND_GRACE);
        assert!((10..20).contains(&time_to_resume(Some(10))));
    }
}
