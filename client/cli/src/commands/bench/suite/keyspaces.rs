//! `dtkv bench suite --keyspaces`: what a keyspace costs, compared with a numbered group of the same cluster.

use super::cluster::Cluster;
use super::program::Program;
use super::report::name;
use super::{fill, loads, measure_load, settings_for};
use crate::args::{BenchArgs, Load, SuiteArgs};
use crate::commands::bench::nodes::Nodes;
use crate::commands::bench::report::spread;
use crate::commands::bench::store::Store;
use crate::commands::bench::{DIRECTORY, unoptimized};
use crate::context::Context;
use crate::output::{Report, count, table};
use crate::settings::Settings;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::ListOptions;
use dtkv_client::admin::NewKeyspace;
use serde::Serialize;
use std::time::Instant;

const SHARDS: u32 = 16;
const LISTED_VALUE_BYTES: u32 = 16;
/// The names of the listings, with their limits.
const PAGES: [(&str, u32); 3] = [("list-100", 100), ("list-1000", 1000), ("list-full-page", 0)];

#[derive(Serialize)]
struct Comparison {
    node: Program,
    rounds: u32,
    listed_keys: u32,
    loads: Vec<Row>,
}

/// The medians of one load.
#[derive(Serialize)]
struct Row {
    name: String,
    shards: u32,
    unit: &'static str,
    keyspace: f64,
    group: f64,
    ratio: f64,
}

impl Row {
    /// `figures` has the results of the keyspace, and then those of the group. All pairs in this file have that order.
    fn new(name: String, shards: u32, unit: &'static str, figures: [Vec<f64>; 2]) -> Row {
        let [keyspace, group] = figures.map(|figures| spread(figures).median.round());
        Row { name, shards, unit, keyspace, group, ratio: (1000.0 * keyspace / group).round() / 1000.0 }
    }
}

impl Report for Comparison {
    fn text(&self) -> String {
        let row = |Row { name, shards, unit, keyspace, group, ratio }: &Row| {
            [
                name.clone(),
                shards.to_string(),
                format!("{keyspace} {unit}"),
                format!("{group} {unit}"),
                format!("{ratio:.2}"),
            ]
        };
        format!(
            "medians of {}; listings read the first page of {}\n\n{}",
            count(self.rounds as usize, "round"),
            count(self.listed_keys as usize, "key"),
            table(
                &["LOAD", "SHARDS", "KEYSPACE", "GROUP", "RATIO"],
                &[1, 2, 3, 4],
                self.loads.iter().map(row)
            )
        )
    }
}

pub async fn compare(settings: &Settings, args: &SuiteArgs, program: &Program) -> Result<Exit, CommandError> {
    let mut cluster = Cluster::start(program, 2, args.port).await?;
    let context = Context::connect(settings_for(&cluster, settings), false).await?;
    let nodes = &cluster.nodes();
    unoptimized::check_program(&context, &program.path).await;
    let measure = async {
        let mut loads = throughput(&context, args, nodes, 1).await?;
        loads.extend(listings(&context, args).await?);
        loads.extend(throughput(&context, args, nodes, SHARDS).await?);
        context.print(&Comparison {
            node: program.clone(),
            rounds: args.rounds,
            listed_keys: args.listed_keys,
            loads,
        })
    };
    tokio::select! {
        biased;
        error = cluster.ended() => Err(error),
        done = measure => done.map(|()| Exit::Done),
    }
}

async fn pair(context: &Context, keyspace: NewKeyspace, group: u32) -> Result<[Store; 2], CommandError> {
    let (keyspace, _) = context.admin().keyspace_create(&keyspace).await?;
    Ok([Store::Keyspace(Box::new(keyspace)), Store::Groups(vec![group])])
}

async fn throughput(
    context: &Context,
    args: &SuiteArgs,
    nodes: &Nodes,
    shards: u32,
) -> Result<Vec<Row>, CommandError> {
    let (keyspace, suffix) = match shards {
        1 => (NewKeyspace::new("bench-single"), String::new()),
        _ => {
            (NewKeyspace::new("bench-sharded").partition_depth(2).shards(shards), format!("-{shards}-shards"))
        }
    };
    let stores = pair(context, keyspace, 1).await?;
    let mut rows = Vec::new();
    for load in [Load::Put, Load::Get] {
        let bench = loads::arguments(load, args)?;
        let mut rates = [Vec::new(), Vec::new()];
        for step in loads::steps(args.rounds, 1, stores.len()) {
            let run = measure_load(context, &stores[step.program], &bench, nodes).await?;
            let what =
                format!("round {}  {:8}  {}", step.round, ["keyspace", "group"][step.program], name(load));
            if run.failed > 0 {
                return Err(CommandError::failed(format!(
                    "{what}: {} operations failed; try an idle machine",
                    run.failed
                )));
            }
            if !args.quiet {
                eprintln!("{what}  {:>9} ops/s", run.ops_per_second);
            }
            rates[step.program].push(run.ops_per_second);
        }
        rows.push(Row::new(name(load) + &suffix, shards, "ops/s", rates));
    }
    Ok(rows)
}

async fn listings(context: &Context, args: &SuiteArgs) -> Result<Vec<Row>, CommandError> {
    let stores = pair(context, NewKeyspace::new("bench-listed").partition_depth(2).shards(SHARDS), 2).await?;
    let bench = loads::arguments(Load::Get, args)?;
    let bench =
        BenchArgs { keys: args.listed_keys, value_bytes: LISTED_VALUE_BYTES, quiet: args.quiet, ..bench };
    for store in &stores {
        fill(context, store, &bench).await?;
    }
    let groups: Vec<_> = stores.iter().flat_map(|store| store.open(&context.client)).collect();
    let mut rows = Vec::new();
    for (name, limit) in PAGES {
        let warm = Instant::now() + args.warm_up;
        let mut times = [Vec::new(), Vec::new()];
        while times[0].is_empty() || warm.elapsed() < args.duration * args.rounds {
            for (group, times) in groups.iter().zip(&mut times) {
                let begun = Instant::now();
                group.list(DIRECTORY, ListOptions { limit, ..ListOptions::default() }).await?;
                if begun >= warm {
                    times.push(begun.elapsed().as_secs_f64() * 1e6);
                }
            }
        }
        rows.push(Row::new(name.into(), SHARDS, "us", times));
    }
    Ok(rows)
}
