//! Begins the moves that restore redundancy, before any other move: it replaces voters that are lost, unloaded or on a
//! deleted claim, and adds missing ones. A repair may use the planner's safety margin, but never the reserve of a node.

use crate::decision::{OperationKind, ProblemKind};
use crate::draft::{Draft, list};
use crate::memory::MoveReason;
use crate::observed::{GroupId, Origin};
use crate::ops::OperationState;
use crate::ops::shared::capacity::explain;
use crate::ops::shared::moves::{self, Budget};
use crate::ops::shared::repairs::{self, Repair};
use crate::placement::{Margin, Planner, Shortfall};
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let due = repairs::due(draft);
    if due.is_empty() {
        return OperationState::Idle;
    }
    let mut planner = repairs::planner(draft);
    let mut budget = Budget::of(draft, draft.cluster().policy.rebalance.moves);
    let mut working = OperationState::Idle;
    let mut blocked = OperationState::Idle;
    let mut unplaced = Vec::new();
    for repair in due {
        let (kind, text) = describe(draft, repair);
        if let Some(why) = repair.obstacle(draft) {
            blocked = blocked.or(OperationState::blocked(kind, text, format!("the group, because {why}")));
        } else if planner.repair_target(repair.group, repair.from, |_| false).is_some() {
            // The repair counts as working even while it waits for other moves, so that no less urgent operation begins
            // more.
            working = working.or(OperationState::waiting(kind, text, "its new replica"));
            begin(draft, &mut budget, &mut planner, repair);
        } else {
            let shortfall = planner.shortfall(repair.group, repair.from, Margin::Use);
            if needs_user(draft, repair, shortfall) {
                unplaced.push((repair, shortfall));
            } else {
                let waiting_for = format!("a node that can take a replica: {}", explain(shortfall));
                blocked = blocked.or(OperationState::blocked(kind, text, waiting_for));
            }
        }
    }
    // Report only while nothing moves, because a move may free the missing headroom.
    if draft.memory.moves.is_empty() {
        report(draft, &unplaced);
    }
    working.or(blocked)
}

fn begin(draft: &mut Draft, budget: &mut Budget, planner: &mut Planner, repair: Repair) {
    let Repair { group, from, reason } = repair;
    let is_another_growing = draft.memory.moves.values().any(|note| note.reason == MoveReason::Resize);
    if budget.is_spent() || reason == MoveReason::Resize && is_another_growing && !was_seeded(draft, group) {
        return;
    }
    if let Some(add) = planner.repair_target(group, from, |node| budget.is_full(node))
        && moves::begin(draft, budget, group, add, from, reason)
    {
        planner.apply(group, from, Some(add));
    }
}

/// Whether a group was restored or revived. Such groups begin with a single copy of their data, so several of them may
/// grow at a time.
fn was_seeded(draft: &Draft, id: GroupId) -> bool {
    let mut replicas = draft.facts.groups[&id].group.into_iter().flat_map(|group| group.replicas.values());
    replicas.any(|replica| replica.origin != Origin::Empty)
}

fn describe(draft: &Draft, Repair { group, from, reason }: Repair) -> (OperationKind, String) {
    let voters = draft.facts.groups[&group].leader.map_or(0, |leader| leader.config.voters.len());
    let wanted = draft.cluster().policy.replicas;
    match from {
        None => (OperationKind::Resize, format!("change group {group} from {voters} to {wanted} voters")),
        Some(node) if reason == MoveReason::Unloaded => {
            (OperationKind::Repair, format!("move the unloaded voter of group {group} off node {node}"))
        }
        Some(node) => (OperationKind::Replace, format!("replace the voter of group {group} on node {node}")),
    }
}

/// Whether only the user can resolve a shortfall. As long as specified nodes are missing, other operations add them, in
/// the zones that groups need.
fn needs_user(draft: &Draft, repair: Repair, shortfall: Shortfall) -> bool {
    let is_lasting = match shortfall {
        Shortfall::Memory { .. } | Shortfall::Disk { .. } | Shortfall::Failed { .. } => true,
        Shortfall::Nodes | Shortfall::Zones => repair.reason == MoveReason::Unloaded,
        Shortfall::Unavailable { .. } | Shortfall::Unhealthy { .. } => false,
    };
    is_lasting && draft.facts.staying().count() >= draft.facts.wanted_nodes()
}

fn report(draft: &mut Draft, unplaced: &[(Repair, Shortfall)]) {
    let Some(&(first, shortfall)) = unplaced.first() else { return };
    let mut text = format!("cannot {}: {}", describe(draft, first).1, explain(shortfall));
    if first.reason == MoveReason::Unloaded && !matches!(shortfall, Shortfall::Memory { .. }) {
        text += "; or raise spec.resources.limits.memory";
    }
    let groups = unplaced.iter().map(|(repair, _)| repair.group);
    let others: BTreeSet<GroupId> = groups.filter(|group| *group != first.group).collect();
    if !others.is_empty() {
        text = format!("{text}; no node can take groups {} either", list(others));
    }
    draft.raise(ProblemKind::ReplicaFitsNowhere, text);
}
