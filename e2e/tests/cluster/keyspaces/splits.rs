//! Shards split while they serve: on request, under faults, and by themselves.

use super::admin::{admin, shards, wait_healthy};
use crate::cluster::backups::command::{Shell, fill};
use anyhow::{Context, Result, bail, ensure};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::Keyspace;
use dtkv_client::{
    CasOutcome, Change, Error, EventWatch, Expect, Group, ListOptions, New, PutOptions, RemoveOptions,
};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::TryStreamExt;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::cell::Cell;
use std::time::{Duration, Instant};

const PARTITIONS: usize = 24;
/// The node with the only replica of the catalog, and no other replica.
const CATALOG_NODE: u64 = 5;
pub const COPY: &str = "copying to a new shard";
pub const SWITCH: &str = "switched to a new shard";
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug)]
enum Victim {
    OnlyTheDriver,
    ParentLeader,
    ChildLeader,
    Catalog,
}

/// The victim that is killed in each split, together with the driver, and the log line at which that happens.
const KILLS: [(Victim, &str); 7] = [
    (Victim::OnlyTheDriver, COPY),
    (Victim::ParentLeader, COPY),
    (Victim::Catalog, COPY),
    (Victim::ChildLeader, COPY),
    (Victim::ParentLeader, SWITCH),
    (Victim::ChildLeader, SWITCH),
    (Victim::Catalog, SWITCH),
];

fn with_parents() -> PutOptions {
    PutOptions { create_parents: true, ..PutOptions::default() }
}

/// The result of the operation that a number chooses, without its indexes.
async fn operate(store: &Group, number: u64) -> Result<String, Error> {
    let mut rng = SmallRng::seed_from_u64(number);
    let partition = format!("cart.{}", rng.random_range(0..PARTITIONS));
    let key = format!("{partition}.{}", rng.random_range(0..3));
    let value = number.to_string();
    Ok(match rng.random_range(0..12) {
        0..4 => store.put_with(key, value, with_parents()).await?.created.to_string(),
        4 => store.put_temp(key, value, Duration::from_secs(3_600)).await?.created.to_string(),
        5 | 6 => store.remove(key).await?.existed.to_string(),
        7 => store
            .remove_with(partition, RemoveOptions { recursive: true, ..Default::default() })
            .await?
            .existed
            .to_string(),
        8 => {
            let outcome = store.compare_and_set(key, Expect::Absent, New::Value(value.as_bytes())).await?;
            matches!(outcome, CasOutcome::Swapped { .. }).to_string()
        }
        9 | 10 => format!("{:?}", store.get(key).await?.map(|node| node.value)),
        _ => {
            let nodes =
                store.list_all("cart", ListOptions { recursive: true, limit: 30, ..Default::default() });
            format!(
                "{:?}",
                nodes.map_ok(|node| (node.key, node.value, node.temp)).try_collect::<Vec<_>>().await?
            )
        }
    })
}

/// Gives both stores the same operations, and in the end a last key in each partition.
async fn compare(stores: &[Group; 2], done: &Cell<u64>, is_grown: &Cell<bool>) -> Result<()> {
    let answer = async |store| {
        operate(store, done.get())
            .await
            .or_else(|error| error.code().map(|code| format!("{code:?}")).ok_or(error))
    };
    while !is_grown.get() {
        let (grown, single) = tokio::try_join!(answer(&stores[0]), answer(&stores[1]))?;
        promise!(grown == single, "operation {}: {grown}, but on one shard {single}", done.get());
        done.update(|count| count + 1);
        tokio::time::sleep(PAUSE).await;
    }
    for partition in 0..PARTITIONS {
        for store in stores {
            store.put_with(format!("cart.{partition}.last"), "v", with_parents()).await?;
        }
    }
    Ok(())
}

/// The events of each partition, up to its last key.
async fn events(mut watch: EventWatch) -> Result<Vec<Vec<String>>> {
    let mut events = vec![Vec::new(); PARTITIONS];
    let mut ended = 0;
    while ended < PARTITIONS {
        let Change::Event(event) = tokio::time::timeout(2 * WAIT_TIMEOUT, watch.next()).await?? else {
            bail!("a watch has skipped events")
        };
        let key = String::from_utf8_lossy(&event.key);
        if let Some(partition) = key.split('.').nth(1) {
            events[partition.parse::<usize>()?].push(format!("{:?} {key} {:?}", event.kind, event.value));
        }
        ended += usize::from(key.ends_with("last"));
    }
    Ok(events)
}

/// Waits for a step in the creation of a shard. Returns the node that has logged it, and the line.
pub async fn logged(cluster: &Cluster, step: &str, shard: u32) -> Result<(u64, String)> {
    let is_it = |line: &&str| line.contains(step) && line.contains(&format!(" shard={shard} "));
    let find = |node| Some((node, cluster.node(node).log().lines().find(is_it)?.to_owned()));
    wait_until(step, WAIT_TIMEOUT, async || Ok(cluster.running().find_map(find))).await
}

/// A new key in this shard, for a partition depth of 2.
pub fn key_in(entry: &Keyspace, shard: u32) -> Result<String> {
    let mut keys = (0..1_000).map(|number| format!("new.{number}"));
    keys.find(|key| entry.shard_of(key.as_bytes()) == Some(shard)).context("no key is in that shard")
}

async fn grow(cluster: &mut Cluster, shell: &Shell, done: &Cell<u64>) -> Result<()> {
    for (shard, (victim, step)) in (1..).zip(KILLS) {
        let command = format!("exec dtkv keyspace set grown --shards {}", shard + 1);
        let mut driver = shell.start(&command)?;
        let (parent_leader, line) = logged(cluster, COPY, shard).await?;
        logged(cluster, step, shard).await?;
        let node = match victim {
            Victim::OnlyTheDriver => None,
            Victim::ParentLeader => Some(parent_leader),
            Victim::ChildLeader => cluster.running().find(|node| line.contains(&format!("nodes=[{node},"))),
            Victim::Catalog => Some(CATALOG_NODE),
        };
        node.map(|node| cluster.node_mut(node).kill()).transpose()?;
        driver.kill().await?;
        if matches!(victim, Victim::OnlyTheDriver | Victim::Catalog) {
            logged(cluster, SWITCH, shard).await?;
        }
        let before = done.get();
        wait_until(&format!("operations without {victim:?}"), WAIT_TIMEOUT, async || {
            Ok(done.get() > before + 50)
        })
        .await?;
        cluster.restart_all().await?;
        // Retry, because on a slow machine the nodes may have undone the split.
        wait_until("the split", WAIT_TIMEOUT, async || Ok(Some(shell.run(&command).await?))).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_that_splits_under_faults_behaves_like_one_shard() -> Result<()> {
    let mut cluster = Cluster::start("splits", "the test kills nodes", ClusterOptions::new(4, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    shell
        .run("for name in grown single; do dtkv keyspace create $name --partition-depth 2 --quota 1GiB; done")
        .await?;
    // Add enough data that a copy takes several pieces.
    shell.run("seq 20000 | sed 's/.*/put ballast.& &/' | dtkv -K grown batch -q").await?;
    cluster.add_node(CATALOG_NODE).await?;
    let index = admin.add_learner(CATALOG_GROUP, cluster.address(CATALOG_NODE), None, true).await?;
    let index = admin.change_membership(CATALOG_GROUP, index, vec![1, 2, CATALOG_NODE], Vec::new()).await?;
    admin.change_membership(CATALOG_GROUP, index, vec![CATALOG_NODE], Vec::new()).await?;
    cluster.admin(CATALOG_NODE).set_draining(true).await?;

    let stores = ["grown", "single"].map(|name| cluster.client().keyspace(name).with_timeout(WAIT_TIMEOUT));
    let [mut of_grown, mut of_single] = stores.each_ref().map(|store| store.watch_events("cart").start());
    tokio::try_join!(of_grown.begun(), of_single.begun())?;
    let done = Cell::new(0);
    let is_grown = Cell::new(false);
    let growth = async { grow(&mut cluster, &shell, &done).await.map(|()| is_grown.set(true)) };
    let (grown, single, ..) =
        tokio::try_join!(events(of_grown), events(of_single), compare(&stores, &done, &is_grown), growth)?;
    for (grown, single) in grown.iter().zip(&single) {
        promise!(grown == single, "the events {grown:?}, but on one shard {single:?}");
    }

    cluster.kill_all()?;
    cluster.restart_all().await?;
    let list = async |name| shell.run(&format!("dtkv --timeout 30s -K {name} ls -rk cart")).await;
    promise!(list("grown").await? == list("single").await?, "the keys differ after a restart");
    let mut stored = 0;
    for shard in shards(&cluster, &admin.keyspace_set_shards("grown", 8, |_| ()).await?).await? {
        cluster.same_digest(shard.group_id, &shard.voters).await?;
        stored += cluster.status(shard.voters[0], shard.group_id).await?.tree_nodes;
    }
    promise!((20_000..20_200).contains(&stored), "the shards store {stored} nodes");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_split_by_themselves_or_say_why_not() -> Result<()> {
    let mut cluster =
        Cluster::start("follow", "the test limits its memory", ClusterOptions::new(1, 1)).await?;
    let shell = Shell::new(&cluster)?;
    shell.run("for name in even skewed fixed; do dtkv keyspace create $name --partition-depth 1 --max-shards 3; done").await?;
    shell.run("dtkv keyspace set fixed --max-shards none; dtkv keyspace create flat").await?;
    shell.run("seq 30000 | sed 's/.*/put k& &/' | dtkv -K even batch -q").await?;
    shell.run("seq 10000 | sed 's/.*/put huge.& &/' | dtkv -K skewed batch -pq").await?;
    fill(&cluster.client().keyspace("fixed"), 48).await?;

    let mut service = shell.start("exec dtkv cluster rebalance --follow --split-size 1MiB")?;
    for (name, words) in [("even", "has reached its maximum"), ("skewed", "it is \"huge\"")] {
        let show = async || shell.run(&format!("dtkv keyspace show {name}")).await;
        wait_until(words, WAIT_TIMEOUT, async || Ok(show().await?.contains(words))).await?;
    }
    service.kill().await?;
    for (name, shards) in [("even", 3), ("skewed", 1), ("fixed", 1)] {
        ensure!(shell.json(&format!("dtkv keyspace show {name}")).await?["shards"] == shards, "{name}");
    }
    for entry in admin(&cluster).keyspaces(true).await?.keyspaces {
        let status = admin(&cluster).group_status(entry.group_id(0), true).await?;
        let buckets = status.bytes_by_hash.len();
        let named = status.large_partitions.len();
        let expected = match entry.name.as_str() {
            "flat" => (0, 0),
            "skewed" => (8, 1),
            _ => (8, 0),
        };
        ensure!((buckets, named) == expected, "{status:?}");
    }
    shell.run("dtkv keyspace create even --partition-depth 1 --max-shards 3").await?;
    shell.fails("dtkv keyspace set even --shards 2", 1, "never merge").await?;
    shell.fails("dtkv keyspace set even --shards 65", 2, "64").await?;
    shell.fails("dtkv keyspace set flat --shards 2", 2, "depth 0").await?;
    wait_healthy(&shell).await?;

    cluster.node_mut(1).terminate(WAIT_TIMEOUT).await?;
    cluster.node(1).set("node.memory_bytes", "150MiB")?;
    cluster.restart(1).await?;
    shell.fails("dtkv keyspace set fixed --shards 2", 1, "of memory for it").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_watches_outlast_the_split_of_a_busy_shard_and_answers_count_once() -> Result<()> {
    let options = ClusterOptions::new(1, 1)
        .with("watch.history_group_bytes_max", 256 << 10)
        .with("watch.progress_interval_ms", 60_000);
    let cluster = Cluster::start("split-history", "it has a short history", options).await?;
    let shell = Shell::new(&cluster)?;
    let store = cluster.client().keyspace("busy").with_timeout(WAIT_TIMEOUT);
    shell.run("dtkv keyspace create busy --partition-depth 2").await?;
    let mut watches = Vec::new();
    for key in ["cart", "cart.0", "cart.1", "cart.2", "cart.3"] {
        let mut watch = store.watch_events(key).start();
        watch.begun().await?;
        watches.push(watch);
    }
    for _ in 0..100 {
        store.put("other.key", vec![b'v'; 8 << 10]).await?;
    }
    let answers = async || {
        let shown = shell.json("dtkv keyspace show busy").await?;
        anyhow::Ok((shown["answers_bytes"].as_u64(), shown["copied_answers_bytes"].as_u64()))
    };
    let before = answers().await?.0.context("the size of the answers")?;
    shell.run("dtkv keyspace set busy --shards 4").await?;
    let after = answers().await?;
    promise!(
        before > 0 && after == (Some(4 * before), Some(3 * before)),
        "{before} bytes of answers must be shown with three copies, which count for no limit: {after:?}"
    );

    shell.run("printf 'put cart.%s v\\n' {0..3} | dtkv -K busy batch").await?;
    for mut watch in watches {
        let change = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await??;
        promise!(matches!(change, Change::Event(_)), "a watch has started over");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_before_a_split_counts_against_the_ttls_of_neither_half() -> Result<()> {
    const TTL: Duration = Duration::from_secs(4);
    let mut cluster =
        Cluster::start("split-outage", "the test pauses its node", ClusterOptions::new(1, 1)).await?;
    Shell::new(&cluster)?.run("dtkv keyspace create sessions --partition-depth 1").await?;
    let store = cluster.client().keyspace("sessions").with_timeout(WAIT_TIMEOUT);
    let began = Instant::now();
    for partition in 0..PARTITIONS {
        store.put_temp(partition.to_string(), "v", TTL).await?;
    }
    cluster.node_mut(1).pause()?;
    tokio::time::sleep(TTL).await;
    cluster.node_mut(1).resume()?;
    // This write moves the group clock past the deadlines.
    store.put("permanent", "v").await?;

    admin(&cluster).keyspace_set_shards("sessions", 2, |_| ()).await?;
    let renewed = store.keep_alive().await?.count as usize;
    let worked = began.elapsed() - TTL;
    promise!(renewed == PARTITIONS || worked >= TTL, "only {renewed} keys are left after {worked:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_of_a_parent_gives_the_memory_of_the_other_half_back() -> Result<()> {
    // Small buffers, so that the keys take most of the memory.
    let options = ClusterOptions::new(1, 1)
        .with("node.memory_bytes", 1 << 30)
        .with("engine.write_buffer_bytes", 4 << 20);
    let mut cluster = Cluster::start("split-memory", "the test measures its memory", options).await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv keyspace create carts --partition-depth 2").await?;
    shell.run("dtkv -K carts --timeout 60s bench get -q -k 400000 -w 0s -d 1s").await?;
    let parent = admin(&cluster).keyspaces(true).await?.keyspaces[0].group_id(0);
    let whole_bytes = cluster.status(1, parent).await?.tree_bytes;

    cluster.add_node(2).await?;
    shell.run("dtkv keyspace set carts --replicas 1; dtkv keyspace set carts --shards 2").await?;
    // Before the split, the node takes about 1.4 times as much as its tree.
    let has_shrunk = async || {
        // The allocator returns most pages only while the node works.
        shell.run("dtkv -K carts bench get -q -k 100 --no-prefill -w 0s -d 500ms").await?;
        let taken = cluster.node(1).unreclaimable_bytes()?;
        Ok(if taken < whole_bytes / 4 * 5 { Ok(()) } else { Err((taken, whole_bytes)) })
    };
    wait_until("the memory of n1", 2 * WAIT_TIMEOUT, has_shrunk).await?;
    cluster.finish()
}
