//! Tests that a tree releases the memory of scattered removals. The model tests also compact, between their steps.

use super::*;
use std::collections::BTreeSet;
use std::sync::Arc;

#[test]
fn removing_every_other_directory_frees_its_slots_and_loses_no_later_change() {
    let mut f = Fixture::new();
    for n in 0..100 {
        f.mkdir(&format!("d{n}"));
        f.apply(&by([1; 16], with_ttl(1_000, op(Kind::Put, &format!("d{n}.session"), "v"))));
    }
    for n in 0..100 {
        f.put(&format!("d{n}.key"), "old");
    }
    f.tree.take_dirty();
    for n in (0..100).step_by(2) {
        f.apply(&by([1; 16], op(Kind::Remove, &format!("d{n}.session"), "")));
        assert_eq!(f.remove_all(&format!("d{n}")), Code::Success);
    }
    f.tree.freeze_dirty();
    let changed = BTreeSet::from_iter((1..100).step_by(2).map(|n| format!("d{n}.key")));
    for key in &changed {
        f.put(key, "new");
    }
    let digest = f.tree.digest();

    assert!(!f.tree.compact(usize::MAX, u64::MAX), "it waits for the checkpoint");
    while !f.tree.drain_frozen(3, &mut Dirty::default()) {}
    while !f.tree.compact(3, u64::MAX) {}
    assert!(f.tree.slab.holes() <= 1, "{} holes", f.tree.slab.holes());
    assert_eq!(f.tree.digest(), digest);
    let drained = f.tree.take_dirty().changed.into_iter().filter(|(_, record)| record.value.is_some());
    assert_eq!(
        BTreeSet::from_iter(drained.map(|(key, _)| String::from_utf8_lossy(&key).into_owned())),
        changed
    );
    f.clock_ms += 2_000;
    assert_eq!((f.expire().len(), f.tree.node_count()), (50, 101));
}

#[test]
fn a_tree_that_has_lost_a_third_moves_to_new_memory_once_it_fits_twice() {
    let mut f = Fixture::new();
    for n in 0..100 {
        f.put(&format!("k{n}"), "value");
    }
    let kept = Vec::from_iter((1..100).step_by(2).map(|n| {
        let node = f.tree.get(format!("k{n}").as_bytes()).unwrap();
        (node.key().clone(), node.value().unwrap().clone())
    }));
    let moved_after_removing = |f: &mut Fixture, numbers: std::ops::Range<u32>, room: u64| {
        for n in numbers.step_by(2) {
            assert_eq!(f.remove_all(&format!("k{n}")), Code::Success);
        }
        f.tree.take_dirty();
        while !f.tree.compact(7, room) {}
        let has_moved = |(key, value): &&(Arc<[u8]>, Arc<[u8]>)| {
            let node = f.tree.get(key).unwrap();
            !Arc::ptr_eq(node.key(), key) && !Arc::ptr_eq(node.value().unwrap(), value)
        };
        kept.iter().filter(has_moved).count()
    };
    assert_eq!(moved_after_removing(&mut f, 0..50, u64::MAX), 0);
    let too_little = f.tree.bytes();
    assert_eq!(moved_after_removing(&mut f, 50..100, too_little), 0);
    let enough = 2 * f.tree.bytes();
    assert_eq!(moved_after_removing(&mut f, 0..0, enough), kept.len());
    assert!(f.tree.take_dirty().is_empty());
}
