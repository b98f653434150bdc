//! `cluster rebalance`, `node remove` and `group grow` bring every group to its replica count, on nodes that suit it.

use crate::cluster::backups::command::{Shell, fill, finish};
use crate::cluster::security::callers::rules;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::GroupInfo;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

/// Shard 0 of the first keyspace.
const SHARD: u32 = 1_000_001_000;
/// A memory limit with which a node cannot load the test's data.
const SMALL_MEMORY: &str = "96MiB";
const DATA_MIB: usize = 80;

async fn add(cluster: &mut Cluster, shell: &Shell, nodes: &[u64]) -> Result<()> {
    for node in nodes {
        cluster.start_unjoined(*node).await?;
        shell.run(&format!("dtkv cluster add-nodes {}", cluster.node(*node).client_address())).await?;
    }
    Ok(())
}

async fn groups(cluster: &Cluster) -> Result<Vec<GroupInfo>> {
    Ok(cluster.client().admin().with_shards().groups().await?.groups)
}

async fn voters(cluster: &Cluster, id: u32) -> Result<Vec<u64>> {
    Ok(cluster.client().admin().group_status(id, true).await?.voters)
}

/// Waits until the groups from this id on have `copies` voters that serve, and no other replica.
async fn wait_for_copies(cluster: &Cluster, first: u32, copies: usize) -> Result<()> {
    wait_until("the replicas of each group", WAIT_TIMEOUT, async || {
        for group in groups(cluster).await?.iter().filter(|group| group.group_id >= first) {
            let ready = group.replicas.iter().filter(|replica| replica.ready).count();
            ensure!([group.voters.len(), group.replicas.len(), ready] == [copies; 3], "{group:?}");
        }
        Ok(Some(()))
    })
    .await
}

/// Destroys the replica of a learner of the shard, and leaves the learner in the configuration.
async fn destroy_learner(cluster: &Cluster, node: u64) -> Result<()> {
    wait_until("the learner to lose its replica", WAIT_TIMEOUT, async || {
        let last_index = cluster.client().admin().group_status(SHARD, true).await?.last_index;
        cluster.admin(node).destroy_replica(SHARD, last_index + 1).await?;
        Ok(Some(()))
    })
    .await
}

async fn limit_memory(cluster: &mut Cluster, node: u64) -> Result<()> {
    cluster.node_mut(node).terminate(WAIT_TIMEOUT).await?;
    cluster.node(node).set("node.memory_bytes", SMALL_MEMORY)?;
    cluster.restart(node).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_request_changes_a_replica_count() -> Result<()> {
    let mut cluster =
        Cluster::start("requested-counts", "the test adds and removes nodes", ClusterOptions::new(1, 1))
            .await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create carts --partition-depth 1 --shards 2; dtkv -K carts put key v").await?;

    // A drain is no request for fewer copies.
    add(&mut cluster, &shell, &[2]).await?;
    shell.run("dtkv cluster rebalance -y").await?;
    wait_for_copies(&cluster, 1, 2).await?;
    shell.fails("dtkv node remove 2 -y", 1, "nothing was changed").await?;
    shell.run("dtkv node drain 2").await?;
    shell.fails("dtkv cluster rebalance -y", 1, "cannot leave n2").await?;
    shell.fails("dtkv node remove 2 -y", 1, "--replicas").await?;
    shell.run("dtkv node remove 2 --replicas 1 -y").await?;

    // The requested count is recorded, although it equals the number of nodes.
    shell.run("dtkv cluster rebalance --replicas 1 -y").await?;
    add(&mut cluster, &shell, &[3]).await?;
    let said = shell.run("dtkv cluster rebalance -y").await?;
    ensure!(said.contains("only one copy") && said.contains("shard 1 of carts"), "{said}");
    wait_for_copies(&cluster, 1, 1).await?;
    ensure!(groups(&cluster).await?.iter().any(|group| group.voters == [3]), "no only voter has moved");

    // A second voter that was requested stays too.
    shell.run("dtkv cluster rebalance --replicas 2 -y; dtkv node drain 3").await?;
    shell.fails("dtkv node remove 3 -y", 1, "nothing was changed").await?;
    shell.run("dtkv node undrain 3").await?;

    // Fewer nodes do not lower the count.
    add(&mut cluster, &shell, &[4]).await?;
    shell.run("dtkv cluster rebalance --replicas 3 -y").await?;
    wait_for_copies(&cluster, 1, 3).await?;
    shell.run("dtkv node remove 4 --replicas 2 -y").await?;
    add(&mut cluster, &shell, &[5]).await?;
    shell.run("dtkv cluster rebalance -y").await?;
    wait_for_copies(&cluster, 1, 3).await?;

    // A count for a single shard does not lower it either.
    let said = shell
        .run(&format!("dtkv group change {SHARD} --voters 1 2>&1; dtkv group grow {SHARD} -r 1"))
        .await?;
    ensure!(said.contains("stays at 3, and the next rebalance restores it"), "{said}");
    ensure!(said.contains("the replica count of keyspace carts stays at 3"), "{said}");
    shell.run("dtkv cluster rebalance -y").await?;
    wait_for_copies(&cluster, 1, 3).await?;

    // One driver adds a learner while another destroys the earlier replica on that node.
    add(&mut cluster, &shell, &[6]).await?;
    shell.run(&format!("dtkv group add-learner {SHARD} 6")).await?;
    destroy_learner(&cluster, 6).await?;
    shell.run("dtkv cluster rebalance -y").await?;
    let left = groups(&cluster).await?;
    ensure!(left.iter().all(|group| group.missing.is_empty()), "a member has no replica: {left:?}");

    // A driver that needs such a learner as a voter has its replica created again.
    add(&mut cluster, &shell, &[8]).await?;
    shell.run(&format!("dtkv group add-learner {SHARD} 8")).await?;
    destroy_learner(&cluster, 8).await?;
    // A late destroy is older than the configuration, so let that change once more.
    let present = voters(&cluster, SHARD).await?;
    let other =
        [1, 3, 5, 6].into_iter().find(|node| !present.contains(node)).context("a node without the shard")?;
    shell.run(&format!("dtkv group add-learner {SHARD} {other}")).await?;
    let admin = cluster.client().admin();
    let learner = admin.nodes().await?.into_iter().find(|node| node.address.node_id == 8).context("n8")?;
    admin.add_voters(SHARD, &[learner.address]).await?;
    ensure!(voters(&cluster, SHARD).await?.contains(&8));

    // A node that joins while another is down cannot ask that one for its data format, and still takes shards.
    cluster.node_mut(6).kill()?;
    add(&mut cluster, &shell, &[7]).await?;
    shell
        .run("dtkv keyspace create late --partition-depth 1 --shards 4 --history 1h; dtkv -K late put key v")
        .await?;
    ensure!(groups(&cluster).await?.iter().any(|group| group.voters.contains(&7)), "n7 has no shard");
    promise!(shell.run("dtkv -K carts get key").await? == "v\n", "the key is lost");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zones_apply_to_each_group_and_two_drivers_leave_no_extra_voter() -> Result<()> {
    let options = ClusterOptions { replicas: 5, ..ClusterOptions::new(5, 2) };
    let mut cluster = Cluster::start("zones-and-drivers", "its nodes have zones", options).await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv group create 9 --members 1,2,3").await?;
    cluster.kill_all()?;
    for (node, zone) in (1..).zip(["a", "a", "b", "b", "c"]) {
        cluster.node(node).set("node.zone", zone)?;
    }
    cluster.restart_all().await?;
    wait_for_copies(&cluster, 9, 3).await?;
    cluster.wait_ready().await?;
    shell.run("dtkv cluster rebalance -y").await?;
    let spread = voters(&cluster, 9).await?;
    promise!(matches!(spread[..], [1 | 2, 3 | 4, 5]), "a zone has the majority of {spread:?}");

    shell.run("dtkv keyspace create a --partition-depth 1 --shards 4; dtkv -K a put key v").await?;
    shell.run("dtkv backup create b; dtkv group create 10 --members 1").await?;
    let mut service = shell.start("exec dtkv cluster rebalance --follow")?;
    let others = [
        "dtkv backup restore b/latest --keyspaces a --as copy",
        "dtkv group grow 10 --replicas 3",
        "dtkv group grow 10 --replicas 3",
    ];
    let running = others.into_iter().map(|line| shell.start(line)).collect::<Result<Vec<_>>>()?;
    for command in running {
        finish(command).await?.success()?;
    }
    wait_for_copies(&cluster, 9, 3).await?;
    service.kill().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_beyond_the_default_count_is_removed_only_on_request() -> Result<()> {
    let mut cluster =
        Cluster::start("extra-voter", "the test adds and removes a node", ClusterOptions::new(1, 1)).await?;
    let shell = Shell::new(&cluster)?;
    add(&mut cluster, &shell, &[2, 3]).await?;
    shell.run("dtkv cluster rebalance -y").await?;
    add(&mut cluster, &shell, &[4]).await?;
    shell.run("dtkv group add-learner 1 4; dtkv group change 1 --voters 1,2,3,4").await?;
    wait_for_copies(&cluster, 1, 4).await?;
    shell.fails("dtkv node remove 4 -y", 1, "--replicas").await?;
    shell.run("dtkv node remove 4 --replicas 3 -y").await?;
    wait_for_copies(&cluster, 1, 3).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_goes_only_where_it_fits_and_an_unloaded_one_moves() -> Result<()> {
    let mut cluster =
        Cluster::start("small-nodes", "the test limits the memory of nodes", ClusterOptions::new(1, 1))
            .await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create large").await?;
    fill(&cluster.client().keyspace("large"), DATA_MIB).await?;
    add(&mut cluster, &shell, &[2, 3]).await?;
    limit_memory(&mut cluster, 2).await?;

    shell.fails("dtkv group grow", 1, "n2 lacks").await?;
    promise!(voters(&cluster, SHARD).await? == [1, 3], "the shard is not on the two large nodes");

    // The group that cannot leave blocks no other.
    let said = shell.fails("dtkv node remove 3 --replicas 2 -y", 1, "cannot be removed yet").await?;
    ensure!(said.contains("cannot leave n3: n2 lacks"), "{said}");
    promise!(voters(&cluster, 1).await? == [1, 2] && voters(&cluster, SHARD).await? == [1, 3], "{said}");
    shell.run("dtkv node undrain 3").await?;

    limit_memory(&mut cluster, 3).await?;
    wait_until("an unloaded replica", WAIT_TIMEOUT, async || {
        let is_led = cluster.status(1, SHARD).await?.ready && cluster.leader(SHARD).await? == 1;
        Ok(is_led && cluster.status(3, SHARD).await?.unloaded_bytes > 0)
    })
    .await?;
    add(&mut cluster, &shell, &[4]).await?;
    shell.fails("dtkv cluster rebalance -y", 1, "stays at 2 of 3 voters").await?;
    promise!(voters(&cluster, SHARD).await? == [1, 4], "the unloaded replica has not moved");
    let store = cluster.client().keyspace("large").with_timeout(WAIT_TIMEOUT);
    store.put("new", "v").await.context("a write after the move")?;

    // A program may choose a node without asking the planner.
    let admin = cluster.client().admin().with_timeout(WAIT_TIMEOUT);
    let added = admin.add_voters(SHARD, &[cluster.address(2)]).await;
    let status = admin.group_status(SHARD, true).await?;
    promise!(added.is_err() && status.voters == [1, 4] && status.learners.is_empty(), "{status:?}");
    ensure!(cluster.status(2, SHARD).await.is_err(), "n2 keeps the replica that it cannot load");

    // A person may also choose a node without asking the planner.
    shell.fails(&format!("dtkv group add-learner {SHARD} 2"), 4, "n2 does not fit into memory").await?;
    shell.fails(&format!("dtkv group change {SHARD} --voters 2,4"), 1, "n2 does not fit into memory").await?;
    promise!(voters(&cluster, SHARD).await? == [1, 4], "an unloaded learner has replaced a voter");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_right_to_operate_is_named_at_once() -> Result<()> {
    let cluster =
        Cluster::start("no-operate", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create carts --partition-depth 1").await?;
    let token = cluster.keys().token("shop")?;
    let text = rules("enforce", &[("token:shop", "", "read write")], &[&token]) + "keyspaces = ['carts']";
    cluster.set_rules(&text).await?;
    shell.set("DTKV_CREDENTIALS", cluster.keys().path("shop"));
    for line in ["dtkv cluster rebalance --follow", "dtkv keyspace set carts --shards 2"] {
        shell.fails(line, 1, "needs the right to operate").await?;
    }
    cluster.finish()
}
