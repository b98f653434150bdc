//! Transactions: conditions, and operations for each outcome, applied together or not at all.

use crate::answer::{Expect, New, Node, OpAnswer};
use crate::error::Error;
use crate::group::Group;
pub use crate::packed::txn::Relation;
use crate::packed::txn::Target;
use crate::packed::{self, Kind, Malformed, Op, PackedResult};
use crate::temp::ttl_ms;
use crate::v1::Code;
use crate::v1::failure::Reason;
use bytes::Bytes;
use dtkv_contract::check::txn::check_items;
use std::time::Duration;

/// A condition of a transaction. A key that does not exist has the indexes 0 and no value. A missing value is not equal
/// to any value, and neither less nor greater. Values are compared as bytes, so `"10"` is less than `"9"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    key: Bytes,
    target: Target,
    relation: Relation,
    operand: Bytes,
}

impl Compare {
    fn number(key: impl AsRef<[u8]>, target: Target, relation: Relation, operand: u64) -> Compare {
        let operand = Bytes::copy_from_slice(&operand.to_le_bytes());
        Compare { key: Bytes::copy_from_slice(key.as_ref()), target, relation, operand }
    }

    /// Compares the value of a node, byte by byte.
    pub fn value(key: impl AsRef<[u8]>, relation: Relation, value: impl AsRef<[u8]>) -> Compare {
        let key = Bytes::copy_from_slice(key.as_ref());
        let operand = Bytes::copy_from_slice(value.as_ref());
        Compare { key, target: Target::Value, relation, operand }
    }

    /// Compares [`Node::update_index`].
    pub fn update_index(key: impl AsRef<[u8]>, relation: Relation, index: u64) -> Compare {
        Compare::number(key, Target::UpdateIndex, relation, index)
    }

    /// Compares [`Node::create_index`].
    pub fn create_index(key: impl AsRef<[u8]>, relation: Relation, index: u64) -> Compare {
        Compare::number(key, Target::CreateIndex, relation, index)
    }

    /// Compares the fencing token of a lock's holder; it is 0 if the lock is free.
    pub fn lock_token(key: impl AsRef<[u8]>, relation: Relation, token: u64) -> Compare {
        Compare::number(key, Target::LockToken, relation, token)
    }

    /// Requires that the key does not exist.
    pub fn absent(key: impl AsRef<[u8]>) -> Compare {
        Compare::create_index(key, Relation::Equal, 0)
    }

    /// Requires that the key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Compare {
        Compare::create_index(key, Relation::Greater, 0)
    }

    fn packed(&self) -> packed::txn::Compare<'_> {
        packed::txn::Compare {
            target: self.target,
            relation: self.relation,
            key: &self.key,
            operand: &self.operand,
        }
    }
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnOp {
    kind: Kind,
    key: Bytes,
    value: Bytes,
    ttl: Option<Duration>,
    expect_index: Option<u64>,
    expect: Option<Bytes>,
    has_new_value: bool,
    create_parents: bool,
    recursive: bool,
    unrecoverable: bool,
}

impl TxnOp {
    fn new(kind: Kind, key: impl AsRef<[u8]>, value: &[u8]) -> TxnOp {
        TxnOp {
            kind,
            key: Bytes::copy_from_slice(key.as_ref()),
            value: Bytes::copy_from_slice(value),
            ttl: None,
            expect_index: None,
            expect: None,
            has_new_value: false,
            create_parents: false,
            recursive: false,
            unrecoverable: false,
        }
    }

    /// Creates or overwrites a value; see [`Group::put`].
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> TxnOp {
        TxnOp::new(Kind::Put, key, value.as_ref())
    }

    /// Creates a directory; see [`Group::mkdir`].
    pub fn mkdir(key: impl AsRef<[u8]>) -> TxnOp {
        TxnOp::new(Kind::Mkdir, key, b"")
    }

    /// Removes a value or an empty directory; see [`Group::remove`].
    pub fn remove(key: impl AsRef<[u8]>) -> TxnOp {
        TxnOp::new(Kind::Remove, key, b"")
    }

    /// Replaces, creates or deletes a value if the key is as expected. Otherwise the whole transaction is refused with
    /// `CasMismatch`.
    pub fn compare_and_set(key: impl AsRef<[u8]>, expect: Expect<'_>, new: New<'_>) -> TxnOp {
        let value = if let New::Value(value) = new { value } else { b"" };
        let op = TxnOp::new(Kind::CompareAndSet, key, value);
        let op = TxnOp { has_new_value: matches!(new, New::Value(_)), ..op };
        match expect {
            Expect::Absent => op,
            Expect::Value(value) => TxnOp { expect: Some(Bytes::copy_from_slice(value)), ..op },
            Expect::Index(index) => TxnOp { expect_index: Some(index), ..op },
        }
    }

    /// Renews a temporary node of this client with a new TTL; see [`Group::update_ttl`].
    pub fn update_ttl(key: impl AsRef<[u8]>, ttl: Duration) -> TxnOp {
        TxnOp { ttl: Some(ttl), ..TxnOp::new(Kind::UpdateTtl, key, b"") }
    }

    /// Reads a node, including the changes of previous operations in the same transaction.
    pub fn get(key: impl AsRef<[u8]>) -> TxnOp {
        TxnOp::new(Kind::Get, key, b"")
    }

    /// For put and mkdir: creates a temporary node, which belongs to this client.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> TxnOp {
        TxnOp { ttl: Some(ttl), ..self }
    }

    /// For put and mkdir: creates missing parents as permanent directories.
    #[must_use]
    pub fn create_parents(self) -> TxnOp {
        TxnOp { create_parents: true, ..self }
    }

    /// For remove: removes a directory with everything below it.
    #[must_use]
    pub fn recursive(self) -> TxnOp {
        TxnOp { recursive: true, ..self }
    }

    /// For a recursive remove: removes even what the history cannot hold; see [`Group::remove_unrecoverable`].
    #[must_use]
    pub fn unrecoverable(self) -> TxnOp {
        TxnOp { unrecoverable: true, ..self }
    }

    /// For put and remove: requires that the node has this update index; 0 means that it must not exist.
    #[must_use]
    pub fn expect_index(self, index: u64) -> TxnOp {
        TxnOp { expect_index: Some(index), ..self }
    }

    fn pack(&self, allow_empty: bool, out: &mut Vec<u8>) -> Result<(), Error> {
        let op = Op {
            ttl_ms: self.ttl.map(ttl_ms).transpose()?,
            expect_index: self.expect_index,
            expect: self.expect.as_deref(),
            has_new_value: self.has_new_value,
            create_parents: self.create_parents,
            recursive: self.recursive,
            ..Op::new(self.kind, &self.key, &self.value)
        }
        .allow_empty(allow_empty)
        .allow_unrecoverable(self.unrecoverable);
        crate::check::check(&op)?;
        op.pack(out);
        Ok(())
    }
}

/// Result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnDone {
    /// Raft index at which it was applied.
    pub index: u64,
    /// Whether all conditions held: the store then applied the `then` operations, otherwise the `or_else` operations.
    pub succeeded: bool,
    /// Results of the applied operations, in order: a code, or the node of a get.
    pub results: Vec<OpAnswer>,
}

/// Builder of a transaction. Created by [`Group::txn`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before commit"]
pub struct Txn {
    group: Group,
    compares: Vec<Compare>,
    then_ops: Vec<TxnOp>,
    else_ops: Vec<TxnOp>,
}

impl Group {
    /// Starts to build a transaction. Without conditions, the store applies the [`Txn::then`] operations.
    pub fn txn(&self) -> Txn {
        Txn { group: self.clone(), compares: Vec::new(), then_ops: Vec::new(), else_ops: Vec::new() }
    }
}

impl Txn {
    /// Adds a condition; all must hold.
    pub fn when(mut self, compare: Compare) -> Txn {
        self.compares.push(compare);
        self
    }

    /// Adds an operation to apply if all conditions hold.
    pub fn then(mut self, op: TxnOp) -> Txn {
        self.then_ops.push(op);
        self
    }

    /// Adds an operation to apply if a condition does not hold.
    pub fn or_else(mut self, op: TxnOp) -> Txn {
        self.else_ops.push(op);
        self
    }

    /// Sends the transaction, which the store applies in one step. A condition that does not hold is a result, not an
    /// error.
    ///
    /// # Errors
    /// - `Refused` with the code of the first operation that fails. The message names the operation, and nothing has
    ///   changed.
    /// - `InvalidRequest`: the transaction is empty, exceeds 1,024 conditions and operations or 4 MiB, or has an option
    ///   on an operation that does not accept it.
    ///
    /// See also [`Group`](Group#errors).
    pub async fn commit(self) -> Result<TxnDone, Error> {
        let value = self.pack()?;
        let result = self.group.call(&Op::new(Kind::Txn, b"", &value)).await?;
        let OpAnswer::Txn(_, packed) = &result.answer else {
            return Err(Error::refused(result.code()));
        };
        let answer = read(packed, |succeeded| if succeeded { &self.then_ops } else { &self.else_ops });
        match answer.map_err(|malformed| {
            let message = format!("the node's answer cannot be read: {malformed}; please report this");
            Error::outcome_unknown(Reason::Internal, message)
        })? {
            Unpacked::Done(succeeded, results) => Ok(TxnDone { index: result.index, succeeded, results }),
            Unpacked::Refused(code, None) => Err(Error::refused(code)),
            Unpacked::Refused(code, Some((succeeded, op))) => {
                Err(Error::refused(code).context(place(succeeded, op.into())))
            }
        }
    }

    fn pack(&self) -> Result<Vec<u8>, Error> {
        let items = self.compares.len() + self.then_ops.len() + self.else_ops.len();
        if items == 0 {
            return Err(Error::invalid("the transaction is empty; add a condition or an operation"));
        }
        // Check this before packing, because the packed layout cannot represent more items.
        check_items(items).map_err(Error::invalid)?;
        let mut then_ops = Vec::new();
        let mut else_ops = Vec::new();
        let mut value = Vec::new();
        for compare in &self.compares {
            crate::limits::check_key_or_root(&compare.key).map_err(Error::refused)?;
        }
        for (succeeded, ops, packed) in
            [(true, &self.then_ops, &mut then_ops), (false, &self.else_ops, &mut else_ops)]
        {
            for (position, op) in ops.iter().enumerate() {
                op.pack(self.group.allow_empty, packed)
                    .map_err(|error| error.context(place(succeeded, position)))?;
            }
        }
        let compares = self.compares.iter().map(Compare::packed).collect();
        packed::txn::Txn { compares, then_ops: &then_ops, else_ops: &else_ops }.pack(&mut value);
        Ok(value)
    }
}

fn place(succeeded: bool, position: usize) -> String {
    let branch = if succeeded { "then" } else { "else" };
    format!("operation {position} of the {branch} branch (counted from 0)")
}

enum Unpacked {
    Done(bool, Vec<OpAnswer>),
    /// The code, and the operation that failed: its branch and position.
    Refused(Code, Option<(bool, u16)>),
}

/// Reads the packed result of a transaction.
fn read<'a>(packed: &Bytes, branch: impl FnOnce(bool) -> &'a Vec<TxnOp>) -> Result<Unpacked, Malformed> {
    let PackedResult::Txn(txn) = packed::results(packed).next(Kind::Txn)? else {
        return Err(Malformed { offset: 0, what: "the result of a transaction" });
    };
    if txn.code != Code::Success {
        return Ok(Unpacked::Refused(txn.code, txn.failed_op.map(|op| (txn.succeeded, op))));
    }
    let mut results = packed::results(txn.results);
    let read = |op: &TxnOp| {
        Ok(match results.next(op.kind)? {
            PackedResult::Node(node) => OpAnswer::Node(Node::from_packed(op.key.clone(), &node, packed)),
            PackedResult::Code(code) => OpAnswer::Code(code),
            _ => return Err(Malformed { offset: results.offset(), what: "a code or a node" }),
        })
    };
    let results = branch(txn.succeeded).iter().map(read).collect::<Result<_, _>>()?;
    Ok(Unpacked::Done(txn.succeeded, results))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packed::PackedNode;
    use crate::packed::txn::TxnResult;

    fn packed(result: TxnResult<'_>) -> Bytes {
        let mut bytes = Vec::new();
        result.pack(&mut bytes);
        bytes.into()
    }

    #[test]
    fn results_are_read_by_the_branch_that_was_applied() {
        let then_ops = vec![TxnOp::put("a", "1"), TxnOp::get("b")];
        let else_ops = vec![TxnOp::remove("a")];
        let mut results = vec![Code::SuccessOverwrite as u8];
        PackedNode { value: b"2", update_index: 7, ..PackedNode::default() }.pack(&mut results);
        let done = TxnResult { code: Code::Success, succeeded: true, failed_op: None, results: &results };
        let branch = |succeeded: bool| if succeeded { &then_ops } else { &else_ops };
        let Ok(Unpacked::Done(true, answers)) = read(&packed(done), branch) else { panic!() };
        assert_eq!(answers[0], OpAnswer::Code(Code::SuccessOverwrite));
        let OpAnswer::Node(node) = &answers[1] else { panic!() };
        assert_eq!(
            (node.key.as_ref(), node.value.as_deref(), node.update_index),
            (&b"b"[..], Some(&b"2"[..]), 7)
        );
        let short = TxnResult { results: &results[..1], ..done };
        assert!(read(&packed(short), branch).is_err());
        let failed = TxnResult { code: Code::DirExists, succeeded: false, failed_op: Some(3), results: b"" };
        let refused = read(&packed(failed), branch);
        assert!(matches!(refused, Ok(Unpacked::Refused(Code::DirExists, Some((false, 3))))));
    }
}
