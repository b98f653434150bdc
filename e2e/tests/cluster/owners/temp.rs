//! Temporary nodes exist as long as they are renewed and never expire early, even if leaders fail.

use anyhow::{Context, Result, ensure};
use dtkv_client::Group;
use dtkv_e2e::checker::expiry::Expiry;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault, wall_clock};
use std::io::Write;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const TTL: Duration = Duration::from_secs(4);
/// TTL of the node that is renewed throughout the test: longer than an election, shorter than the test.
const KEPT_TTL: Duration = Duration::from_secs(8);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn temporary_nodes_expire_after_their_ttl_and_never_before() -> Result<()> {
    let mut cluster =
        Cluster::start("temp", "the test makes leaders fail", ClusterOptions::keyspace(3, 1)).await?;
    let setup = cluster.store().with_timeout(WAIT_TIMEOUT);
    setup.mkdir("temp").await?;
    let alive = group_of(&cluster).await?;
    alive.put_temp("temp.alive", "value", KEPT_TTL).await?;
    let renewals = alive.keep_alive_every(Duration::from_millis(200), KEPT_TTL)?;
    let started = Instant::now();
    let mut ended = Vec::new();
    let group = cluster.group();
    for fault in LeaderFault::ALL {
        let mortal = group_of(&cluster).await?;
        let key = format!("temp.{fault:?}");
        let began = Instant::now();
        mortal.make_temp_dir(format!("{key}_dir"), TTL).await?;
        let below = (0..20).map(|number| (format!("{key}_dir.{number}"), "value"));
        let is_filled =
            mortal.batch_put(below).await.or_else(dtkv_client::BatchWritten::from_error)?.is_all_done();
        promise!(is_filled || began.elapsed() >= TTL, "{key}_dir expired after {:?}", began.elapsed());
        // Renewed only once: it must not expire before the TTL has passed since the renewal.
        let mut sent = Instant::now();
        mortal.put_temp(&key, "value", TTL).await?;
        let is_there = setup.get(&key).await?.is_some();
        ensure!(is_there || sent.elapsed() >= TTL, "{key} expired after {:?}", sent.elapsed());
        let renewing = Instant::now();
        if is_there && mortal.update_ttl(&key, TTL).await.is_ok() {
            sent = renewing;
        }
        ended.push(watch_expiry(setup.clone(), key.clone(), sent));
        ended.push(watch_expiry(setup.clone(), format!("{key}_dir"), began));
        let leader = fault.begin(&mut cluster, group).await?;
        fault.end(&mut cluster, leader).await?;
    }
    for end in ended {
        end.await??;
    }
    tokio::time::sleep_until(started + KEPT_TTL * 3 / 2).await;
    let left = setup.list("temp", dtkv_client::ListOptions::default()).await?.nodes;
    let is_kept = left.iter().any(|node| node.key.as_ref() == b"temp.alive");
    ensure!(left.len() == usize::from(is_kept), "left over: {left:?}");
    // The status shows a failed renewal with a short delay.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let status = renewals.status();
    ensure!(is_kept || status.is_lost, "the renewed node expired, but the status is {status:?}");
    println!("{:?}; the renewed node still exists: {is_kept}", LeaderFault::ALL);
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    cluster.finish()
}

/// Offsets of the wall clocks of n1, n2 and n3, for each round.
const JUMPS: [[&str; 3]; 4] =
    [["+100d", "+0", "-1h"], ["-100d", "+100d", "+1h"], ["+5s", "-5s", "+100d"], ["+0", "+0", "+0"]];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jumps_of_wall_clocks_do_not_change_when_temporary_nodes_expire() -> Result<()> {
    let Some(library) = wall_clock::library() else {
        // Unlike `println!`, this is not captured by the test harness.
        writeln!(std::io::stderr(), "skipped: wall clocks that jump: libfaketime is not installed")?;
        return Ok(());
    };
    let options =
        ClusterOptions { wall_clocks: Some(library), ..ClusterOptions::keyspace(3, 1).in_plaintext() };
    let cluster = Cluster::start("wall-clock", "the test changes the wall clocks of nodes", options).await?;
    let group = group_of(&cluster).await?;
    let lock = group_of(&cluster).await?.lock("lock")?;
    let mut ended = Vec::new();
    for (round, offsets) in JUMPS.into_iter().enumerate() {
        let key = format!("round{round}");
        let owner = group_of(&cluster).await?;
        let began = Instant::now();
        owner.put_temp(&key, "value", TTL).await?;
        ended.push(watch_expiry(group.clone(), key, began));
        // The TTL of the lock starts between the request and the response.
        let asked = Instant::now();
        let token = lock.try_lock(TTL, WAIT_TIMEOUT).await?.context("the lock is free")?;
        for (id, offset) in (1..).zip(offsets) {
            cluster.node(id).wall_clock.as_ref().context("the clock can be changed")?.set(offset)?;
        }
        // The new leader has another wall clock.
        cluster.client().admin().transfer_leader(cluster.group(), None).await?;
        let node = group.get("lock").await?;
        ensure!(node.is_some() || asked.elapsed() >= TTL, "{token:?} was lost after {:?}", asked.elapsed());
        lock.released().await;
    }
    for end in ended {
        end.await??;
    }
    println!("{} temporary nodes expired correctly while wall clocks jumped", JUMPS.len());
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    cluster.finish()
}

async fn group_of(cluster: &Cluster) -> Result<Group> {
    let client = cluster.builder().request_timeout(WAIT_TIMEOUT).connect(cluster.endpoints()).await?;
    Ok(cluster.store_of(&client))
}

/// Reads a node until it has expired. A directory must lose all its children at once.
fn watch_expiry(group: Group, key: String, renewed: Instant) -> JoinHandle<Result<()>> {
    tokio::spawn(async move {
        let mut expiry = Expiry::default();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !expiry.has_expired() && Instant::now() < deadline {
            // A failed read does not show whether the node exists.
            if let Ok(node) = group.get(&key).await {
                expiry.observations.push((renewed.elapsed(), node.map(|node| node.child_count)));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        expiry.has_orphans = expiry.has_expired() && group.get(format!("{key}.0")).await?.is_some();
        expiry.verify(&key, TTL)
    })
}
