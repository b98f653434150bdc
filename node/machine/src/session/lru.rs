//! The LRU order of the sessions, kept separately for pinned and unpinned ones.

use super::ClientId;
use super::client::Client;
use std::collections::BTreeMap;

/// Index and client of each last use, with the group clock at that time.
type Order = BTreeMap<(u64, ClientId), u64>;

/// A session must be removed before its last use or its pin changes, and added again afterwards.
#[derive(Default)]
pub(super) struct LruOrder {
    unpinned: Order,
    pinned: Order,
}

impl LruOrder {
    fn order_of(&mut self, client: &Client) -> &mut Order {
        if client.pinned_until_ms.is_some() { &mut self.pinned } else { &mut self.unpinned }
    }

    pub(super) fn add(&mut self, id: ClientId, client: &Client) {
        let earlier = self.order_of(client).insert((client.used.index, id), client.used.clock_ms);
        debug_assert!(earlier.is_none(), "the session of {id:?} must be in the order only once");
    }

    pub(super) fn remove(&mut self, id: ClientId, client: &Client) {
        let removed = self.order_of(client).remove(&(client.used.index, id));
        debug_assert!(removed.is_some(), "the session of {id:?} must be in the order at {:?}", client.used);
    }

    pub(super) fn count(&self) -> usize {
        self.unpinned.len() + self.pinned.len()
    }

    pub(super) fn pinned(&self) -> usize {
        self.pinned.len()
    }

    /// The least recently used session, with the group clock at that use.
    pub(super) fn oldest(&self) -> Option<(ClientId, u64)> {
        let firsts = self.unpinned.first_key_value().into_iter().chain(self.pinned.first_key_value());
        firsts.min().map(|((_, id), clock_ms)| (*id, *clock_ms))
    }

    /// Like [`LruOrder::oldest`], among the sessions that may be evicted.
    pub(super) fn oldest_unpinned(&self) -> Option<(ClientId, u64)> {
        self.unpinned.first_key_value().map(|((_, id), clock_ms)| (*id, *clock_ms))
    }
}
