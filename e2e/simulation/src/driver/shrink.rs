//! Explains a failure, with the fewest faults that still cause it.

use super::job::{Job, on_all_cores};
use anyhow::Result;
use dtkv_simulation::run::Report;
use dtkv_simulation::time::show;
use dtkv_simulation::trace::Detail;
use parking_lot::Mutex;

/// Prints nothing if no rule was broken.
pub fn explain(job: &Job, report: &Report, shrinks: bool) -> Result<()> {
    let Some(violation) = &report.violation else { return Ok(()) };
    println!("FAILED seed {} at {}: {}\n  {}", job.seed, show(violation.at), violation.rule, violation.what);
    // Without a time, the run itself went wrong.
    if !shrinks || violation.at == 0 {
        return Ok(());
    }
    println!("looking for the fewest faults that break this rule");
    let numbers = job.plan().faults.iter().map(|fault| fault.number).collect();
    let mut smallest = report.clone();
    let faults = fewest(numbers, |candidates| {
        let found = Mutex::new(Vec::new());
        on_all_cores(candidates.iter().enumerate(), |(position, faults)| {
            let report = Job { faults: Some(faults.clone()), ..job.clone() }.run(Detail::None)?;
            let fails = report.violation.as_ref().is_some_and(|other| other.rule == violation.rule);
            found.lock().extend(fails.then_some((position, report)));
            Ok(!fails)
        })?;
        // The first, so that the result does not depend on the number of cores.
        let Some((position, report)) = found.into_inner().into_iter().min_by_key(|(position, _)| *position)
        else {
            return Ok(None);
        };
        smallest = report;
        Ok(Some(position))
    })?;
    println!("it still fails with {} of {} faults:", smallest.faults.len(), report.faults.len());
    smallest.faults.iter().for_each(|fault| println!("  {fault}"));
    println!(
        "to see it: e2e/simulate {} --trace",
        Job { faults: Some(faults), ..job.clone() }.options().trim_end()
    );
    Ok(())
}

/// Leaves out ever smaller parts, until no single fault can go. `first_failing` tries lists of faults.
fn fewest(
    mut faults: Vec<usize>,
    mut first_failing: impl FnMut(&[Vec<usize>]) -> Result<Option<usize>>,
) -> Result<Vec<usize>> {
    let mut part = faults.len().div_ceil(2);
    while part > 0 && !faults.is_empty() {
        let without =
            |left_out: &[usize]| faults.iter().copied().filter(|it| !left_out.contains(it)).collect();
        // From the end, because faults after the violation do not matter.
        let mut candidates: Vec<Vec<usize>> = faults.rchunks(part).map(without).collect();
        match first_failing(&candidates)? {
            Some(position) => faults = candidates.swap_remove(position),
            None => part /= 2,
        }
        part = part.min(faults.len().div_ceil(2));
    }
    Ok(faults)
}
