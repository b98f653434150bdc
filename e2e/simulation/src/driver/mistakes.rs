//! Measures how many seeds it takes to find each planted mistake.
//!
//! A seed first runs without any mistake. If it never comes to the place of one, it need not run with it.

use super::beyond::why_beyond_seeds;
use super::job::{Job, on_all_cores};
use super::shrink;
use anyhow::Result;
use dtkv_node_base::planted::Mistake;
use dtkv_simulation::trace::Detail;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;

/// A mistake is given up after so many seeds that came to its place.
const TRIES_MAX: usize = 12;
const SEEDS_AT_ONCE: usize = 20;

/// The search for one mistake.
struct Search {
    mistake: Mistake,
    tries: usize,
    is_found: bool,
}

/// Prints a table in Markdown. Returns whether all were found. Without names, it leaves out those beyond the seeds.
pub fn find(like: &Job, named: &[Mistake], seeds: Range<u64>) -> Result<bool> {
    println!("| mistake | seeds | broken rule, or why none |\n|---|---|---|");
    let mut searches = Vec::new();
    for &mistake in if named.is_empty() { Mistake::ALL } else { named } {
        match why_beyond_seeds(mistake).filter(|_| named.is_empty()) {
            Some(why) => println!("| `{mistake:?}` | | {why} |"),
            None => searches.push(Search { mistake, tries: 0, is_found: false }),
        }
    }
    for first in seeds.clone().step_by(SEEDS_AT_ONCE) {
        if !searches.iter().any(Search::is_open) {
            break;
        }
        let asked = survey(like, (first..seeds.end).take(SEEDS_AT_ONCE))?;
        on_all_cores(searches.iter_mut(), |search| search.go_on(like, &asked, seeds.start).map(|()| true))?;
    }
    searches.retain(|search| !search.is_found);
    for Search { mistake, tries, .. } in &searches {
        println!("| `{mistake:?}` | | not found in {tries} seeds that came to its place |");
    }
    Ok(searches.is_empty())
}

/// For each seed that passes, the mistakes to whose places it comes.
fn survey(like: &Job, seeds: impl Iterator<Item = u64> + Send) -> Result<BTreeMap<u64, Vec<usize>>> {
    let asked = Mutex::new(BTreeMap::new());
    on_all_cores(seeds, |seed| {
        let job = Job { seed, ..like.clone() };
        let report = job.run(Detail::None)?;
        shrink::explain(&job, &report, false)?;
        asked.lock().extend(report.violation.is_none().then_some((seed, report.asked)));
        Ok(true)
    })?;
    Ok(asked.into_inner())
}

impl Search {
    fn is_open(&self) -> bool {
        !self.is_found && self.tries < TRIES_MAX
    }

    fn go_on(&mut self, like: &Job, asked: &BTreeMap<u64, Vec<usize>>, first_seed: u64) -> Result<()> {
        let mistake = self.mistake;
        let mut seeds = asked.iter().filter(|(_, asked)| asked.contains(&(mistake as usize)));
        while let Some((&seed, _)) = seeds.next().filter(|_| self.is_open()) {
            self.tries += 1;
            let report = Job { seed, mistake: Some(mistake), ..like.clone() }.run(Detail::None)?;
            if let Some(violation) = report.violation {
                println!("| `{mistake:?}` | {} | {} |", seed - first_seed + 1, violation.rule);
                self.is_found = true;
            }
        }
        Ok(())
    }
}
