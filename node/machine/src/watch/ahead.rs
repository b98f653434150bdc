//! Watches for an index that this replica has not reached.
//!
//! Either the replica lags, and the client knows the index from another replica; or the group has never reached the
//! index, and the watch would wait forever. Only the leader can distinguish the two cases, and only if it is asked
//! after the watch has arrived.

use crate::watch::outbox::Outbox;
use std::sync::{Arc, Weak};

/// A watch for an index that this replica has not reached.
pub struct Ahead {
    outbox: Weak<Outbox>,
    id: u32,
    /// Distinguishes the watch from a later one with the same id: each watch has its own copy of the key.
    key: Arc<[u8]>,
    /// The index that the client asks for.
    asked: u64,
    /// The index that the group must have reached for the watch to be valid.
    needed: u64,
}

impl Ahead {
    pub(super) fn new(outbox: &Arc<Outbox>, id: u32, key: Arc<[u8]>, asked: u64, needed: u64) -> Ahead {
        Ahead { outbox: Arc::downgrade(outbox), id, key, asked, needed }
    }

    /// Whether the watch still waits when everything up to `applied` has been applied.
    pub(super) fn waits_at(&self, applied: u64) -> bool {
        self.needed > applied && self.outbox.strong_count() > 0
    }

    /// Ends the watch unless the group has reached its index. `reached` was committed after the watch
    /// arrived.
    pub fn end_if_unreached(&self, reached: u64) {
        if self.needed > reached
            && let Some(outbox) = self.outbox.upgrade()
        {
            outbox.end_ahead(self.id, &self.key, self.asked, reached);
        }
    }
}
