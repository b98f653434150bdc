//! The conditions about the number of nodes, and about where replicas are.

use super::condition;
use crate::decision::{Condition, GroupCounts, Operation, OperationKind, ProblemKind, Truth};
use crate::draft::{Draft, HeadroomCheck, list};
use crate::observed::NodeId;
use crate::ops::shared::new_nodes;
use crate::ops::shared::pods::pod;
use crate::policy::RebalanceMode;
use std::collections::BTreeSet;

/// With fewer zones or replicas, the loss of some zone takes the majority of every group anyway.
const ZONES_FOR_SURVIVAL: usize = 3;

pub(super) fn balanced(draft: &Draft, operation: Option<&Operation>) -> Condition {
    let with_status = |status, reason, message: String| condition("Balanced", status, reason, message);
    let moving = draft.memory.moves.len();
    let policy = &draft.cluster().policy.rebalance;
    match draft.unbalanced {
        Some(0) if moving == 0 => with_status(Truth::True, "WithinTolerance", String::new()),
        Some(moves) if policy.mode == RebalanceMode::Manual => with_status(
            Truth::False,
            "Imbalanced",
            format!("{moves} moves would balance the replicas, but spec.rebalance.mode is Manual"),
        ),
        Some(moves) => {
            with_status(Truth::False, "Imbalanced", format!("{moves} moves planned, {moving} in progress"))
        }
        None if moving > 0 => with_status(Truth::False, "Moving", format!("{moving} moves in progress")),
        None if operation.is_some() => {
            with_status(Truth::Unknown, "NotLookedAt", "checked after the current operation".into())
        }
        None => {
            let message = format!(
                "checked once all nodes and groups have been healthy for {} s",
                draft.cluster().policy.grace(policy.calm)
            );
            with_status(Truth::Unknown, "Unhealthy", message)
        }
    }
}

pub(super) fn placement(draft: &Draft, counts: &GroupCounts) -> Condition {
    let with_status =
        |status, reason, message: String| condition("PlacementSatisfied", status, reason, message);
    if let Some(why) = draft.problems.get(&ProblemKind::CannotPlaceGroups) {
        return with_status(Truth::False, "CannotPlaceGroups", why.clone());
    }
    if !draft.facts.all_confirmed() {
        return with_status(
            Truth::Unknown,
            "GroupsNotConfirmed",
            "not every group has a confirmed leader".into(),
        );
    }
    if counts.misplaced > 0 {
        let message = format!("{} groups have too many replicas in one zone", counts.misplaced);
        return with_status(Truth::False, "Misplaced", message);
    }
    match unused_zones(draft) {
        Some(zones) => {
            let message = format!(
                "the loss of one zone would stop groups, because no node is in {zones}; raise spec.nodes to add one there"
            );
            with_status(Truth::False, "TooFewZones", message)
        }
        None => with_status(Truth::True, "AsConfigured", String::new()),
    }
}

/// The zones that have machines but no node, if the groups need them to survive the loss of a zone.
fn unused_zones(draft: &Draft) -> Option<String> {
    let facts = draft.facts;
    let cluster = draft.cluster();
    let used: BTreeSet<String> = facts.staying().map(|id| facts.zone_of(id)).collect::<Option<_>>()?;
    let could_survive = cluster.zones.len().min(cluster.policy.replicas as usize) >= ZONES_FOR_SURVIVAL;
    (could_survive && used.len() < ZONES_FOR_SURVIVAL).then(|| list(cluster.zones.difference(&used)))
}

pub(super) fn node_needed(draft: &Draft) -> Condition {
    let with_status = |status, reason, message: String| condition("NodeNeeded", status, reason, message);
    let why = match &draft.headroom {
        HeadroomCheck::Short(why) => why,
        HeadroomCheck::Enough => return with_status(Truth::False, "NotNeeded", String::new()),
        HeadroomCheck::Unknown if draft.cluster().is_paused_by_user() => {
            return with_status(Truth::Unknown, "Paused", "spec.paused stops the operator".into());
        }
        HeadroomCheck::Unknown => {
            return with_status(
                Truth::Unknown,
                "NotChecked",
                "checked while every group has a leader".into(),
            );
        }
    };
    let new = draft.facts.new_nodes();
    let (reason, advice) = match draft.cluster().policy.max_nodes {
        _ if !new.is_empty() => ("AddingNode", list(new.iter().map(|id| arrival(draft, *id)))),
        _ if draft.facts.staying().count() < draft.facts.wanted_nodes() => {
            ("AddingNode", "the operator adds the specified nodes".into())
        }
        None => ("RoomIsShort", "raise spec.nodes, or set spec.autoscale".into()),
        Some(most) if draft.facts.staying().count() >= most as usize => {
            ("MaxNodesReached", "raise spec.autoscale.maxNodes".into())
        }
        Some(_) => ("AddingNode", "the operator adds one once all nodes serve".into()),
    };
    with_status(Truth::True, reason, format!("{why}; {advice}"))
}

/// Describes what a new node is waiting for.
fn arrival(draft: &Draft, id: NodeId) -> String {
    let zone = draft.facts.zone_of(id).map(|zone| format!(" in zone {zone}")).unwrap_or_default();
    match draft.memory.withdrawn.get(&id) {
        Some(withdrawal) => format!("node {id}{zone} has no pod, {}", new_nodes::explain(*withdrawal)),
        None if new_nodes::lacks_machine(draft, id) => {
            format!("node {id} waits for a machine{zone}, so add one")
        }
        None if pod(draft, id).is_some() => format!("node {id}{zone} is starting"),
        None if draft.cluster().obstacles.refusals.is_empty() => format!("node {id}{zone} has no pod yet"),
        None => format!("node {id}{zone} has no pod; see the refusals in the condition Degraded"),
    }
}

pub(super) fn scale_in_blocked(draft: &Draft, operation: Option<&Operation>) -> Condition {
    let with_status = |status, reason, message: String| condition("ScaleInBlocked", status, reason, message);
    let has_surplus = draft.facts.staying().count() > draft.facts.wanted_nodes();
    let is_frozen = operation.is_some_and(|operation| operation.kind == OperationKind::Frozen);
    match draft.problems.get(&ProblemKind::ScaleInBlocked) {
        Some(why) => with_status(Truth::True, "Infeasible", why.clone()),
        None if has_surplus && is_frozen => {
            with_status(Truth::Unknown, "NotChecked", "the operator changes nothing at present".into())
        }
        None => with_status(Truth::False, "NotBlocked", String::new()),
    }
}
