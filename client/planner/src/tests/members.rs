//! Whole plans for chosen clusters.

use super::{MIB, cluster, entry};
use crate::*;
use dtkv_contract::v1::Headroom;
use std::collections::{BTreeMap, BTreeSet};

fn members(picture: &Picture, unhealthy: &[NodeId]) -> BTreeMap<GroupId, Members> {
    let of = |group: &Placed| Members {
        replicas_min: group.replicas,
        unhealthy: BTreeSet::from_iter(unhealthy.to_vec()),
        missing: BTreeSet::new(),
    };
    picture.groups.iter().map(|(id, group)| (*id, of(group))).collect()
}

fn plan(picture: &Picture) -> MembersPlan {
    plan_members(picture, &members(picture, &[]), true)
}

/// Carries out a plan, and returns the replicas on each node.
fn rebalance(picture: &mut Picture, unhealthy: &[NodeId]) -> Vec<usize> {
    let first = plan_members(picture, &members(picture, unhealthy), true);
    assert_eq!(first.unmet, BTreeMap::new());
    *picture = first.after;
    assert_eq!(plan(picture).changes, [], "a second plan");
    picture.sites.keys().map(|node| Board::new(picture).load(*node)).collect()
}

fn site(picture: &mut Picture, node: NodeId) -> &mut Site {
    picture.sites.get_mut(&node).unwrap()
}

fn shard(picture: &mut Picture, number: u32) -> &mut Placed {
    picture.groups.get_mut(&id(number)).unwrap()
}

fn id(shard: u32) -> GroupId {
    entry(64).group_id(shard)
}

fn set_memory(picture: &mut Picture, node: NodeId, mib: u64) {
    site(picture, node).headroom.memory_bytes = Some(mib * MIB);
}

#[test]
fn one_plan_grows_groups_and_another_empties_nodes() {
    let mut picture = cluster(5, &[1], &[1; 10]).picture;
    assert_eq!(rebalance(&mut picture, &[]), [6; 5]);
    picture.sites.range_mut(4..).for_each(|(_, site)| site.keeps = false);
    assert_eq!(rebalance(&mut picture, &[]), [10, 10, 10, 0, 0]);
}

#[test]
fn a_learner_is_preferred_and_an_unhealthy_voter_leaves_first() {
    let mut picture = cluster(4, &[1], &[100]).picture;
    shard(&mut picture, 0).replicas = 2;
    shard(&mut picture, 0).learners.insert(4, 100 * MIB);
    // The bytes that the learner has loaded need no further headroom.
    set_memory(&mut picture, 4, 1);
    assert_eq!(plan_members(&picture, &members(&picture, &[]), false).changes[0].0.add, Some(4));

    let mut picture = cluster(3, &[1, 2, 3], &[1]).picture;
    shard(&mut picture, 0).replicas = 2;
    assert_eq!(rebalance(&mut picture, &[2]), [1, 0, 1]);
}

#[test]
fn no_replica_leaves_without_a_replacement() {
    let mut picture = cluster(3, &[1, 2, 3], &[1]).picture;
    site(&mut picture, 3).keeps = false;
    let plan = plan(&picture);
    assert_eq!(plan.changes, []);
    assert_eq!(plan.unmet, [(id(0), (Need::Leave(3), Shortfall::Nodes))].into());
}

#[test]
fn fewer_nodes_than_the_count_are_no_failure() {
    assert_eq!(rebalance(&mut cluster(2, &[1], &[1]).picture, &[]), [1, 1]);
}

#[test]
fn a_repair_uses_the_margin_but_not_the_reserve_and_blocks_no_other_group() {
    let mut picture = cluster(4, &[1, 2, 3], &[140, 1]).picture;
    site(&mut picture, 3).keeps = false;
    set_memory(&mut picture, 4, 150);
    assert_eq!(rebalance(&mut picture.clone(), &[3]), [2, 2, 0, 2]);

    set_memory(&mut picture, 4, 130);
    let plan = plan(&picture);
    assert_eq!(Vec::from_iter(plan.changes.iter().map(|(change, _)| change.group)), [id(1)]);
    assert_eq!(
        plan.unmet,
        [(id(0), (Need::Leave(3), Shortfall::Memory { node: 4, bytes: 11 * MIB }))].into()
    );
}

#[test]
fn every_group_gets_its_second_copy_before_any_gets_a_third() {
    let mut picture = cluster(3, &[1], &[100, 100]).picture;
    set_memory(&mut picture, 2, 110);
    set_memory(&mut picture, 3, 110);
    let after = plan(&picture).after;
    assert_eq!(Vec::from_iter(after.groups.values().map(|group| group.voters.len())), [2, 2]);
}

#[test]
fn an_unloaded_voter_moves_and_an_unloaded_learner_is_removed() {
    let mut picture = cluster(5, &[1, 2, 3], &[1]).picture;
    let group = shard(&mut picture, 0);
    group.movable = false;
    group.learners.insert(4, 0);
    group.unloaded.extend([3, 4]);
    let after = plan(&picture).after;
    assert_eq!(after.groups[&id(0)].voters, [1, 2, 5].into());
    assert!(after.groups[&id(0)].learners.is_empty());
}

#[test]
fn a_learner_without_a_replica_is_removed_and_a_sound_one_stays() {
    let mut picture = cluster(5, &[1, 2, 3], &[1]).picture;
    shard(&mut picture, 0).learners.extend([(4, 0), (5, MIB)]);
    let mut members = members(&picture, &[]);
    members.get_mut(&id(0)).unwrap().missing.insert(4);
    let after = plan_members(&picture, &members, false).after;
    assert_eq!(after.groups[&id(0)].voters, [1, 2, 3].into());
    assert_eq!(after.groups[&id(0)].learners, [(5, MIB)].into());

    shard(&mut picture, 0).replicas = 5;
    let planned = plan_members(&picture, &members, false);
    assert_eq!(planned.after.groups[&id(0)].voters, [1, 2, 3, 4, 5].into(), "its node takes a new replica");
}

#[test]
fn each_group_has_the_zone_limit_of_its_own_count() {
    let mut picture = cluster(6, &[1, 2, 3, 4, 5], &[1; 5]).picture;
    for (site, zone) in picture.sites.values_mut().zip(["a", "b", "c", "a", "b", "c"]) {
        site.zone = zone.into();
    }
    picture.groups.values_mut().for_each(|group| group.replicas = 5);
    *shard(&mut picture, 0) =
        Placed { voters: [2, 3, 6].into(), replicas: 3, movable: true, ..Placed::default() };
    let majority = |picture: &Picture| {
        avoidable_majority(&picture.sites, &picture.groups[&id(0)].voters, 3).map(str::to_owned)
    };
    assert_eq!(majority(&picture).as_deref(), Some("c"));
    rebalance(&mut picture, &[]);
    assert_eq!(majority(&picture), None);
}

#[test]
fn a_majority_in_one_of_two_zones_cannot_be_avoided() {
    let mut picture = cluster(4, &[1, 2, 3], &[1]).picture;
    site(&mut picture, 4).zone = "b".into();
    assert_eq!(avoidable_majority(&picture.sites, &[1, 2, 3].into(), 3), None);
}

#[test]
fn a_node_whose_learner_has_failed_is_tried_again_with_more_headroom_or_later() {
    let mut picture = cluster(3, &[1, 2], &[100]).picture;
    let mut failed = FailedLearners::default();
    failed.record(id(0), 3, Headroom { memory_bytes: Some(150 * MIB), disk_bytes: None }, 600);
    let mut unmet = |failed: &FailedLearners, mib: u64| {
        set_memory(&mut picture, 3, mib);
        let mut picture = picture.clone();
        failed.exclude_from(&mut picture);
        plan(&picture).unmet.remove(&id(0))
    };
    assert_eq!(unmet(&failed, 155), Some((Need::MoreVoters, Shortfall::Failed { node: 3 })));
    assert_eq!(unmet(&failed, 170), None);
    failed.expire(600);
    assert_eq!(unmet(&failed, 150), None);
}

#[test]
fn small_groups_leave_a_node_that_stays_full_and_the_large_one_says_what_is_missing() {
    let mut picture = cluster(4, &[1, 2, 3], &[800, 0]).picture;
    set_memory(&mut picture, 1, 0);
    let full = site(&mut picture, 1);
    full.is_full = true;
    full.open = false;
    let stuck = plan(&picture);
    assert_eq!(stuck.after.groups[&id(1)].voters, [2, 3, 4].into());
    assert!(matches!(stuck.unmet[&id(0)], (Need::Headroom(1), Shortfall::Memory { node: 4, .. })));

    set_memory(&mut picture, 4, 4_000);
    assert_eq!(plan(&picture).unmet, BTreeMap::new());
}
