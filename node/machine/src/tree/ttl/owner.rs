//! Operations on everything that one client owns: renew, drop and list.

use crate::tree::list::{ListPage, PageToken, fill_page};
use crate::tree::slab::Slot;
use crate::tree::{ApplyContext, ClientId, Tree};
use dtkv_contract::limits::check_key;
use dtkv_contract::v1::Code;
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
            .map(|(_, slot)| &self.slab[*slot]);
        Ok(fill_page(nodes, query.limit, query.keys_only, |last| token.write(&last.key)))
    }

    /// Restarts the TTLs of the client's temporary nodes and held locks, and returns their number.
    /// Entries that wait for a lock keep their original time limit.
    pub(in crate::tree) fn keep_alive(
        &mut self,
        at: ApplyContext,
        caller: Option<ClientId>,
    ) -> Result<u32, Code> {
        let owner = caller.ok_or(Code::ClientReqError)?;
        // Many tasks of one client may renew at once, and one log entry may contain all their requests. Every TTL that
        // is set after the first one begins with this entry anyway.
        if self.ttls.renewed.insert(owner) {
            let mut owned = self.owned_slots(caller)?;
            owned.retain(|slot| self.slab[*slot].lock_entry().is_none_or(|entry| entry.token != 0));
            owned.iter().for_each(|slot| self.renew(at, *slot));
        }
        Ok(self.ttls.held_count(&owner) as u32)
    }

    /// Removes everything that the client owns, in key order, and returns the number of nodes. A
    /// temporary directory counts as one node, whatever it contains.
    pub(in crate::tree) fn drop_owner(
        &mut self,
        at: ApplyContext,
        caller: Option<ClientId>,
    ) -> Result<u32, Code> {
        let owned = self.owned_slots(caller)?;
        owned.iter().for_each(|slot| self.remove_expired(at, *slot));
        Ok(owned.len() as u32)
    }

    fn owned_slots(&self, caller: Option<ClientId>) -> Result<Vec<Slot>, Code> {
        let owner = caller.ok_or(Code::ClientReqError)?;
        Ok(self.ttls.owned(&owner).map_or_else(Vec::new, |owned| owned.values().copied().collect()))
    }
}
