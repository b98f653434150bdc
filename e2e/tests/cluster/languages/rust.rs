//! Features that only the library for Rust has.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::Code;
use dtkv_client::{TxnOp, Update};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::Cluster;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

const YAML: &str = "port: 8080\ndebug: no\nproxy: null\nhosts: [a, b]\nspares: []\n";

#[derive(Debug, Deserialize, PartialEq)]
struct Settings {
    port: u16,
    debug: bool,
    proxy: Option<String>,
    hosts: Vec<String>,
    spares: Vec<String>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_imported_file_deserializes_from_a_cache() -> Result<()> {
    let cluster = Cluster::share("languages-rust-import", 1).await?;
    let group = cluster.client().group(cluster.group());
    let shell = Shell::new(&cluster)?;
    let mut cache = group.cache("app").await?;
    std::fs::write(shell.path("app.yaml"), YAML)?;
    shell.run(&format!("dtkv -g {} import app.yaml --under app --atomic --yes", cluster.group())).await?;
    let imported = timeout(WAIT_TIMEOUT, cache.changed()).await?;
    let hosts = vec!["a".to_owned(), "b".to_owned()];
    let expected = Settings { port: 8080, debug: false, proxy: None, hosts, spares: Vec::new() };

    group.put("app.port", [0xff]).await?;
    let damaged = timeout(WAIT_TIMEOUT, cache.changed()).await?;
    ensure!(damaged.deserialize::<Settings>().is_err_and(|error| error.key() == "app.port"));
    ensure!(imported.deserialize::<Settings>()? == expected, "an earlier snapshot has changed");
    ensure!(group.get_text("app.port").await.is_err_and(|error| error.code() == Some(Code::InvalidValue)));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_transaction_is_one_write_for_the_library_and_for_dtkv_watch() -> Result<()> {
    const KEYS: usize = 1_000;
    let cluster = Cluster::share("languages-rust-writes", 1).await?;
    let group = cluster.client().group(cluster.group()).with_timeout(WAIT_TIMEOUT);
    let shell = Shell::new(&cluster)?;
    group.mkdir("app").await?;
    let mut watch = group.watch_writes("app");
    ensure!(matches!(watch.next().await?, Update::Resynced(_)));
    // More than one response can carry.
    let put = |key| TxnOp::put(format!("app.{key}"), [b'x'; 1_200]);
    let index = (0..KEYS).fold(group.txn(), |txn, key| txn.then(put(key))).commit().await?.index;
    let Update::Write(write) = timeout(WAIT_TIMEOUT, watch.next()).await?? else { anyhow::bail!("no write") };
    promise!((write.index, write.events.len()) == (index, KEYS), "a write has {} events", write.events.len());

    let command =
        format!("dtkv -g {} watch app --events --from {index} --count {KEYS} -o json", cluster.group());
    let lines = shell.run(&command).await?;
    let events = lines.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let ends = events.iter().position(|event| event["more"] != json!(true));
    ensure!(ends == Some(KEYS - 1), "the write ends at {ends:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registration_returns_after_a_removal_and_leaves_the_key_of_another_alone() -> Result<()> {
    let cluster = Cluster::share("languages-rust-registration", 1).await?;
    let group = cluster.client().group(cluster.group()).with_timeout(WAIT_TIMEOUT);
    let registration = group.register("web.a", "up", Duration::from_secs(3)).await?;
    let impatient = group.clone().with_timeout(Duration::from_millis(100));
    let second =
        impatient.register("web.a", "twice", WAIT_TIMEOUT).await.err().context("a second registration")?;
    ensure!(second.code() == Some(Code::NotOwner), "{second}");

    group.remove("web.a").await?;
    wait_until("the key", WAIT_TIMEOUT, async || Ok(group.get_text("web.a").await?)).await?;
    let replace = group.txn().then(TxnOp::remove("web.a")).then(TxnOp::put("web.a", "permanent"));
    replace.commit().await?;
    timeout(WAIT_TIMEOUT, registration.lost()).await?;
    registration.release().await?;
    let value = group.get_text("web.a").await?;
    promise!(value.as_deref() == Some("permanent"), "the value of another became {value:?}");

    drop(group.register("web.b", "up", WAIT_TIMEOUT * 2).await?);
    wait_until("the removal", WAIT_TIMEOUT, async || Ok(group.get("web.b").await?.is_none())).await?;
    cluster.finish()
}
