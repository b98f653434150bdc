use super::cursor::{Cursor, Position};
use super::*;
use proptest::prelude::*;

fn carts(shards: u32) -> Keyspace {
    Keyspace { name: "carts".to_owned(), number: 7, partition_depth: 2, shards, ..Keyspace::default() }
}

/// Stored keys depend on these. The hashes are those of the xxHash reference library.
#[test]
fn the_map_never_changes() {
    let shards = |count| {
        ["cart.alice.book", "cart.bob", "a.b", "session.7f3a"]
            .map(|key| carts(count).shard_of(key.as_bytes()))
    };
    assert_eq!(shards(64), [45, 34, 54, 9].map(Some));
    assert_eq!(shards(16), [13, 2, 6, 9].map(Some));
    assert_eq!(shards(6), [5, 2, 2, 1].map(Some));
    assert_eq!((carts(16).group_id(13), numbers_of(1_000_007_013)), (1_000_007_013, Some((7, 13))));
    assert_eq!(carts(16).stamp(0), 0x1edd_bf48_b96b_1f84);
    assert_eq!([1, CATALOG_GROUP, CATALOG_GROUP + 1_064, u32::MAX].map(numbers_of), [None; 4]);
}

#[test]
fn a_hash_bucket_names_the_shard_of_a_partition_after_three_more_splits() {
    for (level, number) in (0..=3).flat_map(|level| (0..100).map(move |number| (level, number))) {
        let key = format!("cart.{number}");
        let shards = 1_u32 << level;
        let own = carts(shards).shard(carts(shards).shard_of(key.as_bytes()).expect("a partition"));
        let bucket = own.hash_bucket(key.as_bytes()) as u32;
        assert_eq!(carts(8 * shards).shard_of(key.as_bytes()), Some(own.number + bucket * shards));
        assert_eq!(own.halves()[1].has(key.as_bytes()), bucket % 2 == 1);
    }
}

#[test]
fn a_partition_is_the_first_segments() {
    let of = |key: &'static str| {
        [0, 1, 2].map(|depth| partition::of(key.as_bytes(), depth).map(|part| &key[..part.len()]))
    };
    assert_eq!(of(""), [Some(""), None, None]);
    assert_eq!(of("a"), [Some(""), Some("a"), None]);
    assert_eq!(of("a.b.c"), [Some(""), Some("a"), Some("a.b")]);
}

#[test]
fn names_and_shapes_are_checked_at_their_limits() {
    for name in ["a", "0", "shop.orders-2", &"n".repeat(NAME_BYTES_MAX)] {
        assert_eq!(check_name(name), Ok(()));
    }
    for name in [
        "",
        "Carts",
        "a_b",
        "a/b",
        "a b",
        "..",
        "-a",
        "a.",
        "*",
        &"é".repeat(999),
        &"n".repeat(NAME_BYTES_MAX + 1),
    ] {
        assert!(
            check_name(name).is_err_and(|rule| rule.contains("lower-case") && rule.len() < 500),
            "{name}"
        );
    }
    assert!([(0, 1), (1, 3), (8, 64)].into_iter().all(|(depth, shards)| check_shape(depth, shards).is_ok()));
    assert!(
        [(0, 2), (1, 0), (1, 65), (1, 128), (9, 1)]
            .into_iter()
            .all(|(depth, shards)| check_shape(depth, shards).is_err())
    );
}

#[test]
fn the_longest_cursor_can_be_read() {
    let position =
        |shard| Position { shard, level: 6, generation: u64::MAX, index: u64::MAX, skip: u32::MAX };
    let cursor = Cursor { positions: (0..SHARDS_MAX).map(position).collect() };
    assert_eq!(Cursor::read(&cursor.to_bytes()[1..]), None);
    assert_eq!(Cursor::read(&cursor.to_bytes()), Some(cursor));
}

proptest! {
    #[test]
    fn exactly_one_shard_has_a_key_and_only_a_new_shard_takes_it(key in "[a-z]{3}\\.[a-z]{3}", count in 1..SHARDS_MAX) {
        let (map, key) = (carts(count), key.as_bytes());
        let owners = Vec::from_iter((0..count).filter(|shard| map.shard(*shard).has(key)));
        prop_assert_eq!(&owners, &Vec::from_iter(map.shard_of(key)));
        prop_assert!([Some(owners[0]), Some(count)].contains(&carts(count + 1).shard_of(key)));
    }
}
