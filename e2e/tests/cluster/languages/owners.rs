//! Registrations, locks and leaderships are kept while nodes fail, lost while their client is paused or cut off, and
//! given up when they are closed.

use super::scenario::{self, App, PARTS, each, stored, wait_stored};
use anyhow::{Context, Result, ensure};
use dtkv_client::{Group, ListOptions, Node, RemoveOptions};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::checker::{locks, promise};
use dtkv_e2e::languages::{Network, Object, WAIT_TIMEOUT};
use futures::future::try_join_all;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::Instant;

/// A TTL so long that no expiry or renewal can make a test pass by accident.
const LONG_MS: u64 = 600_000;

/// The temporary nodes in a directory: the queue of a lock, or the registered services.
async fn entries(group: &Group, directory: &str) -> Result<Vec<Node>> {
    Ok(group.list(directory, ListOptions::default()).await?.nodes)
}

pub async fn wait_entries(group: &Group, directory: &str, count: usize) -> Result<()> {
    wait_until(&format!("{count} entries in {directory}"), WAIT_TIMEOUT, async || {
        let entries = entries(group, directory).await?;
        Ok(if entries.len() == count { Ok(()) } else { Err(entries) })
    })
    .await
}

/// Waits until the TTL of the only entry grows, without the entry being written again.
async fn wait_renewed(group: &Group, directory: String) -> Result<()> {
    let mut last: Option<Node> = None;
    wait_until(&format!("a renewal in {directory}"), WAIT_TIMEOUT, async || {
        let now = entries(group, &directory).await?.pop().context("no entry")?;
        let before = last.replace(now.clone()).filter(|before| before.update_index == now.update_index);
        let is_renewed = before.is_some_and(|before| before.ttl_remaining_ms < now.ttl_remaining_ms);
        Ok(if is_renewed { Ok(()) } else { Err(now) })
    })
    .await
}

/// A client with a registration, a lock and a leadership below one directory.
struct Owner<'a> {
    app: &'a App,
    directory: String,
    store: Object<'a>,
    registration: Object<'a>,
    lock: Object<'a>,
    leadership: Object<'a>,
}

impl<'a> Owner<'a> {
    async fn start(app: &'a App, directory: &str, ttl_ms: u64) -> Result<Owner<'a>> {
        let store = app.connect(json!({ "keyspace": PARTS })).await?;
        let request =
            |name| json!({ "key": format!("{directory}.{name}"), "value": "web:80", "ttl_ms": ttl_ms });
        let registration = store.call("register", request("services.one")).await?;
        let lock = store.call("lock", request("lock")).await?;
        let leadership = store.call("elect", request("election")).await?;
        Ok(Owner { app, directory: app.driver.key(directory), store, registration, lock, leadership })
    }

    fn key(&self, name: &str) -> String {
        format!("{}.{name}", self.directory)
    }

    fn owned(&self) -> [&Object<'a>; 3] {
        [&self.registration, &self.lock, &self.leadership]
    }

    async fn wait_lost(&self) -> Result<()> {
        try_join_all(self.owned().map(|it| it.call("lost", json!({})))).await.map(drop)
    }

    async fn writes_are_fenced(&self) -> Result<()> {
        let key = self.key("work");
        let guard = self.lock.id;
        let put = json!({ "op": "put", "key": key, "value": "late" });
        for (op, request) in [
            ("put", json!({ "guard": self.leadership.id, "key": key, "value": "late" })),
            ("put", json!({ "guard": guard, "key": key, "value": "late" })),
            ("remove", json!({ "guard": guard, "key": key })),
            ("cas", json!({ "guard": guard, "key": key, "new": "late" })),
            ("batch_put", json!({ "guard": guard, "items": [[key, "late"]] })),
            ("txn", json!({ "guard": guard, "if": [], "then": [put], "else": [] })),
        ] {
            self.store.refused(op, request, "FENCED").await?;
        }
        Ok(())
    }

    async fn waiter_outlasts_its_directory(&self, group: &Group) -> Result<()> {
        let (order, name) = (self.key("order"), self.key("order.lock"));
        group.mkdir(&order).await?;
        let lock = group.lock(&name)?;
        let grant = lock.try_lock(2 * WAIT_TIMEOUT, WAIT_TIMEOUT).await?.context("the lock is free")?;
        let waiter = self.store.send("lock", json!({ "key": name, "ttl_ms": LONG_MS })).await?;
        wait_entries(group, &name, 2).await?;
        group
            .guarded(&grant)
            .remove_with(&order, RemoveOptions { recursive: true, expect_index: None })
            .await?;
        waiter.success().await.map(drop)
    }

    /// Another client takes over while this one is paused.
    async fn pause(&self, group: &Group) -> Result<()> {
        let service = self.key("services.one");
        let name = self.key("lock");
        self.store
            .check("leader", json!({ "key": self.key("election") }), json!({ "value": "web:80" }))
            .await?;
        self.app.driver.signal(Signal::STOP)?;
        let lock = group.lock(&name)?;
        let grant =
            lock.try_lock(2 * WAIT_TIMEOUT, WAIT_TIMEOUT).await?.context("the lock did not expire")?;
        wait_entries(group, &self.key("election"), 0).await?;
        wait_stored(group, &service, None).await?;
        group.put_temp(&service, "another process", 2 * WAIT_TIMEOUT).await?;

        self.app.driver.signal(Signal::CONT)?;
        self.wait_lost().await?;
        self.writes_are_fenced().await?;
        for owned in self.owned() {
            // A library may report the loss again.
            let _ = owned.send("close", json!({})).await?.reply().await?;
        }
        let value = stored(group, &service).await?;
        promise!(value.as_deref() == Some("another process"), "the key of another owner became {value:?}");

        let again = self.store.send("lock", json!({ "key": name, "ttl_ms": LONG_MS })).await?;
        wait_entries(group, &name, 2).await?;
        lock.unlock().await?;
        let token = again.success().await?.number("token")?;
        locks::verify_queue(&[self.lock.number("token")?, grant.fencing_token(), token])?;
        group.remove(&service).await?;
        self.store.call("register", json!({ "key": service, "value": "web:81", "ttl_ms": LONG_MS })).await?;
        self.store
            .check("get", json!({ "key": service }), json!({ "node": { "value": "web:81", "temp": true } }))
            .await?;
        self.waiter_outlasts_its_directory(group).await?;

        self.store.close().await?;
        ensure!(group.get(&name).await?.is_none(), "a closed client holds its lock");
        ensure!(group.get(&service).await?.is_none(), "a closed client is registered");
        Ok(())
    }
}

/// No node can report this loss, so the library has to go by its own clock.
async fn cut_off(app: &App) -> Result<()> {
    const TTL_MS: u64 = 4_000;
    let owner = Owner::start(app, "~.cut", TTL_MS).await?;
    app.balancer.set(Network::HoldsResponses);
    let began = Instant::now();
    owner.wait_lost().await?;
    // The margin is for a busy machine.
    ensure!(
        began.elapsed().as_millis() < u128::from(TTL_MS + 1_500),
        "the loss was reported after {:?}",
        began.elapsed()
    );
    app.balancer.set(Network::Healthy);
    owner.store.close().await
}

async fn wait_and_give_up(app: &App, group: &Group) -> Result<()> {
    let owner = Owner::start(app, "~.queue", LONG_MS).await?;
    let key = owner.key("lock");
    let other = app.connect(json!({ "keyspace": PARTS })).await?;
    owner.registration.close().await?;
    ensure!(group.get(owner.key("services.one")).await?.is_none(), "a closed registration exists");
    // A lock also excludes the other threads of its own client.
    for (store, wait_ms) in [(&other, 0), (&other, 500), (&owner.store, 0), (&owner.store, 200)] {
        let request = json!({ "key": key, "ttl_ms": LONG_MS, "wait_ms": wait_ms });
        store.check("lock", request, json!({ "token": null })).await?;
        wait_entries(group, &key, 1).await?;
    }
    let next = owner.store.send("lock", json!({ "key": key, "ttl_ms": LONG_MS })).await?;
    owner
        .store
        .call("put", json!({ "key": owner.key("work"), "value": "1", "guard": owner.lock.id }))
        .await?;
    owner.lock.close().await?;
    locks::verify_queue(&[owner.lock.number("token")?, next.success().await?.number("token")?])?;
    other.close().await?;
    owner.store.close().await
}

/// Two candidates of each language lead one after another, and all languages see who leads.
async fn elect_in_turn(apps: &[App], group: &Group) -> Result<()> {
    const KEY: &str = "shop.all.election";
    let connect = async |app| App::connect(app, json!({ "keyspace": PARTS })).await;
    let stores = try_join_all(apps.iter().chain(apps).map(connect)).await?;
    let observers = try_join_all(stores.iter().map(|it| it.call("observe", json!({ "key": KEY })))).await?;
    let all_see = async |value: Value| {
        for (store, observer) in stores.iter().zip(&observers) {
            store.check("leader", json!({ "key": KEY }), json!({ "value": value })).await?;
            let is_seen = async || Ok(observer.events().pop().is_some_and(|event| event["value"] == value));
            wait_until(&format!("an observer that reports {value}"), WAIT_TIMEOUT, is_seen).await?;
        }
        anyhow::Ok(())
    };
    all_see(Value::Null).await?;
    let mut candidates = Vec::new();
    for (number, store) in stores.iter().enumerate() {
        let request = json!({ "key": KEY, "value": number.to_string(), "ttl_ms": LONG_MS });
        candidates.push(store.send("elect", request).await?);
        wait_entries(group, &format!("{KEY}.lock"), number + 1).await?;
    }
    let mut tokens = Vec::new();
    for (number, candidate) in candidates.into_iter().enumerate() {
        let leadership = candidate.success().await?;
        all_see(number.to_string().into()).await?;
        tokens.push(leadership.number("token")?);
        leadership.close().await?;
    }
    all_see(Value::Null).await?;
    try_join_all(stores.iter().map(Object::close)).await?;
    locks::verify_queue(&tokens)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_registrations_and_leaders_survive_nodes_but_not_a_pause_of_their_owner() -> Result<()> {
    let mut cluster = scenario::cluster("owners", 3).await?;
    let apps = App::start_all(&cluster).await?;
    let group = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    each(&apps, async |app| wait_and_give_up(app, &group).await).await?;
    elect_in_turn(&apps, &group).await?;
    each(&apps, cut_off).await?;

    let owners = each(&apps, async |app| Owner::start(app, "~.kept", 10_000).await).await?;
    let losses =
        try_join_all(owners.iter().flat_map(Owner::owned).map(|it| it.send("lost", json!({})))).await?;
    for node in cluster.node_ids() {
        cluster.node_mut(node).kill()?;
        let directories =
            owners.iter().flat_map(|it| ["services", "lock", "election.lock"].map(|name| it.key(name)));
        let renewals = try_join_all(directories.map(|directory| wait_renewed(&group, directory)));
        renewals.await.with_context(|| format!("without n{node}"))?;
        cluster.restart(node).await?;
    }
    ensure!(losses.into_iter().all(|loss| loss.is_running()), "a loss was reported despite the renewals");

    try_join_all(
        owners.iter().map(async |it| it.pause(&group).await.with_context(|| it.app.driver.describe())),
    )
    .await?;
    scenario::finish(apps, cluster).await
}
