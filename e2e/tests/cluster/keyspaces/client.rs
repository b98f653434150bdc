//! The Rust client on keyspaces.

use anyhow::{Context, Result, bail, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::Code;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{AutoRenewalLock, Change, EventWatch, Group, Leadership, ListOptions, Node, TxnOp};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::TryStreamExt;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

const LONG: Duration = Duration::from_secs(600);

/// Creates a keyspace of depth 2, with a name that no other test has.
async fn create(cluster: &Cluster, shards: u32) -> Result<(String, Group)> {
    let name = format!("client-{}", std::process::id());
    cluster
        .client()
        .admin()
        .keyspace_create(&NewKeyspace::new(&name).partition_depth(2).shards(shards))
        .await?;
    Ok((name.clone(), cluster.client().keyspace(name).with_timeout(WAIT_TIMEOUT)))
}

fn keys(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number:04}")).collect()
}

async fn put_all(store: &Group, keys: &[String], value: &[u8]) -> Result<()> {
    for keys in keys.chunks(1000) {
        let written = store.batch_put(keys.iter().map(|key| (key, value))).await?;
        promise!(written.codes == vec![Code::Success; keys.len()], "{written:?}");
    }
    Ok(())
}

async fn next(watch: &mut EventWatch) -> Result<Change> {
    Ok(timeout(WAIT_TIMEOUT, watch.next()).await.context("no change")??)
}

/// Takes `count` events, each for one of the keys that are still expected.
async fn take(watch: &mut EventWatch, count: usize, expected: &mut BTreeSet<String>) -> Result<()> {
    let left = expected.len() - count;
    while expected.len() > left {
        let Change::Event(event) = next(watch).await? else { bail!("events are missing") };
        // A lagging replica may repeat a change that the first state already included.
        let is_in_state = event.key == "cart.first";
        promise!(is_in_state || expected.remove(str::from_utf8(&event.key)?), "repeated: {event:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_listings_owners_and_locks_work_across_shards() -> Result<()> {
    let cluster = Cluster::share("keyspace-client", 1).await?;
    let (name, store) = create(&cluster, 4).await?;
    tokio::spawn(dtkv_compatibility::keyspaces::use_partitions(cluster.client().clone(), name.clone()))
        .await??;

    let all = keys("cart.u", 600);
    put_all(&store, &all[..300], b"in frames").await?;
    put_all(&store, &all[300..], &[1; 5000]).await?;
    let listed: Vec<Node> =
        store.list_all("cart", ListOptions { limit: 70, ..Default::default() }).try_collect().await?;
    promise!(listed.iter().map(|node| &node.key).eq(&all), "{} nodes", listed.len());
    let read =
        store.batch_get(["none", "cart"].into_iter().chain(all.iter().map(String::as_str))).await?.nodes;
    promise!(
        read[0].is_none() && read[1].is_some() && read[2..].iter().flatten().eq(&listed),
        "a wrong batch"
    );
    ensure!(store.get("cart").await?.is_some_and(|node| node.dir) && !store.mkdir("none").await?.created);
    ensure!(store.get("none").await?.is_none());
    let refused = store.batch_remove([&all[0], "cart", "cart.none"]).await.err();
    let refused = refused.ok_or_else(|| anyhow::anyhow!("a batch with a refused item has succeeded"))?;
    let codes = dtkv_client::BatchWritten::from_error(refused)?.codes;
    ensure!(codes == [Code::Success, Code::AbovePartition, Code::NotFound], "{codes:?}");

    let temporary = keys("session.s", 20);
    let me = cluster.client().client_id();
    try_join_all(temporary.iter().map(|key| store.put_temp(key, "v", LONG))).await?;
    let one = store.in_partition(&temporary[0]);
    let owned = store.owned(me, ListOptions::default()).await?.nodes;
    ensure!(owned.iter().map(|node| &node.key).eq(&temporary) && store.keep_alive().await?.count == 20);
    ensure!(store.owner_labels(&owned).await?.iter().all(Option::is_some));
    let there = one.owned(me, ListOptions::default()).await?.nodes.len() as u32;
    ensure!((2..20).contains(&there) && one.drop_owner().await?.count == 1);
    ensure!(store.drop_owner().await?.count == 19);

    store.mkdir("job.a").await?;
    let lock = store.lock("job.a.lock")?;
    let guarded = store.guarded(&lock.try_lock(LONG, Duration::ZERO).await?.context("a free lock")?);
    guarded.txn().then(TxnOp::put("job.a.state", "mine")).commit().await?;
    let rival = cluster.new_client().await?.keyspace(&name);
    let (events, mut elected) = tokio::sync::mpsc::unbounded_channel();
    let election =
        AutoRenewalLock::start(rival.lock("job.a.lock")?, LONG, move |event| drop(events.send(event)))?;
    drop(lock);
    ensure!(matches!(timeout(WAIT_TIMEOUT, elected.recv()).await?, Some(Leadership::Acquired(_))));
    promise!(
        guarded.put("job.a.state", "late").await.is_err_and(|e| e.code() == Some(Code::Fenced)),
        "not fenced"
    );

    cluster.client().admin().keyspace_set_quota(&name, 1 << 20).await?;
    let full = wait_until("the quota", WAIT_TIMEOUT, async || {
        store.remove("job.a.more").await?;
        Ok(store.put("job.a.more", "v").await.err().ok_or("room"))
    })
    .await?;
    ensure!(full.reason() == Reason::QuotaExceeded && full.is_definite(), "{full}");
    let (put, removed) = tokio::join!(store.put("job.a.most", "v"), store.remove("job.a.state"));
    ensure!(put.is_err() && removed?.existed && rival.keep_alive().await?.count == 1);
    election.stop().await?;
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wide_watches_survive_slow_callers_lost_nodes_and_a_new_keyspace() -> Result<()> {
    let mut cluster =
        Cluster::start("keyspace-watch", "the test kills a node", ClusterOptions::new(3, 1)).await?;
    let (name, store) = create(&cluster, 4).await?;
    store.put("cart.first", "v").await?;
    // The client's only endpoint answers first, and so serves the watch.
    let watching = cluster.builder().connect([cluster.node(1).client_address()]).await?.keyspace(&name);
    let mut watch = watching.watch_events("cart").with_state().start();
    ensure!(matches!(next(&mut watch).await?, Change::Resynced(state) if state.nodes.len() == 2));

    // More than the client buffers. The cursors are in the middle of a response, and of an index.
    let all = keys("cart.u", 6000);
    let mut expected = BTreeSet::from_iter(all.clone());
    put_all(&store, &all[..5900], b"v").await?;
    for count in [7, 300] {
        take(&mut watch, count, &mut expected).await?;
        watch = watching.watch_events("cart").after(watch.cursor().context("no cursor")?).start();
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    take(&mut watch, 5900 - 307, &mut expected).await?;
    cluster.node_mut(1).kill()?;
    put_all(&store, &all[5900..], b"v").await?;
    take(&mut watch, 100, &mut expected).await?;
    cluster.restart(1).await?;
    let from_index = store.watch_events("cart").from(1).start().begun().await;
    ensure!(from_index.is_err_and(|error| error.code() == Some(Code::AbovePartition)));

    let cursor = watch.cursor().context("no cursor")?;
    let mut state = watching.watch("cart.first");
    ensure!(timeout(WAIT_TIMEOUT, state.next()).await??.exists());
    cluster.wait_ready().await?;
    cluster.client().admin().keyspace_destroy(&name).await?;
    for error in
        [timeout(WAIT_TIMEOUT, watch.next()).await?.err(), timeout(WAIT_TIMEOUT, state.next()).await?.err()]
    {
        ensure!(error.as_ref().is_some_and(|error| error.reason() == Reason::KeyspaceNotFound), "{error:?}");
    }
    create(&cluster, 2).await?;
    promise!(store.put("cart.first", "again").await?.created, "it has old data");
    let change = next(&mut watching.watch_events("cart").after(cursor).start()).await?;
    promise!(matches!(&change, Change::Resynced(state) if state.nodes.len() == 2), "{change:?}");
    cluster.finish()
}
