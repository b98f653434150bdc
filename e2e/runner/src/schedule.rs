//! Decides when each kind of test runs, and runs several tests of a kind concurrently.

use super::attempt::{self, Attempt, TestResult, end_of};
use super::cluster::{self, Shared};
use super::kind::Kind;
use super::program::Test;
use super::report::{Report, Run};
use anyhow::Result;
use std::path::PathBuf;
use std::time::Instant;
use tokio::task::JoinSet;

/// If more tests of a kind fail, the cause is not a busy machine, and none is repeated.
const RETRIES_MAX: usize = 5;
const LOG_LINES: usize = 60;

/// Directories and environment variables for all tests.
pub struct Setup {
    /// Directory for the logs of tests.
    pub logs: PathBuf,
    /// Directory with the programs for tests on clusters.
    pub programs: PathBuf,
    /// Directory with the programs for tests that need no cluster.
    pub dev_programs: PathBuf,
    /// Environment variables for every test.
    pub environment: Vec<(String, String)>,
    /// The factor for the number of seeds in randomized tests.
    pub seeds: u32,
}

/// Runs all tests. Those without a cluster come first, because they are quick.
///
/// # Errors
/// When a test or a shared cluster cannot be started.
pub async fn run(tests: &[Test], setup: &Setup) -> Result<Report> {
    let has = |kind: Kind| tests.iter().any(|test| test.kind == kind && !test.is_ignored);
    let start = async |kinds: &[Kind]| match cluster::name(kinds[0]) {
        Some(name) if kinds.iter().any(|kind| has(*kind)) => {
            Shared::start(name, &setup.programs).await.map(Some)
        }
        _ => Ok(None),
    };
    let mut report =
        Report { ignored: tests.iter().filter(|test| test.is_ignored).count(), ..Report::default() };
    report.add(run_kind(Kind::Process, tests, None, setup).await?);
    let kubernetes = start(&[Kind::Kubernetes, Kind::KubernetesAlone]).await?;
    report.add(run_kind(Kind::Kubernetes, tests, kubernetes.as_ref(), setup).await?);
    // Tests that need Kubernetes to themselves leave the machine almost idle.
    let store = start(&[Kind::Store]).await?;
    let (alone, on_stores) = tokio::try_join!(
        run_and_stop(Kind::KubernetesAlone, tests, kubernetes, setup),
        run_and_stop(Kind::Store, tests, store, setup),
    )?;
    report.add(alone);
    report.add(on_stores);
    Ok(report)
}

/// Stops the cluster right after its last test, because an idle Kubernetes still uses CPU time.
async fn run_and_stop(kind: Kind, tests: &[Test], shared: Option<Shared>, setup: &Setup) -> Result<Report> {
    let mut report = run_kind(kind, tests, shared.as_ref(), setup).await?;
    if let Some(cluster) = shared
        && let Err(error) = cluster.stop().await
    {
        report.broken_clusters.push(format!("{error:#}"));
    }
    Ok(report)
}

async fn run_kind(kind: Kind, tests: &[Test], shared: Option<&Shared>, setup: &Setup) -> Result<Report> {
    let wanted: Vec<Test> =
        tests.iter().filter(|test| test.kind == kind && !test.is_ignored).cloned().collect();
    if wanted.is_empty() {
        return Ok(Report::default());
    }
    let began = Instant::now();
    println!("{}: {}", kind.title(), wanted.len());
    let mut environment = setup.environment.clone();
    environment.extend(shared.iter().flat_map(|cluster| cluster.environment.clone()));
    let programs = if kind == Kind::Process { &setup.dev_programs } else { &setup.programs };
    environment.push((cluster::PROGRAMS.to_owned(), programs.display().to_string()));
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    let mut runs = all_of_a_kind(wanted, kind.at_once(cores), &environment, setup).await?;
    repeat_failed(&mut runs, &environment, setup).await?;
    Ok(Report { runs, kinds: vec![(kind, began.elapsed())], ..Report::default() })
}

async fn all_of_a_kind(
    tests: Vec<Test>,
    at_once: usize,
    environment: &[(String, String)],
    setup: &Setup,
) -> Result<Vec<Run>> {
    let mut waiting = tests.into_iter();
    let mut running = JoinSet::new();
    let mut runs = Vec::new();
    loop {
        // Tests start in their order, the longest first.
        for test in waiting.by_ref().take(at_once - running.len()) {
            let environment = environment.to_vec();
            let logs = setup.logs.clone();
            let time_max = test.kind.time_max(setup.seeds);
            running.spawn(async move {
                let attempt = attempt::run(&test, &environment, &logs, 1, time_max).await?;
                anyhow::Ok(Run { test, attempts: vec![attempt] })
            });
        }
        let Some(run) = running.join_next().await else { return Ok(runs) };
        let run = run??;
        show(&run);
        runs.push(run);
    }
}

/// Repeats failed tests that a busy machine may have caused, one at a time so that they do not affect each other.
async fn repeat_failed(runs: &mut [Run], environment: &[(String, String)], setup: &Setup) -> Result<()> {
    let may = |run: &&mut Run| run.outcome() == TestResult::Failed && run.test.kind.depends_on_the_machine();
    let failed: Vec<&mut Run> = runs.iter_mut().filter(may).collect();
    if failed.len() > RETRIES_MAX {
        println!("{} tests failed: too many to blame a busy machine, so none is repeated", failed.len());
        return Ok(());
    }
    for run in failed {
        let time_max = run.test.kind.time_max(setup.seeds);
        run.attempts.push(attempt::run(&run.test, environment, &setup.logs, 2, time_max).await?);
        show(run);
    }
    Ok(())
}

/// Prints failed and slow tests immediately.
fn show(run: &Run) {
    let Some(Attempt { outcome, took, log }) = run.attempts.last() else { return };
    let name = run.test.full_name();
    let seconds = took.as_secs_f64();
    match outcome {
        TestResult::LeftOut => {}
        TestResult::Passed if seconds < 5.0 => {}
        TestResult::Passed => println!("{seconds:7.1} s  {name}"),
        TestResult::Skipped => println!("  skipped  {name}"),
        TestResult::Failed | TestResult::Broken => {
            println!(
                "   FAILED  {name} after {seconds:.1} s; {}\n{}\n",
                log.display(),
                end_of(log, LOG_LINES)
            );
        }
    }
}
