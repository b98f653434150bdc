//! Takes every move one step further: the new replica learns, a joint change of the voters replaces the old one, and
//! that is destroyed. The progress of a move is derived from the group's configuration, so a new operator resumes at
//! the right step; the memory only records the reason of a move and its beginning.

mod find;

use crate::decision::OperationKind;
use crate::draft::Draft;
use crate::facts::{GroupFacts, keeps_up, majority};
use crate::memory::{MoveNote, MoveReason};
use crate::observed::{GroupId, Leader, NodeId, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::members::{change, replace, successor};
use crate::ops::shared::moves::must_go;
use crate::ops::shared::pods::is_outdated;
use crate::planted::{Mistake, has};
use crate::step::Step;
use std::collections::BTreeSet;

/// A learner whose purpose no operator remembers is left alone for this long, because a user may be moving the replica by hand.
const FOUND_GRACE: Seconds = 60;
/// A learner that lacks at most this many entries has caught up.
const ALMOST_NOTHING: u64 = 16;
/// One that lacks more has caught up once it has kept up in this many observations.
const SAMPLES: u32 = 3;

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    if draft.cluster().identity.bootstrapped && facts.is_frozen() {
        return OperationState::Idle;
    }
    let now = draft.cluster().now;
    draft.memory.back_off.retain(|_, until| *until > now);
    draft.memory.moves.retain(|group, _| facts.groups.contains_key(group));
    for (&id, group) in &facts.groups {
        find::note_learner(draft, id, group);
        advance(draft, id, group);
    }
    if let Some((group, note)) = draft.memory.moves.iter().next() {
        let text = format!("move a replica of group {group} to node {}", note.add);
        return OperationState::waiting(kind_of(note.reason), text, "the new replica to catch up");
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

fn kind_of(reason: MoveReason) -> OperationKind {
    match reason {
        MoveReason::Repair => OperationKind::Repair,
        MoveReason::Drain => OperationKind::Drain,
        MoveReason::Zones => OperationKind::Zones,
        MoveReason::Balance => OperationKind::Balance,
        MoveReason::Resize => OperationKind::Resize,
        MoveReason::Found => OperationKind::Move,
    }
}

/// Takes the step that the configuration of the group calls for.
fn advance(draft: &mut Draft, id: GroupId, group: &GroupFacts) {
    let Some(leader) = group.leader else { return };
    if !leader.config.committed || group.is_disputed() {
        return;
    }
    if !leader.config.outgoing.is_empty() {
        if has(Mistake::JointChangeLeft) {
            return;
        }
        let (voters, learners) = (leader.config.voters.clone(), leader.config.learners.clone());
        change(draft, id, group, voters, learners);
        return;
    }
    destroy_leftovers(draft, id, group, leader);
    let Some(note) = draft.memory.moves.get(&id).cloned() else { return };
    if leader.config.voters.contains(&note.add) {
        leave(draft, id, group, leader, &note);
    } else if leader.config.learners.contains(&note.add) {
        promote(draft, id, group, leader, note);
    } else {
        add_again(draft, id, group, leader, &note);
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

/// The new replica votes. If the old one had to keep leading until now, another step removes it.
fn leave(draft: &mut Draft, id: GroupId, group: &GroupFacts, leader: &Leader, note: &MoveNote) {
    let Some(remove) = note.remove.filter(|remove| leader.config.voters.contains(remove)) else {
        draft.memory.moves.remove(&id);
        return;
    };
    let mut voters = leader.config.voters.clone();
    voters.remove(&remove);
    if voters.is_empty() {
        draft.memory.moves.remove(&id);
        return;
    }
    replace(draft, id, group, leader, remove, voters, leader.config.learners.clone());
}

/// Waits until the learner has the log, and then makes it a voter in the place of the old one.
fn promote(draft: &mut Draft, id: GroupId, group: &GroupFacts, leader: &Leader, mut note: MoveNote) {
    let now = draft.cluster().now;
    let mut learners = leader.config.learners.clone();
    learners.remove(&note.add);
    // An unloaded learner keeps up with the log, but must not replace a replica that serves, or soon will again.
    let is_better = |old| {
        !group.is_unloaded(old) && draft.facts.nodes.get(&old).is_some_and(|node| !node.lost && !node.offline)
    };
    let is_worse = group.is_unloaded(note.add) && note.remove.is_some_and(is_better);
    let too_late = now >= note.since + draft.cluster().policy.rebalance.catch_up || is_worse;
    if too_late || !is_wanted(draft, leader, &note) {
        if note.reason != MoveReason::Found || now >= note.since + draft.cluster().policy.grace(FOUND_GRACE) {
            give_up(draft, id, group, leader, &note, learners, too_late);
        }
        return;
    }
    if now > note.sampled {
        note.caught_up = if keeps_up(leader, note.add) { note.caught_up + 1 } else { 0 };
        note.sampled = now;
        draft.memory.moves.insert(id, note.clone());
    }
    if note.reason == MoveReason::Found || !has_caught_up(leader, &note) || group.doubts(note.add) {
        return;
    }
    let mut voters = leader.config.voters.clone();
    voters.insert(note.add);
    match note.remove {
        // If only the new replica can take over from a leader that leaves, the group has a voter more for a moment.
        Some(remove) if remove != leader.node || successor(draft, group, leader, remove).is_some() => {
            voters.remove(&remove);
            replace(draft, id, group, leader, remove, voters, learners);
        }
        _ => {
            change(draft, id, group, voters, learners);
        }
    }
}

fn has_caught_up(leader: &Leader, note: &MoveNote) -> bool {
    let Some(peer) = leader.peers.get(&note.add) else { return false };
    keeps_up(leader, note.add)
        && (peer.matched + ALMOST_NOTHING >= leader.commit || note.caught_up >= SAMPLES)
}

/// Whether the reason of the move still holds.
fn is_wanted(draft: &Draft, leader: &Leader, note: &MoveNote) -> bool {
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
            MoveReason::Zones | MoveReason::Balance => stays && size <= replicas,
            MoveReason::Resize => size < replicas,
            MoveReason::Found => false,
        }
}

/// Removes the learner again.
fn give_up(
    draft: &mut Draft,
    id: GroupId,
    group: &GroupFacts,
    leader: &Leader,
    note: &MoveNote,
    learners: BTreeSet<NodeId>,
    too_late: bool,
) {
    if change(draft, id, group, leader.config.voters.clone(), learners) {
        let now = draft.cluster().now;
        if too_late {
            let until = now + draft.cluster().policy.rebalance.back_off;
            draft.memory.back_off.insert((id, note.add), until);
            draft.warn(
                "ReplicaDidNotCatchUp",
                format!(
                    "the new replica of group {id} on node {} did not catch up in time and is removed",
                    note.add
                ),
            );
        }
        draft.memory.moves.remove(&id);
    }
}

/// Adds the learner again: the call failed, or a user has undone it.
fn add_again(draft: &mut Draft, id: GroupId, group: &GroupFacts, leader: &Leader, note: &MoveNote) {
    let now = draft.cluster().now;
    let too_late = now >= note.since + draft.cluster().policy.rebalance.catch_up;
    let reachable = draft.facts.nodes.get(&note.add).is_some_and(|node| node.serving);
    let has_majority = group.healthy_of(&leader.config.voters) >= majority(leader.config.voters.len());
    if too_late || !reachable || !has_majority || !is_wanted(draft, leader, note) || !group.is_at_rest() {
        draft.memory.moves.remove(&id);
        return;
    }
    let (leader, config_index) = (leader.node, leader.config.index);
    if !draft.take(Step::AddLearner { group: id, leader, node: note.add, config_index }) {
        draft.memory.moves.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::FOUND_GRACE;
    use crate::simulation::{Operator, policy, settled};

    /// Seconds until a new operator promotes the learner that its predecessor added.
    fn time_to_resume(grace_limit: Option<u64>) -> u64 {
        let (mut world, mut operator) = settled(policy(3, 3, 3));
        (world.policy.nodes, world.policy.grace_limit) = (4, grace_limit);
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
