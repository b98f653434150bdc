//! Clients leave a leader that hangs with its connections open, as soon as another node leads.

use anyhow::{Context, Result, ensure};
use dtkv_client::Group;
use dtkv_client::v1::Role;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// A client looks for another leader after 1 s, and closes a silent connection after 5 s.
const DELAY_MAX: Duration = Duration::from_secs(3);

/// Writes and reads until `is_over` is set. Returns the longest duration of a call.
fn work(group: Group, key: String, is_over: &Arc<AtomicBool>) -> JoinHandle<Result<Duration>> {
    let is_over = is_over.clone();
    let group = group.with_timeout(WAIT_TIMEOUT * 2);
    tokio::spawn(async move {
        let mut longest = Duration::ZERO;
        for number in 0u64.. {
            if is_over.load(Ordering::Relaxed) {
                break;
            }
            let begun = Instant::now();
            let written = group.put(&key, number.to_string()).await?;
            longest = longest.max(begun.elapsed());
            let begun = Instant::now();
            let read = group.read(&key).await?;
            longest = longest.max(begun.elapsed());
            let node = read.node.context("the key was written")?;
            ensure!(node.update_index == written.index && node.value == Some(number.to_string().into()));
        }
        Ok(longest)
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_leave_a_hanging_leader_before_its_connection_closes() -> Result<()> {
    // Elections are quick, to distinguish them from the delay of the client.
    let options = ClusterOptions::keyspace(3, 3)
        .with("raft.heartbeat_interval_ms", 100)
        .with("raft.election_timeout_min_ms", 500)
        .with("raft.election_timeout_max_ms", 1_000);
    let mut cluster = Cluster::start("hanging-leader", "the test pauses leaders", options).await?;
    for first in cluster.groups() {
        let client = cluster.new_client().await?;
        let is_over = Arc::new(AtomicBool::new(false));
        let leader = cluster.leader(first).await?;
        for group in cluster.groups() {
            cluster.client().admin().transfer_leader(group, Some(leader)).await?;
        }
        let start = |group| work(cluster.store_of(&client), cluster.target(group).key("key"), &is_over);
        let workers: Vec<_> = cluster.groups().into_iter().map(start).collect();
        let indexes = async |node: u64| -> Result<Vec<u64>> {
            let mut indexes = Vec::new();
            for group in cluster.groups() {
                indexes.push(cluster.status(node, group).await?.commit_index);
            }
            Ok(indexes)
        };
        let before = indexes(leader).await?;
        wait_until("all groups to be written", WAIT_TIMEOUT, async || {
            let now = indexes(leader).await?;
            Ok(if now.iter().zip(&before).all(|(now, before)| *now > before + 20) {
                Ok(())
            } else {
                Err(now)
            })
        })
        .await?;
        let paused = Instant::now();
        cluster.node_mut(leader).pause()?;
        for group in cluster.groups() {
            wait_until("another leader", WAIT_TIMEOUT, async || {
                for node in cluster.running().filter(|node| *node != leader) {
                    if cluster.status(node, group).await?.role() == Role::Leader {
                        return Ok(Ok(()));
                    }
                }
                Ok(Err("nobody leads"))
            })
            .await?;
        }
        let elected = paused.elapsed();
        is_over.store(true, Ordering::Relaxed);
        let mut longest = Duration::ZERO;
        for worker in workers {
            longest = longest.max(worker.await??);
        }
        println!("n{leader} hung: other leaders after {elected:?}, longest call {longest:?}");
        ensure!(longest < elected + DELAY_MAX, "a call took {longest:?}; others led after {elected:?}");
        cluster.node_mut(leader).resume()?;
        cluster.wait_ready().await?;
    }
    cluster.finish()
}
