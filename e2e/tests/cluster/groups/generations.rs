//! Two generations of one group id, as they remain after a minority of nodes has created a group again.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rival_is_removed_until_one_is_given_up() -> Result<()> {
    let cluster = Cluster::start("rivals", "the test alarms dtkv status", ClusterOptions::new(3, 1)).await?;
    let shell = Shell::new(&cluster)?;
    let id = cluster.cluster_id();
    shell.run("dtkv group create 9 --members 3; dtkv -g 9 put precious data").await?;
    cluster.admin(1).bootstrap(id, 9, vec![1], "rival", Some(1)).await?;
    let [rival, original] =
        [cluster.status(1, 9).await?, cluster.status(3, 9).await?].map(|it| it.generation);

    let status = shell.fails("dtkv status", 1, "rival generations of g9").await?;
    ensure!(status.contains(&format!("generation {original} on n3 (1 key")), "{status}");
    ensure!(status.contains(&format!("generation {rival} on n1")), "{status}");
    ensure!(!status.contains("normal for a moment"), "{status}");
    let destroy = format!("dtkv group destroy 9 --confirm {id}");
    for command in [
        "dtkv node remove 3 --replicas 2 --yes --give-up 9",
        "dtkv node tombstone 1 --give-up 9",
        "dtkv group change 9 --voters 3",
        "dtkv group repair 9 --from 3 --yes",
        destroy.as_str(),
    ] {
        shell.fails(command, 1, "dtkv group destroy 9 --generation").await?;
    }
    promise!(cluster.client().admin().group_destroy(9).await.is_err(), "the library destroys rivals");

    let given_up = shell.json(&format!("{destroy} --generation {original}")).await?;
    let name = given_up["set_aside"]["name"].as_str().context("a state that was set aside")?;
    let state = shell.run(&format!("dtkv set-aside show 3 {name}")).await?;
    promise!(state.contains("precious"), "the state lacks the key: {state}");
    shell.fails(&format!("{destroy} --generation {original}"), 1, "no node reports generation").await?;
    shell.fails(&format!("{destroy} --generation {rival}"), 1, "another generation").await?;
    shell.run(&format!("dtkv set-aside rm 3 {name} --yes")).await?;
    wait_until("the alarm to end", WAIT_TIMEOUT, async || {
        Ok(Some(shell.run("dtkv status && dtkv -g 9 put key value").await?))
    })
    .await?;
    cluster.finish()
}
