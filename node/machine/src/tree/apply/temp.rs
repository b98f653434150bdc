//! Temporary nodes: create, renew and expire them.

use super::check_value;
use crate::tree::ahead::LOOKED_UP_AT_ONCE;
use crate::tree::node::NewNode;
use crate::tree::slab::Slot;
use crate::tree::write_target::WriteTarget;
use crate::tree::{ApplyContext, ClientId, EventKind, Tree, Ttl};
use dtkv_contract::limits::check_key;
use dtkv_contract::packed::Op;
use dtkv_contract::packed::expiry::{Expired, expired};
use dtkv_contract::v1::Code;
use dtkv_node_base::planted::{self, Mistake};

impl Tree {
    pub(in crate::tree) fn put_temp(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        ttl_ms: u64,
        caller: Option<ClientId>,
    ) -> Result<Code, Code> {
        let ttl = Ttl::begin(at, caller, ttl_ms)?.labelled(at, op);
        check_value(at, op, op.value)?;
        match self.place_temp(op.key, op.create_parents, ttl.owner)? {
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
        let ttl = Ttl::begin(at, caller, ttl_ms)?.labelled(at, op);
        match self.place_temp(op.key, op.create_parents, ttl.owner)? {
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
        let ttl = Ttl::begin(at, caller, ttl_ms)?;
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

    /// Removes the named nodes whose TTL has expired, and returns their number. Starts the TTL of those that wait for it.
    pub(in crate::tree) fn expire(&mut self, at: ApplyContext, op: &Op<'_>) -> Result<u32, Code> {
        let named = expired(op.value).map_err(|_| Code::ClientReqError)?;
        let mut removed = 0;
        self.removal = EventKind::Expire;
        for named in named.chunks(LOOKED_UP_AT_ONCE) {
            self.look_up(named.iter().map(|named| named.key));
            for named in named {
                let Some(slot) = self.find(named.key) else { continue };
                let Some(ttl) = &self.slab[slot].ttl else { continue };
                if !ttl.has_started() {
                    self.renew(at, slot);
                } else if is_expired(at, ttl, named) {
                    self.remove_expired(at, slot);
                    removed += 1;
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
        // A temporary directory contains neither locks nor other temporary nodes.
        let below = self.below(slot);
        self.remove_subtree(at, slot, below);
    }
}

/// False if the node was renewed or created again after the leader saw it expire.
fn is_expired(at: ApplyContext, ttl: &Ttl, named: &Expired<'_>) -> bool {
    ttl.ttl_index == named.ttl_index && ttl.is_over(at.clock_ms) || planted::has(Mistake::ExpiryUnguarded)
}
