//! `dtkv bench suite --neighbour`: what a quiet keyspace notices while another one floods the cluster.

use super::cluster::Cluster;
use super::program::Program;
use super::{measure_load, settings_for};
use crate::args::{BenchArgs, Flood, SuiteArgs};
use crate::commands::bench::flood::{Counts, Target};
use crate::commands::bench::nodes::Nodes;
use crate::commands::bench::report::{Run, micros, spread};
use crate::commands::bench::store::Store;
use crate::commands::bench::unoptimized;
use crate::context::Context;
use crate::output::{self, Report, count, table};
use crate::settings::Settings;
use clap::ValueEnum;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::NewKeyspace;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::oneshot;

const QUIET_LOAD: &str = "put --rate 200 -k 100";
const FLOODED: &str = "bench-flooded";
const SHARDS: u32 = 16;
const QUOTA_BYTES: u64 = 64 << 20;
const CALLERS: u32 = 200;

#[derive(Serialize)]
struct Results {
    node: Program,
    rounds: u32,
    floods: Vec<Row>,
}

/// The calls of the quiet keyspace.
#[derive(Serialize)]
struct Row {
    name: String,
    /// The answered calls of the flood.
    flood_per_second: f64,
    failed: u64,
    p99_us: f64,
    /// To the p99 without a flood.
    ratio: f64,
}

impl Report for Results {
    fn text(&self) -> String {
        let row = |row: &Row| {
            [
                row.name.clone(),
                format!("{:.0}", row.flood_per_second),
                row.failed.to_string(),
                micros(row.p99_us),
                format!("{:.1}", row.ratio),
            ]
        };
        let rows = table(
            &["FLOOD", "ITS CALLS/S", "FAILED", "P99", "RATIO"],
            &[1, 2, 3, 4],
            self.floods.iter().map(row),
        );
        format!(
            "{QUIET_LOAD}, beside {CALLERS} callers; medians of {}\n\n{rows}",
            count(self.rounds as usize, "round")
        )
    }
}

pub async fn measure(settings: &Settings, args: &SuiteArgs, program: &Program) -> Result<Exit, CommandError> {
    let floods = rows(settings, args, program).await?;
    let exit = if floods.iter().any(|row| row.failed > 0) { Exit::Failed } else { Exit::Done };
    output::print(&Results { node: program.clone(), rounds: args.rounds, floods }, settings.layout)?;
    Ok(exit)
}

async fn rows(settings: &Settings, args: &SuiteArgs, program: &Program) -> Result<Vec<Row>, CommandError> {
    let mut floods =
        Vec::from_iter([None].into_iter().chain(Flood::value_variants().iter().copied().map(Some)));
    floods.retain(|flood| flood.is_none_or(|flood| args.floods.is_empty() || args.floods.contains(&flood)));
    let mut results = Vec::from_iter(floods.iter().map(|_| (Vec::new(), Vec::new())));
    for round in 1..=args.rounds {
        for (flood, (runs, rates)) in floods.iter().zip(&mut results) {
            if !args.quiet {
                eprintln!("round {round}  {}", name(*flood));
            }
            // A new one each time, so that no flood leaves work or a lowered pace for the next.
            let mut cluster = Cluster::start(program, 1, args.port).await?;
            let context = Context::connect(settings_for(&cluster, settings), false).await?;
            if round == 1 && flood.is_none() {
                unoptimized::check_program(&context, &program.path).await;
            }
            let nodes = cluster.nodes();
            let measure = measure_quiet(*flood, &context, args, &nodes);
            let (run, rate) = tokio::select! {
                biased;
                error = cluster.ended() => return Err(error),
                measured = measure => measured?,
            };
            runs.push(run);
            rates.push(rate);
        }
    }
    let p99_of = |run: &Run| run.latency.as_ref().map_or(f64::INFINITY, |latency| latency.p99_us);
    let p99 = |runs: &[Run]| spread(runs.iter().map(p99_of).collect()).median;
    let usual_us = p99(&results[0].0);
    let row = |(flood, (runs, rates)): (_, (Vec<Run>, _))| Row {
        name: name(flood),
        flood_per_second: spread(rates).median,
        failed: runs.iter().map(|run| run.failed).sum(),
        p99_us: p99(&runs),
        ratio: p99(&runs) / usual_us,
    };
    Ok(floods.into_iter().zip(results).map(row).collect())
}

fn name(flood: Option<Flood>) -> String {
    let value = flood.and_then(|flood| flood.to_possible_value());
    value.map_or("nothing".to_owned(), |value| value.get_name().to_owned())
}

/// Also returns the rate of the flood after the warm-up.
async fn measure_quiet(
    flood: Option<Flood>,
    context: &Context,
    args: &SuiteArgs,
    nodes: &Nodes,
) -> Result<(Run, f64), CommandError> {
    let quiet =
        Store::Keyspace(Box::new(context.admin().keyspace_create(&NewKeyspace::new("bench-quiet")).await?.0));
    let load = BenchArgs::read(QUIET_LOAD).map_err(|error| CommandError::failed(error.to_string()))?;
    let load = BenchArgs { duration: args.duration, warm_up: args.warm_up, quiet: true, ..load };
    let measure = measure_load(context, &quiet, &load, nodes);
    match flood {
        Some(flood) => beside(flood, context, args, measure).await,
        None => Ok((measure.await?, 0.0)),
    }
}

async fn beside(
    flood: Flood,
    context: &Context,
    args: &SuiteArgs,
    measure: impl Future<Output = Result<Run, CommandError>>,
) -> Result<(Run, f64), CommandError> {
    let flooded = NewKeyspace::new(FLOODED).partition_depth(2).shards(SHARDS).quota_bytes(QUOTA_BYTES);
    context.admin().keyspace_create(&flooded).await?;
    let settings = Settings { keyspace: Some(FLOODED.to_owned()), ..context.settings.clone() };
    let ((mut running, stop), (begin, begun)) = (oneshot::channel::<()>(), oneshot::channel());
    // On a runtime of its own, so that the measured calls do not wait behind its tasks.
    let flooding = tokio::task::spawn_blocking(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let context = Context::connect(settings, false).await?;
            let (target, counts) = (Target::prepare(&context).await?, Arc::new(Counts::default()));
            let _ = begin.send(counts.clone());
            tokio::select! {
                () = target.flood(flood, CALLERS, &counts) => {}
                () = running.closed() => {}
            }
            Ok::<_, CommandError>(())
        })
    });
    // If the flood has not begun, its error follows below.
    let counts = begun.await.unwrap_or_default();
    let rate = async {
        tokio::time::sleep(args.warm_up).await;
        counts.answered.store(0, Relaxed);
        tokio::time::sleep(args.duration).await;
        counts.answered.load(Relaxed) as f64 / args.duration.as_secs_f64()
    };
    let (run, rate) = tokio::join!(measure, rate);
    drop(stop);
    flooding.await.map_err(|error| CommandError::failed(error.to_string()))??;
    Ok((run?, rate))
}
