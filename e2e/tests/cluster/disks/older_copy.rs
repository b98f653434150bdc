//! A node is started on an older copy of its data directory. It lacks writes that it has acknowledged, so it must not
//! vote until it has caught up, or until a person accepts the loss.

use crate::cluster::plain_client::{kv, with};
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::WatchEventsRequest;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, http_get, run_program};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const GONE_BACK: &str = "dtkv_node_groups_gone_back";

async fn copy(from: &Path, to: &Path) -> Result<()> {
    let paths = [from, to].map(|path| path.display().to_string());
    run_program(Path::new("cp"), &["-a", &paths[0], &paths[1]], "").await?.success().map(drop)
}

fn copy_of_n2(cluster: &Cluster) -> PathBuf {
    cluster.node(2).directory().join("copy")
}

/// n1 and n2 acknowledge a write. Then n1 is gone, and n2 and n3 run without the write.
async fn lose_a_write(cluster: &mut Cluster, value: &'static str) -> Result<()> {
    let group = cluster.store();
    cluster.node_mut(2).kill()?;
    copy(&cluster.node(2).data_path(), &copy_of_n2(cluster)).await?;
    cluster.restart(2).await?;
    cluster.wait_ready().await?;
    // n3 has answered n2 since then, and saves what it knows when it stops.
    cluster.client().admin().transfer_leader(cluster.group(), Some(3)).await?;
    cluster.same_digest(cluster.group(), &[1, 2, 3]).await?;
    cluster.node_mut(3).terminate(WAIT_TIMEOUT).await?;
    group.put("key", value).await?;
    cluster.kill_all()?;
    cluster.node(2).wipe()?;
    std::fs::rename(copy_of_n2(cluster), cluster.node(2).data_path())?;
    cluster.restart(2).await?;
    cluster.restart(3).await?;
    wait_rolled_back(cluster, true).await
}

/// Waits until the shard on n2 is rolled back, or until no replica is. The metric must agree with the replicas.
///
/// Whether the catalog is rolled back too depends on its elections since the copy was made.
async fn wait_rolled_back(cluster: &Cluster, is_wanted: bool) -> Result<()> {
    wait_until(&format!("n2 to be rolled back: {is_wanted}"), WAIT_TIMEOUT, async || {
        let replicas = cluster.admin(2).list_groups().await?.groups;
        let ids: Vec<u32> = replicas.iter().filter(|it| it.gone_back).map(|it| it.group_id).collect();
        let counted = cluster.metric(2, GONE_BACK).await?;
        let is_reached = if is_wanted { ids.contains(&cluster.group()) } else { ids.is_empty() };
        Ok(if is_reached && counted == ids.len() as f64 { Ok(()) } else { Err((ids, counted)) })
    })
    .await
}

async fn expect(cluster: &Cluster, expected: &str) -> Result<()> {
    let value = cluster.store().with_timeout(WAIT_TIMEOUT).get("key").await?.and_then(|node| node.value);
    promise!(value.as_deref() == Some(expected.as_bytes()), "the key is {value:?}, not {expected}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_waits_for_a_majority_or_for_a_person() -> Result<()> {
    let options = ClusterOptions::keyspace(3, 1).in_plaintext();
    let mut cluster = Cluster::start("older-copy", "a disk goes back in time", options).await?;
    let shard = cluster.group();
    lose_a_write(&mut cluster, "kept").await?;
    let read = cluster.store().with_timeout(Duration::from_secs(4)).get("key").await;
    promise!(read.is_err(), "a quorum was formed with an older copy: {read:?}");
    let status = cluster.dtkv(&["status"]).await?;
    ensure!(status.code == Some(1) && status.stdout.contains("accept-loss"), "{status:?}");
    let (_, status) = http_get(&cluster.node(3).client_address(), "/v1/status").await?;
    let status: Value = serde_json::from_str(&status)?;
    let problem = &status["problems"][0];
    let text = problem["text"].as_str().context("a problem")?;
    ensure!(text.contains("cannot serve, because disks went back in time"), "{status}");
    ensure!(problem["groups"].as_array().is_some_and(|groups| groups.contains(&shard.into())), "{status}");
    cluster.restart(1).await?;
    wait_rolled_back(&cluster, false).await?;
    expect(&cluster, "kept").await?;

    lose_a_write(&mut cluster, "lost").await?;
    let id = cluster.cluster_id().to_owned();
    let accept = async |more: &[&str]| cluster.dtkv(&[&["cluster", "accept-loss"], more].concat()).await;
    let refused = accept(&["--confirm", &id]).await?;
    ensure!(refused.code != Some(0) && refused.stderr.contains("--without 1"), "{refused:?}");
    ensure!(accept(&["--without", "1", "--confirm", "another"]).await?.code != Some(0));
    let shown = accept(&["--without", "1"]).await?.success()?;
    ensure!(shown.contains(&format!("g{shard}: accept the loss on n2")), "{shown}");
    promise!(cluster.status(2, shard).await?.gone_back, "the loss was accepted without --confirm");
    accept(&["--without", "1", "--confirm", &id]).await?.success()?;
    expect(&cluster, "kept").await?;
    for node in [2, 3] {
        promise!(cluster.metric(node, GONE_BACK).await? == 0.0, "n{node} does not vote");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_that_an_older_copy_lacks_comes_back_as_a_shard() -> Result<()> {
    let options = ClusterOptions::new(3, 1).in_plaintext();
    let mut cluster = Cluster::start("older-copy-shard", "a disk goes back in time", options).await?;
    cluster.node_mut(2).kill()?;
    copy(&cluster.node(2).data_path(), &copy_of_n2(&cluster)).await?;
    cluster.restart(2).await?;
    cluster.wait_ready().await?;
    cluster.dtkv(&["keyspace", "create", "carts", "--partition-depth", "1"]).await?.success()?;
    let entry = cluster.client().admin().keyspace_set_shards("carts", 2, |_| ()).await?;
    cluster.node_mut(2).kill()?;
    cluster.node(2).wipe()?;
    std::fs::rename(copy_of_n2(&cluster), cluster.node(2).data_path())?;
    cluster.restart(2).await?;
    let n2 = cluster.client().admin().with_shards().node(cluster.node(2).client_address());
    let replicas = wait_until("n2 to have the catalog and the shards again", WAIT_TIMEOUT, async || {
        let replicas = n2.list_groups().await.unwrap_or_default().groups;
        Ok(if replicas.iter().filter(|it| it.ready).count() == 4 {
            Ok(replicas)
        } else {
            Err(replicas.len())
        })
    })
    .await?;
    promise!(replicas.iter().all(|it| it.of_keyspaces == (it.group_id != 1)), "{replicas:?}");

    let key = (0..100)
        .map(|n| n.to_string())
        .find(|key| entry.shard_of(key.as_bytes()) == Some(1))
        .context("a key")?;
    let generation_on = async |node| {
        let request = WatchEventsRequest { keys: vec![key.clone().into()], ..Default::default() };
        let mut responses =
            kv(&cluster, node).watch_events(with("dtkv-keyspace", "carts", request)).await?.into_inner();
        anyhow::Ok(responses.message().await?.and_then(|first| first.cursor).context("a cursor")?.generation)
    };
    promise!(
        generation_on(2).await? == generation_on(1).await?,
        "clients take the child on n2 for another group"
    );
    cluster.finish()
}
