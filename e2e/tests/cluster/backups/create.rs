//! Backups while clients write and processes die, and who may take them.

use super::command::{Shell, fill, finish, value};
use crate::cluster::security::callers::rules;
use anyhow::{Context, Result, ensure};
use dtkv_client::ListOptions;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use futures::TryStreamExt;
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn streams_of(cluster: &Cluster, node: u64) -> usize {
    cluster.node(node).log().matches("streaming a backup").count()
}

async fn keys(cluster: &Cluster, group: u32) -> Result<BTreeSet<bytes::Bytes>> {
    let options = ListOptions { recursive: true, keys_only: true, ..ListOptions::default() };
    let group = cluster.client().group(group).with_timeout(WAIT_TIMEOUT);
    Ok(group.list_all(dtkv_e2e::workload::INSERTS, options).map_ok(|node| node.key).try_collect().await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_has_all_earlier_writes_through_lost_nodes_and_is_never_complete_without() -> Result<()> {
    let options = ClusterOptions::new(3, 1).with("raft.snapshot_bytes_per_second", "\"4MiB\"");
    let mut cluster = Cluster::start("backup", "the test kills nodes", options).await?;
    let shell = Shell::new(&cluster)?;
    fill(&cluster.client().group(1), 10).await?;
    let workload =
        Workload::start(&cluster, WorkloadOptions { clients: 2, ..WorkloadOptions::new(vec![1]) }).await?;
    workload.progress(200).await?;

    let before = keys(&cluster, 1).await?;
    let leader = cluster.leader(1).await?;
    cluster.client().group(1).put("last", "before").await?;
    cluster.node_mut(leader).kill()?;
    let backup = shell.start("exec dtkv backup create b")?;
    let source = wait_until("a stream", WAIT_TIMEOUT, async || {
        Ok(cluster.running().find(|node| streams_of(&cluster, *node) > 0))
    })
    .await?;
    cluster.node_mut(source).kill()?;
    cluster.restart(leader).await?;
    finish(backup).await?.success()?;
    ensure!(
        cluster.running().any(|node| streams_of(&cluster, node) > 0),
        "the first stream was not interrupted"
    );
    cluster.restart(source).await?;
    workload.stop().await?.verify(cluster.client()).await?;
    shell.run("dtkv backup restore b/latest -g 1 --as 2 --replicas 1").await?;
    promise!(
        !before.is_empty() && keys(&cluster, 2).await?.is_superset(&before),
        "acknowledged writes are missing"
    );
    promise!(value(&cluster.client().group(2), "last").await?.is_some(), "the last write is missing");

    // The only replica of g2 is on n2.
    shell.run("dtkv backup create b --keep-last 1").await?;
    cluster.node_mut(2).kill()?;
    shell.fails("dtkv backup create b", 3, "groups may be missing").await?;
    cluster.node(2).wipe()?;
    cluster.restart(2).await?;
    shell.fails("dtkv backup create b --keep-last 1", 3, "groups may be missing").await?;
    shell.fails("dtkv backup restore b/latest -g 2", 1, "n2 is empty").await?;
    cluster.node_mut(2).kill()?;
    shell.fails("dtkv backup restore b/latest -g 2 --lost 2,3", 3, "n1 reaches n3").await?;
    shell.fails("dtkv backup restore b/latest -g 2 --lost 2,44", 3, "n44 is not a node").await?;
    // A copy under another id does not replace g2.
    shell.fails("dtkv backup restore b/latest -g 2 --as 3 --lost 2", 1, "reports a replica of g2").await?;
    // Restoring another group under the id of g2 does not replace g2 either.
    shell.fails("dtkv backup restore b/latest -g 1 --as 2 --lost 2", 1, "reports a replica of g2").await?;
    shell.run("dtkv backup restore b/latest -g 2 --lost 2").await?;
    promise!(shell.json("dtkv nodes").await?[1]["state"] == "tombstone", "n2 could come back");
    let mut killed = shell.start("exec dtkv backup create killed -g 1 --rate 2MiB")?;
    wait_until("a part", WAIT_TIMEOUT, async || Ok(shell.run("ls killed/*/*/g1/*0").await.is_ok())).await?;
    killed.kill().await?;
    shell.fails("dtkv backup verify killed/*/*", 1, "not a complete backup").await?;
    // As on a full disk, the first part cannot be written.
    shell.fails("trap '' XFSZ; ulimit -f 100; dtkv backup create killed -g 1", 3, "check free space").await?;
    promise!(shell.json("dtkv backup ls killed").await? == json!([]), "half a backup is listed");
    ensure!(
        shell.run("ls -d b/*/* killed/*/*").await?.lines().count() == 2,
        "failed runs have left something"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_needs_the_right_to_read_all_keys_and_is_in_the_audit_and_the_status() -> Result<()> {
    host::needs("a separate cluster");
    let audit = tempfile::NamedTempFile::new()?;
    let options = ClusterOptions::new(1, 5).with_rules().with("audit.file", format!("{:?}", audit.path()));
    let mut cluster =
        Cluster::start("backup-rules", "it has rules", options.with("limits.backups_max", 1)).await?;
    cluster.client().group(1).put("secret", "hidden").await?;
    let allow =
        [("token:reader", "", "read"), ("token:app", "app", "read write"), ("token:admin", "", "operate")];
    let [reader, app, admin] = ["reader", "app", "admin"].map(|name| cluster.keys().token(name));
    cluster.set_rules(&rules("enforce", &allow, &[&reader?, &app?, &admin?])).await?;
    let shell = Shell::new(&cluster)?;
    let by = |name, line| format!("dtkv --credentials {:?} {line}", cluster.keys().path(name));
    let status = async || anyhow::Ok(finish(shell.start(&by("reader", "status"))?).await?.stdout);

    for name in ["app", "admin"] {
        shell.fails(&by(name, "backup create b"), 1, "may not read").await?;
    }
    shell.run(&by("reader", "backup create b -g 2")).await?;
    ensure!(status().await?.contains("no backup"));
    ensure!(shell.json(&format!("DTKV_GROUP=2 {}", by("reader", "backup create b"))).await?["groups"] == 5);
    ensure!(status().await?.contains("ago, never restored"));
    shell.fails(&by("reader", "backup restore b/latest -g 1 --as 9"), 1, "operates").await?;
    shell
        .fails(&by("app", "backup put-back b/latest -g 1 --prefix secret --overwrite"), 1, "may not write")
        .await?;
    shell.run(&by("admin", "backup restore b/latest -g 1 --as 9")).await?;
    ensure!(shell.run(&by("reader", "get -g 9 secret")).await? == "hidden\n");
    ensure!(status().await?.contains("ago, restored"));

    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;
    let text = std::fs::read_to_string(audit.path())?;
    let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    for expected in [
        json!({"who": "token:reader", "verb": "backup", "group": 5, "outcome": "ok"}),
        json!({"who": "token:app", "call": "BackupGroup", "outcome": "forbidden"}),
        json!({"who": "token:admin", "call": "RestoreGroup", "outcome": "ok"}),
    ] {
        let fields = expected.as_object().context("an object")?;
        ensure!(
            lines.iter().any(|line| fields.iter().all(|(name, value)| line[name] == *value)),
            "{expected} in\n{text}"
        );
    }
    ensure!(!text.contains("hidden"), "{text}");
    cluster.finish()
}
