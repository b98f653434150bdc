//! Watches that the leader serves continue on another node after the leader is killed.

use super::recording::{Writer, all_events, all_states, end, serving};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::events::verify_states;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

const ROUNDS: usize = 2;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_at_the_leader_lose_nothing_when_it_is_killed() -> Result<()> {
    let mut cluster =
        Cluster::start("watch-leader", "the test kills leaders", ClusterOptions::keyspace(3, 1)).await?;
    let shard = cluster.group();
    let group = cluster.store();
    let from = group.mkdir("w").await?.index + 1;
    let watching = cluster.store_of(&cluster.new_client().await?);
    let mut events = watching.watch_events("w").from(from).start();
    events.begun().await?;
    let states = tokio::spawn(all_states(watching.watch("w.k0")));
    let events = tokio::spawn(all_events(events, from));
    let writer = Writer::start(cluster.store_of(&cluster.new_client().await?), "w", 5);
    writer.progress(100).await?;
    for _ in 0..ROUNDS {
        // Clients prefer followers, so make the node that serves the watches the leader.
        let server = serving(&cluster).await?;
        if cluster.leader(shard).await? != server {
            cluster.client().admin().transfer_leader(shard, Some(server)).await?;
        }
        ensure!(cluster.leader(shard).await? == server && serving(&cluster).await? == server);
        writer.progress(100).await?;
        cluster.node_mut(server).kill()?;
        ensure!(cluster.leader(shard).await? != server);
        writer.progress(100).await?;
        cluster.restart(server).await?;
        writer.progress(100).await?;
    }
    let mut log = writer.stop().await?;
    let below = end(&group, "w.k0", &mut log).await?;
    let seen = events.await??;
    seen.verify(&log, below)?;
    ensure!(seen.gaps.is_empty(), "history was there all the time, but: {:?}", seen.gaps);
    let states = states.await??;
    verify_states("w.k0", &states, &log)?;
    println!(
        "{ROUNDS} leaders killed under their watches; {} events, {} states",
        seen.events.len(),
        states.len()
    );
    cluster.finish()
}
