//! Network partitions between nodes, while clients write and read, also with lease reads.

use crate::cluster::plain_client::in_keyspace;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::{Consistency, GetRequest};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::cut::{Cut, Port};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use futures::future::try_join_all;
use std::time::{Duration, Instant};

const KEY: &str = "fence";

async fn start(name: &str) -> Result<(Cluster, Workload)> {
    let cluster =
        Cluster::start(name, "the test cuts its network", ClusterOptions::keyspace(3, 1).with_cuts()).await?;
    let options = WorkloadOptions::new(cluster.groups()).with_lease_reads();
    let workload = Workload::start(&cluster, options).await?;
    workload.progress(500).await?;
    Ok((cluster, workload))
}

async fn verify(cluster: Cluster, workload: Workload) -> Result<()> {
    cluster.wait_ready().await?;
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    println!("longest stall {} ms", verdict.longest_stall_ms());
    cluster.finish()
}

/// Waits until a node other than `old` is leader.
async fn successor(cluster: &Cluster, old: u64) -> Result<u64> {
    let others: Vec<u64> = cluster.node_ids().into_iter().filter(|node| *node != old).collect();
    wait_until("another leader", WAIT_TIMEOUT, async || {
        for &node in &others {
            let status = cluster.admin(node).group_status(cluster.group(), true).await;
            if status.as_ref().is_ok_and(|status| status.confirmed && status.leader_id == node) {
                return Ok(Ok(node));
            }
        }
        Ok(Err(others.clone()))
    })
    .await
}

/// Retries a write of the key until it is acknowledged.
async fn write(cluster: &Cluster, value: &str) -> Result<()> {
    let group = cluster.store().with_timeout(Duration::from_secs(5));
    wait_until("a write", WAIT_TIMEOUT, async || Ok(group.put(KEY, value).await)).await.map(drop)
}

/// The value that the node returns for a lease read of the key; none if it rejects the read.
async fn lease_read(cluster: &Cluster, node: u64) -> Result<Option<String>> {
    let request = GetRequest { group_id: 0, key: KEY.into(), consistency: Consistency::Lease.into() };
    let mut kv = cluster.kv(node).await?;
    let answer = tokio::time::timeout(Duration::from_secs(1), kv.get(in_keyspace(request))).await;
    let Ok(Ok(answer)) = answer else { return Ok(None) };
    let value = answer.into_inner().node.and_then(|node| node.value).context("the key has a value")?;
    Ok(Some(String::from_utf8(value.into())?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_is_replaced_and_answers_nothing_old() -> Result<()> {
    let (cluster, workload) = start("partition").await?;
    for round in 0..2 {
        write(&cluster, &format!("before {round}")).await?;
        let old = cluster.leader(cluster.group()).await?;
        cluster.cuts().isolate(old);
        let passed = cluster.cuts().passed(old);
        let new = successor(&cluster, old).await?;
        let term = async |node| cluster.status(node, cluster.group()).await.map(|status| status.term);
        promise!(term(new).await? > term(old).await?, "the term is old");
        write(&cluster, &format!("after {round}")).await?;
        for read in try_join_all((0..3).map(|_| lease_read(&cluster, old))).await? {
            promise!(read.is_none(), "n{old} is isolated, but answered a lease read with {read:?}");
        }
        workload.progress(300).await?;
        // Allow for data that the proxy had already read when the network was cut.
        ensure!(cluster.cuts().passed(old) <= passed + (1 << 20), "the network was not cut");
        cluster.cuts().reconnect();
        workload.progress(300).await?;
    }
    verify(cluster, workload).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_send_is_replaced() -> Result<()> {
    let (cluster, workload) = start("leader-cannot-send").await?;
    let old = cluster.leader(cluster.group()).await?;
    cluster.cuts().block_from(old);
    successor(&cluster, old).await?;
    write(&cluster, "after").await?;
    let read = lease_read(&cluster, old).await?;
    promise!(read.as_deref().is_none_or(|read| read == "after"), "n{old} answered {read:?}");
    workload.progress(300).await?;
    cluster.cuts().reconnect();
    workload.progress(300).await?;
    verify(cluster, workload).await
}

/// The leader answers all questions of its followers, but none of its own connections work.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_dial_is_replaced() -> Result<()> {
    replaces_leader("leader-cannot-dial", |leader| Cut { dialled_by: Some(leader), ..Cut::default() }).await
}

/// Pings and small entries pass, as with a wrong MTU.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_large_packets_are_dropped_is_replaced() -> Result<()> {
    let cut = |leader| Cut { from: Some(leader), port: Some(Port::Peer), bytes_min: 4_000, ..Cut::default() };
    replaces_leader("leader-loses-large-packets", cut).await
}

/// Writes succeed again while the cut lasts, and none that was acknowledged is lost.
async fn replaces_leader(name: &str, cut: impl Fn(u64) -> Cut) -> Result<()> {
    let (cluster, workload) = start(name).await?;
    let old = cluster.leader(cluster.group()).await?;
    let began = Instant::now();
    cluster.cuts().add(cut(old));
    let value = "v".repeat(100_000);
    write(&cluster, &value).await?;
    println!("the write took {:?}", began.elapsed());
    successor(&cluster, old).await?;
    workload.progress(300).await?;
    cluster.cuts().reconnect();
    let read = cluster.store().with_timeout(WAIT_TIMEOUT).get(KEY).await?;
    promise!(read.and_then(|node| node.value).is_some_and(|read| read == value), "the write is lost");
    verify(cluster, workload).await
}

/// The followers get the leader's heartbeats, but the leader never gets their responses, so it must not acknowledge
/// anything. There is no guarantee how long this takes to resolve.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_receive_acknowledges_nothing_and_recovers() -> Result<()> {
    let (cluster, workload) = start("leader-cannot-receive").await?;
    let old = cluster.leader(cluster.group()).await?;
    cluster.cuts().block_to(old);
    tokio::time::sleep(Duration::from_secs(5)).await;
    let read = lease_read(&cluster, old).await?;
    promise!(read.is_none(), "n{old} cannot receive, but answered a lease read with {read:?}");
    cluster.cuts().reconnect();
    workload.progress(300).await?;
    verify(cluster, workload).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_reads_that_waited_at_a_paused_leader_are_not_stale() -> Result<()> {
    let mut cluster =
        Cluster::start("pause-lease", "the test pauses leaders", ClusterOptions::keyspace(3, 1)).await?;
    let options = WorkloadOptions::new(cluster.groups()).with_lease_reads();
    let workload = Workload::start(&cluster, options).await?;
    workload.progress(500).await?;
    for round in 0..2 {
        write(&cluster, &format!("before {round}")).await?;
        let old = cluster.leader(cluster.group()).await?;
        let kv = cluster.kv(old).await?;
        cluster.node_mut(old).pause()?;
        successor(&cluster, old).await?;
        let value = format!("after {round}");
        write(&cluster, &value).await?;
        let request = GetRequest { group_id: 0, key: KEY.into(), consistency: Consistency::Lease.into() };
        let reads: Vec<_> = (0..20)
            .map(|_| {
                let mut kv = kv.clone();
                let request = request.clone();
                tokio::spawn(async move { kv.get(in_keyspace(request)).await })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.node_mut(old).resume()?;
        for read in reads {
            // Rejecting the read is correct as well.
            let Ok(answer) = read.await? else { continue };
            let found = answer.into_inner().node.and_then(|node| node.value);
            promise!(found.as_deref() == Some(value.as_bytes()), "n{old} read {found:?} after {value:?}");
        }
        workload.progress(300).await?;
    }
    verify(cluster, workload).await
}
