//! Isolation: other calls keep working beside a full quota or a stopped group.

use crate::cluster::http::curl::Curl;
use anyhow::{Context, Result, ensure};
use dtkv_client::Change;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::failure::Reason;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, http_get};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

async fn wait_for_status(address: &str, path: &str, status: u16) -> Result<()> {
    let what = format!("{status} for {path}");
    wait_until(&what, WAIT_TIMEOUT, async || Ok(http_get(address, path).await?.0 == status)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_keyspace_keeps_its_applications_alive_within_a_reserve() -> Result<()> {
    let cluster = Cluster::share("reserve", 1).await?;
    let name = cluster.keyspace_name();
    cluster.client().admin().keyspace_create(&NewKeyspace::new(&name).quota_bytes(10_000)).await?;
    let store = cluster.client().keyspace(&name);
    store.put("flag", "false").await?;
    store.put("large", vec![0; 900_000]).await?;

    let register = async |number: u32| store.put_temp(format!("web{number}"), vec![0; 4_000], HOUR).await;
    let (grown, registered) = tokio::join!(store.put("new", "v"), register(0));
    ensure!(grown.is_err_and(|error| error.reason() == Reason::QuotaExceeded));
    registered?;
    let mut count = 1;
    let refusal = loop {
        match register(count).await {
            Ok(_) => count += 1,
            Err(error) => break error,
        }
        ensure!(count < 100, "the reserve has no end");
    };
    ensure!(count > 50 && refusal.message().contains("reserve"), "after {count}: {refusal}");

    register(0).await?;
    store.put("flag", "true").await?;
    store.lock("leader")?.try_lock(HOUR, Duration::ZERO).await?.context("the lock is free")?;
    // The full quota is a warning in the status, which other tests expect to be clean.
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_shard_holds_up_neither_load_balancers_nor_heartbeats() -> Result<()> {
    let mut cluster = Cluster::start("stopped-shard", "it kills nodes", ClusterOptions::new(3, 1)).await?;
    let new = NewKeyspace::new("pairs").partition_depth(1).shards(8).replicas(2);
    cluster.client().admin().keyspace_create(&new).await?;
    let http = cluster.node(1).http_address();
    let client = cluster.node(1).client_address();
    wait_for_status(&http, "/readyz", 200).await?;

    cluster.node_mut(3).kill()?;
    wait_for_status(&http, "/readyz", 503).await?;
    wait_for_status(&http, "/readyz?joined&serving", 200).await?;
    wait_for_status(&client, "/v1/health", 200).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let heartbeat = [("-X PATCH", "/v1/keyspaces/pairs/owners/me?timeout=60s", 503, "of 8 shards have done")];
    tokio::time::timeout(Duration::from_secs(30), curl.steps(&heartbeat))
        .await
        .context("the heartbeat")??;

    cluster.node_mut(2).kill()?;
    wait_for_status(&client, "/v1/health", 503).await?;
    wait_for_status(&http, "/readyz?joined&serving", 503).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_returning_node_learns_of_a_keyspace_while_the_catalog_has_no_quorum() -> Result<()> {
    const NEW: &str = "/v1/keyspaces/new";
    let mut cluster = Cluster::start("old-copy", "it kills nodes", ClusterOptions::new(4, 4)).await?;
    let admin = cluster.client().admin();
    admin.keyspace_create(&NewKeyspace::new("first")).await?;
    cluster.node_mut(3).kill()?;
    admin.keyspace_create(&NewKeyspace::new("new")).await?;
    wait_for_status(&cluster.node(4).client_address(), NEW, 200).await?;

    cluster.node_mut(1).kill()?;
    cluster.node_mut(2).kill()?;
    cluster.restart(3).await?;
    wait_for_status(&cluster.node(3).client_address(), NEW, 200).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_goes_on_without_a_stopped_shard_and_takes_it_up_again() -> Result<()> {
    let mut cluster = Cluster::start("missing-shard", "it kills a node", ClusterOptions::new(3, 1)).await?;
    let new = NewKeyspace::new("pairs").partition_depth(1).shards(4).replicas(2);
    let (map, _) = cluster.client().admin().keyspace_create(&new).await?;
    let key_on =
        |shard| (0..999).map(|n| format!("k{n}")).find(|key| map.shard_of(key.as_bytes()) == Some(shard));
    let store = cluster.client().keyspace("pairs").with_timeout(WAIT_TIMEOUT);
    let mut early = store.watch_events("").start();
    early.begun().await?;
    let groups = cluster.client().admin().with_shards().groups().await?.groups;
    let needs_n3 =
        |shard: &u32| groups.iter().any(|it| it.group_id == map.group_id(*shard) && it.voters.contains(&3));
    let (stopped, sound): (Vec<u32>, Vec<u32>) = (0..4).partition(needs_n3);

    cluster.node_mut(3).kill()?;
    let missing = early.missing_shards();
    wait_until("the watch names the shards", WAIT_TIMEOUT, async || Ok(*missing.borrow() == stopped)).await?;
    let mut late = store.watch_events("").after(early.cursor().context("a cursor")?).start();
    tokio::time::timeout(WAIT_TIMEOUT, late.begun()).await??;
    let key = key_on(sound[0]).context("a key")?;
    store.put(&key, "v").await?;
    for watch in [&mut early, &mut late] {
        let change = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await??;
        ensure!(matches!(&change, Change::Event(event) if event.key == key), "{change:?}");
    }

    cluster.restart(3).await?;
    let key = key_on(stopped[0]).context("a key")?;
    store.put(&key, "v").await?;
    for watch in [&mut early, &mut late] {
        let change = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await??;
        ensure!(matches!(&change, Change::Event(event) if event.key == key), "{change:?}");
    }
    wait_until("no shard is missing", WAIT_TIMEOUT, async || Ok(missing.borrow().is_empty())).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owners_and_removals_keep_to_their_partitions() -> Result<()> {
    let cluster = Cluster::share("partitions", 1).await?;
    let name = cluster.keyspace_name();
    let admin = cluster.client().admin();
    admin.keyspace_create(&NewKeyspace::new(&name).partition_depth(3).shards(2)).await?;
    let store = cluster.client().keyspace(&name);
    let index = store.put("a.b.c", "v").await?.index;
    for _ in 0..20 {
        ensure!(store.keep_alive().await?.count == 0);
    }
    // A comparison of the replicas may take an entry.
    ensure!(store.put("a.b.c", "v").await?.index < index + 10, "the heartbeats were written");

    let curl = Curl::new(&cluster, 1).await?;
    let path = |rest: &str| format!("/v1/keyspaces/{name}/{rest}");
    for number in 1..20 {
        store.put_temp(format!("rust.a.{number}"), "v", HOUR).await?;
        curl.expect("-d v", &path(&format!("keys/http.a.{number}?ttl=1h&owner=me")), 201).await?;
    }
    ensure!(store.in_partition("rust.a.1.below").drop_owner().await?.count == 1);
    ensure!(store.keep_alive().await?.count == 18);
    curl.steps(&[
        ("-X DELETE", &path("owners/me?partition=http.a.1"), 200, r#""count":1}"#),
        ("-X POST", &path("locks/http.b.1.lock?parents&owner=me&hold=1h"), 200, ""),
        ("-X DELETE", &path("keys/http?recursive&owner=me"), 409, "removed: 18"),
        ("-X DELETE", &path("locks/http.b.1.lock?owner=me"), 200, ""),
        ("-X DELETE", &path("keys/http?recursive"), 200, ""),
        ("-X DELETE", &path("keys/http?recursive"), 404, ""),
        ("", &path("keys/http?count"), 200, "0"),
        ("", &path("keys/rust.a?count"), 200, "18"),
    ])
    .await?;
    cluster.finish()
}
