//! Nodes that are slow for a while are not considered lost: their groups keep their leaders.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const SLOW_FOR: Duration = Duration::from_secs(4);
/// Longer than the shortest default election timeout.
const SYNC_MICROSECONDS: u32 = 1_000_000;

async fn terms(cluster: &Cluster) -> Result<Vec<(u32, u64)>> {
    let mut terms = Vec::new();
    for group in cluster.groups() {
        let leader = cluster.leader(group).await?;
        terms.push((group, cluster.status(leader, group).await?.term));
    }
    Ok(terms)
}

/// Writes to every group for a while, and fails when one of them had an election.
async fn write_without_an_election(cluster: &Cluster, before: &[(u32, u64)]) -> Result<()> {
    let end = Instant::now() + SLOW_FOR;
    let mut written = 0_u32;
    while Instant::now() < end {
        for group in cluster.groups() {
            cluster.store().put(cluster.target(group).key("key"), written.to_string()).await?;
            written += 1;
        }
        sleep(Duration::from_millis(20)).await;
    }
    let after = terms(cluster).await?;
    ensure!(after == before, "elections without a reason; (group, term): {before:?}, then {after:?}");
    println!("{written} writes, no election");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_cores_cause_no_election() -> Result<()> {
    let cluster =
        Cluster::start("busy", "the test keeps all cores busy", ClusterOptions::keyspace(3, 6)).await?;
    let before = terms(&cluster).await?;
    let is_over = Arc::new(AtomicBool::new(false));
    let busy = (0..std::thread::available_parallelism()?.get()).map(|_| {
        let is_over = is_over.clone();
        std::thread::spawn(move || while !is_over.load(Ordering::Relaxed) {})
    });
    let busy: Vec<_> = busy.collect();
    let written = write_without_an_election(&cluster, &before).await;
    is_over.store(true, Ordering::Relaxed);
    for thread in busy {
        thread.join().ok().context("a busy thread panicked")?;
    }
    written?;
    cluster.finish()
}

/// The link is down for longer than it takes to lose a node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flapping_link_causes_no_election() -> Result<()> {
    let options = ClusterOptions::keyspace(3, 6).with_cuts();
    let cluster = Cluster::start("flaps", "the test cuts its network", options).await?;
    let before = terms(&cluster).await?;
    let flap = async {
        for down_ms in [2_000, 300, 1_000] {
            cluster.cuts().sever(1, 3);
            sleep(Duration::from_millis(down_ms)).await;
            cluster.cuts().reconnect();
            sleep(Duration::from_millis(300)).await;
        }
    };
    tokio::join!(flap, write_without_an_election(&cluster, &before)).1?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_stalls_for_a_second_causes_no_election() -> Result<()> {
    let cluster =
        Cluster::start("stalls", "the test delays a node's disk", ClusterOptions::keyspace(3, 6)).await?;
    let before = terms(&cluster).await?;
    let slow = cluster.node(cluster.leader(cluster.group()).await?).pid().context("a running node")?;
    let output = tempfile::NamedTempFile::new()?;
    let mut strace = Command::new("strace");
    strace.args(["-f", "-q", "-e", "trace=fdatasync", "-p", &slow.to_string()]);
    strace.arg("-e").arg(format!("inject=fdatasync:delay_enter={SYNC_MICROSECONDS}"));
    let Ok(mut tracer) = strace.arg("-o").arg(output.path()).kill_on_drop(true).spawn() else {
        writeln!(std::io::stderr(), "skipped: false_alarm: strace is not installed")?;
        return cluster.finish();
    };
    sleep(Duration::from_millis(300)).await;
    if tracer.try_wait()?.is_some() {
        writeln!(std::io::stderr(), "skipped: false_alarm: strace may not attach to other processes")?;
        return cluster.finish();
    }
    write_without_an_election(&cluster, &before).await?;
    tracer.kill().await?;
    let delayed = std::fs::read_to_string(output.path())?.matches("DELAYED").count();
    ensure!(delayed > 0, "no sync was delayed");
    println!("{delayed} syncs took a second");
    cluster.finish()
}
