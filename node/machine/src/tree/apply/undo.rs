//! An in-memory undo log, which makes transactions atomic.
//!
//! While a savepoint is open, the tree logs each change. A rollback undoes the records from the last to the first and
//! restores everything: nodes, orders, events, and the dirty set. Only the free slots may differ, and they never affect
//! a result.

use crate::tree::Meta;
use crate::tree::checkpoint::dirty::{ChangesLen, Mark};
use crate::tree::layout::node::{Body, Node};
use crate::tree::layout::slab::Slot;
use crate::tree::{Counters, Tree, Ttl};
use dtkv_node_base::planted::{self, Mistake};
use std::sync::Arc;

/// The before-image of a node. Changes to the children of a directory are logged separately.
struct BeforeImage {
    parent: Slot,
    mark: Mark,
    stored: bool,
    live: bool,
    lock: bool,
    meta: Meta,
    value: Option<Arc<[u8]>>,
    ttl: Option<Box<Ttl>>,
}

enum UndoRecord {
    /// A node is about to change.
    Changed(Slot, BeforeImage),
    /// A new node took a slot.
    Linked(Slot),
    /// A directory gained a child.
    Adopted(Slot, Arc<[u8]>),
    /// A directory lost a child.
    Disowned(Slot, Arc<[u8]>, Slot),
    /// A removed node lost its body, children included.
    Emptied(Slot, Body),
    /// The children of a removed directory were detached.
    Detached(Slot),
}

/// The undo records of the open savepoint; `None` if no savepoint is open.
#[derive(Default)]
pub(in crate::tree) struct Undo(Option<Vec<UndoRecord>>);

/// The totals and lengths at the start of the savepoint, which a rollback restores.
pub(in crate::tree) struct Savepoint {
    counters: Counters,
    nodes: u64,
    bytes: u64,
    events: usize,
    has_event_gap: bool,
    removed_below: usize,
    changes: ChangesLen,
}

impl Undo {
    #[inline]
    pub(in crate::tree) fn is_open(&self) -> bool {
        self.0.is_some()
    }

    fn push(&mut self, record: UndoRecord) {
        if let Some(records) = &mut self.0 {
            records.push(record);
        }
    }

    #[cold]
    pub(in crate::tree) fn changed(&mut self, slot: Slot, node: &Node) {
        let value = match &node.body {
            Body::Value(value) => Some(Arc::clone(value)),
            Body::Dir(_) => None,
        };
        let Node { parent, mark, stored, live, lock, meta, .. } = *node;
        let ttl = node.ttl.clone();
        self.push(UndoRecord::Changed(
            slot,
            BeforeImage { parent, mark, stored, live, lock, meta, value, ttl },
        ));
    }

    #[inline]
    pub(in crate::tree) fn linked(&mut self, slot: Slot) {
        if self.is_open() {
            self.push(UndoRecord::Linked(slot));
        }
    }

    #[inline]
    pub(in crate::tree) fn adopted(&mut self, dir: Slot, key: &Arc<[u8]>) {
        if self.is_open() {
            self.push(UndoRecord::Adopted(dir, Arc::clone(key)));
        }
    }

    #[inline]
    pub(in crate::tree) fn disowned(&mut self, dir: Slot, key: &Arc<[u8]>, slot: Slot) {
        if self.is_open() {
            self.push(UndoRecord::Disowned(dir, Arc::clone(key), slot));
        }
    }

    pub(in crate::tree) fn detached(&mut self, dir: Slot) {
        self.push(UndoRecord::Detached(dir));
    }

    #[inline]
    pub(in crate::tree) fn emptied(&mut self, slot: Slot, body: Body) {
        if self.is_open() {
            self.push(UndoRecord::Emptied(slot, body));
        }
    }
}

impl Tree {
    /// Starts to log changes. Only one savepoint can be open at a time.
    pub(in crate::tree) fn open_savepoint(&mut self) -> Savepoint {
        debug_assert!(!self.undo.is_open(), "savepoints must not nest");
        self.undo.0 = Some(Vec::new());
        self.journal.hold();
        let changes = self.changes.len();
        Savepoint {
            counters: self.counters,
            nodes: self.nodes,
            bytes: self.bytes,
            events: self.event_count(),
            has_event_gap: self.events.has_gap,
            removed_below: self.events.removed_below,
            changes,
        }
    }

    /// Keeps all changes since the savepoint and closes it.
    pub(in crate::tree) fn commit(&mut self, _savepoint: Savepoint) {
        self.undo.0 = None;
        self.journal.release(true);
    }

    /// Undoes all changes since the savepoint and closes it.
    pub(in crate::tree) fn roll_back(&mut self, savepoint: Savepoint) {
        let records = self.undo.0.take().unwrap_or_default();
        self.journal.release(false);
        if planted::has(Mistake::TxnNotUndone) {
            return;
        }
        records.into_iter().rev().for_each(|record| self.undo_record(record));
        self.counters = savepoint.counters;
        self.nodes = savepoint.nodes;
        self.bytes = savepoint.bytes;
        self.truncate_events(savepoint.events);
        self.events.has_gap = savepoint.has_event_gap;
        self.events.removed_below = savepoint.removed_below;
        self.changes.truncate(savepoint.changes);
    }

    fn undo_record(&mut self, record: UndoRecord) {
        match record {
            UndoRecord::Changed(slot, image) => self.restore(slot, image),
            UndoRecord::Linked(slot) => self.discard(slot),
            UndoRecord::Adopted(dir, key) => {
                if let Body::Dir(children) = &mut self.slab[dir].body {
                    children.remove(&key);
                }
            }
            UndoRecord::Disowned(dir, key, slot) => {
                if let Body::Dir(children) = &mut self.slab[dir].body {
                    children.insert(&key, slot);
                }
            }
            UndoRecord::Emptied(slot, body) => self.slab[slot].body = body,
            UndoRecord::Detached(dir) => {
                self.slab[dir].body = Body::Dir(Box::new(self.detached.pop().unwrap_or_default()));
            }
        }
    }

    fn restore(&mut self, slot: Slot, image: BeforeImage) {
        self.unindex_ttl(slot);
        let node = &mut self.slab[slot];
        node.parent = image.parent;
        node.mark = image.mark;
        node.stored = image.stored;
        node.live = image.live;
        node.lock = image.lock;
        node.meta = image.meta;
        node.ttl = image.ttl;
        if let Some(value) = image.value {
            node.body = Body::Value(value);
        }
        self.index_ttl(slot);
    }

    /// Frees the slot of a node that the undone operations created.
    fn discard(&mut self, slot: Slot) {
        self.unindex_ttl(slot);
        let node = &mut self.slab[slot];
        node.live = false;
        node.ttl = None;
        node.body = Body::Value(Arc::default());
        let key = std::mem::take(&mut node.key);
        self.index.remove(&key, slot);
        self.slab.release(slot);
    }
}
