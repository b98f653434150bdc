//! Flipped bits in the tables of RocksDB.

use super::harness::{Cluster, Options};
use crate::group::Group;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::first_index::beginning_at;
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::v1::{self, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::FORMAT_VERSION;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{CopyRequest, CreateChild, Lane, Message};
use dtkv_node_engine::DiskSize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A block has about eight of the values.
const KEYS: u32 = 20;

fn value(group: u32, key: u32) -> String {
    format!("<g{group}:{key}>{}", "x".repeat(2_000))
}

fn replica(cluster: &Cluster, node: u64, group: u32) -> Group {
    cluster.store(node).group(GroupId(group)).unwrap()
}

/// The last node has every key of these groups in its log, and no checkpoint.
async fn filled(nodes: &[u64], groups: &[u32]) -> Cluster {
    filled_with(nodes, groups, Options::no_checkpoints().and_no_state_flushes()).await
}

async fn filled_with(nodes: &[u64], groups: &[u32], options: Options) -> Cluster {
    let cluster = Cluster::start(nodes.len() as u64, options).await;
    for group in groups {
        cluster.bootstrap(*group, nodes).await;
        let leader = cluster.leader(*group).await;
        for key in 0..KEYS {
            cluster.put(leader, *group, &format!("k{key:02}"), &value(*group, key)).await.unwrap();
        }
        let index = replica(&cluster, leader, *group).applied_index();
        let last = nodes[nodes.len() - 1];
        eventually("the keys are applied", || async {
            replica(&cluster, last, *group).applied_index() >= index
        })
        .await;
    }
    let is_upgraded = |node: &u64| cluster.store(*node).identity().disk_format_version == FORMAT_VERSION;
    eventually("the newest format", || async { nodes.iter().all(is_upgraded) }).await;
    cluster
}

/// Writes the states of all groups into one table.
async fn store_applied(cluster: &Cluster, node: u64) {
    let groups = cluster.store(node).groups();
    for group in &groups {
        group.digest_of_disk().await.unwrap();
    }
    for group in groups {
        group.store_applied().await.unwrap();
    }
}

/// Kills a node and flips a bit in one of its tables. The log is in a table only after a start.
async fn kill_and_flip(cluster: &mut Cluster, node: u64, database: &str, bytes: &str) {
    cluster.restart(node).await;
    cluster.kill(node).await;
    cluster.flip_bit(node, database, bytes);
}

async fn assert_has_all_keys(cluster: &Cluster, node: u64, group: u32) {
    for key in 0..KEYS {
        let name = format!("k{key:02}");
        eventually("the replica has the key", || async {
            cluster.get(node, group, &name, Consistency::Stale).await == Ok(Some(value(group, key)))
        })
        .await;
    }
}

async fn assert_votes_again(cluster: &Cluster, node: u64, group: u32) {
    eventually("the replica votes", || async { !replica(cluster, node, group).is_rolled_back() }).await;
    assert_has_all_keys(cluster, node, group).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_saves_all_groups_of_a_damaged_block_from_memory() {
    let mut cluster = filled(&[1], &[1, 2]).await;
    store_applied(&cluster, 1).await;
    // This block ends with the first records of g2, so it also hides all later epochs of g1.
    cluster.flip_bit(1, "state", "<g1:19>");
    replica(&cluster, 1, 1).read_back().await;
    assert_eq!(cluster.store(1).0.metrics.record_mismatches.get(), 1);
    let why = cluster.store(1).broken_replica(Duration::ZERO).await;
    assert!(why.contains("a table is damaged"), "{why}");
    assert_eq!(cluster.store(1).identity().states_set_aside, 0);
    cluster.restart(1).await;
    for group in [1, 2] {
        assert_has_all_keys(&cluster, 1, group).await;
        cluster.put(cluster.leader(group).await, group, "later", "value").await.unwrap();
        cluster.wait_equal(group, &[1]).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destroy_whose_compaction_meets_the_damaged_block_of_a_neighbour_loses_nothing() {
    let mut cluster = filled(&[1], &[1, 2]).await;
    for key in 0..3 {
        cluster.put(1, 2, &format!("large{key}"), &"x".repeat(500_000)).await.unwrap();
    }
    store_applied(&cluster, 1).await;
    cluster.flip_bit(1, "state", "<g1:12>");
    let request = v1::DestroyGroupRequest { cluster_id: "c".into(), group_id: 2, ..Default::default() };
    assert!(cluster.store(1).destroy_group(request).await.unwrap().destroyed);
    let why = cluster.store(1).broken_replica(Duration::ZERO).await;
    assert!(why.contains("a table is damaged"), "{why}");
    assert!(cluster.store(1).0.engine.background_error().is_some(), "a compaction has found it");
    cluster.restart(1).await;
    assert_has_all_keys(&cluster, 1, 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_shard_without_its_definition_says_that_it_is_damaged() {
    let free = Arc::new(AtomicU64::new(1 << 30));
    let seen = free.clone();
    let probe = move |_: &_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 1 << 30 });
    let options = Options::no_checkpoints().and_no_state_flushes().with_disk(1, Arc::new(probe));
    let cluster = filled_with(&[1], &[1], options).await;
    // The closed child of a split lacks a shard definition, as does a shard that could not load its state.
    let id = v1::Keyspace { number: 1, ..Default::default() }.group_id(1);
    let child = CreateChild { layout_hash: format!("{LAYOUT_PREFIX}split/7/1/0"), nodes: vec![1] };
    cluster.store(1).create_child(GroupId(id), child).await.unwrap();
    let shard = replica(&cluster, cluster.leader(id).await, id);
    store_applied(&cluster, 1).await;
    assert!(shard.check_stamp(0, false).unwrap_err().message.contains("not the requested shard yet"));
    // This block also has the shard's records. A full disk holds the repair up.
    cluster.flip_bit(1, "state", "<g1:19>");
    free.store(8 << 20, Ordering::Relaxed);
    shard.read_back().await;
    let refusal = shard.check_stamp(0, false).unwrap_err();
    assert!(refusal.message.contains("is damaged"), "{refusal}");
    drop(shard);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_from_memory_waits_for_room_and_keeps_the_machine() {
    let free = Arc::new(AtomicU64::new(1 << 30));
    let seen = free.clone();
    let probe = move |_: &_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 1 << 30 });
    let options = Options::no_checkpoints().and_no_state_flushes().with_disk(1, Arc::new(probe));
    let cluster = filled_with(&[1], &[1], options).await;
    store_applied(&cluster, 1).await;
    cluster.flip_bit(1, "state", "<g1:12>");
    free.store(8 << 20, Ordering::Relaxed);
    let group = replica(&cluster, 1, 1);
    group.read_back().await;
    eventually("a blocked repair", || async { group.integrity().1.contains("to store the state again") })
        .await;
    assert!(group.is_repairing_from_memory());
    let engine = cluster.store(1).0.engine.clone();
    free.store(engine.disk_space().reserve_bytes - (1 << 20), Ordering::Relaxed);
    assert_has_all_keys(&cluster, 1, 1).await;
    assert!(engine.is_disk_low(), "the repair has used the reserve");
    drop(engine);
    drop(group);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_is_damaged_at_a_start_is_copied_from_another_replica() {
    let mut cluster = filled(&[1, 2, 3], &[1]).await;
    store_applied(&cluster, 3).await;
    // The preserved tables stand in for the quarantine file, unless the progress record is lost. The first block may
    // have that record.
    for (set_aside_max, bytes) in (0..).zip(["<g1:12>", "<g1:0>"]) {
        cluster.kill(3).await;
        cluster.flip_bit(3, "state", bytes);
        cluster.revive(3).await;
        assert_votes_again(&cluster, 3, 1).await;
        assert!(cluster.store(3).list_set_aside().await.unwrap().states.len() <= set_aside_max);
        cluster.wait_equal(1, &[1, 2, 3]).await;
        store_applied(&cluster, 3).await;
        assert!(cluster.store(3).0.engine.damaged_tables().is_some());
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_replica_without_room_for_a_copy_purges_its_log_once_one_is_offered() {
    let free = Arc::new(AtomicU64::new(1 << 30));
    let seen = free.clone();
    let probe = move |_: &_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 1 << 30 });
    let mut cluster =
        filled_with(&[1, 2, 3], &[1], Options::keeps_a_tail().with_disk(3, Arc::new(probe))).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    write_past_the_shortest_tail(&cluster).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    store_applied(&cluster, 3).await;
    assert_eq!(cluster.status(3, 1).purged_index, 0);
    cluster.kill(3).await;
    cluster.flip_bit(3, "state", "<g1:12>");
    free.store(30 << 20, Ordering::Relaxed);
    cluster.revive(3).await;
    eventually("n3 purges", || async { cluster.status(3, 1).purged_index > 0 }).await;
    assert!(replica(&cluster, 3, 1).is_damaged());
    free.store(1 << 30, Ordering::Relaxed);
    assert_has_all_keys(&cluster, 3, 1).await;
    cluster.stop().await;
}

async fn write_past_the_shortest_tail(cluster: &Cluster) {
    for _ in 0..100 {
        cluster.put(1, 1, "late", "acknowledged").await.unwrap();
    }
}

/// n3 is sound and behind. Both other states are damaged, and only the log of n2 has what n3 lacks.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_log_that_can_complete_a_sound_state_is_kept_and_used() {
    let mut cluster = filled_with(&[1, 2, 3], &[1], Options::keeps_a_tail()).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    cluster.kill(3).await;
    write_past_the_shortest_tail(&cluster).await;
    cluster.wait_equal(1, &[1, 2]).await;
    for node in [1, 2] {
        store_applied(&cluster, node).await;
    }
    let refused_index = cluster.status(1, 1).last_index;
    let body = Some(Body::CopyRequest(CopyRequest { refused_index, ..Default::default() }));
    let message = Message { group_id: 1, generation: replica(&cluster, 1, 1).generation(), call: 0, body };
    let _ = cluster.transport(2).call_within(WAIT_TIMEOUT, NodeId(1), Lane::Control, message).await;
    eventually("n1 purges", || async { cluster.status(1, 1).purged_index >= refused_index }).await;
    for node in [1, 2] {
        cluster.kill(node).await;
        cluster.flip_bit(node, "state", "<g1:12>");
    }

    for node in [1, 3] {
        cluster.revive(node).await;
    }
    eventually("n1 leads", || async { replica(&cluster, 1, 1).is_leader() }).await;
    cluster.revive(2).await;
    replica(&cluster, 2, 1).purge_behind_checkpoint(clock::now(), 0);
    for node in [3, 1, 2] {
        assert_has_all_keys(&cluster, node, 1).await;
    }
    let late = || cluster.get(3, 1, "late", Consistency::Stale);
    eventually("n3 has the last write", || async { late().await == Ok(Some("acknowledged".into())) }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_progress_and_with_a_purged_log_begins_again() {
    let mut cluster = filled(&[1, 2, 3], &[1]).await;
    store_applied(&cluster, 3).await;
    kill_and_flip(&mut cluster, 3, "db", "<g1:10>").await;
    cluster.revive(3).await;
    // The stored state has the damaged entries.
    assert!(!replica(&cluster, 3, 1).is_rolled_back() && cluster.status(3, 1).purged_index > 0);
    cluster.kill(3).await;
    cluster.flip_bit(3, "state", "<g1:0>");
    cluster.revive(3).await;
    assert!(replica(&cluster, 3, 1).is_rolled_back());
    assert_votes_again(&cluster, 3, 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_progress_applies_a_log_again_that_begins_at_its_first_index() {
    let mut cluster = filled(&[1], &[]).await;
    let request = cluster.bootstrap_request(1, &[1], &beginning_at("layout".into(), 1 << 40));
    cluster.store(1).bootstrap(request).await.unwrap();
    let leader = cluster.leader(1).await;
    for key in 0..KEYS {
        cluster.put(leader, 1, &format!("k{key:02}"), &value(1, key)).await.unwrap();
    }
    store_applied(&cluster, 1).await;
    cluster.kill(1).await;
    cluster.flip_bit(1, "state", "<g1:0>");
    cluster.revive(1).await;
    assert!(cluster.store(1).list_set_aside().await.unwrap().states[0].reason.contains("progress record"));
    assert!(!replica(&cluster, 1, 1).is_rolled_back());
    assert_has_all_keys(&cluster, 1, 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_has_lost_entries_does_not_vote_until_it_has_them_again() {
    let mut cluster = filled(&[1, 2, 3], &[1]).await;
    cluster.lead(1).await;
    cluster.kill(2).await;
    cluster.put(1, 1, "late", "only on n1 and n3").await.unwrap();
    cluster.kill(1).await;
    kill_and_flip(&mut cluster, 3, "db", "<g1:10>").await;
    cluster.revive(3).await;
    cluster.restart(3).await;
    cluster.revive(2).await;
    // With its vote, n2 would lead without the last write.
    assert!(replica(&cluster, 3, 1).is_rolled_back() && replica(&cluster, 3, 1).refusal(None).is_some());
    cluster.revive(1).await;
    assert_votes_again(&cluster, 3, 1).await;
    assert!(cluster.get(3, 1, "late", Consistency::Stale).await.unwrap().is_some());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_copy_keeps_what_it_cannot_use_and_serves_once_the_loss_is_accepted() {
    let mut cluster = filled(&[1], &[1]).await;
    kill_and_flip(&mut cluster, 1, "db", "<g1:10>").await;
    cluster.revive(1).await;
    let store = cluster.store(1);
    let status = cluster.status(1, 1);
    assert!(status.gone_back && store.0.engine.path().join("damaged-tables").exists());
    assert!(store.list_set_aside().await.unwrap().states[0].bytes > 2_000);
    let request = v1::ReviveGroupRequest {
        cluster_id: "c".into(),
        group_id: 1,
        generation: status.generation,
        last_term: status.last_term,
        last_index: status.last_index,
        proposal: "ab".into(),
        ..Default::default()
    };
    assert!(store.revive_group(request, 0).await.unwrap().revived);
    let leader = cluster.leader(1).await;
    assert_eq!(cluster.get(leader, 1, "k00", Consistency::Linearizable).await, Ok(Some(value(1, 0))));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_copy_that_has_lost_everything_leaves_its_node_ready_and_its_keys_set_aside() {
    let mut cluster = filled(&[1], &[1, 2]).await;
    // The first block has the first entry, and with it the voters.
    kill_and_flip(&mut cluster, 1, "db", "<g1:0>").await;
    cluster.revive(1).await;
    let store = cluster.store(1);
    let status = cluster.status(1, 1);
    assert!(status.gone_back && status.voters.is_empty() && status.last_term == 0, "{status:?}");
    assert_has_all_keys(&cluster, 1, 2).await;
    eventually("the node is ready", || async { store.is_ready() }).await;
    assert!(cluster.status(1, 1).gone_back && !cluster.status(1, 1).ready);
    let request = v1::DestroyGroupRequest { cluster_id: "c".into(), group_id: 1, ..Default::default() };
    assert!(store.destroy_group(request).await.unwrap().destroyed);
    assert!(store.list_set_aside().await.unwrap().states[0].bytes > 2_000);
    cluster.stop().await;
}
