//! Compacts the tree in the background, after a checkpoint has freed the slots of removed nodes.
//!
//! A compaction may take as much memory again as the tree has. So only one replica of a node compacts at a time, or
//! each would count on the same headroom.

use super::{Replica, State};
use dtkv_node_base::memory::release_pages;
use std::sync::Arc;
use std::time::Duration;

/// Number of nodes that are moved or copied while the lock is held, which takes about a millisecond.
const COMPACTED_AT_ONCE: usize = 2_048;
/// The pause between two batches.
const PAUSE: Duration = Duration::from_millis(3);

impl Replica {
    /// To be called after each checkpoint.
    pub(super) fn compact_if_needed(self: &Arc<Self>) {
        if std::mem::replace(&mut self.state.write().is_compacting, true) {
            return;
        }
        let replica = Arc::downgrade(self);
        let compaction_lock = self.compaction_lock.clone();
        self.tasks.spawn("compaction", async move {
            let _guard = compaction_lock.lock().await;
            let Some(replica) = replica.upgrade().filter(|replica| replica.begin_compaction()) else {
                return;
            };
            let compacting = replica.clone();
            // Use a blocking thread. A runtime thread would allocate the copies in the holes of its own pages.
            let _ = replica.tasks.run_blocking("compaction", move || compacting.finish_compaction()).await;
            release_pages().await;
            replica.memory().refresh();
        });
    }

    /// Returns whether there is anything to do.
    fn begin_compaction(&self) -> bool {
        let mut state = self.state.write();
        // Skip the compaction if a checkpoint has begun meanwhile. That checkpoint requests another one.
        state.is_compacting = state.frozen.is_none();
        state.is_compacting && self.compact_some(&mut state, 1)
    }

    fn finish_compaction(&self) {
        loop {
            dtkv_host::thread::sleep(PAUSE);
            self.memory().refresh();
            if !self.compact_some(&mut self.state.write(), COMPACTED_AT_ONCE) {
                return;
            }
        }
    }

    /// Returns whether there is more to do.
    fn compact_some(&self, state: &mut State, limit: usize) -> bool {
        let is_usable = !self.is_closed() && !state.is_dropped && state.damage.is_none();
        state.is_compacting =
            is_usable && !state.machine.tree.compact(limit, self.memory().growth_headroom());
        state.is_compacting
    }
}
