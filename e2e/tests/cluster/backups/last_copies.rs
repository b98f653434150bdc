//! What a backup says, and what pruning keeps, when data is destroyed or lost.

use super::command::{Shell, fill, finish};
use anyhow::{Result, ensure};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

const NIGHTLY: &str = "dtkv --timeout 2s backup create b --keep-last 1";

async fn backups(shell: &Shell) -> Result<usize> {
    Ok(shell.run("ls -d b/*/*").await?.lines().count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_copy_is_pruned_only_after_a_destroy_or_an_accepted_loss() -> Result<()> {
    let mut cluster = Cluster::start("last-copies", "it loses its node", ClusterOptions::new(1, 5)).await?;
    let shell = Shell::new(&cluster)?;
    let destroy = |id: u32| format!("dtkv group destroy {id} --confirm {}", cluster.cluster_id());
    shell.run(&format!("dtkv keyspace create carts; dtkv keyspace create preview; {NIGHTLY}")).await?;

    // The first four groups keep the backup busy, so that it reaches the others only after they are destroyed.
    for id in 1..=4 {
        fill(&cluster.client().group(id), 1).await?;
    }
    let running = shell.start(&format!("echo $$ >pid; exec {NIGHTLY} --rate 512KiB"))?;
    let streams = || cluster.node(1).log().matches("streaming a backup").count();
    wait_until("the second backup", WAIT_TIMEOUT, async || Ok(streams() > 7)).await?;
    let destroys = format!("dtkv keyspace destroy preview --yes; {}", destroy(5));
    shell.run(&format!("kill -STOP $(cat pid); trap 'kill -CONT $(cat pid)' EXIT; {destroys}")).await?;
    let said = finish(running).await?.success()?;
    ensure!(said.contains("destroyed during the backup: g5, preview"), "{said}");
    ensure!(backups(&shell).await? == 1, "what was destroyed is kept");

    cluster.admin(1).destroy_group(CATALOG_GROUP + 1_000, cluster.cluster_id()).await?;
    shell.fails(&format!("{NIGHTLY} --rate 0 --accept-loss carts"), 5, "it lacks carts").await?;
    promise!(backups(&shell).await? == 2, "the last copy of a lost shard is gone");
    shell.fails("dtkv backup verify b/latest", 1, "lacks carts").await?;
    let shown = shell.run("dtkv backup show $(ls -d b/*/* | head -1)").await?;
    ensure!(shown.contains("SHARD") && shown.contains("1000001000"), "{shown}");
    shell.run(&format!("dtkv keyspace destroy carts --yes; {NIGHTLY} --rate 0")).await?;
    ensure!(backups(&shell).await? == 1, "a destroyed keyspace is kept");

    // The certificates give the empty cluster its old id.
    cluster.node_mut(1).kill()?;
    cluster.node(1).wipe()?;
    cluster.restart(1).await?;
    shell.run("dtkv cluster init --groups 4").await?;
    for _ in 0..2 {
        shell.fails(NIGHTLY, 5, "it lacks g1, g2, g3, g4").await?;
    }
    shell.run("dtkv backup prune b --keep-last 1").await?;
    promise!(backups(&shell).await? == 2, "an empty cluster has pruned the last copy");
    shell.run(&format!("{NIGHTLY} --accept-loss g1,g2,g3,g4; dtkv backup verify b/latest")).await?;
    ensure!(backups(&shell).await? == 1, "an accepted loss is kept");

    // Without an earlier backup, only the records of the nodes show that a group is gone.
    cluster.client().admin().record_groups(&[9], None).await;
    shell.fails("dtkv backup create elsewhere --rate 0", 5, "it lacks g9").await?;
    let give_up = format!("dtkv group destroy 9 --confirm {}", cluster.cluster_id());
    shell.run(&format!("{give_up}; dtkv backup create elsewhere --rate 0")).await?;
    cluster.finish()
}
