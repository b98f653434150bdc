//! Replicas must detect silent corruption. The tests change the records of a stopped node through RocksDB, so that its
//! checksums stay valid.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::Integrity;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, KEYSPACE};
use prost::Message;
use rocksdb::{DB, Options};
use serde_json::Value;
use std::path::Path;

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const NODES: [u64; 3] = [1, 2, 3];
/// Where a node keeps the verdict of the last comparison of group 1.
const VERDICT_KEY: &[u8] = b"g\0\0\0\x01\x06";

/// The progress record as 0.9.0 knows it.
#[derive(Message)]
struct Progress {
    #[prost(uint64, tag = "1")]
    epoch: u64,
    #[prost(bytes, tag = "2")]
    log_id: Vec<u8>,
    #[prost(bytes, tag = "3")]
    membership: Vec<u8>,
}

/// One column family in the data directory of a stopped node.
struct Family(DB, &'static str);

impl Family {
    fn open(database: &Path, name: &'static str) -> Result<Family> {
        let all = DB::list_cf(&Options::default(), database)?;
        Ok(Family(DB::open_cf(&Options::default(), database, all)?, name))
    }

    fn get(&self, key: &[u8]) -> Result<Vec<u8>> {
        let family = self.0.cf_handle(self.1).context(self.1)?;
        self.0.get_cf(family, key)?.with_context(|| format!("no record {key:?} in {}", self.1))
    }

    /// Replaces a record; `None` deletes it.
    fn edit(&self, key: &[u8], change: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Result<()> {
        let family = self.0.cf_handle(self.1).context(self.1)?;
        match change(&self.get(key)?) {
            Some(record) => self.0.put_cf(family, key, record)?,
            None => self.0.delete_cf(family, key)?,
        }
        Ok(self.0.flush_cf(family)?)
    }
}

/// The key of a record of the test's group. Epoch 0 has only the progress record.
fn state_key(cluster: &Cluster, epoch: u64, key: &str) -> Vec<u8> {
    [&cluster.group().to_be_bytes()[..], &epoch.to_be_bytes(), key.as_bytes()].concat()
}

async fn stop_and_open(cluster: &mut Cluster, node: u64) -> Result<(Family, Progress)> {
    cluster.node_mut(node).terminate(WAIT_TIMEOUT).await?;
    let state = Family::open(&cluster.node(node).data_path().join("state"), "state")?;
    let progress = Progress::decode(&state.get(&state_key(cluster, 0, ""))?[1..])?;
    Ok((state, progress))
}

/// Stops a node and appends to a value, which is the end of its record.
async fn append(cluster: &mut Cluster, node: u64, key: &str, text: &str) -> Result<()> {
    let (state, progress) = stop_and_open(cluster, node).await?;
    state.edit(&state_key(cluster, progress.epoch, key), |record| Some([record, text.as_bytes()].concat()))
}

/// Stops a node and loses keys as 0.9.0 could, which stored neither figures nor the verdict of a comparison. That
/// release had only numbered groups.
async fn lose_unnoticed(cluster: &mut Cluster, node: u64, keys: &[&str]) -> Result<()> {
    let (state, progress) = stop_and_open(cluster, node).await?;
    for key in keys {
        state.edit(&state_key(cluster, progress.epoch, key), |_| None)?;
    }
    state.edit(&state_key(cluster, 0, ""), |record| {
        Some([&record[..1], &progress.encode_to_vec()].concat())
    })?;
    Family::open(&cluster.node(node).data_path().join("db"), "meta")?.edit(VERDICT_KEY, |_| None)
}

/// Three sound replicas, in which the value of each key is its name.
async fn start(name: &str, options: ClusterOptions) -> Result<Cluster> {
    let options = options.with("raft.compare_interval_ms", 1_000);
    let cluster = Cluster::start(name, "disks are damaged", options).await?;
    let mut index = 0;
    for key in KEYS {
        index = cluster.store().put(key, key).await?.index;
    }
    for node in NODES {
        wait_until("a comparison of all keys", WAIT_TIMEOUT, async || {
            let status = cluster.status(node, cluster.group()).await?;
            Ok(if status.compared_index >= index { Ok(()) } else { Err(status) })
        })
        .await?;
    }
    Ok(cluster)
}

/// Waits until every replica is ready with this integrity, and the nodes keep this many quarantined states.
async fn wait_for(cluster: &Cluster, integrity: Integrity, set_aside: [u32; 3]) -> Result<()> {
    wait_until(
        &format!("{integrity:?} replicas, and {set_aside:?} states set aside"),
        WAIT_TIMEOUT,
        async || {
            for (node, wanted) in NODES.into_iter().zip(set_aside) {
                let kept = cluster.admin(node).identity().await?.states_set_aside;
                let status = cluster.status(node, cluster.group()).await?;
                if (status.integrity(), status.ready, kept) != (integrity, true, wanted) {
                    return Ok(Err((kept, status)));
                }
            }
            Ok(Ok(()))
        },
    )
    .await
}

async fn dtkv(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.dtkv(&line.split(' ').collect::<Vec<_>>()).await?.success()
}

async fn status_warns(cluster: &Cluster, text: &str) -> Result<()> {
    let status = cluster.dtkv(&["status"]).await?;
    ensure!(status.code == Some(1) && status.stdout.contains(text), "{status:?}");
    Ok(())
}

/// The name of the one state that a node has quarantined, and its keys and values, like `a=1 b=2`.
async fn set_aside(cluster: &Cluster, node: u64) -> Result<(String, String)> {
    let states: Vec<Value> = serde_json::from_str(&dtkv(cluster, "set-aside ls -o json").await?)?;
    let state = states.iter().find(|state| state["node_id"] == node).context("no state")?;
    let name = state["name"].as_str().context("a name")?;
    let text = dtkv(cluster, &format!("set-aside show {node} {name}")).await?;
    let lines = text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    ensure!(lines[0]["group"] == cluster.group() && lines[0]["reason"] == state["reason"], "{text}");
    let pair = |line: &Value| Some(format!("{}={}", line["key"].as_str()?, line["value"].as_str()?));
    Ok((name.to_owned(), lines.iter().filter_map(pair).collect::<Vec<_>>().join(" ")))
}

/// Checks that all replicas are equal, and have exactly these keys.
async fn has_keys(cluster: &Cluster, keys: &[&str]) -> Result<()> {
    cluster.same_digest(cluster.group(), &NODES).await?;
    for key in KEYS {
        let value = cluster.store().get(key).await?.and_then(|node| node.value);
        promise!(value.as_deref() == keys.contains(&key).then_some(key.as_bytes()), "{key} is {value:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_value_is_found_at_the_start_and_kept_aside_until_a_person_removes_it() -> Result<()> {
    let mut cluster = start("changed-value", ClusterOptions::keyspace(3, 1)).await?;
    append(&mut cluster, 2, "b", "-damaged").await?;
    cluster.restart(2).await?;
    wait_for(&cluster, Integrity::Sound, [0, 1, 0]).await?;
    has_keys(&cluster, &KEYS).await?;
    for metric in
        ["dtkv_node_states_set_aside", "dtkv_group_repairs_total", "dtkv_group_record_mismatches_total"]
    {
        ensure!(cluster.metric(2, metric).await? == 1.0, "{metric}");
    }
    status_warns(&cluster, "keeps 1 state set aside").await?;

    let (name, state) = set_aside(&cluster, 2).await?;
    promise!(state == "a=a b=b-damaged c=c d=d", "{state}");
    dtkv(&cluster, &format!("set-aside rm 2 {name} --yes")).await?;
    ensure!(!cluster.node(2).data_path().join(name).exists());
    dtkv(&cluster, "status").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_an_earlier_release_has_lost_are_found_by_comparison() -> Result<()> {
    let mut cluster = start("lost-keys", ClusterOptions::new(3, 1)).await?;
    lose_unnoticed(&mut cluster, 3, &["a", "c"]).await?;
    cluster.restart(3).await?;
    wait_for(&cluster, Integrity::Sound, [0, 0, 1]).await?;
    has_keys(&cluster, &KEYS).await?;
    let (_, state) = set_aside(&cluster, 3).await?;
    promise!(state == "b=b d=d", "{state}");
    cluster.finish()
}

/// On a numbered group: only the records of 0.9.0, which had no keyspaces, let every replica lose a key unnoticed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nothing_is_replaced_until_a_person_chooses() -> Result<()> {
    let mut cluster = start("disputed", ClusterOptions::new(3, 1)).await?;
    for (node, key) in NODES.into_iter().zip(KEYS) {
        lose_unnoticed(&mut cluster, node, &[key]).await?;
    }
    cluster.restart_all().await?;
    wait_for(&cluster, Integrity::Disputed, [0, 0, 0]).await?;
    status_warns(&cluster, "no majority agrees; choose a state with dtkv group repair").await?;
    ensure!(cluster.metric(1, "dtkv_node_groups_disputed").await? == 1.0);
    for call in ["get d", "get d --consistency lease", "ls", "put e e"] {
        let line = format!("-g 1 {call} --timeout 2s");
        let refused = cluster.dtkv(&line.split(' ').collect::<Vec<_>>()).await?;
        promise!(refused.code != Some(0), "a disputed group has served {call}: {refused:?}");
        ensure!(refused.stderr.contains("dtkv group repair"), "{refused:?}");
    }
    ensure!(dtkv(&cluster, "-g 1 get d --consistency stale").await? == "d\n");

    // A follower, so that the leader's own state must be replaced.
    let source = cluster.follower(cluster.group()).await?;
    dtkv(&cluster, &format!("group repair 1 --from {source} --yes --wait 1m")).await?;
    let lost = KEYS[source as usize - 1];
    has_keys(&cluster, &KEYS.into_iter().filter(|key| *key != lost).collect::<Vec<_>>()).await?;
    wait_for(&cluster, Integrity::Sound, NODES.map(|node| u32::from(node != source))).await?;
    let (_, state) = set_aside(&cluster, source % 3 + 1).await?;
    promise!(state.contains(&format!("{lost}={lost}")), "{state}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_without_a_sound_replica_serves_nothing_until_a_person_accepts_one() -> Result<()> {
    let mut cluster = start("all-damaged", ClusterOptions::keyspace(3, 1)).await?;
    for node in NODES {
        append(&mut cluster, node, "a", &node.to_string()).await?;
    }
    cluster.restart_all().await?;
    wait_until("the status to ask for a choice", WAIT_TIMEOUT, async || {
        Ok(status_warns(&cluster, "no sound replica answers").await)
    })
    .await?;
    ensure!(cluster.metric(1, "dtkv_node_groups_damaged").await? == 1.0);
    let read =
        cluster.dtkv(&["-K", KEYSPACE, "get", "a", "--consistency", "stale", "--timeout", "1s"]).await?;
    promise!(read.code == Some(3), "a damaged replica has answered: {read:?}");

    dtkv(&cluster, &format!("group repair {} --from 2 --yes --wait 1m", cluster.group())).await?;
    cluster.same_digest(cluster.group(), &NODES).await?;
    promise!(dtkv(&cluster, &format!("-K {KEYSPACE} get a")).await? == "a2\n", "another state was kept");
    cluster.finish()
}
