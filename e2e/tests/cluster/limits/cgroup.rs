//! Nodes in real cgroups with different memory limits, where the OOM killer ends a node that uses too much.

use crate::cluster::plain_client::{self, in_keyspace};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::v1::PutRequest;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const SHARDS: u32 = 4;
const VALUE_BYTES: usize = 256 << 10;
/// The limit of n3.
const SMALLEST_MIB: u64 = 160;
const WITHIN: Duration = Duration::from_secs(60);

/// A cgroup for one node. It is removed when it is dropped, after the node.
struct Cgroup {
    path: PathBuf,
    limit_file: &'static str,
}

impl Cgroup {
    /// Creates a cgroup for each node. Returns `None` if this process may not create cgroups.
    fn create_all(nodes: u64) -> Option<Vec<Cgroup>> {
        host::needs("root, to create cgroups");
        let created = (0..nodes).map(|_| Cgroup::create()).collect::<Result<_>>();
        created.inspect_err(|error| drop(writeln!(std::io::stderr(), "skipped: cgroup: {error:#}"))).ok()
    }

    fn create() -> Result<Cgroup> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let of = |controller| own.lines().find_map(|line| Some(line.split_once(controller)?.1));
        let (parent, limit_file) = match of(":memory:/") {
            Some(own) => (Path::new("/sys/fs/cgroup/memory").join(own), "memory.limit_in_bytes"),
            // In version 2, a cgroup with processes cannot limit its children.
            None => {
                let own = Path::new(of("0::/").context("this process is in no cgroup")?);
                (Path::new("/sys/fs/cgroup").join(own.parent().unwrap_or(own)), "memory.max")
            }
        };
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let path = parent.join(format!(
            "dtkv-e2e-{}-{}",
            std::process::id(),
            CREATED.fetch_add(1, Ordering::Relaxed)
        ));
        fs::create_dir(&path).with_context(|| format!("create {}", path.display()))?;
        let cgroup = Cgroup { path, limit_file };
        ensure!(cgroup.path.join(limit_file).exists(), "{} cannot limit memory", parent.display());
        Ok(cgroup)
    }

    /// Starts a stopped node in this cgroup.
    async fn start(&self, cluster: &mut Cluster, node: u64, limit_mib: u64) -> Result<()> {
        fs::write(self.path.join(self.limit_file), (limit_mib << 20).to_string())?;
        let script = cluster.node(node).directory().join("start");
        let program = host::program("dtkv-node")?;
        let members = self.path.join("cgroup.procs");
        fs::write(&script, format!("#!/bin/sh\necho $$ >{members:?} && exec {program:?} \"$@\"\n"))?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        cluster.node_mut(node).program = Some(script);
        cluster.restart(node).await?;
        ensure!(cluster.admin(node).identity().await?.memory_limit_bytes == limit_mib << 20);
        Ok(())
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.path);
    }
}

/// Writes new keys to the first [`SHARDS`] shards at once, until each is refused because this node is full.
/// Returns their number.
async fn fill(cluster: &Cluster, directory: &str, full: u64) -> Result<usize> {
    let cause = format!("memory of n{full}");
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let fill_group = async |group| {
        let target = cluster.target(group);
        let mut kv = plain_client::kv(cluster, 1);
        let mut written = 0;
        wait_until(&format!("a refusal for the {cause}"), WITHIN, async || {
            loop {
                let key = target.key(&format!("data.{directory}.{written}")).into();
                let put =
                    PutRequest { key, value: value.clone(), create_parents: true, ..Default::default() };
                let result = kv.put(in_keyspace(put)).await;
                if result.is_ok() {
                    written += 1;
                    continue;
                }
                let failure = plain_client::failure(result)?;
                return Ok(if failure.message.contains(&cause) { Ok(written) } else { Err(failure) });
            }
        })
        .await
    };
    let groups = cluster.groups().into_iter().take(SHARDS as usize);
    Ok(futures::future::try_join_all(groups.map(fill_group)).await?.into_iter().sum())
}

async fn lead_all(cluster: &Cluster, node: u64) -> Result<()> {
    for group in cluster.groups() {
        let transfer = async || Ok(cluster.client().admin().transfer_leader(group, Some(node)).await);
        wait_until("a transfer of leadership", WITHIN, transfer).await?;
    }
    Ok(())
}

/// Waits until n3 has the log of every group, and returns how many of its replicas are not loaded.
async fn caught_up(cluster: &Cluster) -> Result<usize> {
    let mut unloaded = 0;
    for group in cluster.groups() {
        let index = cluster.status(1, group).await?.applied_index;
        let has_log = async || Ok(cluster.status(3, group).await?.applied_index >= index);
        wait_until("n3 has caught up", WITHIN, has_log).await?;
        unloaded += usize::from(cluster.status(3, group).await?.failure.contains("does not fit"));
    }
    Ok(unloaded)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_is_killed_and_the_smallest_is_emptied_without_a_restart() -> Result<()> {
    let Some(cgroups) = Cgroup::create_all(3) else { return Ok(()) };
    let mut cluster =
        Cluster::start("cgroup", "its nodes have little memory", ClusterOptions::keyspace(3, SHARDS)).await?;
    cluster.kill_all()?;
    for ((node, limit_mib), cgroup) in [(1, 512), (2, 352), (3, SMALLEST_MIB)].into_iter().zip(&cgroups) {
        cgroup.start(&mut cluster, node, limit_mib).await?;
    }
    cluster.wait_ready().await?;
    let written = fill(&cluster, "first", 3).await?;
    ensure!(written * VALUE_BYTES > 16 << 20, "only {written} values were stored");

    // The groups outgrow n3 while it is away. n2 has the headroom for that, however large its buffers get on a busy
    // machine.
    cluster.node_mut(3).kill()?;
    let mut more = 0;
    wait_until("the data exceeds the limit of n3", WITHIN, async || {
        more += fill(&cluster, &format!("after{more}"), 2).await?;
        Ok(((written + more) * VALUE_BYTES) as u64 > SMALLEST_MIB << 20)
    })
    .await?;
    // So n2 has only its reserve for the entries and snapshots that n3 needs.
    lead_all(&cluster, 2).await?;
    cgroups[2].start(&mut cluster, 3, SMALLEST_MIB).await?;
    wait_until("n3 reports what does not fit", WITHIN, async || Ok(caught_up(&cluster).await? > 0)).await?;

    // The node starts with more data than fits, and with a log of large entries after its checkpoints.
    cluster.node_mut(3).kill()?;
    cgroups[2].start(&mut cluster, 3, 128).await?;
    wait_until("n3 reports what does not fit", WITHIN, async || Ok(caught_up(&cluster).await? > 0)).await?;

    let recursive = dtkv_client::RemoveOptions { recursive: true, ..Default::default() };
    for group in cluster.groups() {
        cluster.store().remove_with(cluster.target(group).key("data"), recursive).await?;
    }
    wait_until("n3 has loaded all replicas", WITHIN, async || Ok(caught_up(&cluster).await? == 0)).await?;
    for group in cluster.groups() {
        let key = cluster.target(group).key("new");
        wait_until("growth", WITHIN, async || Ok(cluster.store().put(&key, "v").await)).await?;
        cluster.same_digest(group, &[1, 2, 3]).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_leader_sends_snapshots_of_many_groups_with_large_values() -> Result<()> {
    let Some(cgroups) = Cgroup::create_all(1) else { return Ok(()) };
    let options = ClusterOptions::keyspace(3, 24).with("raft.log_bytes_max", "\"1MiB\"");
    let mut cluster = Cluster::start("full-leader", "a node has little memory", options).await?;
    cluster.node_mut(2).kill()?;
    cgroups[0].start(&mut cluster, 2, 320).await?;
    cluster.wait_ready().await?;
    cluster.node_mut(3).kill()?;
    // Put half of the data in one group, so that one snapshot is large as well.
    let value = Bytes::from(vec![b'v'; 1_000_000]);
    for (number, group) in
        [cluster.groups().repeat(3), vec![cluster.group(); 72]].concat().into_iter().enumerate()
    {
        let key = cluster.target(group).key(&number.to_string());
        wait_until("a put", WITHIN, async || Ok(cluster.store().put(&key, value.clone()).await)).await?;
    }
    lead_all(&cluster, 2).await?;
    fill(&cluster, "rest", 2).await?;
    for (number, group) in cluster.groups().into_iter().enumerate() {
        let key = cluster.target(group).key(&number.to_string());
        let first = cluster.store().get(key).await?.context("a key")?;
        let is_purged = async || Ok(cluster.status(2, group).await?.purged_index >= first.create_index);
        wait_until("a purged log", WITHIN, is_purged).await?;
    }
    cluster.restart(3).await?;
    caught_up(&cluster).await?;
    let sent = cluster.metric(2, r#"dtkv_transport_snapshot_bytes_total{direction="sent""#).await?;
    ensure!(sent > 0.0, "n2 sent no snapshot");
    for group in cluster.groups() {
        cluster.same_digest(group, &[1, 2, 3]).await?;
    }
    cluster.finish()
}

/// Guards against streams that each keep a buffer for their largest request and their largest response.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundreds_of_clients_with_large_values_do_not_kill_a_node() -> Result<()> {
    let Some(cgroups) = Cgroup::create_all(1) else { return Ok(()) };
    let mut cluster =
        Cluster::start("crowd", "its node has little memory", ClusterOptions::keyspace(1, 1)).await?;
    cluster.kill_all()?;
    cgroups[0].start(&mut cluster, 1, 192).await?;
    cluster.wait_ready().await?;
    let address = cluster.node(1).client_address();
    let value = Bytes::from(vec![b'v'; 1_000_000]);
    let put_and_get = async |_| {
        let client =
            dtkv_client::Client::builder().connect_timeout(WITHIN).connect([address.clone()]).await?;
        let group = cluster.store_of(&client);
        wait_until("a put", WITHIN, async || Ok(group.put("key", value.clone()).await)).await?;
        wait_until("a get", WITHIN, async || Ok(group.get("key").await)).await?;
        anyhow::Ok(client)
    };
    let _connected = futures::future::try_join_all((0..200).map(put_and_get)).await?;
    wait_until("growth", WITHIN, async || Ok(cluster.store().put("new", "v").await)).await?;
    cluster.finish()
}
