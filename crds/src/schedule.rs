//! `DtKvBackupSchedule`: regular backups of a cluster, and tests that they can be restored.

use crate::backup::{BackupLocation, Keep, RATE};
use crate::condition::Condition;
use crate::node::ClusterRef;
use crate::rules;
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// When to back up, where to, and what to keep.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dtkv.dev",
    version = "v1alpha1",
    kind = "DtKvBackupSchedule",
    plural = "dtkvbackupschedules",
    shortname = "dtkvbs",
    category = "dtkv-all",
    namespaced,
    derive = "PartialEq",
    status = "DtKvBackupScheduleStatus",
    doc = "Regular backups of a DtKvCluster. The first one begins at once. Deleting the object deletes no data.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name", description = "Cluster to back up"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule", description = "When backups begin"),
    printcolumn(name = "Success", type_ = "date", json_path = ".status.lastSuccessAt", description = "Age of the newest backup"),
    printcolumn(name = "Test", type_ = "string", json_path = ".status.lastRestoreTest", description = "The latest restore test"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", description = "What is wrong"),
    validation = rules::name_fits("DtKvBackupSchedule", 63)
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvBackupScheduleSpec {
    /// Cluster to back up.
    #[x_kube(validation = rules::immutable("spec.clusterRef"))]
    pub cluster_ref: ClusterRef,
    /// When backups begin, in the format of cron, like "0 3 * * *" or "@hourly". One backup makes up for all missed
    /// times.
    #[schemars(length(max = 128))]
    #[x_kube(validation = is_cron())]
    pub schedule: String,
    /// Time zone of the schedule, like Europe/Berlin. Defaults to UTC.
    #[schemars(length(min = 1, max = 64))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Where the backups go.
    pub to: BackupLocation,
    /// Most bytes to read in a second, like 50MiB. Defaults to that of `dtkv backup create`.
    #[schemars(length(max = 16), pattern(RATE))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
    /// After each success, removes all backups of this cluster at this URL that no rule keeps, whatever has made them.
    /// By default none is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    /// Regularly restores the newest backup into a temporary cluster of one node, which needs room for all data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_test: Option<RestoreTest>,
    /// Begins no more backups and restore tests; running ones finish.
    #[serde(default)]
    pub suspended: bool,
}

/// How often backups are tested, and on what.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RestoreTest {
    /// Time between two tests, in days or hours, like 7d or 12h.
    #[schemars(pattern("^[1-9][0-9]{0,3}[dh]$"))]
    pub every: String,
    /// Size of the node's volume. Defaults to that of a node of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_size: Option<Quantity>,
    /// Its storage class, which should delete released volumes. Defaults to that of the cluster.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class_name: Option<String>,
    /// CPU and memory of the node. Defaults to those of a node of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
}

/// The result of a restore test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum RestoreTestResult {
    /// Every group was verified, had a leader and answered a read.
    Passed,
    /// The backup was not restored.
    Failed,
}

/// The observed state of the schedule.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DtKvBackupScheduleStatus {
    /// Generation of the specification that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// What is wrong with the schedule or its latest backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The DtKvBackup that has not ended yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub active: Option<String>,
    /// When the latest DtKvBackup was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_scheduled_at: Option<Time>,
    /// When the next one is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Time>,
    /// When a backup last completed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success_at: Option<Time>,
    /// Backups that have failed since then.
    #[schemars(with = "Option<i32>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures_in_row: Option<u32>,
    /// The DtKvBackup whose restore test is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub testing: Option<String>,
    /// Result of the latest restore test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_restore_test: Option<RestoreTestResult>,
    /// When that test ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_restore_test_at: Option<Time>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_restore_test_error: Option<String>,
    /// When a restore test last passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Time>,
    /// Conditions: Ready, Stalled and Degraded.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

fn is_cron() -> Rule {
    Rule::new("self.matches('^(@(hourly|daily|weekly|monthly)|[^ ]+( +[^ ]+){4})$')").message(
        "spec.schedule must have five fields, like 0 3 * * *, or be @hourly, @daily, @weekly or @monthly",
    )
}
