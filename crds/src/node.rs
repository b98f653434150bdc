//! `DtKvNode`: one node of a store, and what the operator wants it to do.

use crate::condition::Condition;
use crate::rules;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The DtKvCluster that this object belongs to, in the same namespace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Name of the DtKvCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// The desired state of the node.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvNode",
    plural = "dtkvnodes",
    shortname = "dtkvn",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvNodeStatus",
    doc = "One node of a DtKvCluster: a pod and its volume, with an id that is never reused. Managed by the operator.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "Cluster of the node"
    ),
    printcolumn(
        name = "State",
        type_ = "string",
        json_path = ".status.state",
        description = "State of the node"
    ),
    printcolumn(
        name = "Zone",
        type_ = "string",
        json_path = ".spec.zone",
        description = "Zone that the node is bound to"
    ),
    printcolumn(
        name = "Voters",
        type_ = "integer",
        json_path = ".status.hostedVoters",
        description = "Voting replicas on the node"
    ),
    printcolumn(
        name = "Leaders",
        type_ = "integer",
        json_path = ".status.leaders",
        description = "Groups that the node leads"
    ),
    printcolumn(
        name = "Offline",
        type_ = "boolean",
        json_path = ".spec.offline",
        description = "Whether its groups move to other nodes"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status",
        description = "Whether the node serves"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = rules::node_name(),
    validation = rules::status_once("incarnation")
)]
#[x_kube(
    validation = rules::stays_set("zone", "spec.zone"),
    validation = rules::immutable_optional("replaces", "spec.replaces"),
    validation = rules::replaces_older()
)]
#[serde(rename_all = "camelCase")]
pub struct DtKvNodeSpec {
    /// Id of the node in its store. It is never reused, not even after the node is removed.
    #[schemars(with = "i64", range(min = 1))]
    #[x_kube(validation = rules::immutable("spec.nodeId"))]
    pub node_id: u64,
    /// Cluster of the node.
    #[x_kube(validation = rules::immutable("spec.clusterRef"))]
    pub cluster_ref: ClusterRef,
    /// Zone that the node is bound to, once it is known. The operator changes it if the volume is in another zone, or
    /// if an empty node cannot run in this one.
    #[schemars(length(min = 1, max = 63))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Moves all groups to other nodes. Unsetting it cancels this.
    #[serde(default)]
    pub offline: bool,
    /// Keeps leaderships on other nodes while it is set.
    #[serde(default)]
    pub evict_leaders: bool,
    /// Id of the node that this one replaces, because it is lost or has an earlier storage class.
    #[schemars(with = "Option<i64>", range(min = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// Always 1. Pod disruption budgets use it to count the expected pods.
    #[schemars(with = "i32", range(min = 1, max = 1))]
    #[serde(default = "one")]
    pub replicas: u32,
}

impl DtKvNodeSpec {
    /// A new node of `cluster`.
    pub fn new(cluster: impl Into<String>, node_id: u64, zone: Option<String>) -> DtKvNodeSpec {
        DtKvNodeSpec {
            node_id,
            cluster_ref: ClusterRef { name: cluster.into() },
            zone,
            offline: false,
            evict_leaders: false,
            replaces: None,
            replicas: one(),
        }
    }
}

fn one() -> u32 {
    1
}

/// What a node is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NodeState {
    /// It is starting, or not part of the cluster yet.
    Joining,
    /// It serves.
    Serving,
    /// Its groups are moving to other nodes.
    Draining,
    /// It has no replicas.
    Drained,
    /// It cannot be reached.
    Down,
    /// Its volume is lost.
    Lost,
}

/// Role of a node in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Role {
    /// It votes.
    Voter,
    /// It replicates without a vote.
    Learner,
}

/// A group that has a replica on the node.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HostedGroup {
    /// Id of the group.
    #[schemars(with = "i64")]
    pub id: u32,
    /// Voter or Learner.
    pub role: Role,
}

/// The observed state of the node.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DtKvNodeStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// State of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<NodeState>,
    /// Pods of the node: 0 or 1.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// Label selector for its pod.
    #[schemars(length(max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// UID of its pod.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
    /// UID of its volume claim.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_uid: Option<String>,
    /// Random id that the node wrote to its empty disk. Written once, so that a disk that was emptied is noticed.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// Version that the node runs.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Revision of its pod.
    #[schemars(length(max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Address for clients outside the Kubernetes cluster, as host:port.
    #[schemars(length(max = 300))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external_address: Option<String>,
    /// Groups in which the node is a voter.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosted_voters: Option<u32>,
    /// Groups in which the node is a learner.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosted_learners: Option<u32>,
    /// Groups that the node leads.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaders: Option<u32>,
    /// Groups with a replica on the node, the first 256.
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["id".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<HostedGroup>,
    /// Conditions: Ready, Served, LeadersEvicted, Drained, Synced and, after a kill for memory, OOMKilled.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}
