//! Fencing: a mirror is paused with a write in flight, while another one takes over.

use super::sites::{Mirror, assert_equal, create, shell, wait_equal, with_parents};
use anyhow::{Result, ensure};
use dtkv_client::Change;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::cut::{CLIENT, Cut};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use rustix::process::Signal;
use std::time::Duration;

const KEY: &str = "app.key";
/// Only the write of such a value is held back.
const LARGE_BYTES: usize = 8_000;

/// Returns the first byte of each value that the target's key has had, and the number of repairs.
async fn write_late(name: &str, depth: u32) -> Result<(String, f64)> {
    let cluster =
        Cluster::start(name, "it holds back a write", ClusterOptions::new(1, 1).with_cuts()).await?;
    let source = create(&cluster, "from", depth, 1).await?;
    let target = create(&cluster, "to", depth, 1).await?;
    let mut events = target.watch_events(KEY).start();
    events.begun().await?;
    let shell = shell(&cluster, "from", &cluster, "to")?;
    let (node, proxy) = &cluster.cuts().address_map()[0];
    let former = Mirror::start(&shell, &format!("--hold 2s --timeout 1m --to-address-map {node}={proxy}"))?;
    source.put_with(KEY, "1", with_parents()).await?;
    wait_equal(&source, &target, "").await?;
    let next = Mirror::start(&shell, "--hold 2s")?;
    next.wait_for("standing by").await?;
    ensure!(next.metric("active").await? == 0.0 && former.metric("active").await? == 1.0);

    cluster.cuts().add(Cut { from: Some(CLIENT), bytes_min: LARGE_BYTES, ..Cut::default() });
    source.put(KEY, "2".repeat(LARGE_BYTES)).await?;
    wait_until("a write on its way", WAIT_TIMEOUT, async || Ok(cluster.cuts().has_held_back())).await?;
    former.signal(Signal::STOP)?;
    source.put(KEY, "3").await?;
    next.wait_for("caught up").await?;
    assert_equal(&source, &target, "").await?;

    let passed = cluster.cuts().passed(1);
    cluster.cuts().reconnect();
    wait_until("the late write", WAIT_TIMEOUT, async || {
        Ok(cluster.cuts().passed(1) > passed + LARGE_BYTES as u64)
    })
    .await?;
    if depth > 0 {
        next.wait_for("repaired 1 key").await?;
        assert_equal(&source, &target, "").await?;
    }
    former.signal(Signal::CONT)?;
    former.wait_for("standing by").await?;
    let repaired = next.metric("repaired_keys_total").await?;
    next.stop().await?;
    source.put(KEY, "4").await?;
    let mut values = String::new();
    while !values.ends_with('4') {
        if let Change::Event(event) = tokio::time::timeout(Duration::from_secs(60), events.next()).await?? {
            values.extend(event.value.map(|value| char::from(value[0])));
        }
    }
    former.stop().await?;
    cluster.finish()?;
    Ok((values, repaired))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_write_is_fenced_in_the_partition_of_the_lock() -> Result<()> {
    let (values, repaired) = write_late("mirror-fenced", 0).await?;
    promise!(values.ends_with("1234") && repaired == 0.0, "{values}, with {repaired} repairs");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_write_is_repaired_in_other_partitions() -> Result<()> {
    let (values, repaired) = write_late("mirror-repaired", 1).await?;
    ensure!(values.ends_with("123234") && repaired == 1.0, "{values}, with {repaired} repairs");
    Ok(())
}
