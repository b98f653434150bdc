//! The conditions of a cluster. If the store does not answer, they are `Unknown`, never `False`.

mod intact;
mod ready;

use crate::decision::{Condition, GroupCounts, Operation, OperationKind, ProblemKind, Truth};
use crate::draft::{Draft, list, nodes};
use crate::facts::Health;
use crate::observed::NodeId;
use crate::ops::shared::groups::await_restore;
use crate::policy::RebalanceMode;

/// Maximum length of a message, in characters.
const MESSAGE_MAX: usize = 512;

/// All of them, always in the same order.
pub fn all(draft: &Draft, operation: Option<&Operation>, counts: &GroupCounts) -> Vec<Condition> {
    let available = available(draft, operation, counts);
    vec![
        ready::ready(draft, &available),
        available,
        progressing(draft, operation),
        degraded(draft, counts),
        balanced(draft, operation),
        placement(draft, counts),
        scale_in_blocked(draft),
        node_needed(draft),
        bootstrapped(draft, operation),
        intact::intact(draft),
    ]
}

fn condition(
    kind: &'static str,
    status: Truth,
    reason: &'static str,
    message: impl Into<String>,
) -> Condition {
    let mut message: String = message.into();
    if message.chars().count() > MESSAGE_MAX {
        message = message.chars().take(MESSAGE_MAX - 1).chain(['…']).collect();
    }
    Condition { kind, status, reason, message }
}

fn is_silent(draft: &Draft) -> bool {
    draft.cluster().nodes.values().all(|node| node.store.answer().is_none())
}

fn available(draft: &Draft, operation: Option<&Operation>, counts: &GroupCounts) -> Condition {
    let says = |status, reason, message: String| condition("Available", status, reason, message);
    if let Some(why) = draft.problems.get(&ProblemKind::AllVolumesLost) {
        return says(Truth::False, "AllVolumesLost", why.clone());
    }
    if let Some((reason, message)) = restore(draft, operation) {
        return says(Truth::False, reason, message);
    }
    if !draft.cluster().identity.bootstrapped {
        return says(Truth::False, "NotBootstrapped", "the groups have not been created yet".into());
    }
    if is_silent(draft) {
        return says(Truth::Unknown, "StoreUnreachable", "no node answers the operator".into());
    }
    let (lost, unknown): (Vec<_>, Vec<_>) = draft.facts.without_leader().partition(|(id, health)| {
        matches!(health, Health::NoQuorum | Health::Lost) && !draft.facts.may_serve_unheard(*id)
    });
    let [lost, unknown] = [lost, unknown].map(|groups| list(groups.iter().map(|(id, _)| id)));
    if !lost.is_empty() {
        return says(Truth::False, "GroupsWithoutQuorum", format!("groups {lost} have no quorum"));
    }
    if !unknown.is_empty() {
        return says(
            Truth::Unknown,
            "GroupsNotConfirmed",
            format!("groups {unknown} have no confirmed leader"),
        );
    }
    if draft.facts.is_catalog_unknown() {
        return says(
            Truth::Unknown,
            "CatalogUnreadable",
            "the operator cannot read the catalog of keyspaces".into(),
        );
    }
    let groups = draft.facts.groups.len();
    let message = format!("groups with a leader: {groups} of {groups}; fully replicated: {}", counts.healthy);
    says(Truth::True, "AllGroupsHaveQuorum", message)
}

fn progressing(draft: &Draft, operation: Option<&Operation>) -> Condition {
    let says = |status, reason, message: String| condition("Progressing", status, reason, message);
    if let Some(why) = draft.problems.get(&ProblemKind::RolloutStalled) {
        return says(Truth::False, "RolloutStalled", why.clone());
    }
    match (operation, draft.problems.get(&ProblemKind::Stalled)) {
        (Some(operation), _) if operation.kind == OperationKind::Frozen => {
            says(Truth::False, operation.kind.reason(), describe(operation))
        }
        (_, Some(why)) => says(Truth::False, ProblemKind::Stalled.reason(), why.clone()),
        (Some(operation), None) => says(Truth::True, operation.kind.reason(), describe(operation)),
        (None, None) => says(Truth::False, "Stable", "there is nothing to do".into()),
    }
}

/// The step of an operation, and what it waits for.
pub fn describe(operation: &Operation) -> String {
    if operation.waiting_for.is_empty() {
        return operation.step.clone();
    }
    format!("{}; waiting for {}", operation.step, operation.waiting_for)
}

fn degraded(draft: &Draft, counts: &GroupCounts) -> Condition {
    let says = |status, reason, message: String| condition("Degraded", status, reason, message);
    let problem = |problem: ProblemKind| draft.problems.get(&problem).cloned();
    let down: Vec<NodeId> = draft.facts.down().collect();
    if let Some(conflict) = problem(ProblemKind::ConflictingIdentities) {
        return says(Truth::True, "ConflictingIdentities", conflict);
    }
    if let Some(advice) = problem(ProblemKind::VolumesDeleted) {
        return says(Truth::True, "VolumesDeleted", advice);
    }
    if draft.cluster().identity.bootstrapped && is_silent(draft) {
        return says(Truth::Unknown, "StoreUnreachable", "no node answers the operator".into());
    }
    if let Some((reason, message)) = intact::fault(draft) {
        return says(Truth::True, reason, message);
    }
    let sick = counts.under_replicated + counts.without_quorum;
    let first = [
        ("NodesNeverServed", problem(ProblemKind::NodesNeverServed)),
        ("ReplacementHeld", problem(ProblemKind::ReplacementHeld)),
        ("DrainStalled", problem(ProblemKind::DrainStalled)),
        ("GroupsUnderReplicated", (sick > 0).then(|| under_replicated(draft))),
        ("NodeDown", (!down.is_empty()).then(|| format!("{} down", nodes(down)))),
        ("RolloutStalled", problem(ProblemKind::RolloutStalled)),
        ("VolumeResizeFailed", problem(ProblemKind::VolumeCannotGrow)),
        ("StorageChangeBlocked", problem(ProblemKind::StorageChangeBlocked)),
        ("Stalled", problem(ProblemKind::Stalled)),
        ("ForeignVolumes", problem(ProblemKind::ForeignVolumes)),
    ];
    let found = first.into_iter().find_map(|(reason, message)| message.map(|message| (reason, message)));
    match found {
        Some((reason, message)) => says(Truth::True, reason, message),
        None => says(Truth::False, "AsExpected", String::new()),
    }
}

fn under_replicated(draft: &Draft) -> String {
    let (groups, replicas) = (&draft.facts.groups, draft.cluster().policy.replicas);
    let sick = groups.iter().filter(|(_, group)| group.health != Health::Healthy);
    let small = groups.iter().filter(|(_, group)| group.has_fewer_voters(replicas));
    let parts = [
        (list(sick.map(|(id, _)| id)), "unhealthy replicas".to_owned()),
        (list(small.map(|(id, _)| id)), format!("fewer than {replicas} voters")),
    ];
    let found = parts.iter().filter(|(ids, _)| !ids.is_empty());
    let cause = draft.problems.get(&ProblemKind::ReplicaFitsNowhere).cloned();
    found.map(|(ids, what)| format!("groups {ids} have {what}")).chain(cause).collect::<Vec<_>>().join("; ")
}

fn balanced(draft: &Draft, operation: Option<&Operation>) -> Condition {
    let says = |status, reason, message: String| condition("Balanced", status, reason, message);
    let moving = draft.memory.moves.len();
    let policy = &draft.cluster().policy.rebalance;
    match draft.unbalanced {
        Some(0) if moving == 0 => says(Truth::True, "WithinTolerance", String::new()),
        Some(moves) if policy.mode == RebalanceMode::Manual => says(
            Truth::False,
            "Imbalanced",
            format!("{moves} moves would balance the replicas, but spec.rebalance.mode is Manual"),
        ),
        Some(moves) => {
            says(Truth::False, "Imbalanced", format!("{moves} moves planned, {moving} in progress"))
        }
        None if moving > 0 => says(Truth::False, "Moving", format!("{moving} moves in progress")),
        None if operation.is_some() => {
            says(Truth::Unknown, "NotLookedAt", "checked after the current operation".into())
        }
        None => {
            let message = format!(
                "checked once all nodes and groups have been healthy for {} s",
                draft.cluster().policy.grace(policy.calm)
            );
            says(Truth::Unknown, "Unhealthy", message)
        }
    }
}

fn placement(draft: &Draft, counts: &GroupCounts) -> Condition {
    let says = |status, reason, message: String| condition("PlacementSatisfied", status, reason, message);
    if let Some(why) = draft.problems.get(&ProblemKind::CannotPlaceGroups) {
        return says(Truth::False, "CannotPlaceGroups", why.clone());
    }
    if !draft.facts.all_confirmed() {
        return says(Truth::Unknown, "GroupsNotConfirmed", "not every group has a confirmed leader".into());
    }
    match counts.misplaced {
        0 => says(Truth::True, "AsConfigured", String::new()),
        some => says(Truth::False, "Misplaced", format!("{some} groups have too many replicas in one zone")),
    }
}

fn node_needed(draft: &Draft) -> Condition {
    let Some(why) = &draft.lacks_node else { return condition("NodeNeeded", Truth::False, "NotNeeded", "") };
    let (reason, advice) = match draft.cluster().policy.max_nodes {
        None => ("RoomIsShort", "raise spec.nodes, or set spec.autoscale"),
        Some(most) if draft.facts.staying().count() >= most as usize => {
            ("MaxNodesReached", "raise spec.autoscale.maxNodes")
        }
        Some(_) => (
            "AddingNode",
            "the operator adds one once all nodes serve; if a new one finds no machine, add one, or lower maxNodes",
        ),
    };
    condition("NodeNeeded", Truth::True, reason, format!("{why}; {advice}"))
}

fn scale_in_blocked(draft: &Draft) -> Condition {
    match draft.problems.get(&ProblemKind::ScaleInBlocked) {
        Some(why) => condition("ScaleInBlocked", Truth::True, "Infeasible", why.clone()),
        None => condition("ScaleInBlocked", Truth::False, "NotBlocked", ""),
    }
}

/// Reason and message while a backup is being restored.
fn restore(draft: &Draft, operation: Option<&Operation>) -> Option<(&'static str, String)> {
    await_restore(draft.cluster()).then(|| match draft.problems.get(&ProblemKind::RestoreFailed) {
        Some(why) => (ProblemKind::RestoreFailed.reason(), why.clone()),
        None => ("Restoring", operation.map(describe).unwrap_or_default()),
    })
}

fn bootstrapped(draft: &Draft, operation: Option<&Operation>) -> Condition {
    let says = |status, reason, message: String| condition("Bootstrapped", status, reason, message);
    match draft.problems.get(&ProblemKind::ConflictingIdentities) {
        Some(conflict) => says(Truth::False, "ConflictingIdentities", conflict.clone()),
        None if draft.cluster().identity.bootstrapped => says(Truth::True, "Done", String::new()),
        None => match restore(draft, operation) {
            Some((reason, message)) => says(Truth::False, reason, message),
            None => says(Truth::False, "Bootstrapping", "the groups have not been created yet".into()),
        },
    }
}
