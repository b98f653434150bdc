//! Runs many seeds, and adds up what they did.

use super::job::{Job, name_of, on_all_cores, uptime};
use super::shrink;
use anyhow::Result;
use dtkv_simulation::plan::Addition;
use dtkv_simulation::run::Report;
use dtkv_simulation::time::{Ms, show};
use dtkv_simulation::trace::{Detail, Violation, conditions, reach};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// Determinism check: one in this many seeds runs twice, and must have the same hash. The second run never uses the
/// tuned program.
const REPEATED_ONE_IN: u64 = 32;
/// This many seeds must take every rare path, and reach every condition of their additions.
const SEEDS_FOR_ALL_PATHS: u64 = 100;
const PROGRESS_SECONDS: f64 = 20.0;

/// When a sweep ends, and which coverage it must reach.
#[derive(Clone, Copy)]
pub struct Options {
    /// No seed begins after this time.
    pub time: Option<Duration>,
    pub keeps_going: bool,
    /// Every condition of the additions must occur, however few seeds there are.
    pub requires_conditions: bool,
}

#[derive(Default)]
struct Totals {
    seeds: u64,
    simulated: Ms,
    operations: u64,
    faults: usize,
    longest_wait: Ms,
    /// The sum of the hashes of all traces, which does not depend on the order in which the seeds end.
    hash: u64,
    reached: BTreeMap<String, u64>,
    /// The number of seeds with each addition.
    additions: BTreeMap<Addition, u64>,
    failed: Vec<(Job, Report)>,
    printed_at: f64,
}

impl Totals {
    fn add(&mut self, job: Job, report: Report) {
        self.seeds += 1;
        self.simulated += report.simulated;
        self.operations += report.operations;
        self.faults += report.faults.len();
        self.hash = self.hash.wrapping_add(report.hash);
        self.longest_wait = self.longest_wait.max(report.longest_wait);
        report
            .reached
            .iter()
            .for_each(|(path, count)| *self.reached.entry(path.clone()).or_default() += count);
        for addition in &job.additions {
            *self.additions.entry(*addition).or_default() += 1;
        }
        if report.violation.is_some() {
            self.failed.push((job, report));
        }
    }

    fn count(&self, path: &str) -> u64 {
        self.reached.get(path).copied().unwrap_or(0)
    }

    /// Prints how often each rare path was taken, and each condition of the additions occurred.
    fn print_counts(&self) {
        for path in reach::all() {
            println!("{:>9}  {path}", self.count(path));
        }
        for (addition, seeds) in &self.additions {
            let name = name_of(addition);
            println!("{seeds:>9}  {name}: seeds");
            for condition in conditions::of(*addition) {
                println!("{:>9}  {name}: {condition}", self.count(condition));
            }
            if *addition == Addition::SmallDisks {
                println!(
                    "{:>9}  {name}: {}",
                    self.count(conditions::DISK_ENLARGED),
                    conditions::DISK_ENLARGED
                );
            }
        }
    }

    fn lacks_condition_of(&self, addition: Addition) -> bool {
        conditions::of(addition).iter().any(|condition| self.count(condition) == 0)
    }

    /// The required paths and conditions that no seed has reached.
    fn missed(&self, options: Options) -> Vec<&'static str> {
        let is_large = self.seeds >= SEEDS_FOR_ALL_PATHS;
        let mut required = Vec::new();
        // Seeds with rebalancing neither restore nor destroy groups, so they cannot reach all paths.
        if is_large && !self.additions.contains_key(&Addition::Rebalancing) {
            required.extend(reach::all());
        }
        if is_large || options.requires_conditions {
            required.extend(self.additions.keys().flat_map(|addition| conditions::of(*addition)));
        }
        required.retain(|path| self.count(path) == 0);
        required
    }

    fn print(&mut self, seconds: f64) {
        let Totals { seeds, operations, faults, .. } = &*self;
        let hours = self.simulated as f64 / 3.6e6;
        let rate = hours * 60.0 / seconds;
        let failed = self.failed.len();
        println!(
            "{seconds:.0} s: {seeds} seeds, {failed} failed; {hours:.1} hours ({rate:.1} a minute), {operations} operations, \
             {faults} faults"
        );
        self.printed_at = seconds;
    }
}

fn run_checked(job: &Job) -> Result<Report> {
    let mut report = job.run(Detail::None)?;
    if report.violation.is_none()
        && job.seed.is_multiple_of(REPEATED_ONE_IN)
        && (Job { tuned_program: None, ..job.clone() }).run(Detail::None)?.hash != report.hash
    {
        let what = "two runs have different hashes; compare their traces".to_owned();
        report.violation = Some(Violation { rule: "a seed always does the same".to_owned(), at: 0, what });
    }
    Ok(report)
}

/// Runs the jobs, and then those of `spares` that may reach a missing condition. Returns whether all rules have held.
pub fn run(jobs: impl Iterator<Item = Job> + Send, spares: &[Job], options: Options) -> Result<bool> {
    let Options { time, keeps_going, .. } = options;
    let began = uptime();
    let totals = Mutex::new(Totals::default());
    let run_one = |job: Job| {
        let report = run_checked(&job)?;
        let seconds = uptime() - began;
        let mut totals = totals.lock();
        if keeps_going {
            shrink::explain(&job, &report, false)?;
        }
        totals.add(job, report);
        if seconds >= totals.printed_at + PROGRESS_SECONDS {
            totals.print(seconds);
        }
        Ok((keeps_going || totals.failed.is_empty()) && time.is_none_or(|time| seconds < time.as_secs_f64()))
    };
    on_all_cores(jobs, run_one)?;
    for spare in spares {
        let is_needed = spare.additions.iter().any(|addition| totals.lock().lacks_condition_of(*addition));
        if is_needed && totals.lock().failed.is_empty() {
            run_one(spare.clone())?;
        }
    }
    let mut totals = totals.into_inner();
    totals.print_counts();
    println!("the longest wait for a write although a majority could work: {}", show(totals.longest_wait));
    println!("the sum of the hashes of all traces: {:016x}", totals.hash);
    totals.print(uptime() - began);
    if let Some((job, report)) = totals.failed.iter().min_by_key(|(job, _)| job.seed) {
        return if keeps_going { Ok(false) } else { shrink::explain(job, report, true).map(|()| false) };
    }
    let missed = totals.missed(options);
    if !missed.is_empty() {
        println!("FAILED: no seed reached: {}", missed.join("; "));
    }
    Ok(missed.is_empty())
}
