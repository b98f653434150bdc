//! After a rolling restart, watches return to the nodes that had them before.

use super::recording::{Writer, all_events, end};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::{PATIENCE, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

const GROUPS: u32 = 12;
/// Watches of the client that watches all groups, in each of them.
const WATCHES: usize = 20;
/// Clients with one watch.
const CLIENTS: usize = 24;
/// Clients avoid a node for 45 s after its failure, look for a better one every 10 to 20 s, and then move gradually. So the
/// test waits for about a minute.
const RETURN_MAX: Duration = Duration::from_secs(180);
/// On a busy machine, a few watches begin on another node than the one to which they return.
const STRAYS_MAX: usize = 3;

async fn watches(cluster: &Cluster) -> Result<Vec<usize>> {
    let mut counts = Vec::new();
    for node in cluster.node_ids() {
        counts.push(cluster.metric(node, "dtkv_watch_watches ").await? as usize);
    }
    Ok(counts)
}

fn are_alike(counts: &[usize], others: &[usize]) -> bool {
    counts.iter().zip(others).all(|(count, other)| count.abs_diff(*other) <= STRAYS_MAX)
}

/// A watch avoids a replica that is not ready, and would then begin on another node than the one to which it returns.
async fn wait_for_replicas(cluster: &Cluster, group: u32, index: u64) -> Result<()> {
    for node in cluster.node_ids() {
        wait_until(&format!("n{node} to serve g{group}"), PATIENCE, async || {
            let status = cluster.status(node, group).await?;
            Ok(status.ready && status.applied_index >= index)
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_return_after_a_rolling_restart_without_a_lost_or_repeated_event() -> Result<()> {
    let mut cluster =
        Cluster::start("watch-return", "the test restarts every node", ClusterOptions::new(3, GROUPS))
            .await?;
    let one = cluster.new_client().await?;
    let mut many = Vec::new();
    for group in cluster.groups() {
        let made = cluster.client().group(group).mkdir("w").await?;
        wait_for_replicas(&cluster, group, made.index).await?;
        many.extend((0..WATCHES).map(|key| one.group(group).watch(format!("w.other{key}"))));
    }
    let mut seen = Vec::new();
    for _ in 0..CLIENTS {
        let mut events = cluster.new_client().await?.group(1).watch_events("w").start();
        let from = events.begun().await?;
        seen.push(tokio::spawn(all_events(events, from)));
    }
    let total = GROUPS as usize * WATCHES + CLIENTS;
    let before = wait_until("all watches to be registered", PATIENCE, async || {
        let counts = watches(&cluster).await?;
        Ok(if counts.iter().sum::<usize>() == total { Ok(counts) } else { Err(counts) })
    })
    .await?;
    let writer = Writer::start(cluster.client().group(1), "w", 5);
    for node in cluster.node_ids() {
        cluster.node_mut(node).terminate(Duration::from_secs(15)).await?;
        writer.progress(50).await?;
        cluster.restart(node).await?;
        cluster.wait_ready().await?;
    }
    let after = watches(&cluster).await?;
    ensure!(!are_alike(&after, &before), "the restart moved nothing");
    wait_until("all watches to return", RETURN_MAX, async || {
        let counts = watches(&cluster).await?;
        Ok(if are_alike(&counts, &before) { Ok(()) } else { Err((before.clone(), counts)) })
    })
    .await?;
    writer.progress(50).await?;
    let mut log = writer.stop().await?;
    let below = end(&cluster.client().group(1), "w.k0", &mut log).await?;
    for events in seen {
        let seen = events.await??;
        seen.verify(&log, below)?;
        ensure!(seen.gaps.is_empty(), "history was there all the time, but: {:?}", seen.gaps);
    }
    println!("watches on each node: {before:?}, after the restart {after:?}, then as before");
    drop(many);
    cluster.finish()
}
