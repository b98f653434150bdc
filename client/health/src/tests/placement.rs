//! The number of voters of groups, and their zones.

use super::Cluster;
use crate::FindingKind::*;
use crate::Severity;
use dtkv_contract::v1::{GroupStatus, KnownGroup};

/// The groups stay on n1, n2 and n3. There is a node for each zone.
fn cluster_in(zones: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    for (id, zone) in (1..).zip(zones) {
        let like_first = cluster.nodes[&1].clone();
        cluster.nodes.insert(id, like_first);
        cluster.node(id).zone = (*zone).to_owned();
    }
    cluster
}

#[test]
fn an_avoidable_majority_is_one_warning_for_its_zone() {
    let mut cluster = cluster_in(&["a", "a", "b", "c"]);
    let health = cluster.check(true, &[(ZoneMajority, "The loss of zone a would leave 100 groups without")]);
    assert_eq!(health.findings[0].severity, Severity::Warning);
    assert!(health.findings[0].advice.contains("`dtkv cluster rebalance`"));
    cluster.node(4).draining = true;
    cluster.check(true, &[]);
}

#[test]
fn zones_are_no_finding_if_no_rebalance_would_help() {
    for zones in [["", "", "", ""], ["a", "a", "b", "b"], ["a", "b", "c", "c"]] {
        cluster_in(&zones).check(true, &[]);
    }
    let mut cluster = cluster_in(&["a", "a", "b", "c"]);
    cluster.node(1).operator_epoch = 1;
    cluster.check(true, &[]);
    cluster.node(1).operator_epoch = 0;
    cluster.kill(4);
    cluster.check(true, &[(NodeDown, "n4")]);
}

#[test]
fn the_advice_for_extra_voters_depends_on_a_request() {
    let mut cluster = cluster_in(&["", "", "", ""]);
    for group in [1, 2] {
        let fourth = GroupStatus { node_id: 4, ..cluster.replica(group, 2).clone() };
        cluster.replicas.push(fourth);
        for node in 1..=4 {
            cluster.replica(group, node).voters = vec![1, 2, 3, 4];
        }
    }
    cluster.node(1).known_groups = vec![KnownGroup { group_id: 2, voters: 3, ..Default::default() }];
    let expected = [
        (TooManyVoters, "There are more copies of g1 than the default: 4 of 3 voters."),
        (TooManyVoters, "There are more copies of g2 than were requested: 4 of 3 voters."),
    ];
    let findings = cluster.check(true, &expected).findings;
    assert!(findings[0].advice.contains("`dtkv group grow ID --replicas N`"));
    assert!(findings[1].advice.starts_with("Run `dtkv cluster rebalance`"));
}

#[test]
fn missing_and_unloaded_replicas_are_left_to_the_planner() {
    let mut cluster = Cluster::new();
    cluster.replicas.retain(|status| status.group_id != 1 || status.node_id == 1);
    cluster.replica(1, 1).voters = vec![1];
    cluster.replica(2, 3).unloaded_bytes = 1 << 20;
    for finding in cluster.check(true, &[(ReplicaUnloaded, "n3"), (TooFewVoters, "There")]).findings {
        assert!(finding.advice.contains("`dtkv cluster rebalance`"), "{finding:?}");
    }
}
