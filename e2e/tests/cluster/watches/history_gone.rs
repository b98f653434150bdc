//! Watchers that reconnect too late: the history is no longer available, so they report a gap and continue with the
//! current state.

use super::recording::{Writer, all_events, all_states, end, serving};
use anyhow::{Context, Result, ensure};
use dtkv_client::Change;
use dtkv_e2e::checker::events::verify_states;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

/// The size of the event history: enough for a few dozen events.
const HISTORY: &str = "\"4KiB\"";
/// More changes than a client buffers.
const UNTAKEN: usize = 3_000;
const VALUE_BYTES: usize = 1_000;

async fn cluster(name: &str) -> Result<Cluster> {
    let options = ClusterOptions::keyspace(3, 1)
        .with("watch.history_group_bytes_max", HISTORY)
        .with("watch.progress_interval_ms", 500);
    Cluster::start(name, "it keeps a short history", options).await
}

/// Number of watches that ended because their history was no longer available, on all nodes.
async fn compacted(cluster: &Cluster) -> Result<f64> {
    let mut all = 0.0;
    for node in cluster.node_ids() {
        all += cluster.metric(node, "dtkv_watch_compacted_total").await?;
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_whose_node_was_paused_for_too_long_learn_that_events_are_missing() -> Result<()> {
    let mut cluster = cluster("watch-history-node").await?;
    let group = cluster.store();
    let from = group.mkdir("w").await?.index + 1;
    let watching = cluster.store_of(&cluster.new_client().await?);
    let mut events = watching.watch_events("w").from(from).start();
    events.begun().await?;
    let states = tokio::spawn(all_states(watching.watch("w.k0")));
    let events = tokio::spawn(all_events(events, from));
    let writer = Writer::start(cluster.store_of(&cluster.new_client().await?), "w", 5);
    writer.progress(50).await?;
    let server = serving(&cluster).await?;
    cluster.node_mut(server).pause()?;
    // Clients switch to another node after a second of silence. By then, the old history has been dropped.
    writer.progress(500).await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    writer.progress(500).await?;
    let mut log = writer.stop().await?;
    let below = end(&group, "w.k0", &mut log).await?;
    let seen = events.await??;
    seen.verify(&log, below)?;
    verify_states("w.k0", &states.await??, &log)?;
    // Resume the node only now, because watchers must detect the gap without it.
    cluster.node_mut(server).resume()?;
    ensure!(!seen.gaps.is_empty() && compacted(&cluster).await? > 0.0, "nothing was missing");
    println!("{} events, missing between {:?}", seen.events.len(), seen.gaps);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_that_read_nothing_for_too_long_learn_that_events_are_missing() -> Result<()> {
    let cluster = cluster("watch-history-watcher").await?;
    let group = cluster.store().with_timeout(WAIT_TIMEOUT);
    let from = group.mkdir("w").await?.index + 1;
    let watching = cluster.store_of(&cluster.new_client().await?);
    let mut events = watching.watch_events("w").from(from).start();
    events.begun().await?;
    let mut states = watching.watch("w.k0");
    let mut log = dtkv_e2e::checker::events::Log::new();
    for number in 0..UNTAKEN {
        let key = format!("w.k{}", number % 5);
        let value = format!("{number:0VALUE_BYTES$}");
        let index = group.put(&key, &value).await?.index;
        log.entry(index).or_default().push((key, value));
    }
    // A new watch from the start learns immediately that the history is no longer available.
    let mut late = watching.watch_events("w").from(from).start();
    let first = tokio::time::timeout(WAIT_TIMEOUT, late.next()).await.context("a change in time")??;
    ensure!(matches!(&first, Change::Resynced(now) if now.nodes.len() == 6), "{first:?}");
    let state = tokio::time::timeout(WAIT_TIMEOUT, states.next()).await.context("a state in time")??;
    let last = log.iter().rev().find(|(_, entries)| entries.iter().any(|(key, _)| key == "w.k0"));
    ensure!(
        last.map(|(index, _)| *index) == Some(state.index),
        "a state of {} instead of the last",
        state.index
    );
    let events = tokio::spawn(all_events(events, from));
    let below = end(&group, "w.k0", &mut log).await?;
    let seen = events.await??;
    seen.verify(&log, below)?;
    ensure!(!seen.gaps.is_empty() && compacted(&cluster).await? > 0.0, "nothing was missing");
    println!("{} of {UNTAKEN} events, missing between {:?}", seen.events.len(), seen.gaps);
    cluster.finish()
}
