//! Concurrent writers: watches report every event once and in order while leaders are killed, paused and transferred,
//! and a follower is killed.

use super::recording::{all_events, all_states, end};
use anyhow::{Context, Result, ensure};
use dtkv_client::Group;
use dtkv_e2e::checker::events::{Log, verify_states};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

const WRITERS: u64 = 4;
const KEYS: u64 = 5;
const WATCHERS: usize = 3;
/// The key of the state watches.
const FIRST: &str = "watch.k0_0";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_lose_double_and_reorder_nothing_when_leaders_fail_and_a_follower_dies() -> Result<()> {
    let mut cluster =
        Cluster::start("watch", "the test makes leaders fail", ClusterOptions::keyspace(3, 1)).await?;
    let setup = group_of(&cluster).await?;
    let from = setup.mkdir("watch").await?.index + 1;
    let mut events = JoinSet::new();
    let mut states = JoinSet::new();
    for _ in 0..WATCHERS {
        let group = group_of(&cluster).await?;
        events.spawn(all_events(group.watch_events("watch").from(from).start(), from));
        states.spawn(all_states(group.watch(FIRST)));
    }
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write(group_of(&cluster).await?, writer, stop.clone(), written.clone()));
    }
    let group = cluster.group();
    for fault in LeaderFault::ALL {
        more(&written, 200).await?;
        let leader = fault.begin(&mut cluster, group).await?;
        more(&written, 200).await?;
        fault.end(&mut cluster, leader).await?;
    }
    more(&written, 200).await?;
    // Clients prefer followers, so most watches are there.
    let follower = cluster.follower(group).await?;
    cluster.node_mut(follower).kill()?;
    more(&written, 200).await?;
    cluster.restart(follower).await?;
    more(&written, 200).await?;
    stop.store(true, Ordering::Relaxed);
    let mut log = Log::new();
    while let Some(acknowledged) = writers.join_next().await {
        for (index, entry) in acknowledged?? {
            log.entry(index).or_default().push(entry);
        }
    }
    let below = end(&setup, FIRST, &mut log).await?;
    while let Some(seen) = timeout(WAIT_TIMEOUT, events.join_next()).await.context("watchers that end")? {
        let seen = seen??;
        seen.verify(&log, below)?;
        ensure!(seen.gaps.is_empty(), "history was there all the time, but: {:?}", seen.gaps);
    }
    while let Some(reported) = timeout(WAIT_TIMEOUT, states.join_next()).await.context("watchers that end")? {
        let reported = reported??;
        verify_states(FIRST, &reported, &log)?;
        println!("{} states", reported.len());
    }
    println!("{:?} and a dead follower, {} writes", LeaderFault::ALL, log.len());
    cluster.finish()
}

async fn group_of(cluster: &Cluster) -> Result<Group> {
    let client = cluster.builder().request_timeout(WAIT_TIMEOUT).connect(cluster.endpoints()).await?;
    Ok(cluster.store_of(&client))
}

async fn more(written: &AtomicU64, more: u64) -> Result<()> {
    let goal = written.load(Ordering::Relaxed) + more;
    wait_until("writes", WAIT_TIMEOUT, async || {
        let now = written.load(Ordering::Relaxed);
        Ok(if now >= goal { Ok(()) } else { Err((now, goal)) })
    })
    .await
}

/// Overwrites keys that no other writer uses, and returns the acknowledged writes, each of which was applied once.
async fn write(
    group: Group,
    writer: u64,
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
) -> Result<Vec<(u64, (String, String))>> {
    let mut acknowledged = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("watch.k{writer}_{}", number % KEYS);
        let value = format!("v{number}");
        let index = group.put(&key, &value).await?.index;
        acknowledged.push((index, (key, value)));
        written.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(acknowledged)
}
