//! Backups, restores and revivals of keyspaces that have split.

use super::admin::{admin, wait_healthy};
use super::splits::{COPY, SWITCH, key_in, logged};
use crate::cluster::backups::command::{Shell, finish};
use crate::cluster::plain_client::{kv, with};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::v1::backup_chunk::Part;
use dtkv_client::v1::{GroupOrigin, KeepAliveRequest, PutRequest, RestoreHeader, Session};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

const FILL: &str = "dtkv keyspace create carts --partition-depth 2
    seq 3000 | sed 's/.*/put cart.&.book &/' | dtkv -K carts batch -pq";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_during_splits_are_whole_and_an_earlier_one_restores_a_lost_child() -> Result<()> {
    let cluster =
        Cluster::start("split-backups", "the test destroys a shard", ClusterOptions::new(1, 1)).await?;
    let shell = Shell::new(&cluster)?;
    shell.run(&format!("{FILL}; dtkv backup create before -K carts")).await?;
    let keys = shell.run("dtkv -K carts ls -r").await?;

    let mut splits = shell.start("dtkv keyspace set carts --shards 6")?;
    let mut backups = 0;
    while splits.try_wait()?.is_none() && backups < 8 {
        // Slowly, so that shards split between their streams.
        let backup =
            shell.json(&format!("dtkv backup create during{backups} -K carts --rate 256KiB")).await?;
        promise!(backup["keyspaces"] == 1, "{backup}");
        backups += 1;
    }
    finish(splits).await?.success()?;
    for name in (0..backups).map(|number| format!("during{number}")) {
        shell.run(&format!("dtkv backup restore {name}/*/* -K carts --as {name}")).await?;
        promise!(shell.run(&format!("dtkv -K {name} ls -r")).await? == keys, "the keys of {name} differ");
    }

    let entry = admin(&cluster).keyspace_set_shards("carts", 6, |_| ()).await?;
    let carts = cluster.client().keyspace("carts");
    carts.put(key_in(&entry, 1)?, "kept").await?;
    let lost = carts.put(key_in(&entry, 5)?, "lost").await?;
    cluster.admin(1).destroy_group(entry.group_id(5), cluster.cluster_id()).await?;
    ensure!(shell.json("dtkv backup restore before/*/* -K carts").await?["restored_shards"] == 1);
    promise!(carts.remove(key_in(&entry, 1)?).await?.existed, "the parent went back to the backup");
    promise!(shell.run("dtkv -K carts ls -r").await? == keys, "the keys differ");
    promise!(carts.put(key_in(&entry, 5)?, "new").await?.index > lost.index, "an index was used again");
    wait_healthy(&shell).await?;

    shell.run("dtkv keyspace destroy carts -y").await?;
    let left = admin(&cluster).groups().await?.groups;
    promise!(
        left.iter().all(|group| !entry.reserved_group_ids().contains(&group.group_id)),
        "a shard is left"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revived_parent_that_has_missed_its_switch_leaves_the_child_its_keys() -> Result<()> {
    let mut cluster =
        Cluster::start("split-revival", "the test loses nodes", ClusterOptions::new(3, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    shell.run(FILL).await?;
    let parent = admin.keyspaces(true).await?.keyspaces[0].group_id(0);
    cluster.same_digest(parent, &[1, 2, 3]).await?;
    admin.transfer_leader(parent, Some(1)).await?;
    for node in 4..=6 {
        cluster.add_node(node).await?;
    }
    // The child goes to the empty nodes. n3 stops during the copy.
    let split = shell.start("exec dtkv keyspace set carts --shards 2")?;
    logged(&cluster, COPY, 1).await?;
    cluster.node_mut(3).kill()?;
    logged(&cluster, SWITCH, 1).await?;
    finish(split).await?.success()?;
    let entry = admin.keyspaces(true).await?.keyspaces.remove(0);
    let written =
        cluster.client().keyspace("carts").with_timeout(WAIT_TIMEOUT).put(key_in(&entry, 1)?, "v").await?;
    let keys = shell.run("dtkv -K carts ls -r").await?;
    let has_write = async || Ok(cluster.status(6, entry.group_id(1)).await?.applied_index >= written.index);
    wait_until("the write on n6", WAIT_TIMEOUT, has_write).await?;
    // n6 has made no checkpoint yet, so only its log shows that the child has opened.
    cluster.kill_all()?;
    cluster.restart(3).await?;
    cluster.restart(6).await?;

    // Without the catalog, only the child shows that there was a split.
    let propose = async || Ok(Some(admin.propose_revival(&[1, 2, 4, 5], &[parent]).await?));
    admin.revive(&wait_until("both nodes to answer", WAIT_TIMEOUT, propose).await?).await?;
    let shard =
        wait_until("the parent", WAIT_TIMEOUT, async || Ok(cluster.status(3, parent).await?.shard)).await?;
    promise!(shard.level == 1, "the parent serves the keys of its child");
    let proposal = shell.fails("dtkv group revive --lost 1,2,4,5", 1, "--approve").await?;
    let (_, hash) = proposal.split_once("--approve ").context("a hash")?;
    shell.run(&format!("dtkv group revive --lost 1,2,4,5 --approve {hash}")).await?;
    shell.run("dtkv keyspace set carts --shards 4").await?;
    promise!(shell.run("dtkv -K carts ls -r").await? == keys, "the keys differ");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keep_alive_that_is_repeated_after_a_split_and_a_restore_counts_each_node_once() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let cluster = Cluster::start("split-counts", "the test destroys a shard", options).await?;
    let shell = Shell::new(&cluster)?;
    let session = |sequence| Some(Session { client_id: vec![1; 16].into(), sequence, ..Session::default() });
    let repeat = async || {
        let renew = async || {
            let request = KeepAliveRequest { group_id: 0, session: session(1) };
            Ok(kv(&cluster, 1).keep_alive(with("dtkv-keyspace", "carts", request)).await)
        };
        anyhow::Ok(wait_until("the keep-alive", WAIT_TIMEOUT, renew).await?.into_inner().count)
    };
    shell.run("dtkv keyspace create carts --partition-depth 1").await?;
    for partition in 0..20 {
        let key = partition.to_string().into();
        let ttl_ms = Some(3_600_000);
        let put = PutRequest { key, value: "v".into(), session: session(0), ttl_ms, ..PutRequest::default() };
        kv(&cluster, 1).put(with("dtkv-keyspace", "carts", put)).await?;
    }
    ensure!(repeat().await? == 20);
    shell.run("dtkv backup create before -K carts").await?;
    let entry = admin(&cluster).keyspace_set_shards("carts", 2, |_| ()).await?;
    shell.run("dtkv backup create after -K carts").await?;

    for backup in ["before", "after"] {
        cluster.admin(1).destroy_group(entry.group_id(1), cluster.cluster_id()).await?;
        shell.run(&format!("dtkv backup restore {backup}/*/* -K carts")).await?;
        let count = repeat().await?;
        promise!(count == 20, "{count} nodes are counted with a child from {backup} the split");
    }
    cluster.finish()
}

/// The state of a group on n1, ready to be restored.
async fn saved_state(cluster: &Cluster, group_id: u32) -> Result<(RestoreHeader, Vec<Bytes>)> {
    let mut stream = cluster.admin(1).backup_group(group_id, 0, 0).await?;
    let origin = Some(GroupOrigin { backup: "earlier".into(), voters: 1, ..GroupOrigin::default() });
    let cluster_id = cluster.cluster_id().to_owned();
    let mut header = RestoreHeader { cluster_id, group_id, origin, state: None, sum: None };
    let mut records = Vec::new();
    while header.sum.is_none() {
        match stream.next().await? {
            Part::Header(state) => header.state = Some(state),
            Part::Records(chunk) => records.push(chunk),
            Part::End(sum) => header.sum = Some(sum),
        }
    }
    Ok((header, records))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parent_from_before_its_splits_keeps_the_keys_of_a_lost_shard_and_gives_them_back() -> Result<()> {
    let cluster =
        Cluster::start("split-give-up", "the test destroys shards", ClusterOptions::new(1, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    shell
        .run(&format!("{FILL}; dtkv backup create before -K carts; dtkv -K carts put -p cart.0.book 0"))
        .await?;
    let keys = shell.run("dtkv -K carts ls -r").await?;
    let parent = admin.keyspaces(true).await?.keyspaces[0].group_id(0);
    let (header, records) = saved_state(&cluster, parent).await?;
    // Shard 3 splits from shard 1, which stays.
    let lost = admin.keyspace_set_shards("carts", 4, |_| ()).await?.group_id(3);
    ensure!(cluster.metric(1, "dtkv_keyspace_split_attempts_total{outcome=\"switched\"}").await? >= 3.0);

    let node = cluster.admin(1);
    let repair = "dtkv keyspace repair --accept-loss carts";
    node.destroy_group(lost, cluster.cluster_id()).await?;
    ensure!(shell.run(repair).await?.contains("shard 3 of carts starts again without keys"));
    // Like a revival from a replica that has missed all splits.
    node.destroy_group(parent, cluster.cluster_id()).await?;
    node.restore_group(header, futures::stream::iter(records)).await?;
    admin.group_status(parent, true).await?;
    // The parent checks every two seconds whether it may drop a half.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let level = cluster.status(1, parent).await?.shard.context("a shard")?.level;
    promise!(level == 0, "the parent has dropped the keys of an empty shard");
    let save = format!("dtkv -g {lost} export --format jsonl");
    let destroy = format!("dtkv group destroy {lost} --give-up {lost} --confirm {}", cluster.cluster_id());
    let refusal = shell.fails(repair, 1, "still has its earlier keys").await?;
    for advised in [save, destroy] {
        ensure!(refusal.contains(&advised), "{refusal}");
        shell.run(&advised).await?;
    }

    shell.fails("dtkv backup restore before/*/* -K carts", 1, repair).await?;
    ensure!(shell.run(repair).await?.contains("shard 3 of carts was recovered from shard 0"));
    wait_healthy(&shell).await?;
    promise!(shell.run("dtkv -K carts ls -r").await? == keys, "the keys differ");
    cluster.finish()
}
