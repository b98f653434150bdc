//! Moves the replicas off nodes that are drained or removed, and replaces members that do not exist any more.

use crate::decide::progress::STALLED_AFTER;
use crate::decision::{OperationKind, ProblemKind};
use crate::draft::Draft;
use crate::memory::MoveReason;
use crate::observed::{GroupId, NodeId};
use crate::ops::OperationState;
use crate::ops::groups::resize_groups;
use crate::ops::shared::capacity::{remaining, too_little_memory};
use crate::ops::shared::moves::{self, Budget, must_go};
use crate::placement::Board;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let leaving: Vec<NodeId> = leaving(draft);
    let mut budget = Budget::of(draft, draft.cluster().policy.rebalance.moves);
    let mut board = draft.board();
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
            empty(draft, &mut budget, &mut board, group, node);
        }
    }
    draft.memory.drains.retain(|node, _| leaving.contains(node));
    if left == 0 {
        return leftovers(draft);
    }
    if !stalled.is_empty() {
        draft.raise(ProblemKind::DrainStalled, explain(draft, &stalled));
    }
    let first = leaving.iter().find(|node| draft.facts.is_named(**node)).copied().unwrap_or_default();
    let kind = match moves::reason_to_leave(draft, first) {
        MoveReason::Repair => OperationKind::Replace,
        _ => OperationKind::Drain,
    };
    // The data has grown since the drain began. The restart with more memory must not wait for the drain.
    if kind == OperationKind::Drain
        && draft.memory.moves.is_empty()
        && let Some(why) = too_little_memory(draft, &remaining(draft).collect())
    {
        return OperationState::NeedsUser(
            ProblemKind::ScaleInBlocked,
            format!("node {first} cannot be drained: {why}"),
        );
    }
    let (text, waiting_for) = (format!("drain node {first}"), format!("{left} replicas to move"));
    match stalled.len() < leaving.len() {
        true => OperationState::waiting(kind, text, waiting_for),
        false if draft.memory.moves.is_empty() => {
            draft.postpone(text, &waiting_for);
            OperationState::Idle
        }
        false => OperationState::blocked(kind, text, waiting_for),
    }
}

/// Replicas that are in no configuration any more have to be destroyed, too.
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

/// First the nodes that do not serve, because their groups lack a replica.
fn leaving(draft: &Draft) -> Vec<NodeId> {
    let facts = draft.facts;
    let mut leaving: Vec<NodeId> = facts.hosted.keys().copied().filter(|id| must_go(draft, *id)).collect();
    leaving.sort_by_key(|id| (facts.nodes.get(id).is_some_and(|node| node.serving), *id));
    leaving
}

fn empty(draft: &mut Draft, budget: &mut Budget, board: &mut Board, group: GroupId, node: NodeId) {
    let Some(leader) = draft.facts.groups[&group].leader else { return };
    let is_voter = leader.config.voters.contains(&node);
    if budget.is_spent() || !is_voter || draft.memory.moves.contains_key(&group) {
        return;
    }
    // A group with a voter too many gives this one up without a replacement, one group at a time.
    if leader.config.voters.len() > draft.cluster().policy.replicas as usize {
        let changes = draft.steps.iter().any(|step| matches!(step, Step::ChangeMembership { .. }));
        if !changes && draft.facts.groups[&group].is_at_rest() {
            resize_groups::shrink(draft, group);
        }
        return;
    }
    let refused = |to: NodeId| budget.is_full(to) || draft.memory.back_off.contains_key(&(group, to));
    let reason = moves::reason_to_leave(draft, node);
    let target = match reason {
        MoveReason::Repair => board.repair_target(group, Some(node), refused),
        _ => board.best_target(group, Some(node), refused),
    };
    if let Some(add) = target
        && moves::begin(draft, budget, group, add, Some(node), reason)
    {
        board.apply(group, Some(node), Some(add));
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

fn why(draft: &Draft, id: GroupId, node: NodeId) -> &'static str {
    let group = &draft.facts.groups[&id];
    let nowhere = draft.board().best_target(id, Some(node), |_| false).is_none();
    if draft.memory.moves.contains_key(&id) {
        return "its new replica does not catch up";
    }
    let reason = moves::reason_to_leave(draft, node);
    let obstacle = moves::obstacle(draft, id, group, Some(node), reason);
    obstacle.unwrap_or(if nowhere { "no other node can take it" } else { "other moves come first" })
}
