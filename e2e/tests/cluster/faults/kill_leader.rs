//! Leaders are killed repeatedly with SIGKILL while clients write.

use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::Duration;

const KILLS: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_when_leaders_are_killed() -> Result<()> {
    kill_leaders(ClusterOptions { tls: "required", ..ClusterOptions::keyspace(3, 2) }).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_in_numbered_groups_and_plaintext_either() -> Result<()> {
    kill_leaders(ClusterOptions::new(3, 2).in_plaintext()).await
}

async fn kill_leaders(options: ClusterOptions) -> Result<()> {
    let mut cluster = Cluster::start("kill-leader", "the test kills leaders", options).await?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(cluster.groups())).await?;
    workload.progress(500).await?;
    let mut kills = 0;
    for round in 0..KILLS {
        let group = cluster.groups()[round % 2];
        let leader = cluster.leader(group).await?;
        let term = cluster.status(leader, group).await?.term;
        cluster.node_mut(leader).kill()?;
        kills += 1;
        let next = cluster.leader(group).await?;
        ensure!(next != leader, "n{leader} leads g{group} although it was killed");
        promise!(cluster.status(next, group).await?.term > term, "the new leader has an old term");
        workload.progress(300).await?;
        cluster.restart(leader).await?;
        workload.progress(300).await?;
    }
    ensure!(kills == KILLS);
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    for group in cluster.groups() {
        cluster.same_digest(group, &cluster.node_ids()).await?;
    }
    println!("{kills} leaders killed; longest stall {} ms", verdict.longest_stall_ms());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_down_costs_its_leader_next_to_nothing() -> Result<()> {
    let mut cluster =
        Cluster::start("follower-down", "the test kills a follower", ClusterOptions::keyspace(3, 8)).await?;
    let leader = cluster.leader(cluster.group()).await?;
    let follower = cluster.follower(cluster.group()).await?;
    cluster.node_mut(follower).kill()?;
    for group in cluster.groups() {
        cluster.store().put(cluster.target(group).key("key"), "value").await?;
    }
    let cpu = cluster.node(leader).cpu_ms()?;
    let lines = cluster.node(leader).log().lines().count();
    tokio::time::sleep(Duration::from_secs(4)).await;
    let cpu = cluster.node(leader).cpu_ms()? - cpu;
    let lines = cluster.node(leader).log().lines().count() - lines;
    println!("the leader used {cpu} ms of CPU in 4 s and wrote {lines} lines");
    ensure!(cpu < 800, "the leader used {cpu} ms of CPU in 4 s");
    ensure!(lines < 1_000, "the leader wrote {lines} log lines in 4 s");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_leader_serves_nothing_stale_when_it_resumes() -> Result<()> {
    let mut cluster =
        Cluster::start("pause-leader", "the test pauses leaders", ClusterOptions::keyspace(3, 1)).await?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(cluster.groups())).await?;
    workload.progress(500).await?;
    for _ in 0..2 {
        let leader = cluster.leader(cluster.group()).await?;
        cluster.node_mut(leader).pause()?;
        let next = cluster.leader(cluster.group()).await?;
        ensure!(next != leader, "n{leader} is paused, but still the leader");
        workload.progress(300).await?;
        cluster.node_mut(leader).resume()?;
        workload.progress(300).await?;
    }
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    cluster.finish()
}
