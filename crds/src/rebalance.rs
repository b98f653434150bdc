//! `DtKvRebalance`: a plan of moves that a user can check before the operator carries it out.

use crate::condition::Condition;
use crate::node::ClusterRef;
use crate::rules;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a rebalance moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RebalanceKind {
    /// Replicas and leaders, over all nodes.
    #[default]
    Full,
    /// Replicas to the listed nodes.
    AddNodes,
    /// All replicas away from the listed nodes.
    RemoveNodes,
    /// Leaderships only, no data.
    LeadersOnly,
    /// Only replicas that are in the wrong zone.
    ZoneRepair,
}

/// Whether a proposal needs approval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Approval {
    /// The operator carries it out at once.
    Automatic,
    /// A user approves it by writing its hash to `approvedProposal`.
    #[default]
    Manual,
}

/// What to move, and whether it needs approval.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvRebalance",
    plural = "dtkvrebalances",
    shortname = "dtkvr",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvRebalanceStatus",
    doc = "A plan of moves for a DtKvCluster. The operator proposes it, a user approves it by its hash, and the operator carries it out.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "Cluster to rebalance"
    ),
    printcolumn(name = "Mode", type_ = "string", json_path = ".spec.mode", description = "What the rebalance moves"),
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "Current phase"
    ),
    printcolumn(
        name = "Proposal",
        type_ = "string",
        json_path = ".status.proposal.hash",
        description = "Hash of the proposal, for approval"
    ),
    printcolumn(
        name = "Moves",
        type_ = "integer",
        json_path = ".status.proposal.moves",
        description = "Moves in the proposal"
    ),
    printcolumn(
        name = "Done",
        type_ = "integer",
        json_path = ".status.done",
        description = "Moves started so far"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = rules::ended_stays(),
    validation = rules::running_as_approved()
)]
#[x_kube(
    validation = rules::nodes_as_mode(),
    validation = rules::stop_is_final(),
    validation = rules::approval_as_mode()
)]
#[serde(rename_all = "camelCase")]
pub struct DtKvRebalanceSpec {
    /// Cluster to rebalance.
    #[x_kube(validation = rules::immutable("spec.clusterRef"))]
    pub cluster_ref: ClusterRef,
    /// What to move. Full: replicas and leaders, over all nodes. AddNodes: replicas to the listed nodes. RemoveNodes:
    /// all replicas away from the listed nodes. LeadersOnly: leaderships only, no data. ZoneRepair: only replicas that
    /// are in the wrong zone.
    #[x_kube(validation = rules::immutable("spec.mode"))]
    #[serde(default)]
    pub mode: RebalanceKind,
    /// Ids of the nodes, for AddNodes and RemoveNodes.
    #[schemars(with = "Vec<i64>", length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Set, validation = rules::immutable("spec.nodes"))]
    #[serde(default)]
    pub nodes: Vec<u64>,
    /// Manual: the operator carries the proposal out once approvedProposal contains its hash. Automatic: at once.
    #[x_kube(validation = rules::immutable("spec.approval"))]
    #[serde(default)]
    pub approval: Approval,
    /// Hash of the approved proposal, from status.proposal.hash. The hash covers how many replicas each node loses and
    /// gets, or how many leaderships if no replica moves. If these numbers change before the plan starts, it is not
    /// carried out. The operator may choose other groups than those shown.
    #[schemars(length(min = 1, max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approved_proposal: Option<String>,
    /// Most replicas that move at the same time. Defaults to the value of the cluster.
    #[schemars(with = "Option<i32>", range(min = 1, max = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_concurrent_moves: Option<u32>,
    /// Starts no more moves; running ones are finished. This is final: to continue, create another DtKvRebalance.
    #[serde(default)]
    pub stopped: bool,
}

/// Phase of a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RebalancePhase {
    /// There is no proposal yet.
    Pending,
    /// The proposal is waiting for approval.
    ProposalReady,
    /// Its moves are running.
    Running,
    /// It was stopped.
    Stopped,
    /// All moves are finished.
    Completed,
    /// It cannot be carried out.
    Failed,
}

/// A planned move of a replica, or of a leadership when nothing is added or removed.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedMove {
    /// Id of the group.
    #[schemars(with = "i64")]
    pub group: u32,
    /// Node that gets the replica or the leadership.
    #[schemars(with = "i64")]
    pub to: u64,
    /// Node that gives it up.
    #[schemars(with = "i64")]
    pub from: u64,
    /// Whether only the leadership moves.
    #[serde(default)]
    pub leader_only: bool,
}

/// A plan of moves, for approval.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Proposal {
    /// Hash to copy to spec.approvedProposal.
    #[schemars(length(max = 64))]
    pub hash: String,
    /// Replicas that move.
    #[schemars(with = "i32")]
    pub moves: u32,
    /// Leaderships that move without data.
    #[schemars(with = "i32")]
    pub transfers: u32,
    /// Bytes to copy, approximately.
    #[schemars(with = "i64")]
    pub bytes: u64,
    /// Current imbalance of the replicas, as the planner's cost; 0 is perfectly balanced.
    #[schemars(length(max = 32))]
    pub imbalance_before: String,
    /// The same after the last move.
    #[schemars(length(max = 32))]
    pub imbalance_after: String,
    /// The first 32 moves.
    #[schemars(length(max = 32))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first: Vec<PlannedMove>,
}

/// The observed state of the rebalance.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DtKvRebalanceStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<RebalancePhase>,
    /// The proposed moves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal: Option<Proposal>,
    /// Moves and leadership transfers started so far.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub done: Option<u32>,
    /// Moves and leadership transfers in the running proposal.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u32>,
    /// Conditions of the rebalance.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}
