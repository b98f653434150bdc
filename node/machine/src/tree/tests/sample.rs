//! The sizes of partitions from a sample, against the exact ones.

use super::*;
use crate::tree::layout::walk::Walk;
use crate::tree::shard::sample::SAMPLED_NODES;
use dtkv_contract::keyspace::partition;
use proptest::prelude::*;

type Buckets = [u64; Shard::HASH_BUCKETS];

fn exact(tree: &Tree) -> Buckets {
    let shard = tree.shard().unwrap();
    let mut buckets = Buckets::default();
    for node in Walk::new(tree, ROOT, true).without_foreign() {
        buckets[shard.hash_bucket(partition::of(&node.key, 1).unwrap())] += node.heap_bytes();
    }
    buckets
}

/// Checks that each bucket is within this percentage of the shard's bytes, and that empty ones are empty.
fn sampled(tree: &Tree, error_percent: u64) -> PartitionSizes {
    let exact = exact(tree);
    let total: u64 = exact.iter().sum();
    let sizes = tree.sample().unwrap().into_sizes(total);
    for (estimate, bytes) in sizes.bytes_by_hash.into_iter().zip(exact) {
        let error_max = if bytes == 0 { 0 } else { total * error_percent / 100 };
        assert!(estimate.abs_diff(bytes) <= error_max, "{sizes:?}, not {exact:?}");
    }
    assert!(total - sizes.bytes_by_hash.iter().sum::<u64>() < Shard::HASH_BUCKETS as u64);
    sizes
}

fn small_partitions(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("p{number}"))
}

proptest! {
    #[test]
    fn a_small_shard_has_exact_sizes(
        values in prop::collection::vec(("[a-p](\\.[xy]){0,2}", 1..5_000_usize), 0..60),
        level in 0..=2_u32,
        is_shedding: bool,
    ) {
        let mut fixture = Fixture::shard(level);
        for (key, bytes) in values {
            fixture.put_all([key], bytes);
        }
        if is_shedding {
            fixture.tree.raise_level();
        }
        sampled(&fixture.tree, 0);
    }
}

#[test]
fn an_even_spread_has_no_large_partition_and_a_sample_of_bounded_size() {
    let mut fixture = Fixture::shard(0);
    fixture.put_all(small_partitions(50_000), 10);
    let sizes = sampled(&fixture.tree, 4);
    assert_eq!((&sizes.largest, sizes.large.len()), (&None, 0));
    assert_eq!(sampled(&fixture.tree, 4), sizes);
    assert!((SAMPLED_NODES / 2..=SAMPLED_NODES).contains(&fixture.tree.slab.sample(SAMPLED_NODES).count()));
}

#[test]
fn tenants_that_write_in_turn_are_all_found_and_ordered_by_size() {
    // The sample has a node of every five, which is also the period of the writes.
    let tenants = ["acme", "globex", "initech", "umbrella", "hooli"];
    let mut fixture = Fixture::shard(0);
    for number in 0..2_040 {
        for (tenant, bytes) in tenants.into_iter().zip([900, 3_000, 1, 1_800, 1]) {
            fixture.put_all([format!("{tenant}.{number}")], bytes);
        }
    }
    let sizes = sampled(&fixture.tree, 6);
    assert_eq!(sizes.large, ["globex", "umbrella", "acme"]);
    assert_eq!(sizes.largest, None);
}

#[test]
fn at_most_four_partitions_are_named() {
    let mut fixture = Fixture::shard(0);
    fixture.put_all(small_partitions(6), 1_000);
    assert_eq!(sampled(&fixture.tree, 0).large.len(), 4);
}

#[test]
fn one_huge_partition_is_found_among_many_small_ones() {
    let mut fixture = Fixture::shard(0);
    fixture.put_all(small_partitions(50_000), 10);
    fixture.put_all((0..5_000).map(|number| format!("huge.{number}")), 5_000);
    let sizes = sampled(&fixture.tree, 3);
    assert_eq!(sizes.large, ["huge"]);
    assert_eq!(sizes.largest.as_deref(), Some(&b"huge"[..]));
}

#[test]
fn one_large_value_in_the_sample_stands_only_for_itself() {
    let mut fixture = Fixture::shard(0);
    fixture.put_all(small_partitions(50_000), 10);
    let key = fixture.tree.slab.sample(SAMPLED_NODES).last().unwrap().key.to_vec();
    fixture.put_all([String::from_utf8(key).unwrap()], 512 << 10);
    assert_eq!(sampled(&fixture.tree, 4).large.len(), 0);
}

#[test]
fn a_shard_that_has_shrunk_is_sampled_by_its_present_size() {
    let mut fixture = Fixture::shard(0);
    fixture.put_all((0..50_000).map(|number| format!("gone.{number}")), 1);
    fixture.put_all(small_partitions(100), 10);
    fixture.remove_all("gone");
    fixture.tree.take_dirty();
    sampled(&fixture.tree, 0);
}

#[test]
fn a_tree_without_partitions_has_no_sample() {
    assert!(Fixture::new().tree.sample().is_none());
}
