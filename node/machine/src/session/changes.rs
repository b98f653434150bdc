//! The dirty set of sessions and markers, for incremental checkpoints.
//!
//! As in the tree, the set is frozen in an instant and drained in pieces. It is copy-on-write: before a frozen session
//! changes, its old state is saved for the checkpoint.

use super::record::Entry;
use super::{ClientId, Sessions, record};
use dtkv_node_base::disk_format::session_key;
use dtkv_node_base::tally::{Checksum, Tally};
use std::collections::{BTreeMap, BTreeSet};

/// Records to write, and clients whose records must be deleted.
#[derive(Debug, Default)]
pub struct Changed {
    /// Each client once, as it was when the set was frozen.
    pub changed: Vec<(ClientId, Vec<u8>)>,
    /// Clients that are no longer known, or never were on disk.
    pub removed: Vec<ClientId>,
}

impl Changed {
    pub fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.removed.is_empty()
    }

    fn push(&mut self, id: ClientId, record: Option<Vec<u8>>) {
        match record {
            Some(record) => self.changed.push((id, record)),
            None => self.removed.push(id),
        }
    }
}

#[derive(Default)]
pub(super) struct SessionChanges {
    /// How many times the set was frozen. A client of the current generation is in `dirty`.
    freezes: u64,
    dirty: BTreeSet<ClientId>,
    frozen: BTreeSet<ClientId>,
    /// The old states of frozen sessions that have changed since.
    old_states: Changed,
    /// The checksums of the records that were last drained or loaded. To save memory, a marker has one only while it is
    /// dirty or frozen: otherwise its record can be computed.
    checksums: BTreeMap<ClientId, Checksum>,
    tally: Tally,
}

impl SessionChanges {
    pub(super) fn generation(&self) -> u64 {
        self.freezes + 1
    }

    /// Updates the checksum and the tally for a client's record that is written or removed.
    pub(super) fn update_checksum(&mut self, id: ClientId, record: Option<&[u8]>) {
        let new = record.map(|record| Checksum::of(&session_key(&id), record));
        let is_clean_marker = record.is_some_and(record::is_marker) && !self.dirty.contains(&id);
        let old = match new.filter(|_| !is_clean_marker) {
            Some(new) => self.checksums.insert(id, new),
            None => self.checksums.remove(&id),
        };
        self.tally.replace(old, new);
    }
}

impl Sessions {
    /// Begins a checkpoint. Freezes, in their current state, all sessions that changed since the last call or have not
    /// been drained yet. [`Sessions::drain_frozen`] returns them.
    pub fn freeze_dirty(&mut self) {
        self.debug_assert_totals();
        let changes = &mut self.changes;
        // Sessions with a saved old state have changed since, so they are in `dirty`.
        changes.old_states = Changed::default();
        changes.frozen.append(&mut changes.dirty);
        changes.freezes += 1;
    }

    /// The size of the sessions with large answers that the next frozen set will have. Each is written as a whole.
    pub fn large_changed_bytes(&self) -> u64 {
        let large = self.large.iter().filter_map(|(_, id)| self.clients.get(id));
        let changed = large.filter(|client| client.generation == self.changes.generation());
        changed.map(|client| client.bytes() as u64).sum()
    }

    /// Verifies the cached size, but only of a small table: recomputing it for a large one would block the group.
    fn debug_assert_totals(&self) {
        const SESSIONS_MAX: usize = 1_024;
        if cfg!(debug_assertions) && self.len() <= SESSIONS_MAX {
            let bytes: usize = self.clients.values().map(|client| client.bytes()).sum();
            debug_assert_eq!(self.bytes, bytes, "the size of the table must be that of its sessions");
        }
    }

    /// Drains at most `limit` frozen sessions, plus all saved old states. Returns true if none are left.
    pub fn drain_frozen(&mut self, limit: usize, into: &mut Changed) -> bool {
        let mut piece = std::mem::take(&mut self.changes.old_states);
        for _ in 0..limit {
            let Some(id) = self.changes.frozen.pop_first() else { break };
            piece.push(id, self.entry(&id).map(record::encode));
        }
        piece.changed.iter().for_each(|(id, record)| self.changes.update_checksum(*id, Some(record)));
        piece.removed.iter().for_each(|id| self.changes.update_checksum(*id, None));
        into.changed.append(&mut piece.changed);
        into.removed.append(&mut piece.removed);
        self.changes.frozen.is_empty()
    }

    /// The tally of the records on disk. Valid after loading, and whenever a frozen set has been drained to its end.
    pub fn tally(&self) -> Tally {
        self.changes.tally
    }

    /// Must be called before a session or marker is added, changed or removed.
    pub(super) fn mark_changed(&mut self, id: &ClientId) {
        self.mark_outgoing(id);
        if self.clients.get(id).is_some_and(|client| client.generation == self.changes.generation()) {
            return;
        }
        let was_clean = self.changes.dirty.insert(*id);
        if self.changes.frozen.remove(id) {
            let record = self.entry(id).map(record::encode);
            self.changes.old_states.push(*id, record);
        } else if was_clean && let Some(marker @ Entry::Marker(_)) = self.entry(id) {
            let checksum = Checksum::of(&session_key(id), &record::encode(marker));
            self.changes.checksums.insert(*id, checksum);
        }
    }
}
