//! A follower gets a snapshot if the leader no longer has the log entries that it needs.

use anyhow::{Result, ensure};
use dtkv_client::{Group, RemoveOptions};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use futures::future::try_join_all;
use std::time::Duration;

const VALUE_BYTES: usize = 16 << 10;

/// Keeps a short log, so that a few MiB of writes force a snapshot.
fn options() -> ClusterOptions {
    ClusterOptions::keyspace(3, 1).with("raft.log_bytes_max", "\"1MiB\"")
}

async fn fill(group: &Group, directory: &str, count: usize) -> Result<()> {
    let group = group.clone().with_timeout(Duration::from_secs(20));
    group.mkdir(directory).await?;
    let value = vec![b'v'; VALUE_BYTES];
    for chunk in 0..count / 16 {
        let puts = (0..16).map(|n| group.put(format!("{directory}.{:06}", chunk * 16 + n), &value));
        try_join_all(puts).await?;
    }
    Ok(())
}

/// Waits until the leader has purged the log entries that the follower needs.
async fn wait_out_of_reach(cluster: &Cluster, leader: u64, last_index: u64) -> Result<()> {
    wait_until("the log to be purged", Duration::from_secs(30), async || {
        let status = cluster.status(leader, cluster.group()).await?;
        Ok(if status.purged_index > last_index { Ok(()) } else { Err((status.purged_index, last_index)) })
    })
    .await
}

async fn wait_caught_up(cluster: &Cluster, follower: u64, index: u64) -> Result<()> {
    wait_until("the follower to catch up", Duration::from_secs(60), async || {
        let applied = cluster.status(follower, cluster.group()).await?.applied_index;
        Ok(if applied >= index { Ok(()) } else { Err((applied, index)) })
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_was_down_for_long_catches_up_by_snapshot_under_load() -> Result<()> {
    let mut cluster =
        Cluster::start("snapshot", "it keeps a short log, and the test kills a node", options()).await?;
    let group = cluster.store();
    fill(&group, "before", 64).await?;
    let follower = cluster.follower(cluster.group()).await?;
    let last_index = cluster.status(follower, cluster.group()).await?.last_index;
    cluster.node_mut(follower).kill()?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(cluster.groups())).await?;
    fill(&group, "meanwhile", 1024).await?;
    let all = RemoveOptions { recursive: true, ..RemoveOptions::default() };
    group.remove_with("before", all).await?;
    let leader = cluster.leader(cluster.group()).await?;
    wait_out_of_reach(&cluster, leader, last_index).await?;
    workload.progress(100).await?;
    cluster.restart(follower).await?;
    let index = cluster.status(leader, cluster.group()).await?.applied_index;
    wait_caught_up(&cluster, follower, index).await?;
    workload.progress(300).await?;
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    let digest = cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    ensure!(digest.nodes > 1024, "the tree has {} nodes only", digest.nodes);
    // Data from a snapshot must be as durable as data from the log.
    cluster.node_mut(follower).kill()?;
    cluster.restart(follower).await?;
    wait_caught_up(&cluster, follower, index).await?;
    let again = cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    promise!(again.digest == digest.digest, "the tree changed over a restart");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_was_paused_for_long_catches_up_by_snapshot() -> Result<()> {
    let mut cluster =
        Cluster::start("snapshot-paused", "it keeps a short log, and the test pauses a node", options())
            .await?;
    let group = cluster.store();
    fill(&group, "before", 16).await?;
    let follower = cluster.follower(cluster.group()).await?;
    let last_index = cluster.status(follower, cluster.group()).await?.last_index;
    cluster.node_mut(follower).pause()?;
    fill(&group, "meanwhile", 1024).await?;
    let leader = cluster.leader(cluster.group()).await?;
    wait_out_of_reach(&cluster, leader, last_index).await?;
    cluster.node_mut(follower).resume()?;
    let index = cluster.status(leader, cluster.group()).await?.applied_index;
    wait_caught_up(&cluster, follower, index).await?;
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_dies_while_it_receives_a_snapshot_starts_over() -> Result<()> {
    // The leader is idle, but must not be parked before it has purged its log, or while it sends the snapshot.
    let slow = options().with("raft.snapshot_bytes_per_second", "\"8MiB\"").with("raft.park_after_ms", 1_000);
    let mut cluster =
        Cluster::start("snapshot-killed", "it keeps a short log, and the test kills a node", slow).await?;
    let group = cluster.store();
    fill(&group, "before", 16).await?;
    let follower = cluster.follower(cluster.group()).await?;
    let last_index = cluster.status(follower, cluster.group()).await?.last_index;
    cluster.node_mut(follower).kill()?;
    fill(&group, "meanwhile", 1536).await?;
    let leader = cluster.leader(cluster.group()).await?;
    wait_out_of_reach(&cluster, leader, last_index).await?;
    let index = cluster.status(leader, cluster.group()).await?.applied_index;
    for _ in 0..2 {
        cluster.restart(follower).await?;
        wait_until("a snapshot on its way", Duration::from_secs(30), async || {
            let peers = cluster.status(leader, cluster.group()).await?.peers;
            let sends = peers.iter().any(|peer| peer.node_id == follower && peer.snapshot_in_flight);
            Ok(if sends { Ok(()) } else { Err(peers) })
        })
        .await?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        ensure!(
            cluster.status(follower, cluster.group()).await?.applied_index < index,
            "too late to kill it"
        );
        cluster.node_mut(follower).kill()?;
    }
    cluster.restart(follower).await?;
    wait_caught_up(&cluster, follower, index).await?;
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    cluster.finish()
}
