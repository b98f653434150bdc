//! Arguments of the commands for backups, and for groups that have lost their quorum.

use super::Rooted;
use clap::{ArgGroup, Args, Subcommand, value_parser};
use dtkv_backup::create::ByteSize;
use std::path::PathBuf;

#[derive(Args, Debug)]
#[command(after_help = "\
Backups are kept in a directory, or at s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH.
Below that ROOT, each has the URL ROOT/CLUSTER_ID/ID. ROOT/latest and ROOT/CLUSTER_ID/latest name the
newest backup of the whole cluster.

Credentials for object stores come from the environment, for example AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY. Without them, the error lists the variables.")]
#[allow(rustdoc::bare_urls, reason = "the comments are the help")]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: BackupCommand,
    /// URL of an object store other than the provider's, like https://minio.example:9000
    #[arg(long, global = true, value_name = "URL", help_heading = SHARED)]
    pub endpoint: Option<String>,
    /// Region of an S3 bucket; default: AWS_REGION, or us-east-1
    #[arg(long, global = true, help_heading = SHARED)]
    pub region: Option<String>,
    /// Allow an object store without TLS on another machine
    #[arg(long, global = true, help_heading = SHARED)]
    pub allow_http: bool,
    /// Get credentials from the metadata service of this machine or container
    #[arg(long, global = true, help_heading = SHARED)]
    pub instance_credentials: bool,
    /// File with the key of encrypted backups: 32 bytes, as they are, in hex or in base64
    #[arg(long, global = true, value_name = "FILE", help_heading = SHARED)]
    pub key_file: Option<PathBuf>,
    /// Also write the result or the error to this file, as JSON
    #[arg(long, global = true, value_name = "FILE", help_heading = SHARED)]
    pub result_file: Option<PathBuf>,
}

const SHARED: &str = "Options of all backup commands";

impl BackupArgs {
    /// Applies a -g or -K on the command line. The defaults of a user must not make a backup partial.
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
cluster are pruned afterwards.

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
For each cluster, it keeps what either rule wants, and always the newest backup. What interrupted
runs have left is removed after a day.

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

A keyspace is restored as a whole, under its name. If it still exists, only those of its shards are
restored that have no replica left.

Examples:
  dtkv -e 10.0.0.1:9332,10.0.0.2:9332,10.0.0.3:9332 backup restore s3://bucket/dtkv/latest
  dtkv backup restore /var/backups/dtkv/latest -g 3 --as 9
  dtkv backup restore /var/backups/dtkv/latest -K carts")]
    Restore(RestoreArgs),
    /// Write keys from a backup into a running keyspace or group
    #[command(after_help = "\
These are ordinary writes, so watches see them and rules apply. Temporary nodes and locks stay out.
Values that exist are named and left as they are, unless --overwrite is given. The exit code is 1 if
a key was refused for another reason. -K or -g names both where the keys come from and where they go.

Examples:
  dtkv backup put-back s3://bucket/dtkv/latest -K carts --prefix cart.alice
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
    /// Bytes per second, before compression; 0: as fast as the nodes send
    #[arg(long, default_value = "10MiB", value_name = "SIZE")]
    pub rate: ByteSize,
    #[command(flatten)]
    pub keep: KeepArgs,
}

#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// The backup
    pub url: String,
    /// Only these groups; -g names one
    #[arg(long, value_delimiter = ',', value_name = "ID")]
    pub groups: Vec<u32>,
    /// Only these keyspaces; -K names one
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub keyspaces: Vec<String>,
    /// Restore the one group under this id
    #[arg(long = "as", value_name = "ID", value_parser = value_parser!(u32).range(1..))]
    pub new_id: Option<u32>,
    /// Place replicas only on these nodes
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub nodes: Vec<u64>,
    /// Remove these nodes for good, because their data is gone; all others must answer
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub lost: Vec<u64>,
    /// Number of voters of each group, unless an operator manages the nodes; default: as many as it had, or all nodes if there are fewer
    #[arg(long, value_parser = value_parser!(u8).range(1..=9))]
    pub replicas: Option<u8>,
    /// Give each group one voter, and leave the others to the operator
    #[arg(long)]
    pub seeds_only: bool,
    /// The original cluster goes on: refuse its clients instead of taking them over
    #[arg(long)]
    pub copy: bool,
    /// Fail unless the backup is whole, and its groups are numbered from 1 to at most N without a gap
    #[arg(long, value_name = "N")]
    pub group_count: Option<u32>,
}

#[derive(Args, Debug)]
pub struct PutBackArgs {
    /// The backup
    pub url: String,
    /// This key and all below it; . is the root
    #[arg(long, value_name = "KEY")]
    pub prefix: Rooted,
    /// Take them from this group of the backup instead
    #[arg(long, value_name = "ID")]
    pub from_group: Option<u32>,
    /// Take them from this keyspace of the backup instead
    #[arg(long, value_name = "NAME", conflicts_with = "from_group")]
    pub from_keyspace: Option<String>,
    /// Write them under this key instead
    #[arg(long, value_name = "KEY")]
    pub to: Option<Rooted>,
    /// Write them to this group instead
    #[arg(long, value_name = "ID")]
    pub to_group: Option<u32>,
    /// Replace values that exist
    #[arg(long)]
    pub overwrite: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Acknowledged writes may be lost, so first try to bring a disk back. Without --approve, the command
only prints a proposal that says what is given up, and exits with 1.

Once approved, the lost nodes are removed for good. Each group continues from its newest replica,
and gets its other voters on the nodes that are left. Repeat the command after you have added new
nodes. After an interruption, the groups that are left need a new approval.

If it revives the catalog of keyspaces, it also repairs it, as dtkv keyspace repair does.

Examples:
  dtkv group revive --lost 2,3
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
}
