//! After SIGTERM, a node hands over its leaderships, completes pending requests, and exits.

use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, ELECTION_MS_MIN};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::Duration;

/// Waits until the node has the whole log and could become leader, before the next node is stopped.
async fn wait_caught_up(cluster: &Cluster, node: u64) -> Result<()> {
    for group in cluster.groups() {
        wait_until("the node to catch up", Duration::from_secs(20), async || {
            let status = cluster.client().admin().group_status(group, true).await?;
            let peer = status.peers.iter().find(|peer| peer.node_id == node);
            let has_it = peer.is_none_or(|peer| peer.match_index + 20 >= status.last_index);
            Ok(if has_it { Ok(()) } else { Err(status) })
        })
        .await?;
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_loses_nothing_and_costs_no_election_timeout() -> Result<()> {
    let mut cluster = Cluster::start(
        "graceful",
        "the test stops every node",
        ClusterOptions::keyspace(3, 6).with_long_elections(),
    )
    .await?;
    let options = WorkloadOptions { clients: 3, ..WorkloadOptions::new(cluster.groups()) };
    let workload = Workload::start(&cluster, options).await?;
    workload.progress(500).await?;
    for node in cluster.node_ids() {
        // The node needs a leadership to hand over.
        cluster.client().admin().transfer_leader(cluster.group(), Some(node)).await?;
        let led = cluster.groups_led_by(node).await?;
        ensure!(led.contains(&cluster.group()), "n{node} leads only {led:?}");
        workload.progress(100).await?;
        let status = cluster.node_mut(node).terminate(Duration::from_secs(15)).await?;
        ensure!(status.success(), "n{node} exited with {status}");
        cluster.wait_ready().await?;
        workload.progress(300).await?;
        cluster.restart(node).await?;
        cluster.wait_ready().await?;
        wait_caught_up(&cluster, node).await?;
        println!("n{node} stopped and started again; it led {} groups", led.len());
    }
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    for group in cluster.groups() {
        cluster.same_digest(group, &cluster.node_ids()).await?;
    }
    println!("longest stall of a group {} ms; failures {:?}", verdict.longest_stall_ms(), verdict.failures());
    ensure!(verdict.longest_stall_ms() < ELECTION_MS_MIN, "a stop cost an election timeout");
    ensure!(verdict.unknown() == 0, "a graceful stop left outcomes unknown: {:?}", verdict.failures());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_node_stops_as_well_and_keeps_everything() -> Result<()> {
    let mut cluster =
        Cluster::start("graceful-one", "the test stops its only node", ClusterOptions::keyspace(1, 3))
            .await?;
    for group in cluster.groups() {
        cluster.store().put(cluster.target(group).key("key"), "value").await?;
    }
    let status = cluster.node_mut(1).terminate(Duration::from_secs(15)).await?;
    ensure!(status.success(), "n1 exited with {status}");
    cluster.restart_all().await?;
    cluster.wait_ready().await?;
    for group in cluster.groups() {
        let key = cluster.target(group).key("key");
        promise!(cluster.store().get(key).await?.is_some(), "g{group} lost its key");
    }
    cluster.finish()
}
