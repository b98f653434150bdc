//! Clients keep working while the nodes behind their addresses change: nodes hang, and the whole cluster is restored.

use super::owners::wait_entries;
use super::scenario::{self, App, STALL, each};
use crate::cluster::backups::command::Shell;
use crate::cluster::backups::restore::lose_everything;
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{Balancer, Network, Object, WAIT_TIMEOUT};
use futures::future::try_join_all;
use serde_json::json;
use std::time::{Duration, Instant};

/// A host name with underscores, as Docker Compose creates them.
const NAME: &str = "shop_dtkv_1";
const ADDRESSES: [&str; 3] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
/// More than twice the watches that a library puts on one connection at first.
const WAITERS: usize = 150;
/// Within this TTL, a waiter renews its entry in the queue three times, and may watch again each time.
const WAITER_TTL: Duration = Duration::from_secs(6);
/// Outlasts a restore, so that only a rewrite can replace the value of the backup.
const REGISTRATION_TTL_MS: u64 = 12_000;

async fn put(store: &Object<'_>) -> Result<()> {
    store.call("put", json!({ "key": "~.reached", "value": "1" })).await.map(drop)
}

/// The addresses hang one after another, so that the one that a library prefers hangs too.
async fn a_name_with_a_hanging_address(app: &App, cluster: &Cluster) -> Result<()> {
    let port = free_ports(1)?[0];
    let listen = async |host| Balancer::start_at(&format!("{host}:{port}"), cluster.endpoints()).await;
    let balancers = try_join_all(ADDRESSES.map(listen)).await?;
    let options = json!({ "group": 1, "addresses": [format!("{NAME}:{port}")] });
    let old = app.connect(options.clone()).await?;
    put(&old).await?;
    for balancer in &balancers {
        balancer.set(Network::HoldsResponses);
        let with_new_client = async {
            let new = app.connect(options.clone()).await?;
            put(&new).await?;
            new.close().await
        };
        tokio::try_join!(put(&old), with_new_client)?;
        balancer.set(Network::Healthy);
    }
    old.close().await
}

/// The watches of waiters need further connections. Those must not take the calls to an address that hangs.
async fn waiters_beside_a_hanging_node(app: &App, cluster: &Cluster) -> Result<()> {
    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    let hanging = Balancer::start(cluster.endpoints()).await?;
    hanging.set(Network::HoldsResponses);
    let store =
        app.connect(json!({ "group": 1, "addresses": [app.balancer.address(), hanging.address()] })).await?;
    store.call("mkdir", json!({ "key": "~.locks" })).await?;

    let keys = Vec::from_iter((0..WAITERS).map(|number| app.driver.key(&format!("~.locks.{number}"))));
    let locks = try_join_all(keys.iter().map(async |key| {
        let lock = group.lock(key)?;
        lock.try_lock(4 * WAIT_TIMEOUT, WAIT_TIMEOUT).await?.context("the lock is free")?;
        anyhow::Ok(lock)
    }))
    .await?;
    let mut waiters = Vec::new();
    for key in &keys {
        waiters
            .push(store.send("lock", json!({ "key": key, "ttl_ms": WAITER_TTL.as_secs() * 1_000 })).await?);
    }
    for key in &keys {
        wait_entries(&group, key, 2).await?;
    }

    let end = Instant::now() + WAITER_TTL;
    while Instant::now() < end {
        let began = Instant::now();
        store.call("get", json!({ "key": "~" })).await?;
        ensure!(began.elapsed() < STALL, "beside {WAITERS} waiters, a read took {:?}", began.elapsed());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    try_join_all(locks.iter().map(dtkv_client::Lock::unlock)).await?;
    for waiter in waiters {
        waiter.success().await?;
    }
    store.close().await
}

/// Each restore gives the cluster another id, and brings back the earlier value of a registration.
async fn two_restores(apps: &[App], cluster: &mut Cluster) -> Result<()> {
    let shell = Shell::new(cluster)?;
    let stores = each(apps, async |app| app.connect(json!({ "group": 1 })).await).await?;
    try_join_all(stores.iter().map(put)).await?;
    let request = json!({ "key": "~.service", "value": "0", "ttl_ms": REGISTRATION_TTL_MS });
    let registrations =
        try_join_all(stores.iter().map(|store| store.call("register", request.clone()))).await?;
    for restore in 1..=2 {
        shell.run("dtkv backup create backups").await?;
        let value = json!({ "value": restore.to_string() });
        try_join_all(registrations.iter().map(|registration| registration.call("set", value.clone())))
            .await?;
        lose_everything(cluster).await?;
        shell.run("dtkv backup restore backups/latest").await?;
        for (app, store) in apps.iter().zip(&stores) {
            let read = store.check("get", json!({ "key": "~.reached" }), json!({ "node": { "value": "1" } }));
            let describe = || format!("after restore {restore} {}", app.driver.describe());
            read.await.with_context(describe)?;
            put(store).await.with_context(describe)?;
            let has_value = async || {
                store.check("get", json!({ "key": "~.service" }), json!({ "node": value })).await.map(Some)
            };
            wait_until("the replaced value", WAIT_TIMEOUT, has_value).await.with_context(describe)?;
        }
    }
    try_join_all(stores.iter().map(Object::close)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_leave_hanging_nodes_and_follow_every_restore() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext().with("node.awaits_restore", true);
    let mut cluster = Cluster::start("languages-addresses", "the test destroys its node", options).await?;
    let hosts = ADDRESSES.map(|address| format!("{address} {NAME}\n")).concat();
    let apps = App::start_with_hosts(&cluster, &hosts).await?;
    each(&apps, async |app| a_name_with_a_hanging_address(app, &cluster).await).await?;
    each(&apps, async |app| waiters_beside_a_hanging_node(app, &cluster).await).await?;
    two_restores(&apps, &mut cluster).await?;
    scenario::finish(apps, cluster).await
}
