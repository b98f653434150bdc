//! Arguments of the commands for temporary nodes, locks and transactions.

use super::values::{GuardBy, Owner, parse_duration, write_duration};
use clap::Args;
use dtkv_client::input::Encoding;
use std::time::Duration;

/// The lock that guards a write.
#[derive(Args, Clone, Debug, Default)]
pub struct Guarded {
    /// Only while the lock is held with this grant; dtkv lock sets $DTKV_GUARD to it
    #[arg(long, value_name = "LOCK:TOKEN")]
    pub guard: Option<GuardBy>,
}

/// Limits a command for an owner to one shard.
#[derive(Args, Debug)]
pub struct Partition {
    /// In a keyspace: only the shard that has this key; for drop-owner, only its partition
    #[arg(long, value_name = "KEY")]
    pub partition: Option<String>,
}

#[derive(Args, Debug)]
pub struct TtlArgs {
    /// Dotted key
    pub key: String,
    /// New TTL, starting now: 500ms, 30s, 5m, 1h
    #[arg(value_parser = parse_duration, value_name = "TIME")]
    pub ttl: Duration,
    #[command(flatten)]
    pub guarded: Guarded,
}

#[derive(Args, Debug)]
pub struct KeepAliveArgs {
    /// Repeat at this interval until interrupted
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    pub every: Option<Duration>,
    #[command(flatten)]
    pub partition: Partition,
}

#[derive(Args, Debug)]
pub struct OwnedArgs {
    /// Id of the owner, 32 hex digits, or the name of one of yours; default: --owner
    #[arg(value_name = "ID")]
    pub id: Option<Owner>,
    /// Also show indexes and times
    #[arg(short, long)]
    pub long: bool,
    /// Omit the values
    #[arg(short, long)]
    pub keys_only: bool,
    #[command(flatten)]
    pub partition: Partition,
}

#[derive(Args, Debug)]
pub struct LockArgs {
    /// Dotted key of the lock
    pub key: String,
    /// Create missing parent directories
    #[arg(short = 'p', long)]
    pub create_parents: bool,
    /// How long a grant lasts without renewal; dtkv renews it three times in this period
    #[arg(long, value_parser = parse_duration, default_value = "30s", value_name = "TIME")]
    pub hold: Duration,
    /// How long to wait for the lock
    #[arg(long, value_parser = parse_duration, default_value = "0s", value_name = "TIME")]
    pub wait: Duration,
    /// Time between SIGTERM and SIGKILL if the command must be stopped
    #[arg(long, value_parser = parse_duration, default_value = "5s", value_name = "TIME")]
    pub grace: Duration,
    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

impl LockArgs {
    /// Turns these arguments back into a `dtkv` command line.
    pub fn words(&self) -> Vec<String> {
        let mut words = vec![
            "lock".to_string(),
            self.key.clone(),
            format!("--hold={}", write_duration(self.hold)),
            format!("--wait={}", write_duration(self.wait)),
            format!("--grace={}", write_duration(self.grace)),
        ];
        words.extend(self.create_parents.then(|| "--create-parents".to_string()));
        words.push("--".to_string());
        words.extend(self.command.iter().cloned());
        words
    }
}

#[derive(Args, Debug)]
pub struct TxnArgs {
    /// File with the transaction; - = standard input
    #[arg(default_value = "-")]
    pub file: String,
    /// Encoding of a file without a byte-order mark, like latin1 or shift_jis
    #[arg(long, default_value = "utf-8", value_name = "NAME")]
    pub encoding: Encoding,
    /// Accept empty values
    #[arg(long)]
    pub allow_empty: bool,
    #[command(flatten)]
    pub guarded: Guarded,
}
