//! The command line.

mod beyond;
mod job;
mod mistakes;
mod shrink;
mod sweep;
mod worker;

use anyhow::{Context, Result};
use dtkv_node_base::planted::Mistake;
use dtkv_simulation::plan::suites::{REGRESSION_SEEDS, SPARE_SEEDS};
use dtkv_simulation::plan::{Addition, Load};
use dtkv_simulation::time::show;
use dtkv_simulation::trace::Detail;
use job::Job;
use std::ops::Range;
use std::time::Duration;

/// The options that `--regression` and `--planted` choose themselves.
const FIXED_BY_SUITES: [&str; 9] =
    ["seed", "seeds", "time", "trace", "faults", "load", "additions", "mix", "mistakes"];

/// Runs DtKV nodes and clients in simulated time, under faults that a seed chooses
///
/// A seed simulates about six minutes, and always does the same. The exit status is 1 if a rule was broken.
#[derive(Debug, clap::Parser)]
#[command(name = "e2e/simulate", group = clap::ArgGroup::new("which").required(true).multiple(true))]
pub struct Args {
    /// Run one seed; the last line is the hash of its trace
    #[arg(long, value_name = "N", group = "which", conflicts_with_all = ["seeds", "time", "mistakes"])]
    seed: Option<u64>,
    /// Run these seeds on all cores, without the last one
    #[arg(long, value_name = "A..B", group = "which", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// Begin no more seeds after this time, like 10m; without --seeds, the first one is random
    #[arg(long = "for", value_name = "TIME", group = "which", value_parser = dtkv_client::text::parse_duration)]
    time: Option<Duration>,
    /// Run the fixed seeds that together have every addition, and fail if one of their conditions never occurs
    #[arg(long, group = "which", conflicts_with_all = FIXED_BY_SUITES, conflicts_with = "planted")]
    regression: bool,
    /// Plant each mistake that needs seeds, with its additions, and fail if one is not found
    #[arg(long, group = "which", conflicts_with_all = FIXED_BY_SUITES, conflicts_with = "plant")]
    planted: bool,
    /// Print the timeline of the seed
    #[arg(long, value_name = "DETAIL", conflicts_with_all = ["seeds", "time"], num_args = 0..=1, default_missing_value = "events")]
    trace: Option<Detail>,
    /// Keep only the faults with these numbers, like 3,17
    #[arg(long, value_name = "NUMBERS", conflicts_with_all = ["seeds", "time"], value_delimiter = ',', num_args = 0..)]
    faults: Option<Vec<usize>>,
    /// The load; by default, each seed chooses one
    #[arg(long)]
    load: Option<Load>,
    /// Add these conditions and their rules to each seed, like long-links,drift
    #[arg(long = "with", value_name = "ADDITIONS", value_delimiter = ',')]
    additions: Vec<Addition>,
    /// Give each seed three to five additions, which it chooses
    #[arg(long, conflicts_with_all = ["additions", "mistakes"])]
    mix: bool,
    /// Plant these mistakes in the nodes, like SyncSkipped
    #[arg(long, value_name = "MISTAKES", value_parser = parse_mistake, value_delimiter = ',', conflicts_with = "mistakes")]
    plant: Vec<Mistake>,
    /// Print a table with the number of --seeds that it takes to find each of these planted mistakes, or each of all
    #[arg(long, value_name = "MISTAKES", requires = "seeds", conflicts_with = "time", value_parser = parse_mistake, value_delimiter = ',', num_args = 0..)]
    mistakes: Option<Vec<Mistake>>,
    /// Go on after a failure, and do not look for its fewest faults
    #[arg(long)]
    keep_going: bool,
    /// Run the seeds with a faster program, which takes minutes to build
    #[arg(long)]
    tuned: bool,
    /// Run the seed in this process, and write the report to standard error
    #[arg(long, hide = true, requires = "seed")]
    worker: bool,
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let range = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    range
        .filter(|range| !range.is_empty())
        .ok_or_else(|| "write two numbers, the lower one first, like 0..100".to_owned())
}

fn parse_mistake(text: &str) -> Result<Mistake, String> {
    let found = Mistake::ALL.iter().find(|mistake| format!("{mistake:?}").eq_ignore_ascii_case(text));
    found.copied().ok_or_else(|| "there is no such mistake; node/base/src/planted.rs lists them".to_owned())
}

impl Args {
    /// Returns whether all rules have held.
    pub fn execute(self) -> Result<bool> {
        anyhow::ensure!(
            dtkv_node_base::planted::ENABLED,
            "this build has no debug assertions; run e2e/simulate"
        );
        Addition::check_together(&self.additions)?;
        let tuned =
            || std::env::var_os("DTKV_TUNED_SIMULATION").context("--tuned works only through e2e/simulate");
        let like = Job {
            seed: 0,
            load: self.load,
            additions: self.additions,
            faults: self.faults,
            mistakes: self.plant,
            tuned_program: self.tuned.then(tuned).transpose()?,
        };
        let job_of = |seed| {
            let additions = if self.mix { Addition::mix(seed) } else { like.additions.clone() };
            Job { seed, additions, ..like.clone() }
        };
        let options = sweep::Options {
            time: self.time,
            keeps_going: self.keep_going,
            requires_conditions: self.regression,
        };
        if self.regression {
            let fixed = |&(seed, additions): &(u64, &[Addition])| Job {
                seed,
                load: Some(Load::Light),
                additions: additions.to_vec(),
                ..like.clone()
            };
            let spares = Vec::from_iter(SPARE_SEEDS.iter().map(fixed));
            return sweep::run(REGRESSION_SEEDS.iter().map(fixed), &spares, options);
        }
        if self.planted {
            return mistakes::find_planted(&like);
        }
        let Some(seed) = self.seed else {
            let seeds = self.seeds.unwrap_or_else(|| rand::random::<u32>().into()..u64::MAX);
            if let Some(mistakes) = self.mistakes {
                return mistakes::find(&like, &mistakes, seeds);
            }
            println!("beginning with seed {}", seeds.start);
            return sweep::run(seeds.map(job_of), &[], options);
        };
        let job = job_of(seed);
        let detail = self.trace.unwrap_or_default();
        if self.worker {
            return worker::run(job, detail);
        }
        let planned = Job { faults: None, ..job.clone() }.plan().faults.len();
        if let Some(number) = job.faults.iter().flatten().find(|number| !(1..=planned).contains(number)) {
            anyhow::bail!("seed {} has no fault {number}; its faults are 1 to {planned}", job.seed);
        }
        let report = job.run(detail)?;
        let time = show(report.simulated);
        let operations = report.operations;
        let faults = report.faults.len();
        println!("seed {}: {time}, {operations} operations, {faults} faults", job.seed);
        shrink::explain(&job, &report, !self.keep_going && self.trace.is_none())?;
        println!("{:016x}", report.hash);
        Ok(report.violation.is_none())
    }
}
