//! Watches, locks and registrations outlast the faults that a proxy for gRPC adds. nginx has the settings of the manual,
//! but chooses a node for each call.

use super::scenario::{self, App, each};
use super::watches::wait_seen;
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_client::Group;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use dtkv_e2e::languages::{Object, WAIT_TIMEOUT};
use futures::future::try_join_all;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::sleep;

const MANUAL: &str = include_str!("../../../../client/docs/proxies.md");
const BY_CONNECTION: &str = "hash $connection;";
/// While this file exists, nginx answers 404, as Traefik does until it has its routes.
const NO_ROUTES: &str = "no-routes";
const NO_ROUTES_TIME: Duration = Duration::from_secs(2);
const TTL: Duration = Duration::from_secs(10);
/// A library renews after a third of the TTL. From here on, that falls into the middle of [`NO_ROUTES_TIME`].
const BEFORE_RENEWAL: Duration = Duration::from_millis(2_300);
/// Longer than the TTL after the first renewal that the paused node delays.
const PAUSE: Duration = Duration::from_secs(16);

/// The proxy of one language.
struct Nginx {
    address: String,
    process: Child,
    directory: TempDir,
}

impl Nginx {
    async fn start(cluster: &Cluster, follower: u64) -> Result<Nginx> {
        let directory = tempfile::tempdir()?;
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let block = http_block(cluster, follower, &address, &directory.path().join(NO_ROUTES))?;
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .concat();
        // `user` counts only if the test runs as root.
        let config = format!(
            "user root; daemon off; master_process off; pid pid; error_log stderr; events {{}}
             http {{ access_log off; {paths} {block} }}"
        );
        std::fs::write(directory.path().join("nginx.conf"), config)?;
        let process = spawn(directory.path(), &address).await?;
        Ok(Nginx { address, process, directory })
    }

    async fn restart_without_routes(&mut self) -> Result<()> {
        let flag = self.directory.path().join(NO_ROUTES);
        self.process.kill().await?;
        std::fs::write(&flag, "")?;
        self.process = spawn(self.directory.path(), &self.address).await?;
        sleep(NO_ROUTES_TIME).await;
        Ok(std::fs::remove_file(flag)?)
    }
}

async fn spawn(directory: &Path, address: &str) -> Result<Child> {
    let mut command = Command::new(host::installed("http/nginx", "e2e/tools/http-clients.sh")?);
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory).kill_on_drop(true);
    let process = command.spawn()?;
    wait_until("nginx", WAIT_TIMEOUT, async || Ok(TcpStream::connect(address).await.is_ok())).await?;
    Ok(process)
}

/// Each kind of renewal gets an upstream that sends three calls in a row to the follower. So while that hangs, every
/// renewal needs four requests, for which only hedging leaves time.
fn http_block(cluster: &Cluster, follower: u64, address: &str, flag: &Path) -> Result<String> {
    let mut blocks = MANUAL.split("```nginx").skip(1).filter_map(|rest| rest.split("```").next());
    let printed = blocks.find(|block| block.contains(BY_CONNECTION)).context("no block for gRPC")?;
    let hanging = cluster.node(follower).client_address();
    let healthy = cluster.node(follower % 3 + 1).client_address();
    let mut upstreams = String::new();
    let mut routes = format!("if (-f {}) {{ return 404; }}", flag.display());
    for method in ["UpdateLease", "UpdateTtl"] {
        upstreams +=
            &format!("upstream {method} {{ server {hanging} weight=3 max_fails=0; server {healthy}; }}");
        routes += &format!("location = /dtkv.v1.Kv/{method} {{ grpc_pass grpc://{method}; }}");
    }
    let mut block = printed
        .replace(BY_CONNECTION, "")
        .replace("listen 9332", &format!("listen {address}"))
        .replace("location / ", &format!("{routes} location / "));
    for node in 1..=3 {
        block = block.replace(&format!("10.0.0.{node}:9332"), &cluster.node(node).client_address());
    }
    ensure!(block.contains(&routes) && !block.contains("10.0.0."), "the manual has another block: {block}");
    Ok(upstreams + &block)
}

/// A client behind its proxy, with a watch, a lock and a registration.
struct Service<'a> {
    app: &'a App,
    nginx: Nginx,
    store: Object<'a>,
    watch: Object<'a>,
    lock: Object<'a>,
    registered_at: u64,
}

impl<'a> Service<'a> {
    async fn start(app: &'a App, nginx: Nginx, group: &Group) -> Result<Service<'a>> {
        let store = app.connect(json!({ "group": 1, "addresses": [nginx.address] })).await?;
        store.call("mkdir", json!({ "key": "~.config" })).await?;
        let watch = store.call("watch", json!({ "key": "~.config" })).await?;
        wait_seen(&watch, &[]).await?;
        // Only an event shows that the stream has worked.
        group.put(app.driver.key("~.config.0"), "v").await?;
        wait_seen(&watch, &[app.driver.key("PUT ~.config.0 1")]).await?;
        let ttl_ms = TTL.as_secs() * 1_000;
        let lock = store.call("lock", json!({ "key": "~.lock", "ttl_ms": ttl_ms })).await?;
        store.call("register", json!({ "key": "~.service", "value": "web:80", "ttl_ms": ttl_ms })).await?;
        let registered_at = registered_at(app, group).await?;
        Ok(Service { app, nginx, store, watch, lock, registered_at })
    }

    /// Checks that nothing has been lost after this many faults.
    async fn check(&self, group: &Group, faults: usize) -> Result<()> {
        let key = |text: String| self.app.driver.key(&text);
        group.put(key(format!("~.config.{faults}")), "v").await?;
        let events = Vec::from_iter((0..=faults).map(|number| key(format!("PUT ~.config.{number} 1"))));
        wait_seen(&self.watch, &events).await?;
        let lost = self.lock.send("lost", json!({})).await?;
        self.store.call("put", json!({ "key": "~.guarded", "value": "v", "guard": self.lock.id })).await?;
        ensure!(lost.is_running(), "the lock was given up");
        ensure!(registered_at(self.app, group).await? == self.registered_at, "the key was registered again");
        Ok(())
    }
}

/// The index of the last put of the registration. Renewals do not change it.
async fn registered_at(app: &App, group: &Group) -> Result<u64> {
    let node = group.get(app.driver.key("~.service")).await?;
    Ok(node.context("the registration is gone")?.update_index)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_while_a_proxy_answers_404_or_passes_calls_to_a_hanging_node() -> Result<()> {
    host::needs("nginx");
    let options = ClusterOptions::new(3, 1).in_plaintext().with("watch.progress_interval_ms", 2_000);
    let mut cluster = Cluster::start("languages-proxies", "the test pauses a node", options).await?;
    let apps = App::start_all(&cluster).await?;
    let group = cluster.client().group(1).with_timeout(WAIT_TIMEOUT);
    let follower = cluster.follower(1).await?;

    let services = each(&apps, async |app| {
        let mut service = Service::start(app, Nginx::start(&cluster, follower).await?, &group).await?;
        sleep(BEFORE_RENEWAL).await;
        service.nginx.restart_without_routes().await?;
        service.check(&group, 1).await.context("after the answers 404")?;
        Ok(service)
    })
    .await?;

    cluster.node_mut(follower).pause()?;
    sleep(PAUSE).await;
    try_join_all(services.iter().map(async |service| {
        let describe = || format!("beside a hanging node {}", service.app.driver.describe());
        service.check(&group, 2).await.with_context(describe)
    }))
    .await?;
    cluster.node_mut(follower).resume()?;

    for service in services {
        service.store.close().await?;
    }
    scenario::finish(apps, cluster).await
}
