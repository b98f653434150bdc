//! Shared by all parts of the scenario: a cluster with TLS and rules, and an application in each language.

use anyhow::{Context, Result};
use dtkv_client::Group;
use dtkv_client::admin::NewKeyspace;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::languages::{Balancer, Driver, Language, Object, WAIT_TIMEOUT, bundles};
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A keyspace that is one tree.
pub const TREE: &str = "tree";
/// A keyspace in which `~` is above the partitions, and `~.a` is one.
pub const PARTS: &str = "parts";
/// Less than the 3 s after which a library gives up an attempt.
pub const STALL: Duration = Duration::from_millis(2_900);

/// No test listens on a privileged port.
const CLOSED_PORT: &str = "127.0.0.1:1";

/// Opens the prefix `shop` to these identities, and all of [`TREE`]. `token` is a line for `[tokens]`.
pub fn rules(who: &[&str], token: &str) -> String {
    format!(
        "mode = 'enforce'
         tokens.{token}
         allow = [
           {{ who = {who:?}, prefix = 'shop', verbs = ['read', 'write'] }},
           {{ who = {who:?}, keyspaces = ['*'], prefix = 'shop', verbs = ['read', 'write'] }},
           {{ who = {who:?}, keyspaces = ['{TREE}'], prefix = '', verbs = ['read', 'write'] }},
         ]"
    )
}

/// Starts nodes with group 1 and both keyspaces. The credentials `shop` have a token for them.
pub async fn cluster(part: &str, nodes: u64) -> Result<Cluster> {
    cluster_with(part, ClusterOptions::new(nodes, 1)).await
}

/// Like [`cluster`], with further settings.
pub async fn cluster_with(part: &str, options: ClusterOptions) -> Result<Cluster> {
    // Libraries notice a dead stream after two of these intervals.
    let options = options.with_rules().with("watch.progress_interval_ms", 2_000);
    let replicas = options.replicas;
    let cluster = Cluster::start(&format!("languages-{part}"), "the test sets rules", options).await?;
    for keyspace in [NewKeyspace::new(TREE), NewKeyspace::new(PARTS).partition_depth(3).shards(2)] {
        cluster.client().admin().keyspace_create(&keyspace.replicas(replicas)).await?;
    }
    cluster.set_rules(&rules(&["token:shop"], &cluster.keys().token("shop")?)).await?;
    Ok(cluster)
}

/// A process with one of the libraries, and its own balancer in front of the nodes.
pub struct App {
    pub driver: Driver,
    pub balancer: Balancer,
    /// The Rust client discovers the nodes. These addresses keep it behind the balancer.
    address_map: Vec<(String, String)>,
    credentials: Option<PathBuf>,
}

impl App {
    pub async fn start_all(cluster: &Cluster) -> Result<Vec<App>> {
        App::start_from(cluster, &bundles()?).await
    }

    pub async fn start_from(cluster: &Cluster, bundles: &Path) -> Result<Vec<App>> {
        let start = async |language| App::new(cluster, Driver::start(language, bundles)?).await;
        try_join_all(Language::selected()?.into_iter().map(start)).await
    }

    /// Like [`App::start_all`], with this text as `/etc/hosts`.
    pub async fn start_with_hosts(cluster: &Cluster, hosts: &str) -> Result<Vec<App>> {
        let start = async |language| {
            App::new(cluster, Driver::start_with_hosts(language, &bundles()?, Some(hosts))?).await
        };
        try_join_all(Language::selected()?.into_iter().map(start)).await
    }

    async fn new(cluster: &Cluster, driver: Driver) -> Result<App> {
        let mut balancer = Balancer::start(cluster.endpoints()).await?;
        let mut address_map = Vec::new();
        if driver.language() == Language::Rust {
            for node in cluster.endpoints() {
                address_map.push((node.clone(), balancer.add_route(node).await?));
            }
        }
        let credentials = cluster.credentials().map(|_| cluster.keys().path("shop"));
        Ok(App { driver, balancer, address_map, credentials })
    }

    pub fn is_rust(&self) -> bool {
        self.driver.language() == Language::Rust
    }

    /// The request `connect`. The options name a keyspace or group, and override the defaults.
    pub fn options(&self, options: Value) -> Value {
        // The timeout is longer than the test waits, so that the test notices if a library retries a permanent failure.
        let mut all =
            json!({ "addresses": [self.balancer.address()], "timeout_ms": 2_000 * WAIT_TIMEOUT.as_secs() });
        if let Some(credentials) = &self.credentials {
            all["credentials"] = json!(credentials);
        }
        if self.is_rust() {
            all["address_map"] = json!(self.address_map);
        }
        for (name, value) in options.as_object().into_iter().flatten() {
            all[name] = value.clone();
        }
        all
    }

    /// Extends the options, so that a client reaches the cluster only through a balancer in front of this node.
    pub fn only_through(&self, balancer: &Balancer, node: &str, mut options: Value) -> Value {
        options["addresses"] = json!([balancer.address()]);
        if self.is_rust() {
            let reachable = |other: &str| if other == node { balancer.address() } else { CLOSED_PORT };
            let pairs = self.address_map.iter().map(|(other, _)| (other, reachable(other)));
            options["addresses"] = json!([node]);
            options["address_map"] = json!(Vec::from_iter(pairs));
        }
        options
    }

    /// A store with a new client.
    pub async fn connect(&self, options: Value) -> Result<Object<'_>> {
        self.driver.library().call("connect", self.options(options)).await
    }

    /// A store of group 1 with a short timeout. It has already written, so it has a connection and a session.
    pub async fn impatient(&self) -> Result<Object<'_>> {
        let connect = async || self.connect(json!({ "group": 1, "timeout_ms": 2_000 })).await.map(Some);
        let store = wait_until("a connection", WAIT_TIMEOUT, connect).await?;
        let write = async || store.call("mkdir", json!({ "key": "~" })).await.map(drop);
        wait_until("a first write", WAIT_TIMEOUT, write).await?;
        Ok(store)
    }
}

/// Runs a step in all languages at the same time.
pub async fn each<'a, T>(apps: &'a [App], step: impl AsyncFn(&'a App) -> Result<T>) -> Result<Vec<T>> {
    try_join_all(apps.iter().map(|app| async { step(app).await.with_context(|| app.driver.describe()) }))
        .await
}

pub async fn finish(apps: Vec<App>, cluster: Cluster) -> Result<()> {
    try_join_all(apps.into_iter().map(|app| app.driver.finish())).await?;
    cluster.finish()
}

/// A value as the Rust client reads it.
pub async fn stored(group: &Group, key: &str) -> Result<Option<String>> {
    let value = group.get(key).await?.and_then(|node| node.value);
    Ok(value.map(|value| String::from_utf8_lossy(&value).into_owned()))
}

pub async fn wait_stored(group: &Group, key: &str, value: Option<&str>) -> Result<()> {
    let is_stored = async || Ok(stored(group, key).await?.as_deref() == value);
    wait_until(&format!("{value:?} in {key}"), WAIT_TIMEOUT, is_stored).await
}
