//! Takes a replica whose state cannot be trusted out of service until it is repaired.
//!
//! Such a *damaged* replica refuses reads and watches, and applies nothing: the applied log id moves on, but machine
//! and stored state stay as
//! they are. So its log is not purged either, and whichever state replaces the damaged one can catch up from it. Raft
//! does not notice any of this, so the replica still votes and counts for commits.

use super::{Position, Replica, State};
use crate::group::consensus::types::SnapshotMeta;
use crate::group::storage::snapshot::Received;
use crate::group::storage::stored_state::{self, Database};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use std::io;
use std::sync::atomic::Ordering;

/// The prefix of the damage description for a state in a damaged table.
pub(super) const UNREADABLE: &str = "its records cannot be read";
/// A repair needs this many times the size of the state on disk. The new state is written by a flush, and copied by a
/// compaction or by the start that drops a damaged table. The third copy is for the WAL and the quarantined old state.
const REPAIR_COPIES: u64 = 3;

/// Where a damaged replica gets a sound state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// From its own machine: only the disk is wrong.
    Memory,
    /// From any sound replica, these first.
    Peers(Vec<NodeId>),
    /// From the replica that an administrator has chosen.
    Chosen(NodeId),
    /// From its own disk or any sound replica, as soon as it fits into memory; see `memory`.
    Reload,
}

/// What is wrong with a replica.
#[derive(Clone)]
pub struct Damage {
    pub detail: String,
    pub remedy: Remedy,
    /// The position at which the machine stopped.
    position: Position,
}

impl Damage {
    /// Whether a table has lost records that the machine still has. The stored state then has nothing worth keeping.
    pub fn is_only_unreadable(&self) -> bool {
        self.remedy == Remedy::Memory && self.detail.starts_with(UNREADABLE)
    }
}

impl State {
    /// A later finding replaces an earlier one, unless it would make the replica trust its machine again.
    pub(super) fn mark_damaged(&mut self, remedy: Remedy, detail: &str) {
        let position = match &self.damage {
            Some(_) if remedy == Remedy::Memory => return,
            Some(earlier) => earlier.position.clone(),
            None => self.position(),
        };
        self.damage = Some(Damage { detail: detail.to_owned(), remedy, position });
    }
}

impl Replica {
    /// Stops trusting the state of this epoch. Returns false if another one has replaced it, or is about to.
    pub fn mark_damaged(&self, epoch: u64, remedy: Remedy, detail: &str) -> bool {
        let mut state = self.state.write();
        if state.epoch != epoch || state.is_dropped && state.damage.is_none() {
            return false;
        }
        if remedy != Remedy::Memory {
            self.unloaded_bytes.store(0, Ordering::Release);
        }
        state.mark_damaged(remedy, detail);
        self.is_damaged.store(true, Ordering::Release);
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        drop(state);
        tracing::error!(group = %self.id, detail, "the replica is damaged, and serves nothing until it is repaired");
        self.close_hub();
        true
    }

    /// Ends the watches of a damaged replica.
    pub(super) fn close_hub(&self) {
        self.hub.close(self.damaged_failure());
    }

    /// Whether the replica is damaged, without taking the lock.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Acquire)
    }

    /// Records whether the state of this epoch is disputed.
    pub fn set_disputed(&self, epoch: u64, is_disputed: bool) {
        self.disputed_epoch.store(if is_disputed { epoch } else { 0 }, Ordering::Release);
    }

    /// Whether the state differs from that of another voter, and no majority is known.
    pub fn is_disputed(&self) -> bool {
        // Every request asks this, and the epoch needs the lock.
        let disputed_epoch = self.disputed_epoch.load(Ordering::Acquire);
        disputed_epoch != 0 && disputed_epoch == self.epoch() && !planted::has(Mistake::DisputedStateSent)
    }

    /// What is wrong; None if the replica is not damaged.
    pub fn damage(&self) -> Option<Damage> {
        self.state.read().damage.clone()
    }

    /// Checks that the replica is not damaged.
    ///
    /// # Errors
    /// GROUP_NOT_READY.
    pub fn check_sound(&self) -> Result<(), Failure> {
        if self.is_damaged() && !planted::has(Mistake::DamagedReplicaServes) {
            Err(self.damaged_failure())
        } else {
            Ok(())
        }
    }

    /// Like [`Replica::check_sound`], but an unloaded replica passes: nothing is wrong with its records.
    pub(super) fn check_stored_state(&self) -> Result<(), Failure> {
        if self.unloaded_bytes().is_some() { Ok(()) } else { self.check_sound() }
    }

    fn damaged_failure(&self) -> Failure {
        let what = if self.unloaded_bytes().is_some() { "does not fit into memory" } else { "is damaged" };
        let message =
            format!("the replica of {} on this node {what}; ask another node, and see dtkv status", self.id);
        Failure { retry_after_ms: Some(100), ..Failure::new(Reason::GroupNotReady, message) }
    }

    /// Checks that a state of this size can be stored beside the old one. A write that does not fit would end the process.
    ///
    /// # Errors
    /// When the disk has too little space.
    pub fn check_space_to_store(&self, state_bytes: u64) -> io::Result<()> {
        let needed = REPAIR_COPIES * state_bytes;
        let headroom = self.engine.headroom_for_repair();
        if needed <= headroom {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the disk is too full to store the state again: that needs {needed} bytes, and {headroom} can be \
             spared. Enlarge the disk or free some space without a restart, which would lose what is only in memory"
        )))
    }

    /// Whether this start of the node has preserved the original tables that hold the stored state.
    pub fn has_kept_tables(&self) -> bool {
        self.engine.has_quarantined(self.location().0.family())
    }

    /// Writes the machine of a replica whose remedy is [`Remedy::Memory`] under a new epoch. Blocks the thread.
    ///
    /// # Errors
    /// When the engine fails, the disk lacks space, or the machine is not the remedy any more.
    pub fn store_machine(&self) -> io::Result<(SnapshotMeta, Received)> {
        self.check_space_to_store(self.loaded_bytes())?;
        let _disk = dtkv_host::thread::block_on(self.disk.lock());
        let mut state = self.state.write();
        let has_machine = !state.is_dropped;
        let damage = state.damage.as_mut().filter(|damage| has_machine && damage.remedy == Remedy::Memory);
        let damage = damage.ok_or_else(|| io::Error::other("the state in memory is not trusted"))?;
        // There is one attempt: the machine is gone if the replacement fails.
        damage.remedy = Remedy::Peers(Vec::new());
        let meta = damage.position.clone().into_meta();
        // Taken out, because the lock must not be held for long.
        let machine = std::mem::take(&mut state.machine);
        state.frozen = None;
        drop(state);
        let epoch = self.allocate_epoch();
        let database = Database::of_new(&self.engine);
        let tally = stored_state::store(&self.engine, (self.id, database, epoch), machine.records().map(Ok))?;
        self.state.write().machine = machine;
        Ok((meta, Received { epoch, database, tally }))
    }

    /// Copies the records of the stored state to a new epoch, whatever their tally is. Blocks the thread.
    ///
    /// # Errors
    /// When the engine fails, or the disk lacks space.
    pub fn copy_stored_state(&self) -> io::Result<(SnapshotMeta, Received)> {
        let _disk = dtkv_host::thread::block_on(self.disk.lock());
        let (old_database, old_epoch) = self.location();
        let stored = old_database.records(&self.engine, self.id, old_epoch);
        let sizes = stored.map(|item| item.map(|(key, record)| (key.len() + record.len()) as u64));
        self.check_space_to_store(sizes.sum::<io::Result<u64>>()?)?;
        let epoch = self.allocate_epoch();
        let database = Database::of_new(&self.engine);
        let records = old_database.records(&self.engine, self.id, old_epoch);
        let tally = stored_state::store(&self.engine, (self.id, database, epoch), records)?;
        Ok((self.checkpoint_meta(), Received { epoch, database, tally }))
    }
}
