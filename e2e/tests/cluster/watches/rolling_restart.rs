//! After a rolling restart, watches return to the nodes that had them before.

use super::recording::{Writer, all_events, end};
use anyhow::{Result, ensure};
use dtkv_client::{Group, StateWatch};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::{self, Instant, timeout};

const SHARDS: u32 = 12;
/// Watches of the client that watches all shards, in each of them.
const WATCHES: usize = 20;
/// Clients with one watch.
const CLIENTS: usize = 24;
/// Clients avoid a node for 45 s after its failure, look for a better one every 10 to 20 s, and then move gradually. The
/// limit is on their clock, which the test advances.
const RETURN_MAX: Duration = Duration::from_secs(180);
/// Well below the second after which a client leaves a node that has not confirmed a new watch.
const CLOCK_STEP: Duration = Duration::from_millis(200);
/// A long interval, because the nodes' clocks are not advanced. At the default, the clients would consider them silent.
const PROGRESS_INTERVAL_MS: u64 = 60_000;

/// The number of watches on each node.
async fn watches(cluster: &Cluster) -> Result<Vec<usize>> {
    let mut counts = Vec::new();
    for node in cluster.node_ids() {
        counts.push(cluster.metric(node, "dtkv_watch_watches ").await? as usize);
    }
    Ok(counts)
}

async fn wait_for_total(cluster: &Cluster, total: usize) -> Result<Vec<usize>> {
    wait_until(&format!("{total} watches"), WAIT_TIMEOUT, async || {
        let counts = watches(cluster).await?;
        Ok(if counts.iter().sum::<usize>() == total { Ok(counts) } else { Err(counts) })
    })
    .await
}

/// A watch avoids a replica that is not ready, and would then begin on another node than the one to which it returns.
async fn wait_for_replicas(cluster: &Cluster, group: u32, index: u64) -> Result<()> {
    for node in cluster.node_ids() {
        wait_until(&format!("n{node} to serve g{group}"), WAIT_TIMEOUT, async || {
            let status = cluster.status(node, group).await?;
            Ok(status.ready && status.applied_index >= index)
        })
        .await?;
    }
    Ok(())
}

/// Lets a new client begin `count` watches on the nodes that it prefers, and adds them to `counts`.
///
/// A client leaves a node that takes a second to confirm a watch, as happens on a busy machine. Its watches then begin on
/// another node than the one to which they return. Such a client has opened a stream to a node that has none of its
/// watches, and is replaced.
async fn begin_on_preferred_nodes<T>(
    cluster: &Cluster,
    counts: &mut Vec<usize>,
    count: usize,
    begin: impl AsyncFn(Group) -> Result<T>,
) -> Result<T> {
    let total: usize = counts.iter().sum();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let streams = Arc::new(AtomicUsize::new(0));
        let opened = streams.clone();
        let builder = cluster.builder().interceptor(move |path, _| {
            opened.fetch_add(usize::from(path == "/dtkv.v1.Kv/Watch"), Ordering::Relaxed);
        });
        let store = cluster.store_of(&builder.connect(cluster.endpoints()).await?);
        let begun = timeout(WAIT_TIMEOUT, begin(store)).await??;
        let now = wait_for_total(cluster, total + count).await?;
        let nodes = now.iter().zip(counts.iter()).filter(|(now, before)| now > before).count();
        let streams = streams.load(Ordering::Relaxed);
        if streams == nodes {
            *counts = now;
            return Ok(begun);
        }
        println!("a client has opened {streams} streams, and has watches on {nodes} nodes");
        ensure!(Instant::now() < deadline, "no client stays on the nodes that it prefers");
        drop(begun);
        *counts = wait_for_total(cluster, total).await?;
    }
}

async fn watch_all_shards(cluster: &Cluster, store: Group) -> Result<Vec<StateWatch>> {
    let mut watches = Vec::new();
    for target in cluster.groups().into_iter().map(|group| cluster.target(group)) {
        watches.extend((0..WATCHES).map(|key| store.watch(target.key(&format!("w.other{key}")))));
    }
    for watch in &mut watches {
        watch.next().await?;
    }
    Ok(watches)
}

/// Advances the clock of the clients until the nodes have these numbers of watches. Every node answers the test between two
/// steps, so the clock slows down with the machine.
async fn advance_until(cluster: &Cluster, wanted: &[usize]) -> Result<()> {
    let deadline = Instant::now() + RETURN_MAX;
    loop {
        let counts = watches(cluster).await?;
        if counts == wanted {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the nodes have {counts:?} watches, and had {wanted:?}");
        // The sockets are real, so the clock must run while the clients wait for them.
        time::pause();
        time::advance(CLOCK_STEP).await;
        time::resume();
        time::sleep(Duration::from_millis(10)).await;
    }
}

/// Tokio can advance the clock only of a runtime with one thread.
#[tokio::test]
async fn watches_return_after_a_rolling_restart_without_a_lost_or_repeated_event() -> Result<()> {
    let options =
        ClusterOptions::keyspace(3, SHARDS).with("watch.progress_interval_ms", PROGRESS_INTERVAL_MS);
    let mut cluster = Cluster::start("watch-return", "the test restarts every node", options).await?;
    for group in cluster.groups() {
        let made = cluster.store().mkdir(cluster.target(group).key("w")).await?;
        wait_for_replicas(&cluster, group, made.index).await?;
    }
    let directory = cluster.target(cluster.group()).key("w");
    let mut before = watches(&cluster).await?;
    let begin = async |store| watch_all_shards(&cluster, store).await;
    let many = begin_on_preferred_nodes(&cluster, &mut before, SHARDS as usize * WATCHES, begin).await?;
    let mut watchers = Vec::new();
    for _ in 0..CLIENTS {
        let begin = async |store: Group| {
            let mut events = store.watch_events(&directory).start();
            let from = events.begun().await?;
            Ok((events, from))
        };
        watchers.push(begin_on_preferred_nodes(&cluster, &mut before, 1, begin).await?);
    }
    let writer = Writer::start(cluster.store(), &directory, 5);
    let seen: Vec<_> =
        watchers.into_iter().map(|(events, from)| tokio::spawn(all_events(events, from))).collect();
    for node in cluster.node_ids() {
        cluster.node_mut(node).terminate(Duration::from_secs(15)).await?;
        writer.progress(50).await?;
        cluster.restart(node).await?;
        cluster.wait_ready().await?;
    }
    let after = wait_for_total(&cluster, before.iter().sum()).await?;
    ensure!(after != before, "the restart moved nothing");
    advance_until(&cluster, &before).await?;
    writer.progress(50).await?;
    let mut log = writer.stop().await?;
    let below = end(&cluster.store(), &format!("{directory}.k0"), &mut log).await?;
    for events in seen {
        let seen = events.await??;
        seen.verify(&log, below)?;
        ensure!(seen.gaps.is_empty(), "history was there all the time, but: {:?}", seen.gaps);
    }
    println!("watches on each node: {before:?}, after the restart {after:?}, then as before");
    drop(many);
    cluster.finish()
}
