//! `DtKvUnsafeRecovery`: revives groups that have lost their quorum for good, at the risk of losing data.

use crate::condition::Condition;
use crate::node::ClusterRef;
use crate::rules;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which nodes are lost, and which loss of data is approved.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvUnsafeRecovery",
    plural = "dtkvunsaferecoveries",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvUnsafeRecoveryStatus",
    doc = "Revives groups without a quorum from a surviving replica, which can lose acknowledged writes. The operator proposes it, and a user approves it by its hash.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name", description = "Cluster to recover"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Current phase"),
    printcolumn(name = "Proposal", type_ = "string", json_path = ".status.proposal.hash", description = "Hash of the proposal"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", description = "Result or obstacle"),
    validation = begun_stays()
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvUnsafeRecoverySpec {
    /// Cluster to recover.
    #[x_kube(validation = rules::immutable("spec.clusterRef"))]
    pub cluster_ref: ClusterRef,
    /// Ids of all nodes whose volumes are lost for good.
    #[schemars(with = "Vec<i64>", length(min = 1, max = 256), inner(range(min = 1)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub lost_nodes: Vec<u64>,
    /// Hash of the approved proposal, from status.proposal.hash. If a group changes before the recovery begins, the
    /// proposal gets another hash and nothing happens.
    #[schemars(length(min = 1, max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approved_proposal: Option<String>,
}

/// Phase of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RecoveryPhase {
    /// There is no proposal; the message has the reason.
    Pending,
    /// The proposal is waiting for approval.
    ProposalReady,
    /// The operator carries it out.
    Running,
    /// All its groups serve again.
    Completed,
}

/// The groups to revive.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryProposal {
    /// Hash to copy to spec.approvedProposal.
    pub hash: String,
    /// The groups, at most 1000. Any others need another recovery afterwards.
    #[schemars(length(max = 1000))]
    pub groups: Vec<GroupRevival>,
}

/// How one group continues.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GroupRevival {
    /// Id of the group.
    #[schemars(with = "i64")]
    pub group: u32,
    /// Node whose replica it continues from.
    #[schemars(with = "i64")]
    pub node: u64,
    /// The generation of the group that ends.
    pub generation: String,
    /// Term of the last entry of that replica.
    #[schemars(with = "i64")]
    pub last_term: u64,
    /// Index of that entry.
    #[schemars(with = "i64")]
    pub last_index: u64,
    /// What is given up, in words.
    pub given_up: String,
    /// Whether it has happened.
    pub revived: bool,
}

/// The observed state of the recovery.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvUnsafeRecoveryStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<RecoveryPhase>,
    /// The result, or what the recovery is waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// What would be given up. After the approval it stays as a record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal: Option<RecoveryProposal>,
    /// Conditions: Ready and Stalled.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

fn begun_stays() -> Rule {
    Rule::new(
        "!has(oldSelf.status) || !has(oldSelf.status.phase) || \
         !(oldSelf.status.phase in ['Running', 'Completed']) || self.spec == oldSelf.spec",
    )
    .message("a DtKvUnsafeRecovery cannot be changed once it has begun; delete it and create another one")
}
