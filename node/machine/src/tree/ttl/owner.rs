//! Operations on everything that one client owns: renew, drop and list.

use super::{annotation, bounds_below};
use crate::tree::layout::slab::Slot;
use crate::tree::read::list::{ListPage, PageToken, fill_page};
use crate::tree::{ApplyContext, ClientId, Tree};
use dtkv_contract::limits::check_key;
use dtkv_contract::packed::Op;
use dtkv_contract::v1::Code;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Selects a page of the nodes that a client owns.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnedQuery<'a> {
    /// Client id of the owner.
    pub owner: ClientId,
    /// Maximum number of nodes in the page; 0 means as many as fit.
    pub limit: u32,
    /// Continuation from the previous page; empty for the first page.
    pub continuation: &'a [u8],
    /// Omits the values.
    pub keys_only: bool,
}

/// Counts the nodes of an owner that a keep-alive could not renew, or that are inherited.
#[derive(Clone, Copy, Default)]
pub(in crate::tree) struct Exceptions {
    forbidden: usize,
    inherited_locks: usize,
    inherited_nodes: usize,
}

impl Tree {
    /// Lists one page of the client's temporary nodes and lock entries, sorted by key.
    ///
    /// # Errors
    /// `INVALID_KEY` if the continuation is unreadable or belongs to another client.
    pub fn list_owned(&self, query: &OwnedQuery<'_>) -> Result<ListPage, Code> {
        let token = PageToken::owned(&query.owner);
        let after = token.read(query.continuation)?;
        after.map_or(Ok(()), |key| check_key(key).map_err(|_| Code::InvalidKey))?;
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let owned = self.ttls.owned(&query.owner).into_iter();
        let nodes = owned
            .flat_map(|owned| owned.range::<[u8], _>((from, Bound::Unbounded)))
            .map(|(_, slot)| &self.slab[*slot])
            .filter(|node| !self.is_foreign(node));
        Ok(fill_page(nodes, query.limit, query.keys_only, |last| token.write(&last.key)))
    }

    /// Restarts the TTLs of the client's temporary nodes and held locks, and returns their number.
    /// Entries that wait for a lock keep their original time limit, and so do [inherited](super::inherited) locks.
    /// With the flag `recursive`, which only leaders set, the number also leaves out inherited temporary nodes.
    ///
    /// The code is `FORBIDDEN` if the caller may not write some of the nodes, so that it does not rely on their
    /// renewal.
    pub(in crate::tree) fn keep_alive(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> (Code, u32) {
        let Some(owner) = caller else { return (Code::ClientReqError, 0) };
        let held = self.held_count(&owner);
        // Renew only once for each entry. Many tasks of one client may send keep-alives at once, and one entry may
        // contain them all. A TTL that is set after the first keep-alive starts with this entry anyway.
        if !self.ttls.renewed.contains_key(&owner) {
            let exceptions = self.renew_owned(at, op, &owner);
            self.ttls.renewed.insert(owner, exceptions);
        }
        let Exceptions { forbidden, inherited_locks, inherited_nodes } = self.ttls.renewed[&owner];
        let left_out = forbidden + inherited_locks + if op.recursive { inherited_nodes } else { 0 };
        let code = if forbidden == 0 { Code::Success } else { Code::Forbidden };
        (code, held.saturating_sub(left_out) as u32)
    }

    fn renew_owned(&mut self, at: ApplyContext, op: &Op<'_>, owner: &ClientId) -> Exceptions {
        let mut owned = self.writable_slots(at, op, owner);
        owned.retain(|slot| self.slab[*slot].lock_entry().is_none_or(|entry| entry.token != 0));
        let held = self.held_count(owner);
        debug_assert!(owned.len() <= held, "an owner of {held} nodes must not renew {}", owned.len());
        let forbidden = held.saturating_sub(owned.len());
        let mut exceptions = Exceptions { forbidden, ..Exceptions::default() };
        for slot in owned {
            let is_inherited = self.is_inherited(at, slot);
            if is_inherited && self.slab[slot].lock {
                exceptions.inherited_locks += 1;
            } else {
                exceptions.inherited_nodes += usize::from(is_inherited);
                self.renew(at, slot);
            }
        }
        exceptions
    }

    /// Removes everything that the client owns, in key order, and returns the number of nodes. A
    /// temporary directory counts as one node, whatever it contains.
    pub(in crate::tree) fn drop_owner(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> Result<u32, Code> {
        let mut owned = self.writable_slots(at, op, &caller.ok_or(Code::ClientReqError)?);
        // Directories that contain locks come last: the locks may be the owner's, and are then gone by that time.
        owned.sort_by_cached_key(|slot| self.contains_lock(*slot));
        for &slot in &owned {
            if self.contains_lock(slot) { self.abandon(at, slot) } else { self.remove_expired(at, slot) }
        }
        Ok(owned.len() as u32)
    }

    /// The number of the owner's temporary nodes and held locks.
    fn held_count(&self, owner: &ClientId) -> usize {
        if !self.has_foreign {
            return self.ttls.held_count(owner);
        }
        let Some(owned) = self.ttls.owned(owner) else { return self.ttls.held_count(owner) };
        let own = owned.values().map(|slot| &self.slab[*slot]).filter(|node| !self.is_foreign(node));
        own.filter(|node| node.lock_entry().is_none_or(|entry| entry.token != 0)).count()
    }

    /// The nodes of the owner that the caller of this operation may write, in key order.
    fn writable_slots(&self, at: ApplyContext, op: &Op<'_>, owner: &ClientId) -> Vec<Slot> {
        let mut slots = self.permitted_slots(at, op, owner);
        slots.retain(|slot| !self.is_foreign(&self.slab[*slot]));
        slots
    }

    fn permitted_slots(&self, at: ApplyContext, op: &Op<'_>, owner: &ClientId) -> Vec<Slot> {
        let Some(owned) = self.ttls.owned(owner) else { return Vec::new() };
        let Some(prefixes) = annotation::prefixes(at, op) else { return owned.values().copied().collect() };
        let mut covered = BTreeMap::new();
        for prefix in prefixes {
            let [from, to] = bounds_below(prefix);
            let below = owned.range::<[u8], _>((Bound::Included(&from[..]), Bound::Excluded(&to[..])));
            covered.extend(below.chain(owned.get_key_value(prefix)).map(|(key, slot)| (&key[..], *slot)));
        }
        covered.into_values().collect()
    }
}
