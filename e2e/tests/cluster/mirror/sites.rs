//! Shared by the tests of the mirror: its processes, and an independent comparison of two trees.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::key::covers;
use dtkv_client::{Group, ListOptions, Node, PutOptions};
use dtkv_e2e::checker::ports::free_ports;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, http_get};
use futures::TryStreamExt;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tokio::process::Child;

/// The values of a tree by key, with `None` for a directory.
pub type Tree = BTreeMap<Bytes, Option<Bytes>>;

pub fn with_parents() -> PutOptions {
    PutOptions { create_parents: true, ..PutOptions::default() }
}

pub async fn create(cluster: &Cluster, name: &str, depth: u32, shards: u32) -> Result<Group> {
    let new = NewKeyspace::new(name).partition_depth(depth).shards(shards);
    cluster.client().admin().keyspace_create(&new).await?;
    Ok(cluster.client().keyspace(name).with_timeout(WAIT_TIMEOUT).with_empty_values())
}

/// A shell for the source, in which `$TO` has the options for the target.
pub fn shell(source: &Cluster, from: &str, target: &Cluster, to: &str) -> Result<Shell> {
    let mut shell = Shell::new(source)?;
    let credentials = target.credentials().context("credentials")?.display();
    let endpoints = target.endpoints().join(",");
    shell.set("DTKV_KEYSPACE", from);
    shell.set("TO", format!("--to {endpoints} --to-keyspace {to} --to-credentials {credentials}"));
    Ok(shell)
}

/// The permanent nodes at and below a key, without the directories above the partitions and the keys of mirrors.
pub async fn tree(store: &Group, dir: &str) -> Result<Tree> {
    let depth = store.keyspace().await?.context("a keyspace")?.partition_depth as usize;
    let all = ListOptions { recursive: true, ..ListOptions::default() };
    let nodes: Vec<Node> = store.list_all("", all).try_collect().await?;
    let temp = Vec::from_iter(nodes.iter().filter(|node| node.temp || node.lock));
    let is_mirrored = |node: &&Node| {
        let segments = Vec::from_iter(node.key.split(|byte| *byte == b'.'));
        covers(dir.as_bytes(), &node.key)
            && segments.len() >= depth
            && !segments.contains(&&b"%mirror"[..])
            && !temp.iter().any(|temp| covers(&temp.key, &node.key))
    };
    Ok(nodes.iter().filter(is_mirrored).map(|node| (node.key.clone(), node.value.clone())).collect())
}

/// The first few keys that differ.
async fn differences(source: &Group, target: &Group, dir: &str) -> Result<Vec<Bytes>> {
    let (wanted, found) = tokio::try_join!(tree(source, dir), tree(target, dir))?;
    let keys = BTreeSet::from_iter(wanted.keys().chain(found.keys()));
    Ok(keys.into_iter().filter(|key| wanted.get(*key) != found.get(*key)).take(10).cloned().collect())
}

pub async fn assert_equal(source: &Group, target: &Group, dir: &str) -> Result<()> {
    let keys = differences(source, target, dir).await?;
    promise!(keys.is_empty(), "the sides differ in {keys:?}");
    Ok(())
}

pub async fn wait_equal(source: &Group, target: &Group, dir: &str) -> Result<()> {
    wait_until("equal trees", WAIT_TIMEOUT, async || {
        let keys = differences(source, target, dir).await?;
        Ok(if keys.is_empty() { Ok(()) } else { Err(keys) })
    })
    .await
}

/// A running `dtkv mirror`, which is killed when this is dropped.
pub struct Mirror {
    child: Child,
    log: PathBuf,
    metrics: String,
}

impl Mirror {
    pub fn start(shell: &Shell, options: &str) -> Result<Mirror> {
        let port = free_ports(1)?[0];
        let metrics = format!("127.0.0.1:{port}");
        let log = format!("mirror-{port}.log");
        let child =
            shell.start(&format!("exec dtkv mirror $TO --metrics {metrics} {options} >{log} 2>&1"))?;
        Ok(Mirror { child, log: shell.path(&log), metrics })
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub async fn wait_for(&self, words: &str) -> Result<()> {
        let check = async || Ok(Some(self.log()).filter(|log| !log.contains(words)).map_or(Ok(()), Err));
        wait_until(&format!("{words:?} in the log of the mirror"), WAIT_TIMEOUT, check).await
    }

    pub async fn metric(&self, name: &str) -> Result<f64> {
        let (_, text) = http_get(&self.metrics, "/metrics").await?;
        let value = text.lines().find_map(|line| line.strip_prefix(&format!("dtkv_mirror_{name} ")));
        Ok(value.with_context(|| format!("{name} in {text}"))?.parse()?)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(kill_process(pid.context("a running mirror")?, signal)?)
    }

    pub fn check_alive(&mut self) -> Result<()> {
        let status = self.child.try_wait()?;
        ensure!(status.is_none(), "the mirror has exited with {status:?}:\n{}", self.log());
        Ok(())
    }

    /// The mirror's peak memory, in MiB.
    pub fn peak_mib(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id().context("a pid")?))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("VmHWM")?;
        Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? >> 10)
    }

    /// Requires that the mirror exits with this code and these words.
    pub async fn exits(mut self, code: i32, words: &str) -> Result<()> {
        let status = tokio::time::timeout(WAIT_TIMEOUT, self.child.wait()).await;
        let status = status.with_context(|| format!("the mirror still runs:\n{}", self.log()))??;
        ensure!(status.code() == Some(code) && self.log().contains(words), "{status}:\n{}", self.log());
        Ok(())
    }

    pub async fn stop(self) -> Result<()> {
        self.signal(Signal::TERM)?;
        self.exits(0, "").await
    }
}
