//! Dirty tracking for incremental checkpoints. Each changed node is written once, however often it changed.
//!
//! A checkpoint has two steps. [`Tree::freeze_dirty`] fixes the dirty set at one applied index and returns immediately.
//! [`Tree::drain_frozen`] drains the set in pieces, so that a large set does not block the group. Operations may be
//! applied between the pieces, so the set is copy-on-write: before a frozen node changes, its frozen state is saved.

use crate::tree::NodeRecord;
use crate::tree::layout::node::Node;
use crate::tree::layout::slab::Slot;
use crate::tree::layout::walk::Walk;
use crate::tree::{ROOT, Tree};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::tally::{Checksum, Tally};
use std::sync::Arc;

/// A piece ends early if its records are larger than this on average, because they are hashed while the tree is locked.
const DRAINED_BYTES_PER_NODE: u64 = 16 << 10;

/// The records to write, and the keys whose records to delete, in one batch with the applied index.
/// Shares keys and values with the tree. Encode the records after releasing the tree's lock.
#[derive(Debug, Default)]
pub struct Dirty {
    /// Each key once, with its state at the applied index.
    pub changed: Vec<(Arc<[u8]>, NodeRecord)>,
    /// Only keys that were loaded, or drained as changed before.
    pub removed: Vec<Arc<[u8]>>,
    /// Total size of all keys and records.
    pub bytes: u64,
    /// A buffer in which each record is encoded for its checksum.
    scratch: Vec<u8>,
}

impl Dirty {
    pub fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.removed.is_empty()
    }

    fn append(&mut self, mut other: Dirty) {
        self.changed.append(&mut other.changed);
        self.removed.append(&mut other.removed);
        self.bytes += other.bytes;
    }

    fn push_changed(&mut self, node: &mut Node, tally: &mut Tally) {
        node.stored = true;
        let record = node.record();
        self.scratch.clear();
        record.encode(&mut self.scratch);
        let checksum = Checksum::of(&node.key, &self.scratch);
        tally.replace(node.checksum.replace(checksum), Some(checksum));
        self.bytes += (node.key.len() + self.scratch.len()) as u64;
        self.changed.push((Arc::clone(&node.key), record));
    }

    fn push_removed(&mut self, node: &mut Node, tally: &mut Tally) {
        tally.replace(node.checksum.take(), None);
        if node.stored {
            self.bytes += node.key.len() as u64;
            self.removed.push(Arc::clone(&node.key));
        }
    }
}

/// Clean, or the number of the set in which the node last changed. One set collects changes; all others are frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tree) struct Mark(u8);

impl Mark {
    pub(in crate::tree) const CLEAN: Mark = Mark(0);
}

pub(in crate::tree) struct NodeChanges {
    /// Mark of the nodes in `dirty`.
    current: Mark,
    /// Number of sets that `frozen` consists of.
    frozen_sets: u8,
    dirty: Vec<Slot>,
    /// May include nodes that have changed since the freeze and are now in `dirty`.
    frozen: Vec<Slot>,
    /// The frozen state of nodes that changed before they were drained.
    old_states: Dirty,
    /// Always the sum over the checksums of all nodes. A rollback need not restore the tally or the checksums: a node
    /// whose frozen state was saved is still to be drained, which replaces its checksum.
    tally: Tally,
    /// The size of the nodes that a renewal has added to `dirty`. Some may have been removed since.
    renewed_bytes: u64,
}

/// Size of the pending changes at a savepoint.
pub(in crate::tree) struct ChangesLen {
    dirty: usize,
    old_changed: usize,
    old_removed: usize,
    old_bytes: u64,
}

impl NodeChanges {
    pub(in crate::tree) fn len(&self) -> ChangesLen {
        ChangesLen {
            dirty: self.dirty.len(),
            old_changed: self.old_states.changed.len(),
            old_removed: self.old_states.removed.len(),
            old_bytes: self.old_states.bytes,
        }
    }

    /// Drops all changes since the savepoint. None may have been drained since then.
    pub(in crate::tree) fn truncate(&mut self, len: ChangesLen) {
        self.dirty.truncate(len.dirty);
        self.old_states.changed.truncate(len.old_changed);
        self.old_states.removed.truncate(len.old_removed);
        self.old_states.bytes = len.old_bytes;
    }
}

impl Default for NodeChanges {
    fn default() -> NodeChanges {
        let (old_states, tally) = Default::default();
        NodeChanges {
            current: Mark(1),
            frozen_sets: 0,
            dirty: Vec::new(),
            frozen: Vec::new(),
            old_states,
            tally,
            renewed_bytes: 0,
        }
    }
}

impl Tree {
    /// Takes everything that changed since the last call, in one step.
    pub fn take_dirty(&mut self) -> Dirty {
        let mut dirty = Dirty::default();
        self.freeze_dirty();
        self.drain_frozen(usize::MAX, &mut dirty);
        dirty
    }

    /// Fixes the set that [`Tree::drain_frozen`] drains: the current state of everything that changed since
    /// the last call, and of everything not drained before. Detached nodes are freed first, which takes long if there
    /// are many.
    pub fn freeze_dirty(&mut self) {
        debug_assert!(!self.undo.is_open(), "a checkpoint must not contain part of a transaction");
        if !planted::has(Mistake::DetachedNodeSaved) {
            self.free_detached(usize::MAX);
        }
        self.debug_assert_totals();
        // Nodes with a saved frozen state have changed since, so they are in `dirty`.
        self.changes.old_states = Dirty::default();
        self.changes.renewed_bytes = 0;
        // Reset the marks before they wrap around to one that is still in use.
        if self.changes.frozen_sets == u8::MAX - 1 {
            self.thaw();
        }
        let changes = &mut self.changes;
        if changes.frozen.is_empty() {
            changes.frozen = std::mem::take(&mut changes.dirty);
            changes.frozen_sets = 1;
        } else {
            // Merge the sets without updating the marks, because there may be millions of nodes.
            changes.frozen.append(&mut changes.dirty);
            changes.frozen_sets += 1;
        }
        changes.current = Mark(changes.current.0 % u8::MAX + 1);
    }

    /// Verifies the cached totals, but only of a small tree: recomputing them for a large one would block the group.
    fn debug_assert_totals(&self) {
        const NODES_MAX: u64 = 1_024;
        if !cfg!(debug_assertions) || self.nodes > NODES_MAX || self.has_detached() {
            return;
        }
        let mut nodes = 1;
        let mut bytes = self.slab[ROOT].heap_bytes();
        let mut ttls = 0;
        for node in Walk::new(self, ROOT, true) {
            nodes += 1;
            bytes += node.heap_bytes();
            ttls += u64::from(node.ttl.is_some());
        }
        debug_assert_eq!(self.nodes, nodes, "the tree must count each of its nodes");
        debug_assert_eq!(self.bytes, bytes, "the size of the tree must be that of its nodes");
        debug_assert!(
            self.ttl_count() == ttls || planted::has(Mistake::TtlNeverEnds),
            "each of {ttls} TTLs must have a deadline, but there are {}",
            self.ttl_count()
        );
    }

    /// Returns the remaining frozen nodes to `dirty`.
    fn thaw(&mut self) {
        for slot in std::mem::take(&mut self.changes.frozen) {
            if self.is_frozen(slot) {
                self.slab[slot].mark = self.changes.current;
                self.changes.dirty.push(slot);
            }
        }
    }

    /// Drains about `limit` frozen nodes. True when none is left.
    pub fn drain_frozen(&mut self, limit: usize, into: &mut Dirty) -> bool {
        into.append(std::mem::take(&mut self.changes.old_states));
        let kept = self.changes.frozen.len().saturating_sub(limit);
        let slots = self.changes.frozen.split_off(kept);
        into.changed.reserve(slots.len());
        let full = into.bytes.saturating_add(DRAINED_BYTES_PER_NODE.saturating_mul(limit as u64));
        for slot in slots {
            if into.bytes >= full {
                self.changes.frozen.push(slot);
            } else if self.is_frozen(slot) {
                self.drain_node(slot, into);
            }
        }
        if self.has_frozen() {
            return false;
        }
        self.changes.frozen.shrink_to_fit();
        true
    }

    /// Whether a frozen set is still being drained.
    pub(in crate::tree) fn has_frozen(&self) -> bool {
        !self.changes.frozen.is_empty()
    }

    /// The tally of the records on disk. Valid after loading, and whenever a frozen set has been drained to its end.
    pub fn tally(&self) -> Tally {
        self.changes.tally
    }

    pub(in crate::tree) fn add_loaded_checksum(&mut self, slot: Slot, record: &[u8]) {
        let node = &mut self.slab[slot];
        let checksum = Checksum::of(&node.key, record);
        self.changes.tally.replace(node.checksum.replace(checksum), Some(checksum));
    }

    /// Keeps a dirty node in the dirty set after it moved to a new slot. The drain skips the old slot, which is clean.
    pub(in crate::tree) fn keep_dirty_after_move(&mut self, to: Slot) {
        if self.slab[to].mark != Mark::CLEAN {
            self.changes.dirty.push(to);
        }
    }

    /// Upper bound for the number of nodes still to be drained.
    pub fn dirty_count(&self) -> u64 {
        (self.changes.dirty.len() + self.changes.frozen.len()) as u64
    }

    /// Counts the bytes that a renewal makes the next checkpoint rewrite. To be called before the TTL of a node
    /// changes.
    pub(in crate::tree) fn count_renewal(&mut self, slot: Slot) {
        if self.slab[slot].mark != self.changes.current {
            self.changes.renewed_bytes += self.slab[slot].renewal_bytes();
        }
    }

    /// About how many bytes of the next checkpoint are a rewrite of existing data: renewed nodes, and blocks of the
    /// journal. Tiny entries can make this large.
    pub fn rewritten_bytes(&self) -> u64 {
        self.changes.renewed_bytes.min(self.ttls.renewal_bytes) + self.journal.changed_bytes()
    }

    /// How large renewals and removals can make [`Tree::rewritten_bytes`]. A full disk refuses neither.
    pub fn rewritable_bytes(&self) -> u64 {
        let share = if self.journal.is_on() { self.journal.share_at(self.journal_level()) } else { 0 };
        debug_assert!(self.ttls.renewal_bytes <= self.bytes, "temporary nodes are a part of the tree");
        let permanent = self.bytes.saturating_sub(self.ttls.renewal_bytes);
        self.ttls.renewal_bytes + permanent.min(share)
    }

    fn is_frozen(&self, slot: Slot) -> bool {
        self.slab.get(slot).is_some_and(|node| node.mark != Mark::CLEAN && node.mark != self.changes.current)
    }

    fn drain_node(&mut self, slot: Slot, into: &mut Dirty) {
        let node = &mut self.slab[slot];
        node.mark = Mark::CLEAN;
        if node.live {
            return into.push_changed(node, &mut self.changes.tally);
        }
        into.push_removed(node, &mut self.changes.tally);
        let key = std::mem::take(&mut node.key);
        self.index.remove(&key, slot);
        self.slab.release(slot);
    }

    /// Returns a node for modification, after recording the change for undo, a running copy and the next checkpoint.
    /// Every change to the contents of a node's record goes through here.
    #[inline]
    pub(in crate::tree) fn change(&mut self, slot: Slot) -> &mut Node {
        if self.undo.is_open() {
            self.undo.changed(slot, &self.slab[slot]);
        }
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.mark_changed(&self.slab[slot].key);
        }
        if self.slab[slot].mark != self.changes.current {
            self.mark_dirty(slot);
        }
        &mut self.slab[slot]
    }

    fn mark_dirty(&mut self, slot: Slot) {
        if self.is_frozen(slot) {
            self.save_old_state(slot);
        }
        self.slab[slot].mark = self.changes.current;
        self.changes.dirty.push(slot);
    }

    fn save_old_state(&mut self, slot: Slot) {
        let node = &mut self.slab[slot];
        if node.live {
            self.changes.old_states.push_changed(node, &mut self.changes.tally);
        } else {
            // The node stays marked as stored: if this set is frozen again, the removal is still to be drained.
            self.changes.old_states.push_removed(node, &mut self.changes.tally);
        }
    }
}
