//! Arguments of `bench flood`.

use super::parse_duration;
use clap::{Args, ValueEnum};
use std::time::Duration;

const HELP: &str = "\
Like a client that misbehaves, it calls as fast as it can and goes on after refusals. Measure
another keyspace meanwhile to see what that one notices. The keys begin with flood- and are not
removed, so use a keyspace of its own, with a quota and a partition depth of at most 2.

Examples:
  dtkv bench flood large-puts -K scratch -d 1m";

#[derive(Args, Clone, Debug)]
#[command(after_help = HELP)]
pub struct FloodArgs {
    /// What it floods the cluster with
    #[arg(value_enum)]
    pub kind: Flood,
    /// Number of callers, each with one call in flight
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    #[arg(value_name = "N")]
    pub callers: u32,
    /// Duration of the flood
    #[arg(short, long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    pub duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Flood {
    /// Puts of ever new keys
    Keys,
    /// Puts of 100 kB, which also fill the history for watches
    LargePuts,
    /// Gets of 100 kB
    LargeGets,
    /// Transactions that read 100 kB, each as a new client whose answer is remembered
    Answers,
    /// Listings of 1 MiB across all shards
    Listings,
    /// Watches across all shards; each caller keeps its last five open, and writes to them
    Watches,
    /// Ever new owners that queue for 16 locks
    Locks,
    /// A new connection for each get; each caller keeps its last two open
    Connections,
}
