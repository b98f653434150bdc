//! Compacts the tree in the background, after a checkpoint has freed the slots of removed nodes.

use super::{Replica, State};
use dtkv_node_base::memory::release_pages;
use std::sync::Arc;
use std::time::Duration;

/// Number of nodes that are moved or copied while the lock is held, which takes about a millisecond ...
const COMPACTED_AT_ONCE: usize = 2_048;
/// ... and the pause after them.
const PAUSE: Duration = Duration::from_millis(3);

impl Replica {
    /// Starts a compaction if the tree needs one, and none is running.
    pub(super) fn compact_if_needed(self: &Arc<Self>) {
        let mut state = self.state.write();
        if state.is_compacting || !self.compact_some(&mut state, 1) {
            return;
        }
        let replica = self.clone();
        // A thread of the runtime would put the copies into the holes of its own pages.
        let compaction = dtkv_host::thread::spawn_blocking(move || {
            while replica.compact_some(&mut replica.state.write(), COMPACTED_AT_ONCE) {
                dtkv_host::thread::sleep(PAUSE);
            }
        });
        tokio::spawn(async move {
            let _ = compaction.await;
            release_pages().await;
        });
    }

    /// Returns whether there is more to do.
    fn compact_some(&self, state: &mut State, limit: usize) -> bool {
        let is_usable = !self.is_closed() && !state.is_dropped && state.damage.is_none();
        state.is_compacting = is_usable && !state.machine.tree.compact(limit, self.memory().room());
        state.is_compacting
    }
}
