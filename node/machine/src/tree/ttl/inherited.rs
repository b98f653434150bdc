//! TTLs that a restored or revived group has inherited from its previous generation.
//!
//! The group has lost writes. So the owner of an inherited node may have released it since, or may believe that it
//! still has a node that is gone. A TTL stays *inherited* until its owner names the node in a put, a try-lock or a
//! renewal. Since [`FORMAT_INHERITED_TTLS`]:
//!
//! | operation | with an inherited TTL |
//! |---|---|
//! | keep-alive | neither renews nor counts a lock; renews a temporary node, which stays inherited |
//! | try-lock of the holder | is a new grant, because the holder may have had a higher token since |
//! | grant to a waiter | stays inherited |
//! | expire | starts a TTL that has not started |
//!
//! The fencing token of an inherited lock guards no write; see `unrenewed`.

use super::{Due, Ttl};
use crate::tree::layout::slab::Slot;
use crate::tree::{ApplyContext, Tree};
use dtkv_node_base::disk_format::FORMAT_INHERITED_TTLS;
use std::ops::Bound;

/// The index of an inherited TTL. No operation has it.
pub(crate) const INHERITED: u64 = 0;
/// The `start_ms` of a TTL that has not started. No group clock reaches it, and the deadline still fits into an `i64`.
pub(crate) const NOT_STARTED_MS: u64 = 1 << 62;

/// Whether this entry treats the TTL as inherited.
#[inline]
fn is_inherited(ttl: &Ttl, at: ApplyContext) -> bool {
    ttl.ttl_index == INHERITED && at.format >= FORMAT_INHERITED_TTLS
}

/// The `ttl_index` after a restart of the TTL in which the owner did not name the node. An inherited TTL stays
/// inherited.
#[inline]
pub(in crate::tree) fn next_index(ttl: &Ttl, at: ApplyContext) -> u64 {
    if is_inherited(ttl, at) { INHERITED } else { at.index }
}

pub(in crate::tree) fn has_started(ttl: &Ttl) -> bool {
    ttl.start_ms != NOT_STARTED_MS
}

impl Tree {
    /// Nodes whose TTL has not started, about as many as `limit`. An expiry that names them starts it.
    pub fn not_started(&self, limit: usize) -> Vec<Due> {
        self.due_from(Bound::Included((NOT_STARTED_MS, Slot(0))), u64::MAX, limit)
    }

    pub(in crate::tree) fn is_inherited(&self, at: ApplyContext, slot: Slot) -> bool {
        self.slab[slot].ttl.as_ref().is_some_and(|ttl| is_inherited(ttl, at))
    }
}
