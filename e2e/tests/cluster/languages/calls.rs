//! Every library returns the same results and errors.

use super::scenario::{self, App, PARTS, TREE, each, wait_stored};
use anyhow::{Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{Balancer, Network, Object, WAIT_TIMEOUT};
use serde_json::json;

async fn single_keys(store: &Object<'_>) -> Result<()> {
    let key = || json!({ "key": "~.a.größe" });
    let put = |value| json!({ "key": "~.a.größe", "value": value });
    store.check("get", key(), json!({ "node": null })).await?;
    store.check("put", put("one"), json!({ "created": true })).await?;
    store.check("put", put("two"), json!({ "created": false })).await?;
    let index = store.call("put", put("三")).await?.number("index")?;
    let node =
        json!({ "key": "~.a.größe", "value": "三", "dir": false, "temp": false, "update_index": index });
    store.check("get", key(), json!({ "node": node })).await?;
    let put_at = |index| json!({ "key": "~.a.größe", "value": "four", "expect_index": index });
    store.refused("put", put_at(0), "CAS_MISMATCH").await?;
    store.call("put", put_at(index)).await?;
    store.refused("put", put_at(index), "CAS_MISMATCH").await?;

    store.refused("put", put(""), "INVALID_VALUE").await?;
    store.call("put", json!({ "key": "~.a.größe", "value": "", "allow_empty": true })).await?;
    store.check("get", key(), json!({ "node": { "value": "" } })).await?;

    for (request, swapped) in [
        (json!({ "key": "~.a.cas", "new": "1" }), true),
        (json!({ "key": "~.a.cas", "new": "2" }), false),
        (json!({ "key": "~.a.cas", "expect": "1", "new": "2" }), true),
        (json!({ "key": "~.a.cas", "expect": "1" }), false),
        (json!({ "key": "~.a.cas", "expect": "2" }), true),
    ] {
        store.check("cas", request, json!({ "swapped": swapped })).await?;
    }
    store.check("remove", json!({ "key": "~.a.cas" }), json!({ "existed": false })).await?;
    store.refused("remove", json!({ "key": "~.a" }), "HAS_CHILDREN").await?;
    store.check("remove", json!({ "key": "~.a", "recursive": true }), json!({ "existed": true })).await
}

async fn transactions(store: &Object<'_>) -> Result<()> {
    let index = store.call("put", json!({ "key": "~.t.from", "value": "1" })).await?.number("index")?;
    let put = json!({ "op": "put", "key": "~.t.to", "value": "2" });
    let get = json!({ "op": "get", "key": "~.t.to" });
    let failing = json!({ "if": [], "then": [put, { "op": "remove", "key": "~.t" }], "else": [] });
    store.refused("txn", failing, "HAS_CHILDREN").await?;
    let moving = json!({
        "if": [
            { "key": "~.t.from", "value": "1" },
            { "key": "~.t.from", "update_index": index },
            { "key": "~.t.to", "update_index": 0 },
        ],
        "then": [{ "op": "remove", "key": "~.t.from" }, put, get],
        "else": [get],
    });
    let node = json!({ "value": "2" });
    store.check("txn", moving.clone(), json!({ "succeeded": true, "nodes": [null, null, node] })).await?;
    store.check("txn", moving, json!({ "succeeded": false, "nodes": [node] })).await?;
    store.call("remove", json!({ "key": "~.t", "recursive": true })).await.map(drop)
}

async fn batches_and_pages(store: &Object<'_>) -> Result<()> {
    for _ in 0..2 {
        store.call("mkdir", json!({ "key": "~.b.dir" })).await?;
    }
    let items = [["~.b.x", "1"], ["~.c.x", ""], ["~.d.x", "4"], ["~.b.x", "5"]];
    let codes = ["SUCCESS", "SUCCESS", "SUCCESS", "SUCCESS_OVERWRITE"];
    store
        .check("batch_put", json!({ "items": items, "allow_empty": true }), json!({ "codes": codes }))
        .await?;
    let nodes = ["~.b", "~.c", "~.d"].map(|key| json!({ "key": key, "dir": true, "value": null }));
    store.check("list", json!({ "key": "~", "page_size": 2 }), json!({ "nodes": nodes })).await?;
    let nodes = ["~.b", "~.b.dir", "~.b.x", "~.c", "~.c.x", "~.d", "~.d.x"].map(|key| json!({ "key": key }));
    store
        .check("list", json!({ "key": "~", "page_size": 2, "recursive": true }), json!({ "nodes": nodes }))
        .await?;
    let keys = json!({ "keys": ["~.c.x", "~.b.none", "~.d.x", "~.b.x"] });
    let nodes = json!([{ "value": "" }, null, { "value": "4" }, { "value": "5" }]);
    store.check("batch_get", keys.clone(), json!({ "nodes": nodes })).await?;
    let removed = json!({ "codes": ["SUCCESS", "NOT_FOUND", "SUCCESS", "SUCCESS"], "failed": null });
    store.check("batch_remove", keys, removed).await
}

/// One request takes 1,024 items.
async fn many_items(store: &Object<'_>) -> Result<()> {
    let keys = Vec::from_iter((0..1_100).map(|number| format!("~.many.{number}")));
    let items = Vec::from_iter(keys.iter().map(|key| [key, key]));
    let nodes = Vec::from_iter(keys.iter().map(|key| json!({ "value": key })));
    let codes = json!({ "codes": vec!["SUCCESS"; keys.len()] });
    store.check("batch_put", json!({ "items": items }), codes.clone()).await?;
    store.check("batch_get", json!({ "keys": keys }), json!({ "nodes": nodes })).await?;
    store.check("batch_remove", json!({ "keys": keys }), codes).await
}

/// More than the 4 MiB that a request takes, and that gRPC libraries accept in a response.
async fn large_values(app: &App, cluster: &Cluster) -> Result<()> {
    // The Rust client does not compress, and refuses a batch that exceeds one request.
    if app.is_rust() {
        return Ok(());
    }
    let follower = Balancer::start(vec![cluster.node(cluster.follower(1).await?).client_address()]).await?;
    let store = app.connect(json!({ "group": 1, "addresses": [follower.address()], "gzip": true })).await?;
    let keys = Vec::from_iter((0..5).map(|key| format!("~.large.{key}")));
    let value = "x".repeat(1_000_000);
    store.call("batch_put", json!({ "items": Vec::from_iter(keys.iter().map(|key| [key, &value])) })).await?;
    let nodes = Vec::from_iter(keys.iter().map(|key| json!({ "key": key, "value": value })));
    store.check("batch_get", json!({ "keys": keys }), json!({ "nodes": nodes })).await?;
    let sent = follower.request_bytes();
    ensure!(sent < value.len(), "the client sent {sent} bytes, so it did not compress");
    store.close().await
}

async fn permanent_failures(app: &App) -> Result<()> {
    let put = |key| json!({ "op": "put", "key": key, "value": "1" });
    let across = json!({ "if": [], "then": [put("~.a"), put("~.b")], "else": [] });
    for (options, op, request, name, words) in [
        (json!({ "group": 999 }), "put", put("~.a"), "GROUP_NOT_FOUND", "999"),
        (json!({ "keyspace": "missing" }), "put", put("~.a"), "KEYSPACE_NOT_FOUND", "missing"),
        (json!({ "group": 1 }), "put", put("bank"), "FORBIDDEN", "token:shop may not write bank"),
        (json!({ "keyspace": PARTS }), "txn", across, "CROSS_PARTITION", "partition"),
    ] {
        let store = app.connect(options).await?;
        let message = store.refused(op, request, name).await?;
        ensure!(message.contains(words), "no {words:?} in: {message}");
        store.close().await?;
    }
    Ok(())
}

async fn lost_responses(app: &App, cluster: &Cluster) -> Result<()> {
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    let store = app.connect(json!({ "keyspace": PARTS })).await?;
    store.call("batch_put", json!({ "items": [["~.once.old", "1"]] })).await?;
    let txn = json!({
        "if": [{ "key": "~.once.key", "value": "2" }],
        "then": [{ "op": "put", "key": "~.once.key", "value": "3" }],
        "else": [],
    });
    // Each of these has another result if it is applied twice.
    for (op, request, value, field, first) in [
        ("put", json!({ "key": "~.once.key", "value": "1" }), Some("1"), "created", json!(true)),
        ("cas", json!({ "key": "~.once.key", "expect": "1", "new": "2" }), Some("2"), "swapped", json!(true)),
        ("txn", txn, Some("3"), "succeeded", json!(true)),
        ("remove", json!({ "key": "~.once.key" }), None, "existed", json!(true)),
    ] {
        app.balancer.set(Network::HoldsResponses);
        let pending = store.send(op, request).await?;
        wait_stored(&group, &app.driver.key("~.once.key"), value).await?;
        app.balancer.set(Network::Healthy);
        let result = pending.success().await?.result;
        promise!(result[field] == first, "{op} was applied twice: {result}");
    }
    store.close().await?;

    let store = app.impatient().await?;
    app.balancer.set(Network::HoldsResponses);
    let failed = store.send("put", json!({ "key": "~.unknown", "value": "1" })).await?.failure().await?;
    ensure!(failed.unknown && failed.message.contains("unknown"), "{failed:?}");
    app.balancer.set(Network::Healthy);
    store.close().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_writes_and_errors_are_the_same_in_every_language() -> Result<()> {
    let cluster = scenario::cluster("calls", 3).await?;
    let apps = App::start_all(&cluster).await?;
    let dead = format!("127.0.0.1:{}", free_ports(1)?[0]);
    each(&apps, async |app| {
        let names = json!({ "key": "%.nodes.a%2Eb%20c", "path": "/nodes/a.b c" });
        app.driver.library().check("path", json!({ "path": names["path"] }), names).await?;
        let addresses = [&dead, app.balancer.address()];
        let store = app.connect(json!({ "keyspace": TREE, "addresses": addresses, "async": true })).await?;
        single_keys(&store).await?;
        store.close().await?;
        for options in [json!({ "group": 1 }), json!({ "keyspace": TREE }), json!({ "keyspace": PARTS })] {
            let store = app.connect(options).await?;
            single_keys(&store).await?;
            transactions(&store).await?;
            batches_and_pages(&store).await?;
            // The Rust client refuses a batch that exceeds one request.
            if !app.is_rust() {
                many_items(&store).await?;
            }
            store.close().await?;
        }
        permanent_failures(app).await
    })
    .await?;
    each(&apps, async |app| lost_responses(app, &cluster).await).await?;
    each(&apps, async |app| large_values(app, &cluster).await).await?;
    scenario::finish(apps, cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_does_not_follow_its_address_to_another_cluster() -> Result<()> {
    let start = |name| Cluster::start(name, "the test needs two", ClusterOptions::new(1, 1).in_plaintext());
    let (mut own, other) = tokio::try_join!(start("languages-own"), start("languages-other"))?;
    let apps = App::start_all(&own).await?;
    let stores = each(&apps, App::impatient).await?;
    own.kill_all()?;
    let mut puts = Vec::new();
    for (app, store) in apps.iter().zip(&stores) {
        app.balancer.lead_to(other.endpoints());
        puts.push(store.send("put", json!({ "key": "~.stray", "value": "1" })).await?);
    }
    for (put, store) in puts.into_iter().zip(stores) {
        put.failure().await?;
        store.close().await?;
    }
    let stray = other.client().group(1).with_timeout(WAIT_TIMEOUT).get("shop").await?;
    promise!(stray.is_none(), "a client wrote to another cluster");
    other.finish()?;
    scenario::finish(apps, own).await
}
