//! Validates transactions.

use super::{check_options, check_owner, check_rules};
use crate::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX, check_key_or_root};
use crate::operation::option::{GUARD, SESSION};
use crate::packed::Op;
use crate::packed::txn::{Compare, TxnResult};

/// Checks a transaction. If a compare or an operation in either branch breaks a rule of the store, returns the refusal
/// as the transaction's result. Its `succeeded` names the branch of that operation.
///
/// # Errors
/// A message that names the rule which makes the request invalid.
pub fn check(
    compares: &[Compare<'_>],
    then_ops: &[Op<'_>],
    else_ops: &[Op<'_>],
    caller: Option<[u8; 16]>,
) -> Result<Option<TxnResult<'static>>, String> {
    check_size(compares, then_ops, else_ops)?;
    let refused = |code, succeeded, failed_op| TxnResult { code, succeeded, failed_op, results: &[] };
    if let Some(code) = compares.iter().find_map(|compare| check_key_or_root(compare.key).err()) {
        return Ok(Some(refused(code, false, None)));
    }
    let mut refusal = None;
    for (succeeded, ops) in [(true, then_ops), (false, else_ops)] {
        for (position, op) in (0..).zip(ops) {
            check_branch_op(op)?;
            let owned = Op { session: caller.map(|client| (client, 0)), ..*op };
            check_owner(&owned)?;
            if let (None, Err(code)) = (&refusal, check_rules(&owned)) {
                refusal = Some(refused(code, succeeded, Some(position)));
            }
        }
    }
    Ok(refusal)
}

/// Checks the number of compares and operations of a transaction.
///
/// # Errors
/// The limit, if there are more.
pub fn check_items(items: usize) -> Result<(), String> {
    if items > BATCH_ITEMS_MAX {
        return Err(format!(
            "the transaction has {items} compares and operations, the limit is {BATCH_ITEMS_MAX}; split it"
        ));
    }
    Ok(())
}

fn check_size(compares: &[Compare<'_>], then_ops: &[Op<'_>], else_ops: &[Op<'_>]) -> Result<(), String> {
    let ops = || then_ops.iter().chain(else_ops);
    check_items(compares.len() + ops().count())?;
    let compared: usize = compares.iter().map(|compare| compare.key.len() + compare.operand.len()).sum();
    let expected = |op: &Op<'_>| op.expect.map_or(0, <[u8]>::len);
    let bytes = compared + ops().map(|op| op.key.len() + op.value.len() + expected(op)).sum::<usize>();
    if bytes > BATCH_BYTES_MAX {
        return Err(format!(
            "the transaction has {bytes} bytes, the limit is {BATCH_BYTES_MAX} bytes; split it"
        ));
    }
    Ok(())
}

fn check_branch_op(op: &Op<'_>) -> Result<(), String> {
    if !op.kind.operation().in_txn {
        return Err(format!("a transaction cannot contain {:?}; send it separately", op.kind));
    }
    if op.options() & (SESSION | GUARD) != 0 {
        return Err("an operation in a transaction cannot have its own session or guard".to_owned());
    }
    check_options(op)
}
