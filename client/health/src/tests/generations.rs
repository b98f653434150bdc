//! Several generations of one group id.

use super::Cluster;
use crate::FindingKind::*;
use crate::{GroupInfo, Severity};
use dtkv_contract::v1::{GroupOrigin, GroupStatus, Role};

/// g1 is generation 70 on n1 and n2, and n3 has this replica.
fn cluster_with(third: GroupStatus) -> Cluster {
    let mut cluster = Cluster::new();
    for node in [1, 2] {
        let replica = cluster.replica(1, node);
        replica.generation = 70;
        replica.voters = vec![1, 2];
        replica.tree_nodes = 4;
        replica.tree_bytes = 2048;
    }
    cluster.node(3).draining = true;
    *cluster.replica(1, 3) = GroupStatus { group_id: 1, node_id: 3, ..third };
    cluster
}

/// A replica whose term and configuration look newer than those of generation 70.
fn sole_voter(generation: u64) -> GroupStatus {
    let leader = GroupStatus { role: Role::Leader.into(), ready: true, term: 9, ..Default::default() };
    GroupStatus { generation, voters: vec![3], config_index: 50, tree_nodes: 2, tree_bytes: 1024, ..leader }
}

fn first_group(cluster: &Cluster) -> GroupInfo {
    cluster.reports().groups.remove(0)
}

#[test]
fn rivals_are_the_first_finding_and_no_passing_move() {
    let mut cluster = cluster_with(sole_voter(80));
    cluster.replica(2, 1).ready = false;
    let text = "There are rival generations of g1, and each may be the last copy of its data: g1 has generation 70 \
                on n1 n2 (3 keys, 2.0 KiB) and generation 80 on n3 (1 key, 1.0 KiB).";
    let health = cluster.check(true, &[(RivalGenerations, text), (NoLeader, "g2")]);
    let alarm = &health.findings[0];
    assert_eq!((alarm.severity, &alarm.nodes), (Severity::Error, &vec![1, 2, 3]));
    assert!(alarm.advice.contains("dtkv group destroy ID --generation"), "{alarm:?}");
    let group = first_group(&cluster);
    assert_eq!((group.leader, &group.voters), (Some(1), &vec![1, 2]));
    assert!(group.check_one_generation().is_err());
}

#[test]
fn a_replica_that_cannot_be_opened_may_be_a_rival() {
    let unopened = GroupStatus { generation: 80, failure: "why".into(), ..Default::default() };
    let refusal = first_group(&cluster_with(unopened)).check_one_generation().unwrap_err();
    assert!(refusal.contains("generation 80 on n3 (size unknown)"), "{refusal}");
}

#[test]
fn blank_and_replaced_replicas_are_leftovers() {
    let blank = cluster_with(GroupStatus { generation: 80, ..Default::default() });
    let mut revived = cluster_with(sole_voter(80));
    revived.replica(1, 1).origin = Some(GroupOrigin { replaced_generation: 80, ..Default::default() });
    for cluster in [blank, revived] {
        let health = cluster.check(true, &[(GenerationLeftOver, "n3 has a replica of a replaced or unused")]);
        assert!(health.groups[&1].warnings[0].contains("generation 80"));
        let group = first_group(&cluster);
        assert_eq!((group.generations().len(), group.leader, group.term), (1, Some(1), 0));
    }
}

#[test]
fn two_revivals_of_one_generation_are_rivals() {
    let origin = Some(GroupOrigin { replaced_generation: 60, ..Default::default() });
    let mut cluster = cluster_with(GroupStatus { origin: origin.clone(), ..sole_voter(80) });
    cluster.replica(1, 1).origin = origin;
    let nodes = first_group(&cluster).generations().into_iter().map(|it| (it.generation, it.nodes));
    assert_eq!(Vec::from_iter(nodes), [(70, vec![1, 2]), (80, vec![3])]);
}

#[test]
fn a_node_that_reports_no_generation_is_no_rival() {
    let mut cluster = Cluster::new();
    cluster.replica(1, 1).generation = 70;
    cluster.check(true, &[]);
}
