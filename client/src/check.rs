//! Validates operations before they are sent. An invalid one would fail its whole frame, with the operations of other
//! callers.

use crate::error::Error;
use crate::packed::{self, Kind, Malformed, Op};
use dtkv_contract::check::{check_batch_size, check_item, check_options, check_rules, txn};

/// Validates an operation.
///
/// # Errors
/// `Refused` for keys, values and TTLs, otherwise `InvalidRequest`.
pub(crate) fn check(op: &Op<'_>) -> Result<(), Error> {
    if !op.kind.operation().is_for_clients() {
        return Err(Error::invalid(format!("clients cannot send {:?}, which is internal", op.kind)));
    }
    check_rules(op).map_err(Error::refused)?;
    check_options(op).map_err(Error::invalid)?;
    match op.kind {
        Kind::Batch => check_batch(op.value),
        Kind::Txn => check_txn(op),
        _ => Ok(()),
    }
}

fn malformed(malformed: Malformed) -> Error {
    Error::invalid(malformed.to_string())
}

fn check_batch(ops: &[u8]) -> Result<(), Error> {
    let mut items = 0;
    let mut bytes = 0;
    let mut first = None;
    for item in packed::ops(ops) {
        let item = item.map_err(malformed)?;
        check_item(&item, *first.get_or_insert(item.kind)).map_err(Error::invalid)?;
        let refused = |code| Error::refused(code).context(format!("item {items} of the batch"));
        check_rules(&item).map_err(refused)?;
        items += 1;
        bytes += item.key.len() + item.value.len();
    }
    check_batch_size(items, bytes).map_err(Error::invalid)
}

fn check_txn(op: &Op<'_>) -> Result<(), Error> {
    let read = packed::txn::Txn::read(op.value).map_err(malformed)?;
    let branch = |ops| packed::ops(ops).collect::<Result<Vec<Op<'_>>, _>>().map_err(malformed);
    let then_ops = branch(read.then_ops)?;
    let else_ops = branch(read.else_ops)?;
    // If the operation does not name its client, the frame does.
    let caller = op.session.map_or([0; 16], |(client, _)| client);
    match txn::check(&read.compares, &then_ops, &else_ops, Some(caller)).map_err(Error::invalid)? {
        None => Ok(()),
        Some(refusal) => Err(Error::refused(refusal.code)),
    }
}

#[cfg(test)]
mod tests;
