//! All languages work on the same keys while connections and nodes fail. Their histories go through the checkers.

use super::scenario::{self, App, PARTS, each, stored};
use super::watches::{wait_cached, wait_seen};
use super::workload::Workload;
use anyhow::{Context, Result, bail, ensure};
use dtkv_client::Group;
use dtkv_client::v1::WatchEventsRequest;
use dtkv_e2e::checker::events::{Event, Seen};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::checker::{self, locks};
use dtkv_e2e::cluster::{Cluster, LeaderFault};
use dtkv_e2e::languages::{Balancer, Network, Object, WAIT_TIMEOUT};
use futures::future::try_join_all;
use serde_json::{Value, json};

/// The clients of one language.
pub struct Clients<'a> {
    app: &'a App,
    /// Leads only to the node without a replica of the group.
    outsider: Balancer,
    group: Object<'a>,
    forwarded: Object<'a>,
    asynchronous: Object<'a>,
    parts: Object<'a>,
    watches: Vec<Object<'a>>,
    cache: Object<'a>,
}

impl<'a> Clients<'a> {
    pub async fn connect(app: &'a App, outsider: String, store: &Group) -> Result<Clients<'a>> {
        let connect = async |mut options: Value| {
            match store.keyspace_name() {
                Some(name) => options["keyspace"] = json!(name),
                None => options["group"] = json!(store.id()),
            }
            app.connect(options).await
        };
        let node = outsider.clone();
        let outsider = Balancer::start(vec![outsider]).await?;
        let group = connect(json!({})).await?;
        let forwarded = connect(app.only_through(&outsider, &node, json!({}))).await?;
        let asynchronous = connect(json!({ "async": true })).await?;
        let parts = app.connect(json!({ "keyspace": PARTS })).await?;
        group.call("mkdir", json!({ "key": "shop.log" })).await?;
        let mut watches = Vec::new();
        for store in [&group, &forwarded] {
            let watch = store.call("watch", json!({ "key": "shop.log" })).await?;
            wait_seen(&watch, &[]).await?;
            watches.push(watch);
        }
        let cache = parts.call("cache", json!({ "key": "shop" })).await?;
        Ok(Clients { app, outsider, group, forwarded, asynchronous, parts, watches, cache })
    }

    /// Several loops share a client, so that its numbered writes overlap.
    pub async fn work(&self, number: u32, load: &Workload) -> Result<()> {
        let name = |text| self.app.driver.key(text);
        let result = tokio::try_join!(
            load.repeat(name("~ keys"), 100, async || load.contend(number, &self.group).await),
            load.repeat(name("~ forwarded"), 100, async || load.contend(number, &self.forwarded).await),
            load.repeat(name("~ async"), 100, async || load.contend(number, &self.asynchronous).await),
            load.repeat(name("~ log"), 50, async || load.announce(number, &self.forwarded).await),
            load.repeat(name("~ batches"), 200, async || load.create(&self.parts).await),
            load.repeat(name("~ lock"), 200, async || load.increment(&self.group).await),
        );
        result.map(drop).with_context(|| self.app.driver.describe())
    }

    pub async fn close(self) -> Result<()> {
        try_join_all([&self.group, &self.forwarded, &self.asynchronous, &self.parts].map(Object::close))
            .await
            .map(drop)
    }

    /// Waits until the watches have reached the writes so far.
    async fn wait_watched(&self, load: &Workload) -> Result<()> {
        let last = load.log.borrow().keys().last().copied();
        let has_reached = |watch: &Object<'_>| watch.events().iter().any(|it| it["index"].as_u64() >= last);
        let reached =
            wait_until("the events", WAIT_TIMEOUT, async || Ok(self.watches.iter().all(has_reached)));
        reached.await.with_context(|| self.app.driver.describe())
    }
}

/// Each listing after the first is a gap between the events around it.
fn seen(watch: &Object<'_>) -> Result<Seen> {
    let mut seen = Seen::default();
    for event in watch.events().iter().skip(1) {
        match event["kind"].as_str() {
            Some("RESYNC") => seen.gaps.push((seen.events.last().map_or(0, |it| it.index), u64::MAX)),
            Some("NODE") => {}
            Some("PUT") => {
                let fields = json!(["key", "value", "index", "prev_index"].map(|name| &event[name]));
                let (key, value, index, prev_index) = serde_json::from_value(fields)?;
                seen.events.push(Event { key, value, index, prev_index });
                seen.gaps.iter_mut().for_each(|(_, end)| *end = (*end).min(index - 1));
            }
            _ => bail!("the watch reported {event}"),
        }
    }
    Ok(seen)
}

pub async fn progress(all: &[Clients<'_>], load: &Workload, when: &str) -> Result<()> {
    load.progress(when).await?;
    try_join_all(all.iter().map(|clients| clients.wait_watched(load))).await.map(drop)
}

async fn break_connections(all: &[Clients<'_>], load: &Workload) -> Result<()> {
    let balancers = || all.iter().flat_map(|clients| [&clients.app.balancer, &clients.outsider]);
    try_join_all(balancers().map(async |balancer| {
        balancer.set(Network::LosesResponses);
        wait_until("lost responses", WAIT_TIMEOUT, async || Ok(balancer.broken() >= 20)).await?;
        balancer.set(Network::Healthy);
        anyhow::Ok(())
    }))
    .await?;
    progress(all, load, "after lost responses").await?;
    balancers().for_each(Balancer::silence_open_connections);
    progress(all, load, "after silent connections").await?;
    check_no_gaps(all)
}

pub fn check_no_gaps(all: &[Clients<'_>]) -> Result<()> {
    for clients in all {
        for watch in &clients.watches {
            let has_resumed = seen(watch)?.gaps.is_empty();
            ensure!(has_resumed, "a watch started over {}", clients.app.driver.describe());
        }
    }
    Ok(())
}

async fn inject_faults(cluster: &mut Cluster, all: &[Clients<'_>], load: &Workload) -> Result<()> {
    progress(all, load, "at first").await?;
    break_connections(all, load).await?;
    for fault in [LeaderFault::Kill, LeaderFault::Pause, LeaderFault::Kill] {
        let leader = fault.begin(cluster, 1).await?;
        // Route around the leader, as a Service would. Calls on open connections have to notice the fault themselves.
        let others = cluster.running().filter(|node| *node != leader);
        let others = Vec::from_iter(others.map(|node| cluster.node(node).client_address()));
        all.iter().for_each(|clients| clients.app.balancer.lead_to(others.clone()));
        progress(all, load, &format!("after {fault:?} of n{leader}")).await?;
        fault.end(cluster, leader).await?;
        progress(all, load, &format!("with n{leader} again")).await?;
    }
    load.stop();
    Ok(())
}

pub async fn verify(cluster: &Cluster, store: &Group, all: &[Clients<'_>], load: &Workload) -> Result<()> {
    println!("{}", checker::check(&load.history.borrow())?);
    let count = stored(store, "shop.count").await?;
    locks::verify_increments(load.increments.take(), count.context("no count")?.parse()?)?;
    // Several writes can share an index, so only a later one shows that all of their events have arrived.
    load.announce(0, &all[0].group).await?;
    let parts = cluster.client().keyspace(PARTS).with_timeout(WAIT_TIMEOUT);
    for clients in all {
        let describe = || clients.app.driver.describe();
        clients.wait_watched(load).await?;
        for watch in &clients.watches {
            seen(watch)?.verify(&load.log.borrow(), u64::MAX).with_context(describe)?;
        }
        let created = wait_cached(&clients.cache, &parts, "shop").await.with_context(describe)?;
        load.created.borrow().verify(created as u64)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_repeated_or_reordered_while_connections_and_leaders_fail() -> Result<()> {
    let mut cluster = scenario::cluster("faults", 4).await?;
    let apps = App::start_all(&cluster).await?;
    let outsider = crate::cluster::plain_client::outsider(&cluster).await?;
    // Without a watch, a node keeps history for only 30 s, which a busy machine could exceed.
    let mut idle_watches = Vec::new();
    for node in cluster.running().filter(|node| *node != outsider) {
        let request = WatchEventsRequest { group_id: 1, keys: vec!["idle".into()], ..Default::default() };
        idle_watches.push(cluster.kv(node).await?.watch_events(request).await?);
    }
    let store = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    let all =
        each(&apps, async |app| Clients::connect(app, cluster.node(outsider).client_address(), &store).await)
            .await?;

    let load = Workload::new();
    let work = try_join_all(all.iter().zip(0..).map(|(clients, number)| clients.work(number, &load)));
    tokio::try_join!(work, inject_faults(&mut cluster, &all, &load))?;
    verify(&cluster, &store, &all, &load).await?;
    try_join_all(all.into_iter().map(Clients::close)).await?;
    scenario::finish(apps, cluster).await
}
