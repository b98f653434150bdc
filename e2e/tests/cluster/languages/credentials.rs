//! Tokens, certificates and the CA are replaced while the applications run.

use super::scenario::{self, App, each, rules, wait_stored};
use super::watches::{wait_cached, wait_seen};
use anyhow::{Context, Result, ensure};
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::{Name, Role};
use dtkv_credentials::{Files, token};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, Keys};
use dtkv_e2e::languages::{Network, Object, WAIT_TIMEOUT, grpcurl_as};
use futures::future::try_join_all;
use serde_json::json;
use std::time::{Duration, SystemTime};

fn role() -> Role {
    Role::Client("shop".to_owned())
}

/// The nodes accept the new token, and no earlier one. They also accept the certificate of [`role`].
async fn replace_token(cluster: &Cluster) -> Result<String> {
    let token = token::generate("shop")?;
    // Editors end a file with a line end.
    cluster.keys().store_token("shop", &format!("{token}\n"))?;
    let certificate = format!("cert:{}", Name::new(role(), cluster.cluster_id()));
    cluster.set_rules(&rules(&["token:shop", &certificate], &line(&token))).await?;
    Ok(token)
}

fn line(token: &str) -> String {
    format!("shop = {:?}", token::hash(token))
}

/// Afterwards, no connection is open, and no earlier certificate is trusted.
async fn replace_ca(cluster: &mut Cluster, token: &str) -> Result<()> {
    cluster.kill_all()?;
    let nodes = cluster.node_ids();
    let keys = cluster.keys_mut();
    keys.authority = Authority::create(&keys.cluster_id, SystemTime::now() - DAY, DAY * 10)?;
    keys.trusted = keys.authority.certificate().pem();
    keys.issue("operator", Role::Operator)?;
    keys.issue("certified", role())?;
    keys.store_token("shop", token)?;
    for node in nodes {
        keys.issue(&format!("n{node}"), Role::Node(node))?;
    }
    cluster.restart_all().await?;
    cluster.wait_ready().await
}

async fn grpcurl_is_kept_to_its_prefix(cluster: &Cluster) -> Result<()> {
    let shop = cluster.keys().path("shop");
    let follower = cluster.node(cluster.follower(1).await?).client_address();
    // The keys are shop.a and bank.
    for (key, expected) in [("c2hvcC5h", "\"index\""), ("YmFuaw==", "Code: PermissionDenied")] {
        let put = format!(r#"{{"group_id": 1, "key": "{key}", "value": "b25l"}}"#);
        let output =
            grpcurl_as(&shop, &["-max-time", "60", "-d", &put, &follower, "dtkv.v1.Kv/Put"])?.exit().await?;
        ensure!(output.stdout.contains(expected) || output.stderr.contains(expected), "{output:?}");
    }
    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    ensure!(group.get("shop.a").await?.is_some() && group.get("bank").await?.is_none());
    Ok(())
}

async fn nodes_of_another_ca_are_not_trusted(apps: &[App], cluster: &Cluster, token: &str) -> Result<()> {
    let credentials = Keys::create(cluster.keys().path("foreign"))?.store_token("shop", token)?;
    each(apps, async |app| {
        let options = json!({ "group": 1, "credentials": credentials, "timeout_ms": 2_000 });
        // A library may connect at once, or with its first call.
        let Ok(store) = app.connect(options).await else { return Ok(()) };
        let failed = store.send("get", json!({ "key": "~" })).await?.failure().await?;
        ensure!(!failed.message.contains(token), "the error shows the token");
        store.close().await
    })
    .await
    .map(drop)
}

/// Clients keep their previous files while the new ones are damaged or do not fit together, also for new connections.
async fn damage_files(apps: &[App], cluster: &Cluster) -> Result<()> {
    let keys = cluster.keys();
    let good = keys.files(role(), SystemTime::now())?;
    let next = keys.files(role(), SystemTime::now())?;
    let cut = Files { ca: good.ca.as_ref().map(|pem| pem[..pem.len() / 2].to_owned()), ..good.clone() };
    let half_renewed = Files { certificate: next.certificate, ..good.clone() };
    let credentials = keys.store("damaged", &good)?;
    let put = json!({ "key": "~.damaged", "value": "1" });
    let stores = each(apps, async |app| {
        let store = app.connect(json!({ "group": 1, "credentials": credentials })).await?;
        store.call("put", put.clone()).await?;
        Ok(store)
    })
    .await?;
    for files in [cut, half_renewed] {
        keys.store("damaged", &files)?;
        // Some libraries read their files at most once a second.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        try_join_all(apps.iter().zip(&stores).map(async |(app, store)| {
            let broken = app.balancer.broken();
            app.balancer.set(Network::Down);
            let pending = store.send("put", put.clone()).await?;
            let has_tried = async || Ok(app.balancer.broken() > broken || !pending.is_running());
            wait_until("a broken connection", WAIT_TIMEOUT, has_tried).await?;
            app.balancer.set(Network::Healthy);
            pending.success().await.with_context(|| app.driver.describe())
        }))
        .await?;
    }
    try_join_all(stores.iter().map(Object::close)).await.map(drop)
}

/// The retry of a write is refused, but its first attempt has happened.
async fn withdraw_rights(apps: &[App], stores: &[&Object<'_>], cluster: &Cluster, token: &str) -> Result<()> {
    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    let mut puts = Vec::new();
    for (app, store) in apps.iter().zip(stores) {
        store.call("put", json!({ "key": "~.last", "value": "1" })).await?;
        app.balancer.set(Network::HoldsResponses);
        puts.push(store.send("put", json!({ "key": "~.last", "value": "2" })).await?);
        wait_stored(&group, &app.driver.key("~.last"), Some("2")).await?;
    }
    cluster.set_rules(&rules(&["sa:bank/teller"], &line(token))).await?;
    for (app, put) in apps.iter().zip(puts) {
        app.balancer.set(Network::Healthy);
        let failed = put.failure().await?;
        promise!(failed.unknown, "a write that happened ended with {failed:?} {}", app.driver.describe());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_are_replaced_without_a_restart() -> Result<()> {
    let mut cluster = scenario::cluster("credentials", 3).await?;
    let apps = App::start_all(&cluster).await?;
    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    let watching = each(&apps, async |app| {
        let store = app.connect(json!({ "group": 1 })).await?;
        store.call("mkdir", json!({ "key": "~" })).await?;
        let watch = store.call("watch", json!({ "key": "~" })).await?;
        wait_seen(&watch, &[]).await?;
        Ok((store, watch))
    })
    .await?;

    let token = replace_token(&cluster).await?;
    for (app, (store, watch)) in apps.iter().zip(&watching) {
        store.call("put", json!({ "key": "~.token", "value": "1" })).await?;
        wait_seen(watch, &[app.driver.key("PUT ~.token 1")]).await?;
    }
    grpcurl_is_kept_to_its_prefix(&cluster).await?;
    nodes_of_another_ca_are_not_trusted(&apps, &cluster, &token).await?;

    damage_files(&apps, &cluster).await?;

    let credentials = cluster.keys().issue("certified", role())?;
    let certified = each(&apps, async |app| {
        let store = app.connect(json!({ "group": 1, "credentials": credentials })).await?;
        store.call("put", json!({ "key": "~.certificate", "value": "old" })).await?;
        Ok((store.call("cache", json!({ "key": "~" })).await?, store))
    })
    .await?;
    replace_ca(&mut cluster, &token).await?;
    for (app, (cache, store)) in apps.iter().zip(certified) {
        store.call("put", json!({ "key": "~.certificate", "value": "new" })).await?;
        wait_cached(&cache, &group, &app.driver.key("~")).await?;
        store.close().await?;
    }

    withdraw_rights(&apps, &Vec::from_iter(watching.iter().map(|(store, _)| store)), &cluster, &token)
        .await?;
    for (store, watch) in watching {
        wait_until("the end of the watch", WAIT_TIMEOUT, async || {
            let last = watch.events().pop().unwrap_or_default();
            Ok(if last["kind"] == "ERROR" && last["name"] == "FORBIDDEN" { Ok(()) } else { Err(last) })
        })
        .await?;
        store.close().await?;
    }
    scenario::finish(apps, cluster).await
}
