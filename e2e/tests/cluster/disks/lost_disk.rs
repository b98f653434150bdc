//! A node loses its disk, and with it the votes and log entries that it acknowledged. So it must never vote again
//! with its old id, and returns as a new node.

use anyhow::{Context, Result, ensure};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::Duration;

async fn replace(cluster: &Cluster, group: u32, old: u64, new: u64) -> Result<()> {
    let admin = cluster.client().admin().with_timeout(Duration::from_secs(30));
    admin.add_learner(group, cluster.address(new), None, true).await.context("add the learner")?;
    let status = admin.group_status(group, true).await?;
    let mut voters: Vec<u64> = status.voters.into_iter().filter(|node| *node != old).collect();
    voters.push(new);
    admin.change_membership(group, status.config_index, voters, vec![]).await.context("change the voters")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lost_its_disk_comes_back_as_a_new_node() -> Result<()> {
    let mut cluster =
        Cluster::start("lost-disk", "a node loses its disk", ClusterOptions::keyspace(3, 2)).await?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(cluster.groups())).await?;
    workload.progress(500).await?;
    let old = cluster.follower(cluster.group()).await?;
    let new = 4;
    let incarnation = cluster.admin(old).identity().await?.incarnation;
    cluster.node_mut(old).kill()?;
    cluster.node(old).wipe()?;
    ensure!(!cluster.node(old).data_path().exists(), "the disk is still there");
    workload.progress(300).await?;
    cluster.add_node(new).await?;
    for group in cluster.groups().into_iter().chain([CATALOG_GROUP]) {
        replace(&cluster, group, old, new).await.with_context(|| format!("n{new} for n{old} in g{group}"))?;
    }
    let rest: Vec<u64> = cluster.running().collect();
    for &node in &rest {
        // Followers learn about new members shortly after the leader has reported the change as complete.
        wait_until(&format!("the tombstone at n{node}"), Duration::from_secs(20), async || {
            Ok(cluster.admin(node).tombstone(old).await.map_err(|failure| failure.to_string()))
        })
        .await?;
    }
    workload.progress(300).await?;
    // The machine returns with an empty disk and the old id.
    cluster.restart(old).await?;
    let identity = wait_until("the empty node", Duration::from_secs(10), async || {
        // The channel may still report the node as unavailable.
        Ok(Some(cluster.admin(old).identity().await?))
    })
    .await?;
    ensure!(identity.cluster_id.is_empty(), "an empty disk knows a cluster");
    ensure!(identity.incarnation != incarnation, "an empty disk has the incarnation of the lost one");
    for &node in &rest {
        let refused = cluster.admin(node).add_nodes(vec![cluster.address(old)]).await;
        promise!(refused.is_err(), "n{node} takes the old id back");
    }
    let refused =
        cluster.client().admin().add_learner(cluster.group(), cluster.address(old), None, false).await;
    ensure!(refused.is_err(), "the old id is a learner again");
    workload.progress(300).await?;
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    for group in cluster.groups().into_iter().chain([CATALOG_GROUP]) {
        cluster.same_digest(group, &rest).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_disk_gets_no_vote_under_its_old_id() -> Result<()> {
    let mut cluster =
        Cluster::start("lost-disk-vote", "a node loses its disk", ClusterOptions::keyspace(3, 1)).await?;
    let group = cluster.store();
    let leader = cluster.leader(cluster.group()).await?;
    let victim = cluster.follower(cluster.group()).await?;
    let other = cluster.running().find(|node| ![leader, victim].contains(node)).context("a third node")?;
    // Only the leader and the victim have acknowledged the write.
    cluster.node_mut(other).kill()?;
    group.put("key", "acknowledged").await?;
    cluster.node_mut(victim).kill()?;
    cluster.node_mut(leader).kill()?;
    cluster.node(victim).wipe()?;
    // The victim lost the write, and the other node never had it, so they must not form a quorum together.
    cluster.restart(other).await?;
    cluster.restart(victim).await?;
    let known = [cluster.address(leader), cluster.address(other)];
    let id = cluster.cluster_id().to_owned();
    // The node may accept or reject this call, but it must not vote.
    let _ = cluster.admin(victim).join_cluster(&id, known.to_vec()).await;
    tokio::time::sleep(Duration::from_secs(6)).await;
    let status = cluster.status(other, cluster.group()).await?;
    // The node may still report the old leader, but neither of the two nodes may become leader.
    let leads = [other, victim].contains(&status.leader_id);
    promise!(!leads, "a quorum was formed with an empty disk: {status:?}");
    let read = group.clone().with_timeout(Duration::from_secs(1)).get("key").await;
    promise!(read.is_err(), "a group without a quorum answered {read:?}");
    cluster.restart(leader).await?;
    cluster.wait_ready().await?;
    let value = group.get("key").await?.and_then(|node| node.value);
    promise!(value.as_deref() == Some(b"acknowledged"), "the acknowledged write is gone: {value:?}");
    cluster.finish()
}
