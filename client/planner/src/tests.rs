//! Splits and headroom. The operator's tests cover single moves, with its layouts.

mod convergence;
mod members;

use crate::growth::{GrowthInput, NodeUsage, ShardUsage, Verdict};
use crate::halves::{HashBuckets, sampled_shards};
use crate::utilization::{balanced, needs_relief, with_another};
use crate::*;
use dtkv_contract::capacity;
use dtkv_contract::keyspace::SPLIT_DATA_FORMAT;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Growth, Keyspace};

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
fn cluster(nodes: u64, voters: &[u64], sizes: &[u64]) -> GrowthInput {
    let mut cluster = GrowthInput { now_ms: 1_000_000, ..GrowthInput::default() };
    cluster.placement_input =
        PlacementInput { tolerance_percent: 10, by_bytes: true, ..PlacementInput::default() };
    for id in 1..=nodes {
        let node_input = NodeInput {
            keeps_replicas: true,
            open: true,
            leads: true,
            headroom: capacity::of_empty_node(LIMIT, 0),
            ..NodeInput::default()
        };
        cluster.placement_input.nodes.insert(id, node_input);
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
        let placed = GroupInput {
            replicas: 3,
            leader: Some(1),
            bytes,
            memory: bytes,
            keyspace: Some(1),
            movable: true,
            ..GroupInput::default()
        };
        cluster.placement_input.groups.insert(id, placed);
        voters.iter().for_each(|node| cluster.placement_input.apply(id, None, Some(*node)));
        cluster.shards.insert(id, ShardUsage { bytes, ..ShardUsage::default() });
    }
    cluster
}

#[test]
fn a_large_shard_splits_onto_the_empty_nodes() {
    assert_eq!(cluster(6, &[1, 2, 3], &[100]).evaluate(&entry(1), 1), Verdict::Stay);
    let large = cluster(6, &[1, 2, 3], &[150]);
    assert!(matches!(large.evaluate(&entry(1), 1), Verdict::Split(nodes, _) if nodes == [4, 5, 6]));
    assert_eq!(large.evaluate(&Keyspace { max_shards: 0, ..entry(1) }, 1), Verdict::Stay);
    let splitting = large.evaluate(&entry(1), 1).applied_to(&entry(1)).unwrap();
    assert_eq!(large.evaluate(&splitting, 1).applied_to(&splitting), None);
}

#[test]
fn each_obstacle_to_a_split_is_named() {
    type Spoil = fn(&mut GrowthInput, &mut Keyspace);
    let cases: [(&str, Spoil); 8] = [
        ("maximum", |_, entry| entry.max_shards = 1),
        ("it is \"bob\"", |it, _| {
            it.shards.values_mut().for_each(|shard| shard.largest = Some("bob".into()))
        }),
        ("n2 lacks 96", |it, _| {
            it.placement_input.nodes.entry(2).or_default().headroom.memory_bytes = Some(MIB)
        }),
        ("disk space", |it, _| {
            it.placement_input.nodes.entry(2).or_default().headroom.disk_bytes = Some(50 * MIB)
        }),
        ("upgrade", |it, _| it.nodes.entry(2).or_default().data_format = 8),
        ("unhealthy", |it, _| it.placement_input.groups.values_mut().for_each(|group| group.movable = false)),
        ("at most 4096", |it, _| it.entries = vec![entry(64); 64]),
        ("has failed", |it, entry| {
            entry.growth =
                Some(Growth { failure: "full".into(), ended_at_ms: it.now_ms, ..Growth::default() })
        }),
    ];
    for (expected, spoil) in cases {
        let mut large = cluster(3, &[1, 2, 3], &[150]);
        let mut entry = entry(1);
        spoil(&mut large, &mut entry);
        let noted = large.evaluate(&entry, 1).applied_to(&entry).unwrap();
        assert!(noted.split().is_none() && noted.growth_note().unwrap().contains(expected), "{noted:?}");
        assert_eq!(Verdict::Stay.applied_to(&noted).unwrap().growth.unwrap().note, "");
    }
}

#[test]
fn a_split_waits_for_the_format_of_a_new_node_but_not_for_an_upgrade() {
    let verdict = |knows_splits| {
        let mut cluster = cluster(4, &[1, 2, 3], &[1]);
        cluster.nodes.insert(4, NodeUsage { data_format: 5, knows_splits, ..NodeUsage::default() });
        cluster.evaluate(&entry(1), 2)
    };
    assert!(matches!(verdict(true), Verdict::Wait(_)));
    assert!(matches!(verdict(false), Verdict::Refuse(why) if why.contains("n4")));
}

#[test]
fn load_that_is_spread_evenly_splits_no_shard_of_a_slow_node() {
    let mut cluster = cluster(6, &[1, 2, 3], &[1, 1]);
    (1..=3).for_each(|node| cluster.placement_input.apply(entry(2).group_id(1), Some(node), Some(node + 3)));
    cluster.placement_input.groups.entry(entry(2).group_id(1)).or_default().leader = Some(4);
    let slow = cluster.nodes.entry(1).or_default();
    slow.processor_percent = Some(95);
    slow.busy_ms = 600_000;
    slow.operations.extend(entry(2).group_ids().map(|id| (id, 5_000)));
    assert_eq!(cluster.evaluate(&entry(2), 1), Verdict::Stay);
}

#[test]
fn load_splits_a_shard_only_if_it_lasts_and_another_node_is_idle() {
    let splits = |nodes, busy_ms, operations| {
        let mut cluster = cluster(nodes, &[1, 2, 3], &[1]);
        let leader = cluster.nodes.entry(1).or_default();
        leader.processor_percent = Some(95);
        leader.busy_ms = busy_ms;
        leader.operations.insert(entry(1).group_id(0), operations);
        matches!(cluster.evaluate(&entry(1), 1), Verdict::Split(..))
    };
    assert!(splits(4, 600_000, 5_000));
    assert!(!splits(3, 600_000, 5_000));
    assert!(!splits(4, 590_000, 5_000));
    assert!(!splits(4, 600_000, 0));
}

#[test]
fn nodes_are_added_only_while_that_relieves_a_tight_one() {
    assert_eq!(needs_relief(&cluster(3, &[1, 2, 3], &[80; 4]).placement_input), None);
    assert_eq!(
        needs_relief(&cluster(3, &[1, 2, 3], &[640]).placement_input),
        None,
        "it is as large anywhere"
    );
    assert_eq!(
        needs_relief(&cluster(3, &[1, 2, 3], &[640, 1]).placement_input),
        None,
        "too little would move"
    );
    let mut placement_input = cluster(3, &[1, 2, 3], &[80, 160, 160, 160, 80]).placement_input;
    while let Some(tight) = needs_relief(&placement_input) {
        placement_input = balanced(with_another(placement_input, tight));
        assert_eq!(balanced(placement_input.clone()), placement_input);
    }
    assert!((4..=5).contains(&placement_input.nodes.len()));
    let quarter = capacity::of_empty_node(LIMIT, 0).memory_bytes.map(|bytes| bytes / 4);
    assert!(placement_input.nodes.values().all(|node_input| node_input.headroom.memory_bytes >= quarter));
}

/// A keyspace whose shards have these bytes in MiB, by the next three bits of their partitions' hashes.
fn sampled(buckets: &[[u64; 8]]) -> GrowthInput {
    let sizes = Vec::from_iter(buckets.iter().map(|shard| shard.iter().sum::<u64>()));
    let mut cluster = cluster(3, &[1, 2, 3], &sizes);
    for (usage, buckets) in cluster.shards.values_mut().zip(buckets) {
        usage.buckets = Some(HashBuckets(buckets.map(|size| size * MIB)));
        usage.large = vec!["acme".into(), "globex".into()];
    }
    cluster
}

#[test]
fn a_split_for_size_begins_only_if_one_of_the_next_few_divides_the_bytes() {
    let splits = |buckets: &[[u64; 8]]| {
        matches!(sampled(buckets).evaluate(&entry(buckets.len() as u32), 1), Verdict::Split(..))
    };
    assert!(splits(&[[20; 8]]));
    assert!(splits(&[[80, 0, 80, 0, 0, 0, 0, 0]]), "the second split divides them");
    assert!(splits(&[[0, 80, 0, 80, 0, 0, 0, 0]]), "the third split divides them");
    assert!(!splits(&[[80, 0, 0, 0, 80, 0, 0, 0]]), "only the fourth would");
    let empty = [0; 8];
    let even = [1; 8];
    let two = [80, 80, 0, 0, 0, 0, 0, 0];
    assert!(splits(&[empty, empty, two, empty]));
    assert!(!splits(&[empty, empty, empty, two]), "three empty shards would split first");
    assert!(splits(&[even, even, even, two]));
    assert!(!splits(&[even, even, even, [160, 0, 0, 0, 0, 0, 0, 0]]), "the large shard would stay whole");
}

#[test]
fn a_useless_split_names_the_partitions_and_is_still_made_on_request() {
    let cluster = sampled(&[[160, 0, 0, 0, 0, 0, 0, 0]]);
    let note = cluster.evaluate(&entry(1), 1).applied_to(&entry(1)).unwrap().growth_note().unwrap();
    assert!(note.contains("cannot be divided") && note.contains(r#"they are "acme", "globex""#), "{note}");
    assert!(matches!(cluster.evaluate(&entry(1), 2), Verdict::Split(..)));
}

#[test]
fn samples_are_needed_of_the_shards_that_split_next() {
    assert_eq!(
        [1, 2, 3, 7].map(|shards| sampled_shards(&entry(shards))),
        [vec![0], vec![0, 1], vec![0, 1], vec![0, 1, 3]]
    );
}

#[test]
fn a_child_needs_headroom_for_the_sampled_half_and_for_the_sessions() {
    let fits = |buckets: [u64; 8], sessions: u64| {
        let mut cluster = sampled(&[buckets]);
        cluster.placement_input.groups.values_mut().for_each(|group| group.memory += sessions * MIB);
        cluster
            .placement_input
            .nodes
            .values_mut()
            .for_each(|node_input| node_input.headroom.memory_bytes = Some(110 * MIB));
        matches!(cluster.evaluate(&entry(1), 2), Verdict::Split(..))
    };
    assert!(fits([20; 8], 0));
    assert!(!fits([20; 8], 20));
    assert!(!fits([0, 160, 0, 0, 0, 0, 0, 0], 0));
    assert!(fits([160, 0, 0, 0, 0, 0, 0, 0], 0));
}

#[test]
fn a_child_gets_the_desired_count_or_else_that_of_its_parent() {
    let voters = |cluster: &GrowthInput| match cluster.evaluate(&entry(1), 2) {
        Verdict::Split(nodes, _) => nodes.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!(voters(&cluster(5, &[1, 2, 3, 4], &[10])), 3);
    assert_eq!(voters(&cluster(2, &[1], &[10])), 2);
    let mut cluster = cluster(3, &[1], &[10]);
    assert_eq!(voters(&cluster), 3);
    cluster.placement_input.nodes.entry(3).or_default().headroom.memory_bytes = Some(0);
    assert_eq!(voters(&cluster), 1);
}
