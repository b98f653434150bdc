//! Arguments of `bench`.

use super::{FloodArgs, SuiteArgs, parse_duration};
use clap::{Args, FromArgMatches, Subcommand, ValueEnum};
use std::str::FromStr;
use std::time::Duration;

const HELP: &str = "\
By default, a fixed number of operations is in flight (-p, over all connections). With --rate,
operations start on a schedule, and latency counts from the scheduled time, so a stall shows in
every operation that it delayed. The keys are bench.key0, bench.key1 ... in each group. They are
written before reads are measured, and are not removed afterwards. In a keyspace (-K) with
partitions, each key is one: bench-key0 at depth 1, bench.key0 at 2, bench.p.key0 at 3, and so on.

bench watch writes to --watched-keys keys below `bench-watch`, at --rate writes per second
(default 10,000). --watchers watches, spread over -c clients, receive the changes. Latency counts
from the acknowledgement of the write. Memory is measured at the end, under load.

If dtkv or a node is not an optimized build, a warning says so on standard error, also with -q.

--api:  async      one thread for each connection sends, callbacks receive the answers; the fastest
        await      one task for each operation in flight awaits the client's futures
        unary      as await, but with unary gRPC calls to the leader, as in other languages
        forwarded  as unary, but to a follower, which forwards writes and answers most reads itself
        balanced   as unary, but each connection to the next node, as behind a Kubernetes Service

Examples:
  dtkv bench put -K config
  dtkv bench put -g 1 -d 10s
  dtkv bench get -c 2 -p 10000
  dtkv bench put --value-bytes 1024 --rate 50000
  dtkv bench --mix 90 --groups all --runs 3 -o json
  dtkv bench put --api unary -p 100
  dtkv bench put -p 1        # one write at a time
  dtkv bench watch -c 20 --watchers 10000 --watched-keys 100 --rate 10000";

#[derive(Args, Clone, Debug)]
#[command(after_help = HELP, args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct BenchArgs {
    #[command(subcommand)]
    pub command: Option<BenchCommand>,
    /// What to measure
    #[arg(value_enum, default_value = "put")]
    pub operation: Operation,
    /// Percentage of gets, the rest are puts; overrides OPERATION
    #[arg(long, value_name = "READ%", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub mix: Option<u32>,
    /// Size of each value
    #[arg(short = 's', long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    #[arg(value_name = "BYTES")]
    pub value_bytes: u32,
    /// Number of keys in the keyspace or in each group, chosen at random
    #[arg(short, long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(value_name = "N")]
    pub keys: u32,
    /// Number of independent clients with their own connections
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    #[arg(value_name = "N")]
    pub connections: u32,
    /// Maximum number of operations in flight, over all connections
    #[arg(short = 'p', long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    #[arg(value_name = "N")]
    pub max_in_flight: u32,
    /// Duration of the measurement
    #[arg(short, long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    pub duration: Duration,
    /// Duration of the warm-up before the measurement
    #[arg(short, long, default_value = "3s", value_parser = parse_duration, value_name = "TIME")]
    pub warm_up: Duration,
    /// Start this many operations per second, over all connections
    #[arg(long, value_name = "OPS/S", value_parser = clap::value_parser!(u64).range(1..))]
    pub rate: Option<u64>,
    /// Groups to use: a list or `all`; the keyspace of -K or the group of -g if omitted
    #[arg(long, value_name = "LIST|all")]
    pub groups: Option<GroupChoice>,
    /// Maximum number of operations in a frame
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=256), value_name = "N")]
    pub frame_ops: Option<u32>,
    /// How operations are issued: async, await, unary, forwarded or balanced; see below
    #[arg(long, value_enum, default_value = "async", hide_possible_values = true)]
    pub api: Api,
    /// Number of measurements; with more than one, the minimum, median and maximum are shown
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    #[arg(value_name = "N")]
    pub runs: u32,
    /// Do not write the keys before reading: an earlier run has written them
    #[arg(long)]
    pub no_prefill: bool,
    /// watch: number of watches, over all connections
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    #[arg(value_name = "N")]
    pub watchers: u32,
    /// watch: number of keys; each write reaches WATCHERS / N watches
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    #[arg(value_name = "N")]
    pub watched_keys: u32,
    /// watch: use state watches, which may skip states in between
    #[arg(long)]
    pub states: bool,
    /// Do not print progress to standard error
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Clone, Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure a set of loads on clusters that it starts, to compare versions
    Suite(SuiteArgs),
    /// Overload one keyspace, to try how well the others are isolated from it
    Flood(FloodArgs),
}

impl BenchArgs {
    /// Parses the arguments that follow `dtkv bench`, separated by spaces.
    pub fn read(line: &str) -> Result<BenchArgs, clap::Error> {
        let grammar = BenchArgs::augment_args(clap::Command::new("bench").no_binary_name(true));
        BenchArgs::from_arg_matches(&grammar.try_get_matches_from(line.split_whitespace())?)
    }

    /// Percentage of gets among all operations.
    pub fn read_percent(&self) -> u32 {
        self.mix.unwrap_or(match self.operation {
            Operation::Put | Operation::Watch => 0,
            Operation::Get => 100,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Operation {
    Put,
    Get,
    /// Writes and the watches that receive them
    Watch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Api {
    Async,
    Unary,
    Await,
    Forwarded,
    Balanced,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupChoice {
    All,
    List(Vec<u32>),
}

impl FromStr for GroupChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<GroupChoice, String> {
        if text.eq_ignore_ascii_case("all") {
            return Ok(GroupChoice::All);
        }
        let mut groups = Vec::new();
        for part in text.split(',') {
            groups.extend(parse_range(part.trim())?);
        }
        groups.sort_unstable();
        groups.dedup();
        Ok(GroupChoice::List(groups))
    }
}

fn parse_range(text: &str) -> Result<std::ops::RangeInclusive<u32>, String> {
    let bad = |_| format!("`{text}` is not a group id; use 1,2,5 or 1-8 or all");
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let from: u32 = from.parse().map_err(bad)?;
    let to: u32 = to.parse().map_err(bad)?;
    if from > to || to - from >= 100_000 {
        return Err(format!("`{text}` is not a valid range; use FROM-TO with at most 100000 groups"));
    }
    Ok(from..=to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_lists_take_ids_ranges_and_all() {
        assert_eq!("all".parse(), Ok(GroupChoice::All));
        assert_eq!("3,1-2,2".parse(), Ok(GroupChoice::List(vec![1, 2, 3])));
        for bad in ["", "a", "3-1", "1,,2", "0-4000000000"] {
            assert!(bad.parse::<GroupChoice>().is_err(), "{bad}");
        }
    }
}
