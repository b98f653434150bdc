//! Protects the locks and temporary nodes of a client whose session was evicted.
//!
//! A request that the client has abandoned may still arrive, and release or shorten a lock or TTL that the client was
//! granted since. The session would have refused that request. So each replica keeps the lowest valid sequence of such
//! owners in memory, and the leader refuses lower ones before they reach the log. This is not replicated state: a
//! restart forgets it.

use crate::session::{ClientId, EvictedSession};
use crate::tree::Tree;
use dtkv_node_base::planted::{self, Mistake};
use std::collections::BTreeMap;

/// The evicted sessions of clients that own locks or temporary nodes.
#[derive(Default)]
pub(super) struct EvictedOwners(BTreeMap<ClientId, EvictedSession>);

impl EvictedOwners {
    pub fn add(&mut self, id: ClientId, session: EvictedSession, tree: &Tree) {
        if tree.is_owner(&id) && !planted::has(Mistake::DisplacedOwnerForgotten) {
            let known = self.acknowledged_below(&id, tree).unwrap_or(0);
            self.0.insert(
                id,
                EvictedSession { acknowledged_below: session.acknowledged_below.max(known), ..session },
            );
        }
        // Prune former owners, rarely enough that the amortized cost is constant.
        if self.0.len() as u64 > 2 * tree.ttl_count() {
            self.0.retain(|id, _| tree.is_owner(id));
        }
    }

    /// The lowest valid sequence of an evicted owner, until its session would have expired anyway.
    pub fn acknowledged_below(&self, id: &ClientId, tree: &Tree) -> Option<u64> {
        let session = self.0.get(id).filter(|session| tree.counters().clock_ms < session.idle_at_ms)?;
        Some(session.acknowledged_below)
    }
}
