//! A cluster without an operator grows, replaces a lost node and shrinks, with one command each.

use crate::cluster::backups::command::Shell;
use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};

/// Five groups, four shards and the catalog, three times.
const REPLICAS: usize = 30;

async fn add(cluster: &mut Cluster, shell: &Shell, nodes: &[u64]) -> Result<()> {
    for node in nodes {
        cluster.start_unjoined(*node).await?;
        shell.run(&format!("dtkv cluster add-nodes {}", cluster.node(*node).client_address())).await?;
    }
    Ok(())
}

/// Requires that these nodes have all replicas, about evenly, and that nothing else is left.
async fn is_spread(cluster: &Cluster, shell: &Shell, nodes: &[u64]) -> Result<()> {
    let groups = wait_until("three replicas of each group", WAIT_TIMEOUT, async || {
        let groups = cluster.client().admin().with_shards().groups().await?.groups;
        for group in &groups {
            ensure!(group.voters.len() == 3 && group.learners.is_empty(), "{group:?}");
            ensure!(
                group.replicas.iter().filter(|it| it.ready && nodes.contains(&it.node_id)).count() == 3,
                "{group:?}"
            );
            ensure!(group.replicas.len() == 3, "{group:?}");
        }
        Ok(Some(groups))
    })
    .await?;
    for node in nodes {
        let count = groups.iter().filter(|group| group.voters.contains(node)).count();
        ensure!(count.abs_diff(REPLICAS / nodes.len()) <= 1, "n{node} has {count} replicas");
    }
    promise!(shell.run("dtkv -K carts ls -k | wc -l").await? == "100\n", "keys are lost");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_becomes_three_then_five_and_three_again() -> Result<()> {
    let mut cluster =
        Cluster::start("rebalance", "the test adds and removes nodes", ClusterOptions::new(1, 5)).await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create carts --partition-depth 1 --shards 4; printf 'put %s v\\n' {1..100} | dtkv -K carts batch").await?;
    let workload =
        Workload::start(&cluster, WorkloadOptions { clients: 2, ..WorkloadOptions::new(vec![1, 2]) }).await?;
    shell.fails("dtkv cluster rebalance --replicas 3 -y", 1, "add-nodes").await?;
    shell.fails("dtkv node remove 1 -y", 1, "no node would remain").await?;
    shell.fails("dtkv node remove 9 -y", 2, "not a node").await?;

    add(&mut cluster, &shell, &[2, 3]).await?;
    shell.fails("dtkv cluster rebalance", 2, "--yes").await?;
    ensure!(shell.run("dtkv cluster rebalance --dry-run").await?.starts_with("20 steps"));
    shell.run("dtkv cluster rebalance -y").await?;
    is_spread(&cluster, &shell, &[1, 2, 3]).await?;
    shell.fails("dtkv node remove 3 -y", 1, "nothing was changed").await?;

    add(&mut cluster, &shell, &[4, 5]).await?;
    let mut interrupted = shell.start("exec dtkv cluster rebalance -y")?;
    let fourth = cluster.client().admin().with_shards().node(cluster.node(4).client_address());
    wait_until("a first move", WAIT_TIMEOUT, async || Ok(!fourth.list_groups().await?.groups.is_empty()))
        .await?;
    interrupted.kill().await?;
    // The nodes may still be busy with the command's last calls.
    wait_until("the rest", WAIT_TIMEOUT, async || {
        Ok(shell.run("dtkv cluster rebalance -y").await? == "nothing to move\n")
    })
    .await?;
    is_spread(&cluster, &shell, &[1, 2, 3, 4, 5]).await?;

    cluster.node_mut(2).kill()?;
    add(&mut cluster, &shell, &[6]).await?;
    wait_until("new leaders", WAIT_TIMEOUT, async || {
        Ok(Some(shell.run("dtkv node remove 2 --dry-run").await?))
    })
    .await?;
    shell.run("dtkv node remove 2 -y").await?;
    is_spread(&cluster, &shell, &[1, 3, 4, 5, 6]).await?;

    shell.run("dtkv node remove 3 4 -y").await?;
    is_spread(&cluster, &shell, &[1, 5, 6]).await?;
    workload.progress(100).await?;
    workload.stop().await?.verify(cluster.client()).await?;
    cluster.finish()
}
