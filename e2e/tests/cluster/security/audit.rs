//! The audit of a node.

use super::callers::{client, kv, refused, rules};
use crate::cluster::plain_client::put;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason::Forbidden;
use dtkv_e2e::checker::wait::{PATIENCE, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use serde_json::{Value, json};
use std::path::Path;

/// A node with the token `app`. Its writes to `secret` are audited one by one.
async fn start(file: &Path) -> Result<(Cluster, String)> {
    let options = ClusterOptions::new(1, 1).with_rules().with("audit.file", format!("{file:?}"));
    let cluster = Cluster::start("audit", "it has rules", options).await?;
    let allow =
        [("token:admin", "", "operate"), ("token:app", "plain", "write"), ("token:app", "secret", "write")];
    let text = rules("enforce", &allow, &[&cluster.keys().token("app")?, &cluster.keys().token("admin")?])
        + "audit = 'each'";
    cluster.set_rules(&text).await?;
    Ok((cluster, text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_changes_and_writes_are_found_by_identity() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let (mut cluster, text) = start(file.path()).await?;
    let app = client(&cluster, "app").await?;
    let indexes =
        [app.group(1).put("plain", "hidden").await?.index, app.group(1).put("plain", "hidden").await?.index];
    let single = app.group(1).put("secret", "hidden").await?.index;
    kv(&cluster, 1, "app").await?.put(put("secret")).await?;
    refused(app.group(1).get("secret").await, Forbidden, "may not read")?;
    refused(app.admin().node(1).set_draining(true).await, Forbidden, "operates the cluster")?;
    client(&cluster, "admin").await?.admin().node(1).set_draining(true).await?;
    cluster.set_rules(&text.replace("enforce", "log")).await?;
    app.group(1).put("elsewhere", "hidden").await?;
    ensure!(cluster.metric(1, "dtkv_access_refused_total{reason=\"logged\"}").await? == 1.0);
    cluster.node_mut(1).terminate(PATIENCE).await?;

    let text = std::fs::read_to_string(file.path())?;
    let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    for expected in [
        json!({"who": "token:app", "verb": "read", "group": 1, "key": "secret", "outcome": "forbidden"}),
        json!({"who": "token:app", "call": "SetDraining", "outcome": "forbidden", "from": "127.0.0.1"}),
        json!({"who": "token:admin", "call": "SetDraining", "outcome": "ok", "node": 1}),
        json!({"who": "token:app", "rule": "write plain", "count": 2, "indexes": indexes}),
        json!({"who": "token:app", "key": "secret", "indexes": [single, single], "detail": "SUCCESS"}),
        json!({"who": "token:app", "key": "secret", "call": "Put", "detail": "SUCCESS_OVERWRITE"}),
        json!({"who": "token:app", "key": "elsewhere", "outcome": "logged"}),
    ] {
        let fields = expected.as_object().context("an object")?;
        let found = lines.iter().filter(|line| fields.iter().all(|(name, value)| line[name] == *value));
        ensure!(found.count() == 1, "{expected} in\n{text}");
    }
    ensure!(!text.contains("hidden") && !text.contains("dtkv_app"), "{text}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_under_the_audit_stops_no_write() -> Result<()> {
    // Through a link, so that the node has only a name of the test's own to rename.
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &file)?;
    let (cluster, _) = start(&file).await?;
    let group = client(&cluster, "app").await?.group(1);
    futures::future::try_join_all((0..100).map(|_| group.put("secret", "v"))).await?;
    let lost = async || Ok(cluster.metric(1, "dtkv_audit_lines_lost_total").await? >= 100.0);
    wait_until("100 lost lines", PATIENCE, lost).await?;
    ensure!(cluster.node(1).log().contains("No space left"));
    std::fs::remove_file(&file)?;
    wait_until("a line about the loss", PATIENCE, async || {
        Ok(std::fs::read_to_string(&file)?.contains(r#""outcome":"lost""#))
    })
    .await?;
    cluster.finish()
}
