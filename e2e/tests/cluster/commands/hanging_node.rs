//! The output of the command line when a node of the cluster hangs.

use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

/// Time without a response after which other nodes consider a node lost.
const LOST_MS: u64 = 2_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_does_not_wait_for_a_node_that_the_others_have_lost() -> Result<()> {
    let mut cluster =
        Cluster::start("hanging-node", "the test pauses a node", ClusterOptions::new(3, 2)).await?;
    let hung = cluster.follower(1).await?;
    cluster.node_mut(hung).pause()?;
    for other in cluster.node_ids().into_iter().filter(|node| *node != hung) {
        wait_until("the silence to be noticed", Duration::from_secs(30), async || {
            let nodes = cluster.admin(other).list_nodes().await?.nodes;
            let of =
                nodes.into_iter().find(|node| node.address.as_ref().is_some_and(|at| at.node_id == hung));
            Ok(of.filter(|node| node.last_contact_ms > LOST_MS).ok_or(hung))
        })
        .await?;
    }
    let address = cluster.node(hung).client_address();
    for (command, code) in [("status", 1), ("nodes", 0), ("groups", 0), ("limits", 0), ("digest", 3)] {
        let output = cluster.dtkv(&["--timeout", "50s", command]).await?;
        let all = format!("{}{}", output.stdout, output.stderr);
        // Shorter than the timeout, and than the 5 s of silence after which the connection is closed.
        ensure!(all.contains("the other nodes cannot reach it either"), "{command}: {all}");
        ensure!(output.code == Some(code) && all.contains(&address), "{command}: {output:?}");
    }
    cluster.node_mut(hung).resume()?;
    cluster.client().group(1).put("key", "value").await?;
    wait_until("all replicas to meet", Duration::from_secs(30), async || {
        let output = cluster.dtkv(&["digest", "1"]).await?;
        let met = output.code == Some(0) && output.stdout.matches("  same\n").count() == 3;
        Ok(if met { Ok(()) } else { Err(output) })
    })
    .await?;
    cluster.finish()
}
