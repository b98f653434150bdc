//! Transactions: evaluate the compares, then apply one of two lists of operations atomically.

use crate::tree::layout::node::{Body, Node};
use crate::tree::ttl::annotation;
use crate::tree::{ApplyContext, ClientId, ROOT, Tree};
use dtkv_contract::limits::BATCH_BYTES_MAX;
use dtkv_contract::operation::option::{GUARD, SESSION};
use dtkv_contract::packed::txn::{Compare, Relation, Target, Txn, TxnResult};
use dtkv_contract::packed::{Kind, Malformed, Op, pack_refusal};
use dtkv_contract::v1::Code;
use std::cmp::Ordering;

impl Tree {
    /// Applies a transaction whose guard the caller has checked.
    pub(in crate::tree) fn apply_txn(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
        results: &mut Vec<u8>,
    ) {
        let Ok(txn) = Txn::read(op.value) else {
            return pack_refusal(op.kind, Code::ClientReqError, results);
        };
        let succeeded = txn.compares.iter().all(|compare| self.holds(compare));
        let savepoint = self.open_savepoint();
        let mut branch = Vec::new();
        let ops = txn.branch(succeeded).map(|inner| Ok(annotation::inherit(inner?, op)));
        let result = match self.apply_branch(at, ops, caller, op.guard, &mut branch) {
            Ok(()) => {
                self.commit(savepoint);
                TxnResult { code: Code::Success, succeeded, failed_op: None, results: &branch }
            }
            Err((failed_op, code)) => {
                self.roll_back(savepoint);
                TxnResult { code, succeeded, failed_op: Some(failed_op), results: &[] }
            }
        };
        self.work_budget.end_operation(result.failed_op.is_some());
        result.pack(results);
    }

    fn apply_branch<'a>(
        &mut self,
        at: ApplyContext,
        ops: impl Iterator<Item = Result<Op<'a>, Malformed>>,
        caller: Option<ClientId>,
        guard: Option<(u64, &[u8])>,
        results: &mut Vec<u8>,
    ) -> Result<(), (u16, Code)> {
        for (position, op) in (0..).zip(ops) {
            let applied = match op {
                Ok(op) => self.apply_branch_op(at, &op, caller, guard, results),
                Err(_) => Err(Code::ClientReqError),
            };
            applied.map_err(|code| (position, code))?;
        }
        Ok(())
    }

    /// Applies one operation and appends its result. An error makes the whole transaction fail.
    fn apply_branch_op(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
        guard: Option<(u64, &[u8])>,
        results: &mut Vec<u8>,
    ) -> Result<(), Code> {
        if op.kind == Kind::Get {
            let bytes = match self.get(op.key) {
                Ok(node) => node.packed_len(),
                Err(Code::NotFound) => 1,
                Err(code) => return Err(code),
            };
            // A transaction that reads too much fails, because its results would not fit into a message.
            if results.len() + bytes > BATCH_BYTES_MAX || !self.work_budget.read(bytes) {
                return Err(Code::ValueTooLong);
            }
            self.pack_get(op.key, at.clock_ms, results);
            return Ok(());
        }
        // Session and guard belong to the whole transaction, not to its operations.
        if !op.kind.operation().in_txn || op.options() & (SESSION | GUARD) != 0 {
            return Err(Code::ClientReqError);
        }
        self.check_options(op)?;
        let code = self.apply_one(at, &Op { guard, ..*op }, caller);
        results.push(code as u8);
        if is_accepted(op.kind, code) { Ok(()) } else { Err(code) }
    }

    pub(in crate::tree) fn holds(&self, compare: &Compare<'_>) -> bool {
        let node = match compare.key {
            [] => Some(&self.slab[ROOT]),
            key => self.find(key).map(|slot| &self.slab[slot]),
        };
        let index = |index: fn(&Node) -> u64| Some(node.map_or(0, index).cmp(&compare.number()?));
        let ordering = match compare.target {
            Target::Value => match node.map(|node| &node.body) {
                Some(Body::Value(value)) => Some((**value).cmp(compare.operand)),
                _ => None,
            },
            Target::UpdateIndex => index(|node| node.meta.update_index),
            Target::CreateIndex => index(|node| node.meta.create_index),
            Target::LockToken => compare.number().map(|token| self.lock_token(compare.key).cmp(&token)),
        };
        match compare.relation {
            Relation::Equal => ordering == Some(Ordering::Equal),
            Relation::NotEqual => ordering != Some(Ordering::Equal),
            Relation::Less => ordering == Some(Ordering::Less),
            Relation::Greater => ordering == Some(Ordering::Greater),
        }
    }
}

/// Whether a transaction continues after an operation with this result.
fn is_accepted(kind: Kind, code: Code) -> bool {
    match code {
        Code::Success | Code::SuccessOverwrite => true,
        Code::NotFound => kind == Kind::Remove,
        Code::DirExists => kind == Kind::Mkdir,
        _ => false,
    }
}
