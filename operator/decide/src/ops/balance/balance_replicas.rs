//! Moves replicas until all nodes carry a similar load.

use crate::decision::OperationKind::Balance;
use crate::draft::Draft;
use crate::memory::MoveReason;
use crate::ops::OperationState;
use crate::ops::shared::moves::{self, Budget};
use crate::placement::{Move, MoveScope, PlacementInput, Plan, plan_replicas};
use crate::planted::{Mistake, has};
use crate::policy::RebalanceMode;
use std::collections::BTreeSet;

/// Maximum number of moves that are planned ahead, to report their number.
const LOOK_AHEAD: usize = 256;

pub fn run(draft: &mut Draft) -> OperationState {
    if !draft.is_calm() {
        record_delay(draft);
        return OperationState::Idle;
    }
    let mut placement_input = draft.facts.after_moves(&draft.memory);
    placement_input.by_bytes = draft.cluster().policy.rebalance.mode == RebalanceMode::Automatic;
    let mut plan =
        around_failed_learners(placement_input, |it| plan_replicas(it, &MoveScope::default(), LOOK_AHEAD));
    if has(Mistake::BalancedForEver) {
        let needless =
            draft.planner().least_wanted(1, |_| true).zip(draft.planner().best_target(1, None, |_| false));
        plan.moves.extend(needless.map(|(from, to)| Move { group: 1, from, to, bytes: 0 }));
    }
    draft.unbalanced = Some(plan.moves.len() as u32);
    match draft.cluster().policy.rebalance.mode {
        RebalanceMode::Manual => OperationState::Idle,
        _ => carry_out(draft, &plan, draft.cluster().policy.rebalance.moves),
    }
}

/// Records balancing as postponed work. Otherwise a cluster that is never healthy for long enough would stay unbalanced
/// without any report.
fn record_delay(draft: &mut Draft) {
    let facts = draft.facts;
    let policy = &draft.cluster().policy;
    if policy.rebalance.mode == RebalanceMode::Manual {
        return;
    }
    let mut placement_input = facts.after_moves(&draft.memory);
    placement_input.groups.values_mut().for_each(|group| group.movable = true);
    if !plan_replicas(&placement_input, &MoveScope::default(), 1).moves.is_empty() {
        let calm = policy.grace(policy.rebalance.calm);
        draft.postpone("balance replicas", &format!("all nodes and groups to stay healthy for {calm} s"));
    }
}

/// A plan that avoids the nodes on which learners have failed. If that leaves no move, returns the plan that includes
/// those nodes, so that the cluster does not count as balanced.
pub fn around_failed_learners(
    mut placement_input: PlacementInput,
    plan: impl Fn(&PlacementInput) -> Plan,
) -> Plan {
    let possible = plan(&placement_input);
    if !possible.moves.is_empty() || placement_input.groups.values().all(|group| group.excluded.is_empty()) {
        return possible;
    }
    placement_input.groups.values_mut().for_each(|group| group.excluded.clear());
    plan(&placement_input)
}

/// Begins the first moves of a plan, at most this many at a time.
pub fn carry_out(draft: &mut Draft, plan: &Plan, moves: u32) -> OperationState {
    let Some(first) = plan.moves.first() else { return OperationState::Idle };
    if draft.facts.after_moves(&draft.memory).groups[&first.group].excluded.contains(&first.to) {
        let waiting_for =
            format!("another attempt, because a replica on node {} did not load or catch up", first.to);
        draft.postpone("balance replicas", &waiting_for);
        return OperationState::Idle;
    }
    let mut budget = Budget::of(draft, moves);
    // A second move of a group depends on its first.
    let mut seen = BTreeSet::new();
    for one in plan.moves.iter().filter(|one| seen.insert(one.group)) {
        if budget.is_spent() {
            break;
        }
        moves::begin(draft, &mut budget, one.group, one.to, Some(one.from), MoveReason::Balance);
    }
    OperationState::working(Balance, format!("balance replicas with {} moves", plan.moves.len()))
}
