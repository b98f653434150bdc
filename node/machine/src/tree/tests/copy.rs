//! Tests that the copy for a split, and the shedding after it, cost no more for deep keys than for flat ones.

use super::cost::deep_key;
use super::*;
use dtkv_node_base::disk_format::FORMAT_DEEP_SHEDDING;
use dtkv_node_base::work;
use proptest::prelude::*;

const SLICE_BYTES: usize = 128 << 10;

/// The first split of a shard whose keys are all in partition `a`, which moves.
struct Split {
    parent: Fixture,
    child: Tree,
    slices: usize,
    records: usize,
}

impl Split {
    fn begin(keys: impl IntoIterator<Item = String>) -> Split {
        let mut parent = Fixture::shard(0);
        let mut child = Tree::new();
        parent.put_all(keys, 1);
        let [_, half] = parent.tree.shard().unwrap().halves();
        assert!(half.has(b"a"));
        child.define(half.clone());
        parent.tree.copy_to(Some(half));
        Split { parent, child, slices: 0, records: 0 }
    }

    /// Returns whether the child has everything.
    fn send(&mut self, mut bytes: usize) -> bool {
        let records = self.parent.tree.copy_out(&mut bytes).unwrap();
        self.slices += 1;
        self.records += records.len();
        let stored = self.child.copy_in(context(self.slices as u64), &records);
        assert!(stored.is_some(), "the child lacks a directory in slice {}", self.slices);
        bytes > 0
    }

    fn finish(&mut self) {
        while !self.send(SLICE_BYTES) {}
        assert!(self.child.records().skip(1).eq(self.parent.tree.records().skip(1)), "the child differs");
    }

    /// The number of slices that the bytes of the tree fill.
    fn full_slices(&self) -> usize {
        self.parent.tree.bytes() as usize / SLICE_BYTES
    }
}

#[test]
fn each_directory_of_a_deep_key_is_sent_once() {
    let mut split = Split::begin([format!("a.{}", deep_key())]);
    let work = work::of(|| split.finish());
    assert_eq!(split.records as u64, split.parent.tree.node_count() - 1);
    assert!(split.slices <= split.full_slices() + 1, "{} slices", split.slices);
    assert!(work < 4 * split.parent.tree.bytes() as usize, "{work} for the child");
}

#[test]
fn writes_to_a_deep_key_neither_slow_the_walk_nor_outrun_the_copy() {
    let key = format!("a.{}", deep_key());
    let mut split = Split::begin([key.clone()]);
    while split.parent.tree.is_walking() {
        split.parent.put(&key, "new");
        split.send(SLICE_BYTES);
        assert!(split.slices <= split.full_slices() + 1, "the walk sends directories again");
    }
    split.parent.put(&key, "last");
    let walked = split.slices;
    split.finish();
    assert!(split.slices - walked <= split.full_slices() / 8, "{} slices for a write", split.slices - walked);
}

#[test]
fn a_directory_that_is_replaced_under_the_walk_comes_before_its_keys() {
    let mut split = Split::begin(["a.b.c.1", "a.b.c.2"].map(String::from));
    for _ in ["a", "a.b", "a.b.c", "a.b.c.1"] {
        split.send(1);
    }
    split.parent.remove_all("a.b");
    split.parent.put_all(["a.b.c.3".to_owned()], 1);
    split.send(1);
    assert!(split.child.get(b"a.b.c.3").is_ok() && split.child.get(b"a.b.c.1").is_err());
    split.finish();
}

proptest! {
    #[test]
    fn a_child_equals_its_half_whatever_changes_between_slices(
        keys in prop::collection::vec("a(\\.[xy]){2,5}", 1..12),
        changes in prop::collection::vec(("a(\\.[xy]){0,5}", any::<bool>(), prop::option::of(1..300_usize)), 0..40),
    ) {
        let mut split = Split::begin(keys);
        for (key, is_removal, slice_bytes) in changes {
            if is_removal {
                split.parent.remove_all(&key);
            } else {
                split.parent.put_all([key], 1);
            }
            if let Some(bytes) = slice_bytes {
                split.send(bytes);
            }
        }
        split.finish();
    }
}

/// The number of entries needed to shed 40 keys from a directory at this depth.
fn shedding_entries(depth: usize, format: u32) -> u64 {
    let mut parent = Fixture::shard(0);
    parent.put_all((0..40).map(|number| format!("a.{}{number}", "k.".repeat(depth))), 1);
    parent.tree.raise_level();
    let mut after = Some(Arc::<[u8]>::default());
    let mut entries = 0;
    while let Some(key) = after {
        entries += 1;
        after = parent.tree.shed(ApplyContext { format, ..context(parent.index + entries) }, &key);
    }
    assert_eq!(parent.tree.node_count(), 1);
    entries
}

#[test]
fn deep_keys_are_shed_in_as_few_entries_as_flat_ones_once_all_nodes_can() {
    assert_eq!([0, 100].map(|depth| shedding_entries(depth, FORMAT_DEEP_SHEDDING)), [10, 10]);
    assert_eq!([0, 100].map(|depth| shedding_entries(depth, FORMAT_DEEP_SHEDDING - 1)), [20, 40]);
}
