//! The children of splits, without their parents.

use super::harness::{Cluster, Options, run};
use crate::group::Group;
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{Keyspace, Shard};
use dtkv_node_base::disk_format::FORMAT_VERSION;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{CopiedRecord, CreateChild, OpenShards, Piece};
use dtkv_node_machine::machine::Machine;
use dtkv_node_machine::tree::ApplyContext;
use prost::Message;
use std::time::Duration;

#[test]
fn a_late_piece_does_not_hide_that_a_child_has_opened() {
    run(async {
        let cluster = Cluster::start(1, Options::default()).await;
        let store = cluster.store(1);
        let id = GroupId(Keyspace { number: 1, ..Keyspace::default() }.group_id(1));
        let layout_hash = format!("{LAYOUT_PREFIX}split/7/1/0");
        store.create_child(id, CreateChild { layout_hash, nodes: vec![1] }).await.unwrap();
        cluster.leader(id.0).await;
        // These steps leave the machine as it is. So only the log has them, as after a restart without a quorum.
        let child = store.group(id).unwrap();
        let piece = Step::Copy(Piece { attempt: 7, number: 1, ..Piece::default() });

        child.commit_step(piece.clone()).await.unwrap();
        assert_eq!(store.open_shards(id).await, Ok(OpenShards::default()));
        child.commit_step(Step::Open(7)).await.unwrap();
        child.commit_step(piece).await.unwrap();
        assert_eq!(store.open_shards(id).await, Ok(OpenShards { open: 0b10, given_up: 0 }));
        store.discard_child(id, |_| true).await.unwrap();
        assert!(store.group(id).is_ok(), "the child was destroyed");
        drop(child);
        cluster.stop().await;
    });
}

/// A piece with all of a shard that has one temporary node.
fn piece_with_ttl(attempt: u64) -> Piece {
    let mut parent = Machine::default();
    let mut ops = Vec::new();
    Op { session: Some(([1; 16], 0)), ttl_ms: Some(3_600_000), ..Op::new(Kind::Put, b"key", b"v") }
        .pack(&mut ops);
    let at = ApplyContext { index: 1, time_ms: 1, clock_ms: 1, format: FORMAT_VERSION };
    parent.tree.apply(at, &ops, &mut Vec::new()).unwrap();
    let (_, record) = parent.records().find(|(key, _)| key == b"key").unwrap();
    let shard = Shard { keyspace: "a".into(), partition_depth: 1, ..Shard::default() };
    let nodes = vec![CopiedRecord { shared: 0, rest: "key".into(), record: record.into() }];
    Piece { attempt, definition: shard.encode_to_vec().into(), nodes, clock_ms: 1, ..Piece::default() }
}

/// Opens a shard on node 1 that has one temporary node.
async fn child_with_ttl(cluster: &Cluster, expiry_delay_ms: u64) -> Group {
    let id = GroupId(Keyspace { number: 1, ..Keyspace::default() }.group_id(1));
    let layout_hash = format!("{LAYOUT_PREFIX}split/7/1/0");
    cluster.store(1).create_child(id, CreateChild { layout_hash, nodes: vec![1] }).await.unwrap();
    cluster.leader(id.0).await;
    let child = cluster.store(1).group(id).unwrap();
    child.commit_step(Step::Copy(Piece { expiry_delay_ms, ..piece_with_ttl(7) })).await.unwrap();
    child.commit_step(Step::Open(7)).await.unwrap();
    child
}

#[test]
fn a_piece_names_an_outage_that_no_check_has_ended_yet() {
    run(async {
        let cluster = Cluster::start(1, Options::default()).await;
        let parent = child_with_ttl(&cluster, 0).await;
        let attempt = parent.commit_step(Step::Begin(0)).await.unwrap().unwrap();
        let mut copier = parent.copier(attempt).unwrap();
        parent.begin_outage(Duration::from_secs(1_000));
        let (piece, _) = copier.next_piece(1 << 20).await.unwrap();
        assert!(piece.expiry_delay_ms >= 1_000_000, "{} ms", piece.expiry_delay_ms);
        drop((copier, parent));
        cluster.stop().await;
    });
}

#[test]
fn a_child_keeps_the_expiry_delay_of_its_parent_in_a_restart() {
    run(async {
        let mut cluster = Cluster::start(1, Options::default()).await;
        let child = child_with_ttl(&cluster, 1_000_000).await;
        let id = child.id();
        assert!(child.expiry_delay() >= Duration::from_secs(1_000));
        child.digest_of_disk().await.unwrap();
        drop(child);

        cluster.restart(1).await;
        cluster.leader(id.0).await;
        assert!(cluster.store(1).group(id).unwrap().expiry_delay() >= Duration::from_secs(1_000));
        cluster.stop().await;
    });
}

#[test]
fn a_child_without_its_first_leader_leaves_its_node_ready() {
    run(async {
        let cluster = Cluster::start(2, Options::default()).await;
        let store = cluster.store(1);
        let id = GroupId(Keyspace { number: 1, ..Keyspace::default() }.group_id(1));
        let layout_hash = format!("{LAYOUT_PREFIX}split/7/1/0");
        store.create_child(id, CreateChild { layout_hash, nodes: vec![2, 1] }).await.unwrap();
        assert!(!store.group(id).unwrap().is_ready());
        assert!(store.is_ready_among(|group| group.id() == id));
        cluster.stop().await;
    });
}
