//! `DtKvKeyspace`: a team's store in a cluster, and the allowance that the cluster's owner gives the team.

use crate::condition::Condition;
use crate::{names, rules};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The desired keyspace.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvKeyspace",
    plural = "dtkvkeyspaces",
    shortname = "dtkvk",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvKeyspaceStatus",
    doc = "The keyspace NAMESPACE.NAME in a DtKvCluster. Pods connect with the ConfigMap NAME-dtkv. Deleting the object withdraws its rights and keeps the data.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "Cluster that stores the keys"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status",
        description = "Whether pods can use the keyspace as specified"
    ),
    printcolumn(
        name = "Shards",
        type_ = "integer",
        json_path = ".status.shards",
        description = "Shards that the keyspace has"
    ),
    printcolumn(
        name = "Usage",
        type_ = "string",
        json_path = ".status.usage",
        description = "Size of the data, and the quota"
    ),
    printcolumn(
        name = "History",
        type_ = "string",
        json_path = ".status.history.usage",
        priority = 1,
        description = "Age and size of the history"
    ),
    printcolumn(
        name = "Enforced",
        type_ = "boolean",
        json_path = ".status.enforced",
        description = "Whether the cluster refuses clients without rights"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].reason",
        description = "Why the keyspace is ready or not ready"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1,
        description = "How to connect, or what to do"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = name_fits(),
    validation = destroy_repeats_the_name()
)]
#[x_kube(validation = shards_have_a_depth(), validation = maximum_fits(), validation = quota_is_a_size(), validation = byte_rate_is_a_size())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvKeyspaceSpec {
    /// Cluster that stores the keys. Its spec.keyspaces must list the namespace of this object. Immutable.
    #[x_kube(validation = rules::immutable("spec.clusterRef"))]
    pub cluster_ref: KeyspaceClusterRef,
    /// Number of leading segments of a key that form its partition, like 2 for cart.alice.book and cart.alice.pen. A
    /// transaction stays within one partition. 0 makes the whole keyspace one partition. Immutable.
    #[schemars(with = "i32", range(min = 0, max = 8))]
    #[x_kube(validation = fixed("spec.partitionDepth cannot be changed"))]
    #[serde(default)]
    pub partition_depth: u32,
    /// Least number of Raft groups that share the partitions. More than one requires partitionDepth. If it is raised,
    /// shards split while they serve. They never merge.
    #[schemars(with = "i32", range(min = 1, max = 64))]
    #[serde(default = "one")]
    pub shards: u32,

    /// Lets the operator split shards that are too large or too busy, until there are this many. Only the shards that
    /// exist count against the allowance. Requires partitionDepth.
    #[schemars(with = "Option<i32>", range(min = 1, max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_shards: Option<u32>,

    /// Size of the data at which the keyspace refuses growth, like 8Gi. Required if the namespace's allowance has a quota.
    #[schemars(extend("maxLength" = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quantity>,
    /// Keeps who has changed what, and the earlier values. Lower limits erase changes. Without this field, a history
    /// stays as it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<KeyspaceHistory>,
    /// How fast clients may call each node. A limit that is left out is the default of the namespace's allowance, or else
    /// its maximum, or else there is none. Requires nodes later than 0.25.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<KeyspaceRateLimits>,
    /// Rights of ServiceAccounts in this namespace. Without any, only DtKvAccess objects admit clients.
    #[schemars(length(max = 32))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access: Vec<KeyspaceAccess>,
    /// Set it to the name of this object to DELETE ALL DATA of the keyspace. Removing it afterwards creates an empty one.
    #[schemars(length(max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destroy: Option<String>,
}

impl DtKvKeyspace {
    /// Name of the keyspace in the store.
    pub fn keyspace(&self) -> String {
        names::keyspace(&self.namespace().unwrap_or_default(), &self.name_any())
    }

    /// Namespace and name of its cluster.
    pub fn cluster(&self) -> (String, String) {
        let KeyspaceClusterRef { name, namespace } = self.spec.cluster_ref.clone();
        (namespace.or(self.namespace()).unwrap_or_default(), name)
    }

    /// Whether the specification asks to delete the data.
    pub fn asks_to_destroy(&self) -> bool {
        self.spec.destroy.as_ref().is_some_and(|name| *name == self.name_any())
    }
}

/// A cluster in any namespace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceClusterRef {
    /// Name of the DtKvCluster.
    #[schemars(length(max = 40), pattern(LABEL))]
    pub name: String,
    /// Its namespace. Defaults to that of this object.
    #[schemars(length(max = 63), pattern(LABEL))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// How much of its past a keyspace keeps. Old changes give way at either limit.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = history_age_fits(), validation = history_size_fits())]
#[non_exhaustive]
pub struct KeyspaceHistory {
    /// How long changes are kept, in days, hours, minutes or seconds, like 90d or 12h. "off", in quotes, ERASES THE
    /// HISTORY and turns it off.
    #[schemars(length(max = 16))]
    pub age: String,
    /// Limit for its size, from 64Ki to 1Gi. Defaults to 64Mi. It is outside the quota, and at most a quarter of it.
    #[schemars(extend("maxLength" = 32))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<Quantity>,
    /// Whether a recursive remove that the history cannot hold is refused, unless the call says `unrecoverable`. A new
    /// history refuses them. Removing the field changes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refuse_unrecoverable_removes: Option<bool>,
}

/// The history that a keyspace keeps.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct KeyspaceHistoryStatus {
    /// The age that is in force.
    pub age: String,
    /// The size that is in force, after the default and the quota.
    #[schemars(with = "i64")]
    pub size_bytes: u64,
    /// Size in all shards. It is updated when it has changed by 3 %.
    #[schemars(with = "i64")]
    pub used_bytes: u64,
    /// The age, the usage and the size as text.
    pub usage: String,
    /// The earliest moment that can be read. It is updated when it has moved by 3 % of the time since then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub horizon: Option<Time>,
    /// Whether the size ends the history before half of its age. Raise spec.history.size, and spec.quota if it limits that.
    pub cut_short: bool,
}

/// The rate limits of one keyspace. Each node enforces them by itself, for the calls that enter there.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct KeyspaceRateLimits {
    /// Operations a second on each node.
    #[schemars(with = "Option<i64>", range(min = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operations_per_second: Option<u64>,
    /// Bytes a second on each node, of requests, responses and events together, like 10Mi. At least 1Ki.
    #[schemars(extend("maxLength" = 32, "pattern" = SIZE))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<Quantity>,
}

/// What one ServiceAccount may do in a keyspace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct KeyspaceAccess {
    /// Name of a ServiceAccount in the namespace of this object, or "*" for all of them, which requires version 0.27.0.
    #[schemars(length(min = 1, max = 253))]
    pub service_account: String,
    /// A key. The rule is for it and all keys below it. Defaults to every key.
    #[schemars(length(max = 256))]
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// read: get, list and watch. write: put, remove, mkdir, TTLs and locks.
    #[schemars(length(min = 1, max = 2))]
    pub verbs: Vec<KeyspaceVerb>,
}

/// What a rule allows in a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum KeyspaceVerb {
    /// Get, list and watch.
    Read,
    /// Put, remove, mkdir, TTLs and locks.
    Write,
}

/// The observed state of a keyspace.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvKeyspaceStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name of the keyspace in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    /// Size of the data in all shards. It is updated when it has changed by 3 %, or crosses the quota.
    #[schemars(with = "Option<i64>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used_bytes: Option<u64>,
    /// The quota that is in force.
    #[schemars(with = "Option<i64>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Both as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<String>,
    /// The history, if the keyspace keeps one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<KeyspaceHistoryStatus>,
    /// The rate limits that are in force, after the default and the maximum of the allowance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<KeyspaceRateLimits>,
    /// Number of shards.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shards: Option<u32>,
    /// Why the keyspace is splitting or has last split, or why it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub growth: Option<String>,
    /// Shards with a leader.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serving_shards: Option<u32>,
    /// Whether the cluster enforces access rules. If not, all its clients can read and write this keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enforced: Option<bool>,
    /// Name of the ConfigMap for pods, once it is written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_map: Option<String>,
    /// What the spec of a pod needs to use the keyspace, as YAML.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_spec: Option<String>,
    /// Conditions: Ready, Stalled, RulesEnforced, WithinQuota if there is a quota, and Restored (false) if the keyspace
    /// began empty in a cluster that was just restored.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// What the keyspaces of one namespace may use.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Allowance {
    /// The namespace. It controls all keyspaces whose names begin with this and a dot.
    #[schemars(length(max = 63), pattern(LABEL))]
    pub namespace: String,
    /// Limit for the sum of their quotas, like 20Gi. Without it, keyspaces need no quota and can fill the cluster.
    #[schemars(extend("maxLength" = 32, "pattern" = SIZE))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quantity>,
    /// Limit for the sum of their shards.
    #[schemars(with = "i32", range(min = 0, max = 4096))]
    #[serde(default = "allowed_shards")]
    pub shards: u32,
    /// The rate limits of each keyspace whose object leaves them out. Requires nodes later than 0.25.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_rate_limits: Option<KeyspaceRateLimits>,
    /// The highest rate limits of each keyspace. They apply at once, also to keyspaces without a limit or without an
    /// object. Requires nodes later than 0.25.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_rate_limits: Option<KeyspaceRateLimits>,
}

const LABEL: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
/// A quantity, as a pattern. A CEL rule for each item of a list would exceed the API server's cost limit.
const SIZE: &str = "^[0-9]+([.][0-9]+)?([KMGTP]i|[kMGTP])?$";

fn one() -> u32 {
    1
}

fn allowed_shards() -> u32 {
    64
}

/// Limits the object's name, so that `NAMESPACE.NAME` is a valid keyspace name.
fn name_fits() -> Rule {
    Rule::new("size(self.metadata.name) <= 63")
        .message("the name of a DtKvKeyspace must have at most 63 characters")
}

fn destroy_repeats_the_name() -> Rule {
    Rule::new("!has(self.spec.destroy) || self.spec.destroy == self.metadata.name")
        .message("spec.destroy deletes all data of the keyspace; to confirm that, set it to the name of this object")
        .field_path(".spec.destroy")
}

fn fixed(what: &str) -> Rule {
    Rule::new("self == oldSelf")
        .message(format!("{what}; create another keyspace and copy the keys").as_str())
}

fn maximum_fits() -> Rule {
    Rule::new("!has(self.maxShards) || self.maxShards >= self.shards")
        .message("spec.maxShards must be at least spec.shards")
        .field_path(".maxShards")
}

fn shards_have_a_depth() -> Rule {
    Rule::new("(self.shards <= 1 && (!has(self.maxShards) || self.maxShards <= 1)) || self.partitionDepth > 0")
        .message("more than one shard requires spec.partitionDepth: the number of leading segments that keep keys together, like 2 for cart.alice.book and cart.alice.pen")
        .field_path(".partitionDepth")
}

/// Requires a quota of at least 1Ki. That catches 0, which nodes treat as unlimited, and the typo 500m for 500M.
fn quota_is_a_size() -> Rule {
    Rule::new(
        "!has(self.quota) || (isQuantity(string(self.quota)) && \
         quantity(string(self.quota)).compareTo(quantity('1Ki')) >= 0)",
    )
    .message("spec.quota must be a quantity of at least 1Ki, like 8Gi")
    .field_path(".quota")
}

fn byte_rate_is_a_size() -> Rule {
    Rule::new(
        "!has(self.rateLimits) || !has(self.rateLimits.bytesPerSecond) || \
         (isQuantity(string(self.rateLimits.bytesPerSecond)) && \
         quantity(string(self.rateLimits.bytesPerSecond)).compareTo(quantity('1Ki')) >= 0)",
    )
    .message("spec.rateLimits.bytesPerSecond must be a quantity of at least 1Ki, like 10Mi")
    .field_path(".rateLimits.bytesPerSecond")
}

fn history_age_fits() -> Rule {
    Rule::new("self.age.matches('^([1-9][0-9]{0,3}[dhms]|off)$')")
        .message(
            "spec.history.age must be a number from 1 to 9999 and one of d, h, m and s, like 90d, or off",
        )
        .field_path(".age")
}

fn history_size_fits() -> Rule {
    Rule::new(
        "!has(self.size) || (isQuantity(string(self.size)) && \
         quantity(string(self.size)).compareTo(quantity('64Ki')) >= 0 && \
         quantity(string(self.size)).compareTo(quantity('1Gi')) <= 0)",
    )
    .message("spec.history.size must be a quantity from 64Ki to 1Gi, like 256Mi")
    .field_path(".size")
}
