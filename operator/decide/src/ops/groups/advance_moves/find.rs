//! Adopts or removes learners whose purpose no operator remembers.

use super::FOUND_GRACE;
use crate::draft::Draft;
use crate::facts::GroupFacts;
use crate::memory::{MoveReason, MoveRecord};
use crate::observed::{GroupId, NodeId};
use crate::ops::shared::moves::{must_go, new_move, reason_to_leave};

/// Records an unknown learner as a move, and decides on it after a grace period.
pub fn record_unknown_learner(draft: &mut Draft, id: GroupId, group: &GroupFacts) {
    let Some(leader) = group.leader else { return };
    let now = draft.cluster().now;
    let known = draft.memory.moves.get(&id);
    let noted = known.filter(|note| leader.config.learners.contains(&note.add));
    let Some(&add) = noted.map(|note| &note.add).or(leader.config.learners.first()) else { return };
    if noted.is_none() {
        let note = new_move(draft, leader, add, None, MoveReason::Found);
        draft.memory.moves.insert(id, note);
    }
    let found = draft.memory.moves.get(&id).filter(|note| note.reason == MoveReason::Found);
    if found.is_some_and(|note| now >= note.since + draft.cluster().policy.grace(FOUND_GRACE)) {
        assign_unknown_learner(draft, id, group, add);
    }
}

/// Finds a purpose for an unknown learner: to replace a voter that must leave its node, to grow the group, or to
/// replace a voter that is unloaded or on a fuller node. Without one, the move keeps its reason `Found`, and the
/// learner is removed.
fn assign_unknown_learner(draft: &mut Draft, id: GroupId, group: &GroupFacts, add: NodeId) {
    let Some(leader) = group.leader else { return };
    draft.memory.moves.remove(&id);
    let mut planner = draft.planner();
    planner.apply(id, Some(add), None);
    let fits = |from: Option<NodeId>| planner.may_replace(id, from, add);
    let gone = leader.config.voters.iter().copied().find(|voter| must_go(draft, *voter));
    let unloaded = planner.least_wanted(id, |voter| group.is_unloaded(voter) && fits(Some(voter)));
    let fullest =
        planner.least_wanted(id, |voter| planner.load(voter) >= planner.load(add) + 2 && fits(Some(voter)));
    let grows = leader.config.voters.len() < draft.cluster().policy.replicas as usize;
    let (remove, reason) = match (gone, fullest) {
        (Some(gone), _) => (Some(gone), reason_to_leave(draft, gone)),
        (None, _) if grows => (None, MoveReason::Resize),
        (None, _) if unloaded.is_some() => (unloaded, MoveReason::Unloaded),
        (None, Some(full)) => (Some(full), MoveReason::Balance),
        (None, None) => (None, MoveReason::Found),
    };
    let since = draft.cluster().now.saturating_sub(draft.cluster().policy.grace(FOUND_GRACE));
    let note = MoveRecord { since, ..new_move(draft, leader, add, remove, reason) };
    draft.memory.moves.insert(id, note);
}
