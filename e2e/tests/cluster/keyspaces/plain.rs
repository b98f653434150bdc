//! Keyspaces for callers that leave the routing to the nodes.

use crate::cluster::http::curl::{Curl, JSON};
use crate::cluster::plain_client::{self, failure, with};
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::keyspace::cursor::Cursor;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GetRequest, WatchEventsRequest, WatchKeyspaceRequest};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use serde_json::json;
use std::sync::atomic::{AtomicUsize, Ordering};

fn carts(path: &str) -> String {
    format!("/v1/keyspaces/carts/{path}")
}

fn items(keys: &[String]) -> String {
    format!(
        "-d '{}'",
        json!({"items": Vec::from_iter(keys.iter().map(|key| json!({"key": key, "value": "v"})))})
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_routes_merges_and_explains_partitions() -> Result<()> {
    let cluster =
        Cluster::start("routes", "it needs nodes without a replica", plain_client::options()).await?;
    let admin = cluster.client().admin();
    let new = NewKeyspace::new("carts").partition_depth(2).shards(8);
    admin.keyspace_create(&new).await?;
    let curl = Curl::new(&cluster, 4).await?;
    let cursor = curl.expect("", &carts("keys/cart"), 200).await?.header("dtkv-cursor").to_owned();
    let keys = Vec::from_iter((10..30).map(|number| format!("cart.{number}")));
    let txn = json!({"then": [{"op": "remove", "key": "cart.10"}, {"op": "remove", "key": "cart.11"}]});
    let once = "-H 'Idempotency-Key: k'";
    let rule = "first 2 segments of a key are its partition";
    let batch = async || curl.expect(&format!("{once} {}", items(&keys)), &carts("batch/put"), 200).await;
    ensure!(batch().await?.json == batch().await?.json, "the batch has happened twice");
    curl.steps(&[
        (&format!("-d '{txn}'"), &carts("txn"), 400, "CROSS_PARTITION"),
        ("-d v", &carts("keys/cart.10?guard=lock.a:1"), 400, "CROSS_PARTITION"),
        ("-d v", &carts("keys/cart"), 400, rule),
        (&format!("{once} -X DELETE"), &carts("keys/cart?recursive"), 400, "ABOVE_PARTITION"),
        ("", &carts("keys/cart?watch=state"), 400, "ABOVE_PARTITION"),
        ("", &carts("keys/cart?watch&from=1"), 400, "no common index"),
        ("", &carts("keys/cart?watch&cursor=x"), 400, "cursor"),
        ("", &carts("keys/cart?skip=3&limit=2&keys_only"), 200, "cart.13\ncart.14\n"),
        ("", &carts("keys/?recursive&count"), 200, "21"),
        ("", &carts("keys/cart?search=9&keys_only"), 200, "cart.19\ncart.29\n"),
        (&format!("{once} -d v"), &carts("keys/once.a"), 201, ""),
        (&format!("{once} -d v"), &carts("keys/once.a"), 201, ""),
        ("-X POST", &carts("locks/lock.a?hold=300ms"), 200, ""),
        ("-X POST", &carts("locks/lock.a?wait=1m&hold=1h&owner=me"), 200, ""),
        ("-X PATCH", &carts("owners/me?partition=lock.a"), 200, r#""count":1"#),
        ("", "/v1/keyspaces/Carts/keys/a", 400, "lower-case"),
        ("", "/v1/keyspaces/cars/keys/a", 404, "KEYSPACE_NOT_FOUND"),
        ("", "/v1/keyspaces/carts", 200, r#""shards":8"#),
    ])
    .await?;
    let listed = curl.expect(JSON, &carts("keys/"), 200).await?;
    ensure!(listed.header("etag").is_empty() && !listed.text().contains("child_count"), "{}", listed.text());

    // The link alone would fit into the headers that a proxy takes.
    for end in ["a", "b"] {
        curl.expect("-d v", &carts(&format!("keys/long.{}", end.repeat(2_180))), 201).await?;
    }
    let page = curl.expect("", &carts("keys/long?limit=1"), 200).await?;
    ensure!(page.header("link").len() + page.header("dtkv-cursor").len() <= 3_000);
    ensure!(page.text().contains(".next"), "{}", page.text());

    // Each event comes from another node, also within one log entry.
    let watch = carts(&format!("keys/cart?watch&cursor={cursor}"));
    let mut resumed = String::new();
    let mut seen = Vec::new();
    for node in cluster.node_ids().into_iter().cycle().take(keys.len()) {
        let mut events = Curl::new(&cluster, node).await?.start(&resumed, &watch)?;
        seen.push(events.event().await?["key"].as_str().context("a key")?.to_owned());
        resumed = events.resumed();
    }
    seen.sort();
    promise!(seen == keys, "{seen:?}");

    let mut kv = plain_client::kv(&cluster, 2);
    let get = |group_id| {
        with("dtkv-keyspace", "carts", GetRequest { group_id, key: "cart.10".into(), consistency: 0 })
    };
    ensure!(
        kv.get(get(0)).await?.get_ref().node.is_some() && failure(kv.get(get(1)).await)?.field == "group_id"
    );
    let wide = with(
        "dtkv-keyspace",
        "carts",
        WatchEventsRequest { keys: vec!["cart".into()], ..Default::default() },
    );
    let refusal = failure(kv.watch_events(wide).await)?;
    ensure!(refusal.reason() == Reason::AbovePartition && refusal.message.contains("WatchKeyspace"));

    admin.keyspace_destroy("carts").await?;
    admin.keyspace_create(&new).await?;
    curl.steps(&[("", &carts("keys/cart.10"), 404, ""), ("", &watch, 410, "COMPACTED")]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_counts_the_shards_of_other_nodes_and_keys_are_served_without_the_catalog() -> Result<()> {
    let mut cluster = Cluster::start("quota", "it stops nodes", ClusterOptions::new(3, 1)).await?;
    let admin = cluster.client().admin();
    let new = NewKeyspace::new("carts").partition_depth(2).shards(2).replicas(1);
    admin.keyspace_create(&NewKeyspace::new("neighbour")).await?;
    let (map, _) = admin.keyspace_create(&new.quota_bytes(10_000)).await?;
    let of_bob = cluster.leader(map.group_id(0)).await?;
    ensure!(of_bob != cluster.leader(map.group_id(1)).await?);
    let curl = Curl::new(&cluster, of_bob).await?;
    let alice = carts("keys/cart.alice");
    let bob = carts("keys/cart.bob");
    let large = format!("-d {}", "x".repeat(10_000));
    let large_once = format!("-H 'Idempotency-Key: large' {large}");
    let length = AtomicUsize::new(2);
    let bob_gets = async |status| {
        let larger = || format!("-d {}", "v".repeat(length.fetch_add(1, Ordering::Relaxed)));
        wait_until("the quota", WAIT_TIMEOUT, async || curl.expect(&larger(), &bob, status).await.map(drop))
            .await
    };
    curl.steps(&[
        ("-d v", &bob, 201, ""),
        ("-d v", &carts("keys/a.b?ttl=1h"), 201, ""),
        (&large_once, &alice, 201, ""),
    ])
    .await?;
    bob_gets(507).await?;
    ensure!(cluster.metric(of_bob, "dtkv_keyspace_quota_bytes{keyspace=\"carts\"}").await? == 10_000.0);
    ensure!(cluster.metric(of_bob, "dtkv_keyspace_quota_refusals_total").await? >= 1.0);
    curl.steps(&[
        (&format!("{large}x"), &alice, 507, "bytes, and its quota is 10000"),
        (&large_once, &alice, 201, ""),
        (&large, "/v1/keyspaces/neighbour/keys/a", 201, ""),
        ("", &bob, 200, "v"),
        ("-X PATCH", &carts("owners/default"), 200, ""),
        ("-X DELETE", &alice, 200, ""),
    ])
    .await?;
    bob_gets(200).await?;

    // A node that starts alone has only its copy on disk.
    ensure!(cluster.status(of_bob, CATALOG_GROUP).await?.voters.len() == 3);
    cluster.kill_all()?;
    cluster.restart(of_bob).await?;
    bob_gets(200).await?;
    let both = items(&["cart.alice".to_owned(), "cart.bob".to_owned()]);
    curl.steps(&[
        ("", "/v1/keyspaces/unknown/keys/a?timeout=300ms", 503, "catalog"),
        ("", &carts("keys/cart?timeout=1s"), 503, ""),
        (&both, &carts("batch/put?timeout=2s"), 503, r#""outcome":"unknown""#),
    ])
    .await?;
    cluster.add_node(4).await?;
    let newcomer = Curl::new(&cluster, 4).await?;
    wait_until("a copy on a new node", WAIT_TIMEOUT, async || newcomer.expect("", &bob, 200).await.map(drop))
        .await?;
    cluster.finish()
}

/// Caches take the first progress mark after the start as the sign that they have caught up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_watch_has_no_progress_mark_before_a_split_that_it_has_missed() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let cluster = Cluster::start("missed-split", "the test splits a shard", options).await?;
    let admin = cluster.client().admin();
    admin.keyspace_create(&NewKeyspace::new("carts").partition_depth(1).replicas(1)).await?;
    let open = async |cursor| {
        let request = WatchKeyspaceRequest { keys: vec!["".into()], cursor, ..Default::default() };
        let opened = cluster.kv(1).await?.watch_keyspace(with("dtkv-keyspace", "carts", request)).await?;
        anyhow::Ok(opened.into_inner())
    };
    let before = open(Default::default()).await?.message().await?.context("no start")?.cursor;
    cluster.client().keyspace("carts").with_timeout(WAIT_TIMEOUT).put("a", "1").await?;
    admin.keyspace_set_shards("carts", 2, |_| ()).await?;

    let mut resumed = open(before).await?;
    resumed.message().await?.context("no start")?;
    let mut response = resumed.message().await?.context("no events")?;
    while !response.events.is_empty() {
        response = resumed.message().await?.context("no mark")?;
    }
    let positions = Cursor::read(&response.cursor).context("no cursor")?.positions;
    promise!(positions.len() == 2, "a mark came before the split: {positions:?}");
    cluster.finish()
}
