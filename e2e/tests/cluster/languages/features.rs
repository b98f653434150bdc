//! Options of a client, new values of owners, stored cursors, refused items of batches, and the past.

use super::scenario::{self, App, PARTS, TREE, each, wait_stored};
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::languages::{Object, WAIT_TIMEOUT};
use serde_json::{Value, json};

/// A keyspace with a history.
const PAST: &str = "past";

/// Waits for the event with this value, and returns all events up to it.
async fn events_until(object: &Object<'_>, value: &str) -> Result<Vec<Value>> {
    wait_until(&format!("an event with {value:?}"), WAIT_TIMEOUT, async || {
        let events = object.events();
        let last = events.iter().position(|event| event["value"] == value);
        Ok(last.map(|last| events[..=last].to_vec()).ok_or(events))
    })
    .await
}

async fn options(app: &App) -> Result<()> {
    let address = format!(" https://{}/", app.balancer.address());
    let options = json!({ "keyspace": TREE, "addresses": [address], "in_memory": true, "count_calls": true });
    let store = app.connect(options).await?;
    let before = store.call("calls", json!({})).await?.number("count")?;
    store.call("put", json!({ "key": "~.options", "value": "1" })).await?;
    let after = store.call("calls", json!({})).await?.number("count")?;
    ensure!(after > before, "the interceptor did not see the put");
    store.close().await
}

async fn new_values(app: &App, cluster: &Cluster) -> Result<()> {
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    let store = app.connect(json!({ "keyspace": PARTS })).await?;
    let key = app.driver.key("~.web.1");
    let registration = store.call("register", json!({ "key": key, "value": "up", "ttl_ms": 6_000 })).await?;
    registration.call("set", json!({ "value": "draining" })).await?;
    store
        .check("get", json!({ "key": key }), json!({ "node": { "value": "draining", "temp": true } }))
        .await?;
    registration.send("set", json!({ "value": "" })).await?.failure().await?;

    // After a loss, the registration returns with the new value.
    let owner = group.get(&key).await?.and_then(|node| node.owner).context("no owner")?;
    let owner = owner.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    cluster.dtkv(&["-K", PARTS, "drop-owner", &owner]).await?.success()?;
    wait_stored(&group, &key, Some("draining")).await?;
    registration.close().await?;
    registration.send("set", json!({ "value": "late" })).await?.failure().await?;
    ensure!(group.get(&key).await?.is_none(), "a closed registration has written");

    let leader =
        store.call("elect", json!({ "key": "~.vote", "value": "starting", "ttl_ms": 60_000 })).await?;
    let observer = store.call("observe", json!({ "key": "~.vote" })).await?;
    events_until(&observer, "starting").await?;
    leader.call("set", json!({ "value": "ready" })).await?;
    events_until(&observer, "ready").await?;
    leader.close().await?;
    leader.send("set", json!({ "value": "late" })).await?.failure().await?;
    store.check("leader", json!({ "key": "~.vote" }), json!({ "value": null })).await?;
    store.close().await
}

/// Each language continues at the cursor of the next one, within a partition and above.
async fn cursors(apps: &[App], cluster: &Cluster) -> Result<()> {
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    let stores = each(apps, async |app| app.connect(json!({ "keyspace": PARTS })).await).await?;
    let values = |events: Vec<Value>| json!(Vec::from_iter(events.iter().map(|event| &event["value"])));
    group.mkdir("shop.feed.a").await?;
    for key in ["shop.feed", "shop.feed.a"] {
        let mut watches = Vec::new();
        for store in &stores {
            let watch = store.call("watch", json!({ "key": key })).await?;
            wait_until("the state", WAIT_TIMEOUT, async || Ok(!watch.events().is_empty())).await?;
            watches.push(watch);
        }
        let put = async |value| {
            stores[0].call("put", json!({ "key": "shop.feed.a.x", "value": value })).await?.number("index")
        };
        put("1").await?;
        let mut cursors = Vec::new();
        for watch in &watches {
            cursors.extend(events_until(watch, "1").await?.pop().map(|event| event["cursor"].clone()));
        }
        let second = put("2").await?;
        put("3").await?;
        cursors.rotate_left(1);
        for (store, cursor) in stores.iter().zip(cursors) {
            let mut requests = vec![json!({ "key": key, "cursor": cursor })];
            requests.extend((key == "shop.feed.a").then(|| json!({ "key": key, "from_index": second })));
            for request in requests {
                let seen = values(events_until(&store.call("watch", request.clone()).await?, "3").await?);
                ensure!(seen == json!(["2", "3"]), "{request} has delivered {seen}");
            }
        }
    }
    for store in stores {
        store.close().await?;
    }
    Ok(())
}

async fn the_past(app: &App) -> Result<()> {
    const REASON: &str = "größer: 100 % + more";
    let store = app.connect(json!({ "keyspace": PAST })).await?;
    store.call("put", json!({ "key": "~.b", "value": "kept" })).await?;
    let index = store.call("put", json!({ "key": "~.a", "value": "1" })).await?.number("index")?;
    store.call("put", json!({ "key": "~.a", "value": "2", "reason": REASON })).await?;
    store.call("remove", json!({ "key": "~.a" })).await?;
    let long = json!({ "key": "~.a", "value": "3", "reason": "ä".repeat(257) });
    store.send("put", long).await?.failure().await?;

    let changes = json!({ "changes": [
        { "key": "~.a", "before": "2", "after": null, "reason": "" },
        { "key": "~.a", "before": "1", "after": "2", "reason": REASON, "identity": "token:shop" },
        { "key": "~.a", "before": null, "after": "1", "index": index },
    ] });
    store.check("history", json!({ "key": "~.a", "page_size": 2 }), changes).await?;
    let below = store.call("history", json!({ "key": "~", "recursive": true })).await?.result;
    ensure!(below["changes"][3]["after"] == "kept" || below["changes"][4]["after"] == "kept", "{below}");

    store
        .check("get", json!({ "key": "~.a", "at_index": index }), json!({ "node": { "value": "1" } }))
        .await?;
    let nodes = json!({ "nodes": [{ "key": "~.a", "value": "1" }, { "key": "~.b", "value": "kept" }] });
    store.check("list", json!({ "key": "~", "at_index": index, "page_size": 1 }), nodes).await?;
    // Changes may share a millisecond, so the next one has to come later.
    let removed_ms = below["changes"][0]["time_ms"].as_u64().context("no time")?;
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    store.call("put", json!({ "key": "~.a", "value": "4" })).await?;
    store.check("get", json!({ "key": "~.a", "at_ms": removed_ms }), json!({ "node": null })).await?;
    store.refused("get", json!({ "key": "~.a", "at_ms": 1_000 }), "NO_HISTORY").await?;
    store.close().await?;

    let store = app.connect(json!({ "keyspace": TREE })).await?;
    store.refused("history", json!({ "key": "~" }), "NO_HISTORY").await?;
    store.close().await
}

async fn refused_items(app: &App) -> Result<()> {
    let store = app.connect(json!({ "keyspace": PARTS })).await?;
    store.call("mkdir", json!({ "key": "~.e.dir" })).await?;
    // The key `~` is above the partitions.
    let items = [["~.e.x", "1"], ["~", "2"], ["~.e.dir", "3"], ["~.f.x", "4"]];
    let codes = ["SUCCESS", "ABOVE_PARTITION", "DIR_EXISTS", "SUCCESS"];
    let in_part = json!({ "codes": codes, "failed": { "unknown": true } });
    store.check("batch_put", json!({ "items": items }), in_part).await?;
    let nothing = json!({ "codes": ["HAS_CHILDREN"], "failed": { "unknown": false } });
    store.check("batch_remove", json!({ "keys": ["~.e"] }), nothing).await?;
    store.close().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn options_new_values_cursors_and_the_past_are_the_same_in_every_language() -> Result<()> {
    let cluster = scenario::cluster("features", 1).await?;
    let apps = App::start_all(&cluster).await?;
    cursors(&apps, &cluster).await?;
    each(&apps, async |app| tokio::try_join!(options(app), new_values(app, &cluster))).await?;
    each(&apps, refused_items).await?;
    cluster.dtkv(&["keyspace", "create", PAST, "--replicas", "1", "--history", "1h"]).await?.success()?;
    each(&apps, the_past).await?;
    scenario::finish(apps, cluster).await
}
