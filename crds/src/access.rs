//! `DtKvAccess`: what some clients may do in a cluster.

use crate::condition::Condition;
use crate::node::ClusterRef;
use crate::rules;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Who gets which rights.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvAccess",
    plural = "dtkvaccesses",
    shortname = "dtkva",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvAccessStatus",
    doc = "Rights of clients in a DtKvCluster. The rights of all such objects add up, and apply while the access mode of the cluster is Enforce.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "Cluster that the rights are for"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status",
        description = "Whether all nodes have loaded the rules"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        description = "Where the rules are in force, or what is wrong"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvAccessSpec {
    /// Cluster that the rights are for.
    #[x_kube(validation = rules::immutable("spec.clusterRef"))]
    pub cluster_ref: ClusterRef,
    /// Clients that get the rights.
    #[schemars(length(min = 1, max = 32))]
    pub who: Vec<Who>,
    /// What each of them may do.
    #[schemars(length(min = 1, max = 32))]
    pub allow: Vec<Allow>,
}

/// A client. Exactly one field is set.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = one_identity())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Who {
    /// Pods with a projected token of this ServiceAccount, for the audience CLUSTER.NAMESPACE.dtkv, with the namespace of
    /// the cluster. The CAs appear under that key in the ConfigMap dtkv-ca-bundles of the ServiceAccount's namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_account: Option<ServiceAccountRef>,
    /// The holder of a client certificate that the operator creates and renews.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<ClientSecret>,
    /// The holder of a static token that the operator creates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<ClientSecret>,
    /// A person, by the user claim of the cluster's spec.access.oidc; usually an e-mail address.
    #[schemars(length(min = 1, max = 255))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Every person whose token lists this group. It has nothing to do with numbered groups.
    #[schemars(length(min = 1, max = 255))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Every client, with or without credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anyone: Option<bool>,
}

/// A ServiceAccount.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServiceAccountRef {
    /// Its namespace. Defaults to that of this object.
    #[schemars(length(min = 1, max = 63))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Its name, or "*" for all of the namespace, which requires version 0.27.0.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// Where the operator puts credentials.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClientSecret {
    /// Name of the Secret to create, and of the identity. Mount the Secret at /var/run/secrets/dtkv.
    #[schemars(length(min = 1, max = 128))]
    pub secret_name: String,
}

/// One rule.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Allow {
    /// read: get, list and watch. write: put, remove, mkdir, TTLs and locks. operate: change nodes and groups, in a
    /// rule without prefix, groups and keyspaces.
    #[schemars(length(min = 1, max = 3))]
    pub verbs: Vec<Verb>,
    /// A key. The rule is for it and all keys below it; "" means every key. Required for read and write.
    #[schemars(length(max = 1024))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Ids of the numbered groups that the rule is for. Defaults to all, unless the rule has keyspaces.
    #[schemars(with = "Option<Vec<i32>>", length(min = 1, max = 256), inner(range(min = 1)))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<u32>>,
    /// Names of the keyspaces that the rule is for instead of groups, like shop.carts, or "*" for all. Without it, the
    /// rule opens no keyspace. Requires version 0.22.0.
    #[schemars(length(min = 1, max = 64), inner(length(min = 1, max = 128)))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyspaces: Option<Vec<String>>,
    /// How the audit log records writes. Summary: one line a minute. Each: one line for each write.
    #[serde(default)]
    pub audit: Audit,
}

/// What a rule allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    /// Get, list and watch.
    Read,
    /// Put, remove, mkdir, TTLs and locks.
    Write,
    /// Change nodes and groups.
    Operate,
}

/// How the audit log records writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Audit {
    /// One line a minute.
    #[default]
    Summary,
    /// One line for each write.
    Each,
}

/// The observed state of the rules.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvAccessStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The clients, as the audit log and `dtkv whoami` name them.
    #[schemars(length(max = 32))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<String>,
    /// Conditions: Ready, and TrustPublished if spec.who names ServiceAccounts.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

fn one_identity() -> Rule {
    Rule::new(
        "(has(self.serviceAccount) ? 1 : 0) + (has(self.certificate) ? 1 : 0) + (has(self.token) ? 1 : 0) + \
         (has(self.user) ? 1 : 0) + (has(self.group) ? 1 : 0) + (has(self.anyone) && self.anyone ? 1 : 0) == 1",
    )
    .message("each item of spec.who needs exactly one of serviceAccount, certificate, token, user, group and anyone: true")
}
