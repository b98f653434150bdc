//! Moves replicas of groups whose zones do not follow the placement rule.

use crate::decision::OperationKind::Zones;
use crate::draft::Draft;
use crate::memory::MoveReason;
use crate::observed::GroupId;
use crate::ops::OperationState;
use crate::ops::shared::moves::{self, Budget};
use crate::policy::RebalanceMode;

pub fn run(draft: &mut Draft) -> OperationState {
    match draft.cluster().policy.rebalance.mode {
        RebalanceMode::Manual => OperationState::Idle,
        _ => repair(draft, draft.cluster().policy.rebalance.moves),
    }
}

/// Begins the moves that repair zones, at most `moves` at a time, whatever the rebalance mode.
pub fn repair(draft: &mut Draft, moves: u32) -> OperationState {
    let mut planner = draft.planner();
    let misplaced: Vec<GroupId> = planner.misplaced().collect();
    let mut budget = Budget::of(draft, moves);
    let mut possible = false;
    for group in misplaced {
        if draft.memory.moves.contains_key(&group) || budget.is_spent() {
            continue;
        }
        let Some((from, to)) = planner.zone_repair(group) else { continue };
        if !draft.facts.groups[&group].is_at_rest() {
            continue;
        }
        possible = true;
        if moves::begin(draft, &mut budget, group, to, Some(from), MoveReason::Zones) {
            planner.apply(group, Some(from), Some(to));
        }
    }
    if possible {
        OperationState::working(Zones, "move replicas to other zones")
    } else {
        OperationState::Idle
    }
}
