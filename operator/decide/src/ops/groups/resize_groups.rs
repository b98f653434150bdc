//! Removes the voters that groups have beyond the specified number, one group and one voter at a time. Missing voters
//! are more urgent; `repair_groups` adds those.

use crate::decision::OperationKind::Resize;
use crate::draft::Draft;
use crate::observed::GroupId;
use crate::ops::OperationState;
use crate::ops::shared::members;
use crate::ops::shared::moves::must_go;
use crate::placement::Planner;
use crate::placement::membership::Goal;

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    let wanted = draft.cluster().policy.replicas as usize;
    let size = |id: &GroupId| facts.groups[id].leader.map_or(0, |leader| leader.config.voters.len());
    let is_due = |id: &GroupId| {
        size(id) > wanted && facts.groups[id].is_at_rest() && !draft.memory.moves.contains_key(id)
    };
    let mut due: Vec<GroupId> = facts.groups.keys().copied().filter(is_due).collect();
    due.sort_by_key(size);
    let Some(first) = due.first() else { return OperationState::Idle };
    let planner = draft.planner();
    let begun = due.iter().find(|id| shrink(draft, &planner, **id));
    let id = begun.unwrap_or(first);
    let text = format!("change group {id} from {} to {wanted} voters", size(id));
    match begun {
        Some(_) => OperationState::waiting(Resize, text, "the change to be committed"),
        None => OperationState::blocked(Resize, text, "its voters to be healthy"),
    }
}

/// Removes one voter, if possible an unhealthy one, then one that must leave its node anyway, then one in a crowded
/// zone or on a full node. The leader goes only if its own zone is the crowded one. Returns whether the change has
/// begun.
pub fn shrink(draft: &mut Draft, planner: &Planner, id: GroupId) -> bool {
    let group = &draft.facts.groups[&id];
    let leaves = planner
        .least_wanted(id, |node| must_go(draft, node) && !group.counts(node))
        .or_else(|| planner.least_wanted(id, |node| !group.counts(node)))
        .or_else(|| planner.least_wanted(id, |node| group.is_unloaded(node)))
        .or_else(|| planner.least_wanted(id, |node| must_go(draft, node)))
        .or_else(|| planner.least_wanted(id, |_| true));
    let goal = Goal { add: None, remove: leaves, voters: draft.cluster().policy.replicas as usize };
    members::advance(draft, id, group, goal)
}
