//! Arguments of the commands for backups, and for groups that have lost their quorum.

use super::{BackupGetArgs, FinishRestoreArgs, LsKeysArgs, PutBackArgs, RestoreArgs};
use clap::{ArgGroup, Args, Subcommand};
use dtkv_backup::create::ByteSize;
use std::path::PathBuf;

#[derive(Args, Debug)]
#[command(after_help = "\
Backups are kept in a directory, or at s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH.
Below that ROOT, each has the URL ROOT/CLUSTER_ID/ID. ROOT/latest and ROOT/CLUSTER_ID/latest name the
newest backup of the whole cluster.

Credentials for object stores come from the environment, for example AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY. Without them, the error lists the variables.")]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: BackupCommand,
    #[command(flatten, next_help_heading = SHARED)]
    pub storage: StorageArgs,
    /// File with the key of encrypted backups: 32 bytes, as they are, in hex or in base64
    #[arg(long, global = true, env = "DTKV_BACKUP_KEY_FILE", value_name = "FILE", help_heading = SHARED)]
    pub key_file: Option<PathBuf>,
    /// Also write the result or the error to this file, as JSON
    #[arg(long, global = true, value_name = "FILE", help_heading = SHARED)]
    pub result_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
#[allow(rustdoc::bare_urls, reason = "the comments are the help")]
pub struct StorageArgs {
    /// URL of an object store other than the provider's, like https://minio.example:9000
    #[arg(long, global = true, value_name = "URL")]
    pub endpoint: Option<String>,
    /// Region of an S3 bucket; default: AWS_REGION, or us-east-1
    #[arg(long, global = true)]
    pub region: Option<String>,
    /// Allow an object store without TLS on another machine
    #[arg(long, global = true)]
    pub allow_http: bool,
    /// Get credentials from the metadata service of this machine or container
    #[arg(long, global = true)]
    pub instance_credentials: bool,
}

const SHARED: &str = "Options of all backup commands";

impl BackupArgs {
    /// Applies a -g or -K that was typed on the command line. Defaults from the environment or the configuration file
    /// must not make a backup partial.
    pub(super) fn select(&mut self, group: Option<u32>, keyspace: Option<String>) {
        if let BackupCommand::Create(CreateArgs { groups, keyspaces, .. })
        | BackupCommand::Restore(RestoreArgs { groups, keyspaces, .. }) = &mut self.command
        {
            groups.extend(group);
            keyspaces.extend(keyspace);
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Take a backup while the cluster serves
    #[command(after_help = "\
The backup has every write that was acknowledged before the command began. It needs the right to
read all keys, also those of keyspaces. With --keep-last or --keep-days, the backups of this
cluster are pruned afterwards. After an encrypted backup, the next one needs --key-file too, or
--unencrypted.

Exit code 5 means that there is a new backup, but pruning has failed, or the backup is not whole: a
keyspace could not be copied, or the cluster has lost something that the previous backup has.

Examples:
  dtkv backup create /var/backups/dtkv
  dtkv backup create s3://bucket/dtkv --key-file backup.key --keep-last 7
  dtkv backup create s3://bucket/dtkv --keyspaces carts --groups 1,2 --rate 100MiB")]
    Create(CreateArgs),
    /// List the complete backups, oldest first
    #[command(
        after_help = "The exit code is 1 if a manifest cannot be read.\n\nExamples:\n  dtkv backup ls s3://bucket/dtkv"
    )]
    Ls {
        /// Where the backups are, or those of one cluster
        root: String,
    },
    /// Show a backup with its keyspaces and groups
    #[command(after_help = "Examples:\n  dtkv backup show s3://bucket/dtkv/latest")]
    Show {
        /// The backup
        url: String,
    },
    /// Read and check every byte of a backup
    #[command(
        after_help = "The exit code is 1 if it is damaged.\n\nExamples:\n  dtkv backup verify s3://bucket/dtkv/latest"
    )]
    Verify {
        /// The backup
        url: String,
    },
    /// Remove old backups
    #[command(after_help = "\
For each cluster, it keeps what either rule wants, the newest backup, and the last copy of each group
and keyspace that was not destroyed on purpose. What interrupted runs have left is removed after a
day. The exit code is 5 if a backup could not be removed.

Examples:
  dtkv backup prune s3://bucket/dtkv --keep-last 7 --keep-days 30 --dry-run")]
    #[command(group(ArgGroup::new("rules").args(["keep_last", "keep_days"]).multiple(true).required(true)))]
    Prune {
        /// Where the backups are, or those of one cluster
        root: String,
        #[command(flatten)]
        keep: KeepArgs,
        /// Only show what would be removed
        #[arg(long)]
        dry_run: bool,
    },
    /// Restore a cluster, or some keyspaces or groups
    #[command(after_help = "\
It never replaces a group. To restore a cluster, start empty nodes and name all of them with
--endpoints. The whole backup is checked first. If the command is interrupted, repeat it.

Empty nodes can also take a cluster in parts, from several backups; see finish-restore.

A keyspace is restored as a whole. If it still exists, only those of its shards are restored that
have no replica left. With --as, it is restored beside the running one.

Examples:
  dtkv -e 10.0.0.1:9332,10.0.0.2:9332,10.0.0.3:9332 backup restore s3://bucket/dtkv/latest
  dtkv backup restore /var/backups/dtkv/latest -g 3 --as 9
  dtkv backup restore /var/backups/dtkv/latest -K carts
  dtkv backup restore /var/backups/dtkv/latest -K carts --as carts-monday")]
    Restore(RestoreArgs),
    /// End a restore that was done in parts, or do without what is missing
    FinishRestore(FinishRestoreArgs),
    /// List the keys in a backup, without a cluster
    LsKeys(LsKeysArgs),
    /// Print a value from a backup, without a cluster
    Get(BackupGetArgs),
    /// Write keys from a backup into a running keyspace or group
    #[command(after_help = "\
These are ordinary writes, so watches see them and rules apply. Temporary nodes and locks stay out.
Values that exist are named and left as they are, unless --overwrite is given. The exit code is 1 if
a key was refused for another reason. -K or -g names both where the keys come from and where they go.

Examples:
  dtkv backup put-back s3://bucket/dtkv/latest -K carts --prefix cart.alice
  dtkv backup put-back s3://bucket/dtkv/latest -K carts --prefix cart --overwrite --dry-run
  dtkv backup put-back s3://bucket/dtkv/latest -K carts --from-group 1 --prefix cart
  dtkv backup put-back s3://bucket/dtkv/latest -g 1 --prefix user.alice --to old.alice")]
    PutBack(PutBackArgs),
}

#[derive(Args, Debug)]
pub struct KeepArgs {
    /// Keep this number of the newest backups
    #[arg(long, value_name = "N")]
    pub keep_last: Option<u32>,
    /// Keep the backups of this number of days
    #[arg(long, value_name = "N")]
    pub keep_days: Option<u32>,
}

#[derive(Args, Debug)]
pub struct CreateArgs {
    /// Where to keep backups
    pub root: String,
    /// Only these groups; -g names one
    #[arg(long, value_delimiter = ',', value_name = "ID")]
    pub groups: Vec<u32>,
    /// Only these keyspaces; -K names one
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub keyspaces: Vec<String>,
    /// Fail unless the groups from 1 to N are among those of the cluster
    #[arg(long, value_name = "N")]
    pub expect_groups: Option<u32>,
    /// Let pruning remove the last copy of these lost groups (like g7) or keyspaces, or of all that only the backups with these ids have
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub accept_loss: Vec<String>,
    /// Bytes per second, before compression; 0: as fast as the nodes send
    #[arg(long, default_value = "10MiB", value_name = "SIZE")]
    pub rate: ByteSize,
    /// Allow a backup without a key, although the newest one at this location is encrypted
    #[arg(long, env = "DTKV_BACKUP_UNENCRYPTED")]
    pub unencrypted: bool,
    #[command(flatten)]
    pub keep: KeepArgs,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Acknowledged writes may be lost, so first try to bring a disk back. Without --approve, the command
only prints a proposal that says what is given up, and exits with 1.

Once approved, the lost nodes are removed for good. Each group continues from its newest replica,
and gets its other voters on the nodes that are left. Repeat the command after you have added new
nodes. After an interruption, the groups that are left need a new approval.

With --backup, a group whose newest replica is older than that backup is not revived. The command
prints how to restore it instead, and exits with 1.

If it revives the catalog of keyspaces, it also repairs it, as dtkv keyspace repair does.

Examples:
  dtkv group revive --lost 2,3
  dtkv group revive --lost 2,3 --backup s3://bucket/dtkv/latest
  dtkv group revive 7 --lost 2,3 --approve 5c1e0b7a9d3f4e68")]
pub struct ReviveArgs {
    /// Ids of the groups; default: all that have lost their quorum
    #[arg(value_name = "ID")]
    pub ids: Vec<u32>,
    /// Ids of the nodes whose data is gone for good
    #[arg(long, value_delimiter = ',', required = true, value_name = "NODE")]
    pub lost: Vec<u64>,
    /// Carry out the proposal with this hash
    #[arg(long, value_name = "HASH")]
    pub approve: Option<String>,
    /// Compare each group with this backup, and leave out those that are older
    #[arg(long, value_name = "URL")]
    pub backup: Option<String>,
    #[command(flatten)]
    pub storage: StorageArgs,
}
