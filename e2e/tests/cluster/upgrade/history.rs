//! The history that 0.25.0 has stored, in a data directory and in a backup.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result};
use dtkv_checker::ports::free_ports;
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::v1::key_state::Gap;
use dtkv_client::{Client, Group};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, NodeProcess, Ports, host};
use flate2::read::GzDecoder;
use std::path::Path;

/// `data` and `backups` of one node with the keyspace `past`, which has two shards and keeps its history for 100 years.
/// After the backup and a checkpoint, the node has taken one more write, and was killed.
const FIXTURE: &[u8] = include_bytes!("../../data/history-1.tar.gz");

fn unpack(directory: &Path) -> Result<()> {
    Ok(tar::Archive::new(GzDecoder::new(FIXTURE)).unpack(directory)?)
}

/// `reasons` are those of the changes of `app.url`, the newest first.
async fn has_history(store: &Group, reasons: &[&str]) -> Result<()> {
    let changes = async |key| anyhow::Ok(store.history(key, HistoryOptions::default()).await?.changes);
    let url = changes("app.url").await?;
    promise!(url.iter().map(|change| change.reason.as_str()).eq(reasons.iter().copied()), "{url:?}");
    let first = url.last().context("no change")?;
    promise!(first.author.as_ref().is_some_and(|author| author.host == "host-a"), "{first:?}");

    let before_last_change = async |key| changes(key).await?.remove(0).before.context("no earlier state");
    let large = before_last_change("app.large").await?;
    promise!(large.value == [b'x'; 2_000][..], "{large:?}");
    let secret = before_last_change("app.secret").await?;
    promise!(secret.gap() == Gap::Forgotten && secret.value.is_empty(), "{secret:?}");
    let removed = before_last_change("old.key").await?;
    promise!(removed.value == "gone", "{removed:?}");

    let then = store.get_at("app.url", Moment::Index(first.index)).await?.and_then(|node| node.value);
    promise!(then.as_deref() == Some(b"one"), "app.url was {then:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_history_opens_whole() -> Result<()> {
    host::needs("a separate node");
    let directory = tempfile::tempdir()?;
    let ports = free_ports(3)?;
    unpack(directory.path())?;
    let ports = Ports { peer: ports[0], client: ports[1], http: ports[2], external: None };
    let mut node = NodeProcess::start(1, ports, directory.path().to_owned(), &ClusterOptions::new(1, 0))?;
    let client = Client::builder().connect_lazily([node.client_address()])?;
    let store = client.keyspace("past").with_timeout(WAIT_TIMEOUT);
    has_history(&store, &["only in the log", "second", "first"]).await.with_context(|| node.log())?;
    node.terminate(WAIT_TIMEOUT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_in_a_backup_is_restored_whole() -> Result<()> {
    let options = ClusterOptions::new(1, 0).in_plaintext();
    let cluster = Cluster::start("history-fixture", "it needs an empty node", options).await?;
    let shell = Shell::new(&cluster)?;
    unpack(&shell.path(""))?;
    shell.run("dtkv backup restore backups/latest").await?;
    let store = cluster.new_client().await?.keyspace("past").with_timeout(WAIT_TIMEOUT);
    has_history(&store, &["second", "first"]).await?;
    cluster.finish()
}
