//! Nodes on real small file systems refuse growth instead of dying, start again, and can be emptied.

use crate::cluster::backups::command::{Shell, finish};
use crate::cluster::plain_client::in_keyspace;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::RemoveOptions;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Failure, PutRequest, Role};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use futures::future::join_all;
use prost::Message;
use std::io::Write;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::time::sleep;

const VALUE_BYTES: usize = 128 << 10;
const AT_ONCE: usize = 8;
/// A disk counts as full when its free space has been low for this long. Until then, compactions may free more.
const FULL_FOR: Duration = Duration::from_secs(3);
const WITHIN: Duration = Duration::from_secs(120);

/// A mounted file system. It is unmounted when it is dropped, after its node.
struct Volume(TempDir);

impl Volume {
    /// Mounts a volume with each command, which mounts at `disk`. Returns `None` if this process may not mount.
    fn mount_all<const N: usize>(commands: [&str; N]) -> Option<Vec<Volume>> {
        host::needs("root, to mount file systems");
        let mount = |command: &str| {
            let volume = Volume(tempfile::tempdir()?);
            volume.run(&format!("mkdir disk && {command}")).map(|()| volume)
        };
        let mounted = commands.into_iter().map(mount).collect::<Result<_>>();
        mounted.inspect_err(|error| drop(writeln!(std::io::stderr(), "skipped: mount: {error:#}"))).ok()
    }

    fn run(&self, command: &str) -> Result<()> {
        let output = Command::new("sh").args(["-c", command]).current_dir(self.0.path()).output()?;
        ensure!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = self.run("umount --lazy disk");
    }
}

/// Writes through n1, and returns the refusal, if any.
async fn put(cluster: &Cluster, number: usize) -> Result<Option<Failure>> {
    let key = format!("data.{number}").into();
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let request = PutRequest { key, value, create_parents: true, ..Default::default() };
    let Err(status) = cluster.kv(1).await?.put(in_keyspace(request)).await else { return Ok(None) };
    Failure::decode(status.details()).map(Some).with_context(|| format!("{status:?}"))
}

async fn let_n1_lead(cluster: &Cluster) -> Result<()> {
    let admin = cluster.client().admin();
    wait_until("n1 leads", WITHIN, async || Ok(admin.transfer_leader(cluster.group(), Some(1)).await))
        .await
        .map(drop)
}

/// Writes until `is_done` returns true. It gets the MiB stored so far, and the refusal if the disk is full.
async fn fill(cluster: &mut Cluster, is_done: impl Fn(usize, Option<&Failure>) -> bool) -> Result<()> {
    let mut sent = 0;
    let mut stored = 0;
    let mut stored_at = Instant::now();
    loop {
        let results = join_all((sent..sent + AT_ONCE).map(|number| put(cluster, number))).await;
        sent += AT_ONCE;
        for node in cluster.node_ids() {
            cluster.node_mut(node).check_alive()?;
        }
        let refusals: Vec<Failure> =
            results.into_iter().filter_map(Result::transpose).collect::<Result<_>>()?;
        if refusals.len() < AT_ONCE {
            stored += (AT_ONCE - refusals.len()) * VALUE_BYTES;
            stored_at = Instant::now();
        }
        if is_done(stored >> 20, refusals.last().filter(|_| stored_at.elapsed() >= FULL_FOR)) {
            return Ok(());
        }
        ensure!(stored_at.elapsed() < WITHIN, "after {stored} bytes: {:?}", refusals.last());
        // Any node may win an election, and n1 would forward to it. But n2 has to stay a follower.
        let status = cluster.status(1, cluster.group()).await;
        if !status.is_ok_and(|status| status.role() == Role::Leader) {
            let_n1_lead(cluster).await?;
        }
        if !refusals.is_empty() {
            sleep(Duration::from_millis(50)).await;
        }
    }
}

fn names_full_disk(refusal: &Failure) -> bool {
    let is_definite = refusal.reason() == Reason::Overloaded && !refusal.outcome_unknown;
    is_definite && refusal.message.contains("the disk of n2 is nearly full")
}

/// n1 leads while keys are written. n2 has the smallest disk, of which the data must get at least `usable_mib`.
async fn fill_restart_and_empty(name: &str, commands: [&str; 3], usable_mib: usize) -> Result<()> {
    let Some(volumes) = Volume::mount_all(commands) else { return Ok(()) };
    let options = ClusterOptions::keyspace(3, 1).in_plaintext();
    let mut cluster = Cluster::start(name, "its disks are small", options).await?;
    cluster.kill_all()?;
    for (node, volume) in (1..).zip(&volumes) {
        volume.run(&format!("cp -a {:?} disk/data", cluster.node(node).data_path()))?;
        cluster.node(node).set("node.data_dir", volume.0.path().join("disk/data"))?;
    }
    cluster.restart_all().await?;
    let_n1_lead(&cluster).await?;

    fill(&mut cluster, |mib, refusal| mib >= usable_mib && refusal.is_some_and(names_full_disk)).await?;

    cluster.kill_all()?;
    cluster.restart_all().await?;
    let group = cluster.store();
    let recursive = RemoveOptions { recursive: true, ..Default::default() };
    wait_until("the removal", WITHIN, async || Ok(group.remove_with("data", recursive).await)).await?;
    fill(&mut cluster, |mib, _| mib >= usable_mib).await?;
    cluster.same_digest(cluster.group(), &[1, 2, 3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_with_a_small_disk_stops_growth_until_keys_are_removed() -> Result<()> {
    let [large, small, medium] = [512, 48, 96].map(|mib| format!("mount -t tmpfs -o size={mib}M none disk"));
    fill_restart_and_empty("small-disks", [&large, &small, &medium], 16).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_onto_a_small_disk_slows_down_instead_of_stopping_other_writes() -> Result<()> {
    let Some(volumes) = Volume::mount_all(["mount -t tmpfs -o size=128M none disk"]) else { return Ok(()) };
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let mut cluster = Cluster::start("split-small-disk", "one of its disks is small", options).await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create large --partition-depth 1").await?;
    let large = cluster.client().keyspace("large").with_timeout(WITHIN);
    let value = vec![b'v'; VALUE_BYTES];
    for number in 0..(80 << 20) / VALUE_BYTES {
        large.put(format!("k{number}"), &value).await?;
    }
    cluster.add_node(2).await?;
    cluster.node_mut(2).kill()?;
    volumes[0].run(&format!("cp -a {:?} disk/data", cluster.node(2).data_path()))?;
    cluster.node(2).set("node.data_dir", volumes[0].0.path().join("disk/data"))?;
    cluster.restart(2).await?;
    shell.run("dtkv keyspace create other --replicas 2").await?;

    let other = cluster.client().keyspace("other");
    let mut split = shell.start("dtkv keyspace set large --shards 2")?;
    let mut written = 0;
    while split.try_wait()?.is_none() {
        other.put(format!("k{written}"), "v").await?;
        written += 1;
        sleep(Duration::from_millis(20)).await;
    }
    finish(split).await?.success()?;
    // The library retries refused writes, so only the node knows whether its disk was low.
    promise!(!cluster.node(2).log().contains("the disk is nearly full"), "the split has filled the disk");
    ensure!(cluster.metric(1, "dtkv_keyspace_split_throttled_seconds_total").await? > 0.0);
    ensure!(cluster.metric(1, "dtkv_keyspace_split_copied_bytes_total").await? > f64::from(30 << 20));
    ensure!(cluster.metric(2, "dtkv_group_tree_bytes").await? > f64::from(30 << 20), "n2 has no new shard");
    cluster.finish()
}

mod long {
    use super::*;

    fn ext4(gib: u32) -> String {
        format!("truncate -s {gib}G image && mkfs.ext4 -q -m 0 image && mount -o loop image disk")
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn disks_of_one_and_ten_gibibytes_fill_and_are_emptied() -> Result<()> {
        fill_restart_and_empty("disk-of-1-gib", [&ext4(10), &ext4(1), &ext4(10)], 500).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_disk_of_ten_gibibytes_that_other_files_share_fills_and_is_emptied() -> Result<()> {
        let shared = format!("{} && fallocate -l 8G disk/other", ext4(10));
        fill_restart_and_empty("disk-of-10-gib", [&ext4(10), &shared, &ext4(10)], 400).await
    }
}
