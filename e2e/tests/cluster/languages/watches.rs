//! Watches and caches follow a directory, also after their client was cut off.

use super::scenario::{self, App, PARTS, each};
use anyhow::{Result, ensure};
use dtkv_client::{Group, ListOptions};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::languages::{Network, Object, WAIT_TIMEOUT};
use futures::TryStreamExt;
use serde_json::{Map, Value, json};
use std::time::Duration;

const VALUE_BYTES: usize = 1_000_000;
const KEYS: usize = 5;

/// Kind, key and length of the value, for the last listing of a watch and the events since. None before a listing.
fn since_listing(watch: &Object<'_>) -> Option<Vec<String>> {
    let events = watch.events();
    let start = events.iter().rposition(|event| event["kind"] == "RESYNC")?;
    let describe = |it: &Value| {
        let kind = it["kind"].as_str().unwrap_or("NODE");
        let key = it["key"].as_str().unwrap_or_default();
        format!("{kind} {key} {}", it["value"].as_str().map_or(0, str::len))
    };
    let listed = events[start]["nodes"].as_array().into_iter().flatten();
    Some(listed.chain(&events[start + 1..]).map(describe).collect())
}

pub async fn wait_seen(watch: &Object<'_>, expected: &[String]) -> Result<()> {
    wait_until(&format!("the events {expected:?}"), WAIT_TIMEOUT, async || {
        let seen = since_listing(watch);
        Ok(if seen.as_deref() == Some(expected) { Ok(()) } else { Err(seen) })
    })
    .await
}

/// Waits until a cache has the values that the Rust client lists, and returns their number.
pub async fn wait_cached(cache: &Object<'_>, group: &Group, directory: &str) -> Result<usize> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let nodes: Vec<_> = group
        .list_all(directory, ListOptions { recursive: true, ..ListOptions::default() })
        .try_collect()
        .await?;
    let values: Map<_, _> =
        nodes.into_iter().filter_map(|it| Some((text(&it.key), text(&it.value?).into()))).collect();
    wait_until(&format!("a current copy of {directory}"), WAIT_TIMEOUT, async || {
        let cached = cache.call("cached", json!({})).await?.result;
        ensure!(cached["values"].as_object() == Some(&values), "{:.500}", cached.to_string());
        Ok(Some(values.len()))
    })
    .await
}

/// `~.a` is missing at first, and `~` is above the partitions.
async fn all_kinds_of_events(app: &App, cluster: &Cluster) -> Result<()> {
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    let key = |key| app.driver.key(key);
    let store = app.connect(json!({ "keyspace": PARTS })).await?;
    group.put(key("~.old"), "1").await?;
    let within = store.call("watch", json!({ "key": "~.a" })).await?;
    let above = store.call("watch", json!({ "key": "~" })).await?;
    let cache = store.call("cache", json!({ "key": "~" })).await?;
    cache.check("cached", json!({}), json!({ "values": { "~.old": "1" } })).await?;
    let expected =
        ["NODE ~.old 1", "MKDIR ~.a 0", "PUT ~.a.empty 0", "PUT ~.a.temp 2", "EXPIRE ~.a.temp 0"].map(key);
    wait_seen(&within, &[]).await?;
    wait_seen(&above, &expected[..1]).await?;

    store.call("put", json!({ "key": "~.a.empty", "value": "", "allow_empty": true })).await?;
    group.put_temp(key("~.a.temp"), "up", Duration::from_millis(100)).await?;
    wait_seen(&within, &expected[1..]).await?;
    wait_seen(&above, &expected).await?;
    wait_cached(&cache, &group, &key("~")).await?;

    within.close().await?;
    store.call("remove", json!({ "key": "~.a", "recursive": true })).await?;
    wait_cached(&cache, &group, &key("~")).await?;
    ensure!(within.events().iter().all(|event| event["kind"] != "REMOVE"), "a closed watch continues");
    cache.close().await?;
    // This also ends the other watch.
    store.close().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_caches_catch_up_from_the_history_or_else_from_a_listing() -> Result<()> {
    let cluster = scenario::cluster("watches", 1).await?;
    let apps = App::start_all(&cluster).await?;
    each(&apps, async |app| all_kinds_of_events(app, &cluster).await).await?;

    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    for directory in ["shop", "shop.big", "shop.small"] {
        group.mkdir(directory).await?;
    }
    group.put("shop.small.0", "1").await?;
    let followers = each(&apps, async |app| {
        let store = app.connect(json!({ "group": 1 })).await?;
        let watch = store.call("watch", json!({ "key": "shop.big" })).await?;
        wait_seen(&watch, &[]).await?;
        Ok((watch, store.call("cache", json!({ "key": "shop.small" })).await?, store))
    })
    .await?;

    let mut expected = Vec::new();
    // A group's history holds 16 MiB.
    for (round, writes, kind) in [(1, KEYS, "PUT"), (2, 4 * KEYS, "NODE")] {
        apps.iter().for_each(|app| app.balancer.set(Network::Down));
        group.remove(format!("shop.small.{}", round - 1)).await?;
        group.put(format!("shop.small.{round}"), "1").await?;
        for write in 0..writes {
            group.put(format!("shop.big.{}", write % KEYS), vec![b'x'; VALUE_BYTES]).await?;
        }
        apps.iter().for_each(|app| app.balancer.set(Network::Healthy));
        expected = (0..KEYS).map(|key| format!("{kind} shop.big.{key} {VALUE_BYTES}")).collect();
        for (watch, cache, _) in &followers {
            wait_seen(watch, &expected).await?;
            wait_cached(cache, &group, "shop.small").await?;
        }
    }

    group.remove("shop.big.0").await?;
    expected.push("REMOVE shop.big.0 0".to_owned());
    for (watch, _, store) in followers {
        wait_seen(&watch, &expected).await?;
        store.close().await?;
    }
    scenario::finish(apps, cluster).await
}
