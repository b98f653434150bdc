//! Admission control: refuses a request before it costs a log entry, if its operations are invalid or it exceeds the
//! node's byte budget or the share of its connection.

pub(crate) mod account;
pub(crate) mod annotate;
pub(crate) mod arriving;
mod budget;
pub(crate) mod cost;
pub mod scope;
pub(crate) mod slot;
pub mod txn;
pub(crate) mod unsent;
pub mod validate;

pub use budget::{Budget, BudgetPermit, NO_GROUP};

use crate::admission::validate::check_op;
use bytes::Bytes;
use dtkv_contract::limits::FRAME_OPS_MAX;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Malformed, Op};
use dtkv_contract::v1::Code;
use dtkv_node_base::failure::Failure;

/// The result of [`check`].
#[derive(Debug, PartialEq)]
pub enum Checked {
    /// All operations proceed unchanged.
    All,
    /// Some operations already have their results.
    Partly(Partly),
}

/// Operations of which only some proceed; the others already have their results.
#[derive(Debug, PartialEq)]
pub struct Partly {
    /// The operations that proceed, packed, after their scope if they have one; empty if none proceeds.
    pub ops: Bytes,
    /// The number of operations that proceed.
    pub count: u32,
    verdicts: Vec<Disposition>,
}

#[derive(Debug, PartialEq)]
enum Disposition {
    Accepted(Kind),
    /// The packed result.
    Answered(Vec<u8>),
    /// The caller has no right to the operation. The flag says whether a placeholder proceeds instead.
    Forbidden(Kind, bool),
}

impl Partly {
    /// The number of operations that do not proceed.
    pub fn answered(&self) -> usize {
        self.verdicts.len() - self.count as usize
    }

    /// Merges the results of the operations that proceeded with the others, in the order of the request.
    ///
    /// # Errors
    /// If a result is missing or malformed.
    pub fn splice(&self, results: &[u8]) -> Result<Bytes, Malformed> {
        let mut reader = packed::results(results);
        let mut all = Vec::with_capacity(results.len() + self.verdicts.len());
        for verdict in &self.verdicts {
            match verdict {
                Disposition::Answered(result) => all.extend_from_slice(result),
                Disposition::Forbidden(kind, has_placeholder) => {
                    if *has_placeholder && self.count > 0 {
                        reader.next(*kind)?;
                    }
                    packed::pack_refusal(*kind, Code::Forbidden, &mut all);
                }
                Disposition::Accepted(kind) => {
                    let from = reader.offset();
                    reader.next(*kind)?;
                    all.extend_from_slice(&results[from..reader.offset()]);
                }
            }
        }
        Ok(all.into())
    }
}

/// Whether a frame contains writes or reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// All operations except gets.
    Write,
    /// Gets only.
    Read,
}

impl Access {
    /// Converts the field `Frame.read`.
    pub fn of(read: bool) -> Access {
        if read { Access::Read } else { Access::Write }
    }
}

/// Checks the number of operations that a frame declares.
///
/// # Errors
/// If the number is 0 or above the limit.
pub fn check_count(count: u32) -> Result<(), Failure> {
    if count == 0 || count as usize > FRAME_OPS_MAX {
        return Err(Failure::invalid(format!(
            "a frame holds 1 to {FRAME_OPS_MAX} operations, this one says {count}"
        )));
    }
    Ok(())
}

/// Checks packed operations: layout, scope, count, kinds, keys, values and sizes.
///
/// # Errors
/// If the request as a whole is invalid. A single operation that breaks a rule of the store is not an
/// error: it gets its result here, and the others proceed.
pub fn check(ops: &[u8], count: u32, access: Access) -> Result<Checked, Failure> {
    let (scope, covered) = scope::take(ops, count)?;
    let mut found = 0;
    let mut all_proceed = true;
    for op in packed::ops(covered) {
        found += 1;
        let mut op = op.map_err(|e| Failure::invalid(format!("operation {found} of {count}: {e}")))?;
        let verdict = check_op(&mut op, scope.as_ref(), access);
        let verdict =
            verdict.map_err(|what| Failure::invalid(format!("operation {found} of {count}: {what}")))?;
        all_proceed &= verdict.is_none();
    }
    if found != count {
        return Err(Failure::invalid(format!("the frame says {count} operations and holds {found}")));
    }
    if all_proceed { Ok(Checked::All) } else { Ok(Checked::Partly(split(covered, scope, access, &[]))) }
}

/// Separates well-formed operations that proceed from those that get their results here. The same frame is
/// always split in the same way, so its scope covers the same operations each time.
///
/// Rights may change between two attempts, so in a scope a placeholder stands in for each operation at a `forbidden`
/// position. The results in the group's deduplication cache then fit a retry as well.
pub fn split(ops: &[u8], scope: Option<Scope>, access: Access, forbidden: &[usize]) -> Partly {
    let mut proceeding = Vec::with_capacity(ops.len() + Scope::PACKED_BYTES);
    if let Some(scope) = scope {
        scope.pack(&mut proceeding);
    }
    let mut verdicts = Vec::new();
    let mut count: u16 = 0;
    let mut reader = packed::ops(ops);
    loop {
        let from = reader.offset();
        let Some(Ok(mut op)) = reader.next() else { break };
        match check_op(&mut op, scope.as_ref(), access) {
            Ok(Some(result)) => verdicts.push(Disposition::Answered(result)),
            _ if forbidden.contains(&verdicts.len()) => {
                verdicts.push(Disposition::Forbidden(op.kind, scope.is_some()));
                if scope.is_some() {
                    placeholder(op.kind).pack(&mut proceeding);
                    count += 1;
                }
            }
            _ => {
                proceeding.extend_from_slice(&ops[from..reader.offset()]);
                verdicts.push(Disposition::Accepted(op.kind));
                count += 1;
            }
        }
    }
    if !verdicts.iter().any(|verdict| matches!(verdict, Disposition::Accepted(_))) {
        count = 0;
    }
    match scope {
        _ if count == 0 => proceeding.clear(),
        Some(scope) => {
            let mut head = Vec::with_capacity(Scope::PACKED_BYTES);
            Scope { operations: count, ..scope }.pack(&mut head);
            proceeding.splice(..head.len(), head);
        }
        None => {}
    }
    Partly { ops: proceeding.into(), count: count.into(), verdicts }
}

/// A no-op: an operation without a key that the tree refuses, because its guard matches no lock.
fn placeholder(kind: Kind) -> Op<'static> {
    Op { guard: Some((0, b"")), ..Op::new(kind, b"", b"") }
}

/// The codes in the results of well-formed operations.
pub fn codes(ops: &[u8], results: &[u8]) -> Vec<Code> {
    let mut reader = packed::results(results);
    let code = |op: Op<'_>| {
        let first = *results.get(reader.offset())?;
        reader.next(op.kind).ok().and(Code::try_from(i32::from(first)).ok())
    };
    packed::ops(ops).flatten().filter(|op| op.kind != Kind::Scope).map_while(code).collect()
}

/// Packs the results of well-formed operations that are all refused with this code.
pub fn refuse_all(ops: &[u8], code: Code) -> Bytes {
    let mut results = Vec::new();
    packed::ops(ops).flatten().for_each(|op| packed::pack_refusal(op.kind, code, &mut results));
    results.into()
}

/// Whether any of these well-formed operations can make the tree grow.
pub fn grows(ops: &[u8]) -> bool {
    packed::ops(ops).flatten().any(|op| dtkv_contract::cost::grows(&op))
}

/// The retry delay for refused requests. A node drains its in-flight requests within a few fsyncs.
pub const RETRY_AFTER_MS: u32 = 50;

#[cfg(test)]
mod tests;
