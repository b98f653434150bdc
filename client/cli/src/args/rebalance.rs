//! Arguments of the commands that move replicas by a plan.

use super::values::{parse_duration, parse_size};
use clap::{Args, value_parser};
use std::time::Duration;

#[derive(Debug, Args)]
pub struct PlanArgs {
    /// Give every group this number of voters
    #[arg(short, long, value_parser = value_parser!(u8).range(1..=9))]
    pub replicas: Option<u8>,
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Only show the plan
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct RebalanceArgs {
    #[command(flatten)]
    pub plan: PlanArgs,
    /// Keep rebalancing, and split shards, until stopped
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Split a shard above this size
    #[arg(long, default_value = "1GiB", value_parser = parse_split_size, value_name = "SIZE", requires = "follow")]
    pub split_size: u64,
    /// Split a shard above this part of the data that its smallest node can hold
    #[arg(long, default_value_t = 25, value_parser = value_parser!(u32).range(1..=100), value_name = "N", requires = "follow")]
    pub split_memory_percent: u32,
    /// Split a shard whose leader is short of processor time for this long, if another node is idle
    #[arg(long, default_value = "10m", value_parser = parse_busy_time, value_name = "TIME", requires = "follow")]
    pub split_busy: Duration,
}

fn parse_split_size(text: &str) -> Result<u64, &'static str> {
    parse_size(text).filter(|bytes| *bytes >= 1 << 20).ok_or("expected a size of at least 1MiB, like 512MiB")
}

fn parse_busy_time(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text)
        .ok()
        .filter(|time| (10..=3_600).contains(&time.as_secs()))
        .ok_or("expected a time from 10s to 1h")
}
