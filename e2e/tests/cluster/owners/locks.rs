//! Fenced locks protect read-modify-write operations and keep their queue in order while leaders are killed, paused and
//! transferred.

use anyhow::{Context, Result, ensure};
use dtkv_client::packed::lock::entry_key;
use dtkv_client::v1::Code;
use dtkv_client::{Client, Group, Lock, LockToken};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::checker::{self, promise};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const CONTENDERS: u64 = 4;
/// Maximum number of waiting clients.
const QUEUE: u64 = 4;
const LOCK: &str = "locks.lock";
const NUMBER: &str = "locks.number";
const HOLD: Duration = Duration::from_secs(5);
/// Time limit for clients in a queue while three leaders fail in a row.
const LONG: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_under_a_lock_are_never_lost_when_leaders_fail_and_holders_stall() -> Result<()> {
    let mut cluster =
        Cluster::start("locks", "the test makes leaders fail", ClusterOptions::keyspace(3, 1)).await?;
    let setup = group_of(&cluster).await?;
    setup.mkdir("locks").await?;
    setup.put(NUMBER, "0").await?;
    let stop = Arc::new(AtomicBool::new(false));
    let granted = Arc::new(AtomicU64::new(0));
    let mut contenders = JoinSet::new();
    for _ in 0..CONTENDERS {
        contenders.spawn(contend(group_of(&cluster).await?, stop.clone(), granted.clone()));
    }
    let shard = cluster.group();
    for fault in LeaderFault::ALL {
        more(&granted, 20).await?;
        let leader = fault.begin(&mut cluster, shard).await?;
        more(&granted, 20).await?;
        fault.end(&mut cluster, leader).await?;
    }
    more(&granted, 20).await?;
    let stale = hold_and_stall(&group_of(&cluster).await?, &granted).await?;
    stop.store(true, Ordering::Relaxed);
    let mut increments = Vec::new();
    while let Some(done) = contenders.join_next().await {
        increments.extend(done??);
    }
    ensure!(increments.iter().any(|(token, _)| *token > stale), "no client got the lock after {stale}");
    let last = number(&setup).await?;
    checker::locks::verify_increments(increments, last)?;
    println!("{:?}; {last} increments under the lock", LeaderFault::ALL);
    cluster.finish()
}

/// This test uses a numbered group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_served_in_order_while_its_leaders_fail() -> Result<()> {
    let mut cluster =
        Cluster::start("lock-queue", "the test makes leaders fail", ClusterOptions::new(3, 1)).await?;
    let group = group_of(&cluster).await?;
    group.mkdir("locks").await?;
    let stop = Arc::new(AtomicBool::new(false));
    let granted = Arc::new(AtomicU64::new(0));
    let queue = queue_up(group, cluster.endpoints(), stop.clone(), granted.clone());
    let faults = async {
        for fault in LeaderFault::ALL {
            more(&granted, 10).await?;
            let leader = fault.begin(&mut cluster, 1).await?;
            more(&granted, 10).await?;
            fault.end(&mut cluster, leader).await?;
        }
        more(&granted, 10).await?;
        stop.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let (tokens, ()) = tokio::try_join!(queue, faults)?;
    checker::locks::verify_queue(&tokens)?;
    println!("{:?}; a queue of {} in order", LeaderFault::ALL, tokens.len());
    cluster.finish()
}

/// Adds clients to the queue, each after the previous one is queued, and keeps the queue filled. Returns the fencing
/// tokens in the order of the queue.
async fn queue_up(
    group: Group,
    endpoints: Vec<String>,
    stop: Arc<AtomicBool>,
    granted: Arc<AtomicU64>,
) -> Result<Vec<u64>> {
    let mut passing = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let client = Client::builder().request_timeout(WAIT_TIMEOUT).connect(endpoints.clone()).await?;
        let entry = entry_key(LOCK.as_bytes(), &client.client_id());
        let passes = tokio::spawn(pass(client.group(1).lock(LOCK)?, granted.clone()));
        wait_until("a place in the queue", WAIT_TIMEOUT, async || {
            Ok(passes.is_finished() || group.get(&entry).await?.is_some())
        })
        .await?;
        passing.push(passes);
        wait_until("a shorter queue", WAIT_TIMEOUT, async || {
            let waiting = passing.len() as u64 - granted.load(Ordering::Relaxed);
            Ok(if waiting <= QUEUE { Ok(()) } else { Err(waiting) })
        })
        .await?;
    }
    let mut tokens = Vec::new();
    for passes in passing {
        tokens.push(passes.await??.fencing_token());
    }
    Ok(tokens)
}

async fn group_of(cluster: &Cluster) -> Result<Group> {
    let client = cluster.builder().request_timeout(WAIT_TIMEOUT).connect(cluster.endpoints()).await?;
    Ok(cluster.store_of(&client))
}

/// Waits for the lock and releases it immediately.
async fn pass(lock: Lock, granted: Arc<AtomicU64>) -> Result<LockToken> {
    let token = lock.try_lock(LONG, LONG).await?.context("a grant")?;
    granted.fetch_add(1, Ordering::Relaxed);
    promise!(lock.unlock().await?, "{token:?} was lost before it was released");
    Ok(token)
}

async fn more(granted: &AtomicU64, more: u64) -> Result<()> {
    let goal = granted.load(Ordering::Relaxed) + more;
    wait_until("grants", WAIT_TIMEOUT, async || {
        let now = granted.load(Ordering::Relaxed);
        Ok(if now >= goal { Ok(()) } else { Err((now, goal)) })
    })
    .await
}

async fn number(group: &Group) -> Result<u64> {
    let value = group.get(NUMBER).await?.and_then(|node| node.value).context("the number")?;
    Ok(std::str::from_utf8(&value)?.parse()?)
}

/// Repeatedly increments the number under the lock. Returns the fencing token and the new number of every increment.
async fn contend(group: Group, stop: Arc<AtomicBool>, granted: Arc<AtomicU64>) -> Result<Vec<(u64, u64)>> {
    let lock = group.lock(LOCK)?;
    let mut done = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let Some(token) = lock.try_lock(HOLD, HOLD).await? else { continue };
        let next = number(&group).await? + 1;
        match group.guarded(&token).put(NUMBER, next.to_string()).await {
            Ok(_) => done.push((token.fencing_token(), next)),
            // The lock expired before the write.
            Err(error) if error.code() == Some(Code::Fenced) => {}
            Err(error) => return Err(error.into()),
        }
        granted.fetch_add(1, Ordering::Relaxed);
        lock.unlock().await?;
    }
    Ok(done)
}

/// Acquires the lock, does nothing until it has expired and other clients got it, and checks that a write is then
/// rejected. Returns the stale fencing token.
async fn hold_and_stall(group: &Group, granted: &AtomicU64) -> Result<u64> {
    let lock = group.lock(LOCK)?;
    let token = wait_until("a grant", WAIT_TIMEOUT, async || {
        Ok(lock.try_lock(HOLD, HOLD).await?.ok_or("not granted"))
    })
    .await?;
    let old = number(group).await?;
    more(granted, CONTENDERS + 1).await?;
    let late = group.guarded(&token).put(NUMBER, (old + 1).to_string()).await;
    let code = late.as_ref().map_err(|error| error.code());
    promise!(code.is_err_and(|code| code == Some(Code::Fenced)), "a stale holder wrote: {late:?}");
    ensure!(lock.token().is_none(), "the client still believes that it holds the lock");
    Ok(token.fencing_token())
}
