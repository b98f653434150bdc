//! The net effect of a transaction or a batch on the size of the tree, so that a keyspace at its quota can accept a
//! request that removes more than it writes.
//!
//! This is a dry run on an overlay of sizes. The result is an upper bound: bytes count as freed only if they are sure
//! to be.

use crate::tree::Tree;
use crate::tree::layout::node::{NODE_BYTES, TTL_BYTES};
use crate::tree::layout::walk::Walk;
use dtkv_contract::check::check_rules;
use dtkv_contract::cost::Cost;
use dtkv_contract::key::{ancestors, is_below};
use dtkv_contract::limits::CREATED_BYTES_MAX;
use dtkv_contract::operation::option::{EXPECT_INDEX, GUARD, SESSION, TTL};
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Kind, Op};
use std::collections::{BTreeMap, HashSet};

/// Bounds the time for which the tree is locked. Removing this many nodes frees more than any request can write.
const VISITS_MAX: usize = 200_000;
/// An upper bound for the encoded label of an owner.
const LABEL_BYTES_MAX: u64 = 256;

/// How many bytes an operation adds to the tree at most; 0 if it does not grow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetGrowth {
    /// The growth if the operation is applied to the current tree.
    pub expected: u64,
    /// The growth if other writes make a transaction take its other branch.
    pub otherwise: u64,
    /// Whether the operation makes the current tree smaller.
    pub shrinks: bool,
}

impl NetGrowth {
    fn new(expected: i64, otherwise: i64) -> NetGrowth {
        let added = |bytes: i64| bytes.max(0).cast_unsigned();
        NetGrowth { expected: added(expected), otherwise: added(otherwise), shrinks: expected < 0 }
    }
}

impl Tree {
    /// Estimates the growth by a transaction or a batch. Returns `None` for other operations, and for one that creates
    /// more than a request may.
    pub fn net_growth(&self, op: &Op<'_>) -> Option<NetGrowth> {
        let created_bytes = Cost::of(op).created_bytes;
        if created_bytes > CREATED_BYTES_MAX {
            return None;
        }
        let overlay = || Overlay::new(self, 4 * (op.value.len() + created_bytes) as u64);
        match op.kind {
            Kind::Batch => Some(NetGrowth::new(overlay().of_batch(op.value), 0)),
            Kind::Txn => {
                let txn = Txn::read(op.value).ok()?;
                let then = overlay().of_branch(txn.then_ops);
                let other = if txn.compares.is_empty() { 0 } else { overlay().of_branch(txn.else_ops) };
                let succeeds = txn.compares.iter().all(|compare| self.holds(compare));
                let (expected, otherwise) = if succeeds { (then, other) } else { (other, then) };
                Some(NetGrowth::new(expected, otherwise))
            }
            _ => None,
        }
    }
}

struct Overlay<'a> {
    tree: &'a Tree,
    /// The nodes that the operations leave behind, with their sizes.
    written: BTreeMap<&'a [u8], u64>,
    /// The nodes of the tree that the operations remove or overwrite.
    replaced: HashSet<&'a [u8]>,
    freed_bytes: u64,
    /// A recursive remove is followed no further once this much is freed.
    enough_bytes: u64,
    visits: usize,
}

impl<'a> Overlay<'a> {
    fn new(tree: &'a Tree, enough_bytes: u64) -> Overlay<'a> {
        Overlay {
            tree,
            written: BTreeMap::new(),
            replaced: HashSet::new(),
            freed_bytes: 0,
            enough_bytes,
            visits: 0,
        }
    }

    /// The growth by a branch of a transaction. If one operation fails, none has an effect, so each is assumed to
    /// succeed.
    fn of_branch(mut self, ops: &'a [u8]) -> i64 {
        for op in packed::ops(ops).flatten() {
            match op.kind {
                Kind::Remove => self.remove(op.key, op.recursive),
                Kind::CompareAndSet if !op.has_new_value => self.remove(op.key, false),
                Kind::Mkdir if op.ttl_ms.is_none() && self.exists(op.key) => {}
                Kind::Put | Kind::Mkdir | Kind::CompareAndSet => {
                    self.free(op.key);
                    self.write(&op, size_of_node(&op));
                }
                _ => {}
            }
        }
        self.growth()
    }

    /// The growth by a batch. Each item can fail by itself, so only a valid item on a permanent value frees anything.
    fn of_batch(mut self, items: &'a [u8]) -> i64 {
        for item in packed::ops(items).flatten() {
            let is_valid =
                item.options() & (SESSION | TTL | EXPECT_INDEX | GUARD) == 0 && check_rules(&item).is_ok();
            let is_permanent_value =
                self.tree.get(item.key).is_ok_and(|node| !node.is_dir() && node.ttl().is_none());
            if is_valid && is_permanent_value && matches!(item.kind, Kind::Put | Kind::Remove) {
                self.free(item.key);
            }
            if item.kind != Kind::Remove {
                let earlier = self.written.get(item.key).copied().unwrap_or(0);
                self.write(&item, size_of_node(&item).max(earlier));
            }
        }
        self.growth()
    }

    fn growth(&self) -> i64 {
        self.written.values().sum::<u64>().cast_signed() - self.freed_bytes.cast_signed()
    }

    fn exists(&self, key: &[u8]) -> bool {
        self.written.contains_key(key) || self.is_untouched(key)
    }

    /// Whether the tree has this node, and the operations so far keep it.
    fn is_untouched(&self, key: &[u8]) -> bool {
        !self.replaced.contains(key) && self.tree.find_own(key).is_some()
    }

    fn write(&mut self, op: &Op<'a>, bytes: u64) {
        self.written.insert(op.key, bytes);
        for dir in self.tree.key_needing_parents(op).into_iter().flat_map(ancestors) {
            if self.is_untouched(dir) {
                break;
            }
            // An earlier item of a batch may have failed to write this key, because its parents were missing.
            self.written.entry(dir).or_insert(NODE_BYTES + dir.len() as u64);
        }
    }

    fn free(&mut self, key: &'a [u8]) {
        if let Some(slot) = self.tree.find_own(key)
            && self.replaced.insert(key)
        {
            self.freed_bytes += self.tree.slab[slot].heap_bytes();
        }
    }

    fn remove(&mut self, key: &'a [u8], is_recursive: bool) {
        self.written.remove(key);
        self.free(key);
        if !is_recursive {
            return;
        }
        let first = [key, b"."].concat();
        let later = self
            .written
            .range::<[u8], _>((std::ops::Bound::Included(&first[..]), std::ops::Bound::Unbounded));
        for below in Vec::from_iter(later.map(|(other, _)| *other).take_while(|other| is_below(other, key))) {
            self.written.remove(below);
        }
        let tree = self.tree;
        for node in tree.find_own(key).into_iter().flat_map(|dir| Walk::new(tree, dir, true)) {
            if self.freed_bytes >= self.enough_bytes || self.visits == VISITS_MAX {
                break;
            }
            self.visits += 1;
            self.free(&node.key);
        }
    }
}

fn size_of_node(op: &Op<'_>) -> u64 {
    let ttl_bytes = if op.ttl_ms.is_some() { TTL_BYTES + LABEL_BYTES_MAX } else { 0 };
    NODE_BYTES + ttl_bytes + (op.key.len() + op.value.len()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::ApplyContext;
    use dtkv_contract::packed::txn::{Compare, Relation, Target};
    use proptest::prelude::*;

    const KEYS: [&str; 7] = ["a", "a.b", "a.b.c", "a.d", "a-e", "f", "f.g"];
    const VALUE: [u8; 900] = [7; 900];

    fn pack(ops: &[Op<'_>]) -> Vec<u8> {
        let mut packed = Vec::new();
        ops.iter().for_each(|op| op.pack(&mut packed));
        packed
    }

    fn apply(tree: &mut Tree, index: u64, ops: &[Op<'_>]) {
        let at = ApplyContext { index, time_ms: 1, clock_ms: 1, format: 9 };
        tree.apply(at, &pack(ops), &mut Vec::new()).unwrap();
    }

    fn any_op() -> impl Strategy<Value = Op<'static>> {
        let kinds = [Kind::Put, Kind::Put, Kind::Remove, Kind::Remove, Kind::Mkdir];
        (0..kinds.len(), 0..KEYS.len(), 0..4_usize, any::<bool>()).prop_map(move |(kind, key, size, flag)| {
            let op = Op::new(kinds[kind], KEYS[key].as_bytes(), b"");
            match op.kind {
                Kind::Put => Op { value: &VALUE[..300 * size], create_parents: flag, ..op },
                Kind::Remove => Op { recursive: flag, ..op },
                _ => Op { create_parents: flag, ..op },
            }
        })
    }

    #[test]
    fn clients_count_a_node_as_the_tree_does() {
        assert_eq!(NODE_BYTES, dtkv_contract::cost::NODE_BYTES as u64);
    }

    #[test]
    fn an_item_that_fails_creates_no_parent_for_a_later_one() {
        let failing = Op::new(Kind::Put, b"a.b", b"");
        let items = pack(&[failing, Op { create_parents: true, ..Op::new(Kind::Put, b"a.b.c", b"v") }]);
        let mut tree = Tree::new();
        let batch = Op::new(Kind::Batch, b"", &items);
        let expected = tree.net_growth(&batch).unwrap().expected;
        let before = tree.bytes();
        apply(&mut tree, 1, &[batch]);
        assert_eq!(expected, tree.bytes() - before);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3_000))]

        #[test]
        fn it_is_never_below_the_true_growth_and_exact_for_a_transaction_that_is_applied(
            earlier in prop::collection::vec(any_op(), 0..10),
            then_ops in prop::collection::vec(any_op(), 1..5),
            else_ops in prop::collection::vec(any_op(), 0..3),
            is_batch: bool,
        ) {
            let mut tree = Tree::new();
            apply(&mut tree, 1, &earlier);
            let (then_ops, else_ops, mut txn) = (pack(&then_ops), pack(&else_ops), Vec::new());
            let operand = &1_u64.to_le_bytes();
            let compares = vec![Compare { target: Target::CreateIndex, relation: Relation::Equal, key: b"a", operand }];
            Txn { compares, then_ops: &then_ops, else_ops: &else_ops }.pack(&mut txn);
            let op = if is_batch { Op::new(Kind::Batch, b"", &then_ops) } else { Op::new(Kind::Txn, b"", &txn) };
            let (NetGrowth { expected, shrinks, .. }, before) = (tree.net_growth(&op).unwrap(), tree.bytes());
            apply(&mut tree, 2, &[op]);
            let grown = tree.bytes().saturating_sub(before);
            prop_assert!(grown <= expected);
            let is_applied = tree.get(b"").unwrap().meta().update_index == 2;
            prop_assert!(is_batch || !is_applied || grown == expected);
            prop_assert!(!shrinks || !is_applied || tree.bytes() < before);
        }
    }
}
