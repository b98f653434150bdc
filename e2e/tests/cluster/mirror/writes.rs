//! Which writes arrive in the target of a mirror, and in which form.

use super::sites::{Mirror, assert_equal, create, shell, tree, wait_equal, with_parents};
use crate::cluster::backups::command::random_value;
use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use dtkv_client::plan::CopyOptions;
use dtkv_client::v1::HistoryLimits;
use dtkv_client::{Group, RemoveOptions, TxnOp, Update, WriteWatch};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::Cluster;
use std::time::Duration;

async fn pair(cluster: &Cluster, depth: u32, shards: [u32; 2]) -> Result<([String; 2], [Group; 2])> {
    let names = ["from", "to"].map(|side| format!("{}-{side}", cluster.keyspace_name()));
    let source = create(cluster, &names[0], depth, shards[0]).await?;
    let target = create(cluster, &names[1], depth, shards[1]).await?;
    Ok((names, [source, target]))
}

async fn finish(cluster: Cluster, names: [String; 2]) -> Result<()> {
    for name in names {
        cluster.client().admin().keyspace_destroy(&name).await?;
    }
    cluster.finish()
}

async fn next_keys(watch: &mut WriteWatch) -> Result<Vec<Bytes>> {
    let Update::Write(write) = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await?? else {
        bail!("a resync")
    };
    let mut keys = Vec::from_iter(write.events.into_iter().map(|event| event.key));
    keys.sort();
    Ok(keys)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_to_one_partition_arrives_as_one_and_nothing_temporary_does() -> Result<()> {
    let cluster = Cluster::share("mirror-whole", 1).await?;
    let (names, [source, target]) = pair(&cluster, 1, [2, 3]).await?;
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    // After a timeout or a lost lock, the mirror would repeat a write.
    let mirror = Mirror::start(&shell, "--timeout 1m --hold 1m")?;
    mirror.wait_for("caught up").await?;
    let mut watches = [&source, &target].map(|store| store.watch_writes("p"));
    for watch in &mut watches {
        watch.next().await?;
    }
    let mut arrives_whole = async |what: &str| {
        let written = next_keys(&mut watches[0]).await?;
        let arrived = next_keys(&mut watches[1]).await?;
        promise!(written == arrived, "{what}: {} of {} keys arrived together", arrived.len(), written.len());
        anyhow::Ok(())
    };
    for half in ["a", "b"] {
        let items = (0..1_000).map(|number| (format!("p.dir.{half}{number}"), "v"));
        source.batch_put_with(items, with_parents()).await?;
        arrives_whole("a batch").await?;
    }
    let txn =
        source.txn().then(TxnOp::remove("p.dir.a0")).then(TxnOp::put("p.dir.a0.x", "").create_parents());
    txn.then(TxnOp::mkdir("p.empty")).commit().await?;
    arrives_whole("a transaction").await?;
    let deep = (0..1_000).map(|number| (format!("p.deep.{number}{}", ".d".repeat(10)), "v"));
    source.batch_put_with(deep, with_parents()).await?;
    arrives_whole("a batch with more new parents than a plan takes").await?;
    let large = random_value()?;
    source.batch_put((0..3).map(|number| (format!("p.large{number}"), &large))).await?;
    arrives_whole("3 MiB").await?;
    source.apply(&source.plan_copy(&CopyOptions::new("p.dir", "p.copy")).await?).await?;
    arrives_whole("a copy of more keys than a transaction takes").await?;
    source.remove_with("p.dir", RemoveOptions { recursive: true, ..Default::default() }).await?;
    arrives_whole("a recursive removal").await?;

    let hour = Duration::from_secs(3_600);
    source.put_temp("p.temp", "v", hour).await?;
    source.make_temp_dir("p.session", hour).await?;
    source.put_with("p.session.cart.book", "1", with_parents()).await?;
    let _lock = source.acquire("p.lock", hour).await?;
    source.put("p.last", "v").await?;
    promise!(next_keys(&mut watches[1]).await? == ["p.last"], "a temporary node has arrived");
    assert_equal(&source, &target, "").await?;
    ensure!(
        mirror.metric("comparisons_total").await? == 1.0
            && mirror.metric("repaired_keys_total").await? == 0.0
    );
    let has_counted = async || Ok(mirror.metric("change_lag_seconds_count").await? > 6_000.0);
    wait_until("the lag of all changes", WAIT_TIMEOUT, has_counted).await?;
    mirror.stop().await?;
    finish(cluster, names).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_continues_at_the_cursor_and_carries_removals() -> Result<()> {
    let cluster = Cluster::share("mirror-restart", 1).await?;
    let (names, [source, target]) = pair(&cluster, 0, [1, 1]).await?;
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    let hour = Duration::from_secs(3_600);
    source.batch_put_with([("app.a", "1"), ("app.dir.b", "2"), ("other", "3")], with_parents()).await?;
    source.make_temp_dir("app.session", hour).await?;
    source.put("app.session.cart", "v").await?;
    target.put("own", "v").await?;
    let copied = shell.json("dtkv mirror app $TO --once").await?;
    ensure!(copied["created"] == 4 && copied["followed"] == 0, "{copied}");
    source.remove("app.dir.b").await?;
    source.put("app.a", "2").await?;
    let resumed = shell.json("dtkv mirror app $TO --once").await?;
    promise!(resumed["same"] == 0 && resumed["followed"] == 2, "{resumed}");
    let keys = Vec::from_iter(tree(&target, "").await?.into_keys());
    promise!(keys == ["app", "app.a", "app.dir", "own"], "{keys:?}");
    assert_equal(&source, &target, "app").await?;
    finish(cluster, names).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_grows_while_a_temporary_node_of_the_target_is_in_the_way() -> Result<()> {
    let cluster = Cluster::share("mirror-lag", 1).await?;
    let (names, [source, target]) = pair(&cluster, 0, [1, 1]).await?;
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    let mirror = Mirror::start(&shell, "")?;
    mirror.wait_for("caught up").await?;
    target.put_temp("key", "theirs", Duration::from_secs(3_600)).await?;
    source.put("key", "ours").await?;
    mirror.wait_for("a temporary node or a lock is in the way of key").await?;
    wait_until("a lag", WAIT_TIMEOUT, async || Ok(mirror.metric("lag_seconds").await? > 3.0)).await?;
    target.remove("key").await?;
    wait_equal(&source, &target, "").await?;
    wait_until("no lag", WAIT_TIMEOUT, async || Ok(mirror.metric("lag_seconds").await? < 2.0)).await?;
    mirror.wait_for("the lag is at most").await?;
    mirror.stop().await?;
    finish(cluster, names).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_return_after_a_temporary_directory_of_the_target_has_taken_them_along() -> Result<()> {
    let cluster = Cluster::share("mirror-temp-dir", 1).await?;
    let (names, [source, target]) = pair(&cluster, 0, [1, 1]).await?;
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    source.put_with("dir.key", "v", with_parents()).await?;
    target.make_temp_dir("dir", Duration::from_secs(3_600)).await?;
    let mirror = Mirror::start(&shell, "")?;
    mirror.wait_for("caught up").await?;
    target.remove_with("dir", RemoveOptions { recursive: true, ..Default::default() }).await?;
    wait_equal(&source, &target, "").await?;
    mirror.stop().await?;
    finish(cluster, names).await
}

/// The comparison has listed the key as a value, at the end of a page, when an event makes it a directory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_becomes_a_directory_during_a_comparison_keeps_its_keys() -> Result<()> {
    let cluster = Cluster::share("mirror-stale-page", 1).await?;
    let (names, [source, target]) = pair(&cluster, 0, [1, 1]).await?;
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    let fills_a_page = vec![b'v'; 600 << 10];
    source.batch_put(["a", "b", "k", "l"].map(|key| (key, &fills_a_page))).await?;
    target.batch_put(["k", "l"].map(|key| (key, &fills_a_page))).await?;
    target.put_temp("a", "in the way", Duration::from_secs(3_600)).await?;
    let mirror = Mirror::start(&shell, "--once --overwrite")?;
    mirror.wait_for("in the way of a").await?;
    source.txn().then(TxnOp::remove("k")).then(TxnOp::put("k.x", "v").create_parents()).commit().await?;
    wait_until("a lag", WAIT_TIMEOUT, async || Ok(mirror.metric("lag_seconds").await? > 1.0)).await?;
    target.remove("a").await?;
    mirror.exits(0, "followed").await?;
    assert_equal(&source, &target, "").await?;
    finish(cluster, names).await
}

mod long {
    use super::*;

    /// The peak memory of a mirror that copies this many values of 1 MiB.
    async fn peak_mib(cluster: &Cluster, values: usize) -> Result<u64> {
        let (names, [source, target]) = pair(cluster, 1, [1, 2]).await?;
        let value = random_value()?;
        for number in 0..values {
            source.put(format!("p{number}"), &value).await?;
        }
        let shell = shell(cluster, &names[0], cluster, &names[1])?;
        let mirror = Mirror::start(&shell, "")?;
        mirror.wait_for("caught up").await?;
        ensure!(target.get(format!("p{}", values - 1)).await?.is_some());
        let peak = mirror.peak_mib()?;
        mirror.stop().await?;
        for name in names {
            cluster.client().admin().keyspace_destroy(&name).await?;
        }
        Ok(peak)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_removal_whose_events_exceed_the_bound_arrives_by_a_comparison() -> Result<()> {
        let options = dtkv_e2e::cluster::ClusterOptions::new(1, 1);
        let cluster = Cluster::start("mirror-removal", "it has much data", options).await?;
        let (names, [source, target]) = pair(&cluster, 0, [1, 1]).await?;
        let name = "k".repeat(2_000);
        for batch in 0..80 {
            let items = (0..250).map(|number| (format!("dir.{name}{batch}-{number}"), "v"));
            source.batch_put_with(items, with_parents()).await?;
        }
        source.put("kept", "v").await?;
        let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
        let mirror = Mirror::start(&shell, "")?;
        mirror.wait_for("caught up").await?;
        source.remove_with("dir", RemoveOptions { recursive: true, ..Default::default() }).await?;
        mirror.wait_for("the watch of the source has missed changes").await?;
        wait_until("the removal", WAIT_TIMEOUT, async || Ok(target.get("dir").await?.is_none())).await?;
        assert_equal(&source, &target, "").await?;
        mirror.stop().await?;
        finish(cluster, names).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn memory_does_not_grow_with_the_data() -> Result<()> {
        let options = dtkv_e2e::cluster::ClusterOptions::new(1, 1);
        let cluster = Cluster::start("mirror-memory", "it has much data", options).await?;
        let small = peak_mib(&cluster, 20).await?;
        let large = peak_mib(&cluster, 160).await?;
        promise!(large < small + 40, "{small} MiB for 20 MiB of data, and {large} MiB for 160");
        cluster.finish()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_arrives_although_the_history_of_the_target_cannot_hold_it() -> Result<()> {
    let cluster = Cluster::share("mirror-unrecoverable", 1).await?;
    let (names, [source, target]) = pair(&cluster, 0, [1, 1]).await?;
    let history = HistoryLimits { age_ms: 86_400_000, size_bytes: 64 << 10 };
    cluster.client().admin().keyspace_set_history(&names[1], history).await?;
    let recursive = RemoveOptions { recursive: true, ..RemoveOptions::default() };
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    for key in ["early.value", "late.value"] {
        source.put_with(key, random_value()?, with_parents()).await?;
    }
    // One removal arrives as events, and the other one by a comparison or after a restart.
    let mirror = Mirror::start(&shell, "")?;
    wait_equal(&source, &target, "").await?;
    source.remove_with("early", recursive).await?;
    wait_equal(&source, &target, "").await?;
    mirror.stop().await?;
    source.remove_with("late", recursive).await?;
    let mirror = Mirror::start(&shell, "")?;
    wait_equal(&source, &target, "").await?;
    mirror.stop().await?;
    finish(cluster, names).await
}
