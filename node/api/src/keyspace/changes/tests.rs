use super::*;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use std::collections::BTreeSet;

/// The page of a shard whose changes are all shifted by this time.
fn page_of(
    shard: &Shard,
    all: &BTreeSet<(u64, String)>,
    shift_ms: u64,
    request: &ListChangesRequest,
) -> (Vec<KeyChange>, Bytes) {
    let change = |(index, key): &(u64, String)| KeyChange {
        key: key.clone().into(),
        index: *index,
        time_ms: index / 2 + shift_ms,
        ..Default::default()
    };
    let without_time = |position: &[u8]| position.get(size_of::<u64>()..).unwrap_or_default().to_vec();
    let is_wanted = |change: &KeyChange| {
        !shard.excludes(&change.key)
            && (request.index_max == 0 || change.index <= request.index_max)
            && without_time(&change.position()) > without_time(&request.continuation)
    };
    let mut changes = Vec::from_iter(all.iter().map(change).filter(is_wanted));
    changes.sort_by_key(Paged::position);
    let has_more = changes.len() > request.limit as usize;
    changes.truncate(request.limit as usize);
    let next = changes.last().filter(|_| has_more).map(Paged::position).unwrap_or_default();
    (changes, next)
}

proptest! {
    #[test]
    fn pages_have_every_change_once_while_times_change_and_shards_split(
        all in btree_set((1..6_u64, "[a-h](\\.[ab])?"), 0..40),
        pages in vec((vec(0..3_u64, 8), any::<bool>(), 1..6_u32, 1..6_u32), 1..8),
    ) {
        let mut keyspace = Keyspace { name: "carts".into(), partition_depth: 1, shards: 2, ..Keyspace::default() };
        let mut listed = Vec::new();
        let mut continuation = Bytes::new();
        for (shifts, splits, limit, share) in pages.into_iter().cycle().take(all.len() + 1) {
            keyspace.shards = 8.min(keyspace.shards + u32::from(splits));
            let mut merge = ChangeMerge::new(&keyspace, &continuation, limit).unwrap();
            let request = ListChangesRequest { limit: share, ..Default::default() };
            for shard in 0..keyspace.shards {
                if let Some(part) = merge.request_for(shard, &request) {
                    let (changes, next) = page_of(&keyspace.shard(shard), &all, shifts[shard as usize], &part);
                    merge.add(shard, changes, next);
                }
            }
            let (changes, next) = merge.finish(0);
            prop_assert!(changes.len() <= limit as usize);
            listed.extend(changes.into_iter().map(|change| (change.index, String::from_utf8(change.key.into()).unwrap())));
            continuation = next;
            if continuation.is_empty() {
                break;
            }
        }
        listed.sort();
        prop_assert_eq!((listed, continuation), (Vec::from_iter(all), Bytes::new()));
    }
}

#[test]
fn a_continuation_from_after_a_split_asks_for_a_newer_map() {
    let before = Keyspace { name: "carts".into(), partition_depth: 1, shards: 2, ..Keyspace::default() };
    let after = before.grown_to(3);
    let mut merge = ChangeMerge::new(&after, &Bytes::new(), 1).unwrap();
    let change = KeyChange { key: "a".into(), index: 5, ..Default::default() };
    merge.add(0, vec![change.clone()], change.position());
    let (_, next) = merge.finish(0);
    assert_eq!(
        ChangeMerge::new(&before, &next, 1).err().map(|failure| failure.reason),
        Some(Reason::WrongShard)
    );
    let cut = next.slice(..next.len() - 1);
    assert_eq!(
        ChangeMerge::new(&after, &cut, 1).err().map(|failure| failure.reason),
        Some(Reason::InvalidArgument)
    );
}
