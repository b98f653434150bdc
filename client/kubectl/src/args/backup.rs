//! Arguments of `backup` and `recovery`.

use super::{ClusterOption, NodeName};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Back up a cluster now
    #[command(after_help = "\
Creates a DtKvBackup. It goes where the cluster's DtKvBackupSchedule puts its backups, whose rules
may remove it later. To keep it, or without a schedule, name another place with --to.

Examples:
  kubectl dtkv backup create --wait
  kubectl dtkv backup create before-upgrade --to s3://backups/kept --credentials-secret bucket")]
    Create(BackupArgs),
    /// List the DtKvBackup objects of the namespace
    #[command(after_help = "\
The bucket may have other backups: dtkv backup ls lists those.

Examples:
  kubectl dtkv backup ls")]
    Ls,
    /// Show one backup, and its progress
    #[command(after_help = "Examples:\n  kubectl dtkv backup show before-upgrade")]
    Show {
        /// Name of the DtKvBackup
        #[arg(value_name = "NAME")]
        name: String,
    },
}

#[derive(Args, Debug, Default)]
pub struct BackupArgs {
    /// Name of the new DtKvBackup; generated if omitted
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterOption,
    /// The DtKvBackupSchedule with the defaults for the next options; optional if the cluster has only one
    #[arg(long, value_name = "NAME")]
    pub schedule: Option<String>,
    /// Bucket and folder, like s3://bucket/dtkv
    #[arg(long, value_name = "URL")]
    pub to: Option<String>,
    /// URL of a server that is compatible with S3
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// Secret with the credentials of the bucket, as environment variables
    #[arg(long, value_name = "SECRET")]
    pub credentials_secret: Option<String>,
    /// Secret whose entry "key" encrypts the backup
    #[arg(long, value_name = "SECRET")]
    pub key_secret: Option<String>,
    /// Use no key, even if the schedule has one or the newest backup is encrypted
    #[arg(long, conflicts_with = "key_secret")]
    pub unencrypted: bool,
    /// Wait until the backup has completed or failed
    #[arg(short, long)]
    pub wait: bool,
}

#[derive(Debug, Subcommand)]
pub enum RecoveryCommand {
    /// Ask the operator how the groups could continue without some nodes
    #[command(after_help = "\
Creates a DtKvUnsafeRecovery, and shows what would be given up. Nothing happens until you approve
that. If you can bring one of the volumes back, do that instead: it loses nothing.

Examples:
  kubectl dtkv recovery create two-disks --lost 2,3")]
    Create {
        /// Name of the new DtKvUnsafeRecovery
        #[arg(value_name = "NAME")]
        name: String,
        /// Names or ids of all nodes whose volumes are lost for good
        #[arg(long, required = true, value_delimiter = ',', value_name = "NODE,...")]
        lost: Vec<NodeName>,
        #[command(flatten)]
        cluster: ClusterOption,
    },
    /// Show what a recovery gives up, and its progress
    #[command(after_help = "Examples:\n  kubectl dtkv recovery show two-disks")]
    Show {
        /// Name of the DtKvUnsafeRecovery
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Approve the proposal that you have reviewed
    #[command(after_help = "\
This cannot be undone, and acknowledged writes may be lost.

Examples:
  kubectl dtkv recovery approve two-disks 4f1c2a9be07d3355")]
    Approve {
        /// Name of the DtKvUnsafeRecovery
        #[arg(value_name = "NAME")]
        name: String,
        /// The whole hash of the proposal
        #[arg(value_name = "HASH")]
        hash: String,
    },
}
