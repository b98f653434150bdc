//! The parts of a cluster's specification, each with defaults for all fields.

use k8s_openapi::api::core::v1::{Affinity, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// When to pull the image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    /// Every time the container starts.
    Always,
    /// If the machine does not have it yet.
    #[default]
    IfNotPresent,
    /// Never; the machine must have it.
    Never,
}

impl PullPolicy {
    /// The value for a container's `imagePullPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            PullPolicy::Always => "Always",
            PullPolicy::IfNotPresent => "IfNotPresent",
            PullPolicy::Never => "Never",
        }
    }
}

/// The Raft groups that store the keys.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Groups {
    /// Number of groups. It can grow, but never shrink.
    #[schemars(with = "i32", range(min = 1, max = 10000))]
    pub count: u32,
    /// Voting replicas of each group: 1, 3, 5 or 7. The operator applies a change to one group at a time.
    #[schemars(with = "i32", range(min = 1, max = 7))]
    pub replicas: u32,
}

impl Default for Groups {
    fn default() -> Groups {
        Groups { count: 16, replicas: 3 }
    }
}

/// Whether a volume is kept or deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Retention {
    /// The volume is kept.
    #[default]
    Retain,
    /// The volume is deleted with its data.
    Delete,
}

/// The volume of each node.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Storage {
    /// Size of the volume. It can grow if the storage class allows it. Once the cluster has groups, it cannot shrink.
    pub size: Quantity,
    /// Storage class. Defaults to that of the Kubernetes cluster. After a change, the operator replaces the nodes one
    /// at a time, which takes a volume and a machine for one more node.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class_name: Option<String>,
    /// What happens to the volume of a removed node, once its groups have moved away: Retain or Delete. That of a node
    /// that was removed because it was lost or down is always kept.
    pub when_scaled: Retention,
    /// What happens to all volumes when the cluster is deleted: Retain or Delete. A new cluster with the same name
    /// continues with retained volumes.
    pub when_deleted: Retention,
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            size: Quantity("10Gi".to_owned()),
            storage_class_name: None,
            when_scaled: Retention::Retain,
            when_deleted: Retention::Retain,
        }
    }
}

/// How strictly replicas are spread over zones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Enforcement {
    /// No zone holds a majority of a group if that can be avoided.
    #[default]
    Preferred,
    /// Every replica of a group is in a different zone; the operator makes no change that would break this.
    Required,
}

/// Where nodes and replicas are placed.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Placement {
    /// Label of Kubernetes nodes whose value is their zone. Immutable.
    #[schemars(length(min = 1, max = 316))]
    pub topology_key: String,
    /// Preferred: no zone holds a majority of a group if that can be avoided. Required: every replica of a group is in
    /// a different zone, and the operator makes no change that would break this.
    pub enforcement: Enforcement,
    /// Labels that a Kubernetes node needs to run nodes of this cluster.
    #[schemars(extend("maxProperties" = 32))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the pods tolerate.
    #[schemars(length(max = 32))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Affinity of the pods, in addition to the zone that each node is bound to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Priority class of the pods.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
}

impl Default for Placement {
    fn default() -> Placement {
        Placement {
            topology_key: "topology.kubernetes.io/zone".to_owned(),
            enforcement: Enforcement::Preferred,
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            affinity: None,
            priority_class_name: None,
        }
    }
}

/// When the operator moves replicas to balance the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RebalanceMode {
    /// Whenever the imbalance exceeds the tolerance.
    #[default]
    Automatic,
    /// After nodes are added or removed.
    OnScale,
    /// Only for a DtKvRebalance.
    Manual,
}

/// How replicas and leaders are balanced over the nodes.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rebalance {
    /// When replicas move. Automatic: whenever the imbalance exceeds the tolerance. OnScale: after nodes are added or
    /// removed. Manual: only for a DtKvRebalance.
    pub mode: RebalanceMode,
    /// Most replicas that move at the same time, in the whole cluster.
    #[schemars(with = "i32", range(min = 1, max = 32))]
    pub max_concurrent_moves: u32,
    /// Most replicas that move to one node at the same time, and most that move away from it.
    #[schemars(with = "i32", range(min = 1, max = 8))]
    pub max_concurrent_moves_per_node: u32,
    /// Whether to balance leaders too. This moves no data.
    pub balance_leaders: bool,
    /// Tolerated imbalance, in percent of a node's fair share.
    #[schemars(with = "i32", range(min = 1, max = 100))]
    pub tolerance_percent: u32,
}

impl Default for Rebalance {
    fn default() -> Rebalance {
        Rebalance {
            mode: RebalanceMode::Automatic,
            max_concurrent_moves: 2,
            max_concurrent_moves_per_node: 1,
            balance_leaders: true,
            tolerance_percent: 10,
        }
    }
}

/// When outdated nodes restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpgradeStrategy {
    /// The operator restarts them, one at a time.
    #[default]
    RollingUpdate,
    /// When a user deletes their pods.
    OnDelete,
}

/// What happens if a node's leaderships do not move away in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnEvictionTimeout {
    /// The rollout waits and reports it.
    #[default]
    Wait,
    /// The node restarts; groups that it still leads elect another leader.
    Proceed,
}

/// How the operator rolls out a new version, image or setting.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Upgrade {
    /// RollingUpdate: the operator restarts the nodes one at a time. OnDelete: a node is updated when you delete its
    /// pod.
    pub strategy: UpgradeStrategy,
    /// How long a restarted node must be ready before the next one restarts, in seconds.
    #[schemars(with = "i32", range(min = 0, max = 3600))]
    pub min_ready_seconds: u32,
    /// How long to wait for a node's leaderships to move away before it restarts, in seconds.
    #[schemars(with = "i32", range(min = 1, max = 86400))]
    pub leader_eviction_timeout_seconds: u32,
    /// What happens if they do not move away in time. Wait: the rollout waits and reports it. Proceed: the node
    /// restarts, and the groups that it still leads elect another leader.
    pub on_eviction_timeout: OnEvictionTimeout,
    /// Most nodes that get the new revision, so that you can check them first. Defaults to all nodes.
    #[schemars(with = "Option<i32>", range(min = 0, max = 256))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_nodes: Option<u32>,
}

impl Default for Upgrade {
    fn default() -> Upgrade {
        Upgrade {
            strategy: UpgradeStrategy::RollingUpdate,
            min_ready_seconds: 10,
            leader_eviction_timeout_seconds: 600,
            on_eviction_timeout: OnEvictionTimeout::Wait,
            max_nodes: None,
        }
    }
}

/// Which lost nodes the operator replaces on its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ReplaceLostNodes {
    /// None.
    Never,
    /// Nodes whose volume is certainly lost.
    #[default]
    WhenVolumeLost,
    /// Also nodes that are down for longer than `nodeDownSeconds`.
    WhenDown,
}

/// When lost nodes are replaced.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Recovery {
    /// Which nodes are replaced by a new node with a new id. Never: none. WhenVolumeLost: nodes whose volume is
    /// certainly lost. WhenDown: also nodes that are down for longer than nodeDownSeconds.
    pub replace_lost_nodes: ReplaceLostNodes,
    /// How long a node must be down before it is replaced with WhenDown, in seconds.
    #[schemars(with = "i32", range(min = 60, max = 604800))]
    pub node_down_seconds: u32,
    /// Most nodes that are replaced at the same time. If more nodes than this are down, none is replaced, because the
    /// cause may be the network.
    #[schemars(with = "i32", range(min = 1, max = 10))]
    pub max_concurrent_replacements: u32,
}

impl Default for Recovery {
    fn default() -> Recovery {
        Recovery {
            replace_lost_nodes: ReplaceLostNodes::WhenVolumeLost,
            node_down_seconds: 1800,
            max_concurrent_replacements: 1,
        }
    }
}

/// Labels and annotations.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Metadata {
    /// Labels. The prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the operator.
    #[schemars(extend("maxProperties" = 32))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations. The prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the operator.
    #[schemars(extend("maxProperties" = 32))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// Additions to the pods of the nodes.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodTemplate {
    /// Labels and annotations of the pods.
    pub metadata: Metadata,
    /// Fields to merge into the pod's specification, like serviceAccountName, runtimeClassName, volumes or more
    /// containers. Lists are merged by the name of their items, mounts by their path. Some fields are reserved for the
    /// operator: the host name, the volumes "data" and "config", and the image, command, arguments and ports of the
    /// container "node".
    #[schemars(schema_with = "super::schema::pod_spec")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spec: Option<Map<String, Value>>,
}
