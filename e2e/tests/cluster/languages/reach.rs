//! A client keeps working while it can reach a node that can serve its calls.

use super::scenario::{self, App, PARTS, TREE, each};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{Balancer, PATIENCE};
use serde_json::json;
use std::time::{Duration, Instant};

const EMPTY_NODE: u64 = 9;
/// The node's limit for one connection. A library opens at most 256 watches on each.
const STREAMS: usize = 270;
/// Less than the 3 s after which a library gives up an attempt.
const STALL: Duration = Duration::from_millis(2_900);

/// A new connection takes longer than a call may, so several calls have to wait for the same one.
async fn short_timeouts(app: &App, cluster: &Cluster) -> Result<()> {
    let balancer = Balancer::start(vec![cluster.node(1).client_address()]).await?;
    let options = json!({ "group": 1, "addresses": [balancer.address()], "timeout_ms": 400 });
    let connect = async || app.connect(options.clone()).await.map(Some);
    let store = wait_until("a client", PATIENCE, connect).await?;
    let read = async || store.call("get", json!({ "key": "~" })).await.map(drop);
    wait_until("a first read", PATIENCE, read).await?;
    balancer.delay_new_connections(Duration::from_secs(1));
    balancer.silence_open_connections();
    wait_until("a read after the stall", PATIENCE, read).await?;
    store.close().await
}

async fn an_empty_node(app: &App, cluster: &Cluster) -> Result<()> {
    let empty = cluster.node(EMPTY_NODE).client_address();
    for mut options in [json!({ "group": 1 }), json!({ "keyspace": TREE })] {
        for op in ["put", "cache"] {
            // One address whose first connection leads to the empty node.
            let balancer = Balancer::start(vec![empty.clone(), cluster.node(1).client_address()]).await?;
            options["addresses"] = json!([balancer.address()]);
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
    let store = app.connect(json!({ "keyspace": PARTS })).await?;
    let lock = store.call("lock", json!({ "key": key, "ttl_ms": 60_000 })).await?;
    lock.close().await?;
    let left = cluster.client().keyspace(PARTS).with_timeout(PATIENCE).get(&key).await?;
    ensure!(left.is_none(), "the lock was not released");
    store.close().await
}

async fn many_watches(app: &App) -> Result<()> {
    let store = app.connect(json!({ "group": 1 })).await?;
    store.call("get", json!({ "key": "~" })).await?;
    for number in 0..STREAMS + 5 {
        let began = Instant::now();
        store.call("cache", json!({ "key": "~.watched" })).await?;
        ensure!(began.elapsed() < STALL, "after {number} caches, a call took {:?}", began.elapsed());
    }
    store.close().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_connections_empty_nodes_long_keys_and_many_watches_stop_no_call() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with("limits.streams_per_connection_max", STREAMS);
    let mut cluster = scenario::cluster_with("reach", options).await?;
    let apps = App::start_all(&cluster).await?;
    cluster.start_stranger(EMPTY_NODE).await?;
    each(&apps, async |app| {
        an_empty_node(app, &cluster).await?;
        a_long_lock(app, &cluster).await?;
        tokio::try_join!(short_timeouts(app, &cluster), many_watches(app))
    })
    .await?;
    scenario::finish(apps, cluster).await
}
