//! Arguments of `bench suite`.

use super::{Flood, parse_duration};
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

const HELP: &str = "\
It needs no cluster: it starts three nodes in one process on this machine (dtkv-node dev), and
removes them and their data afterwards. The data is in the directory for temporary files, which
TMPDIR names; choose one on the disk that you want to measure.

Each figure is the median over the rounds. NODE CPU is the processor time of the three nodes, in
cores. US/OP is that time for each operation, MSGS/OP counts their messages to each other, and
WAKES/OP the wakes of their threads. A load that misses its rate shows fewer operations per second.
With --against, the two programs take turns, so that a change of the machine's speed affects both.
If a load cannot be measured, or after Ctrl-C, the table shows what was measured before.

--keyspaces compares keyspaces with groups instead, in turns on one cluster: puts and gets on one
shard and on 16, and the first page of a listing over 16 shards. --neighbour measures 200 puts
a second and a lock in one keyspace, beside each kind of dtkv bench flood in another. Each flood
runs alone, beside them, and beside them with a rate limit.

Examples:
  dtkv bench suite
  dtkv bench suite --against old/dtkv-node
  dtkv bench suite --keyspaces
  dtkv bench suite --only put get --rounds 5 -d 10s -o json
  TMPDIR=/data dtkv bench suite --node new/dtkv-node --against old/dtkv-node";

#[derive(Args, Clone, Debug)]
#[command(after_help = HELP)]
pub struct SuiteArgs {
    /// Program to measure; if omitted, the dtkv-node beside dtkv, or else on the PATH
    #[arg(long, value_name = "PATH")]
    pub node: Option<PathBuf>,
    /// Another dtkv-node to compare with, such as that of the last release
    #[arg(long, value_name = "PATH")]
    pub against: Option<PathBuf>,
    /// Measure only these loads
    #[arg(long, value_enum, value_delimiter = ',', num_args = 1.., value_name = "NAME")]
    pub only: Vec<Load>,
    /// Compare keyspaces with numbered groups instead
    #[arg(long, conflicts_with_all = ["only", "against"])]
    pub keyspaces: bool,
    /// Measure a quiet keyspace instead, while another one floods the cluster
    #[arg(long, conflicts_with_all = ["only", "against", "keyspaces"])]
    pub neighbour: bool,
    /// With --neighbour: measure only beside these floods
    #[arg(long, value_enum, value_delimiter = ',', num_args = 1.., requires = "neighbour", value_name = "KIND")]
    pub floods: Vec<Flood>,
    /// With --keyspaces: number of keys in the directory that is listed
    #[arg(long, default_value_t = 1_000_000, requires = "keyspaces", value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub listed_keys: u32,
    /// Number of times that each load is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    #[arg(value_name = "N")]
    pub rounds: u32,
    /// Duration of the measurement of each load, 100ms to 1h
    #[arg(short, long, default_value = "5s", value_parser = parse_measured, value_name = "TIME")]
    pub duration: Duration,
    /// Duration of the warm-up before each measurement, at most 1h; 12 times as long for a limited flood with large responses
    #[arg(short, long, default_value = "2s", value_parser = parse_warm_up, value_name = "TIME")]
    pub warm_up: Duration,
    /// First of the ports that the nodes use, up to 22 higher; if omitted, free ones are found
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_513), value_name = "PORT")]
    pub port: Option<u16>,
    /// Do not print progress to standard error
    #[arg(short, long)]
    pub quiet: bool,
}

/// The loads, in the order in which they run. The names stay as they are in later versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Load {
    /// 1,000 puts/s of 500 bytes in one group
    #[value(name = "1-group")]
    OneGroup,
    /// The same, spread over 1,000 groups
    #[value(name = "1000-groups")]
    ThousandGroups,
    /// 2,000 puts/s on 200,000 keys of 1,000 bytes in one group, right after their import
    #[value(name = "after-import")]
    AfterImport,
    /// The same once the disk is quiet
    #[value(name = "rate-2000")]
    Rate2000,
    /// 5,000 puts/s on the same keys
    #[value(name = "rate-5000")]
    Rate5000,
    /// 20,000 puts/s on the same keys
    #[value(name = "rate-20000")]
    Rate20000,
    /// As many puts as possible on the same keys
    #[value(name = "put-large")]
    PutLarge,
    /// As many puts of 256 bytes as possible on 10,000 keys in one group
    #[value(name = "put")]
    Put,
    /// As many gets as possible of the same keys
    #[value(name = "get")]
    Get,
    /// As many unary puts as possible, over 9 connections to all nodes, as from Go, Java or Python
    #[value(name = "plain-put")]
    PlainPut,
    /// The same on one key, so that each put is a log entry of its own
    #[value(name = "plain-1-key")]
    PlainPutOneKey,
    /// Like plain-put, with linearizable gets
    #[value(name = "plain-get")]
    PlainGet,
    /// Like put, with the 10,000 keys spread over 16 groups
    #[value(name = "16-groups")]
    SixteenGroups,
    /// The same over 256 groups
    #[value(name = "256-groups")]
    ManyGroups,
}

const LONGEST: Duration = Duration::from_secs(3600);

fn parse_measured(text: &str) -> Result<Duration, String> {
    parse_between(text, Duration::from_millis(100))
}

fn parse_warm_up(text: &str) -> Result<Duration, String> {
    parse_between(text, Duration::ZERO)
}

fn parse_between(text: &str, shortest: Duration) -> Result<Duration, String> {
    let time = parse_duration(text)?;
    if (shortest..=LONGEST).contains(&time) {
        return Ok(time);
    }
    Err(format!("use a time from {}ms to 1h", shortest.as_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{BenchArgs, BenchCommand};

    fn read(line: &str) -> Result<SuiteArgs, String> {
        match BenchArgs::read(&format!("suite {line}")).map_err(|error| error.to_string())?.command {
            Some(BenchCommand::Suite(args)) => Ok(args),
            _ => Err("no command".into()),
        }
    }

    #[test]
    fn loads_are_chosen_by_name() {
        let args = read("--only put get,1000-groups --rounds 5").unwrap();
        assert_eq!(args.only, [Load::Put, Load::Get, Load::ThousandGroups]);
        assert!(read("").unwrap().only.is_empty());
        assert!(read("--only all").unwrap_err().contains("1-group, 1000-groups, after-import"));
    }

    #[test]
    fn values_out_of_range_are_refused_with_the_limits() {
        for (line, limits) in [
            ("--rounds 0", "1..=1000"),
            ("--port 65514", "1..=65513"),
            ("-d 0s", "from 100ms to 1h"),
            ("-w 2h", "from 0ms to 1h"),
            ("-d 5", "500ms, 5s, 2m, 1h"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(limits), "{line}: {error}");
        }
    }
}
