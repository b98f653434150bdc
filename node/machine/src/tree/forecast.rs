//! Cost estimates for admission control: predicts from the current tree what operations will cost, before they are
//! applied.

mod net_size;

pub use net_size::NetGrowth;

use super::Tree;
use dtkv_contract::cost::{GET_OVERHEAD_BYTES, grows, parent_bytes};
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::{BATCH_BYTES_MAX, CREATED_NODE_BYTES};
use dtkv_contract::operation::Growth;
use dtkv_contract::packed::lock::entry_key;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Kind, Op, single_ops};
use dtkv_node_base::planted::{self, Mistake};
use std::collections::HashMap;

/// A temporary node counts as a registration if its key, its value and its missing parents have at most this many bytes.
pub const REGISTRATION_BYTES_MAX: usize = 4 << 10;

/// The class of memory that writes need, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    /// The writes only remove and renew.
    Nothing,
    /// The writes keep applications alive: locks, registrations, and values that are no larger than those they replace.
    Reserve,
    /// The writes grow the data.
    Growth,
}

impl Tree {
    /// The class of memory that these operations need, unless other callers change their keys first.
    pub fn demand_of(&self, ops: &[u8]) -> Demand {
        single_ops(ops).map(|op| self.demand_of_one(&op)).max().unwrap_or(Demand::Nothing)
    }

    fn demand_of_one(&self, op: &Op<'_>) -> Demand {
        match op.kind.operation().growth {
            Growth::None => return Demand::Nothing,
            Growth::WithNewValue if !op.has_new_value => return Demand::Nothing,
            _ => {}
        }
        let is_registration = op.ttl_ms.is_some() && self.bytes_with_parents(op) <= REGISTRATION_BYTES_MAX;
        let stays_small = self.is_no_larger(op) || is_registration || op.kind == Kind::TryLock;
        if stays_small && !planted::has(Mistake::ReserveNotUsed) { Demand::Reserve } else { Demand::Growth }
    }

    /// An approximate upper bound for the bytes that these operations add. An operation that only replaces existing
    /// data counts as 0.
    pub fn bytes_added_by(&self, ops: &[u8]) -> usize {
        let adds = |op: &Op<'_>| match op.kind {
            Kind::TryLock => !self.has_lock_entry(op),
            _ => grows(op) && !self.is_no_larger(op),
        };
        single_ops(ops).filter(adds).map(|op| CREATED_NODE_BYTES + self.bytes_with_parents(&op)).sum()
    }

    /// Whether the key of an operation exists, with a value that is at least as large.
    pub fn is_no_larger(&self, op: &Op<'_>) -> bool {
        let nearest = self.nearest(op.key);
        **nearest.key() == *op.key && nearest.value().map_or(0, |value| value.len()) >= op.value.len()
    }

    fn bytes_with_parents(&self, op: &Op<'_>) -> usize {
        let missing = |path| parent_bytes(path, self.nearest(op.key).key().len() + 1);
        op.key.len() + op.value.len() + self.key_needing_parents(op).map_or(0, missing)
    }

    fn has_lock_entry(&self, op: &Op<'_>) -> bool {
        op.session.is_some_and(|(client, _)| self.find(&entry_key(op.key, &client)).is_some())
    }

    /// Whether these operations are urgent, because they may end a TTL or keep one from expiring. A small write may
    /// renew the node that it names, and is urgent once a third of the TTL has passed: owners often repeat it at half
    /// the TTL, so the next one may come too late.
    pub fn decides_ttl(&self, ops: &[u8], clock_ms: u64) -> bool {
        single_ops(ops).any(|op| self.ms_until_urgent(&op, clock_ms) == 0)
    }

    /// How long these operations can wait without a risk for a lock or a temporary node; `u64::MAX` if there is none.
    /// A get of a lock entry cannot wait, because a waiter learns of its grant that way.
    pub fn slack_ms(&self, ops: &[u8], clock_ms: u64) -> u64 {
        let of_op = |op: Op<'_>| match op.kind {
            Kind::Get if self.get(op.key).is_ok_and(|node| node.is_lock()) => 0,
            Kind::Get => u64::MAX,
            _ => self.ms_until_urgent(&op, clock_ms),
        };
        single_ops(ops).map(of_op).min().unwrap_or(u64::MAX)
    }

    fn ms_until_urgent(&self, op: &Op<'_>, clock_ms: u64) -> u64 {
        match op.kind {
            Kind::UpdateTtl | Kind::UpdateLease | Kind::KeepAlive | Kind::Expire => 0,
            // Only a holder or a waiter renews anything. For another caller, a delayed request may win the lock after
            // it has given up.
            Kind::TryLock if self.has_lock_entry(op) => 0,
            Kind::TryLock => u64::MAX,
            // Releases are urgent too, so that they are not dropped while renewals get through.
            Kind::Unlock | Kind::DropOwner => 0,
            _ if op.value.len() > REGISTRATION_BYTES_MAX => u64::MAX,
            _ => {
                let ttl = self.find(op.key).and_then(|slot| self.slab[slot].ttl.as_deref());
                ttl.map_or(u64::MAX, |ttl| ttl.remaining_ms(clock_ms).saturating_sub(ttl.ttl_ms * 2 / 3))
            }
        }
    }

    /// Size of what the gets in these transactions return, unless other callers write larger values first.
    pub fn bytes_read_by(&self, ops: &[u8]) -> usize {
        let mut written: HashMap<&[u8], usize> = HashMap::new();
        for op in single_ops(ops).filter(|op| !op.value.is_empty()) {
            let len = written.entry(op.key).or_default();
            *len = op.value.len().max(*len);
        }
        let result_bytes = |get: Op<'_>| {
            let stored = self.get(get.key).ok().and_then(|node| node.value()).map_or(0, |value| value.len());
            GET_OVERHEAD_BYTES + stored.max(written.get(get.key).copied().unwrap_or(0))
        };
        let of_branch = |branch| {
            packed::ops(branch).flatten().filter(|op| op.kind == Kind::Get).map(result_bytes).sum::<usize>()
        };
        let txns = packed::ops(ops).flatten().filter(|op| op.kind == Kind::Txn);
        let txns = txns.filter_map(|op| Txn::read(op.value).ok());
        txns.map(|txn| of_branch(txn.then_ops).max(of_branch(txn.else_ops)).min(BATCH_BYTES_MAX)).sum()
    }

    /// Memory of the nodes that these operations create, without the keys and values that they contain themselves.
    pub fn bytes_created_by(&self, ops: &[u8]) -> usize {
        let nodes = single_ops(ops).filter(|op| op.kind.operation().growth != Growth::None).count();
        nodes * CREATED_NODE_BYTES + self.bytes_of_missing_parents(ops)
    }

    /// Memory of the missing parents that these operations create.
    pub fn bytes_of_missing_parents(&self, ops: &[u8]) -> usize {
        let mut keys: Vec<&[u8]> = single_ops(ops).filter_map(|op| self.key_needing_parents(&op)).collect();
        // Keys with a common parent become neighbours.
        keys.sort_unstable();
        let missing = |(key, before): (&&[u8], &[u8])| {
            let shared = key.iter().zip(before).take_while(|(a, b)| a == b).count();
            parent_bytes(key, shared.max(self.nearest(key).key().len() + 1))
        };
        keys.iter().zip(std::iter::once(&b""[..]).chain(keys.iter().copied())).map(missing).sum()
    }

    /// The key whose missing parents an operation creates, if any. Directories above a partition are created even
    /// without `create_parents`.
    fn key_needing_parents<'k>(&self, op: &Op<'k>) -> Option<&'k [u8]> {
        if op.creates_parents() {
            return Some(op.key);
        }
        let depth = self.shard()?.partition_depth;
        partition::of(op.key, depth).filter(|_| depth > 1 && op.kind.operation().growth != Growth::None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::ApplyContext;

    fn pack(ops: &[Op<'_>]) -> Vec<u8> {
        let mut packed = Vec::new();
        ops.iter().for_each(|op| op.pack(&mut packed));
        packed
    }

    #[test]
    fn missing_directories_above_a_partition_count_without_create_parents() {
        let mut tree = Tree::new();
        tree.define(dtkv_contract::v1::Shard { partition_depth: 3, ..Default::default() });
        let ops = pack(&[Op::new(Kind::Put, b"aa.b.c", b"v"), Op::new(Kind::Remove, b"x.y.z", b"")]);
        assert_eq!(tree.bytes_created_by(&ops), 3 * CREATED_NODE_BYTES + "aa".len() + "aa.b".len());
        let at = ApplyContext { index: 1, time_ms: 1, clock_ms: 1, format: 0 };
        tree.apply(at, &ops, &mut Vec::new()).unwrap();
        assert_eq!(tree.bytes_of_missing_parents(&ops), 0);
    }

    #[test]
    fn renewals_of_every_kind_decide_whether_a_ttl_ends() {
        let put =
            |key| Op { ttl_ms: Some(1_000), session: Some(([1; 16], 0)), ..Op::new(Kind::Put, key, b"v") };
        let mut tree = Tree::new();
        let at = ApplyContext { index: 1, time_ms: 1, clock_ms: 0, format: 0 };
        let lock = Op { kind: Kind::TryLock, value: &[0; 8], ..put(b"lock") };
        tree.apply(at, &pack(&[put(b"mine"), lock]), &mut Vec::new()).unwrap();
        let again = pack(&[put(b"new"), put(b"mine")]);
        let mut txn = Vec::new();
        Txn { compares: Vec::new(), then_ops: b"", else_ops: &again }.pack(&mut txn);
        let cases = [
            (lock, [true, true]),
            (Op { session: Some(([2; 16], 0)), ..lock }, [false, false]),
            (Op { key: b"free", ..lock }, [false, false]),
            (Op::new(Kind::KeepAlive, b"", b""), [true, true]),
            (Op::new(Kind::Unlock, b"lock", b""), [true, true]),
            (Op::new(Kind::DropOwner, b"", b""), [true, true]),
            (put(b"mine"), [false, true]),
            (Op::new(Kind::Batch, b"", &again), [false, true]),
            (Op::new(Kind::Txn, b"", &txn), [false, true]),
            (put(b"new"), [false, false]),
            (Op { value: &[0; REGISTRATION_BYTES_MAX + 1], ..put(b"mine") }, [false, false]),
        ];
        for (op, expected) in cases {
            assert_eq!(
                [333, 334].map(|clock_ms| tree.decides_ttl(&pack(&[op]), clock_ms)),
                expected,
                "{op:?}"
            );
        }
        assert_eq!([put(b"mine"), put(b"new")].map(|op| tree.slack_ms(&pack(&[op]), 100)), [234, u64::MAX]);
        let keys = [entry_key(b"lock", &[1; 16]), entry_key(b"lock", &[2; 16]), b"mine".to_vec()];
        let of_gets = keys.map(|key| tree.slack_ms(&pack(&[Op::new(Kind::Get, &key, b"")]), 900));
        assert_eq!(of_gets, [0, u64::MAX, u64::MAX]);
    }

    #[test]
    fn locks_registrations_and_overwrites_need_only_the_reserve() {
        let put = |key, value| Op::new(Kind::Put, key, value);
        let temporary = |key, value| Op { ttl_ms: Some(1_000), create_parents: true, ..put(key, value) };
        let mut tree = Tree::new();
        let at = ApplyContext { index: 1, time_ms: 1, clock_ms: 1, format: 0 };
        tree.apply(at, &pack(&[put(b"flag", b"10")]), &mut Vec::new()).unwrap();
        let large = [0; REGISTRATION_BYTES_MAX];
        let deep = "d.".repeat(100) + "k";
        let batch = pack(&[put(b"flag", b"1"), put(b"new", b"")]);
        let cases = [
            (Op::new(Kind::Remove, b"flag", b""), Demand::Nothing),
            (Op::new(Kind::CompareAndSet, b"flag", b""), Demand::Nothing),
            (put(b"flag", b"01"), Demand::Reserve),
            (Op { has_new_value: true, ..Op::new(Kind::CompareAndSet, b"flag", b"1") }, Demand::Reserve),
            (Op::new(Kind::TryLock, b"leader", &[0; 8]), Demand::Reserve),
            (temporary(b"services.a", b"up"), Demand::Reserve),
            (put(b"flag", b"100"), Demand::Growth),
            (put(b"flag.below", b""), Demand::Growth),
            (Op::new(Kind::Mkdir, b"new", b""), Demand::Growth),
            (temporary(b"a", &large), Demand::Growth),
            (temporary(deep.as_bytes(), b""), Demand::Growth),
            (Op::new(Kind::Batch, b"", &batch), Demand::Growth),
        ];
        for (op, demand) in cases {
            assert_eq!(tree.demand_of(&pack(&[op])), demand, "{op:?}");
        }
        let _planted = Mistake::ReserveNotUsed.plant();
        assert_eq!(tree.demand_of(&pack(&[put(b"flag", b"01")])), Demand::Growth);
    }
}
