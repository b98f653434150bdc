//! Builds the tests of the workspace and runs each in a separate process, so that it has a time limit, a duration and a
//! log. Called by `e2e/test`.

mod attempt;
mod build;
mod changes;
mod cluster;
mod durations;
mod kind;
mod program;
mod report;
mod schedule;
mod workspace;

use anyhow::{Context, Result};
use changes::{Explanation, Selection};
use clap::Parser;
use kind::Kind;
use program::{LONG, Program, Test};
use report::Report;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use workspace::Workspace;

const HELP: &str = "\
Unit, property and simulation tests run once. Tests on real clusters can fail because the machine is busy, \
so they get a second attempt after the other tests of their kind. If that succeeds, the test counts as \
passed, and the report lists it as UNSTEADY with the log of the first attempt. Tests that panic or report \
a broken guarantee are not repeated.";

/// Default number of cases in a property test.
const PROPERTY_CASES: u32 = 256;
/// With this variable, tests also show that they find the mistakes that they plant.
const PLANT_MISTAKES: &str = "DTKV_TEST_PLANTED";
/// With this variable, a test that needs more than the shared cluster ends at once, as left out.
const SHARED_CLUSTER_ONLY: &str = "DTKV_TEST_SHARED_ONLY";

/// Run the tests of the workspace, and report failures and the slowest tests.
#[derive(Debug, Parser)]
#[command(name = "dtkv-run-tests", version, after_help = HELP)]
struct Arguments {
    /// Run only tests whose name contains one of these texts [default: all tests]
    filters: Vec<String>,
    /// Also run the tests that need Kubernetes or a cluster of their own
    #[arg(long, requires = "programs")]
    all: bool,
    /// Directory with the programs for the tests on clusters [default: those of the dev profile]
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// Append the names of skipped tests to this file
    #[arg(long, value_name = "FILE")]
    skipped: Option<PathBuf>,
    /// Build and run only the tests of the crate in this directory
    #[arg(long = "crate", value_name = "DIRECTORY")]
    crates: Vec<PathBuf>,
    /// Build and run only the tests that a change of the paths in this file can affect. Each path ends with a zero byte
    #[arg(long, value_name = "FILE", conflicts_with_all = ["crates", "filters"])]
    changes: Option<PathBuf>,
    /// Only print what the changes select, and write the checks and tools that they need to this file
    #[arg(long, value_name = "FILE", requires = "changes")]
    needs: Option<PathBuf>,
    /// Run only the tests that need no cluster
    #[arg(long, conflicts_with = "all")]
    without_clusters: bool,
    /// Build the tests, but do not run them
    #[arg(long)]
    no_run: bool,
    /// Also plant mistakes, and run the tests in modules named `long`. A filter with `long::` selects those too
    #[arg(long)]
    long: bool,
    /// Multiply the number of seeds in randomized tests by this factor
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    seeds: u32,
}

impl Arguments {
    fn allows(&self, kind: Kind) -> bool {
        match kind {
            Kind::Process => true,
            Kind::Store => !self.without_clusters,
            Kind::Kubernetes | Kind::KubernetesAlone => self.all,
        }
    }

    fn selects(&self, test: &str) -> bool {
        let is_allowed = |filter: &str| self.long || !test.contains(LONG) || filter.contains("long::");
        if self.filters.is_empty() {
            return is_allowed("");
        }
        self.filters.iter().any(|filter| test.contains(filter.as_str()) && is_allowed(filter))
    }
}

fn main() -> ExitCode {
    match build_and_run(&Arguments::parse()) {
        Ok(is_success) => ExitCode::from(u8::from(!is_success)),
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all tests passed.
fn build_and_run(arguments: &Arguments) -> Result<bool> {
    let workspace = Workspace::read()?;
    let selection = arguments.changes.as_deref().map(|file| read_changes(file, &workspace)).transpose()?;
    if let (Some(selection), Some(file)) = (&selection, &arguments.needs) {
        print!("{}", Explanation { selection, packages: &workspace.packages });
        let needs = selection.needs().join(" ");
        std::fs::write(file, needs).with_context(|| format!("write {}", file.display()))?;
        return Ok(true);
    }
    let programs = build(arguments, selection.as_ref(), &workspace)?;
    if arguments.no_run {
        return Ok(true);
    }
    let tests = list(arguments, selection.as_ref(), programs)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let report = runtime.context("start the async runtime")?.block_on(async {
        // Dropping the future of the run kills the tests and stops shared clusters.
        tokio::select! {
            report = run(arguments, tests, &workspace) => report,
            signal = interrupted() => signal.and_then(|()| anyhow::bail!("interrupted")),
        }
    })?;
    print!("{report}");
    if let Some(file) = &arguments.skipped {
        attempt::append(file, &report.skipped())?;
    }
    Ok(report.is_success())
}

fn read_changes(file: &Path, workspace: &Workspace) -> Result<Selection> {
    let bytes = std::fs::read(file).with_context(|| format!("read {}", file.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let paths: Vec<&str> = text.split_terminator('\0').collect();
    anyhow::ensure!(!paths.is_empty(), "{} names no path", file.display());
    Ok(Selection::new(&workspace.packages, &paths))
}

fn build(
    arguments: &Arguments,
    selection: Option<&Selection>,
    workspace: &Workspace,
) -> Result<Vec<Program>> {
    let is_affected = |prefix: String| selection.is_none_or(|selection| selection.overlaps(&prefix));
    let mut packages = workspace.select(&arguments.crates)?;
    packages.retain(|package| is_affected(format!("{} ", package.name)));
    build::tests(&packages, |package, program| {
        arguments.allows(Kind::of(package, program, "")) && is_affected(format!("{package} {program}::"))
    })
}

fn list(arguments: &Arguments, selection: Option<&Selection>, programs: Vec<Program>) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for program in programs {
        tests.extend(program::tests(&Arc::new(program))?);
    }
    tests.retain(|test| arguments.selects(&test.full_name()));
    if let Some(selection) = selection {
        tests.retain(|test| selection.contains(&test.full_name()));
    }
    anyhow::ensure!(!tests.is_empty(), "no test has a name that contains one of {:?}", arguments.filters);
    Ok(tests)
}

async fn interrupted() -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

/// Environment variables for randomized tests. The seeds are always the same, so that results depend only on the code.
fn seeds(times: u32) -> Vec<(String, String)> {
    let mut all = vec![("PROPTEST_RNG_SEED", 1), ("DTKV_TEST_SEEDS", times)];
    // This variable overrides the number of cases that a test asks for, so only long runs set it.
    if times > 1 {
        all.push(("PROPTEST_CASES", times * PROPERTY_CASES));
    }
    all.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())).collect()
}

async fn run(arguments: &Arguments, mut tests: Vec<Test>, workspace: &Workspace) -> Result<Report> {
    // A long run starts this program several times, and needs the logs of all. `e2e/test` removes those of earlier runs.
    let logs = workspace.target.join(format!("tmp/test-logs/{}", std::process::id()));
    std::fs::create_dir_all(&logs).with_context(|| format!("create {}", logs.display()))?;
    let times = workspace.target.join("tmp/test-logs.times");
    durations::sort(&mut tests, &times);
    let mut environment = seeds(arguments.seeds);
    if !arguments.all {
        environment.push((SHARED_CLUSTER_ONLY.to_owned(), "1".to_owned()));
    }
    if arguments.long {
        environment.push((PLANT_MISTAKES.to_owned(), "1".to_owned()));
    }
    let dev_programs = workspace.target.join("debug");
    let programs = arguments.programs.clone().unwrap_or_else(|| dev_programs.clone());
    let setup = schedule::Setup { logs, programs, dev_programs, environment, seeds: arguments.seeds };
    let report = schedule::run(&tests, &setup).await?;
    durations::save(&report.runs, &times)?;
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_tests_run_only_on_request() {
        let selects = |line: &str| Arguments::parse_from(line.split(' ')).selects("cluster::long::six_nodes");
        assert!(!selects("run") && !selects("run six") && !selects("run --long other"));
        assert!(selects("run --long") && selects("run --long six") && selects("run long::six"));
    }

    #[test]
    fn property_tests_choose_their_number_of_cases_unless_the_run_is_long() {
        let cases = |times| seeds(times).into_iter().find(|(name, _)| name == "PROPTEST_CASES");
        assert_eq!(cases(1), None);
        assert_eq!(cases(10).expect("a number").1, "2560");
    }

    #[test]
    fn options_choose_the_kinds_of_tests() {
        let kinds = [Kind::Process, Kind::Store, Kind::Kubernetes];
        let allowed = |line: &str| kinds.map(|kind| Arguments::parse_from(line.split(' ')).allows(kind));
        assert_eq!(allowed("run --without-clusters"), [true, false, false]);
        assert_eq!(allowed("run"), [true, true, false]);
        assert_eq!(allowed("run --all --programs tested"), [true, true, true]);
    }
}
