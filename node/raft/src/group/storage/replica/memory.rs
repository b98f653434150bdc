//! Keeps a replica within the memory of its node.
//!
//! Leaders stop growth for a full member, but that is not enough: the group may have grown while the node was away, the
//! limit may have been lowered, and leaders of earlier releases do not know of it. A replica that does not fit is
//! *unloaded*: it has no machine, and behaves like a damaged one (`damage`), so it still stores the log, votes and counts
//! for commits. Its stored state is sound. It serves again once that fits (`store/headroom/memory`), or when the group has shrunk
//! and another replica has sent a copy (`group/integrity/repair`).

use super::{Remedy, Replica, State};
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_base::planted::{self, Mistake};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Replica {
    pub fn memory(&self) -> &MemoryMonitor {
        self.account.node()
    }

    /// The memory that the state takes.
    pub fn loaded_bytes(&self) -> u64 {
        self.account.bytes()
    }

    /// About how much memory the state would take; None unless the replica is unloaded.
    pub fn unloaded_bytes(&self) -> Option<u64> {
        let bytes = self.unloaded_bytes.load(Ordering::Acquire);
        (bytes > 0).then_some(bytes)
    }

    /// Unloads the replica if memory is overrun, or applies backpressure by waiting for a checkpoint if too much is
    /// unsaved. To be called after each entry. `has_grown` says whether the entry of another leader has enlarged the
    /// state.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn stay_within_memory(self: &Arc<Self>, has_grown: bool) -> io::Result<()> {
        let memory = self.memory();
        if has_grown && memory.is_overrun() && !planted::has(Mistake::ReplicaNeverUnloaded) {
            return self.unload().await;
        }
        // Never wait for disk space here: later entries renew locks, and may be the ones that make the checkpoint fit.
        let is_due = self.unsaved_bytes() > memory.unsaved_bytes_max() && !self.lacks_disk_space();
        if is_due && !planted::has(Mistake::CatchUpNotPaced) {
            self.checkpoint_if_space().await?;
            memory.refresh();
        }
        Ok(())
    }

    async fn unload(&self) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        let machine = {
            let mut state = self.state.write();
            if state.damage.is_some() {
                return Ok(());
            }
            let machine = std::mem::take(&mut state.machine);
            self.mark_unloaded(&mut state, machine.bytes());
            machine
        };
        self.close_hub();
        self.tasks.run_blocking("unload", move || drop(machine)).await?;
        self.account.set(0);
        self.memory().refresh();
        Ok(())
    }

    /// Records that the state, which takes this many bytes, is not in memory. The caller closes the hub.
    pub(super) fn mark_unloaded(&self, state: &mut State, bytes: u64) {
        let needed = bytes.div_ceil(1 << 20);
        let limit = self.memory().state().limit_bytes >> 20;
        let detail = format!(
            "its data takes about {needed} MiB, which does not fit into the memory that this node has left of {limit} \
             MiB; it is loaded as soon as it fits. Remove keys, move groups to other nodes, or raise the limit of the \
             container or node.memory_bytes"
        );
        tracing::error!(group = %self.id, detail, "the replica is not loaded; it still votes and stores the log");
        state.mark_damaged(Remedy::Reload, &detail);
        state.is_dropped = true;
        state.frozen = None;
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        self.memory().record_unloaded();
        self.unloaded_bytes.store(bytes.max(1), Ordering::Release);
        self.is_damaged.store(true, Ordering::Release);
    }
}
