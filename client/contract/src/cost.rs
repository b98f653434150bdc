//! Upper bounds on the work and memory that operations cause beyond their own size, whatever the tree contains.
//!
//! Clients put calls into one frame, and nodes put frames into one entry, only while their costs together are bounded. So
//! no call reaches a limit because of another one.

use crate::limits::{
    ANSWER_BYTES_MAX, BATCH_BYTES_MAX, CREATED_BYTES_MAX, CREATED_NODE_BYTES, FAILED_REMOVES_MAX,
    VALUE_BYTES_MAX,
};
use crate::operation::Growth;
use crate::packed::txn::Txn;
use crate::packed::{self, Kind, Op};
use std::ops::Add;

/// Maximum size of the result of a get besides its value.
pub const GET_OVERHEAD_BYTES: usize = 66;

/// The bytes that a node of the tree counts against a quota, besides its key and value.
pub const NODE_BYTES: usize = 176;

/// The worst-case cost of a set of operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Memory of the nodes that the operations create, excluding the keys and values in the operations themselves.
    pub created_bytes: usize,
    /// Size of the results of the gets in transactions.
    pub read_bytes: usize,
    /// Recursive removes, each of which can visit a whole directory and then fail. A transaction counts once, because
    /// it ends at its first failure.
    pub removes: usize,
}

impl Cost {
    /// The cost of one operation.
    #[inline]
    pub fn of(op: &Op<'_>) -> Cost {
        match op.kind {
            Kind::Batch => Cost::of_batch(op.value),
            Kind::Txn => Txn::read(op.value).map(|txn| Cost::of_txn(&txn)).unwrap_or_default(),
            _ => Cost::of_single(op, b""),
        }
    }

    /// The cost of packed operations.
    pub fn of_all(ops: &[u8]) -> Cost {
        packed::ops(ops).flatten().fold(Cost::default(), |sum, op| sum + Cost::of(&op))
    }

    /// Whether the operations stay within all limits of an entry.
    #[inline]
    pub fn is_bounded(&self) -> bool {
        self.created_bytes <= CREATED_BYTES_MAX
            && self.read_bytes <= ANSWER_BYTES_MAX
            && self.removes <= FAILED_REMOVES_MAX
    }

    /// The cost of an operation that contains no others. Parents that it shares with the key `counted` are already
    /// counted.
    #[inline]
    fn of_single(op: &Op<'_>, counted: &[u8]) -> Cost {
        let node = if op.kind.operation().growth == Growth::None { 0 } else { CREATED_NODE_BYTES };
        let parents =
            if op.creates_parents() { parent_bytes(op.key, shared_len(op.key, counted)) } else { 0 };
        Cost { created_bytes: node + parents, read_bytes: 0, removes: usize::from(op.is_recursive_remove()) }
    }

    fn of_batch(items: &[u8]) -> Cost {
        let mut sum = Cost::default();
        let mut counted = &b""[..];
        for item in packed::ops(items).flatten() {
            sum = sum + Cost::of_single(&item, counted);
            // A batch of puts removes nothing, so it creates no parent twice.
            counted = if item.creates_parents() { item.key } else { counted };
        }
        sum
    }

    fn of_txn(txn: &Txn<'_>) -> Cost {
        let [then, otherwise] = [true, false].map(|succeeded| {
            txn.branch(succeeded).flatten().fold(Cost::default(), |sum, op| {
                let read_bytes = if op.kind == Kind::Get { VALUE_BYTES_MAX + GET_OVERHEAD_BYTES } else { 0 };
                sum + Cost { read_bytes, ..Cost::of_single(&op, b"") }
            })
        });
        Cost {
            created_bytes: then.created_bytes.max(otherwise.created_bytes),
            read_bytes: then.read_bytes.max(otherwise.read_bytes).min(BATCH_BYTES_MAX),
            removes: (then.removes + otherwise.removes).min(1),
        }
    }
}

impl Add for Cost {
    type Output = Cost;

    #[inline]
    fn add(self, other: Cost) -> Cost {
        Cost {
            created_bytes: self.created_bytes.saturating_add(other.created_bytes),
            read_bytes: self.read_bytes.saturating_add(other.read_bytes),
            removes: self.removes + other.removes,
        }
    }
}

/// Memory of those parents of a key whose own keys have at least `from` bytes. Each node stores its full key.
pub fn parent_bytes(key: &[u8], from: usize) -> usize {
    let dots = key.iter().enumerate().skip(from).filter(|(_, byte)| **byte == b'.');
    dots.map(|(len, _)| CREATED_NODE_BYTES + len).sum()
}

fn shared_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// Whether a well-formed operation can make the tree grow.
pub fn grows(op: &Op<'_>) -> bool {
    let any = |ops| packed::ops(ops).flatten().any(|op| grows(&op));
    match op.kind.operation().growth {
        Growth::None => false,
        Growth::Grows => true,
        Growth::WithNewValue => op.has_new_value,
        Growth::AsContents if op.kind == Kind::Txn => {
            Txn::read(op.value).is_ok_and(|txn| any(txn.then_ops) || any(txn.else_ops))
        }
        Growth::AsContents => any(op.value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::KEY_BYTES_MAX;

    fn pack(ops: &[Op<'_>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        ops.iter().for_each(|op| op.pack(&mut bytes));
        bytes
    }

    fn txn(then_ops: &[Op<'_>], else_ops: &[Op<'_>]) -> Cost {
        let mut value = Vec::new();
        Txn { compares: Vec::new(), then_ops: &pack(then_ops), else_ops: &pack(else_ops) }.pack(&mut value);
        Cost::of(&Op::new(Kind::Txn, b"", &value))
    }

    fn batch(items: &[Op<'_>]) -> Cost {
        Cost::of(&Op::new(Kind::Batch, b"", &pack(items)))
    }

    fn with_parents(key: &str) -> Op<'_> {
        Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") }
    }

    #[test]
    fn the_deepest_key_is_allowed_but_not_two_of_them() {
        let [one, other] = ["a", "b"].map(|top| top.to_owned() + &".k".repeat(KEY_BYTES_MAX / 2 - 1));
        let one = with_parents(&one);
        let other = with_parents(&other);
        assert!(Cost::of(&one).is_bounded());
        assert!(!Cost::of_all(&pack(&[one, other])).is_bounded());
        assert!(!batch(&[one, other]).is_bounded());
        assert!(txn(&[one], &[other]).is_bounded());
        let remove = Op { recursive: true, ..Op::new(Kind::Remove, b"a", b"") };
        assert!(!txn(&[one, remove, one], &[]).is_bounded());
    }

    #[test]
    fn neighbours_in_a_batch_pay_once_for_their_common_parents() {
        let cost = batch(&["ab.c.x", "ab.c.y", "ab.cd.x", "a.x"].map(with_parents));
        let parents = ["ab", "ab.c", "ab.cd", "a"];
        assert_eq!(cost.created_bytes, 8 * CREATED_NODE_BYTES + parents.concat().len());
    }

    #[test]
    fn a_transaction_counts_its_larger_branch_up_to_its_own_limits() {
        let get = Op::new(Kind::Get, b"k", b"");
        assert_eq!(txn(&[get], &[get, get]).read_bytes, 2 * (VALUE_BYTES_MAX + GET_OVERHEAD_BYTES));
        assert_eq!(txn(&[get; 100], &[]).read_bytes, BATCH_BYTES_MAX);
        let remove = Op { recursive: true, ..Op::new(Kind::Remove, b"k", b"") };
        assert_eq!((txn(&[remove; 100], &[remove]).removes, batch(&[remove; 100]).removes), (1, 100));
        assert_eq!(batch(&[Op::new(Kind::Put, b"k", b"").allow_empty(true); 100]).removes, 0);
    }
}
