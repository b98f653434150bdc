//! A client keeps working while it can reach a node that can serve its calls.

use super::scenario::{self, App, PARTS, STALL, TREE, each};
use anyhow::{Result, ensure};
use dtkv_client::MkdirOptions;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{Balancer, WAIT_TIMEOUT};
use futures::future::try_join_all;
use serde_json::json;
use std::time::{Duration, Instant};

const EMPTY_NODE: u64 = 9;
/// The node's limit for one connection.
const STREAMS: usize = 270;

/// A new connection takes longer than a call may, so several calls have to wait for the same one.
async fn short_timeouts(app: &App, cluster: &Cluster) -> Result<()> {
    let balancer = Balancer::start(vec![cluster.node(1).client_address()]).await?;
    let options = app.only_through(
        &balancer,
        &cluster.node(1).client_address(),
        json!({ "group": 1, "timeout_ms": 400 }),
    );
    let connect = async || app.connect(options.clone()).await.map(Some);
    let store = wait_until("a client", WAIT_TIMEOUT, connect).await?;
    let read = async || store.call("get", json!({ "key": "~" })).await.map(drop);
    wait_until("a first read", WAIT_TIMEOUT, read).await?;
    balancer.delay_new_connections(Duration::from_secs(1));
    balancer.silence_open_connections();
    wait_until("a read after the stall", WAIT_TIMEOUT, read).await?;
    store.close().await
}

async fn an_empty_node(app: &App, cluster: &Cluster) -> Result<()> {
    // Only the first connection leads to that node. With round-robin, a library that opens two at once could always
    // miss.
    let mut nodes = vec![cluster.node(1).client_address(); 100];
    nodes[0] = cluster.node(EMPTY_NODE).client_address();
    for mut options in [json!({ "group": 1 }), json!({ "keyspace": TREE })] {
        for op in ["put", "cache"] {
            let balancer = Balancer::start(nodes.clone()).await?;
            options["addresses"] = if app.is_rust() {
                // This client assumes that an IP address is a single node, so give it a name.
                json!([balancer.address().replace("127.0.0.1", "localhost")])
            } else {
                json!([balancer.address()])
            };
            let store = app.connect(options.clone()).await?;
            store.call(op, json!({ "key": "~.reached", "value": "1" })).await?;
            store.close().await?;
        }
    }
    Ok(())
}

/// Encoded, this key exceeds the limit of metadata.
async fn a_long_lock(app: &App, cluster: &Cluster) -> Result<()> {
    let key = app.driver.key(&format!("~.long.{}", "ä".repeat(3_500)));
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    group.mkdir_with(app.driver.key("~.long"), MkdirOptions { create_parents: true }).await?;
    let store = app.connect(json!({ "keyspace": PARTS })).await?;
    let lock = store.call("lock", json!({ "key": key, "ttl_ms": 60_000 })).await?;
    lock.close().await?;
    ensure!(group.get(&key).await?.is_none(), "the lock was not released");
    store.close().await
}

async fn many_watches(app: &App) -> Result<()> {
    let store = app.connect(json!({ "group": 1 })).await?;
    store.call("get", json!({ "key": "~" })).await?;
    for number in 0..STREAMS + 5 {
        let began = Instant::now();
        store.call("cache", json!({ "key": "~.watched" })).await?;
        ensure!(began.elapsed() < STALL, "after {number} watches, a call took {:?}", began.elapsed());
    }
    store.close().await
}

/// The link needs 6 s for all values. If they were sent at once, each request would time out and be sent again.
async fn a_narrow_link(app: &App, cluster: &Cluster) -> Result<()> {
    const VALUES: usize = 24;
    let balancer = Balancer::start(vec![cluster.node(1).client_address()]).await?;
    balancer.limit_bandwidth(4_000_000);
    let store = app
        .connect(app.only_through(&balancer, &cluster.node(1).client_address(), json!({ "keyspace": PARTS })))
        .await?;
    let value = "x".repeat(1_000_000);
    let items = Vec::from_iter((0..VALUES).map(|partition| (format!("~.narrow-{partition}.a"), &value)));
    // The Rust client refuses a batch that exceeds one request.
    let batches = items.chunks(if app.is_rust() { 4 } else { VALUES }).map(|items| {
        store.check("batch_put", json!({ "items": items }), json!({ "codes": vec!["SUCCESS"; items.len()] }))
    });
    try_join_all(batches).await?;
    let sent = balancer.request_bytes();
    ensure!(sent < VALUES * value.len() * 3 / 2, "the client sent {sent} bytes for {VALUES} values");
    store.close().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_links_empty_nodes_long_keys_and_many_watches_stop_no_call() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with("limits.streams_per_connection_max", STREAMS);
    let mut cluster = scenario::cluster_with("reach", options).await?;
    let apps = App::start_all(&cluster).await?;
    cluster.start_unjoined(EMPTY_NODE).await?;
    each(&apps, async |app| {
        an_empty_node(app, &cluster).await?;
        a_long_lock(app, &cluster).await?;
        tokio::try_join!(short_timeouts(app, &cluster), many_watches(app))
    })
    .await?;
    each(&apps, async |app| a_narrow_link(app, &cluster).await).await?;
    scenario::finish(apps, cluster).await
}
