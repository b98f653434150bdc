//! Locks. The clients of each lock wait in a first-come, first-served queue; see
//! `dtkv_contract::packed::lock`.
//!
//! The TTL of the holder's entry is the hold time; the TTL of a waiting entry is the wait time. When the
//! holder's entry is removed, for whatever reason, the same log entry grants the lock to the next client.
//! Every grant in the group gets a higher fencing token than the one before.

use crate::tree::layout::node::NewNode;
use crate::tree::layout::slab::Slot;
use crate::tree::ttl::{self, inherited};
use crate::tree::{ApplyContext, ClientId, EventKind, Tree, Ttl};
use dtkv_contract::limits::{check_lock_key, check_lock_times};
use dtkv_contract::packed::Op;
use dtkv_contract::packed::lock::{LockEntry, entry_key};
use dtkv_contract::v1::Code;
use dtkv_node_base::disk_format::{FORMAT_ANNOTATIONS, FORMAT_RULES_IN_ENTRY};
use dtkv_node_base::planted::{self, Mistake};

/// The result code, and the fencing token of the caller's grant; 0 if the caller does not hold the lock.
pub(in crate::tree) type LockResult = (Code, u64);

impl Tree {
    /// Fencing token of the lock's holder; 0 if the lock is free or the key names no lock.
    pub fn lock_token(&self, lock: &[u8]) -> u64 {
        let holder = self.find(lock).and_then(|lock| self.holder(lock));
        holder.and_then(|slot| self.slab[slot].lock_entry()).map_or(0, |entry| entry.token)
    }

    /// Whether the guard of a write matches the current holder of the lock.
    pub(in crate::tree) fn is_guard_valid(&self, (token, lock): (u64, &[u8])) -> bool {
        token != 0 && self.lock_token(lock) == token || planted::has(Mistake::FencingIgnored)
    }

    pub(in crate::tree) fn holder(&self, lock: Slot) -> Option<Slot> {
        let from = (lock, 0, Slot(0));
        self.ttls.queues.range(from..).next().filter(|(of, _, _)| *of == lock).map(|(_, _, slot)| *slot)
    }

    pub(in crate::tree) fn try_lock(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> Result<LockResult, Code> {
        let (hold_ms, wait_ms) = lock_times(op)?;
        let held = ttl::labelled(ttl::begin(at, caller, hold_ms)?, at, op);
        check_lock_times(hold_ms, wait_ms)?;
        let name = entry_key(op.key, &held.owner);
        let lock = match self.find_lock_or_parent(at, op.key)? {
            Ok(lock) => lock,
            Err(above) => self.create(at, above, op, NewNode::lock(None, None)),
        };
        let own = self.find(&name).and_then(|slot| Some((slot, self.slab[slot].lock_entry()?)));
        let mut holder = self.holder(lock);
        if holder.is_some() && own.is_none() && planted::has(Mistake::LockGrantedTwice) {
            holder = None;
        }
        match (holder, own) {
            (None, _) => Ok((Code::Success, self.enter_free_lock(at, lock, &name, held))),
            (Some(holder), Some((slot, entry))) if holder == slot => {
                // The client keeps its grant and fencing token; only the hold time restarts. But a grant from before a
                // restore or revival gets a new token, because higher ones may have been issued since.
                let (code, token) = if self.is_inherited(at, slot) {
                    (Code::Success, self.next_token(at))
                } else {
                    (Code::LockBySelf, entry.token)
                };
                let hold_ms = hold_ms.max(self.least_hold_ms(at, slot, wait_ms));
                let entry = LockEntry { hold_ms, token, ..entry };
                self.replace_entry(at, slot, entry, Ttl { ttl_ms: hold_ms, ..held });
                Ok((code, token))
            }
            (Some(_), _) if wait_ms == 0 => Err(Code::LockByOther),
            (Some(_), own) => {
                let waiting = Ttl { ttl_ms: wait_ms, ..held };
                match own {
                    Some((slot, _)) if planted::has(Mistake::QueuePlaceLost) => {
                        self.unlink(at, slot);
                        let entry = LockEntry { hold_ms, ticket: self.next_ticket(), token: 0 };
                        self.insert_entry(at, lock, &name, entry, waiting);
                    }
                    Some((slot, entry)) => {
                        self.replace_entry(at, slot, LockEntry { hold_ms, ..entry }, waiting);
                    }
                    None => {
                        let entry = LockEntry { hold_ms, ticket: self.next_ticket(), token: 0 };
                        self.insert_entry(at, lock, &name, entry, waiting);
                    }
                }
                Err(Code::LockByOther)
            }
        }
    }

    /// The lower bound for the holder's new hold time. A request to wait may have been sent before the grant, so it
    /// must not shorten the hold time that the client relies on.
    fn least_hold_ms(&self, at: ApplyContext, holder: Slot, wait_ms: u64) -> u64 {
        let is_kept =
            wait_ms > 0 && at.format >= FORMAT_RULES_IN_ENTRY && !planted::has(Mistake::HoldShortened);
        match &self.slab[holder].ttl {
            Some(ttl) if is_kept => ttl.ttl_ms,
            _ => 0,
        }
    }

    /// Returns the lock, or as `Err` the directory in which to create it.
    fn find_lock_or_parent(&self, at: ApplyContext, key: &[u8]) -> Result<Result<Slot, Slot>, Code> {
        check_lock_key(key)?;
        let found = self.find(key);
        let parent = match found {
            Some(slot) => self.check_parent(self.slab[slot].parent)?,
            None => self.find_parent(key)?,
        };
        if self.is_temp_or_below(parent) && !self.allows_inner_locks(at) {
            return Err(Code::UnderTempDir);
        }
        match found {
            Some(slot) if !self.slab[slot].lock => Err(Code::NotLockNode),
            Some(slot) => Ok(Ok(slot)),
            None => Ok(Err(parent)),
        }
    }

    fn enter_free_lock(&mut self, at: ApplyContext, lock: Slot, name: &[u8], held: Ttl) -> u64 {
        let token = self.next_token(at);
        let entry = LockEntry { hold_ms: held.ttl_ms, ticket: self.next_ticket(), token };
        self.insert_entry(at, lock, name, entry, held);
        token
    }

    fn insert_entry(&mut self, at: ApplyContext, lock: Slot, name: &[u8], entry: LockEntry, ttl: Ttl) {
        self.insert(at, lock, name, NewNode::lock(Some(&entry.pack()), Some(ttl)));
    }

    /// `entry` must keep its ticket, which orders the queue.
    fn replace_entry(&mut self, at: ApplyContext, slot: Slot, entry: LockEntry, ttl: Ttl) {
        // An unchanged entry is only a renewal, which emits no watch event.
        if at.format < FORMAT_ANNOTATIONS || self.slab[slot].lock_entry() != Some(entry) {
            self.overwrite(at, slot, &entry.pack());
        }
        self.set_ttl(slot, ttl);
    }

    pub(in crate::tree) fn unlock(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> Result<Code, Code> {
        let (lock, own) = self.find_entry(op.key, caller.ok_or(Code::ClientReqError)?)?;
        let own = own.ok_or(Code::LockByOther)?;
        let is_holder = self.holder(lock) == Some(own);
        self.leave_lock(at, own);
        if is_holder { Ok(Code::Success) } else { Err(Code::LockByOther) }
    }

    pub(in crate::tree) fn update_lease(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> Result<LockResult, Code> {
        let held = ttl::begin(at, caller, op.ttl_ms.ok_or(Code::ClientReqError)?)?;
        let (lock, own) = self.find_entry(op.key, held.owner)?;
        let holder = self.holder(lock).filter(|holder| Some(*holder) == own);
        let holder = holder.ok_or(Code::LockByOther)?;
        self.set_ttl(holder, held);
        Ok((Code::Success, self.lock_token(op.key)))
    }

    /// Returns the lock, and the client's entry in it.
    fn find_entry(&self, key: &[u8], client: ClientId) -> Result<(Slot, Option<Slot>), Code> {
        check_lock_key(key)?;
        let lock = self.find(key).ok_or(Code::NotFound)?;
        let node = &self.slab[lock];
        if !node.lock || !node.is_dir() {
            return Err(Code::NotLockNode);
        }
        Ok((lock, self.find(&entry_key(key, &client))))
    }

    /// Removes an entry. If it held the lock, the next client gets the lock. The lock is removed if no
    /// client is waiting.
    pub(in crate::tree) fn leave_lock(&mut self, at: ApplyContext, entry: Slot) {
        let lock = self.slab[entry].parent;
        let was_holder = self.holder(lock) == Some(entry);
        self.unlink(at, entry);
        if was_holder {
            self.hand_over(at, lock);
        }
    }

    /// Grants a free lock to the next client whose wait time has not expired. Removes the lock if there is
    /// none.
    fn hand_over(&mut self, at: ApplyContext, lock: Slot) {
        while let Some(next) = self.holder(lock) {
            if self.slab[next].ttl.as_ref().is_some_and(|ttl| !ttl.is_over(ttl::expiry_clock(at.clock_ms))) {
                return self.grant(at, next);
            }
            // This client has stopped waiting. A grant would leave the lock idle for a whole hold time.
            let usual = std::mem::replace(&mut self.removal, EventKind::Expire);
            self.unlink(at, next);
            self.removal = usual;
        }
        self.unlink(at, lock);
    }

    fn grant(&mut self, at: ApplyContext, slot: Slot) {
        let node = &self.slab[slot];
        let (Some(entry), Some(ttl)) = (node.lock_entry(), &node.ttl) else { return };
        let owner = ttl.owner;
        let ttl_index = inherited::next_index(ttl, at);
        self.ttls.end_wait(&owner, slot);
        let token = self.next_token(at);
        let held = Ttl { owner, ttl_ms: entry.hold_ms, start_ms: at.clock_ms, ttl_index, label: None };
        self.replace_entry(at, slot, LockEntry { token, ..entry }, held);
    }

    /// Returns a higher token for every grant, even for several grants in one log entry.
    fn next_token(&mut self, at: ApplyContext) -> u64 {
        let last = if planted::has(Mistake::TokenGoesBack) { 0 } else { self.counters.last_token };
        self.counters.last_token = at.index.max(last + 1);
        self.counters.last_token
    }

    fn next_ticket(&mut self) -> u64 {
        self.counters.last_ticket += 1;
        self.counters.last_ticket
    }
}

/// Hold time and wait time of a try-lock, in ms.
fn lock_times(op: &Op<'_>) -> Result<(u64, u64), Code> {
    let wait_ms = op.value.try_into().map(u64::from_le_bytes).map_err(|_| Code::ClientReqError)?;
    Ok((op.ttl_ms.ok_or(Code::ClientReqError)?, wait_ms))
}
