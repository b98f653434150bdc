//! Arguments of the commands for keyspaces.

use super::values::{parse_duration, parse_size};
use clap::{Args, Subcommand, value_parser};
use dtkv_client::admin::GiveUp;
use dtkv_client::history::{AGE_MS_MIN, SIZE_BYTES_MAX, SIZE_BYTES_MIN};
use dtkv_client::v1::HistoryLimits;

#[derive(Debug, Subcommand)]
pub enum KeyspaceCommand {
    /// Create a keyspace
    #[command(after_help = "\
By default, a keyspace is one tree on one shard. With --partition-depth N, the first N segments of a
key are its partition. Partitions are spread over the shards, and a transaction or a lock stays
within one. The depth cannot be changed later. Few shards are faster than many, so begin with one:
with --max-shards, dtkv cluster rebalance --follow splits those that get too large or too busy.

A cluster has at most 1,024 keyspaces with 4,096 shards together. You can repeat the command safely.
It fails if the keyspace exists with another depth, quota, maximum or history, or with fewer shards.
With --replicas, one that exists grows to that number of voters; the command fails if it has more.
Rate limits that you give also replace those of one that exists.

Examples:
  dtkv keyspace create config --history 90d
  dtkv keyspace create carts --partition-depth 2 --max-shards 64 --quota 8GiB")]
    Create {
        /// Up to 128 lower-case letters, digits, - and ., with a letter or digit at both ends
        name: String,
        /// Number of leading segments that keep keys together, up to 8; 0: all keys
        #[arg(long, default_value_t = 0, value_name = "N")]
        partition_depth: u32,
        /// Number of shards to begin with, up to 64
        #[arg(long, default_value_t = 1, value_name = "N")]
        shards: u32,
        /// Let shards split by themselves until there are this many
        #[arg(long, default_value = "none", value_parser = parse_maximum, value_name = "N")]
        max_shards: u32,
        /// Limit for the size of all shards together, like 8GiB, 8Gi or 1G (which is 1000 MB)
        #[arg(long, default_value = "none", value_parser = parse_size_limit, value_name = "SIZE")]
        quota: u64,
        /// Keep who has changed what, and the earlier values, for this long, like 90d or 12h; or off
        #[arg(long, value_parser = parse_history_age, value_name = "AGE")]
        history: Option<u64>,
        /// Limit for the size of the history, which takes at most a quarter of the quota; default: 64MiB
        #[arg(long, value_parser = parse_history_size, value_name = "SIZE")]
        history_size: Option<u64>,
        /// Whether to refuse or allow the recursive removes that the history cannot hold; a new history refuses
        #[arg(long, value_parser = parse_refusal, value_name = "refuse|allow")]
        unrecoverable_removes: Option<bool>,
        #[command(flatten)]
        rate_limits: RateLimitArgs,
        /// Number of voters of each shard; default: 3, or all nodes if there are fewer
        #[arg(short, long, value_parser = value_parser!(u8).range(1..=9))]
        replicas: Option<u8>,
    },
    /// List the keyspaces with their usage
    #[command(alias = "list", after_help = "Examples:\n  dtkv keyspace ls\n  dtkv keyspace ls -o json")]
    Ls,
    /// Show a keyspace, with the size, nodes and leader of each shard
    #[command(after_help = "Examples:\n  dtkv keyspace show carts")]
    Show {
        /// Name of the keyspace; default: that of -K
        name: Option<String>,
    },
    /// Change the quota, rate limits, history or replica count of a keyspace, or give it more shards
    #[command(after_help = "\
At its quota, a keyspace refuses writes that grow; no key is deleted.

Each node enforces the rate limits by itself, so clients that spread over three nodes get up to
three times as much. Calls over a limit wait, or are refused with OVERLOADED; renewals of locks and
temporary nodes never are. dtkv status shows the rates of the keyspaces.

A history records from the moment the command returns. Turning it off or lowering a limit erases
changes for good, so the command asks first. So it does if a lower quota leaves too little room.

--replicas only records how many voters each shard should have; dtkv cluster rebalance adds or
removes them. Under an operator, set spec.groups.replicas instead.

Shards split one at a time, while they serve, and never merge. If the command is interrupted, the
nodes finish the current split; run it again for the rest. The partition depth is fixed.

Examples:
  dtkv keyspace set carts --quota 16GiB
  dtkv keyspace set carts --quota none
  dtkv keyspace set carts --operations-per-second 5000 --bytes-per-second 10MiB
  dtkv keyspace set carts --operations-per-second none
  dtkv keyspace set config --history 90d --history-size 256MiB
  dtkv keyspace set config --history off
  dtkv keyspace set config --unrecoverable-removes refuse
  dtkv keyspace set carts --replicas 5
  dtkv keyspace set carts --shards 8
  dtkv keyspace set carts --max-shards 64")]
    Set {
        /// Name of the keyspace
        name: String,
        /// Limit for the size of all shards together, like 8GiB, 8Gi or 1G (which is 1000 MB), or none
        #[arg(long, value_parser = parse_size_limit, value_name = "SIZE", required_unless_present_any = ["shards", "max_shards", "partition_depth", "history", "history_size", "unrecoverable_removes", "operations_per_second", "bytes_per_second", "replicas"])]
        quota: Option<u64>,
        /// Keep who has changed what, and the earlier values, for this long, like 90d or 12h; or off
        #[arg(long, value_parser = parse_history_age, value_name = "AGE")]
        history: Option<u64>,
        /// Limit for the size of the history, which takes at most a quarter of the quota; at first 64MiB
        #[arg(long, value_parser = parse_history_size, value_name = "SIZE")]
        history_size: Option<u64>,
        /// Whether to refuse or allow the recursive removes that the history cannot hold; a new history refuses
        #[arg(long, value_parser = parse_refusal, value_name = "refuse|allow")]
        unrecoverable_removes: Option<bool>,
        #[command(flatten)]
        rate_limits: RateLimitArgs,
        /// Number of voters that each shard should have
        #[arg(short, long, value_parser = value_parser!(u8).range(1..=9), value_name = "N")]
        replicas: Option<u8>,
        /// Split shards until there are this many, up to 64
        #[arg(long, value_name = "N")]
        shards: Option<u32>,
        /// Let shards split by themselves until there are this many, or none
        #[arg(long, value_parser = parse_maximum, value_name = "N")]
        max_shards: Option<u32>,
        /// Do not ask before changes are erased from the history
        #[arg(short, long)]
        yes: bool,
        /// Only explains that it cannot be changed
        #[arg(long, hide = true)]
        partition_depth: Option<u32>,
    },
    /// Destroy a keyspace with all its data, on every node
    #[command(after_help = "\
This cannot be undone. If a node does not answer, the keyspace stops serving but its name stays
taken; repeat the command when the node is back, or has been removed for good.

Examples:
  dtkv keyspace destroy carts
  dtkv keyspace destroy carts --yes")]
    Destroy {
        /// Name of the keyspace
        name: String,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
        /// Also under an operator, for a keyspace that no DtKvKeyspace names; one that does creates it again, empty
        #[arg(long)]
        despite_operator: bool,
    },
    /// Rebuild the catalog of keyspaces after a loss, or give up lost shards
    #[command(after_help = "\
A catalog without any replica is rebuilt from the copies that the nodes keep. One that has only lost
its quorum needs dtkv group revive instead. Shards that the catalog does not list get their entry
back, with their history but without a quota. The command never deletes a key or shortens a
history, and also works under an operator.

With --accept-loss, the shards of that keyspace that have no replica left start again without keys,
and its other shards stay as they are. If a backup has them, use dtkv backup restore --keyspaces
instead: a restore does not replace the empty shards. If a shard was revived from before a split and
still has the keys of a lost one, that one gets them back instead of starting empty.

With --lost, it refuses while those nodes may have the last copy of anything else, and names it.

Examples:
  dtkv keyspace repair
  dtkv keyspace repair --accept-loss carts --lost 4
  dtkv keyspace repair --accept-loss carts --shard 3
  dtkv keyspace repair --lost 1,2,3 --give-up 9,unknown")]
    Repair {
        /// Remove these nodes for good, because their data is gone; all others must answer
        #[arg(long, value_delimiter = ',', value_name = "NODE")]
        lost: Vec<u64>,
        /// Ids of other groups that may be lost with these nodes; unknown: those that no other node has a record of
        #[arg(long, value_delimiter = ',', value_name = "GROUP", requires = "lost")]
        give_up: Vec<GiveUp>,
        /// Give up the keys in the lost shards of this keyspace, and create those shards again
        #[arg(long, value_name = "NAME")]
        accept_loss: Option<String>,
        /// Give up only these shards, numbered as in dtkv keyspace show
        #[arg(long, value_delimiter = ',', value_name = "N", requires = "accept_loss")]
        shard: Vec<u32>,
    },
}

#[derive(Clone, Copy, Debug, Args)]
pub struct RateLimitArgs {
    /// Rate limit for operations on each node, or none
    #[arg(long, value_parser = parse_operations_limit, value_name = "N")]
    pub operations_per_second: Option<u64>,
    /// Rate limit for requests, responses and events on each node, like 10MiB, or none
    #[arg(long, value_parser = parse_size_limit, value_name = "SIZE")]
    pub bytes_per_second: Option<u64>,
}

fn parse_history_age(text: &str) -> Result<u64, &'static str> {
    let age_ms = parse_duration(text).ok().and_then(|age| u64::try_from(age.as_millis()).ok());
    let is_valid =
        |age_ms: u64| age_ms >= AGE_MS_MIN && HistoryLimits { age_ms, size_bytes: 0 }.check().is_ok();
    match age_ms {
        _ if text == "off" || text == "none" => Ok(0),
        // Refuse 0, which users may mistake for no limit.
        Some(age_ms) if is_valid(age_ms) => Ok(age_ms),
        _ => Err("expected an age from 1s to 36500d, like 90d or 12h, or off"),
    }
}

fn parse_history_size(text: &str) -> Result<u64, &'static str> {
    let bytes = parse_size(text).filter(|bytes| (SIZE_BYTES_MIN..=SIZE_BYTES_MAX).contains(bytes));
    bytes.ok_or("expected a size from 64KiB to 1GiB, like 256MiB")
}

fn parse_refusal(text: &str) -> Result<bool, &'static str> {
    match text {
        "refuse" => Ok(true),
        "allow" => Ok(false),
        _ => Err("expected refuse or allow"),
    }
}

fn parse_maximum(text: &str) -> Result<u32, &'static str> {
    match text.parse() {
        _ if text == "none" => Ok(0),
        Ok(shards @ 1..=dtkv_client::keyspace::SHARDS_MAX) => Ok(shards),
        _ => Err("expected a number from 1 to 64, or none"),
    }
}

fn parse_operations_limit(text: &str) -> Result<u64, &'static str> {
    match text.parse::<u64>() {
        _ if text == "none" => Ok(0),
        // Refuse 0, which users may mistake for a limit that allows nothing.
        Ok(operations @ 1..) => Ok(operations),
        _ => Err("expected a number above 0, like 5000, or none"),
    }
}

fn parse_size_limit(text: &str) -> Result<u64, &'static str> {
    match parse_size(text) {
        _ if text == "none" => Ok(0),
        // Refuse 0, which users may mistake for a limit that allows nothing.
        Some(bytes @ 1..) => Ok(bytes),
        _ => Err("expected a size above 0, like 512MiB, 8Gi or 1.5G, or none"),
    }
}
