//! Writes the status of a cluster, its nodes and its rebalances, but only if it has changed. A timestamp in a status
//! changes only together with the fact that it describes, so an idle cluster causes no writes.

mod node;

pub use node::node_status;

use super::convert;
use super::objects::Objects;
use super::problems::api_server::{ApiRequest, Refusals};
use super::problems::nodes::NodeProblems;
use crate::api::Namespaced;
use crate::failure::{Failure, is_not_found};
use crate::metrics::Metrics;
use dtkv_crds::condition::{self, Condition, Status};
use dtkv_crds::{DtKvCluster, DtKvClusterStatus, DtKvNode, DtKvRebalance, GroupsStatus, bounded, names};
use dtkv_operator_decide::decide::progress::STALLED_AFTER;
use dtkv_operator_decide::decision::{Decision, NodeState, Truth};
use dtkv_operator_decide::observed::Cluster;
use dtkv_operator_decide::quantity;
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::Value;
use std::time::Instant;

/// Permanent fields in the status of a cluster, which belong to another field manager.
const PERMANENT_CLUSTER_FIELDS: [&str; 10] = [
    "clusterId",
    "bootstrappedAt",
    "nextNodeId",
    "operatorEpoch",
    "groupsMade",
    "layout",
    "failedNodes",
    "tlsDefault",
    "accessDefault",
    "tlsStage",
];
/// Permanent fields in the status of a node.
const PERMANENT_NODE_FIELDS: [&str; 2] = ["volumeUid", "incarnation"];

/// The conditions that are unknown while a cluster cannot be observed.
pub const NEED_OBSERVATION: [&str; 9] = [
    condition::AVAILABLE,
    condition::READY,
    condition::PROGRESSING,
    condition::DEGRADED,
    condition::BALANCED,
    condition::PLACEMENT_SATISFIED,
    condition::SCALE_IN_BLOCKED,
    condition::NODE_NEEDED,
    condition::INTACT,
];
const NOT_OBSERVED: &str = "NotObserved";

/// Facts for the status that are not part of the decision.
pub struct Findings<'a> {
    /// What is wrong with the user's specification.
    pub spec_error: Option<&'a str>,
    /// Nodes whose pods do not run.
    pub of_nodes: &'a NodeProblems,
}

/// Writes every status that has changed. `refusals` remembers the fields that older CRDs lack.
///
/// # Errors
/// The first failure, after all have been tried.
pub async fn write_all(
    api: &Namespaced,
    objects: &Objects,
    observed: &Cluster,
    decision: &Decision,
    findings: &Findings<'_>,
    refusals: &mut Refusals,
    now: Timestamp,
) -> Result<(), Failure> {
    let mut status = cluster_status(&objects.cluster, observed, decision, findings.spec_error, now);
    status.external = objects.external.status();
    let mut outcome = write_cluster(api, &objects.cluster, &status, refusals).await;
    for (id, object) in &objects.nodes {
        let mut status = node_status(object, *id, observed, decision, findings.of_nodes.get(*id), now);
        status.external_address = objects.external.nodes.get(id).cloned();
        let live = object.status.as_ref().map(|status| without(status, &PERMANENT_NODE_FIELDS));
        outcome = outcome.and(write::<DtKvNode>(api, &object.name_any(), live, &status).await);
    }
    for (name, status) in &decision.rebalances {
        let Some(object) = objects.rebalances.get(name) else { continue };
        let status = convert::rebalance_object(object, status, now);
        let live = object.status.as_ref().map(|status| without(status, &[]));
        outcome = outcome.and(write::<DtKvRebalance>(api, name, live, &status).await);
    }
    for object in &objects.recoveries {
        let Some(status) = decision.recoveries.get(&object.name_any()) else { continue };
        outcome = outcome.and(super::recoveries::write(api, object, status).await);
    }
    outcome
}

/// Writes the status of a cluster if it has changed. Retries without the fields that an older CRD lacks.
pub async fn write_cluster(
    api: &Namespaced,
    cluster: &DtKvCluster,
    status: &DtKvClusterStatus,
    refusals: &mut Refusals,
) -> Result<(), Failure> {
    let name = cluster.name_any();
    let now = Instant::now();
    let live = || cluster.status.as_ref().map(|status| without(status, &PERMANENT_CLUSTER_FIELDS));
    loop {
        let answers = refusals.held(&ApiRequest::NewFields, now).unwrap_or_default();
        let declared = without(status, &undeclared(answers));
        let is_whole = answers.is_empty();
        match write::<DtKvCluster>(api, &name, live(), &declared).await {
            Err(failure) if failure.is_refusal() && without_refused(&declared, &failure).is_some() => {
                tracing::info!(cluster = name, %failure, "the definitions are older than the operator");
                refusals.record(ApiRequest::NewFields, &failure, now);
            }
            Ok(()) if is_whole => {
                refusals.granted(&ApiRequest::NewFields);
                return Ok(());
            }
            outcome => return outcome,
        }
    }
}

/// The status without the fields that this failure names as undeclared; `None` if it has none of them.
fn without_refused(status: &Value, failure: &Failure) -> Option<Value> {
    Some(without(status, &undeclared(&failure.to_string()))).filter(|rest| rest != status)
}

/// The status fields that an error message names as missing from the CRD. The API server refuses the whole status at
/// the first such field, so the next attempt may be refused for another.
pub(super) fn undeclared(answer: &str) -> Vec<&str> {
    let refused = answer.split(".status.").skip(1).filter(|rest| rest.contains(": field not declared"));
    refused.filter_map(|rest| rest.split([':', '.', '[']).next()).collect()
}

/// Writes the status of an object, provided that its resource version is unchanged. Leaves out the fields that older
/// CRDs lack.
pub async fn write_declared<K: crate::api::Kind>(
    api: &Namespaced,
    object: &K,
    status: &impl serde::Serialize,
) -> Result<K, Failure> {
    let name = object.name_any();
    let version = object.resource_version();
    let mut declared = without(status, &[]);
    loop {
        match api.apply_status(&name, names::MANAGER_STATUS, version.as_deref(), &declared).await {
            Ok(written) => return Ok(written),
            Err(failure) => declared = without_refused(&declared, &failure).ok_or(failure)?,
        }
    }
}

pub(super) async fn write<K: crate::api::Kind>(
    api: &Namespaced,
    name: &str,
    live: Option<Value>,
    status: &impl serde::Serialize,
) -> Result<(), Failure> {
    if live.as_ref() == Some(&without(status, &[])) {
        return Ok(());
    }
    match api.apply_status::<K>(name, names::MANAGER_STATUS, None, status).await {
        // The object was deleted in the meantime.
        Err(Failure::Api { error, .. }) if is_not_found(&error) => Ok(()),
        outcome => outcome.map(drop),
    }
}

fn without(status: &impl serde::Serialize, fields: &[&str]) -> Value {
    let mut value = serde_json::to_value(status).unwrap_or_default();
    if let Some(map) = value.as_object_mut() {
        map.retain(|name, _| !fields.contains(&name.as_str()));
    }
    value
}

/// The status of a cluster, without its permanent fields.
pub fn cluster_status(
    object: &DtKvCluster,
    observed: &Cluster,
    decision: &Decision,
    spec_error: Option<&str>,
    now: Timestamp,
) -> DtKvClusterStatus {
    let live = object.status.clone().unwrap_or_default();
    let generation = object.metadata.generation;
    let count = |filter: &dyn Fn(&dtkv_operator_decide::observed::Node) -> bool| {
        u32::try_from(observed.nodes.values().filter(|node| node.object.is_some() && filter(node)).count())
            .unwrap_or(u32::MAX)
    };
    let pod_is = |test: fn(&dtkv_operator_decide::observed::Pod, &str) -> bool| {
        move |node: &dtkv_operator_decide::observed::Node| {
            node.pod.as_ref().is_some_and(|pod| test(pod, &observed.policy.revision))
        }
    };
    let serving = decision
        .nodes
        .values()
        .filter(|node| matches!(node.state, NodeState::Serving | NodeState::Draining | NodeState::Drained));
    let groups = &decision.groups;
    let least = |free: &dyn Fn(&dtkv_operator_decide::observed::Store) -> Option<u64>| {
        let nodes = observed.nodes.values().filter(|node| node.object.is_some());
        nodes.filter_map(|node| node.store.answer().and_then(free)).min()
    };
    let disk_free = least(&|store| Some(store.disk_free).filter(|free| *free > 0));
    let memory_free = least(&|store| store.footprint.free());
    let is_unknown = observed.identity.bootstrapped
        && groups.healthy + groups.under_replicated + groups.without_quorum == 0;
    let serving_groups =
        if is_unknown { "?".to_owned() } else { (groups.healthy + groups.under_replicated).to_string() };
    DtKvClusterStatus {
        observed_generation: generation,
        version: common_version(observed).or(live.version),
        update_revision: Some(observed.policy.revision.clone()),
        restoring_from: restoring_from(observed, live.restoring_from),
        nodes: Some(count(&|_| true)),
        ready_nodes: Some(
            count(&pod_is(|pod, _| pod.ready_since.is_some() && !pod.terminating))
                .min(u32::try_from(serving.count()).unwrap_or(u32::MAX)),
        ),
        updated_nodes: Some(count(&pod_is(|pod, revision| pod.revision == revision))),
        selector: Some(names::node_selector_text(&object.name_any())),
        groups: Some(GroupsStatus {
            total: groups.total,
            healthy: groups.healthy,
            under_replicated: groups.under_replicated,
            without_quorum: groups.without_quorum,
            misplaced: groups.misplaced,
            summary: format!("{}/{}", groups.healthy, groups.total),
            unhealthy: bounded(groups.unhealthy.iter().copied()),
        }),
        serving_groups: Some(format!("{serving_groups}/{}", groups.total)),
        volume_size: smallest_volume(observed).map(quantity::of_bytes),
        disk_free: disk_free.map(|free| quantity::steady(live.disk_free.as_deref(), free)),
        memory_free: memory_free.map(|free| quantity::steady(live.memory_free.as_deref(), free)),
        operation: decision.operation.as_ref().map(convert::operation_object),
        progress: decision.memory.progress.as_ref().and_then(convert::progress_object),
        moves: bounded(decision.moves.iter().map(convert::move_object)),
        conditions: conditions(live.conditions, decision, &valid(observed, spec_error), generation, now),
        ..DtKvClusterStatus::default()
    }
}

/// The backup of which a new cluster already holds a part. Once in the status (`shown`), it stays, even while the nodes
/// with that part are silent.
fn restoring_from(observed: &Cluster, shown: Option<String>) -> Option<String> {
    if observed.identity.bootstrapped {
        return None;
    }
    shown.or_else(|| observed.restored_backups().first().map(|backup| backup.chars().take(256).collect()))
}

/// Size of the smallest volume in use, in bytes.
fn smallest_volume(observed: &Cluster) -> Option<u64> {
    let nodes = observed.nodes.values().filter(|node| node.object.is_some());
    let volumes =
        nodes.filter_map(|node| node.volume.as_ref()).filter(|volume| !volume.retired && !volume.lost);
    volumes.map(|volume| volume.capacity).filter(|bytes| *bytes > 0).min()
}

/// The version of all nodes, if all report the same one.
fn common_version(observed: &Cluster) -> Option<String> {
    let mut versions = observed
        .nodes
        .values()
        .filter(|node| node.object.is_some())
        .map(|node| node.store.answer().map(|store| store.version.as_str()));
    let first = versions.next()??;
    versions.all(|version| version == Some(first)).then(|| first.to_owned())
}

/// The condition `Valid`. A specification with fewer groups than exist is valid but has no effect, so the message gives
/// the real number.
fn valid(observed: &Cluster, spec_error: Option<&str>) -> (Status, &'static str, String) {
    let asked = observed.policy.groups;
    let made = observed.identity.groups;
    match spec_error {
        Some(spec_error) => (Status::False, "InvalidSpecification", spec_error.to_owned()),
        None if asked < made => {
            let message = format!(
                "the cluster has {made} groups, more than spec.groups.count ({asked}), and groups cannot be removed: set it to {made}"
            );
            (Status::True, "MoreGroupsExist", message)
        }
        None => (Status::True, "Valid", String::new()),
    }
}

fn conditions(
    live: Vec<Condition>,
    decision: &Decision,
    valid: &(Status, &str, String),
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let mut all = live;
    let is_decided = |kind: &str| decision.conditions.iter().any(|new| new.kind == kind);
    all.retain(|old| is_decided(&old.type_) || old.type_ == condition::VALID);
    let (status, reason, message) = valid;
    condition::set(&mut all, condition::VALID, *status, reason, message.clone(), generation, now);
    for new in &decision.conditions {
        let status = match new.status {
            Truth::True => Status::True,
            Truth::False => Status::False,
            Truth::Unknown => Status::Unknown,
        };
        condition::set(&mut all, new.kind, status, new.reason, new.message.clone(), generation, now);
    }
    all
}

/// The status of a cluster that cannot be observed: its conditions are unknown, and its figures stay as last reported.
pub fn unobserved_status(object: &DtKvCluster, why: &str, now: Timestamp) -> DtKvClusterStatus {
    let mut status = object.status.clone().unwrap_or_default();
    let generation = object.metadata.generation;
    for kind in NEED_OBSERVATION {
        condition::set(&mut status.conditions, kind, Status::Unknown, NOT_OBSERVED, why, generation, now);
    }
    // A successful observation never leaves `Progressing` unknown, so its transition time is that of the first failure.
    let since =
        condition::get(&status.conditions, condition::PROGRESSING).map(|it| it.last_transition_time.0);
    if since.is_some_and(|since| now.as_second() - since.as_second() >= STALLED_AFTER as i64) {
        condition::set(
            &mut status.conditions,
            condition::STALLED,
            Status::True,
            NOT_OBSERVED,
            why,
            generation,
            now,
        );
    } else {
        status.conditions.retain(|it| it.type_ != condition::STALLED || it.observed_generation == generation);
    }
    DtKvClusterStatus {
        cluster_id: None,
        bootstrapped_at: None,
        next_node_id: None,
        operator_epoch: None,
        groups_made: None,
        layout: None,
        failed_nodes: None,
        tls_default: None,
        access_default: None,
        tls_stage: None,
        ..status
    }
}

/// Reports the numbers of the status as metrics.
pub fn count(metrics: &Metrics, namespace: &str, name: &str, decision: &Decision, is_valid: bool) {
    for condition in &decision.conditions {
        let status = match condition.status {
            Truth::True => "True",
            Truth::False => "False",
            Truth::Unknown => "Unknown",
        };
        metrics.condition(namespace, name, condition.kind, status);
    }
    for optional in [
        condition::ACCESS_READY,
        condition::KEYSPACES_OBSERVED,
        condition::STALLED,
        condition::TRUST_PUBLISHED,
    ] {
        if decision.conditions.iter().all(|found| found.kind != optional) {
            metrics.remove_condition(namespace, name, optional);
        }
    }
    metrics.condition(namespace, name, condition::VALID, if is_valid { "True" } else { "False" });
    let groups = &decision.groups;
    for (state, number) in [
        ("total", groups.total),
        ("healthy", groups.healthy),
        ("under_replicated", groups.under_replicated),
        ("without_quorum", groups.without_quorum),
        ("misplaced", groups.misplaced),
    ] {
        metrics.groups(namespace, name, state, number as usize);
    }
    for state in [
        NodeState::Joining,
        NodeState::Serving,
        NodeState::Draining,
        NodeState::Drained,
        NodeState::Down,
        NodeState::Lost,
    ] {
        let number = decision.nodes.values().filter(|node| node.state == state).count();
        metrics.nodes(namespace, name, &format!("{state:?}").to_lowercase(), number);
    }
}

#[cfg(test)]
mod tests;
