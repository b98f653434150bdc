//! Watches on a numbered group lose, repeat and reorder no events while the nodes are killed one after another.

use super::recording::{Writer, all_events, all_states, end};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::events::verify_states;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

const GROUP: u32 = 1;
const KEYS: usize = 7;
const WATCHERS: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_lose_and_repeat_nothing_while_every_node_is_killed_in_turn() -> Result<()> {
    let options = ClusterOptions::new(3, 1).with("watch.progress_interval_ms", 500);
    let mut cluster = Cluster::start("watches", "the test kills every node", options).await?;
    cluster.client().group(GROUP).mkdir("w").await?;
    let mut watches = Vec::new();
    for _ in 0..WATCHERS {
        let group = cluster.new_client().await?.group(GROUP);
        let mut events = group.watch_events("w").start();
        let from = events.begun().await?;
        watches.push((tokio::spawn(all_events(events, from)), tokio::spawn(all_states(group.watch("w.k0")))));
    }
    let writer = Writer::start(cluster.client().group(GROUP), "w", KEYS);
    writer.progress(200).await?;
    for round in 0..2 {
        for node in cluster.node_ids() {
            if round == 0 {
                cluster.node_mut(node).kill()?;
            } else {
                cluster.node_mut(node).pause()?;
            }
            writer.progress(100).await?;
            if round == 0 {
                cluster.restart(node).await?;
            } else {
                // After two missed progress messages, clients move their watches to another node.
                tokio::time::sleep(Duration::from_millis(1500)).await;
                cluster.node_mut(node).resume()?;
            }
            writer.progress(100).await?;
        }
    }
    let mut log = writer.stop().await?;
    let below = end(&cluster.client().group(GROUP), "w.k0", &mut log).await?;
    for (events, states) in watches {
        let seen = events.await??;
        seen.verify(&log, below)?;
        ensure!(seen.gaps.is_empty(), "history was there all the time, but: {:?}", seen.gaps);
        verify_states("w.k0", &states.await??, &log)?;
    }
    println!("{WATCHERS} watchers saw {} writes", log.len());
    cluster.finish()
}
