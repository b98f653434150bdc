//! Membership changes of a group while clients write.

use anyhow::{Context, Result, bail, ensure};
use dtkv_client::ErrorKind;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::failure::Reason;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::Duration;

async fn config_index(cluster: &Cluster, group: u32) -> Result<u64> {
    Ok(cluster.client().admin().group_status(group, true).await?.config_index)
}

async fn change(cluster: &Cluster, group: u32, voters: &[u64]) -> Result<u64> {
    let index = config_index(cluster, group).await?;
    let admin = cluster.client().admin().with_timeout(Duration::from_secs(30));
    // Refused until a leader that has just started is connected to a majority.
    let changed = wait_until("connections to a majority", Duration::from_secs(20), async || {
        Ok(match admin.change_membership(group, index, voters.to_vec(), vec![]).await {
            Err(error) if error.kind() == ErrorKind::DidNotHappen => Err(error),
            result => Ok(result),
        })
    });
    let index = changed.await??;
    wait_until("the new configuration", Duration::from_secs(20), async || {
        let status = cluster.client().admin().group_status(group, true).await?;
        let mut now = status.voters.clone();
        now.sort_unstable();
        let done = now == voters && status.outgoing_voters.is_empty() && status.config_committed;
        Ok(if done { Ok(()) } else { Err(status) })
    })
    .await?;
    Ok(index)
}

async fn add_learner(cluster: &Cluster, group: u32, node: u64) -> Result<()> {
    let admin = cluster.client().admin().with_timeout(Duration::from_secs(30));
    admin.add_learner(group, cluster.address(node), None, true).await?;
    let status = admin.group_status(group, true).await?;
    ensure!(status.learners.contains(&node), "n{node} is not a learner of g{group}: {status:?}");
    ensure!(!status.voters.contains(&node), "a learner of g{group} votes: {status:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_grows_to_five_voters_and_shrinks_to_three_others_under_load() -> Result<()> {
    let mut cluster =
        Cluster::start("membership", "the test adds and kills nodes", ClusterOptions::new(3, 2)).await?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(cluster.groups())).await?;
    workload.progress(500).await?;
    for node in [4, 5] {
        cluster.add_node(node).await?;
        add_learner(&cluster, 1, node).await.with_context(|| format!("n{node} as learner"))?;
        workload.progress(100).await?;
    }
    change(&cluster, 1, &[1, 2, 3, 4, 5]).await.context("five voters")?;
    workload.progress(300).await?;
    // Five voters tolerate the loss of two.
    for node in [1, 2] {
        cluster.node_mut(node).kill()?;
    }
    cluster.leader(1).await.context("a leader among three of five")?;
    for node in [1, 2] {
        cluster.restart(node).await?;
    }
    cluster.wait_ready().await?;
    workload.progress(300).await?;
    let index = change(&cluster, 1, &[3, 4, 5]).await.context("three others")?;
    for node in [1, 2] {
        wait_until("the replica to be destroyed", Duration::from_secs(20), async || {
            Ok(Some(cluster.admin(node).destroy_replica(1, index).await?))
        })
        .await?;
        let gone = cluster.status(node, 1).await;
        ensure!(gone.is_err(), "n{node} still has a replica: {gone:?}");
    }
    workload.progress(300).await?;
    let verdict = workload.stop().await?;
    verdict.verify(cluster.client()).await?;
    cluster.same_digest(1, &[3, 4, 5]).await?;
    println!("3 -> 5 -> 3 voters; longest stall {} ms", verdict.longest_stall_ms());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_builds_on_an_old_configuration_is_refused() -> Result<()> {
    let mut cluster =
        Cluster::start("membership-guard", "the test adds nodes", ClusterOptions::new(3, 1)).await?;
    cluster.add_node(4).await?;
    cluster.add_node(5).await?;
    let old = config_index(&cluster, 1).await?;
    add_learner(&cluster, 1, 4).await?;
    let new = config_index(&cluster, 1).await?;
    ensure!(new > old, "the learner did not move the configuration's index");
    let admin = cluster.client().admin();
    for wrong in [old, new + 1, 0] {
        let refused = admin.change_membership(1, wrong, vec![1, 2, 4], vec![]).await;
        let error = refused.err().with_context(|| format!("a change based on {wrong} was accepted"))?;
        ensure!(error.kind() != ErrorKind::OutcomeUnknown, "{error:?}");
    }
    let refused = admin.add_learner(1, cluster.address(5), Some(old), false).await;
    let error = refused.err().context("a learner was added based on an old configuration")?;
    ensure!(error.reason() == Reason::Precondition, "{error:?}");
    let created = cluster.status(5, 1).await;
    ensure!(created.is_err(), "a refused learner left a replica behind: {created:?}");
    ensure!(config_index(&cluster, 1).await? == new, "a refused change moved the configuration");
    for nonsense in [vec![], vec![1, 2, 99]] {
        let refused = admin.change_membership(1, new, nonsense.clone(), vec![]).await;
        ensure!(refused.is_err(), "voters {nonsense:?} were accepted");
    }
    // Only one of two concurrent changes can succeed.
    let (first, second) = tokio::join!(
        admin.change_membership(1, new, vec![1, 2, 4], vec![]),
        admin.change_membership(1, new, vec![1, 3, 4], vec![]),
    );
    ensure!(
        first.is_ok() != second.is_ok(),
        "exactly one of two concurrent changes must succeed: {first:?} {second:?}"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_voted_out_hands_over() -> Result<()> {
    let mut cluster =
        Cluster::start("membership-leader", "the test adds a node", ClusterOptions::new(3, 1)).await?;
    let workload = Workload::start(&cluster, WorkloadOptions::new(vec![1])).await?;
    workload.progress(200).await?;
    cluster.add_node(4).await?;
    add_learner(&cluster, 1, 4).await?;
    let leader = cluster.leader(1).await?;
    let rest: Vec<u64> = (1..=4).filter(|node| *node != leader).collect();
    change(&cluster, 1, &rest).await?;
    wait_until("another leader", Duration::from_secs(10), async || {
        let next = cluster.leader(1).await?;
        Ok(if next == leader { Err(next) } else { Ok(()) })
    })
    .await?;
    workload.progress(200).await?;
    workload.stop().await?.verify(cluster.client()).await?;
    cluster.same_digest(1, &rest).await?;
    cluster.finish()
}

/// Leaves a group in the joint configuration from three voters to two. Returns those two, and the third node.
async fn interrupt_change(cluster: &mut Cluster, group: u32) -> Result<(Vec<u64>, u64)> {
    cluster.same_digest(group, &[1, 2, 3]).await?;
    let leader = cluster.leader(group).await?;
    let follower = cluster.follower(group).await?;
    let voters = vec![leader, follower];
    let third = 1 + 2 + 3 - leader - follower;
    let admin = cluster.client().admin();
    let index = config_index(cluster, group).await?;
    // The change cannot commit without the follower, so the leader never appends the final configuration.
    cluster.node_mut(follower).pause()?;
    let is_joint = wait_until("the joint configuration", Duration::from_secs(20), async || {
        Ok(!cluster.status(third, group).await?.outgoing_voters.is_empty())
    });
    tokio::select! {
        changed = admin.change_membership(group, index, voters.clone(), vec![]) => bail!("{changed:?}"),
        is_joint = is_joint => is_joint?,
    }
    cluster.node_mut(leader).kill()?;
    cluster.restart(leader).await?;
    cluster.node_mut(follower).resume()?;
    cluster.wait_ready().await?;
    ensure!(admin.group_status(group, true).await?.outgoing_voters == [1, 2, 3]);
    Ok((voters, third))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_change_is_completed_by_repeating_it_or_by_growing() -> Result<()> {
    let options = ClusterOptions::new(3, 1);
    let mut cluster = Cluster::start("interrupted-change", "the test kills leaders", options).await?;
    let admin = cluster.client().admin().with_timeout(Duration::from_secs(30));
    let (voters, third) = interrupt_change(&mut cluster, 1).await?;
    admin.change_membership(1, config_index(&cluster, 1).await?, voters, vec![third]).await?;
    ensure!(admin.group_status(1, true).await?.learners == [third]);
    admin.grow_groups(&[1], Some(3)).await?;

    for wanted in [3, 2] {
        interrupt_change(&mut cluster, 1).await?;
        admin.grow_groups(&[1], Some(wanted)).await?;
        let status = admin.group_status(1, true).await?;
        ensure!(status.voters.len() == wanted && status.outgoing_voters.is_empty(), "{status:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_change_holds_up_no_split() -> Result<()> {
    let mut cluster =
        Cluster::start("joint-split", "the test kills a leader", ClusterOptions::new(3, 1)).await?;
    let admin = cluster.client().admin().with_timeout(Duration::from_secs(30));
    let (entry, _) = admin.keyspace_create(&NewKeyspace::new("carts").partition_depth(1)).await?;
    interrupt_change(&mut cluster, entry.group_id(0)).await?;
    ensure!(admin.keyspace_set_shards("carts", 2, |_| ()).await?.shards == 2);
    cluster.finish()
}
