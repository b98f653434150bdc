//! Groups that have lost a majority of their replicas for good.

use super::command::{Shell, value};
use anyhow::{Context, Result, ensure};
use dtkv_client::Change;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, http_get};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revival_loses_what_it_names_and_lost_nodes_that_come_back_serve_nothing() -> Result<()> {
    let mut cluster =
        Cluster::start("revive", "the test kills a majority", ClusterOptions::new(3, 2).with_rules()).await?;
    let shell = Shell::new(&cluster)?;
    let client = cluster.new_client().await?;
    let [first, second] = [1, 2].map(|id| client.group(id).with_timeout(WAIT_TIMEOUT));
    cluster.add_node(4).await?;
    shell.run("dtkv group create 3 --members 1,2,4").await?;
    let untouched = cluster.status(1, 3).await?.generation;
    let kept = first.put("kept", "v").await?.index;
    second.put("kept", "v").await?;
    futures::try_join!(cluster.same_digest(1, &[1, 2, 3]), cluster.same_digest(2, &[1, 2, 3]))?;
    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;
    let lost = first.put("lost", "v").await?.index;
    let mut events = first.watch_events("").start();
    events.begun().await?;
    shell.fails("dtkv group revive --lost 1,2", 3, "n2 answers").await?;
    cluster.kill_all()?;
    cluster.restart(1).await?;
    cluster.restart(4).await?;

    shell.fails("dtkv group revive --lost 2", 3, "n3 does not answer").await?;
    let proposal: Value =
        serde_json::from_str(&shell.fails("dtkv group revive --lost 2,3 -o json", 1, "are lost").await?)?;
    let named = proposal["groups"][0]["last_index"].as_u64().context("an index")?;
    promise!((kept..lost).contains(&named) && proposal["groups"][2].is_null(), "{proposal}");
    shell.fails("dtkv group revive --lost 2,3 --approve 0123456789abcdef", 1, "nothing was changed").await?;
    promise!(client.group(1).put("early", "v").await.is_err(), "the group has revived itself");

    let approve = format!("dtkv group revive --lost 2,3 --approve {}", proposal["proposal"]);
    ensure!(
        shell
            .run(&approve)
            .await?
            .contains("g2 serves with 2 of 3 voters; add nodes, and repeat the command.\ng3 still has lost")
    );
    for group in [&first, &second] {
        promise!(
            value(group, "kept").await?.is_some() && value(group, "lost").await?.is_none(),
            "other losses"
        );
        promise!(group.put("new", "v").await?.index > lost, "an index was used again");
    }
    while !matches!(tokio::time::timeout(WAIT_TIMEOUT, events.next()).await??, Change::Resynced(_)) {}
    promise!(cluster.status(1, 3).await?.generation == untouched, "a group with a quorum was revived");
    cluster.start_unjoined(5).await?;
    shell.run(&format!("dtkv cluster add-nodes {}", cluster.node(5).client_address())).await?;
    ensure!(shell.run(&approve).await?.contains("g2 serves with 3 of 3 voters"));

    cluster.restart_all().await?;
    for node in [2, 3] {
        wait_until("the lost node to stop its replicas", WAIT_TIMEOUT, async || {
            let (_, why) = http_get(&cluster.node(node).http_address(), "/readyz").await?;
            Ok(why.contains("permanently removed")
                && cluster.admin(node).list_groups().await?.groups.is_empty())
        })
        .await?;
    }
    let newcomer = cluster.builder().connect([cluster.node(2).client_address()]).await?.group(1);
    promise!(value(&newcomer, "new").await?.is_some(), "a client has found the old generation");
    cluster.same_digest(1, &[1, 4, 5]).await?;
    shell.run("dtkv group add-learner 3 5; dtkv group change 3 --voters 1,4,5").await?;
    cluster.node_mut(5).kill()?;
    shell.fails(&approve.replace("2,3", "5"), 1, "nothing was changed").await?;

    cluster.kill_all()?;
    cluster.restart(2).await?;
    let replicas =
        wait_until("n2", WAIT_TIMEOUT, async || Ok(Some(cluster.admin(2).list_groups().await?.groups)))
            .await?;
    promise!(replicas.is_empty(), "n2 has forgotten its removal");
    cluster.finish()
}
