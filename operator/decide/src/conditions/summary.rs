//! One description of the state of a cluster: whether it serves, how it differs from its specification, what is wrong
//! with it, and what the operator does.

use super::{condition, describe, intact, is_silent, ready};
use crate::decision::{Condition, GroupCounts, Operation, ProblemKind, Truth};
use crate::draft::{Draft, list, nodes};
use crate::facts::Health;
use crate::observed::{Cause, NodeId};
use crate::ops::shared::groups::await_restore;
use crate::ops::shared::nodes::object;

pub(super) const INVALID: &str = "InvalidSpecification";
const REFUSED: &str = "Refused";

/// The state of a cluster after a decision.
pub struct Summary {
    /// The condition `Available`: whether the cluster serves.
    pub(super) available: Condition,
    /// The condition `Ready`: whether the cluster also is as specified.
    pub(super) ready: Condition,
    /// The cluster's faults, the most serious first.
    pub(super) faults: Vec<Cause>,
    /// The current operation.
    pub operation: Option<Operation>,
    /// Whether the cluster has neither been ready nor made progress for a long time.
    pub is_stalled: bool,
}

impl Summary {
    /// Summarizes a finished draft. The caller sets `is_stalled`, which depends on earlier reconciles.
    pub fn of(draft: &Draft, mut operation: Option<Operation>, counts: &GroupCounts) -> Summary {
        let obstacles = &draft.cluster().obstacles;
        let is_paused = draft.cluster().policy.paused;
        let available = available(draft, operation.as_ref(), counts);
        let ready = with_obstacles(draft, ready::ready(draft, &available));
        if let Some(operation) = operation.as_mut()
            && !operation.waiting_for.is_empty()
            && !is_paused
            && let Some(pods) = obstacles.pods.as_ref()
        {
            operation.waiting_for = format!("{}; {pods}", operation.waiting_for);
        }
        let refusals = obstacles.refusals.iter().map(|message| Cause::new(REFUSED, message));
        // Deleted claims hide no other fault, which may be the reason why their groups are not copied.
        let faults = problem(draft, ProblemKind::VolumesDeleted)
            .into_iter()
            .chain(fault(draft, counts))
            .chain(refusals)
            .chain(obstacles.faults.iter().cloned())
            .collect();
        Summary { available, ready, faults, operation, is_stalled: false }
    }

    /// The message of `Ready`, unless that condition is true.
    pub fn unready(&self) -> Option<&str> {
        (self.ready.status != Truth::True).then_some(&self.ready.message)
    }
}

fn available(draft: &Draft, operation: Option<&Operation>, counts: &GroupCounts) -> Condition {
    let with_status = |status, reason, message: String| condition("Available", status, reason, message);
    if let Some(why) = draft.problems.get(&ProblemKind::AllVolumesLost) {
        return with_status(Truth::False, "AllVolumesLost", why.clone());
    }
    if let Some(Cause { reason, message }) = restore(draft, operation) {
        return with_status(Truth::False, reason, message);
    }
    if !draft.cluster().identity.bootstrapped {
        return with_status(Truth::False, "NotBootstrapped", "the groups have not been created yet".into());
    }
    if is_silent(draft) {
        return with_status(Truth::Unknown, "StoreUnreachable", "no node answers the operator".into());
    }
    let (lost, unknown): (Vec<_>, Vec<_>) = draft.facts.without_leader().partition(|(id, health)| {
        matches!(health, Health::NoQuorum | Health::Lost) && !draft.facts.may_serve_unheard(*id)
    });
    let [lost, unknown] = [lost, unknown].map(|groups| list(groups.iter().map(|(id, _)| id)));
    if !lost.is_empty() {
        return with_status(Truth::False, "GroupsWithoutQuorum", format!("groups {lost} have no quorum"));
    }
    if !unknown.is_empty() {
        return with_status(
            Truth::Unknown,
            "GroupsNotConfirmed",
            format!("groups {unknown} have no confirmed leader"),
        );
    }
    if draft.facts.is_catalog_unknown() {
        return with_status(
            Truth::Unknown,
            "CatalogUnreadable",
            "the operator cannot read the catalog of keyspaces".into(),
        );
    }
    let groups = draft.facts.groups.len();
    let message = format!("groups with a leader: {groups} of {groups}; fully replicated: {}", counts.healthy);
    with_status(Truth::True, "AllGroupsHaveQuorum", message)
}

/// Adds the obstacles from Kubernetes to the condition `Ready`. An invalid specification or refused Services make it
/// false, and its message then lists every obstacle.
fn with_obstacles(draft: &Draft, ready: Condition) -> Condition {
    let obstacles = &draft.cluster().obstacles;
    let (status, reason) = match (ready.status, &obstacles.spec_error) {
        (Truth::True | Truth::False, Some(_)) => (Truth::False, INVALID),
        (Truth::True, None) if obstacles.are_objects_refused => (Truth::False, REFUSED),
        (Truth::True, None) => return ready,
        (status, _) => (status, ready.reason),
    };
    let mut own: Vec<&String> = Vec::new();
    if ready.status != Truth::True {
        own.push(&ready.message);
        own.extend(obstacles.pods.as_ref());
    }
    let messages: Vec<&str> =
        obstacles.spec_error.iter().chain(&obstacles.refusals).chain(own).map(String::as_str).collect();
    condition(ready.kind, status, reason, messages.join("; "))
}

fn problem(draft: &Draft, kind: ProblemKind) -> Option<Cause> {
    Some(Cause::new(kind.reason(), draft.problems.get(&kind)?))
}

/// The most serious fault of the store.
fn fault(draft: &Draft, counts: &GroupCounts) -> Option<Cause> {
    let problem = |kind: ProblemKind| problem(draft, kind);
    let conflict = problem(ProblemKind::ConflictingIdentities);
    if conflict.is_some() || draft.cluster().identity.bootstrapped && is_silent(draft) {
        return conflict;
    }
    let is_sick = counts.under_replicated + counts.without_quorum > 0;
    intact::fault(draft)
        .map(|(reason, message)| Cause::new(reason, message))
        .or_else(|| problem(ProblemKind::NodesNeverServed))
        .or_else(|| problem(ProblemKind::ReplacementHeld))
        .or_else(|| problem(ProblemKind::DrainStalled))
        .or_else(|| is_sick.then(|| Cause::new("GroupsUnderReplicated", under_replicated(draft))))
        .or_else(|| down(draft))
        .or_else(|| problem(ProblemKind::RolloutStalled))
        .or_else(|| {
            problem(ProblemKind::VolumeCannotGrow).map(|it| Cause { reason: "VolumeResizeFailed", ..it })
        })
        .or_else(|| problem(ProblemKind::StorageChangeBlocked))
        .or_else(|| problem(ProblemKind::ForeignVolumes))
}

/// Reports nodes that are down. A node whose pod is ready is reported as silent instead: it may well serve, although
/// the operator cannot reach it.
fn down(draft: &Draft) -> Option<Cause> {
    // A node with a tombstone is meant to stop.
    let faulty = draft.facts.down().filter(|id| !draft.facts.has_tombstone(*id) && !is_starting(draft, *id));
    let (silent, down): (Vec<NodeId>, Vec<NodeId>) =
        faulty.partition(|id| draft.cluster().nodes[id].is_ready_but_silent());
    match (down.is_empty(), silent.is_empty()) {
        (false, _) => Some(Cause::new("NodeDown", format!("{} down", nodes(down)))),
        (true, false) => {
            Some(Cause::new("NodeDown", format!("the operator gets no answer from {}", nodes(silent))))
        }
        (true, true) => None,
    }
}

/// Whether a node that was just added answers, and is about to join or to pass its readiness probe.
fn is_starting(draft: &Draft, id: NodeId) -> bool {
    let node = &draft.facts.nodes[&id];
    let store = draft.cluster().nodes[&id].store.answer();
    let is_joining = !node.lost && store.is_some_and(|store| store.cluster_id.is_none());
    (node.joined || is_joining) && object(draft, id).is_some_and(|object| object.never_served)
}

fn under_replicated(draft: &Draft) -> String {
    let groups = &draft.facts.groups;
    let replicas = draft.cluster().policy.replicas;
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

/// The state of a backup that is being restored.
pub(super) fn restore(draft: &Draft, operation: Option<&Operation>) -> Option<Cause> {
    await_restore(draft.cluster()).then(|| match draft.problems.get(&ProblemKind::RestoreFailed) {
        Some(why) => Cause::new(ProblemKind::RestoreFailed.reason(), why),
        None => Cause::new("Restoring", operation.map(describe).unwrap_or_default()),
    })
}
