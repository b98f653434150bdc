//! Compatibility with earlier releases: their data directories, and clusters with nodes of both releases.

mod history;
mod rates;

use super::http::curl::Curl;
use super::plain_client;
use super::security::callers::rules;
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GetRequest, Integrity, OwnerLabel};
use dtkv_client::{Client, Compare, ListOptions, Relation, TxnOp};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, NodeProcess, Ports, host};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use flate2::read::GzDecoder;
use futures::{StreamExt, TryStreamExt, stream};
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

/// The data directories of stopped nodes of earlier releases.
///
/// - 0.1.0, 0.8.0, 0.9.0, 0.10.0 and 0.15.0 each have two groups, 300 keys (some overwritten or removed), a temporary
///   node, and a lock whose holder was killed. The nodes of 0.9.0 and 0.10.0 were killed right after they had made the
///   temporary node with an idempotency key, so only their logs have that write. That of 0.15.0 has a pinned session.
/// - The sixth is that of 0.15.0 after 0.21.0 has added two nodes with labels, and was killed.
/// - To that, 0.22.0 has added two keyspaces, and was killed right after it had made the second one.
/// - 0.23.0 has added an empty value before a checkpoint and one after it, and was killed.
/// - The ninth also has a restored group with an inherited lock and temporary node, and was killed after a keep-alive
///   of both. Just before that, one of its keyspaces has split from two shards to five.
/// - To that, 0.26.0 has added a keyspace with a history and a rate limit. It has two changes 6 s apart in its
///   checkpoint, and a third one only in its log.
const FORMATS: [&[u8]; 10] = [
    include_bytes!("../data/format-1.tar.gz"),
    include_bytes!("../data/format-2.tar.gz"),
    include_bytes!("../data/format-3.tar.gz"),
    include_bytes!("../data/format-4.tar.gz"),
    include_bytes!("../data/format-5.tar.gz"),
    include_bytes!("../data/format-6.tar.gz"),
    include_bytes!("../data/format-7.tar.gz"),
    include_bytes!("../data/format-8.tar.gz"),
    include_bytes!("../data/format-9.tar.gz"),
    include_bytes!("../data/format-10.tar.gz"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_every_format_opens_whole_and_moves_on_to_the_newest() -> Result<()> {
    host::needs("separate nodes");
    // The nodes mostly wait for their comparisons and checkpoints.
    stream::iter(FORMATS).map(Ok).try_for_each_concurrent(4, opens_whole_and_moves_on).await
}

async fn opens_whole_and_moves_on(format: &[u8]) -> Result<()> {
    let directory = tempfile::tempdir()?;
    tar::Archive::new(GzDecoder::new(format)).unpack(directory.path())?;
    let data = directory.path().join("data");
    let ports = free_ports(3)?;
    let ports = Ports { peer: ports[0], client: ports[1], http: ports[2], external: None };
    let access = directory.path().join("access.toml");
    let allow = [("anyone", "", "read write"), ("anyone", "", "read")];
    std::fs::write(&access, rules("enforce", &allow, &[]) + "keyspaces = ['*']")?;
    let options = ClusterOptions::new(1, 2).with("access.file", format!("{access:?}"));
    // The second start reads what the first one has written in the newest format.
    for start in ["first", "second"] {
        let mut node = NodeProcess::start(1, ports, directory.path().to_owned(), &options)?;
        let client = Client::builder().connect_lazily([node.client_address()])?;
        let ready = client.admin().wait_ready(&[1, 2], Duration::from_secs(30), |_, _| {}).await;
        ready.with_context(|| node.log())?;
        is_whole(&client).await?;
        if FORMATS[6..].contains(&format) {
            has_keyspaces(&client).await?;
        }
        if FORMATS[8..].contains(&format) {
            has_inherited_lock(&node).await?;
            let shards = client.keyspace("carts").keyspace().await?.map(|entry| entry.shards);
            promise!(shards == Some(5), "the keyspace that has split has {shards:?} shards");
        }
        if FORMATS[9..].contains(&format) {
            has_dated_history_and_rate_limit(&client).await?;
        }
        for key in ["empty.stored", "empty.logged"] {
            let found = client.group(2).get(key).await?.and_then(|node| node.value);
            promise!(found == FORMATS[7..].contains(&format).then(Default::default), "{key}: {found:?}");
        }
        let owner = client.group(1).get("owned").await?.and_then(|node| node.owner);
        promise!(FORMATS[..2].contains(&format) || owner == Some([0x11; 16]), "another owner: {owner:?}");
        let top = client.group(1).list("", ListOptions::default()).await?.nodes;
        let labels = Vec::from_iter(client.group(1).owner_labels(&top).await?.into_iter().flatten());
        let expected =
            vec![OwnerLabel::new("web-1", "", "host-a"); if FORMATS[5..].contains(&format) { 2 } else { 0 }];
        promise!(labels == expected, "other labels: {labels:?}");
        let operated = client.admin().node(1).set_draining(false).await;
        let is_refused = operated.as_ref().is_err_and(|error| error.reason() == Reason::Forbidden);
        promise!(is_refused, "loopback may operate under enforced rules: {operated:?}");
        let count = client.group(1).txn().when(Compare::value("data.k000", Relation::Equal, "value 0"));
        ensure!(count.then(TxnOp::put("since", start)).commit().await?.succeeded);
        client.group(2).put("since", start).await?;
        wait_until("the comparison after an upgrade", Duration::from_secs(60), async || {
            let status = client.admin().group_status(1, false).await?;
            Ok(if status.integrity() == Integrity::Sound { Ok(()) } else { Err(status) })
        })
        .await?;
        // The state of a group is in a table file of its new place after its next checkpoint.
        wait_until("the newest format", Duration::from_secs(60), async || {
            let format = std::fs::read_to_string(data.join("FORMAT"))?;
            let files = std::fs::read_dir(data.join("state"))?.filter_map(Result::ok);
            let is_table = |path: PathBuf| path.extension().is_some_and(|extension| extension == "sst");
            let has_tables = files.map(|file| file.path()).any(is_table);
            Ok(if format == "dtkv data format 11\n" && has_tables { Ok(()) } else { Err(format) })
        })
        .await?;
        node.terminate(Duration::from_secs(15)).await?;
    }
    Ok(())
}

async fn is_whole(client: &Client) -> Result<()> {
    let group = client.group(1);
    for number in 0..300 {
        let found = group.get(format!("data.k{number:03}")).await?.and_then(|node| node.value);
        let expected = match number {
            number if number % 10 == 3 => None,
            number if number % 10 == 7 => Some(format!("again {number}")),
            number => Some(format!("value {number}")),
        };
        promise!(found.as_deref() == expected.as_deref().map(str::as_bytes), "k{number}: {found:?}");
    }
    let kept = group.get("owned").await?.context("the temporary node is gone")?;
    promise!(kept.temp && kept.value.as_deref() == Some(b"temporary"), "{kept:?}");
    promise!(group.get("lock").await?.is_some_and(|node| node.lock), "the lock is gone");
    promise!(client.group(2).get("other").await?.is_some(), "the second group has lost its key");
    Ok(())
}

async fn has_inherited_lock(node: &NodeProcess) -> Result<()> {
    let owner = 0x3333_3333_3333_4333_9333_3333_3333_3333_u128.to_be_bytes();
    let client = Client::builder().client_id(owner).connect_lazily([node.client_address()])?;
    let group = client.group(3).with_timeout(WAIT_TIMEOUT);
    promise!(group.get("lock").await?.is_some_and(|node| node.lock), "the inherited lock is gone");
    let count = group.keep_alive().await?.count;
    promise!(count == 1, "a keep-alive has renewed {count} nodes, not only the temporary one");
    Ok(())
}

async fn has_keyspaces(client: &Client) -> Result<()> {
    let carts = client.keyspace("carts").list("cart", ListOptions::default()).await?.nodes;
    let keys = (10..30).map(|number| format!("cart.{number}").into_bytes());
    promise!(carts.iter().map(|node| node.key.to_vec()).eq(keys), "{carts:?}");
    let flag = client.keyspace("shop.config").get("flag").await?.and_then(|node| node.value);
    promise!(flag.as_deref() == Some(b"on"), "the second keyspace has {flag:?}");
    Ok(())
}

async fn has_dated_history_and_rate_limit(client: &Client) -> Result<()> {
    let store = client.keyspace("past").with_timeout(WAIT_TIMEOUT);
    let changes = store.history("url", HistoryOptions::default()).await?.changes;
    let reasons = changes.iter().map(|change| change.reason.as_str());
    promise!(reasons.eq(["only in the log", "second", "first"]), "{changes:?}");
    let after_first = UNIX_EPOCH + Duration::from_millis(changes[2].time_ms) + Duration::from_secs(3);
    let then = store.get_at("url", Moment::Time(after_first)).await?.and_then(|node| node.value);
    promise!(then.as_deref() == Some(b"one"), "url was {then:?}");
    let limits = client.admin().rate_limits("past").await?;
    promise!(limits.operations_per_second == 5_000, "{limits:?}");
    Ok(())
}

/// Environment variable with the path of a directory that contains the programs of an earlier release.
const EARLIER: &str = "DTKV_EARLIER_RELEASE";

pub(super) fn earlier(program: &str) -> Option<PathBuf> {
    std::env::var_os(EARLIER).map(|directory| PathBuf::from(directory).join(program))
}

/// If an earlier release applied this write with another owner, the digests would differ in the end.
async fn speaks_http(cluster: &Cluster, node: u64) -> Result<()> {
    let curl = Curl::new(cluster, node).await?;
    let path = format!("keys/http{}?ttl=1h&timeout=300ms", rand::random::<u32>());
    let answer = curl.send("-d v -H 'Idempotency-Key: k'", &path).await?;
    ensure!(matches!(answer.status, 201 | 503 | 504), "{}", answer.text());
    let lock = format!("locks/lock{}?owner=me", rand::random::<u32>());
    if curl.send("-X POST", &format!("{lock}&hold=1h")).await?.status == 200 {
        let guard = curl.expect("-X PATCH", &lock, 200).await?.header("dtkv-guard").to_owned();
        for other in cluster.running().filter(|other| cluster.node(*other).program.is_some()) {
            // 0.21.0 brought this format and the other form of guards.
            let reads_both = cluster.admin(other).identity().await?.disk_format_version >= 6;
            ensure!(reads_both || guard.contains(':'), "the release of n{other} cannot read {guard}");
        }
        let owned = curl.expect("", "owners/me", 200).await?.json;
        let is_kept = |node: &serde_json::Value| node["ttl_remaining_ms"].as_u64() > Some(60_000);
        ensure!(owned["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(is_kept)), "{owned}");
    }
    wait_until("a healthy group", WAIT_TIMEOUT, async || {
        let status = curl.expect("", "/v1/status", 200).await?;
        ensure!(status.json["groups"][0]["state"] == "ok", "{}", status.text());
        Ok(())
    })
    .await
}

/// A node of this release answers a client in another language, or names a leader of the earlier release.
async fn forwards_or_refers(cluster: &Cluster, node: u64, group_id: u32) -> Result<()> {
    let read = plain_client::kv(cluster, node).get(GetRequest { group_id, ..Default::default() }).await;
    if read.is_err() {
        let failure = plain_client::failure(read)?;
        let is_earlier =
            failure.leader.as_ref().is_some_and(|leader| cluster.node(leader.node_id).program.is_some());
        ensure!(failure.reason() == Reason::NotLeader && is_earlier, "{failure:?}");
    }
    Ok(())
}

/// A put of an empty value happens or definitely does not, and never makes a concurrent call fail.
async fn stores_empty_values_once_all_can(cluster: &Cluster, group_id: u32) -> Result<()> {
    let group = cluster.client().group(group_id).with_empty_values();
    let key = format!("empty{}", rand::random::<u32>());
    let (empty, other) = tokio::join!(group.put(&key, ""), group.put("beside", "v"));
    other?;
    if let Err(error) = &empty {
        let is_mixed = cluster.running().any(|node| cluster.node(node).program.is_some());
        ensure!(is_mixed && error.is_definite() && error.message().contains("empty values"), "{error}");
    }
    promise!(group.get(&key).await?.is_some() == empty.is_ok(), "{key} after {empty:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_upgrade_that_is_taken_back_and_tried_again_loses_nothing() -> Result<()> {
    host::needs("a separate cluster and an earlier release");
    let Some(earlier) = earlier("dtkv-node") else {
        // Unlike `println!`, this is not captured by the test harness.
        writeln!(std::io::stderr(), "skipped: upgrade: {EARLIER} is not set")?;
        return Ok(());
    };
    let options =
        ClusterOptions { program: Some(earlier.clone()), ..ClusterOptions::new(3, 4).in_plaintext() };
    let mut cluster = Cluster::start("upgrade", "the test changes the release of its nodes", options).await?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(cluster.groups())).await?;
    // Replicas are compared when the version changes, and that happens only with a release.
    let is_same_version = cluster.admin(1).identity().await?.version == env!("CARGO_PKG_VERSION");
    // An upgrade can be rolled back until the last node has it.
    for (program, nodes) in [(None, vec![1, 2]), (Some(earlier), vec![2, 1]), (None, cluster.node_ids())] {
        for node in nodes {
            workload.progress(300).await?;
            cluster.node_mut(node).terminate(Duration::from_secs(15)).await?;
            cluster.node_mut(node).program.clone_from(&program);
            cluster.restart(node).await?;
            wait_until("all nodes to follow", Duration::from_secs(30), async || {
                let status = cluster.client().admin().group_status(1, true).await?;
                let behind = status.peers.iter().any(|peer| peer.match_index + 20 < status.last_index);
                Ok(if behind { Err(status) } else { Ok(()) })
            })
            .await?;
            for group in cluster.groups() {
                stores_empty_values_once_all_can(&cluster, group).await?;
            }
            for node in cluster.running().filter(|node| cluster.node(*node).program.is_none()) {
                speaks_http(&cluster, node).await?;
                for group in cluster.groups() {
                    forwards_or_refers(&cluster, node, group).await?;
                }
            }
        }
    }
    workload.progress(300).await?;
    workload.stop().await?.verify(cluster.client()).await?;
    for group in cluster.groups() {
        cluster.same_digest(group, &cluster.node_ids()).await?;
        for node in cluster.node_ids() {
            wait_until("the comparison after the upgrade", Duration::from_secs(60), async || {
                let status = cluster.client().admin().node(node).group_status(group, false).await?;
                let is_compared = is_same_version || status.compared_index > 0;
                Ok(if is_compared && status.integrity() == Integrity::Sound { Ok(()) } else { Err(status) })
            })
            .await?;
        }
    }
    cluster.finish()
}
