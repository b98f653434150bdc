//! `DtKvCluster`: the store cluster that a user wants.

mod bootstrap;
mod external;
mod growth;
mod leaders;
mod parts;
mod schema;
mod security;
mod status;

pub use bootstrap::{BackupSource, Bootstrap};
pub use external::{External, ExternalStatus, ExternalType, TrafficPolicy};
pub use growth::{Autoscale, Splits};
pub use leaders::Leaders;
pub use parts::{
    Enforcement, Groups, Metadata, OnEvictionTimeout, Placement, PodTemplate, PullPolicy, Rebalance,
    RebalanceMode, Recovery, ReplaceLostNodes, Retention, Storage, Upgrade, UpgradeStrategy,
};
pub use security::{Access, AccessMode, IssuerRef, KeyType, Oidc, Tls, TlsMode, TlsStage};
pub use status::{
    DtKvClusterStatus, FailedNodes, GroupsStatus, Layout, LayoutNode, Move, Operation, WorkProgress,
};

use crate::{Allowance, rules};
use k8s_openapi::api::core::v1::{LocalObjectReference, ResourceRequirements};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The desired cluster. The operator never changes it.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvCluster",
    plural = "dtkvclusters",
    shortname = "dtkv",
    category = "all",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvClusterStatus",
    doc = "A DtKV cluster: nodes that store groups of replicas. Each group replicates its part of the keys with Raft.",
    scale(
        spec_replicas_path = ".spec.nodes",
        status_replicas_path = ".status.nodes",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status",
        description = "Whether all groups serve and the cluster matches its specification"
    ),
    printcolumn(
        name = "Nodes",
        type_ = "integer",
        json_path = ".spec.nodes",
        description = "Desired nodes"
    ),
    printcolumn(
        name = "Serving",
        type_ = "integer",
        json_path = ".status.readyNodes",
        description = "Nodes that serve"
    ),
    printcolumn(
        name = "Groups",
        type_ = "string",
        json_path = ".status.servingGroups",
        description = "Groups with a leader, out of all groups"
    ),
    printcolumn(
        name = "Replicated",
        type_ = "string",
        json_path = ".status.groups.summary",
        description = "Groups whose replicas are all up to date, out of all groups"
    ),
    printcolumn(
        name = "Degraded",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Degraded')].status",
        description = "Whether there is a problem that does not stop the cluster from serving"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "Version that all nodes have reached"
    ),
    printcolumn(
        name = "Doing",
        type_ = "string",
        json_path = ".status.operation.kind",
        description = "Current operation of the operator"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1,
        description = "Why the cluster is ready or not ready"
    ),
    printcolumn(
        name = "Cluster id",
        type_ = "string",
        json_path = ".status.clusterId",
        priority = 1,
        description = "Unique id of the store"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = rules::cluster_name(),
    validation = rules::cluster_name_is_free(),
    validation = rules::status_once("clusterId"),
    validation = rules::status_once("bootstrappedAt"),
    validation = rules::status_grows("nextNodeId"),
    validation = rules::status_grows("operatorEpoch"),
    validation = rules::status_grows("groupsMade"),
    validation = rules::layout_stays(),
    validation = rules::bootstrap_stays(),
    validation = rules::groups_grow(),
    validation = rules::size_grows()
)]
#[x_kube(validation = rules::enough_nodes(), validation = growth::autoscale_balances())]
#[serde(rename_all = "camelCase")]
pub struct DtKvClusterSpec {
    /// DtKV version to run, as MAJOR.MINOR.PATCH; usually that of the operator. Also the image tag, unless `image` has a
    /// tag or digest. A change restarts the nodes one at a time.
    #[schemars(length(max = 64))]
    #[x_kube(validation = rules::version())]
    pub version: String,

    /// Container image of the nodes, with or without a tag. Defaults to the repository that the operator is configured
    /// with.
    #[schemars(length(min = 1, max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,

    /// When to pull the image: Always, IfNotPresent or Never.
    #[serde(default)]
    pub image_pull_policy: PullPolicy,

    /// Secrets for pulling the image.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// Number of nodes, at least groups.replicas. Before a node is removed, its groups move to the other nodes; raising
    /// the number again cancels this.
    #[schemars(with = "i32", range(min = 1, max = 256))]
    #[serde(default = "nodes")]
    pub nodes: u32,

    /// Lets the operator add a node before memory or disk is full. spec.nodes is then the least number, and is never
    /// written. The operator removes no node by itself; without this field, the cluster returns to spec.nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,

    /// When the shards of a keyspace with maxShards split.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub splits: Option<Splits>,

    /// The numbered Raft groups, and the number of replicas, which also applies to keyspaces.
    #[x_kube(validation = rules::replicas_odd())]
    #[serde(default)]
    pub groups: Groups,

    /// The volume of each node.
    #[x_kube(validation = rules::size_enough())]
    #[serde(default)]
    pub storage: Storage,

    /// CPU and memory of each node. Without requests and limits, a node requests 100m of CPU and 256Mi of memory;
    /// `requests: {cpu: "0"}` requests nothing.
    #[serde(default)]
    pub resources: ResourceRequirements,

    /// Where nodes and replicas are placed.
    #[x_kube(validation = rules::topology_key_stays())]
    #[serde(default)]
    pub placement: Placement,

    /// How replicas and leaders are balanced over the nodes.
    #[x_kube(validation = rules::moves_fit())]
    #[serde(default)]
    pub rebalance: Rebalance,

    /// Where leaders belong. Nodes have a priority from 0 to 100, by default 1, and each group is led by a healthy voter
    /// with the highest one. Any other voter still leads when it must. A change restarts nothing and moves no replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaders: Option<Leaders>,

    /// How the operator rolls out a new version, image or setting.
    #[serde(default)]
    pub upgrade: Upgrade,

    /// When lost nodes are replaced.
    #[serde(default)]
    pub recovery: Recovery,

    /// Settings of the nodes, as "section.key": "value"; `dtkv-node config --print-default` lists them. The operator
    /// itself sets node.id, node.data_dir, tls.mode, tls.dir, access.file, listen.* and cluster.*.
    #[schemars(schema_with = "schema::settings")]
    #[x_kube(validation = rules::settings_named(), validation = rules::settings_free())]
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,

    /// Access for clients outside the Kubernetes cluster. Without it, they cannot connect. Requires version 0.4.0.
    /// Adding or removing it restarts the nodes, one at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,

    /// Encryption and certificates. Requires version 0.8.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// Whether the rules in DtKvAccess and DtKvKeyspace objects apply. Requires TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,

    /// The namespaces that may have DtKvKeyspace objects in this cluster, with their limits. Lowering quota or shards
    /// changes no existing keyspace; removing a namespace withdraws its rights and keeps its data. Requires version 0.22.0.
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["namespace".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keyspaces: Vec<Allowance>,

    /// The first data of a new cluster; without it, the cluster begins empty. It has no effect on volumes that already
    /// have data. It can change until the first group is stored, and its credentials, endpoint and pod at any time. Once
    /// the cluster has its groups, it can be removed, or set to an optional backup. Requires version 0.20.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,
    /// Additions to the pods of the nodes.
    #[x_kube(
        validation = rules::pod_metadata_free(),
        validation = rules::pod_volumes_free(),
        validation = rules::pod_mounts_free()
    )]
    #[serde(default)]
    pub pod_template: PodTemplate,

    /// Stops the operator from changing this cluster. It still updates the status, certificates and access rules.
    #[serde(default)]
    pub paused: bool,
}

impl DtKvClusterSpec {
    /// The number of nodes that the cluster should have, given that it has `present` now. With autoscaling, existing
    /// nodes are kept up to `maxNodes`.
    pub fn wanted_nodes(&self, present: usize) -> u32 {
        let autoscaled =
            self.autoscale.as_ref().map_or(0, |autoscale| autoscale.max_nodes.min(present as u32));
        autoscaled.max(self.nodes)
    }

    /// A specification of this version with all defaults.
    pub fn new(version: impl Into<String>) -> DtKvClusterSpec {
        DtKvClusterSpec {
            version: version.into(),
            image: None,
            image_pull_policy: PullPolicy::default(),
            image_pull_secrets: Vec::new(),
            nodes: nodes(),
            groups: Groups::default(),
            storage: Storage::default(),
            resources: ResourceRequirements::default(),
            placement: Placement::default(),
            rebalance: Rebalance::default(),
            leaders: None,
            autoscale: None,
            splits: None,
            upgrade: Upgrade::default(),
            recovery: Recovery::default(),
            settings: BTreeMap::new(),
            external: None,
            tls: None,
            access: None,
            keyspaces: Vec::new(),
            bootstrap: None,
            pod_template: PodTemplate::default(),
            paused: false,
        }
    }

    /// Whether `version` is 0.27.0 or later. Such a cluster serves strangers only if its specification says so, and an
    /// address gives no right under enforced rules.
    pub fn is_secure_by_default(&self) -> bool {
        let mut parts = self.version.split('.').map_while(|part| part.parse::<u64>().ok());
        parts.next().zip(parts.next()).is_none_or(|version| version >= (0, 27))
    }

    /// The TLS mode, unless it is omitted.
    pub fn tls_mode(&self) -> Option<TlsMode> {
        self.tls.as_ref()?.mode
    }

    /// The access mode, unless it is omitted. Disabling TLS implies `Off`.
    pub fn access_mode(&self) -> Option<AccessMode> {
        let implied = (self.tls_mode() == Some(TlsMode::Disabled)).then_some(AccessMode::Off);
        self.access.as_ref().and_then(|access| access.mode).or(implied)
    }

    /// The image to run: `image` or else `repository`, tagged with `version` unless it has a tag or digest.
    pub fn image(&self, repository: &str) -> String {
        let image = self.image.as_deref().unwrap_or(repository);
        let last = image.rsplit('/').next().unwrap_or(image);
        if last.contains([':', '@']) { image.to_owned() } else { format!("{image}:{}", self.version) }
    }
}

impl DtKvCluster {
    /// The specified TLS mode, or else the one that the operator has recorded.
    pub fn tls_mode(&self) -> TlsMode {
        let default = self.status.as_ref().and_then(|status| status.tls_default);
        self.spec.tls_mode().or(default).unwrap_or(TlsMode::Disabled)
    }

    /// The TLS stage that new pods get.
    pub fn tls_stage(&self) -> TlsStage {
        self.status.as_ref().and_then(|status| status.tls_stage).unwrap_or_default()
    }

    /// Whether this is the temporary cluster of a restore test.
    pub fn is_restore_test(&self) -> bool {
        self.metadata.owner_references.iter().flatten().any(|owner| owner.kind == "DtKvBackupSchedule")
    }

    /// The specified access mode, or else the one that the operator has recorded.
    pub fn access_mode(&self) -> AccessMode {
        let default = self.status.as_ref().and_then(|status| status.access_default);
        self.spec.access_mode().or(default).unwrap_or_default()
    }

    /// Whether `kubectl dtkv` needs a token of [`crate::names::operating_account`], because its address gives no right.
    pub fn has_operating_account(&self) -> bool {
        self.spec.is_secure_by_default() && self.access_mode() == AccessMode::Enforce
    }
}

fn nodes() -> u32 {
    3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_the_tag_unless_there_is_one() {
        let mut spec = DtKvClusterSpec::new("1.2.3");
        assert_eq!(spec.image("localhost:5000/dtkv/node"), "localhost:5000/dtkv/node:1.2.3");
        for (image, expected) in [
            ("registry/dtkv", "registry/dtkv:1.2.3"),
            ("registry/dtkv:latest", "registry/dtkv:latest"),
            ("registry:5000/dtkv@sha256:abc", "registry:5000/dtkv@sha256:abc"),
        ] {
            spec.image = Some(image.to_owned());
            assert_eq!(spec.image("unused"), expected);
        }
    }
}
