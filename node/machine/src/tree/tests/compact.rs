//! The slab gives the slots of scattered removals back. The other tests also move nodes, whenever they drain changes.

use super::*;
use std::collections::BTreeSet;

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

    while !f.tree.drain_frozen(3, &mut Dirty::default()) {}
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
