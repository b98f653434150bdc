//! Whole plans, splits and room. The operator's tests cover single moves, with its layouts.

use crate::growth::{NodeUsage, ShardUsage, Situation, Verdict};
use crate::room::{balanced, memory_for_data, needs_relief, with_another};
use crate::*;
use dtkv_contract::keyspace::SPLIT_DATA_FORMAT;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Growth, Keyspace};
use std::collections::BTreeMap;

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 1024 * MIB;

fn entry(shards: u32) -> Keyspace {
    Keyspace {
        name: "carts".into(),
        number: 1,
        partition_depth: 1,
        shards,
        max_shards: 64,
        state: State::Ready.into(),
        ..Keyspace::default()
    }
}

/// Shards of these sizes in MiB, all on the same voters.
fn cluster(nodes: u64, voters: &[u64], sizes: &[u64]) -> Situation {
    let mut cluster = Situation { now_ms: 1_000_000, ..Situation::default() };
    cluster.picture = Picture { replicas: 3, tolerance_percent: 10, by_bytes: true, ..Picture::default() };
    for id in 1..=nodes {
        let site = Site {
            keeps: true,
            open: true,
            leads: true,
            memory_room: Some(memory_for_data(LIMIT)),
            ..Site::default()
        };
        cluster.picture.sites.insert(id, site);
        cluster.nodes.insert(
            id,
            NodeUsage {
                memory_limit: LIMIT,
                data_format: SPLIT_DATA_FORMAT,
                knows_splits: true,
                processor_percent: Some(5),
                ..NodeUsage::default()
            },
        );
    }
    for (id, bytes) in entry(64).group_ids().zip(sizes.iter().map(|size| size * MIB)) {
        let placed = Placed {
            leader: Some(1),
            bytes,
            memory: bytes,
            keyspace: Some(1),
            movable: true,
            ..Placed::default()
        };
        cluster.picture.groups.insert(id, placed);
        voters.iter().for_each(|node| cluster.picture.apply(id, None, Some(*node)));
        cluster.shards.insert(id, ShardUsage { bytes, ..ShardUsage::default() });
    }
    cluster
}

/// Carries out a plan, and returns the replicas on each node.
fn rebalance(picture: &mut Picture, members: &Members) -> Vec<usize> {
    let members: BTreeMap<_, _> = picture.groups.keys().map(|id| (*id, members.clone())).collect();
    let (changes, stuck) = plan_members(picture, &members);
    assert_eq!(stuck, []);
    changes.iter().for_each(|change| picture.apply(change.group, change.remove, change.add));
    assert_eq!(plan_members(picture, &members).0, [], "a second plan");
    picture.sites.keys().map(|node| Board::new(picture).load(*node)).collect()
}

#[test]
fn one_plan_grows_groups_and_another_empties_nodes() {
    let (mut picture, three) =
        (cluster(5, &[1], &[1; 10]).picture, Members { wanted: 3, ..Members::default() });
    assert_eq!(rebalance(&mut picture, &three), [6; 5]);
    picture.sites.range_mut(4..).for_each(|(_, site)| site.keeps = false);
    assert_eq!(rebalance(&mut picture, &three), [10, 10, 10, 0, 0]);
}

#[test]
fn a_learner_is_preferred_and_an_unhealthy_voter_leaves_first() {
    let with_learner = Members { wanted: 2, learners: [4].into(), ..Members::default() };
    assert_eq!(rebalance(&mut cluster(4, &[1], &[1]).picture, &with_learner), [1, 0, 0, 1]);
    let degraded = Members { wanted: 2, unhealthy: [2].into(), ..Members::default() };
    assert_eq!(rebalance(&mut cluster(3, &[1, 2, 3], &[1]).picture, &degraded), [1, 0, 1]);
}

#[test]
fn no_replica_leaves_without_a_replacement() {
    let mut picture = cluster(3, &[1, 2, 3], &[1]).picture;
    picture.sites.entry(3).or_default().keeps = false;
    let id = entry(1).group_id(0);
    assert_eq!(
        plan_members(&picture, &[(id, Members { wanted: 3, ..Members::default() })].into()),
        (vec![], vec![id])
    );
}

#[test]
fn a_large_shard_splits_onto_the_empty_nodes() {
    assert_eq!(cluster(6, &[1, 2, 3], &[100]).judge(&entry(1), 1), Verdict::Stay);
    let large = cluster(6, &[1, 2, 3], &[130]);
    assert!(matches!(large.judge(&entry(1), 1), Verdict::Split(nodes, _) if nodes == [4, 5, 6]));
    assert_eq!(large.judge(&Keyspace { max_shards: 0, ..entry(1) }, 1), Verdict::Stay);
    let splitting = large.judge(&entry(1), 1).applied_to(&entry(1)).unwrap();
    assert_eq!(large.judge(&splitting, 1).applied_to(&splitting), None);
}

#[test]
fn each_obstacle_to_a_split_is_named() {
    type Spoil = fn(&mut Situation, &mut Keyspace);
    let cases: [(&str, Spoil); 8] = [
        ("maximum", |_, entry| entry.max_shards = 1),
        ("it is \"bob\"", |it, _| {
            it.shards.values_mut().for_each(|shard| shard.largest = Some("bob".into()))
        }),
        ("free memory", |it, _| it.picture.sites.entry(2).or_default().memory_room = Some(MIB)),
        ("disk space", |it, _| it.picture.sites.entry(2).or_default().capacity = 200 * MIB),
        ("upgrade", |it, _| it.nodes.entry(2).or_default().data_format = 8),
        ("unhealthy", |it, _| it.picture.groups.values_mut().for_each(|group| group.movable = false)),
        ("at most 4096", |it, _| it.entries = vec![entry(64); 64]),
        ("has failed", |it, entry| {
            entry.growth =
                Some(Growth { failure: "full".into(), ended_at_ms: it.now_ms, ..Growth::default() })
        }),
    ];
    for (expected, spoil) in cases {
        let (mut large, mut entry) = (cluster(3, &[1, 2, 3], &[130]), entry(1));
        spoil(&mut large, &mut entry);
        let noted = large.judge(&entry, 1).applied_to(&entry).unwrap();
        assert!(noted.split().is_none() && noted.growth_note().unwrap().contains(expected), "{noted:?}");
        assert_eq!(Verdict::Stay.applied_to(&noted).unwrap().growth.unwrap().note, "");
    }
}

#[test]
fn a_split_waits_for_the_format_of_a_new_node_but_not_for_an_upgrade() {
    let verdict = |knows_splits| {
        let mut cluster = cluster(4, &[1, 2, 3], &[1]);
        cluster.nodes.insert(4, NodeUsage { data_format: 5, knows_splits, ..NodeUsage::default() });
        cluster.judge(&entry(1), 2)
    };
    assert!(matches!(verdict(true), Verdict::Wait(_)));
    assert!(matches!(verdict(false), Verdict::Refuse(why) if why.contains("n4")));
}

#[test]
fn load_that_is_spread_evenly_splits_no_shard_of_a_slow_node() {
    let mut cluster = cluster(6, &[1, 2, 3], &[1, 1]);
    (1..=3).for_each(|node| cluster.picture.apply(entry(2).group_id(1), Some(node), Some(node + 3)));
    cluster.picture.groups.entry(entry(2).group_id(1)).or_default().leader = Some(4);
    let slow = cluster.nodes.entry(1).or_default();
    (slow.processor_percent, slow.busy_ms) = (Some(95), 600_000);
    slow.operations.extend(entry(2).group_ids().map(|id| (id, 5_000)));
    assert_eq!(cluster.judge(&entry(2), 1), Verdict::Stay);
}

#[test]
fn load_splits_a_shard_only_if_it_lasts_and_another_node_is_idle() {
    let splits = |nodes, busy_ms, operations| {
        let mut cluster = cluster(nodes, &[1, 2, 3], &[1]);
        let leader = cluster.nodes.entry(1).or_default();
        (leader.processor_percent, leader.busy_ms) = (Some(95), busy_ms);
        leader.operations.insert(entry(1).group_id(0), operations);
        matches!(cluster.judge(&entry(1), 1), Verdict::Split(..))
    };
    assert!(splits(4, 600_000, 5_000));
    assert!(!splits(3, 600_000, 5_000));
    assert!(!splits(4, 590_000, 5_000));
    assert!(!splits(4, 600_000, 0));
}

#[test]
fn nodes_are_added_only_while_that_relieves_a_tight_one() {
    assert_eq!(needs_relief(&cluster(3, &[1, 2, 3], &[80; 4]).picture), None);
    assert_eq!(needs_relief(&cluster(3, &[1, 2, 3], &[450]).picture), None, "it is as large anywhere");
    let mut picture = cluster(3, &[1, 2, 3], &[60, 120, 120, 120, 60]).picture;
    while let Some(tight) = needs_relief(&picture) {
        picture = balanced(with_another(picture, tight));
        assert_eq!(balanced(picture.clone()), picture);
    }
    assert!((4..=5).contains(&picture.sites.len()));
    assert!(picture.sites.values().all(|site| site.memory_room >= Some(memory_for_data(LIMIT) / 4)));
}
