//! Runs many seeds, and adds up what they did.

use super::job::{Job, on_all_cores, uptime};
use super::shrink;
use anyhow::Result;
use dtkv_simulation::run::Report;
use dtkv_simulation::time::{Ms, show};
use dtkv_simulation::trace::{Detail, Violation, reach};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// One of so many seeds runs twice, and must have the same hash. The second run is never tuned.
const REPEATED_ONE_IN: u64 = 32;
/// This many seeds must take every rare path.
const SEEDS_FOR_ALL_PATHS: u64 = 100;
const PROGRESS_SECONDS: f64 = 20.0;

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
        if report.violation.is_some() {
            self.failed.push((job, report));
        }
    }

    fn print(&mut self, seconds: f64) {
        let (Totals { seeds, operations, faults, .. }, hours) = (&*self, self.simulated as f64 / 3.6e6);
        let (rate, failed) = (hours * 60.0 / seconds, self.failed.len());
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

/// Returns whether all rules have held.
pub fn run(like: &Job, seeds: Range<u64>, time: Option<Duration>, keeps_going: bool) -> Result<bool> {
    let (began, totals) = (uptime(), Mutex::new(Totals::default()));
    println!("beginning with seed {}", seeds.start);
    on_all_cores(seeds, |seed| {
        let job = Job { seed, ..like.clone() };
        let (report, seconds) = (run_checked(&job)?, uptime() - began);
        let mut totals = totals.lock();
        if keeps_going {
            shrink::explain(&job, &report, false)?;
        }
        totals.add(job, report);
        if seconds >= totals.printed_at + PROGRESS_SECONDS {
            totals.print(seconds);
        }
        Ok((keeps_going || totals.failed.is_empty()) && time.is_none_or(|time| seconds < time.as_secs_f64()))
    })?;
    let mut totals = totals.into_inner();
    let count = |path| totals.reached.get(path).copied().unwrap_or(0);
    reach::all(&like.additions).for_each(|path| println!("{:>9}  {path}", count(path)));
    let missed: Vec<&str> = reach::all(&like.additions).filter(|path| count(path) == 0).collect();
    println!("the longest wait for a write although a majority could work: {}", show(totals.longest_wait));
    println!("the sum of the hashes of all traces: {:016x}", totals.hash);
    totals.print(uptime() - began);
    if let Some((job, report)) = totals.failed.iter().min_by_key(|(job, _)| job.seed) {
        return if keeps_going { Ok(false) } else { shrink::explain(job, report, true).map(|()| false) };
    }
    let lacks_paths = totals.seeds >= SEEDS_FOR_ALL_PATHS && !missed.is_empty();
    if lacks_paths {
        println!("FAILED: no seed took these paths: {}", missed.join("; "));
    }
    Ok(!lacks_paths)
}
