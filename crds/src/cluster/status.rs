//! The status of a cluster. It is small and bounded, and an idle cluster does not change it: leaders, lags and
//! heartbeats are metrics.

use super::{AccessMode, Enforcement, ExternalStatus, TlsMode, TlsStage};
use crate::condition::Condition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The observed state. No field is required, because two field managers write it: one writes the fields that are set
/// once or only grow, the other the rest.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DtKvClusterStatus {
    /// Unique id of the store. Written once.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// When the first groups were created. Written once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrapped_at: Option<Time>,
    /// Id of the next node. It only grows, because an id is never reused.
    #[schemars(with = "Option<i64>", range(min = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_node_id: Option<u64>,
    /// Number of the current leadership among operators. It only grows; nodes refuse an operator with a lower one.
    #[schemars(with = "Option<i64>", range(min = 0))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_epoch: Option<u64>,
    /// Number of groups created so far; their ids start at 1. It only grows, because a group is created once.
    #[schemars(with = "Option<i32>", range(min = 0))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups_made: Option<u32>,
    /// Input for the layout of the groups that are being created. It stays until all of them exist, so that a new
    /// operator computes the same layout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layout: Option<Layout>,
    /// Nodes that were created and removed without ever having served. After three of them, the operator creates no
    /// more nodes until the specification changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_nodes: Option<FailedNodes>,
    /// TLS mode while spec.tls.mode is omitted: the last one that applied.
    #[schemars(with = "TlsMode")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_default: Option<TlsMode>,
    /// Access mode while spec.access.mode is omitted: the last one that applied.
    #[schemars(with = "AccessMode")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_default: Option<AccessMode>,
    /// What new pods accept. Plaintext (or missing): no TLS. Mixed: both, during a migration. Peers: TLS from nodes,
    /// both from clients. Required: only TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_stage: Option<TlsStage>,

    /// Generation of the specification that this status describes; -1 before the operator has seen the cluster.
    #[schemars(extend("default" = -1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Version that all nodes have reached. During an update, the old one.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Hash of the specification that pods are created from.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_revision: Option<String>,
    /// The backup that is being restored, once the cluster has a part of it. Then spec.bootstrap cannot name another.
    #[schemars(length(max = 256))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restoring_from: Option<String>,
    /// Number of nodes.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u32>,
    /// Nodes that serve.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_nodes: Option<u32>,
    /// Nodes that have the new revision.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updated_nodes: Option<u32>,
    /// Label selector for the pods of the nodes.
    #[schemars(length(max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Numbers of groups by state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<GroupsStatus>,
    /// Groups with a leader, out of all groups, like "64/64"; "?/64" if the operator cannot ask the nodes.
    #[schemars(length(max = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serving_groups: Option<String>,
    /// Size of the smallest volume of a node. If volumes could not grow to spec.storage.size, it can be set back down
    /// to this.
    #[schemars(length(max = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_size: Option<String>,
    /// Free disk space of the node with the least, roughly.
    #[schemars(length(max = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_free: Option<String>,
    /// Memory that the node with the least has left for data, roughly. Missing without a limit.
    #[schemars(length(max = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_free: Option<String>,
    /// Addresses for clients outside the Kubernetes cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalStatus>,
    /// Current operation of the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// When unfinished work last made progress. It counts as stalled ten minutes later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<WorkProgress>,
    /// Replicas that are being moved.
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["group".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// Conditions: Ready, Available, Progressing, Degraded, Balanced, PlacementSatisfied, ScaleInBlocked, Bootstrapped,
    /// NodeNeeded, Intact, Valid, TlsReady, AccessReady, TrustPublished.
    #[schemars(length(max = 20))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// Input for the layout of new groups.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Layout {
    /// Id of the first group.
    #[schemars(with = "i32", range(min = 1))]
    pub first: u32,
    /// Id of the last group.
    #[schemars(with = "i32", range(min = 1))]
    pub last: u32,
    /// Voters of each group.
    #[schemars(with = "i32", range(min = 1, max = 7))]
    pub replicas: u32,
    /// Value of spec.placement.enforcement when the layout was computed.
    #[serde(default)]
    pub enforcement: Enforcement,
    /// Nodes that get the groups.
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["node".into()]))]
    pub nodes: Vec<LayoutNode>,
    /// Hash of the layout.
    #[schemars(length(max = 64))]
    pub hash: String,
}

/// Nodes that were created and removed without ever having served.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedNodes {
    /// Generation of the specification that they were created for. They do not count for any other.
    pub generation: i64,
    /// Ids of the most recent ones.
    #[schemars(with = "Vec<i64>", length(max = 32))]
    pub ids: Vec<u64>,
}

/// A node that gets new groups, with its load before them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LayoutNode {
    /// Id of the node.
    #[schemars(with = "i64", range(min = 1))]
    pub node: u64,
    /// Zone of the node.
    #[schemars(length(min = 1, max = 63))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Replicas on the node.
    #[schemars(with = "i32", range(min = 0))]
    pub replicas: u32,
    /// Groups that the node led.
    #[schemars(with = "i32", range(min = 0))]
    pub leaders: u32,
}

/// Numbers of groups by state.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupsStatus {
    /// Number of groups.
    #[schemars(with = "i32")]
    pub total: u32,
    /// Groups that have as many replicas as specified, all of them up to date.
    #[schemars(with = "i32")]
    pub healthy: u32,
    /// Groups that serve with fewer replicas than specified.
    #[schemars(with = "i32")]
    pub under_replicated: u32,
    /// Groups that cannot serve because a majority of their replicas is missing.
    #[schemars(with = "i32")]
    pub without_quorum: u32,
    /// Groups whose replicas are not spread over zones as specified.
    #[schemars(with = "i32")]
    pub misplaced: u32,
    /// Fully replicated groups out of all groups, like "64/64".
    #[schemars(length(max = 32))]
    pub summary: String,
    /// Ids of groups that are not healthy, the first 32.
    #[schemars(with = "Vec<i64>", length(max = 32))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unhealthy: Vec<u32>,
}

/// The current operation of the operator.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// Frozen, Bootstrapping, Repairing, Replacing, Moving, Draining, ScalingOut, AddingGroups,
    /// ChangingReplicas, RepairingZones, RollingUpdate, Rebalancing, BalancingLeaders, ...
    #[schemars(length(max = 64))]
    pub kind: String,
    /// Current step of the operation.
    #[schemars(length(max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// What the operation is waiting for, if anything.
    #[schemars(length(max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
    /// Start time of this step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
}

/// The last progress of unfinished work.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WorkProgress {
    /// Hash of the state that the work has reached.
    #[schemars(length(max = 16))]
    pub state: String,
    /// When it reached this state.
    pub since: Time,
}

/// A replica that is being moved.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Move {
    /// Id of the group.
    #[schemars(with = "i64")]
    pub group: u32,
    /// Node that gets a replica.
    #[schemars(with = "Option<i64>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub add: Option<u64>,
    /// Node that loses its replica.
    #[schemars(with = "Option<i64>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remove: Option<u64>,
    /// Current phase: AddLearner, CatchUp, Change or Destroy.
    #[schemars(length(max = 64))]
    pub phase: String,
    /// Reason for the move: Repair, Drain, Zones, Balance, Resize, ...
    #[schemars(length(max = 64))]
    pub reason: String,
    /// Start time of the move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
}
