//! Reports a failure, and shrinks it to the fewest faults that still cause it.

use super::job::{Job, on_all_cores};
use anyhow::Result;
use dtkv_simulation::plan::fewest;
use dtkv_simulation::run::Report;
use dtkv_simulation::time::show;
use dtkv_simulation::trace::Detail;
use parking_lot::Mutex;

/// Prints the violation of a run, if any, and minimizes its faults if `shrinks` is set.
pub fn explain(job: &Job, report: &Report, shrinks: bool) -> Result<()> {
    let Some(violation) = &report.violation else { return Ok(()) };
    println!("FAILED seed {} at {}: {}\n  {}", job.seed, show(violation.at), violation.rule, violation.what);
    println!("  to repeat it: e2e/simulate {}", job.options());
    // A violation without a time means that the process of the run has failed.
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
        // Take the first failing candidate, so that the result does not depend on the number of cores.
        let Some((position, report)) = found.into_inner().into_iter().min_by_key(|(position, _)| *position)
        else {
            return Ok(None);
        };
        smallest = report;
        println!("  {} left", candidates[position].len());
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
