//! Conflict detection for batching: decides which calls may share a log entry, and so an index.
//!
//! Two calls conflict if one writes a key that the other writes too, or a key below it. That also covers the keys that
//! a call changes without naming them: parents, the contents of a directory, and the entries of a lock.
//! The sum of the calls' [costs](crate::cost) must be bounded as well.
//!
//! Calls with empty values share only with each other, because a cluster that cannot store those yet refuses the whole
//! frame.

use crate::cost::Cost;
use crate::packed::txn::Txn;
use crate::packed::{self, Kind, Op};
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};

/// The keys and costs of the calls in one entry, against which each further call is checked.
#[derive(Debug)]
pub struct ConflictSet {
    /// Indexed by the hash of the key. A collision is harmless: it only keeps two calls apart.
    keys: HashMap<u64, Use, BuildHasherDefault<IdentityHasher>>,
    seed: u64,
    calls: u32,
    /// Some call can write any key.
    writes_any_key: bool,
    /// The last call uses an empty value.
    has_empty_value: bool,
    cost: Cost,
}

/// How a key is used, and which call used it first.
#[derive(Clone, Copy, Debug)]
struct Use {
    call: u32,
    /// Whether the key itself is written, and not only keys below it.
    is_written: bool,
}

/// A pass-through hasher, for keys that are hashes already.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("the keys are numbers");
    }

    #[inline]
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// The table keeps capacity for this many keys between entries.
const KEYS_KEPT_MAX: usize = 1024;

impl Default for ConflictSet {
    fn default() -> ConflictSet {
        let seed = RandomState::new().hash_one(0_u8);
        ConflictSet {
            keys: HashMap::default(),
            seed,
            calls: 0,
            writes_any_key: false,
            has_empty_value: false,
            cost: Cost::default(),
        }
    }
}

impl ConflictSet {
    /// Adds the operations of one call. Returns false if the call conflicts with the earlier ones; the set then starts
    /// over with this call, for the next entry.
    #[inline]
    pub fn join<'a, I: Iterator<Item = Op<'a>>>(&mut self, ops: impl Fn() -> I) -> bool {
        let is_first = self.calls == 0;
        if self.add(ops()) || is_first {
            return true;
        }
        self.clear();
        self.add(ops());
        false
    }

    /// Begins another entry.
    pub fn clear(&mut self) {
        self.keys.clear();
        self.keys.shrink_to(KEYS_KEPT_MAX);
        self.calls = 0;
        self.writes_any_key = false;
        self.cost = Cost::default();
    }

    #[inline]
    fn add<'a>(&mut self, ops: impl Iterator<Item = Op<'a>>) -> bool {
        self.calls += 1;
        let mut is_disjoint = true;
        let had_empty_value = std::mem::take(&mut self.has_empty_value);
        for op in ops {
            self.cost = self.cost + Cost::of(&op);
            is_disjoint &= match op.kind {
                Kind::Batch => self.record_all(op.value),
                Kind::Txn => Txn::read(op.value)
                    .is_ok_and(|txn| self.record_all(txn.then_ops) & self.record_all(txn.else_ops)),
                _ => self.record(&op),
            };
        }
        is_disjoint
            && !self.writes_any_key
            && self.cost.is_bounded()
            && self.has_empty_value == had_empty_value
    }

    fn record_all(&mut self, ops: &[u8]) -> bool {
        packed::ops(ops).flatten().fold(true, |is_disjoint, op| self.record(&op) & is_disjoint)
    }

    /// Records the keys whose index an operation can change. Returns false on a conflict with an earlier call.
    #[inline]
    fn record(&mut self, op: &Op<'_>) -> bool {
        match op.kind {
            Kind::Get | Kind::UpdateTtl | Kind::UpdateLease | Kind::KeepAlive | Kind::Scope => true,
            Kind::Put | Kind::Remove | Kind::Mkdir | Kind::CompareAndSet | Kind::TryLock | Kind::Unlock => {
                self.has_empty_value |= op.uses_empty_value();
                self.record_key(op.key)
            }
            // An expired holder passes its lock to a client that the operation does not name.
            Kind::DropOwner | Kind::Expire | Kind::Batch | Kind::Txn => {
                self.writes_any_key = true;
                false
            }
        }
    }

    #[inline]
    fn record_key(&mut self, key: &[u8]) -> bool {
        let mut hash = self.seed;
        let mut is_disjoint = true;
        let mut segments = key.split(|byte| *byte == b'.').peekable();
        while let Some(segment) = segments.next() {
            hash = hash_segment(hash, segment);
            let call = self.calls;
            let is_written = segments.peek().is_none();
            let known = self.keys.entry(hash).or_insert(Use { call, is_written });
            known.is_written |= is_written;
            is_disjoint &= known.call == call || !known.is_written;
        }
        is_disjoint
    }
}

/// The hash of a key, from that of its parent and its last segment.
#[inline]
fn hash_segment(parent: u64, segment: &[u8]) -> u64 {
    let mix = |hash: u64, word: u64| {
        let product = u128::from(hash ^ word) * 0x9E37_79B9_7F4A_7C15;
        product as u64 ^ (product >> 64) as u64
    };
    let word = |bytes: &[u8]| bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
    segment.chunks(8).map(word).fold(mix(parent, segment.len() as u64), mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(kind: Kind, key: &str) -> Op<'_> {
        Op::new(kind, key.as_bytes(), b"")
    }

    /// The number of calls in each entry.
    fn entries(calls: &[&[Op<'_>]]) -> Vec<usize> {
        let mut conflicts = ConflictSet::default();
        let mut entries = vec![0];
        for call in calls {
            if !conflicts.join(|| call.iter().copied()) {
                entries.push(0);
            }
            *entries.last_mut().unwrap() += 1;
        }
        entries
    }

    #[test]
    fn calls_share_an_entry_unless_one_writes_at_or_below_a_key_of_the_other() {
        let put = |key| op(Kind::Put, key);
        for (one, other, expected) in
            [("a.x", "a.y", &[2][..]), ("a", "ab", &[2]), ("a.b", "b.a", &[2]), ("a.x", "a.x", &[1, 1])]
        {
            assert_eq!(entries(&[&[put(one)], &[put(other)]]), expected, "{one}, {other}");
        }
        let remove = op(Kind::Remove, "a");
        let below = put("a.b.c");
        assert_eq!(entries(&[&[remove], &[below], &[put("b")], &[remove], &[put("b")]]), [1, 2, 2]);
    }

    #[test]
    fn one_call_may_write_a_key_twice_and_renewals_write_none() {
        let twice = [op(Kind::Mkdir, "a"), op(Kind::Put, "a.x"), op(Kind::Put, "a.x")];
        let renewals = [op(Kind::UpdateTtl, "a"), op(Kind::KeepAlive, "")];
        assert_eq!(entries(&[&renewals, &twice, &renewals, &[op(Kind::Put, "a.y")]]), [3, 1]);
    }

    #[test]
    fn batches_and_both_branches_of_transactions_count() {
        let put = op(Kind::Put, "k");
        let mut items = Vec::new();
        let mut txn = Vec::new();
        put.pack(&mut items);
        Txn { compares: Vec::new(), then_ops: b"", else_ops: &items }.pack(&mut txn);
        let batch = Op::new(Kind::Batch, b"", &items);
        let txn = Op::new(Kind::Txn, b"", &txn);
        assert_eq!(entries(&[&[batch], &[txn], &[op(Kind::Put, "other")], &[put]]), [1, 2, 1]);
    }

    #[test]
    fn calls_that_do_not_name_their_keys_or_cost_too_much_stay_alone() {
        let a = op(Kind::Put, "a");
        let b = op(Kind::Put, "b");
        let removes = [Op { recursive: true, ..op(Kind::Remove, "c") }; 17];
        for alone in [&[op(Kind::DropOwner, "")][..], &[op(Kind::Expire, "")], &removes] {
            assert_eq!(entries(&[alone, &[a], &[b], alone, &[a]]), [1, 2, 1, 1]);
        }
    }

    #[test]
    fn calls_with_empty_values_share_only_with_each_other() {
        let empty = |key| op(Kind::Put, key).allow_empty(true);
        let mut items = Vec::new();
        empty("a").pack(&mut items);
        let batch = Op::new(Kind::Batch, b"", &items);
        let other = op(Kind::KeepAlive, "");
        assert_eq!(entries(&[&[other], &[batch], &[empty("b")], &[other], &[other]]), [1, 2, 2]);
    }

    #[test]
    fn different_keys_are_not_kept_apart() {
        let keys: Vec<String> = (0..20_000).map(|number| format!("bench.key{number}")).collect();
        let mut conflicts = ConflictSet::default();
        assert!(keys.iter().all(|key| conflicts.join(|| std::iter::once(op(Kind::Put, key)))));
    }
}
