//! A repair applies the log in a way of its own, and must reach the same state as every other replica.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::{PATIENCE, eventually};
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::v1::{Code, Keyspace};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::FORMAT_VERSION;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::NewLimits;
use dtkv_node_base::peer_v1::journal_step::Step;

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_gives_a_shard_with_a_history_the_same_records() {
    let cluster = Cluster::start(1, Options::no_checkpoints().and_no_settling()).await;
    let store = cluster.store(1);
    let keyspace =
        Keyspace { name: "config".into(), number: 1, partition_depth: 1, shards: 1, ..Keyspace::default() };
    let id = keyspace.group_id(0);
    let layout = format!("{LAYOUT_PREFIX}config");
    eventually("the shard exists", || store.bootstrap(cluster.bootstrap_request(id, &[1], &layout))).await;
    cluster.leader(id).await;
    let shard = store.group(GroupId(id)).unwrap();
    eventually("the newest format", || async { shard.entry_clocks().format == FORMAT_VERSION }).await;
    let deadline = clock::now() + PATIENCE;
    shard.define_shard(&keyspace.shard(0), deadline).await.unwrap();
    let limits = NewLimits { age_ms: 86_400_000, size_bytes: 1 << 20, replaces: 0 };
    shard.commit_journal_step(Some(Step::Limits(limits)), deadline).await.unwrap();
    assert_eq!(cluster.put(1, id, "key", "first").await, Ok(Code::Success));
    cluster.put(1, id, "key", "second").await.unwrap();
    assert!(shard.is_recording());

    let [records, replayed] = shard.records_and_replayed();
    assert_eq!(replayed, records);
    drop(shard);
    cluster.stop().await;
}
