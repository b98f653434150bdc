//! Moves the replicas off nodes that are drained or removed. For a node that does not serve, or whose claim was deleted,
//! `repair_groups` begins the moves, and this operation only reports on them.

use crate::decide::progress::STALLED_AFTER;
use crate::decision::{OperationKind, ProblemKind};
use crate::draft::Draft;
use crate::memory::MoveReason;
use crate::observed::{GroupId, NodeId};
use crate::ops::OperationState;
use crate::ops::groups::resize_groups;
use crate::ops::shared::capacity::{self, remaining, too_little_headroom};
use crate::ops::shared::moves::{self, Budget, must_go};
use crate::ops::shared::repairs;
use crate::placement::{Margin, Planner};
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let leaving: Vec<NodeId> = leaving(draft);
    let mut budget = Budget::of(draft, draft.cluster().policy.rebalance.moves);
    let mut planner = draft.planner();
    let mut left = 0;
    let mut stalled = Vec::new();
    for &node in &leaving {
        let mut hosted: Vec<GroupId> = draft.facts.hosted.get(&node).into_iter().flatten().copied().collect();
        hosted.sort_by_key(|group| draft.facts.groups[group].is_empty());
        left += hosted.len();
        if !hosted.is_empty() && is_stalled(draft, node, hosted.len() as u32) {
            stalled.push(node);
        }
        for group in hosted {
            empty(draft, &mut budget, &mut planner, group, node);
        }
    }
    draft.memory.drains.retain(|node, _| leaving.contains(node));
    if left == 0 {
        return leftovers(draft);
    }
    if !stalled.is_empty() {
        draft.raise(ProblemKind::DrainStalled, explain(draft, &stalled));
    }
    let first = leaving.iter().find(|node| draft.facts.is_member(**node)).copied().unwrap_or_default();
    let kind = match moves::reason_to_leave(draft, first) {
        MoveReason::Repair => OperationKind::Replace,
        _ => OperationKind::Drain,
    };
    // A repair that needs more memory must not block the rollout that brings it.
    if kind == OperationKind::Replace
        && draft.memory.moves.is_empty()
        && draft.problems.contains_key(&ProblemKind::ReplicaFitsNowhere)
    {
        return OperationState::Idle;
    }
    // Nor must a drain whose data has outgrown the remaining nodes since it began.
    if kind == OperationKind::Drain
        && draft.memory.moves.is_empty()
        && let Some(why) = too_little_headroom(draft, &remaining(draft).collect())
    {
        return OperationState::NeedsUser(
            ProblemKind::ScaleInBlocked,
            format!("node {first} cannot be drained: {why}"),
        );
    }
    let text = format!("drain node {first}");
    let waiting_for = format!("{left} replicas to move");
    if stalled.len() < leaving.len() {
        OperationState::waiting(kind, text, waiting_for)
    } else if draft.memory.moves.is_empty() {
        draft.postpone(text, &waiting_for);
        OperationState::Idle
    } else {
        OperationState::blocked(kind, text, waiting_for)
    }
}

/// Waits until departing nodes have destroyed the replicas that are in no configuration any more.
fn leftovers(draft: &Draft) -> OperationState {
    let has_some = |id: &NodeId| {
        let node = &draft.facts.nodes[id];
        let store = draft.cluster().nodes[id].store.answer();
        node.departing && node.joined && store.is_some_and(|store| store.replicas > 0)
    };
    let Some(node) = draft.facts.nodes.keys().copied().find(has_some) else { return OperationState::Idle };
    let waiting_for = "its last replicas to be destroyed";
    OperationState::waiting(OperationKind::Drain, format!("drain node {node}"), waiting_for)
}

/// The nodes to drain. Those that do not serve come first, because their groups lack a replica.
fn leaving(draft: &Draft) -> Vec<NodeId> {
    let facts = draft.facts;
    let mut leaving: Vec<NodeId> = facts.hosted.keys().copied().filter(|id| must_go(draft, *id)).collect();
    leaving.sort_by_key(|id| (facts.nodes.get(id).is_some_and(|node| node.serving), *id));
    leaving
}

/// Begins to move one group's voter off a node.
fn empty(draft: &mut Draft, budget: &mut Budget, planner: &mut Planner, group: GroupId, node: NodeId) {
    let Some(leader) = draft.facts.groups[&group].leader else { return };
    let is_voter = leader.config.voters.contains(&node);
    if budget.is_spent() || !is_voter || draft.memory.moves.contains_key(&group) {
        return;
    }
    // A group with a surplus voter removes this one without a replacement, one group at a time.
    if leader.config.voters.len() > draft.cluster().policy.replicas as usize {
        let changes = draft.steps.iter().any(|step| matches!(step, Step::ChangeMembership { .. }));
        if !changes && draft.facts.groups[&group].is_at_rest() {
            resize_groups::shrink(draft, planner, group);
        }
        return;
    }
    if moves::reason_to_leave(draft, node) == MoveReason::Drain
        && let Some(add) = planner.best_target(group, Some(node), |to| budget.is_full(to))
        && moves::begin(draft, budget, group, add, Some(node), MoveReason::Drain)
    {
        planner.apply(group, Some(node), Some(add));
    }
}

/// Whether a node has had the same number of replicas for too long.
fn is_stalled(draft: &mut Draft, node: NodeId, hosted: u32) -> bool {
    let now = draft.cluster().now;
    let noted = draft.memory.drains.entry(node).or_insert((hosted, now));
    if noted.0 != hosted {
        *noted = (hosted, now);
    }
    now >= noted.1 + STALLED_AFTER
}

fn explain(draft: &Draft, stalled: &[NodeId]) -> String {
    let mut reasons = Vec::new();
    for &node in stalled {
        let groups = draft.facts.hosted.get(&node).into_iter().flatten().take(8);
        reasons.extend(
            groups.map(|group| format!("group {group} on node {node}: {}", why(draft, *group, node))),
        );
    }
    format!("draining has stalled: {}", reasons.join("; "))
}

fn why(draft: &Draft, id: GroupId, node: NodeId) -> String {
    if draft.memory.moves.contains_key(&id) {
        return "its new replica does not catch up".to_owned();
    }
    let reason = moves::reason_to_leave(draft, node);
    if let Some(obstacle) = moves::obstacle(draft, id, &draft.facts.groups[&id], Some(node), reason) {
        return obstacle.to_owned();
    }
    let (planner, margin) = match reason {
        MoveReason::Repair => (repairs::planner(draft), Margin::Use),
        _ => (draft.planner(), Margin::Keep),
    };
    let target = match margin {
        Margin::Use => planner.repair_target(id, Some(node), |_| false),
        Margin::Keep => planner.best_target(id, Some(node), |_| false),
    };
    match target {
        Some(_) => "other moves come first".to_owned(),
        None => capacity::explain(planner.shortfall(id, Some(node), margin)),
    }
}
