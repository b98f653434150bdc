//! Each keyspace has one replica count, and new groups are spread over the zones.

use super::admin::admin;
use crate::cluster::backups::command::Shell;
use anyhow::{Result, ensure};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn zone_of(node: u64) -> &'static str {
    ["a", "a", "b", "b", "c", "c"][node as usize - 1]
}

/// The count of a keyspace, whether it is requested, and the number of voters of each shard.
async fn shown(shell: &Shell, name: &str) -> Result<Value> {
    let view = shell.json(&format!("dtkv keyspace show {name}")).await?;
    let shards = view["groups"].as_array().into_iter().flatten();
    let voters = Vec::from_iter(shards.map(|shard| shard["voters"].as_array().map(Vec::len)));
    Ok(json!([view["replicas"], view["is_replica_count_requested"], voters]))
}

async fn expect(shell: &Shell, name: &str, expected: Value) -> Result<()> {
    wait_until(&format!("{name} to show {expected}"), WAIT_TIMEOUT, async || {
        let found = shown(shell, name).await?;
        ensure!(found == expected, "{found}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn created_and_restored_groups_have_one_voter_in_each_zone() -> Result<()> {
    let options = ClusterOptions::new(6, 0).in_plaintext();
    let mut cluster = Cluster::start("zones", "its nodes have zones", options).await?;
    cluster.node_ids().into_iter().try_for_each(|node| cluster.node(node).set("node.zone", zone_of(node)))?;
    cluster.kill_all()?;
    cluster.restart_all().await?;
    let shell = Shell::new(&cluster)?;
    let create = "
        dtkv cluster init --groups 0; dtkv keyspace create carts --shards 2 --partition-depth 1; dtkv group create 9
        dtkv backup create b; dtkv backup restore b/latest -K carts --as copy; dtkv backup restore b/latest -g 9 --as 10";
    shell.run(create).await?;

    let admin = cluster.new_client().await?.admin().with_shards();
    let groups = admin.groups().await?.groups;
    ensure!(groups.len() == 1 + 2 * 2 + 2, "{groups:?}");
    for group in groups {
        let voters = admin.group_status(group.group_id, true).await?.voters;
        let zones = BTreeSet::from_iter(voters.iter().map(|node| zone_of(*node)));
        promise!((voters.len(), zones.len()) == (3, 3), "{} is on {voters:?}", group.name());
    }
    let records = cluster.admin(1).identity().await?.known_groups;
    ensure!(records.iter().all(|record| record.voters == 0), "a default was recorded: {records:?}");
    expect(&shell, "copy", json!([3, false, [3, 3]])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_count_outlasts_a_split_a_backup_and_the_quorum_of_the_catalog_but_not_its_keyspace() -> Result<()>
{
    let mut cluster =
        Cluster::start("replica-counts", "the test kills nodes", ClusterOptions::new(3, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create cache --partition-depth 1 --replicas 1").await?;
    wait_until("a split", WAIT_TIMEOUT, async || {
        Ok(Some(shell.run("dtkv keyspace set cache --shards 2").await?))
    })
    .await?;
    expect(&shell, "cache", json!([1, true, [1, 1]])).await?;

    shell.run("dtkv backup create b; dtkv backup restore b/latest -K cache --as copy").await?;
    expect(&shell, "copy", json!([1, true, [1, 1]])).await?;
    shell.run("dtkv keyspace destroy cache --yes; dtkv keyspace create cache").await?;
    expect(&shell, "cache", json!([3, false, [3]])).await?;

    let said = shell.run("dtkv keyspace set copy --replicas 2").await?;
    ensure!(said.contains("should have 2 voters; dtkv cluster rebalance"), "{said}");
    shell.fails("dtkv status", 1, "1 of 2 voters").await?;
    let listed = admin.keyspaces(true).await?;
    let copy = listed.keyspaces.iter().find(|entry| entry.name == "copy");
    let ids = copy.map(|entry| entry.group_ids()).unwrap_or_default();
    let records = cluster.admin(1).identity().await?.known_groups;
    let of_shards = records.iter().filter(|record| ids.contains(&record.group_id));
    ensure!(of_shards.map(|it| it.voters).eq([2, 2]), "earlier releases would undo it: {records:?}");

    ensure!(admin.group_status(CATALOG_GROUP, true).await?.voters == [1, 2, 3]);
    cluster.node_mut(2).kill()?;
    cluster.node_mut(3).kill()?;
    let counts = cluster.admin(1).list_keyspaces(false).await?.replica_counts;
    ensure!(counts == listed.replica_counts && counts.len() == 1, "{counts:?}");
    ensure!(shell.json("dtkv keyspace show copy").await?["replicas"] == 2);
    cluster.finish()
}
