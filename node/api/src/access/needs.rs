//! The permissions that calls and operations require.

use dtkv_contract::operation::Right;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Kind, Op};

/// A permission that a caller must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need<'a> {
    /// Any rule.
    AnyRule,
    /// Any rule for keys of the group, because even an operation without a key costs a log entry.
    Group,
    /// Any rule for writes in the group, to renew or drop the temporary nodes that the rule covers.
    AnyWrite,
    /// To read this key and all below it.
    Read(&'a [u8]),
    /// To write this key and all below it.
    Write(&'a [u8]),
    /// To act as the client with this id.
    Owner(&'a [u8]),
    /// To list what the client with this id owns.
    Owned(&'a [u8]),
    /// To operate the cluster.
    Operate,
}

/// Reports every permission that an operation needs, including those of nested operations.
#[inline]
pub fn needs(op: &Op<'_>, need: &mut impl FnMut(Need<'_>)) {
    match op.kind.operation().right {
        Right::None => need(Need::AnyWrite),
        Right::Read => need(Need::Read(op.key)),
        right @ (Right::Write | Right::Both) => {
            need(Need::Write(op.key));
            // A client that waits for a lock learns of its grant by reading.
            let waits = op.kind == Kind::TryLock && op.value.iter().any(|byte| *byte != 0);
            // An expected index of 0 means that the key must not exist.
            if right == Right::Both || op.expect_index.is_some_and(|index| index != 0) || waits {
                need(Need::Read(op.key));
            }
        }
        Right::AsContents => contents(op, need),
    }
    op.guard.iter().for_each(|(_, lock)| need(Need::Read(lock)));
    op.session.iter().for_each(|(client, _)| need(Need::Owner(client)));
}

fn contents(op: &Op<'_>, need: &mut impl FnMut(Need<'_>)) {
    let lists = match op.kind {
        Kind::Txn => {
            let Ok(txn) = Txn::read(op.value) else { return need(Need::Write(b"")) };
            txn.compares.iter().for_each(|compare| need(Need::Read(compare.key)));
            [txn.then_ops, txn.else_ops]
        }
        _ => [op.value, &[]],
    };
    for inner in lists.into_iter().flat_map(|list| packed::ops(list).map_while(Result::ok)) {
        // A transaction with an invalid guard has not been validated, so it may be nested arbitrarily deep.
        match inner.kind.operation().right {
            Right::AsContents => need(Need::Write(b"")),
            _ => needs(&inner, need),
        }
    }
    need(Need::Group);
}
