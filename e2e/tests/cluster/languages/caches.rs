//! A cache shows whole writes only, says when it is behind, and never stops trying.

use super::scenario::{self, App, PARTS, each, rules};
use super::watches::wait_cached;
use anyhow::{Context, Result};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Group, TxnOp};
use dtkv_credentials::{Files, token};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::languages::{Network, Object, WAIT_TIMEOUT};
use serde_json::json;
use std::cell::Cell;
use std::time::Instant;

/// This many keys fill more than one page of a listing, and more than one response of a watch.
const KEYS: usize = 1_000;
const VALUE_BYTES: usize = 1_200;
/// A directory above the partitions, and the partition in it.
const DIRECTORIES: [&str; 2] = ["shop.whole", "shop.whole.a"];

/// Gives all keys the same new value in one write.
async fn write_all(group: &Group, round: usize) -> Result<()> {
    let value = format!("{round:0VALUE_BYTES$}");
    let put = |key| TxnOp::put(format!("{}.{key}", DIRECTORIES[1]), &value).create_parents();
    (0..KEYS).fold(group.txn(), |txn, key| txn.then(put(key))).commit().await?;
    Ok(())
}

async fn open_reporting<'a>(store: &Object<'a>, caches: &mut Vec<Object<'a>>) -> Result<()> {
    for key in DIRECTORIES {
        caches.push(store.call("cache", json!({ "key": key, "report": true })).await?);
    }
    Ok(())
}

/// Loads caches, and breaks their connections, while the keys change.
async fn follow_writes<'a>(app: &'a App, store: &Object<'a>) -> Result<Vec<Object<'a>>> {
    let mut caches = Vec::new();
    open_reporting(store, &mut caches).await?;
    let broken = app.balancer.broken();
    app.balancer.set(Network::LosesResponses);
    wait_until("broken connections", WAIT_TIMEOUT, async || Ok(app.balancer.broken() >= broken + 3)).await?;
    app.balancer.set(Network::Healthy);
    open_reporting(store, &mut caches).await?;
    Ok(caches)
}

async fn whole_writes(apps: &[App], stores: &[Object<'_>], group: &Group) -> Result<()> {
    write_all(group, 0).await?;
    let is_done = Cell::new(false);
    let write = async {
        for round in (1..).take_while(|_| !is_done.get()) {
            let began = Instant::now();
            write_all(group, round).await?;
            // Leave the readers their share of a busy machine's CPU.
            tokio::time::sleep(began.elapsed()).await;
        }
        anyhow::Ok(())
    };
    let follow = async {
        let all = apps.iter().zip(stores).map(|(app, store)| follow_writes(app, store));
        let caches = futures::future::try_join_all(all).await;
        is_done.set(true);
        caches
    };
    let ((), caches) = tokio::try_join!(write, follow)?;
    let whole = json!({ "count": KEYS, "distinct": 1 });
    for (app, caches) in apps.iter().zip(caches) {
        for cache in caches {
            wait_cached(&cache, group, DIRECTORIES[0]).await.with_context(|| app.driver.describe())?;
            wait_until("a report", WAIT_TIMEOUT, async || Ok(!cache.events().is_empty())).await?;
            for view in cache.events() {
                promise!(view == whole, "a cache showed {view} {}", app.driver.describe());
            }
            cache.close().await?;
        }
    }
    Ok(())
}

async fn wait_all(caches: &[Object<'_>], value: &str, is_behind: bool) -> Result<()> {
    for cache in caches {
        let expected = json!({ "values": { "~.config.a": value }, "behind": is_behind });
        let check = async || cache.check("cached", json!({}), expected.clone()).await;
        wait_until(&format!("a cache with {expected}"), WAIT_TIMEOUT, check).await?;
    }
    Ok(())
}

async fn put_all(apps: &[App], group: &Group, value: &str) -> Result<()> {
    for app in apps {
        let put = TxnOp::put(app.driver.key("~.config.a"), value).create_parents();
        group.txn().then(put).commit().await?;
    }
    Ok(())
}

async fn refusals(apps: &[App], stores: &[Object<'_>], cluster: &Cluster, group: &Group) -> Result<()> {
    put_all(apps, group, "first").await?;
    let mut caches = Vec::new();
    for store in stores {
        for key in ["~", "~.config"] {
            caches.push(store.call("cache", json!({ "key": key })).await?);
        }
    }
    wait_all(&caches, "first", false).await?;

    let token = Files::read(&cluster.keys().path("shop"))?.token.context("no token")?;
    let line = format!("shop = {:?}", token::hash(&token));
    cluster.set_rules(&rules(&["token:shop-with-a-mistake"], &line)).await?;
    wait_all(&caches, "first", true).await?;
    put_all(apps, group, "second").await?;
    cluster.set_rules(&rules(&["token:shop"], &line)).await?;
    wait_all(&caches, "second", false).await?;

    let admin = cluster.client().admin();
    admin.keyspace_destroy(PARTS).await?;
    wait_all(&caches, "second", true).await?;
    admin.keyspace_create(&NewKeyspace::new(PARTS).partition_depth(3).replicas(1)).await?;
    put_all(apps, group, "third").await?;
    wait_all(&caches, "third", false).await?;

    // The clients miss this replacement, after which `~` is no longer above the partitions.
    apps.iter().for_each(|app| app.balancer.set(Network::Down));
    admin.keyspace_destroy(PARTS).await?;
    admin.keyspace_create(&NewKeyspace::new(PARTS).partition_depth(1).replicas(1)).await?;
    put_all(apps, group, "fourth").await?;
    apps.iter().for_each(|app| app.balancer.set(Network::Healthy));
    wait_all(&caches, "fourth", false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn caches_show_whole_writes_and_return_after_refusals() -> Result<()> {
    let cluster = scenario::cluster("caches", 1).await?;
    let apps = App::start_all(&cluster).await?;
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    let stores = each(&apps, async |app| app.connect(json!({ "keyspace": PARTS })).await).await?;
    whole_writes(&apps, &stores, &group).await?;
    refusals(&apps, &stores, &cluster, &group).await?;
    for store in stores {
        store.close().await?;
    }
    scenario::finish(apps, cluster).await
}
