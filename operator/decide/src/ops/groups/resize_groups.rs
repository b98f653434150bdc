//! Brings groups to the specified number of voters, one group and one voter at a time. Restored and revived groups begin
//! with a single copy of their data, so as many of them grow at a time as replicas may move.

use crate::decision::OperationKind::Resize;
use crate::draft::Draft;
use crate::facts::Health;
use crate::memory::MoveReason;
use crate::observed::{GroupId, Origin};
use crate::ops::OperationState;
use crate::ops::shared::members::replace;
use crate::ops::shared::moves::{self, Budget, must_go};

pub fn run(draft: &mut Draft) -> OperationState {
    let wanted = draft.cluster().policy.replicas as usize;
    let facts = draft.facts;
    let differs = |id: &GroupId| {
        let group = &facts.groups[id];
        group.leader.is_some_and(|leader| leader.config.voters.len() != wanted)
            && !draft.memory.moves.contains_key(id)
    };
    let next = facts.groups.keys().copied().find(|id| differs(id) && facts.groups[id].is_at_rest());
    let Some(id) = next else { return OperationState::Idle };
    let size = facts.groups[&id].leader.map_or(0, |leader| leader.config.voters.len());
    let text = format!("change group {id} from {size} to {wanted} voters");
    let waiting_for = "its voters to be healthy, and a node that can take a replica";
    let has_begun = if size < wanted { grow(draft, id) } else { shrink(draft, id) };
    match has_begun {
        true => OperationState::waiting(Resize, text, waiting_for),
        false => OperationState::blocked(Resize, text, waiting_for),
    }
}

fn grow(draft: &mut Draft, id: GroupId) -> bool {
    let mut replicas = draft.facts.groups[&id].group.into_iter().flat_map(|group| group.replicas.values());
    let is_urgent = replicas.any(|replica| replica.origin != Origin::Empty);
    let mut budget = Budget::of(draft, if is_urgent { draft.cluster().policy.rebalance.moves } else { 1 });
    let refused = |to| budget.is_full(to) || draft.memory.back_off.contains_key(&(id, to));
    let target = draft.board().best_target(id, None, refused);
    target.is_some_and(|add| moves::begin(draft, &mut budget, id, add, None, MoveReason::Resize))
}

/// Removes one voter, if possible an unhealthy one, then one that must leave its node anyway, then one in a crowded
/// zone or on a full node. The leader goes only if its own zone is the crowded one. Returns whether the change has
/// begun.
pub fn shrink(draft: &mut Draft, id: GroupId) -> bool {
    let group = &draft.facts.groups[&id];
    let Some(leader) = group.leader else { return false };
    let board = draft.board();
    let leaves = board
        .least_wanted(id, |node| must_go(draft, node) && !group.healthy.contains(&node))
        .or_else(|| board.least_wanted(id, |node| !group.healthy.contains(&node)))
        .or_else(|| board.least_wanted(id, |node| must_go(draft, node)))
        .or_else(|| board.least_wanted(id, |_| true));
    let Some(leaves) =
        leaves.filter(|leaves| group.health == Health::Healthy || !group.healthy.contains(leaves))
    else {
        return false;
    };
    let mut voters = leader.config.voters.clone();
    voters.remove(&leaves);
    replace(draft, id, group, leader, leaves, voters, leader.config.learners.clone())
}
