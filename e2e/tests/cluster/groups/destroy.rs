//! A group is destroyed and created again with the same id.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_group_has_no_data_of_the_old_one() -> Result<()> {
    let mut cluster =
        Cluster::start("destroy", "the test kills all nodes", ClusterOptions::new(3, 2)).await?;
    let admin = cluster.client().admin();
    let group = cluster.client().group(2);
    let mut last_index = 0;
    for round in 0..3 {
        let index = group.put("old", format!("round {round}")).await?.index;
        promise!(index > last_index, "index {index} is not above {last_index} of the destroyed group");
        last_index = index;
        let destroyed = admin.group_destroy(2).await?;
        ensure!(destroyed == 3, "{destroyed} of 3 replicas destroyed");
        ensure!(admin.group_destroy(2).await? == 0, "destroyed twice");
        let gone = group.clone().with_timeout(Duration::from_millis(500)).get("old").await;
        ensure!(gone.is_err(), "a destroyed group answers: {gone:?}");
        admin.group_create(2, 3).await.context("create it again")?;
        promise!(group.get("old").await?.is_none(), "a destroyed key exists again");
        cluster.same_digest(2, &[1, 2, 3]).await?;
    }
    group.put("new", "here").await?;
    cluster.client().group(1).put("other", "group").await?;
    cluster.kill_all()?;
    cluster.restart_all().await?;
    cluster.wait_ready().await?;
    promise!(group.get("old").await?.is_none(), "a destroyed key exists again after the restart");
    promise!(group.get("new").await?.is_some(), "a new key is lost");
    promise!(cluster.client().group(1).get("other").await?.is_some(), "another group lost a key");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_missed_the_end_of_a_group_does_not_disturb_its_successor() -> Result<()> {
    let mut cluster =
        Cluster::start("destroy-missed", "the test kills a node", ClusterOptions::new(3, 1)).await?;
    let admin = cluster.client().admin();
    let group = cluster.client().group(1);
    group.put("old", "value").await?;
    let absent = cluster.follower(1).await?;
    cluster.node_mut(absent).kill()?;
    let partly = admin.group_destroy(1).await;
    ensure!(partly.is_err(), "the call did not report that n{absent} is down");
    let rest: Vec<u64> = cluster.running().collect();
    let cluster_id = cluster.cluster_id().to_owned();
    for &node in &rest {
        cluster.admin(node).bootstrap(&cluster_id, 1, rest.clone(), "successor", None).await?;
    }
    cluster.wait_ready().await?;
    group.put("new", "value").await?;
    cluster.restart(absent).await?;
    // After two election timeouts, the old replica has tried to become leader.
    tokio::time::sleep(Duration::from_secs(5)).await;
    promise!(group.get("old").await?.is_none(), "the old group is back");
    promise!(group.get("new").await?.is_some(), "the new group lost a write");
    let mut voters = admin.group_status(1, true).await?.voters;
    voters.sort_unstable();
    ensure!(voters == rest, "the members changed to {voters:?}");
    wait_until("the late node to destroy its replica", Duration::from_secs(20), async || {
        cluster.admin(absent).destroy_group(1, &cluster_id).await?;
        Ok(match cluster.status(absent, 1).await {
            Ok(status) => Err(status),
            Err(_) => Ok(()),
        })
    })
    .await?;
    cluster.same_digest(1, &rest).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_are_not_destroyed_or_created_by_mistake() -> Result<()> {
    let cluster = Cluster::share("destroy-refused", 1).await?;
    let group = cluster.group();
    let new = cluster.spare_group();
    cluster.client().group(group).put("key", "value").await?;
    let precondition = |result: Result<bool, dtkv_client::Error>| {
        let error = result.err().context("the call succeeded")?;
        ensure!(matches!(error.reason(), Reason::Precondition | Reason::InvalidArgument), "{error:?}");
        anyhow::Ok(())
    };
    let node = cluster.admin(1);
    precondition(node.destroy_group(group, "another-cluster").await).context("another cluster's id")?;
    precondition(node.destroy_group(group, "").await).context("no cluster id")?;
    precondition(node.destroy_replica(group, 0).await).context("a replica that is still a member")?;
    let id = cluster.cluster_id();
    precondition(node.bootstrap("another-cluster", new, vec![1], "layout", None).await)
        .context("bootstrap")?;
    precondition(node.bootstrap(id, group, vec![1], "another layout", None).await)
        .context("other members")?;
    precondition(node.bootstrap(id, new, vec![2, 3], "layout", None).await)
        .context("a group without the node")?;
    precondition(node.bootstrap(id, new, vec![], "layout", None).await).context("a group without members")?;
    ensure!(cluster.client().group(group).get("key").await?.is_some());
    let groups = cluster.client().admin().groups().await?.groups;
    ensure!(groups.iter().all(|it| it.group_id != new), "a group was created");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bootstrap_can_be_repeated_while_its_group_is_parked() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with("raft.park_after_ms", 50);
    let cluster = Cluster::start("parked-bootstrap", "it parks groups early", options).await?;
    let node = cluster.client().admin().node(cluster.node(1).client_address());
    for _ in 0..3 {
        node.bootstrap(cluster.cluster_id(), 2, vec![1], "layout", Some(1)).await?;
        wait_until("all groups to be parked", Duration::from_secs(30), async || {
            let groups = node.list_groups().await?.groups;
            Ok(if groups.iter().all(|group| group.parked) { Ok(()) } else { Err(groups) })
        })
        .await?;
    }
    cluster.finish()
}
