//! Measures what a history costs: the rate of puts with and without one, and with 1,000,000 changes, the time of reads and
//! how long each large step delays other writes.

use anyhow::{Context, Result};
use clap::Parser;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::history::{HistoryOptions, Moment, REMOVED_NODES_MAX};
use dtkv_client::plan::{CopyOptions, WRITES_MAX};
use dtkv_client::v1::HistoryLimits;
use dtkv_client::{Group, RemoveOptions};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::cell::Cell;
use std::time::Duration;
use tokio::time::Instant;

const DAY_MS: u64 = 86_400_000;
const KEYS: usize = 10_000;
const CHANGES: usize = 1_000_000;
const READS: usize = 50;

/// Measure what the history of a keyspace costs.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: u64,
    /// Number of rounds for each figure
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Size of the values of puts, in bytes
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let options = ClusterOptions::new(arguments.nodes, 1).in_plaintext();
    let cluster = Cluster::start("history-cost", "it is measured", options).await?;
    compare_puts(&cluster, &arguments).await?;

    let store = create(&cluster, "long", Some(256 << 20)).await?;
    let first = fill(&store, "app", KEYS).await?;
    for _ in 1..CHANGES / KEYS {
        fill(&store, "app", KEYS).await?;
    }
    measure_reads(&store, first).await?;
    for round in 0..arguments.rounds {
        measure_steps(&store, round).await?;
    }
    let admin = cluster.client().admin();
    beside_writes(&store, "turning it off", admin.keyspace_set_history("long", HistoryLimits::default()))
        .await?;
    cluster.finish()
}

async fn create(cluster: &Cluster, name: &str, history_bytes: Option<u64>) -> Result<Group> {
    let new = match history_bytes {
        Some(size_bytes) => NewKeyspace::new(name).history(HistoryLimits { age_ms: DAY_MS, size_bytes }),
        None => NewKeyspace::new(name),
    };
    cluster.client().admin().keyspace_create(&new).await?;
    Ok(cluster.client().keyspace(name).with_timeout(Duration::from_secs(60)))
}

async fn compare_puts(cluster: &Cluster, arguments: &Arguments) -> Result<()> {
    create(cluster, "without", None).await?;
    create(cluster, "with", Some(0)).await?;
    let size = arguments.value_bytes.to_string();
    let mut ratios = Vec::new();
    for round in 0..arguments.rounds {
        let mut rates = [0.0; 2];
        for variant in [round % 2, 1 - round % 2] {
            let name = ["without", "with"][variant];
            let bench =
                ["--keyspace", name, "bench", "put", "-s", &size, "-w", "2s", "-d", "3s", "-q", "-o", "json"];
            let report: serde_json::Value = serde_json::from_str(&cluster.dtkv(&bench).await?.success()?)?;
            rates[variant] = report["ops_per_second"]["median"].as_f64().context("no rate")?;
        }
        println!("puts a second: {:.0} without a history, {:.0} with one", rates[0], rates[1]);
        ratios.push(rates[1] / rates[0]);
    }
    println!("with ÷ without: {:.2}", median(ratios));
    Ok(())
}

/// Writes `count` keys in a directory, and returns the index of the last batch.
async fn fill(store: &Group, dir: &str, count: usize) -> Result<u64> {
    let mut index = store.mkdir(dir).await?.index;
    for keys in Vec::from_iter((0..count).map(|number| format!("{dir}.key{number}"))).chunks(1_000) {
        index = store.batch_put(keys.iter().map(|key| (key, [7; 64]))).await?.index;
    }
    Ok(index)
}

async fn measure_reads(store: &Group, first: u64) -> Result<()> {
    store.put("quiet", "1").await?;
    let oldest = Moment::Index(first);
    time("get", || store.get("quiet")).await?;
    time("history of a key with 100 changes", || store.history("app.key7", HistoryOptions::default()))
        .await?;
    time("history of a key with 1 change", || store.history("quiet", HistoryOptions::default())).await?;
    time("get at the oldest moment", || store.get_at("quiet", oldest)).await?;
    let below = HistoryOptions::default().recursive(true);
    time("history of a quiet directory", || store.history("other", below.clone())).await
}

async fn time<T, F>(what: &str, read: impl Fn() -> F) -> Result<()>
where
    F: Future<Output = Result<T, dtkv_client::Error>>,
{
    let mut times_ms = Vec::new();
    for _ in 0..READS {
        let began = Instant::now();
        read().await?;
        times_ms.push(began.elapsed().as_secs_f64() * 1e3);
    }
    let longest = times_ms.iter().copied().fold(0.0, f64::max);
    println!("{what}: {:.1} ms, at most {longest:.1} ms", median(times_ms));
    Ok(())
}

async fn measure_steps(store: &Group, round: usize) -> Result<()> {
    let recursive = RemoveOptions { recursive: true, ..RemoveOptions::default() };
    beside_writes(store, "nothing", async { Ok(()) }).await?;
    let below = HistoryOptions::default().recursive(true);
    beside_writes(store, "the history of a directory", store.history("other", below)).await?;
    beside_writes(store, "forgetting a key", store.forget_history(format!("app.key{round}"), false)).await?;
    for count in [REMOVED_NODES_MAX, 10 * REMOVED_NODES_MAX] {
        fill(store, "removed", count).await?;
        beside_writes(
            store,
            &format!("removing {count} keys"),
            store.remove_unrecoverable("removed", recursive),
        )
        .await?;
    }
    for count in [WRITES_MAX / 10, WRITES_MAX] {
        fill(store, "from", count - 1).await?;
        let plan =
            store.plan_copy(&CopyOptions::new("from", format!("to{round}-{count}")).moving(true)).await?;
        // On another thread, so that its encoding does not count as a delay.
        let mover = store.clone();
        let runtime = tokio::runtime::Handle::current();
        let moved =
            async { Ok(tokio::task::spawn_blocking(move || runtime.block_on(mover.apply(&plan))).await) };
        beside_writes(store, &format!("moving {count} keys"), moved).await???;
    }
    Ok(())
}

/// Puts a key of the same shard again and again during a step and shortly after it, and prints the longest wait.
async fn beside_writes<T>(
    store: &Group,
    what: &str,
    step: impl Future<Output = Result<T, dtkv_client::Error>>,
) -> Result<T> {
    // Checkpoints of earlier writes must not count.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let until = Cell::new(None);
    let step = async {
        let result = step.await;
        until.set(Some(Instant::now() + Duration::from_millis(200)));
        result
    };
    let writes = async {
        let mut longest = Duration::ZERO;
        while until.get().is_none_or(|until| Instant::now() < until) {
            let began = Instant::now();
            store.put("probe", "v").await?;
            longest = longest.max(began.elapsed());
        }
        anyhow::Ok(longest)
    };
    let (result, longest) = tokio::join!(step, writes);
    println!("longest put beside {what}: {:.1} ms", longest?.as_secs_f64() * 1e3);
    Ok(result?)
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}
