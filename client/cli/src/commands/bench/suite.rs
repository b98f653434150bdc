//! `dtkv bench suite`: measures a set of loads on clusters that it starts, for one or two versions of
//! `dtkv-node`.

mod cluster;
mod keyspaces;
mod loads;
mod neighbour;
mod program;
mod report;

use super::nodes::Nodes;
use super::report::{Run, micros};
use super::store::Store;
use super::unoptimized;
use crate::args::{BenchArgs, Load, SuiteArgs};
use crate::context::Context;
use crate::output::{self, age, count};
use crate::settings::{Credentials, Settings};
use cluster::Cluster;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use loads::{Stage, Step};
use program::Program;
use report::{Measured, SuiteReport, name};
use std::io::IsTerminal;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The names of the programs in options and messages.
const PROGRAMS: [&str; 2] = ["node", "against"];
/// The upper limit of the request timeout. It is long, so that an overloaded node shows as high latency instead of
/// failures. It stays below `load::DRAIN_TIMEOUT`, so that every request ends before a run stops waiting for answers.
const TIMEOUT_MAX: Duration = Duration::from_secs(20);
/// The group that single-group loads use.
const GROUP: u32 = 1;

pub async fn run(settings: &Settings, args: &SuiteArgs) -> Result<Exit, CommandError> {
    let mut programs = vec![Program::find(args.node.as_deref()).await?];
    unoptimized::check_self();
    if args.keyspaces || args.neighbour {
        return tokio::select! {
            biased;
            error = interrupted() => Err(error),
            done = keyspaces::compare(settings, args, &programs[0]), if args.keyspaces => done,
            done = neighbour::measure(settings, args, &programs[0]), if args.neighbour => done,
        };
    }
    if let Some(against) = &args.against {
        programs.push(Program::find(Some(against)).await?);
    }
    let stages = loads::stages(&args.only);
    let mut measured = Vec::new();
    let done = tokio::select! {
        biased;
        error = interrupted() => Err(error),
        done = measure_all(settings, args, &programs, &stages, &mut measured) => done,
    };
    if measured.is_empty() {
        return done.map(|()| Exit::Done);
    }
    // Minutes of measurements are worth showing even if the last one failed.
    let report = SuiteReport::new(&programs, &stages, &measured, args);
    output::print(&report, settings.layout)?;
    done?;
    Ok(if report.has_failed_load() { Exit::Failed } else { Exit::Done })
}

/// Waits for SIGINT, SIGTERM or SIGHUP. Without a handler, these signals would leave the nodes and their data behind.
async fn interrupted() -> CommandError {
    let caught = async |kind: SignalKind| match signal(kind) {
        Ok(mut signals) => signals.recv().await.map_or(0, |()| kind.as_raw_value()),
        Err(_) => std::future::pending().await,
    };
    let hang_up = async {
        // Under nohup, stdin is not a terminal, and SIGHUP must stay ignored.
        if std::io::stdin().is_terminal() {
            caught(SignalKind::hangup()).await
        } else {
            std::future::pending().await
        }
    };
    let number = tokio::select! {
        number = caught(SignalKind::interrupt()) => number,
        number = caught(SignalKind::terminate()) => number,
        number = hang_up => number,
    };
    let exit = Exit::Program(u8::try_from(128 + number).unwrap_or(u8::MAX));
    CommandError { exit, message: "interrupted; the nodes and their data were removed".into() }
}

async fn measure_all(
    settings: &Settings,
    args: &SuiteArgs,
    programs: &[Program],
    stages: &[Stage],
    measured: &mut Vec<Measured>,
) -> Result<(), CommandError> {
    let steps = loads::steps(args.rounds, stages.len(), programs.len());
    let progress = Progress { args, stages, steps: &steps };
    progress.begin(programs.len());
    for (number, step) in steps.iter().enumerate() {
        progress.announce_start(number);
        let add = |load, run| {
            progress.measured(step, load, &run);
            measured.push(Measured { load, program: step.program, run });
        };
        let is_first = step.round == 1 && step.stage == 0;
        let done =
            measure_stage(settings, args, &programs[step.program], &stages[step.stage], is_first, add).await;
        done.map_err(|error| error.at(PROGRAMS[step.program]))?;
    }
    Ok(())
}

/// Measures the loads of a stage on a new cluster. `is_first` says whether it is the first one of this program.
async fn measure_stage(
    settings: &Settings,
    args: &SuiteArgs,
    program: &Program,
    stage: &Stage,
    is_first: bool,
    mut add: impl FnMut(Load, Run),
) -> Result<(), CommandError> {
    let mut cluster = Cluster::start(program, stage.groups, args.port).await?;
    let nodes = cluster.nodes();
    let settings = settings_for(&cluster, settings);
    let measure = async {
        let context = Context::connect(settings, false).await?;
        if is_first {
            unoptimized::check_program(&context, &program.path).await;
        }
        for (position, &load) in stage.loads.iter().enumerate() {
            let bench = loads::arguments(load, args)?;
            let store = Store::chosen(&context, &bench).await?;
            if stage.is_filled && position == 0 {
                fill(&context, &store, &bench).await.map_err(|error| error.at(name(load)))?;
            }
            if bench.rate.is_some() && load != Load::AfterImport && !nodes.wait_for_quiet_disk().await {
                eprintln!(
                    "warning: the nodes are still writing, so the latencies of {} include that",
                    name(load)
                );
            }
            add(
                load,
                measure_load(&context, &store, &bench, &nodes).await.map_err(|error| error.at(name(load)))?,
            );
        }
        Ok(())
    };
    tokio::select! {
        biased;
        error = cluster.ended() => Err(error),
        done = measure => done,
    }
}

fn settings_for(cluster: &Cluster, settings: &Settings) -> Settings {
    Settings {
        endpoints: cluster.endpoints(),
        address_map: Vec::new(),
        credentials: Credentials::None,
        keyspace: None,
        group: Some(GROUP),
        timeout: settings.change_timeout.min(TIMEOUT_MAX),
        owner: None,
        ..settings.clone()
    }
}

/// Writes all keys of a load.
async fn fill(context: &Context, store: &Store, args: &BenchArgs) -> Result<(), CommandError> {
    // `prepare` writes the keys only for loads that read them, so pretend that this one does.
    let args = BenchArgs { mix: Some(100), ..args.clone() };
    super::prepare(&store.open(&context.client), &store.work(&args), &args).await
}

async fn measure_load(
    context: &Context,
    store: &Store,
    args: &BenchArgs,
    nodes: &Nodes,
) -> Result<Run, CommandError> {
    let runs = super::measure(context, args, store, Some(nodes)).await?;
    runs.into_iter().next().ok_or_else(|| CommandError::failed("nothing was measured"))
}

/// Reports progress on standard error, unless `--quiet` is set.
struct Progress<'a> {
    args: &'a SuiteArgs,
    stages: &'a [Stage],
    steps: &'a [Step],
}

impl Progress<'_> {
    fn show(&self, line: &str) {
        if !self.args.quiet {
            eprintln!("{line}");
        }
    }

    /// Estimates how long this step and the remaining ones take.
    fn time_left(&self, step: usize) -> String {
        let times =
            self.steps[step..].iter().map(|step| loads::estimate(&self.stages[step.stage], self.args));
        age(times.sum::<Duration>().as_millis() as u64)
    }

    fn begin(&self, programs: usize) {
        let loads = self.stages.iter().map(|stage| stage.loads.len()).sum();
        self.show(&format!(
            "{}, {}, {}: this takes about {}",
            count(loads, "load"),
            count(programs, "program"),
            count(self.args.rounds as usize, "round"),
            self.time_left(0)
        ));
    }

    fn announce_start(&self, number: usize) {
        let step = &self.steps[number];
        let groups = count(self.stages[step.stage].groups as usize, "group");
        let round = step.round;
        let program = PROGRAMS[step.program];
        let left = self.time_left(number);
        self.show(&format!("round {round}  {program:7}  starts a cluster with {groups}; about {left} left"));
    }

    fn measured(&self, step: &Step, load: Load, run: &Run) {
        let p99 = run.latency.as_ref().map_or("-".into(), |latency| micros(latency.p99_us));
        let failed = if run.failed > 0 { format!("  {} failed", run.failed) } else { String::new() };
        let round = step.round;
        let program = PROGRAMS[step.program];
        let load = name(load);
        let rate = run.ops_per_second;
        self.show(&format!("round {round}  {program:7}  {load:12}  {rate:>9} ops/s  p99 {p99:>7}{failed}"));
    }
}
