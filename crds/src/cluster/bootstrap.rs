//! The first data of a new cluster.

use crate::backup::BackupLocation;
use kube::KubeSchema;
use kube::core::Rule;
use serde::{Deserialize, Serialize};

/// Where the first data of a cluster comes from.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Bootstrap {
    /// A backup of all groups and keyspaces. groups.count must be at least the number of its numbered groups;
    /// further groups begin empty.
    #[x_kube(validation = optional_is_latest())]
    pub backup: BackupSource,
}

/// A backup to restore.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupSource {
    /// Where the backups are: the same as spec.to of the DtKvBackup or DtKvBackupSchedule.
    pub from: BackupLocation,
    /// Which backup: latest, CLUSTER_ID/latest, or CLUSTER_ID/BACKUP_ID as in status.id of a DtKvBackup.
    #[schemars(length(max = 256))]
    #[x_kube(validation = names_a_backup())]
    pub id: String,
    /// Makes a copy, as for staging, that refuses the running clients of the original cluster. Otherwise the new
    /// cluster replaces the original and accepts them.
    #[serde(default)]
    pub copy: bool,
    /// Starts the cluster empty if the location can be read and is empty; any other failure stops the cluster from
    /// starting. Requires id: latest. Such a backup can stay in the manifest for good.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

fn names_a_backup() -> Rule {
    Rule::new("self.matches('^(latest|[-_0-9A-Za-z]+/[-0-9A-Za-z]+)$')")
        .message("spec.bootstrap.backup.id must be latest, CLUSTER_ID/latest or CLUSTER_ID/BACKUP_ID")
}

/// Allows `optional` only with `id: latest`. With a mistyped id, the cluster would start empty although backups exist.
fn optional_is_latest() -> Rule {
    Rule::new("!has(self.optional) || !self.optional || self.id == 'latest'")
        .message("spec.bootstrap.backup.optional requires id: latest")
}
