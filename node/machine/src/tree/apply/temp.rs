//! Temporary nodes: create, renew and expire them.

use super::check_value;
use crate::tree::apply::ahead::PREFETCH_BATCH;
use crate::tree::apply::write_target::WriteTarget;
use crate::tree::layout::node::NewNode;
use crate::tree::layout::slab::Slot;
use crate::tree::ttl::{self, inherited};
use crate::tree::{ApplyContext, ClientId, EventKind, Tree, Ttl};
use dtkv_contract::limits::check_key;
use dtkv_contract::packed::Op;
use dtkv_contract::packed::expiry::{Expired, expired};
use dtkv_contract::v1::Code;
use dtkv_node_base::planted::{self, Mistake};

/// A temporary directory cannot expire while it contains a lock. Its expiry is retried after this time.
const POSTPONED_MS: u64 = 1_000;
/// The owner of such a directory after its real owner was dropped, so that no keep-alive renews it.
const NOBODY: ClientId = [0xFF; 16];

impl Tree {
    pub(in crate::tree) fn put_temp(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        ttl_ms: u64,
        caller: Option<ClientId>,
    ) -> Result<Code, Code> {
        let ttl = ttl::labelled(ttl::begin(at, caller, ttl_ms)?, at, op);
        check_value(at, op, op.value)?;
        match self.temp_write_target(op.key, op.create_parents, ttl.owner)? {
            WriteTarget::Taken(slot) if self.slab[slot].is_dir() => Err(Code::DirExists),
            WriteTarget::Taken(slot) => {
                self.check_expected(op, Some(slot))?;
                self.overwrite(at, slot, op.value);
                self.set_ttl(slot, ttl);
                Ok(Code::SuccessOverwrite)
            }
            WriteTarget::Free(above) => {
                self.check_expected(op, None)?;
                self.create(at, above, op, NewNode::temporary(Some(op.value), ttl));
                Ok(Code::Success)
            }
        }
    }

    pub(in crate::tree) fn make_temp_dir(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        ttl_ms: u64,
        caller: Option<ClientId>,
    ) -> Result<Code, Code> {
        let ttl = ttl::labelled(ttl::begin(at, caller, ttl_ms)?, at, op);
        match self.temp_write_target(op.key, op.create_parents, ttl.owner)? {
            WriteTarget::Taken(slot) if self.slab[slot].is_dir() => {
                self.set_ttl(slot, ttl);
                Ok(Code::DirExists)
            }
            WriteTarget::Taken(_) => Err(Code::ValueExists),
            WriteTarget::Free(above) => {
                self.create(at, above, op, NewNode::temporary(None, ttl));
                Ok(Code::Success)
            }
        }
    }

    pub(in crate::tree) fn update_ttl(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> Result<Code, Code> {
        let ttl_ms = op.ttl_ms.ok_or(Code::ClientReqError)?;
        let ttl = ttl::begin(at, caller, ttl_ms)?;
        check_key(op.key)?;
        let slot = self.find(op.key).ok_or(Code::NotFound)?;
        let node = &self.slab[slot];
        // Only lock operations set the TTL of a lock entry.
        if node.lock || node.ttl.is_none() {
            return Err(Code::NotTempNode);
        }
        if node.is_foreign(caller) {
            return Err(Code::NotOwner);
        }
        self.set_ttl(slot, ttl);
        Ok(Code::Success)
    }

    /// Removes the named nodes whose TTL has expired, and returns their number. Starts the TTLs that have not started
    /// since a restore or revival.
    pub(in crate::tree) fn expire(&mut self, at: ApplyContext, op: &Op<'_>) -> Result<u32, Code> {
        let named = expired(op.value).map_err(|_| Code::ClientReqError)?;
        let mut removed = 0;
        self.removal = EventKind::Expire;
        for named in named.chunks(PREFETCH_BATCH) {
            self.prefetch(named.iter().map(|named| named.key));
            for named in named {
                let Some(slot) = self.find(named.key) else { continue };
                let Some(ttl) = &self.slab[slot].ttl else { continue };
                if !inherited::has_started(ttl) {
                    self.renew(at, slot);
                } else if is_expired(at, ttl, named) {
                    if self.contains_lock(slot) {
                        self.postpone(at, slot);
                    } else {
                        self.remove_expired(at, slot);
                        removed += 1;
                    }
                }
            }
        }
        self.removal = EventKind::Remove;
        Ok(removed)
    }

    /// Removes a node that has a TTL: a lock entry from its lock, a directory with everything below it.
    pub(in crate::tree) fn remove_expired(&mut self, at: ApplyContext, slot: Slot) {
        if self.slab[slot].lock {
            return self.leave_lock(at, slot);
        }
        // A temporary directory contains no other temporary node, and the caller has checked for locks.
        let below = self.below(slot);
        self.remove_subtree(at, slot, below);
    }

    /// Whether a directory contains a lock. If so it must not expire, because the lock's holder relies on its hold
    /// time.
    pub(in crate::tree) fn contains_lock(&self, slot: Slot) -> bool {
        self.slab[slot].child_count() > 0 && self.ttls.has_lock_below(&self.slab[slot].key)
    }

    /// Takes a directory from its owner, and lets it expire as soon as it contains no lock.
    pub(in crate::tree) fn abandon(&mut self, at: ApplyContext, slot: Slot) {
        let ttl = Ttl {
            owner: NOBODY,
            ttl_ms: POSTPONED_MS,
            start_ms: at.clock_ms,
            ttl_index: at.index,
            label: None,
        };
        self.unindex_ttl(slot);
        if let Some(current) = &mut self.change(slot).ttl {
            **current = Ttl { label: current.label.take(), ..ttl };
        }
        self.index_ttl(slot);
    }

    /// Delays an expiry by [`POSTPONED_MS`]. Only the start moves, so the TTL keeps its length for the next renewal.
    fn postpone(&mut self, at: ApplyContext, slot: Slot) {
        let Some(ttl) = &self.slab[slot].ttl else { return };
        let start_ms = (at.clock_ms + POSTPONED_MS).saturating_sub(ttl.ttl_ms);
        let postponed = Ttl { start_ms, ttl_index: inherited::next_index(ttl, at), label: None, ..**ttl };
        self.set_ttl(slot, postponed);
    }
}

/// Whether the TTL that the leader saw expire is still the node's, and is over. The node may have been renewed or
/// created again since.
fn is_expired(at: ApplyContext, ttl: &Ttl, named: &Expired<'_>) -> bool {
    ttl.ttl_index == named.ttl_index && ttl.is_over(ttl::expiry_clock(at.clock_ms))
        || planted::has(Mistake::ExpiryUnguarded)
}
