//! `dtkv bench suite --neighbour`: what a quiet keyspace notices while another one floods the cluster.

use super::cluster::Cluster;
use super::program::Program;
use super::{measure_load, settings_for};
use crate::args::{BenchArgs, SuiteArgs};
use crate::commands::bench::report::{Run, micros, spread};
use crate::commands::bench::store::Store;
use crate::commands::bench::unoptimized;
use crate::context::Context;
use crate::output::{Report, count, table};
use crate::settings::Settings;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Error, Group, ListOptions, TxnOp};
use serde::Serialize;
use std::time::Duration;
use tokio::task::JoinSet;

const QUIET_LOAD: &str = "put --rate 200 -k 100";
const FLOODED: &str = "bench-flooded";
const SHARDS: u32 = 16;
const QUOTA_BYTES: u64 = 64 << 20;
/// Each has one call under way.
const CALLERS: u64 = 200;
const LARGE_KEYS: u64 = 16;
const LARGE_VALUE: &[u8] = &[1; 100_000];

#[derive(Clone, Copy)]
enum Flood {
    Nothing,
    Keys,
    LargePuts,
    LargeGets,
    Answers,
    Listings,
    Watches,
    Locks,
}

const FLOODS: [(&str, Flood); 8] = [
    ("nothing", Flood::Nothing),
    ("keys", Flood::Keys),
    ("large-puts", Flood::LargePuts),
    ("large-gets", Flood::LargeGets),
    ("answers", Flood::Answers),
    ("listings", Flood::Listings),
    ("watches", Flood::Watches),
    ("locks", Flood::Locks),
];

impl Flood {
    async fn call(self, store: &Group, number: u64) -> Result<(), Error> {
        let large = format!("large.{}", number % LARGE_KEYS);
        match self {
            Flood::Nothing => std::future::pending().await,
            Flood::Keys => store.put(format!("key.{number}"), "v").await.map(drop),
            Flood::LargePuts => store.put(large, LARGE_VALUE).await.map(drop),
            Flood::LargeGets => store.get(large).await.map(drop),
            Flood::Answers => {
                let remove = TxnOp::remove(format!("{large}.absent"));
                store.txn().then(TxnOp::get(large)).then(remove).commit().await.map(drop)
            }
            Flood::Listings => store.list("large", ListOptions::default()).await.map(drop),
            Flood::Watches => store.watch_events("key").start().begun().await.map(drop),
            Flood::Locks => {
                let lock = store.lock(format!("lock.{number}"))?;
                lock.try_lock(Duration::from_secs(1), Duration::ZERO).await.map(drop)
            }
        }
    }

    /// Like a client that misbehaves, it goes on after refusals.
    async fn run(self, store: Group, caller: u64) {
        for turn in 0..u64::MAX / CALLERS {
            let _ = self.call(&store, turn * CALLERS + caller).await;
            tokio::task::yield_now().await;
        }
    }
}

#[derive(Serialize)]
struct Results {
    node: Program,
    rounds: u32,
    floods: Vec<Row>,
}

/// The calls of the quiet keyspace.
#[derive(Serialize)]
struct Row {
    name: &'static str,
    failed: u64,
    p99_us: f64,
    /// To the p99 without a flood.
    ratio: f64,
}

impl Report for Results {
    fn text(&self) -> String {
        let row = |row: &Row| {
            [row.name.to_owned(), row.failed.to_string(), micros(row.p99_us), format!("{:.1}", row.ratio)]
        };
        let rows = table(&["FLOOD", "FAILED", "P99", "RATIO"], &[1, 2, 3], self.floods.iter().map(row));
        format!(
            "{QUIET_LOAD}, beside {CALLERS} callers; medians of {}\n\n{rows}",
            count(self.rounds as usize, "round")
        )
    }
}

pub async fn measure(settings: &Settings, args: &SuiteArgs, program: &Program) -> Result<Exit, CommandError> {
    let mut cluster = Cluster::start(program, 1, args.port).await?;
    let context = Context::connect(settings_for(&cluster, settings), false).await?;
    let nodes = cluster.process_id();
    unoptimized::check_program(&context, &program.path).await;
    let floods = tokio::select! {
        biased;
        error = cluster.ended() => return Err(error),
        rows = rows(&context, args, nodes) => rows?,
    };
    let exit = if floods.iter().any(|row| row.failed > 0) { Exit::Failed } else { Exit::Done };
    context.print(&Results { node: program.clone(), rounds: args.rounds, floods })?;
    Ok(exit)
}

async fn rows(context: &Context, args: &SuiteArgs, nodes: u32) -> Result<Vec<Row>, CommandError> {
    let flooded = NewKeyspace::new(FLOODED).partition_depth(2).shards(SHARDS).quota_bytes(QUOTA_BYTES);
    context.admin().keyspace_create(&flooded).await?;
    for number in 0..LARGE_KEYS {
        Flood::LargePuts.call(&context.client.keyspace(FLOODED), number).await?;
    }
    let quiet = Store::Keyspace(context.admin().keyspace_create(&NewKeyspace::new("bench-quiet")).await?.0);
    let load = BenchArgs::read(QUIET_LOAD).map_err(|error| CommandError::failed(error.to_string()))?;
    let load = BenchArgs { duration: args.duration, warm_up: args.warm_up, quiet: true, ..load };
    let mut runs = FLOODS.map(|_| Vec::new());
    for round in 1..=args.rounds {
        for ((name, flood), runs) in FLOODS.into_iter().zip(&mut runs) {
            if !args.quiet {
                eprintln!("round {round}  {name}");
            }
            let store = context.alone().await?.client.keyspace(FLOODED);
            let mut callers: JoinSet<()> =
                (0..CALLERS).map(|caller| flood.run(store.clone(), caller)).collect();
            runs.push(measure_load(context, &quiet, &load, nodes).await?);
            callers.shutdown().await;
        }
    }
    let p99_of = |run: &Run| run.latency.as_ref().map_or(f64::INFINITY, |latency| latency.p99_us);
    let p99 = |runs: &[Run]| spread(runs.iter().map(p99_of).collect()).median;
    let row = |((name, _), own): ((&'static str, Flood), &Vec<Run>)| Row {
        name,
        failed: own.iter().map(|run| run.failed).sum(),
        p99_us: p99(own),
        ratio: p99(own) / p99(&runs[0]),
    };
    Ok(FLOODS.into_iter().zip(&runs).map(row).collect())
}
