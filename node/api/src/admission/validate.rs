//! Checks packed operations against the contract. Invalid ones never reach the log, except as batch items.

use crate::admission::scope;
use crate::admission::{Access, txn};
use dtkv_contract::check::{check_batch_size, check_item, check_options, check_owner, check_rules};
use dtkv_contract::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Op, pack_refusal};
use dtkv_contract::v1::Code;

/// Checks one operation. Returns its packed result if that is already known, and `None` if it proceeds.
///
/// # Errors
/// The reason why the whole request is invalid.
pub fn check_op(op: &mut Op<'_>, scope: Option<&Scope>, access: Access) -> Result<Option<Vec<u8>>, String> {
    scope::own(op, scope)?;
    let op = &*op;
    if op.kind.operation().is_read() != (access == Access::Read) {
        return Err(match access {
            Access::Write => {
                "a get in a frame of writes; set `read` and send it in a frame of gets".to_owned()
            }
            Access::Read => format!("{:?} in a frame of gets", op.kind),
        });
    }
    match op.kind {
        Kind::Scope => return Err("a scope that is not the first operation of its frame".to_owned()),
        Kind::Expire => return Err("an expiry, which only leaders propose".to_owned()),
        _ => {}
    }
    check_options(op)?;
    check_owner(op)?;
    if op.kind == Kind::Batch {
        return check_batch(op);
    }
    match check_rules(op) {
        Ok(()) if op.kind == Kind::Txn => txn::check_packed(op),
        Ok(()) => Ok(None),
        Err(code) => Ok(Some(packed_refusal(op.kind, code))),
    }
}

fn packed_refusal(kind: Kind, code: Code) -> Vec<u8> {
    let mut result = Vec::new();
    pack_refusal(kind, code, &mut result);
    result
}

/// A batch proceeds if at least one item is valid; the tree then returns the codes of all items.
fn check_batch(op: &Op<'_>) -> Result<Option<Vec<u8>>, String> {
    if op.value.len() > BATCH_BYTES_MAX + BATCH_ITEMS_MAX * packed::HEADER_BYTES {
        return Err(format!(
            "the batch has {} bytes, the limit is {BATCH_BYTES_MAX} bytes; split it",
            op.value.len()
        ));
    }
    let mut bytes = 0;
    let mut codes = Vec::new();
    let mut first = None;
    for item in packed::ops(op.value) {
        let item = item.map_err(|e| format!("in the batch, {e}"))?;
        check_item(&item, *first.get_or_insert(item.kind))?;
        bytes += item.key.len() + item.value.len();
        codes.push(check_rules(&item).err().map_or(0, |code| code as u8));
    }
    check_batch_size(codes.len(), bytes)?;
    if let Err(code) = check_rules(op) {
        return Ok(Some(batch_result(code, &[])));
    }
    let all_refused = codes.iter().all(|code| *code != Code::Success as u8);
    Ok(all_refused.then(|| batch_result(Code::Success, &codes)))
}

fn batch_result(code: Code, items: &[u8]) -> Vec<u8> {
    let mut result = Vec::with_capacity(items.len() + 3);
    packed::pack_batch_result(code, items, &mut result);
    result
}

#[cfg(test)]
mod tests;
