//! `DtKvBackup`: one backup of a cluster, and the places that backups go to and come from.

use crate::cluster::Metadata;
use crate::condition::Condition;
use crate::node::ClusterRef;
use crate::rules;
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to back up, and where to. Immutable.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvBackup",
    plural = "dtkvbackups",
    shortname = "dtkvb",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvBackupStatus",
    doc = "One backup of a DtKvCluster. Deleting the object deletes no data.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name", description = "Cluster to back up"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Current phase"),
    printcolumn(name = "Id", type_ = "string", json_path = ".status.id", priority = 1, description = "Id for a restore"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", description = "Result or obstacle"),
    validation = rules::name_fits("DtKvBackup", 200)
)]
#[x_kube(validation = rules::immutable("the spec of a DtKvBackup"), validation = prunes_only_if_whole())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvBackupSpec {
    /// Cluster to back up.
    pub cluster_ref: ClusterRef,
    /// Where the backup goes.
    pub to: BackupLocation,
    /// Ids of the groups to back up. Defaults to all.
    #[schemars(with = "Vec<i32>", length(max = 256), inner(range(min = 1)))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<u32>,
    /// Most bytes to read in a second, like 50MiB. Defaults to that of `dtkv backup create`.
    #[schemars(length(max = 16), pattern(RATE))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
    /// After a success, removes all other backups of this cluster at this URL that no rule keeps. By default none is
    /// removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
}

pub(crate) const RATE: &str = "^[1-9][0-9]*[KMG]iB$";

/// A place in an object store, and what a pod needs to reach it.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = names_a_bucket(), validation = is_encrypted(), validation = has_a_key_or_none())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BackupLocation {
    /// Bucket and folder, like s3://bucket/dtkv; also gs:// and az://. Each cluster id gets a folder below it.
    #[schemars(length(max = 512))]
    pub url: String,
    /// URL of the server, for stores that are compatible with S3.
    #[schemars(length(max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Region of the bucket.
    #[schemars(length(min = 1, max = 63))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Allows an endpoint without TLS.
    #[serde(default)]
    pub allow_http: bool,
    /// Secret whose keys become environment variables, like AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The operator
    /// never reads it.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_secret_name: Option<String>,
    /// ServiceAccount of the pod, for a workload identity.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_account_name: Option<String>,
    /// Lets the pod ask the cloud's metadata service for credentials.
    #[serde(default)]
    pub instance_credentials: bool,
    /// Secret whose entry "key" encrypts the backups: 32 bytes, also as hex or base64. Keep a copy outside the
    /// Kubernetes cluster: without it, the backups are lost.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_secret_name: Option<String>,
    /// Allows a backup without keySecretName after an encrypted one. Otherwise it fails, because the key may have been
    /// left out by mistake. A restore ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unencrypted: bool,
    /// Labels and annotations of the pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_metadata: Option<Metadata>,
    /// CPU and memory of the pod. By default it requests 100m and 256Mi, and may use 512Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
}

/// Which backups stay: those that either rule keeps, and always the newest.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[schemars(extend("minProperties" = 1))]
#[non_exhaustive]
pub struct Keep {
    /// Keeps this many of the newest backups.
    #[schemars(with = "Option<i32>", range(min = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<u32>,
    /// Keeps the backups of this many days.
    #[schemars(with = "Option<i32>", range(min = 1, max = 36500))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub days: Option<u32>,
}

/// Phase of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum BackupPhase {
    /// It waits for its first or next attempt.
    Pending,
    /// It has a pod.
    Running,
    /// All of it is in the bucket.
    Completed,
    /// The operator has given up.
    Failed,
}

/// The observed state of the backup.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvBackupStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,
    /// The result, or what the backup is waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Pods that were created for it.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// The latest of them. Its log shows the progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// When that pod was created. The backup has every write that was acknowledged before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// When that attempt ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Time>,
    /// Its folder below the URL, as CLUSTER_ID/BACKUP_ID; the value for spec.bootstrap.backup.id of a new cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Number of groups in it.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<u32>,
    /// Its size in bytes.
    #[schemars(with = "Option<i64>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// SHA-256 of its manifest, which has the checksums of all parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifest_sha256: Option<String>,
    /// When it passed a restore test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Time>,
    /// Conditions: Ready and Stalled.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

impl DtKvBackup {
    /// The phase of the backup; `Pending` until the operator has written one.
    pub fn phase(&self) -> BackupPhase {
        self.status.as_ref().and_then(|status| status.phase).unwrap_or(BackupPhase::Pending)
    }

    /// Whether the backup has completed or failed.
    pub fn has_ended(&self) -> bool {
        matches!(self.phase(), BackupPhase::Completed | BackupPhase::Failed)
    }
}

fn prunes_only_if_whole() -> Rule {
    Rule::new("!has(self.keep) || !has(self.groups) || size(self.groups) == 0")
        .message("spec.keep requires a backup of all groups")
}

/// Requires a bucket URL. A plain path would be a directory in the pod, and vanish with it.
fn names_a_bucket() -> Rule {
    Rule::new("self.url.matches('^(s3|gs|az)://[^/@?#][^@?#]*$')")
        .message("url must be like s3://bucket/folder, gs://bucket/folder or az://container/folder, without credentials")
}

/// Keeps `unencrypted` from staying behind when a key is added, and hiding its later removal.
fn has_a_key_or_none() -> Rule {
    Rule::new("!has(self.keySecretName) || !has(self.unencrypted) || !self.unencrypted")
        .message("keySecretName and unencrypted exclude each other; remove one")
}

fn is_encrypted() -> Rule {
    Rule::new(
        "!has(self.endpoint) || (self.endpoint.matches('^https?://[^@?#]+$') && \
         (self.allowHttp || self.endpoint.startsWith('https')))",
    )
    .message("endpoint must be an https:// URL without credentials; http:// requires allowHttp: true")
}
