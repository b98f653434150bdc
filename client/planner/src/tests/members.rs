//! Whole plans for chosen clusters.

use super::{MIB, cluster, entry};
use crate::*;
use dtkv_contract::v1::Headroom;
use std::collections::{BTreeMap, BTreeSet};

fn members(placement_input: &PlacementInput, unhealthy: &[NodeId]) -> BTreeMap<GroupId, Members> {
    let of = |group: &GroupInput| Members {
        replicas_min: group.replicas,
        unhealthy: BTreeSet::from_iter(unhealthy.to_vec()),
        missing: BTreeSet::new(),
    };
    placement_input.groups.iter().map(|(id, group)| (*id, of(group))).collect()
}

fn plan(placement_input: &PlacementInput) -> MembersPlan {
    plan_members(placement_input, &members(placement_input, &[]), true)
}

/// Carries out a plan, and returns the replicas on each node.
fn rebalance(placement_input: &mut PlacementInput, unhealthy: &[NodeId]) -> Vec<usize> {
    let first = plan_members(placement_input, &members(placement_input, unhealthy), true);
    assert_eq!(first.unmet, BTreeMap::new());
    *placement_input = first.after;
    assert_eq!(plan(placement_input).changes, [], "a second plan");
    placement_input.nodes.keys().map(|node| Planner::new(placement_input).load(*node)).collect()
}

fn node_input(placement_input: &mut PlacementInput, node: NodeId) -> &mut NodeInput {
    placement_input.nodes.get_mut(&node).unwrap()
}

fn shard(placement_input: &mut PlacementInput, number: u32) -> &mut GroupInput {
    placement_input.groups.get_mut(&id(number)).unwrap()
}

fn id(shard: u32) -> GroupId {
    entry(64).group_id(shard)
}

fn set_memory(placement_input: &mut PlacementInput, node: NodeId, mib: u64) {
    node_input(placement_input, node).headroom.memory_bytes = Some(mib * MIB);
}

#[test]
fn one_plan_grows_groups_and_another_empties_nodes() {
    let mut placement_input = cluster(5, &[1], &[1; 10]).placement_input;
    assert_eq!(rebalance(&mut placement_input, &[]), [6; 5]);
    placement_input.nodes.range_mut(4..).for_each(|(_, node_input)| node_input.keeps_replicas = false);
    assert_eq!(rebalance(&mut placement_input, &[]), [10, 10, 10, 0, 0]);
}

#[test]
fn a_learner_is_preferred_and_an_unhealthy_voter_leaves_first() {
    let mut placement_input = cluster(4, &[1], &[100]).placement_input;
    shard(&mut placement_input, 0).replicas = 2;
    shard(&mut placement_input, 0).learners.insert(4, 100 * MIB);
    // The bytes that the learner has loaded need no further headroom.
    set_memory(&mut placement_input, 4, 1);
    assert_eq!(
        plan_members(&placement_input, &members(&placement_input, &[]), false).changes[0].0.add,
        Some(4)
    );

    let mut placement_input = cluster(3, &[1, 2, 3], &[1]).placement_input;
    shard(&mut placement_input, 0).replicas = 2;
    assert_eq!(rebalance(&mut placement_input, &[2]), [1, 0, 1]);
}

#[test]
fn no_replica_leaves_without_a_replacement() {
    let mut placement_input = cluster(3, &[1, 2, 3], &[1]).placement_input;
    node_input(&mut placement_input, 3).keeps_replicas = false;
    let plan = plan(&placement_input);
    assert_eq!(plan.changes, []);
    assert_eq!(plan.unmet, [(id(0), (Need::Leave(3), Shortfall::Nodes))].into());
}

#[test]
fn fewer_nodes_than_the_count_are_no_failure() {
    assert_eq!(rebalance(&mut cluster(2, &[1], &[1]).placement_input, &[]), [1, 1]);
}

#[test]
fn a_repair_uses_the_margin_but_not_the_reserve_and_blocks_no_other_group() {
    let mut placement_input = cluster(4, &[1, 2, 3], &[140, 1]).placement_input;
    node_input(&mut placement_input, 3).keeps_replicas = false;
    set_memory(&mut placement_input, 4, 150);
    assert_eq!(rebalance(&mut placement_input.clone(), &[3]), [2, 2, 0, 2]);

    set_memory(&mut placement_input, 4, 130);
    let plan = plan(&placement_input);
    assert_eq!(Vec::from_iter(plan.changes.iter().map(|(change, _)| change.group)), [id(1)]);
    assert_eq!(
        plan.unmet,
        [(id(0), (Need::Leave(3), Shortfall::Memory { node: 4, bytes: 11 * MIB }))].into()
    );
}

#[test]
fn every_group_gets_its_second_copy_before_any_gets_a_third() {
    let mut placement_input = cluster(3, &[1], &[100, 100]).placement_input;
    set_memory(&mut placement_input, 2, 110);
    set_memory(&mut placement_input, 3, 110);
    let after = plan(&placement_input).after;
    assert_eq!(Vec::from_iter(after.groups.values().map(|group| group.voters.len())), [2, 2]);
}

#[test]
fn an_unloaded_voter_moves_and_an_unloaded_learner_is_removed() {
    let mut placement_input = cluster(5, &[1, 2, 3], &[1]).placement_input;
    let group = shard(&mut placement_input, 0);
    group.movable = false;
    group.learners.insert(4, 0);
    group.unloaded.extend([3, 4]);
    let after = plan(&placement_input).after;
    assert_eq!(after.groups[&id(0)].voters, [1, 2, 5].into());
    assert!(after.groups[&id(0)].learners.is_empty());
}

#[test]
fn a_learner_without_a_replica_is_removed_and_a_sound_one_stays() {
    let mut placement_input = cluster(5, &[1, 2, 3], &[1]).placement_input;
    shard(&mut placement_input, 0).learners.extend([(4, 0), (5, MIB)]);
    let mut members = members(&placement_input, &[]);
    members.get_mut(&id(0)).unwrap().missing.insert(4);
    let after = plan_members(&placement_input, &members, false).after;
    assert_eq!(after.groups[&id(0)].voters, [1, 2, 3].into());
    assert_eq!(after.groups[&id(0)].learners, [(5, MIB)].into());

    shard(&mut placement_input, 0).replicas = 5;
    let planned = plan_members(&placement_input, &members, false);
    assert_eq!(planned.after.groups[&id(0)].voters, [1, 2, 3, 4, 5].into(), "its node takes a new replica");
}

#[test]
fn each_group_has_the_zone_limit_of_its_own_count() {
    let mut placement_input = cluster(6, &[1, 2, 3, 4, 5], &[1; 5]).placement_input;
    for (node_input, zone) in placement_input.nodes.values_mut().zip(["a", "b", "c", "a", "b", "c"]) {
        node_input.zone = zone.into();
    }
    placement_input.groups.values_mut().for_each(|group| group.replicas = 5);
    *shard(&mut placement_input, 0) =
        GroupInput { voters: [2, 3, 6].into(), replicas: 3, movable: true, ..GroupInput::default() };
    let majority = |placement_input: &PlacementInput| {
        avoidable_majority(&placement_input.nodes, &placement_input.groups[&id(0)].voters, 3)
            .map(str::to_owned)
    };
    assert_eq!(majority(&placement_input).as_deref(), Some("c"));
    rebalance(&mut placement_input, &[]);
    assert_eq!(majority(&placement_input), None);
}

#[test]
fn a_majority_in_one_of_two_zones_cannot_be_avoided() {
    let mut placement_input = cluster(4, &[1, 2, 3], &[1]).placement_input;
    node_input(&mut placement_input, 4).zone = "b".into();
    assert_eq!(avoidable_majority(&placement_input.nodes, &[1, 2, 3].into(), 3), None);
}

#[test]
fn a_node_whose_learner_has_failed_is_tried_again_with_more_headroom_or_later() {
    let mut placement_input = cluster(3, &[1, 2], &[100]).placement_input;
    let mut failed = FailedLearners::default();
    failed.record(id(0), 3, Headroom { memory_bytes: Some(150 * MIB), disk_bytes: None }, 600);
    let mut unmet = |failed: &FailedLearners, mib: u64| {
        set_memory(&mut placement_input, 3, mib);
        let mut placement_input = placement_input.clone();
        failed.exclude_from(&mut placement_input);
        plan(&placement_input).unmet.remove(&id(0))
    };
    assert_eq!(unmet(&failed, 155), Some((Need::MoreVoters, Shortfall::Failed { node: 3 })));
    assert_eq!(unmet(&failed, 170), None);
    failed.expire(600);
    assert_eq!(unmet(&failed, 150), None);
}

#[test]
fn small_groups_leave_a_node_that_stays_full_and_the_large_one_says_what_is_missing() {
    let mut placement_input = cluster(4, &[1, 2, 3], &[800, 0]).placement_input;
    set_memory(&mut placement_input, 1, 0);
    let full = node_input(&mut placement_input, 1);
    full.is_full = true;
    full.open = false;
    let stuck = plan(&placement_input);
    assert_eq!(stuck.after.groups[&id(1)].voters, [2, 3, 4].into());
    assert!(matches!(stuck.unmet[&id(0)], (Need::Headroom(1), Shortfall::Memory { node: 4, .. })));

    set_memory(&mut placement_input, 4, 4_000);
    assert_eq!(plan(&placement_input).unmet, BTreeMap::new());
}
