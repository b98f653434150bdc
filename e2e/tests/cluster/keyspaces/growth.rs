//! A cluster grows from one node, and then loses most of its nodes.

use super::admin::{admin, wait_healthy};
use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_copies_are_reported_and_kept_and_an_old_survivor_gives_way_to_a_backup() -> Result<()> {
    let mut cluster =
        Cluster::start("growth", "the test adds and kills nodes", ClusterOptions::new(1, 1)).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create a; dtkv keyspace create b; dtkv -K a put key old").await?;
    cluster.start_unjoined(2).await?;
    cluster.start_unjoined(3).await?;
    let [second, third] = [2, 3].map(|id| cluster.node(id).client_address());
    shell.run(&format!("dtkv cluster add-nodes {second} {third}")).await?;
    shell.run("dtkv group create 9 --members 3").await?;
    shell.fails("dtkv group create 1 --members 2,3", 3, "exists already, on n1").await?;
    shell.fails("dtkv status", 1, "too few copies of 4 groups: 1 of 3 voters").await?;
    let left = shell.run("dtkv node drain 1; dtkv node undrain 1").await?;
    ensure!(left.contains("shard 0 of a (g1000001000): voters n1, the only copy"), "{left}");

    shell.set("DTKV_ENDPOINTS", cluster.endpoints().join(","));
    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;
    shell.fails("dtkv node tombstone 1", 1, "--give-up 1,1000000000,1000001000,1000002000").await?;
    shell.fails("dtkv status", 1, "No node reports a replica of g1.").await?;
    cluster.restart(1).await?;

    wait_until("a with three voters", WAIT_TIMEOUT, async || {
        Ok(Some(shell.run("dtkv keyspace create a --replicas 3").await?))
    })
    .await?;
    shell.fails("dtkv keyspace create a --replicas 1", 1, "remove voters with dtkv group change").await?;
    let grown = shell.run("dtkv group grow").await?;
    ensure!(grown.contains("g1 has 3 of 3 voters") && !grown.contains("of a "), "{grown}");
    wait_healthy(&shell).await?;

    for group in admin(&cluster).groups().await?.groups {
        cluster.same_digest(group.group_id, &group.voters).await?;
    }
    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;
    shell.run("dtkv -K a put key new; dtkv backup create b --keyspaces a --groups 1").await?;
    cluster.kill_all()?;
    cluster.restart(1).await?;
    let revive = "dtkv group revive --lost 2,3 --backup b/*/*";
    let proposal = shell.fails(revive, 1, "is newer than n1").await?;
    promise!(proposal.contains("No replica is left of g9"), "{proposal}");
    promise!(proposal.contains("This list may be incomplete"), "{proposal}");
    let (_, hash) = proposal.split_once("--approve ").context("a hash")?;
    shell.fails(&format!("{revive} --approve {hash}"), 1, "Removed for good").await?;
    let commands: Vec<&str> = proposal.lines().filter(|line| line.starts_with("  dtkv")).collect();
    shell.run(&commands.join("\n")).await.context("the advice")?;
    promise!(shell.run("dtkv -K a get key").await? == "new\n", "the newer write is lost");
    cluster.finish()
}
