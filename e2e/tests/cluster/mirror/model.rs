//! A seeded model test: random writes in the source and random faults everywhere, with a comparison of the trees after each
//! fault. The seed chooses writes and faults, but not their timing. `DTKV_MIRROR_SEED` repeats one.

use super::sites::{Mirror, create, shell, tree, wait_equal, with_parents};
use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_client::{Error, Group, MkdirOptions, RemoveOptions, TxnOp};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use std::cell::Cell;
use std::time::Duration;

/// Partition depths, and mirrored directories: above the partitions, a partition, and inside one.
const SHAPES: [(u32, &str); 6] = [(2, "a"), (0, ""), (1, ""), (1, "a.a"), (1, "a"), (0, "a")];
const HISTORY_KIB: usize = 256;
/// Values of 100 KiB among the other keys, so that a comparison takes several pages.
const BALLAST: usize = 24;
const WRITES_PER_FAULT: usize = 60;
const OPTIONS: &str = "--hold 2s";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    KillMirror,
    /// Pauses the mirror. A second one takes over, and the first one returns.
    PauseMirror,
    /// No mirror runs until the event history of the source has lost its cursor.
    ExpireCursor,
    KillSourceNode,
    KillTargetNode,
    SplitSource,
    SplitTarget,
    WriteToTarget,
}

const FAULTS: [Fault; 8] = [
    Fault::KillMirror,
    Fault::PauseMirror,
    Fault::ExpireCursor,
    Fault::KillSourceNode,
    Fault::KillTargetNode,
    Fault::SplitSource,
    Fault::SplitTarget,
    Fault::WriteToTarget,
];

/// Draws from few names, so that keys often change their kind. Most are in the mirrored directory.
fn random_key(rng: &mut SmallRng, dir: &str) -> String {
    let mut segments = vec![if rng.random_bool(0.9) { dir } else { "b" }];
    segments.retain(|segment| !segment.is_empty());
    let is_top = !segments.is_empty() && rng.random_bool(0.01);
    for _ in 0..if is_top { 0 } else { *[1, 2, 2, 3, 3, 3].choose(rng).unwrap_or(&1) } {
        segments.extend(["a", "b", "b-", "c"].choose(rng));
    }
    segments.join(".")
}

async fn write_permanent(store: &Group, rng: &mut SmallRng, dir: &str) -> Result<(), Error> {
    let key = random_key(rng, dir);
    let value = rng.random::<u16>().to_string();
    let recursive = RemoveOptions { recursive: true, ..RemoveOptions::default() };
    let txn = store.txn().then(TxnOp::remove(&key).recursive());
    match rng.random_range(0..12) {
        0..4 => store.put_with(key, value, with_parents()).await.map(drop),
        4 => store.put_with(key, "", with_parents()).await.map(drop),
        5 => store.mkdir_with(key, MkdirOptions { create_parents: true }).await.map(drop),
        6 | 7 => store.remove_with(key, recursive).await.map(drop),
        8 => txn.then(TxnOp::put(&key, value).create_parents()).commit().await.map(drop),
        9 => txn.then(TxnOp::put(format!("{key}.a"), value).create_parents()).commit().await.map(drop),
        _ => {
            let keys = Vec::from_iter((0..8).map(|_| random_key(rng, dir)));
            store.batch_put_with(keys.iter().map(|key| (key, &value)), with_parents()).await.map(drop)
        }
    }
}

/// Temporary nodes often take the place of a permanent one, and have permanent ones below them.
async fn write_temporary(store: &Group, rng: &mut SmallRng, dir: &str) -> Result<(), Error> {
    let key = random_key(rng, dir);
    let ttl = Duration::from_millis(rng.random_range(50..3_000));
    let txn = store.txn().then(TxnOp::remove(&key).recursive());
    match rng.random_range(0..4) {
        0 => txn.then(TxnOp::put(&key, "temp").ttl(ttl).create_parents()).commit().await.map(drop),
        1 => store.try_acquire(format!("{key}.lock"), ttl.max(Duration::from_secs(1))).await.map(drop),
        _ => {
            let txn = txn.then(TxnOp::mkdir(&key).ttl(ttl).create_parents());
            txn.then(TxnOp::put(format!("{key}.b.c"), "below").create_parents()).commit().await.map(drop)
        }
    }
}

struct Run<'a> {
    clusters: &'a mut [Cluster; 2],
    stores: [Group; 2],
    shards: [u32; 2],
    name: String,
    dir: &'static str,
    shell: Shell,
    mirror: Mirror,
    rng: SmallRng,
}

impl Run<'_> {
    fn start_mirror(shell: &Shell, dir: &str) -> Result<Mirror> {
        Mirror::start(shell, &format!("{} {OPTIONS}", if dir.is_empty() { "." } else { dir }))
    }

    /// Writes to the source until the fault is over, and for a while longer.
    async fn write_during(&mut self, fault: Fault) -> Result<()> {
        let store = self.stores[0].clone();
        let dir = self.dir;
        let mut rng = SmallRng::seed_from_u64(self.rng.random());
        let left = Cell::new(usize::MAX);
        let writer = async {
            while left.replace(left.get().saturating_sub(1)) > 0 {
                // The store refuses many of these random writes.
                let _ = if rng.random_bool(0.8) {
                    write_permanent(&store, &mut rng, dir).await
                } else {
                    write_temporary(&store, &mut rng, dir).await
                };
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Ok(())
        };
        let inject = async {
            let reaches = async |count| Ok(left.get() < usize::MAX - count);
            wait_until("the first writes", WAIT_TIMEOUT, async || reaches(WRITES_PER_FAULT / 2).await)
                .await?;
            self.inject(fault).await.map(|()| left.set(WRITES_PER_FAULT / 2))
        };
        tokio::try_join!(writer, inject).map(drop)
    }

    async fn inject(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::KillMirror => self.mirror = Run::start_mirror(&self.shell, self.dir)?,
            Fault::PauseMirror => {
                self.mirror.signal(Signal::STOP)?;
                let next = Run::start_mirror(&self.shell, self.dir)?;
                next.wait_for("caught up").await?;
                self.mirror.signal(Signal::CONT)?;
                self.mirror.wait_for("the lock was lost").await?;
                self.mirror = next;
            }
            Fault::ExpireCursor => {
                self.mirror.signal(Signal::KILL)?;
                self.write_ballast().await?;
                self.mirror = Run::start_mirror(&self.shell, self.dir)?;
                wait_until("a comparison", WAIT_TIMEOUT, async || {
                    Ok(self.mirror.metric("comparisons_total").await? > 0.0)
                })
                .await?;
            }
            Fault::KillSourceNode => self.kill_leader(0).await?,
            Fault::KillTargetNode => self.kill_leader(1).await?,
            Fault::SplitSource => self.split(0).await?,
            Fault::SplitTarget => self.split(1).await?,
            Fault::WriteToTarget => {
                for _ in 0..10 {
                    let _ = write_permanent(&self.stores[1], &mut self.rng, self.dir).await;
                }
            }
        }
        Ok(())
    }

    async fn write_ballast(&mut self) -> Result<()> {
        let value = vec![self.rng.random::<u8>(); 100 << 10];
        for number in 0..BALLAST {
            let key = format!("{}.{}{number}.ballast", self.dir, ["a", "b", "c"][number % 3]);
            // The mirrored directory may be a value just now.
            if self.stores[0].put_with(key.trim_start_matches('.'), &value, with_parents()).await.is_err() {
                self.stores[0].remove(self.dir).await.ok();
            }
        }
        Ok(())
    }

    async fn kill_leader(&mut self, side: usize) -> Result<()> {
        let map = self.stores[side].keyspace().await?.context("a keyspace")?;
        let cluster = &mut self.clusters[side];
        let group = map.group_id(self.rng.random_range(0..map.shards));
        let leader = cluster.client().admin().group_status(group, true).await?.leader_id;
        cluster.node_mut(leader).kill()?;
        cluster.restart(leader).await
    }

    async fn split(&mut self, side: usize) -> Result<()> {
        self.shards[side] += 1;
        let admin = self.clusters[side].client().admin().with_change_timeout(WAIT_TIMEOUT);
        // A node that has just been restarted can make the split fail.
        let split =
            async || Ok(admin.keyspace_set_shards(&self.name, self.shards[side], |_| {}).await.map(drop)?);
        wait_until("a split", WAIT_TIMEOUT, split).await
    }
}

async fn run(clusters: &mut [Cluster; 2], seed: u64) -> Result<()> {
    let (depth, dir) = SHAPES[seed as usize % SHAPES.len()];
    let name = format!("seed-{seed}");
    let shards = if depth == 0 { [1, 1] } else { [2, 1] };
    let [source, target] = &*clusters;
    let stores =
        tokio::try_join!(create(source, &name, depth, shards[0]), create(target, &name, depth, shards[1]))?;
    let shell = shell(source, &name, target, &name)?;
    let mirror = Run::start_mirror(&shell, dir)?;
    let rng = SmallRng::seed_from_u64(seed);
    let mut run = Run { clusters, stores: stores.into(), shards, name, dir, shell, mirror, rng };
    run.write_ballast().await?;
    run.mirror.wait_for("caught up").await?;
    let is_possible = |fault: &Fault| depth > 0 || !matches!(fault, Fault::SplitSource | Fault::SplitTarget);
    let mut faults = Vec::from_iter(FAULTS.into_iter().filter(is_possible));
    faults.shuffle(&mut run.rng);
    for fault in faults {
        let began = std::time::Instant::now();
        run.write_during(fault).await.with_context(|| format!("{fault:?}:\n{}", run.mirror.log()))?;
        let equal = wait_equal(&run.stores[0], &run.stores[1], dir).await;
        equal.with_context(|| format!("after {fault:?}:\n{}", run.mirror.log()))?;
        run.mirror.check_alive()?;
        let keys = tree(&run.stores[1], dir).await?.len();
        println!("seed {seed}: {keys} equal keys after {fault:?} and {:.1?}", began.elapsed());
    }
    let Run { mirror, name, clusters, stores, .. } = run;
    let all = dtkv_client::ListOptions { recursive: true, keys_only: true, ..Default::default() };
    let nodes = stores[1].list("", all).await?.nodes;
    let is_of_mirror = |key: &[u8]| key.windows(7).any(|part| part == b"%mirror");
    ensure!(nodes.iter().all(|node| !(node.temp || node.lock) || is_of_mirror(&node.key)), "{nodes:?}");
    mirror.stop().await?;
    for cluster in clusters {
        cluster.client().admin().keyspace_destroy(&name).await?;
    }
    Ok(())
}

async fn run_all(seeds: std::ops::Range<u64>) -> Result<()> {
    let options =
        ClusterOptions::new(3, 1).with("watch.history_group_bytes_max", format!("\"{HISTORY_KIB}KiB\""));
    let start = |name| Cluster::start(name, "it kills nodes", options.clone());
    let mut clusters = tokio::try_join!(start("mirror-source"), start("mirror-target"))?.into();
    let chosen = std::env::var("DTKV_MIRROR_SEED").ok().map(|seed| seed.parse::<u64>()).transpose()?;
    for seed in chosen.map_or(seeds, |seed| seed..seed + 1) {
        run(&mut clusters, seed).await.with_context(|| format!("DTKV_MIRROR_SEED={seed}"))?;
    }
    clusters.into_iter().try_for_each(Cluster::finish)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_target_equals_the_source_after_every_fault() -> Result<()> {
    run_all(0..1).await
}

mod long {
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_target_equals_the_source_with_every_shape_of_keyspace() -> anyhow::Result<()> {
        super::run_all(1..13).await
    }
}
