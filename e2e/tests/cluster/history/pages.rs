//! The pages of a history that spans shards.

use crate::cluster::http::curl::Curl;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::{HistoryLimits, KeyChange};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, wall_clock};
use futures::TryStreamExt;
use std::io::Write;

const YEAR: HistoryLimits = HistoryLimits { age_ms: 365 * 86_400_000, size_bytes: 0 };

#[tokio::test]
async fn they_have_every_change_once_while_a_clock_is_corrected_and_a_shard_splits() -> Result<()> {
    let Some(library) = wall_clock::library() else {
        // Unlike `println!`, this is not captured by the test harness.
        writeln!(std::io::stderr(), "skipped: pages of a history: libfaketime is not installed")?;
        return Ok(());
    };
    let options = ClusterOptions { wall_clocks: Some(library), ..ClusterOptions::new(1, 1).in_plaintext() };
    let cluster =
        Cluster::start("history-pages", "the test changes the wall clock of a node", options).await?;
    let clock = cluster.node(1).wall_clock.as_ref().context("the clock can be changed")?;
    let admin = cluster.client().admin();
    admin
        .keyspace_create(&NewKeyspace::new("past").partition_depth(1).shards(4).replicas(1).history(YEAR))
        .await?;
    let store = cluster.client().keyspace("past").with_timeout(WAIT_TIMEOUT);
    let every = HistoryOptions::default().recursive(true);
    let read_all = async || store.history_all("", every.clone()).try_collect::<Vec<KeyChange>>().await;

    clock.set("-1h")?;
    for round in 0..4 {
        store.batch_put((0..12).map(|number| (format!("k{number}"), round.to_string()))).await?;
    }
    let before = read_all().await?;
    let mut page = store.history("", every.clone().limit(17)).await?;
    let mut listed = std::mem::take(&mut page.changes);
    clock.set("+0")?;
    let is_redated = |now: &KeyChange| before.iter().all(|old| old.time_ms != now.time_ms);
    wait_until("all changes have new times", WAIT_TIMEOUT, async || {
        Ok(read_all().await?.iter().all(is_redated).then_some(()))
    })
    .await?;
    admin.keyspace_set_shards("past", 6, |_| ()).await?;
    while !page.continuation.is_empty() {
        page = store.history("", every.clone().limit(5).after(page.continuation)).await?;
        listed.append(&mut page.changes);
    }
    let [before, listed] = [before, listed].map(|changes| {
        let mut changes = Vec::from_iter(changes.into_iter().map(|change| (change.key, change.index)));
        changes.sort();
        changes
    });
    ensure!(before.len() == 48);
    promise!(listed == before, "the pages have {} changes of 48", listed.len());
    cluster.finish()
}

#[tokio::test]
async fn a_text_listing_of_the_past_is_whole_or_refused() -> Result<()> {
    let cluster = Cluster::share("history-text", 1).await?;
    let name = format!("history-text-{}", std::process::id());
    let admin = cluster.client().admin();
    admin.keyspace_create(&NewKeyspace::new(&name).partition_depth(1).shards(8).history(YEAR)).await?;
    let store = cluster.client().keyspace(&name).with_timeout(WAIT_TIMEOUT);
    // All are in one shard, which is asked for a quarter of a page.
    store.mkdir("d").await?;
    for thousand in 0..3 {
        store.batch_put((0..1_000).map(|number| (format!("d.{thousand}-{number}"), "v"))).await?;
    }
    let curl = Curl::new(&cluster, 1).await?.within(&name);
    let lines = curl.expect("", "keys/?recursive&at=0s", 200).await?.text().lines().count();
    promise!(lines == 3_001, "the listing has {lines} lines");
    store.batch_put(["a", "b", "c"].map(|key| (key, vec![b'v'; 600 << 10]))).await?;
    curl.steps(&[("", "keys/?recursive&at=0s", 413, "add ?limit")]).await?;
    admin.keyspace_destroy(&name).await?;
    cluster.finish()
}
