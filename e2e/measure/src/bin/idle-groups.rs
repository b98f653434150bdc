//! Measures the cost of idle groups or keyspaces: starts nodes with many of them, sends no requests, and prints the CPU
//! time and memory of each node.

use anyhow::{Context, Result};
use clap::Parser;
use clap::builder::ArgPredicate;
use dtkv_client::admin::NewKeyspace;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, NodeProcess};
use std::time::Duration;
use tokio::time::Instant;

/// Measure how much CPU time and memory idle groups or keyspaces take.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: u64,
    /// Number of groups, each with up to three replicas; with --keyspaces, the default is 1
    #[arg(long, default_value_t = 1_000, default_value_if("keyspaces", ArgPredicate::IsPresent, "1"))]
    groups: u32,
    /// Number of keyspaces, each with one shard; also measures how long one more takes
    #[arg(long)]
    keyspaces: Option<u32>,
    /// Seconds to wait before measuring, so that groups can be parked
    #[arg(long, default_value_t = 20)]
    settle: u64,
    /// Duration of the measurement in seconds
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Write one key to each group and keyspace first
    #[arg(long)]
    write: bool,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let base = baseline(arguments.nodes).await?;
    let began = Instant::now();
    let cluster = Cluster::start(
        "idle-groups",
        "its processes are measured",
        ClusterOptions::new(arguments.nodes, arguments.groups),
    )
    .await?;
    cluster.wait_ready().await?;
    println!(
        "{} groups on {} nodes ready in {:.1} s",
        arguments.groups,
        arguments.nodes,
        began.elapsed().as_secs_f64()
    );
    if arguments.write {
        for group in cluster.groups() {
            cluster.client().group(group).put("key", "value").await?;
        }
    }
    let admin = cluster.client().admin();
    for name in (0..arguments.keyspaces.unwrap_or(0)).map(|number| format!("idle-{number}")) {
        admin.keyspace_create(&NewKeyspace::new(&name)).await?;
        if arguments.write {
            cluster.client().keyspace(&name).put("key", "value").await?;
        }
    }
    tokio::time::sleep(Duration::from_secs(arguments.settle)).await;
    measure(&cluster, &arguments, &base).await?;
    if let Some(keyspaces) = arguments.keyspaces {
        let began = Instant::now();
        cluster.dtkv(&["keyspace", "create", "one-more"]).await?.success()?;
        println!("with {keyspaces} keyspaces, dtkv keyspace create took {} ms", began.elapsed().as_millis());
    }
    cluster.finish()
}

/// Memory of nodes with a single group. The first group allocates 27 MiB of tables that all groups share.
async fn baseline(nodes: u64) -> Result<Vec<u64>> {
    let cluster = Cluster::start("one-group", "it is the baseline", ClusterOptions::new(nodes, 1)).await?;
    cluster.wait_ready().await?;
    let base = memory(&cluster)?;
    cluster.finish()?;
    Ok(base)
}

async fn measure(cluster: &Cluster, arguments: &Arguments, base: &[u64]) -> Result<()> {
    let before = cpu(cluster)?;
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(arguments.seconds)).await;
    let elapsed_ms = began.elapsed().as_millis() as f64;
    let after = cpu(cluster)?;
    let resident = memory(cluster)?;
    println!("node   CPU of one core   resident   with one group   per replica");
    let mut total = 0.0;
    for (at, node) in cluster.node_ids().into_iter().enumerate() {
        let percent = (after[at] - before[at]) as f64 * 100.0 / elapsed_ms;
        let replicas = cluster.admin(node).identity().await?.groups;
        let each =
            resident[at].saturating_sub(base[at]) / u64::from(replicas.saturating_sub(1).max(1)) / 1024;
        let mib = |bytes: u64| bytes >> 20;
        println!(
            "n{node:<5} {percent:>13.2} % {:>6} MiB {:>12} MiB {each:>7} KiB",
            mib(resident[at]),
            mib(base[at])
        );
        total += percent;
    }
    println!("total of all nodes: {total:.2} % of one core over {} s", arguments.seconds);
    Ok(())
}

fn each<T>(cluster: &Cluster, ask: impl Fn(&NodeProcess) -> Result<T>) -> Result<Vec<T>> {
    cluster.node_ids().into_iter().map(|id| ask(cluster.node(id)).with_context(|| format!("n{id}"))).collect()
}

fn cpu(cluster: &Cluster) -> Result<Vec<u64>> {
    each(cluster, NodeProcess::cpu_ms)
}

fn memory(cluster: &Cluster) -> Result<Vec<u64>> {
    each(cluster, NodeProcess::resident_bytes)
}
