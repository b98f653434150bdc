//! Applies operations to the tree. Each operation makes its checks in the order of the contract's tables. The first
//! check that fails determines the result, and the tree does not change.
//!
//! An operation ignores flags that it does not know, except a TTL, which it refuses with
//! `CLIENT_REQ_ERROR`.

pub(super) mod ahead;
pub(super) mod event;
mod lock;
pub(super) mod remove;
mod temp;
mod txn;
pub(super) mod undo;
pub(super) mod work_budget;
pub(super) mod write_target;

use super::apply::ahead::Lookahead;
use super::apply::work_budget::WorkBudget;
use super::apply::write_target::WriteTarget;
use super::layout::node::{Body, NewNode, Node};
use super::{ApplyContext, ClientId, Tree};
use bytes::Bytes;
use dtkv_contract::history::REMOVED_NODES_MAX;
use dtkv_contract::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX, check_key, check_value_with};
use dtkv_contract::operation::option::{EXPECT_INDEX, GUARD, SESSION, TTL};
use dtkv_contract::packed::{self, Kind, Malformed, Op, pack_batch_result, pack_refusal};
use dtkv_contract::v1::Code;
use dtkv_node_base::disk_format::FORMAT_EMPTY_VALUES;
use lock::LockResult;

/// What a compare-and-set expects at its key.
enum Expect<'a> {
    Absent,
    Value(&'a [u8]),
    Index(u64),
}

impl<'a> Expect<'a> {
    fn of(op: &Op<'a>) -> Expect<'a> {
        match (op.expect_index, op.expect) {
            (Some(0), _) | (None, None) => Expect::Absent,
            (Some(index), _) => Expect::Index(index),
            (None, Some(value)) => Expect::Value(value),
        }
    }

    /// Directories never match.
    fn matches(&self, node: &Node) -> bool {
        match (&node.body, self) {
            (Body::Dir(_), _) | (_, Expect::Absent) => false,
            (Body::Value(value), Expect::Value(expected)) => **value == **expected,
            (Body::Value(_), Expect::Index(index)) => node.meta.update_index == *index,
        }
    }
}

/// Checks a value that the operation stores or expects.
#[inline]
pub(super) fn check_value(at: ApplyContext, op: &Op<'_>, value: &[u8]) -> Result<(), Code> {
    check_value_with(value, op.uses_empty_value() && at.format >= FORMAT_EMPTY_VALUES)
}

fn code(result: Result<Code, Code>) -> Code {
    result.unwrap_or_else(|refused| refused)
}

fn pack_grant(grant: Result<LockResult, Code>, results: &mut Vec<u8>) {
    let (code, token) = grant.unwrap_or_else(|refused| (refused, 0));
    packed::pack_token_result(code, token, results);
}

fn pack_count(count: Result<u32, Code>, results: &mut Vec<u8>) {
    let (code, count) = count.map_or_else(|refused| (refused, 0), |count| (Code::Success, count));
    packed::pack_count_result(code, count, results);
}

impl Tree {
    /// Applies the packed operations of one log entry, in order, and appends a packed result for each.
    ///
    /// # Errors
    /// When the bytes do not follow the layout. The service rejects such bytes before replication. The
    /// operations before the malformed one stay applied, on every replica alike, and have results.
    pub fn apply(&mut self, at: ApplyContext, ops: &[u8], results: &mut Vec<u8>) -> Result<(), Malformed> {
        let at = self.begin_entry(at, &Bytes::new());
        let mut ahead = Lookahead::new(ops);
        for op in packed::ops(ops) {
            ahead.step(self);
            self.apply_op(at, &op?, results);
        }
        Ok(())
    }

    /// Begins a log entry and advances the group clock to the entry's. Every entry must begin with this call.
    /// If the entry's clock is behind, because its leader lost time in a restart, the tree keeps its own.
    /// Events share the values in `ops`.
    #[inline]
    pub fn begin_entry(&mut self, at: ApplyContext, ops: &Bytes) -> ApplyContext {
        self.events.begin_entry(ops);
        self.ttls.renewed.clear();
        self.work_budget = WorkBudget::of_entry(at.format);
        if self.journal.exists() {
            self.begin_journal_entry(at);
        }
        self.counters.clock_ms = self.counters.clock_ms.max(at.clock_ms);
        ApplyContext { clock_ms: self.counters.clock_ms, ..at }
    }

    /// Applies one operation of an entry that has begun, on behalf of the client of its session. Appends the
    /// packed result.
    #[inline]
    pub fn apply_op(&mut self, at: ApplyContext, op: &Op<'_>, results: &mut Vec<u8>) {
        let caller = op.session.map(|(client, _)| client);
        self.recordable_nodes = REMOVED_NODES_MAX;
        self.journal.begin_op();
        if let Err(refused) = self.check_partition(op).and_then(|()| self.check_options(op)) {
            return pack_refusal(op.kind, refused, results);
        }
        match op.kind {
            Kind::Batch => self.apply_batch(at, op, caller, results),
            Kind::TryLock => pack_grant(self.try_lock(at, op, caller), results),
            Kind::UpdateLease => pack_grant(self.update_lease(at, op, caller), results),
            Kind::KeepAlive => {
                let (code, count) = self.keep_alive(at, op, caller);
                packed::pack_count_result(code, count, results);
            }
            Kind::DropOwner => pack_count(self.drop_owner(at, op, caller), results),
            Kind::Expire => pack_count(self.expire(at, op), results),
            Kind::Txn => self.apply_txn(at, op, caller, results),
            Kind::Scope => pack_refusal(op.kind, Code::ClientReqError, results),
            _ => results.push(self.apply_one(at, op, caller) as u8),
        }
    }

    /// Checks the guard before everything else: a client that has lost the lock learns only that.
    #[inline]
    pub(super) fn check_options(&self, op: &Op<'_>) -> Result<(), Code> {
        if op.guard.is_some_and(|guard| !self.is_guard_valid(guard)) {
            return Err(Code::Fenced);
        }
        // Refuse a TTL that the operation would ignore.
        match op.ttl_ms {
            Some(_) if !op.kind.operation().may_have(TTL) => Err(Code::ClientReqError),
            _ => Ok(()),
        }
    }

    /// Applies an operation whose result is only a code.
    #[inline]
    pub(super) fn apply_one(&mut self, at: ApplyContext, op: &Op<'_>, caller: Option<ClientId>) -> Code {
        if let Err(code) = self.check_own_key(op) {
            return code;
        }
        code(match (op.kind, op.ttl_ms) {
            (Kind::Put, None) => self.put(at, op),
            (Kind::Put, Some(ttl_ms)) => self.put_temp(at, op, ttl_ms, caller),
            (Kind::Remove, _) => self.remove(at, op, caller),
            (Kind::Mkdir, None) => self.mkdir(at, op),
            (Kind::Mkdir, Some(ttl_ms)) => self.make_temp_dir(at, op, ttl_ms, caller),
            (Kind::CompareAndSet, _) => self.compare_and_set(at, op),
            (Kind::UpdateTtl, _) => self.update_ttl(at, op, caller),
            (Kind::Unlock, _) => self.unlock(at, op, caller),
            _ => Err(Code::ClientReqError),
        })
    }

    fn apply_batch(
        &mut self,
        at: ApplyContext,
        batch: &Op<'_>,
        caller: Option<ClientId>,
        results: &mut Vec<u8>,
    ) {
        let Some(items) = batch_items(batch.value) else {
            return pack_batch_result(Code::ClientReqError, &[], results);
        };
        results.push(Code::Success as u8);
        results.extend_from_slice(&items.to_le_bytes());
        for item in packed::ops(batch.value).flatten() {
            results.push(self.apply_item(at, &item, caller) as u8);
        }
    }

    fn apply_item(&mut self, at: ApplyContext, item: &Op<'_>, caller: Option<ClientId>) -> Code {
        let has_extension = item.options() & (SESSION | TTL | EXPECT_INDEX | GUARD) != 0;
        if item.kind.operation().in_batch && !has_extension {
            self.apply_one(at, item, caller)
        } else {
            Code::ClientReqError
        }
    }

    #[inline]
    fn put(&mut self, at: ApplyContext, op: &Op<'_>) -> Result<Code, Code> {
        check_value(at, op, op.value)?;
        match self.write_target(op.key, op.create_parents)? {
            WriteTarget::Taken(slot) if self.slab[slot].is_dir() => Err(Code::DirExists),
            WriteTarget::Taken(slot) => {
                self.check_expected(op, Some(slot))?;
                self.overwrite(at, slot, op.value);
                Ok(Code::SuccessOverwrite)
            }
            WriteTarget::Free(above) => {
                self.check_expected(op, None)?;
                self.create(at, above, op, NewNode::permanent(Some(op.value)));
                Ok(Code::Success)
            }
        }
    }

    fn mkdir(&mut self, at: ApplyContext, op: &Op<'_>) -> Result<Code, Code> {
        match self.write_target(op.key, op.create_parents)? {
            WriteTarget::Taken(slot) if self.slab[slot].is_dir() => Ok(Code::DirExists),
            WriteTarget::Taken(_) => Err(Code::ValueExists),
            WriteTarget::Free(above) => {
                self.create(at, above, op, NewNode::permanent(None));
                Ok(Code::Success)
            }
        }
    }

    fn compare_and_set(&mut self, at: ApplyContext, op: &Op<'_>) -> Result<Code, Code> {
        check_key(op.key)?;
        let expect = Expect::of(op);
        match expect {
            Expect::Absent if !op.has_new_value => return Err(Code::InvalidValue),
            Expect::Value(value) => check_value(at, op, value)?,
            _ => {}
        }
        if op.has_new_value {
            check_value(at, op, op.value)?;
        }
        match (self.write_target(op.key, false)?, &expect) {
            (WriteTarget::Free(above), Expect::Absent) => {
                self.create(at, above, op, NewNode::permanent(Some(op.value)));
            }
            (WriteTarget::Taken(slot), _) if expect.matches(&self.slab[slot]) && op.has_new_value => {
                self.overwrite(at, slot, op.value);
            }
            (WriteTarget::Taken(slot), _) if expect.matches(&self.slab[slot]) => {
                self.record_removal(slot);
                self.unlink(at, slot);
            }
            _ => return Err(Code::CasMismatch),
        }
        Ok(Code::Success)
    }
}

/// The number of items in a batch, or `None` if they are malformed or outside the limits.
fn batch_items(bytes: &[u8]) -> Option<u16> {
    let mut items = 0;
    let mut item_bytes = 0;
    for item in packed::ops(bytes) {
        let item = item.ok()?;
        items += 1;
        item_bytes += item.key.len() + item.value.len();
    }
    let fits = (1..=BATCH_ITEMS_MAX).contains(&items) && item_bytes <= BATCH_BYTES_MAX;
    if fits { u16::try_from(items).ok() } else { None }
}
