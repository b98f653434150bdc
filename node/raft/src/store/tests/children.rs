//! The children of splits, without their parents.

use super::harness::{Cluster, Options, run};
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::v1::Keyspace;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{CreateChild, OpenShards, Piece};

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
