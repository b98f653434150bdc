use crate::known::{KnownGroups, too_few_voters, too_many_voters};
use crate::{NodeReport, Reports};
use dtkv_contract::v1::{
    GroupOrigin, GroupStatus, IdentityResponse, Keyspace, KeyspaceReplicas, KnownGroup, ListKeyspacesResponse,
};
use dtkv_planner::ReplicaCount;
use std::collections::BTreeSet;

/// The voters of a shard, 0 if no node reports it; and the voters and the revision of its record, 0 voters for none.
type Shard = (u64, u32, u32);

fn entry(shards: usize) -> Keyspace {
    Keyspace { name: "a".into(), number: 1, partition_depth: 1, shards: shards as u32, ..Keyspace::default() }
}

/// Seven nodes with one keyspace. `request` has the count and the revision in the catalog.
fn reports(shards: &[Shard], request: Option<(u32, u32)>) -> Reports {
    let entry = entry(shards.len());
    let mut node = IdentityResponse { cluster_id: "c".into(), ..IdentityResponse::default() };
    let mut replicas = Vec::new();
    for (shard, &(has, voters, revision)) in (0..).zip(shards) {
        let group_id = entry.group_id(shard);
        node.known_groups.push(KnownGroup { group_id, voters, revision, destroyed: false });
        replicas.extend((1..=has).map(|node_id| GroupStatus {
            group_id,
            node_id,
            voters: (1..=has).collect(),
            of_keyspaces: true,
            shard: Some(entry.shard(shard)),
            ..GroupStatus::default()
        }));
    }
    let nodes = (1..=7).map(|id| (id, NodeReport::Answered(Box::new(node.clone())))).collect();
    let request = request.map(|(replicas, revision)| KeyspaceReplicas { number: 1, replicas, revision });
    Reports::from_replicas(nodes, replicas).with_keyspaces(ListKeyspacesResponse {
        keyspaces: vec![entry],
        replica_counts: Vec::from_iter(request),
        ..ListKeyspacesResponse::default()
    })
}

/// The count of all shards, and whether it is requested.
#[track_caller]
fn count(reports: &Reports) -> (usize, bool) {
    let known = KnownGroups::new(reports);
    let counts: Vec<ReplicaCount> = reports.groups.iter().map(|group| known.replica_count(group)).collect();
    assert!(counts.iter().all(|count| *count == counts[0]), "{counts:?}");
    (counts[0].count, counts[0].is_requested)
}

fn node(reports: &mut Reports, id: u64) -> &mut IdentityResponse {
    let Some(NodeReport::Answered(node)) = reports.nodes.get_mut(&id) else { panic!("n{id} is silent") };
    node
}

#[test]
fn the_records_of_an_earlier_release_give_one_count_that_lowers_none() {
    let cases: [(&str, &[Shard], (usize, bool)); 14] = [
        ("created with the default", &[(3, 0, 0), (3, 0, 0)], (3, false)),
        ("created on one node", &[(1, 0, 0), (1, 0, 0)], (3, false)),
        ("given extra voters by two drivers", &[(5, 0, 0), (4, 0, 0)], (3, false)),
        ("created with 1", &[(1, 1, 0), (1, 1, 0)], (1, true)),
        ("created with 5", &[(5, 5, 0), (5, 5, 0)], (5, true)),
        ("created with 1, and split", &[(1, 1, 0), (1, 0, 0), (1, 0, 0)], (1, false)),
        ("created with 1, and a child moves", &[(1, 1, 0), (2, 0, 0)], (1, false)),
        ("created with 5, and a child lacks a voter", &[(5, 5, 0), (4, 0, 0)], (5, false)),
        ("rebalanced to 1, and split", &[(1, 1, 1), (1, 0, 0)], (1, false)),
        ("split, and rebalanced to 1", &[(3, 1, 2), (3, 1, 1)], (1, true)),
        ("only shard 0 has 1", &[(1, 1, 1), (3, 0, 0), (3, 0, 0)], (3, false)),
        ("only shard 0 has 1, on two nodes", &[(1, 1, 1), (2, 0, 0)], (3, false)),
        ("created with 5, and only shard 0 has 1", &[(1, 1, 1), (5, 5, 0)], (5, false)),
        ("shard 0 has 1, and the other one is away", &[(3, 1, 1), (0, 0, 0)], (1, false)),
    ];
    for (history, shards, expected) in cases {
        let mut reports = reports(shards, None);
        assert_eq!(count(&reports), expected, "{history}");
        reports.keyspaces = None;
        assert_eq!(count(&reports), expected, "{history}, without the catalog");
    }
}

#[test]
fn the_count_in_the_catalog_holds_until_a_later_request() {
    let cases: [(&str, &[Shard], (usize, bool)); 5] = [
        ("split since", &[(5, 5, 2), (5, 0, 0)], (5, true)),
        ("the nodes have missed the request", &[(1, 1, 1), (3, 3, 0)], (5, true)),
        ("of two requests at once, the catalog has one", &[(5, 7, 2), (5, 7, 2)], (5, true)),
        ("a later request for all shards", &[(5, 1, 3), (5, 1, 1)], (1, true)),
        ("an earlier release has named shard 0", &[(1, 1, 3), (5, 0, 0)], (5, false)),
    ];
    for (history, shards, expected) in cases {
        assert_eq!(count(&reports(shards, Some((5, 2)))), expected, "{history}");
    }
}

#[test]
fn the_voters_before_a_restore_raise_only_the_default() {
    for (recorded, before, expected) in [(0, 5, (5, false)), (0, 1, (3, false)), (1, 5, (1, true))] {
        let mut reports = reports(&[(1, recorded, 0), (1, recorded, 0)], None);
        reports.groups[1].replicas[0].origin = Some(GroupOrigin { voters: before, ..GroupOrigin::default() });
        assert_eq!(count(&reports), expected);
    }
}

#[test]
fn a_keyspace_is_whole_only_with_the_shards_that_no_node_reports() {
    let known = KnownGroups::new(&reports(&[(3, 0, 0), (0, 0, 0)], None));
    assert!(known.whole_keyspaces(&BTreeSet::from([entry(2).group_id(0)])).is_empty());
    assert_eq!(known.whole_keyspaces(&entry(2).group_ids().collect()), BTreeSet::from([1]));
}

#[test]
fn voters_are_too_few_only_while_more_nodes_could_have_a_replica() {
    let detail = |voters: u64| {
        let reports = reports(&[(voters, 0, 0)], Some((9, 0)));
        too_few_voters(&KnownGroups::new(&reports), &reports.groups[0], &reports).map(|fault| fault.detail)
    };
    assert_eq!([detail(3), detail(7)], [Some("3 of 7 voters".to_owned()), None]);
}

#[test]
fn extra_voters_are_a_fault_except_in_a_move_and_under_an_operator() {
    let detail = |change: fn(&mut Reports)| {
        let mut reports = reports(&[(5, 0, 0)], None);
        change(&mut reports);
        too_many_voters(&KnownGroups::new(&reports), &reports.groups[0], &reports).map(|fault| fault.detail)
    };
    assert_eq!(detail(|_| ()).as_deref(), Some("5 of 3 voters"));
    assert!(detail(|reports| node(reports, 7).draining = true).is_some());
    assert_eq!(detail(|reports| node(reports, 5).draining = true), None);
    assert_eq!(detail(|reports| node(reports, 1).operator_epoch = 1), None);
    let joint = |reports: &mut Reports| {
        let leader = &mut reports.groups[0].replicas[0];
        leader.config_index = 9;
        leader.outgoing_voters = vec![1, 2, 3];
    };
    assert_eq!(detail(joint), None);
}
