//! Measures how many seeds it takes to find each planted mistake.

use super::job::{Job, on_all_cores};
use anyhow::Result;
use dtkv_node_base::planted::Mistake;
use dtkv_simulation::trace::Detail;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ops::Range;

/// Prints a table in Markdown. Returns whether all were found. A seed counts only if it passes without the mistake.
pub fn find(like: &Job, mistakes: &[Mistake], seeds: Range<u64>) -> Result<bool> {
    let mistakes = if mistakes.is_empty() { Mistake::ALL } else { mistakes };
    let (missed, passing) = (Mutex::new(0), Mutex::new(BTreeSet::new()));
    println!("| mistake | seeds | broken rule |\n|---|---|---|");
    on_all_cores(mistakes.iter(), |mistake| {
        for (tried, seed) in (1..).zip(seeds.clone()) {
            let run = |mistake| {
                Job { seed, mistake, ..like.clone() }.run(Detail::None).map(|report| report.violation)
            };
            if let Some(violation) = run(Some(*mistake))?.filter(|violation| violation.at > 0)
                && (passing.lock().contains(&seed) || run(None)?.is_none())
            {
                passing.lock().insert(seed);
                println!("| `{mistake:?}` | {tried} | {} |", violation.rule);
                return Ok(true);
            }
        }
        println!("| `{mistake:?}` | more than {} | |", seeds.end - seeds.start);
        *missed.lock() += 1;
        Ok(true)
    })?;
    Ok(missed.into_inner() == 0)
}
