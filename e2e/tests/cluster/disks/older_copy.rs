//! A node is started on an older copy of its data directory. It lacks writes that it has acknowledged, so it must not
//! vote until it has caught up, or until a person accepts the loss.

use crate::cluster::plain_client::{kv, with};
use anyhow::{Context, Result, bail, ensure};
use dtkv_client::Change;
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

fn copy_of(cluster: &Cluster, node: u64) -> PathBuf {
    cluster.node(node).directory().join("copy")
}

/// n1 and n2 acknowledge a write, whose index this returns. Then n1 is gone, and n2 and n3 run without the write.
async fn lose_a_write(cluster: &mut Cluster, value: &'static str) -> Result<u64> {
    let group = cluster.store();
    cluster.node_mut(2).kill()?;
    copy(&cluster.node(2).data_path(), &copy_of(cluster, 2)).await?;
    cluster.restart(2).await?;
    cluster.wait_ready().await?;
    // n3 has answered n2 since then, and saves what it knows when it stops.
    cluster.client().admin().transfer_leader(cluster.group(), Some(3)).await?;
    cluster.same_digest(cluster.group(), &[1, 2, 3]).await?;
    cluster.node_mut(3).terminate(WAIT_TIMEOUT).await?;
    let written = group.put("key", value).await?;
    cluster.kill_all()?;
    cluster.node(2).wipe()?;
    std::fs::rename(copy_of(cluster, 2), cluster.node(2).data_path())?;
    cluster.restart(2).await?;
    cluster.restart(3).await?;
    wait_rolled_back(cluster, true).await?;
    Ok(written.index)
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

/// Checks that an index of the old generation is neither issued again nor valid for a watch.
async fn expect_new_generation(cluster: &Cluster, old_index: u64) -> Result<()> {
    let index = cluster.store().put("other", "new").await?.index;
    promise!(index > old_index + 1_000_000, "index {index} follows {old_index}");
    let mut watch = cluster.store().watch_events("key").from(old_index + 1).start();
    let first = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await??;
    promise!(matches!(first, Change::Resynced(_)), "the watch has continued with {first:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_acceptance_is_completed_and_all_voters_rejoin() -> Result<()> {
    let options = ClusterOptions::keyspace(3, 1).in_plaintext();
    let mut cluster = Cluster::start("older-copies", "two disks go back in time", options).await?;
    let shard = cluster.group();
    for node in [1, 2] {
        cluster.node_mut(node).kill()?;
        copy(&cluster.node(node).data_path(), &copy_of(&cluster, node)).await?;
        cluster.restart(node).await?;
        cluster.wait_ready().await?;
    }
    cluster.client().admin().transfer_leader(shard, Some(3)).await?;
    let old_index = cluster.store().put("key", "kept").await?.index;
    cluster.same_digest(shard, &[1, 2, 3]).await?;
    for node in [1, 2] {
        cluster.node_mut(node).kill()?;
        cluster.node(node).wipe()?;
        std::fs::rename(copy_of(&cluster, node), cluster.node(node).data_path())?;
    }
    for node in [1, 2] {
        cluster.restart(node).await?;
    }
    // The first run ends after its first revival, and leaves the old replicas.
    let admin = cluster.client().admin().with_shards();
    wait_until("the first revival", WAIT_TIMEOUT, async || {
        let revive = async {
            let proposal = admin.propose_accepted_loss(&[], &[shard]).await?;
            let revival = proposal.revivals.first().context("nothing is proposed")?;
            anyhow::Ok(admin.node(revival.source.node_id).revive_group(proposal.request(revival)).await?)
        };
        Ok(revive.await)
    })
    .await?;

    for _ in 0..2 {
        cluster.dtkv(&["cluster", "accept-loss", "--confirm", cluster.cluster_id()]).await?.success()?;
    }
    expect(&cluster, "kept").await?;
    expect_new_generation(&cluster, old_index).await?;
    for group in admin.groups().await?.groups {
        promise!(group.voters == [1, 2, 3] && group.replicas.iter().all(|it| !it.gone_back), "{group:?}");
    }
    promise!(admin.nodes().await?.iter().all(|node| !node.tombstone), "a node was removed");
    for node in [1, 2] {
        let states = cluster.admin(node).list_set_aside().await?;
        let count = states.iter().filter(|state| state.group_id == shard).count();
        promise!(count == 1, "n{node} has {count} copies of its replaced replica");
    }
    cluster.finish()
}

/// n1 and n2 serve `old` from older copies. n3 is down, and has `kept` only in its log.
async fn older_majority(name: &str) -> Result<Cluster> {
    let options = ClusterOptions::keyspace(3, 1).in_plaintext();
    let mut cluster = Cluster::start(name, "two disks go back in time", options).await?;
    let shard = cluster.group();
    cluster.store().put("key", "old").await?;
    cluster.same_digest(shard, &[1, 2, 3]).await?;
    for node in [1, 2] {
        cluster.node_mut(node).kill()?;
    }
    for node in [1, 2] {
        copy(&cluster.node(node).data_path(), &copy_of(&cluster, node)).await?;
        cluster.restart(node).await?;
    }
    cluster.wait_ready().await?;
    cluster.client().admin().transfer_leader(shard, Some(3)).await?;
    // So few that n3 does not store its commit index, and would let any leader replace them.
    for _ in 0..10 {
        cluster.store().put("key", "kept").await?;
    }
    cluster.same_digest(shard, &[1, 2, 3]).await?;
    cluster.node_mut(3).terminate(WAIT_TIMEOUT).await?;
    cluster.kill_all()?;
    for node in [1, 2] {
        cluster.node(node).wipe()?;
        std::fs::rename(copy_of(&cluster, node), cluster.node(node).data_path())?;
        cluster.restart(node).await?;
    }
    expect(&cluster, "old").await?;
    Ok(cluster)
}

async fn accept_loss_with_n3(cluster: &mut Cluster) -> Result<()> {
    let shard = cluster.group();
    let running = Vec::from_iter(cluster.running());
    for node in [3, 1, 2].into_iter().filter(|node| !running.contains(node)) {
        cluster.restart(node).await?;
    }
    wait_until("both rollbacks to be noticed", WAIT_TIMEOUT, async || {
        let noticed = [cluster.status(1, shard).await?.gone_back, cluster.status(2, shard).await?.gone_back];
        Ok(if noticed == [true; 2] { Ok(()) } else { Err(noticed) })
    })
    .await?;
    cluster.dtkv(&["cluster", "accept-loss", "--confirm", cluster.cluster_id()]).await?.success().map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_intact_replica_continues_although_the_older_copies_have_elected_a_leader() -> Result<()> {
    let mut cluster = older_majority("older-majority").await?;
    accept_loss_with_n3(&mut cluster).await?;
    expect(&cluster, "kept").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_has_diverged_is_set_aside_with_all_of_its_log() -> Result<()> {
    let mut cluster = older_majority("diverged").await?;
    for _ in 0..20 {
        cluster.store().put("key", "later").await?;
    }
    // Now neither side has applied its last writes.
    cluster.kill_all()?;
    accept_loss_with_n3(&mut cluster).await?;
    // The terms decide which side continues.
    let value = cluster.store().with_timeout(WAIT_TIMEOUT).get_text("key").await?;
    let (node, other) = match value.as_deref() {
        Some("kept") => (1, "later"),
        Some("later") => (3, "kept"),
        _ => bail!("the key is {value:?}"),
    };
    let states = cluster.admin(node).list_set_aside().await?;
    let state =
        states.iter().find(|state| state.group_id == cluster.group()).context("no state is set aside")?;
    let file = std::fs::read_to_string(cluster.node(node).data_path().join(&state.name))?;
    promise!(file.contains(&format!("{other:?}")), "the last writes of n{node} are missing: {file}");
    cluster.finish()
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

    let lost_index = lose_a_write(&mut cluster, "lost").await?;
    let id = cluster.cluster_id().to_owned();
    let accept = async |more: &[&str]| cluster.dtkv(&[&["cluster", "accept-loss"], more].concat()).await;
    let refused = accept(&["--confirm", &id]).await?;
    ensure!(refused.code != Some(0) && refused.stderr.contains("--without 1"), "{refused:?}");
    ensure!(accept(&["--without", "1", "--confirm", "another"]).await?.code != Some(0));
    let shown = accept(&["--without", "1"]).await?.success()?;
    ensure!(shown.contains(&format!("g{shard} continues from n3")), "{shown}");
    promise!(cluster.status(2, shard).await?.gone_back, "the loss was accepted without --confirm");
    let has_tombstone = async || {
        let nodes = cluster.admin(2).list_nodes().await?.nodes;
        anyhow::Ok(Vec::from_iter(nodes.into_iter().filter(|it| it.tombstone).flat_map(|it| it.address)))
    };
    promise!(has_tombstone().await?.is_empty(), "a node was removed without --confirm");
    accept(&["--without", "1", "--confirm", &id]).await?.success()?;
    expect(&cluster, "kept").await?;
    promise!(has_tombstone().await?.iter().map(|it| it.node_id).eq([1]), "only n1 is given up");
    promise!(cluster.status(3, shard).await?.voters == [2, 3], "n2 has not rejoined");
    expect_new_generation(&cluster, lost_index).await?;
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
    copy(&cluster.node(2).data_path(), &copy_of(&cluster, 2)).await?;
    cluster.restart(2).await?;
    cluster.wait_ready().await?;
    cluster.dtkv(&["keyspace", "create", "carts", "--partition-depth", "1"]).await?.success()?;
    let entry = cluster.client().admin().keyspace_set_shards("carts", 2, |_| ()).await?;
    cluster.node_mut(2).kill()?;
    cluster.node(2).wipe()?;
    std::fs::rename(copy_of(&cluster, 2), cluster.node(2).data_path())?;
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
