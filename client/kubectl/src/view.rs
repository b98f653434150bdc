//! The state of a cluster for output: merges its Kubernetes objects with the answers of the store. Pure
//! functions.

mod group;
mod node;
mod pod;
#[cfg(test)]
pub mod tests;
mod warnings;

pub use group::{GroupRow, GroupTotals, label, rows as group_rows};
pub use node::{NodeRow, rows as node_rows};
pub use pod::statuses as pod_containers;

use crate::kubernetes::Objects;
use crate::store::Answers;
use dtkv_client::admin::health::Finding;
use dtkv_client::admin::{BackupsView, KeyspaceView};
use dtkv_crds::condition::Condition;
use dtkv_crds::{Move, Operation};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct ClusterView {
    pub name: String,
    pub namespace: String,
    pub cluster_id: Option<String>,
    /// The version that all nodes run.
    pub version: Option<String>,
    pub wanted_version: String,
    pub paused: bool,
    pub nodes_wanted: u32,
    pub nodes_ready: usize,
    pub operation: Option<OperationView>,
    pub conditions: Vec<ConditionView>,
    pub nodes: Vec<NodeRow>,
    pub keyspaces: Vec<KeyspaceView>,
    pub groups: GroupTotals,
    /// Numbered groups with warnings.
    pub unhealthy: Vec<GroupRow>,
    /// Shards, and the catalog, with warnings.
    pub unhealthy_shards: Vec<GroupRow>,
    pub moves: Vec<MoveView>,
    pub backups: Option<BackupsView>,
    /// Problems of the store alone. `warnings` also covers Kubernetes.
    pub findings: Vec<Finding>,
    /// Empty if nothing needs attention.
    pub warnings: Vec<String>,
}

/// The operator's current operation.
#[derive(Clone, Debug, Serialize)]
pub struct OperationView {
    pub kind: String,
    pub step: Option<String>,
    pub waiting_for: Option<String>,
    pub since: Option<String>,
    pub for_ms: Option<u64>,
}

/// A condition of the cluster's object.
#[derive(Clone, Debug, Serialize)]
pub struct ConditionView {
    #[serde(rename = "type")]
    pub kind: String,
    pub status: String,
    pub reason: String,
    pub message: String,
    pub since: String,
    pub for_ms: u64,
}

/// A replica that is moving.
#[derive(Clone, Debug, Serialize)]
pub struct MoveView {
    pub group: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    pub from: Option<u64>,
    pub to: Option<u64>,
    pub phase: String,
    pub reason: String,
    pub for_ms: Option<u64>,
}

impl ClusterView {
    pub fn of(objects: &Objects, answers: &Answers, now: Timestamp) -> ClusterView {
        let metadata = &objects.cluster.metadata;
        let spec = &objects.cluster.spec;
        let status = objects.cluster.status.clone().unwrap_or_default();
        let nodes = node::rows(objects, answers, now);
        let (groups, shards): (Vec<_>, Vec<_>) =
            group::rows(objects, answers).into_iter().partition(|group| group.shard.is_none());
        let mut view = ClusterView {
            name: objects.name().to_owned(),
            namespace: metadata.namespace.clone().unwrap_or_default(),
            cluster_id: status.cluster_id,
            version: status.version,
            wanted_version: spec.version.clone(),
            paused: spec.paused,
            nodes_wanted: spec.wanted_nodes(objects.nodes.len()),
            nodes_ready: nodes.iter().filter(|node| node.ready).count(),
            operation: status.operation.map(|operation| OperationView::of(operation, now)),
            conditions: status.conditions.iter().map(|condition| ConditionView::of(condition, now)).collect(),
            groups: GroupTotals::of(objects, answers, &groups),
            nodes,
            unhealthy: groups.into_iter().filter(|group| !group.warnings.is_empty()).collect(),
            unhealthy_shards: shards.into_iter().filter(|group| !group.warnings.is_empty()).collect(),
            keyspaces: answers.keyspaces.clone(),
            moves: status.moves.into_iter().map(|one| MoveView::of(one, answers, now)).collect(),
            backups: answers.backups.clone(),
            findings: answers.findings.clone(),
            warnings: Vec::new(),
        };
        view.warnings = warnings::of(objects, answers, &view);
        view
    }
}

impl OperationView {
    fn of(operation: Operation, now: Timestamp) -> OperationView {
        OperationView {
            kind: operation.kind,
            step: operation.step,
            waiting_for: operation.waiting_for,
            since: operation.since.as_ref().map(|since| since.0.to_string()),
            for_ms: operation.since.map(|since| age_ms(&since, now)),
        }
    }
}

impl ConditionView {
    fn of(condition: &Condition, now: Timestamp) -> ConditionView {
        ConditionView {
            kind: condition.type_.clone(),
            status: condition.status.clone(),
            reason: condition.reason.clone(),
            message: condition.message.clone(),
            since: condition.last_transition_time.0.to_string(),
            for_ms: age_ms(&condition.last_transition_time, now),
        }
    }
}

impl MoveView {
    fn of(one: Move, answers: &Answers, now: Timestamp) -> MoveView {
        MoveView {
            group: one.group,
            shard: answers.shards.get(&one.group).cloned(),
            from: one.remove,
            to: one.add,
            phase: one.phase,
            reason: one.reason,
            for_ms: one.since.map(|since| age_ms(&since, now)),
        }
    }
}

/// Time since `since`. Times in the future count as now, because the clocks of machines differ.
pub fn age_ms(since: &Time, now: Timestamp) -> u64 {
    u64::try_from(now.as_millisecond() - since.0.as_millisecond()).unwrap_or(0)
}
