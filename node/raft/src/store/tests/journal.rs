//! Shards that keep a history.

use super::harness::{Cluster, Options};
use crate::group::Group;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::v1::{Code, Keyspace};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::FORMAT_VERSION;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::NewLimits;
use dtkv_node_base::peer_v1::journal_step::Step;

/// Creates a shard with these members, and returns the replica of its leader.
async fn new_shard(cluster: &Cluster, members: &[u64]) -> Group {
    let keyspace =
        Keyspace { name: "config".into(), number: 1, partition_depth: 1, shards: 1, ..Keyspace::default() };
    let id = keyspace.group_id(0);
    let layout = format!("{LAYOUT_PREFIX}config");
    for member in members {
        let bootstrap = || cluster.store(*member).bootstrap(cluster.bootstrap_request(id, members, &layout));
        eventually("the shard exists", bootstrap).await;
    }
    let shard = cluster.store(cluster.leader(id).await).group(GroupId(id)).unwrap();
    eventually("the newest format", || async { shard.entry_clocks().format == FORMAT_VERSION }).await;
    shard.define_shard(&keyspace.shard(0), clock::now() + WAIT_TIMEOUT).await.unwrap();
    shard
}

async fn turn_on_journal(shard: &Group) {
    let limits = NewLimits { age_ms: 86_400_000, size_bytes: 1 << 20, ..NewLimits::default() };
    shard.commit_journal_step(Some(Step::Limits(limits)), clock::now() + WAIT_TIMEOUT).await.unwrap();
}

/// A repair applies the log in a way of its own, and must reach the same state as every other replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_replay_gives_a_shard_with_a_history_the_same_records() {
    let cluster = Cluster::start(1, Options::no_checkpoints().and_no_state_flushes()).await;
    let shard = new_shard(&cluster, &[1]).await;
    let id = shard.id().0;
    turn_on_journal(&shard).await;
    assert_eq!(cluster.put(1, id, "key", "first").await, Ok(Code::Success));
    cluster.put(1, id, "key", "second").await.unwrap();
    assert!(shard.is_recording());

    let [records, replayed] = shard.records_and_replayed();
    assert_eq!(replayed, records);
    drop(shard);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_leader_that_has_applied_its_log_knows_that_writes_need_no_authors() {
    let mut cluster = Cluster::start(2, Options::no_checkpoints().and_no_state_flushes()).await;
    let shard = new_shard(&cluster, &[1, 2]).await;
    let id = shard.id();
    eventually("the leader needs no authors", || async { !shard.needs_authors() }).await;
    drop(shard);

    // Without its peer, the replica cannot learn what was committed.
    cluster.kill(2).await;
    cluster.restart(1).await;
    let shard = cluster.store(1).group(id).unwrap();
    eventually("the replica has no leader", || async { shard.leads().is_none() }).await;
    assert!(!shard.is_recording() && shard.needs_authors());
    drop(shard);
    cluster.stop().await;
}
