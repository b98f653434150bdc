//! Shards during a split, and after a revival from before one.

use super::Cluster;
use crate::FindingKind::{self, *};
use crate::{KeyspaceView, Reports, assess};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Keyspace, ListKeyspacesResponse, Role};

enum Child {
    Lost,
    Electing,
    Opening,
}

fn carts(shards: u32) -> Keyspace {
    let state = State::Ready.into();
    Keyspace { name: "carts".into(), number: 1, partition_depth: 1, shards, state, ..Default::default() }
}

/// The catalog counts `listed` shards, and the first shard is as in a keyspace of `applied`.
fn reports(listed: u32, applied: u32, child: &Child) -> Reports {
    let entry = carts(listed);
    let mut cluster = Cluster::new();
    cluster.replicas.truncate(if matches!(child, Child::Lost) { 6 } else { 9 });
    let ids = [CATALOG_GROUP, entry.group_id(0), entry.group_id(1)];
    for (replica, id) in cluster.replicas.iter_mut().zip(ids.into_iter().flat_map(|id| [id; 3])) {
        replica.group_id = id;
        replica.of_keyspaces = true;
        replica.shard = (id == ids[1]).then(|| carts(applied).shard(0));
        if id == ids[2] && matches!(child, Child::Electing) {
            replica.role = Role::Follower.into();
            replica.leader_id = 0;
            replica.ready = false;
        }
    }
    let listed = ListKeyspacesResponse { keyspaces: vec![entry], last_number: 1, ..Default::default() };
    cluster.reports().with_keyspaces(listed)
}

fn kinds(reports: &Reports) -> Vec<FindingKind> {
    assess(reports).findings.iter().map(|finding| finding.kind).collect()
}

#[test]
fn a_child_needs_a_leader_only_once_it_has_the_keys() {
    assert_eq!(kinds(&reports(1, 1, &Child::Electing)), []);
    assert_eq!(kinds(&reports(1, 2, &Child::Electing)), [NoLeader]);
    assert_eq!(kinds(&reports(2, 2, &Child::Electing)), [NoLeader]);
}

#[test]
fn a_parent_from_before_its_split_is_not_ok() {
    let revived = reports(2, 1, &Child::Lost);
    assert_eq!(kinds(&revived), [ShardMissing, ShardBeforeSplit]);
    let health = assess(&revived);
    assert!(!health.groups[&carts(2).group_id(0)].can_commit);
    assert!(KeyspaceView::all(&revived, &health)[0].groups[0].group.warnings[0].contains("before a split"));
    assert_eq!(kinds(&reports(2, 2, &Child::Lost)), [ShardMissing]);
    assert_eq!(kinds(&reports(2, 1, &Child::Opening)), []);
}
