//! Measures how many seeds it takes to find each planted mistake.
//!
//! The first seed runs with each mistake alone. The remaining mistakes are rare, so later seeds run with all of them at
//! once. If such a run fails, bisection finds a mistake that breaks a rule by itself.

use super::beyond::{why_beyond_seeds, why_rare};
use super::job::{Job, on_all_cores};
use super::shrink;
use anyhow::Result;
use dtkv_node_base::planted::Mistake;
use dtkv_simulation::plan::Load;
use dtkv_simulation::plan::suites::SEARCHES;
use dtkv_simulation::run::Report;
use dtkv_simulation::trace::Detail;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Seeds run in rounds of up to this many, so that the table does not depend on the number of cores.
const ROUND_SEEDS_MAX: u64 = 8;
/// A search ends with its last mistake, so this limit costs time only if one is missed.
const PLANTED_SEEDS_MAX: u64 = 300;

struct Search<'a> {
    like: &'a Job,
    first_seed: u64,
    /// The mistakes that have not been found.
    open: Vec<Mistake>,
    /// Whether a seed passes without any mistake.
    passes: BTreeMap<u64, bool>,
}

/// Runs the searches of [`SEARCHES`], and returns whether they found every mistake.
pub fn find_planted(like: &Job) -> Result<bool> {
    let mut has_found_all = true;
    for (additions, mistakes) in SEARCHES {
        let like = Job { load: Some(Load::Light), additions: additions.to_vec(), ..like.clone() };
        println!("\nfrom {}\n", like.options());
        has_found_all &= find(&like, mistakes, 0..PLANTED_SEEDS_MAX)?;
    }
    Ok(has_found_all)
}

/// Searches for mistakes, and prints a table in Markdown. If none is named, searches for all that seeds can find, and
/// tolerates missing the rare ones. Returns whether it has found all required mistakes, and no seed has failed without
/// a mistake.
pub fn find(like: &Job, named: &[Mistake], seeds: Range<u64>) -> Result<bool> {
    println!("| mistake | seeds | broken rule, or why none |\n|---|---|---|");
    let mut search = Search { like, first_seed: seeds.start, open: Vec::new(), passes: BTreeMap::new() };
    for &mistake in if named.is_empty() { Mistake::ALL } else { named } {
        let skip_reason = if named.is_empty() { why_beyond_seeds(mistake) } else { None };
        match skip_reason {
            Some(why) => println!("| `{mistake:?}` | | {why} |"),
            None => search.open.push(mistake),
        }
    }
    search.narrow(search.open.iter().map(|mistake| search.job(seeds.start, &[*mistake])).collect())?;
    let mut next = seeds.start + 1;
    while next < seeds.end && !search.open.is_empty() {
        let round = next..seeds.end.min(next + (next - seeds.start).min(ROUND_SEEDS_MAX));
        next = round.end;
        search.narrow(round.map(|seed| search.job(seed, &search.open)).collect())?;
    }
    for mistake in &search.open {
        let why = why_rare(*mistake).map(|needs| format!("; it needs {needs}")).unwrap_or_default();
        println!("| `{mistake:?}` | | not found in {} seeds{why} |", seeds.end - seeds.start);
    }
    let may_be_missed = |mistake: &Mistake| named.is_empty() && why_rare(*mistake).is_some();
    Ok(search.open.iter().all(may_be_missed) && search.passes.values().all(|passes| *passes))
}

/// Runs the jobs, and returns those that have failed, in their order.
fn failures(jobs: Vec<Job>) -> Result<Vec<(Job, Report)>> {
    let failed = Mutex::new(BTreeMap::new());
    on_all_cores(jobs.into_iter().enumerate(), |(position, job)| {
        let report = job.run(Detail::None)?;
        failed.lock().extend(report.violation.is_some().then_some((position, (job, report))));
        Ok(true)
    })?;
    Ok(failed.into_inner().into_values().collect())
}

impl Search<'_> {
    fn job(&self, seed: u64, mistakes: &[Mistake]) -> Job {
        Job { seed, mistakes: mistakes.to_vec(), ..self.like.clone() }
    }

    /// Runs the jobs, and prints each mistake that makes one of them fail.
    fn narrow(&mut self, mut jobs: Vec<Job>) -> Result<()> {
        while !jobs.is_empty() {
            let failed = failures(std::mem::take(&mut jobs))?;
            self.run_without_mistakes(failed.iter().map(|(job, _)| job.seed))?;
            for (job, report) in failed.into_iter().filter(|(job, _)| self.passes[&job.seed]) {
                // Suspect only mistakes whose code the run has reached. A run that has crashed does not report that.
                let was_asked =
                    |it: &Mistake| report.asked.is_empty() || report.asked.contains(&(*it as usize));
                let suspects: Vec<Mistake> = job
                    .mistakes
                    .iter()
                    .copied()
                    .filter(|it| was_asked(it) && self.open.contains(it))
                    .collect();
                match (&job.mistakes[..], &report.violation) {
                    _ if suspects.is_empty() => {}
                    ([mistake], Some(violation)) => {
                        println!(
                            "| `{mistake:?}` | {} | {} |",
                            job.seed - self.first_seed + 1,
                            violation.rule
                        );
                        self.open.retain(|other| other != mistake);
                    }
                    _ => jobs.extend(
                        suspects.chunks(suspects.len().div_ceil(2)).map(|half| self.job(job.seed, half)),
                    ),
                }
            }
        }
        Ok(())
    }

    fn run_without_mistakes(&mut self, seeds: impl Iterator<Item = u64>) -> Result<()> {
        let new: BTreeSet<u64> = seeds.filter(|seed| !self.passes.contains_key(seed)).collect();
        self.passes.extend(new.iter().map(|seed| (*seed, true)));
        for (job, report) in failures(new.iter().map(|seed| self.job(*seed, &[])).collect())? {
            shrink::explain(&job, &report, false)?;
            self.passes.insert(job.seed, false);
        }
        Ok(())
    }
}
