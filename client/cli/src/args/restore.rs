//! Arguments of the commands that get data out of a backup.

use super::Rooted;
use clap::{Args, value_parser};
use dtkv_client::admin::GiveUp;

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
    /// Restore the one group under this id, or the one keyspace under this name
    #[arg(long = "as", value_name = "ID|NAME")]
    pub new_name: Option<String>,
    /// Place replicas only on these nodes
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub nodes: Vec<u64>,
    /// Remove these nodes for good, because their data is gone; all others must answer
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub lost: Vec<u64>,
    /// Ids of other groups that may be lost with these nodes; unknown: those that no other node has a record of
    #[arg(long, value_delimiter = ',', value_name = "GROUP", requires = "lost")]
    pub give_up: Vec<GiveUp>,
    /// Number of voters of each group, unless an operator manages the nodes; default: its replica count or as many as it had, or all nodes if there are fewer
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
    /// Succeed without restoring anything if the URL is ROOT/latest, and ROOT can be read and is empty
    #[arg(long)]
    pub if_exists: bool,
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
    /// Only read the target, and show what would be written
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
A restore ends by itself once the cluster has all groups and keyspaces of the whole backup. Until
then dtkv status warns, whole backups are refused, and the clients of the old cluster wait.

This command ends it earlier, or after a restore from backups that are not whole. It fails and names
what is missing, unless you name all of that. It removes nothing from any backup.

Examples:
  dtkv backup finish-restore
  dtkv backup finish-restore --without-groups 2 --without-keyspaces carts")]
pub struct FinishRestoreArgs {
    /// Do without these groups of the backup
    #[arg(long, value_delimiter = ',', value_name = "ID")]
    pub without_groups: Vec<u32>,
    /// Do without these keyspaces of the backup
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub without_keyspaces: Vec<String>,
    /// Remove these nodes for good, because their data is gone; all others must answer
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub lost: Vec<u64>,
    /// Ids of other groups that may be lost with these nodes; unknown: those that no other node has a record of
    #[arg(long, value_delimiter = ',', value_name = "GROUP", requires = "lost")]
    pub give_up: Vec<GiveUp>,
    /// The original cluster goes on: refuse its clients instead of taking them over
    #[arg(long)]
    pub copy: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
-K or -g names the keyspace or group. The keys are in order within each shard, without the
directories above the partitions. With -o json, each also has its kind, size, indexes and times.

Examples:
  dtkv backup ls-keys s3://bucket/dtkv/latest -K carts --prefix cart.alice
  dtkv backup ls-keys /var/backups/dtkv/latest -g 1 -o json")]
pub struct LsKeysArgs {
    /// The backup
    pub url: String,
    /// Only this key and all below it; . is the root
    #[arg(long, value_name = "KEY", default_value = ".")]
    pub prefix: Rooted,
}

#[derive(Args, Debug)]
#[command(after_help = "\
-K or -g names the keyspace or group. The exit code is 1 if it has no such value.

Examples:
  dtkv backup get s3://bucket/dtkv/latest -K carts cart.alice.book
  dtkv backup get /var/backups/dtkv/latest -g 1 app.logo --raw")]
pub struct BackupGetArgs {
    /// The backup
    pub url: String,
    /// Dotted key
    pub key: Rooted,
    /// Write exactly the stored bytes, without adding a line end
    #[arg(long)]
    pub raw: bool,
}
