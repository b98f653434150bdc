//! Admission control for incoming entries, and the estimates with which the store keeps the node within its memory and
//! disk. See `storage/replica/memory`.

use crate::group::Group;
use crate::group::consensus::offer;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::memory::EntryReservation;
use dtkv_node_base::peer_v1::AppendRequest;
use dtkv_node_machine::tree::Demand;
use openraft::async_runtime::WatchReceiver;
use std::io;

/// While the memory reserve is short, a replica takes entries only if at most this much is queued for the disk.
const QUEUED_BYTES_MAX: usize = 1 << 20;
/// Smaller requests need no memory reservation, so that the large entries of one group do not hold up all others.
const COUNTED_BYTES_MIN: usize = 4 << 10;
/// When a leader should try again if the disk is full.
const DISK_RETRY_AFTER_MS: u32 = 1_000;

impl Group {
    /// What these operations need of the memory of each replica.
    ///
    /// # Errors
    /// While the replica has no state.
    pub fn demand_of(&self, ops: &[u8]) -> Result<Demand, Failure> {
        Ok(self.0.replica.state()?.machine.tree.demand_of(ops))
    }

    /// About how much these operations add to the tree at most.
    ///
    /// # Errors
    /// While the replica has no state.
    pub fn bytes_added_by(&self, ops: &[u8]) -> Result<u64, Failure> {
        Ok(self.0.replica.state()?.machine.tree.bytes_added_by(ops) as u64)
    }

    /// About how much memory the state would take; None unless the replica is unloaded.
    pub fn unloaded_bytes(&self) -> Option<u64> {
        self.0.replica.unloaded_bytes()
    }

    /// Why the replica is unloaded; None if it is not.
    pub(super) fn unloaded_reason(&self) -> Option<String> {
        self.unloaded_bytes()?;
        Some(self.0.replica.damage()?.detail)
    }

    /// The largest state that an unloaded replica can use: it must fit, and be smaller than its own. But a replica that the
    /// quorum needs cannot fall behind, so it stores any state that lets it purge a full log.
    pub(super) fn copy_bytes_max(&self) -> Option<u64> {
        let own = self.unloaded_bytes()?;
        let frees_log = self.is_log_full() && self.unsaved_log_bytes() > self.0.log.log_bytes() / 2;
        let needs_any = frees_log && !self.has_working_quorum(false);
        (!needs_any).then(|| self.0.options.memory.load_capacity().min(own / 16 * 15))
    }

    /// Reserves memory for entries on their way to the disk. Refuses them if memory is short, or the disk lacks space
    /// for the data that they add. The leader then offers them again.
    pub(super) fn reserve_for(&self, append: &AppendRequest) -> Result<Option<EntryReservation>, Failure> {
        // Nothing is stored after a gap, and only the answer shows a new leader that a snapshot is due.
        let has_gap = || append.prev_log_id.is_some_and(|id| id.index > self.last_index());
        if append.entries.is_empty() && (append.offer.is_none() || has_gap()) {
            return Ok(None);
        }
        self.check_log_space(append)?;
        if !self.has_disk_for(append) {
            return Err(self.lacks_disk_for(Limit::FollowerDisk, "entries that grow the data"));
        }
        let memory = &self.0.options.memory;
        let bytes = offer::bytes(append);
        let is_busy = || {
            Failure::overloaded(
                Limit::FollowerMemory,
                "this node is short of memory, and its disk is busy with earlier entries",
                0,
            )
        };
        if !memory.has_reserve() && self.0.log.engine().queue_bytes() > QUEUED_BYTES_MAX {
            return Err(is_busy());
        }
        if bytes < COUNTED_BYTES_MIN {
            return Ok(None);
        }
        let reservation = memory.reserve_for_entries(bytes as u64).ok_or_else(is_busy)?;
        Ok(Some(reservation))
    }

    fn has_disk_for(&self, append: &AppendRequest) -> bool {
        let engine = self.0.log.engine();
        // The catalog is small, and destroying a keyspace to free space begins with a write to it.
        if engine.has_headroom_for_entries() || self.id().0 == CATALOG_GROUP && self.is_of_keyspaces() {
            return true;
        }
        let Some(first) = offer::growing_index(append) else { return true };
        // Accept uncommitted entries if possible: the quorum may need this replica, and later removes cannot commit
        // before them. Leaders admit only few such entries.
        let is_uncommitted = append.leader_commit.is_none_or(|id| id.index < first);
        is_uncommitted && engine.has_headroom_for_snapshot(offer::bytes(append), 0)
    }

    /// The failure for `what` when the disk lacks space for it.
    pub(super) fn lacks_disk_for(&self, limit: Limit, what: &str) -> Failure {
        let me = self.node_id();
        let free = self.0.log.engine().disk_space().free_bytes;
        let message = format!(
            "the disk of {me} has no room for {what}: {free} bytes are free. Remove keys, move groups to other nodes, or \
             enlarge the disk"
        );
        Failure::overloaded(limit, message, DISK_RETRY_AFTER_MS)
    }

    /// The voters, as far as this replica knows.
    pub fn voter_nodes(&self) -> Vec<NodeId> {
        self.0.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    /// On the leader: whether a member is still getting the data from before the last change of the members.
    pub(crate) fn is_copying_to(&self, node: NodeId) -> bool {
        let config = *self.0.raft.server_metrics().borrow_watched().membership_config.log_id();
        self.stored_by(node) < config.map_or(0, |id| id.index())
            || self.0.transport.is_sending_snapshot(node, self.id())
    }

    /// Stops an unloaded replica, so that it can be started again. False if it has a state, or is about to get one.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn stop_if_unloaded(&self) -> io::Result<bool> {
        let guard = self.0.receiving.try_lock();
        if guard.is_err() || self.unloaded_bytes().is_none() {
            return Ok(false);
        }
        self.shutdown().await;
        // The next start assumes that the checkpoint it finds is durable, and purges the log up to there.
        self.0.replica.flush_checkpoints().await?;
        // The next start also reads the log from disk, so flush the queued writes.
        self.0.log.flush().await.map(|()| true)
    }
}
