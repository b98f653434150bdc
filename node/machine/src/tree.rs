//! The keys of a group: a tree of values and directories, with their metadata. It is one part of the state machine,
//! [`crate::machine::Machine`].
//!
//! The tree is deterministic: it does no I/O, reads no clock and starts no tasks. Its results and its state depend only
//! on the operations applied, never on hash order or memory layout. To check this, compare the [`Tree::digest`] of two
//! replicas.
//!
//! Nodes are stored in a slab. A hash index maps each full key to its node, so reading or overwriting a
//! value takes one look-up at any depth. Each directory keeps its children sorted. A removed node keeps
//! its slot until its removal is drained for writing. A key that is removed and created again before
//! then is drained once, as changed.

mod apply;
mod checkpoint;
mod forecast;
mod history;
mod layout;
mod memory;
mod read;
mod shard;
#[cfg(test)]
pub(crate) mod tests;
mod ttl;

pub use apply::ahead::Lookahead;
pub use apply::event::{Event, EventKind};
pub use checkpoint::digest::{Digest, TreeHasher};
pub use checkpoint::dirty::Dirty;
pub use dtkv_contract::records::{Meta, NodeRecord};
pub use forecast::{Demand, NetGrowth, REGISTRATION_BYTES_MAX};
pub use layout::node::{ListedNode, NodeView};
pub use memory::spare::Spares;
pub use read::list::{ListPage, ListQuery, NODE_OVERHEAD_BYTES, PageToken};
pub use read::scan::{ScanPage, ScanQuery};
pub(crate) use shard::sample::dominant_partition;
pub use shard::sample::{PartitionSizes, Sample};
pub use ttl::annotation::Annotation;
pub(crate) use ttl::inherited::{INHERITED, NOT_STARTED_MS};
pub use ttl::owner::OwnedQuery;
pub use ttl::unrenewed::grants_relied_on;
pub use ttl::{ClientId, Due, Ttl};

use crate::journal::Journal;
use apply::event::Events;
use apply::undo::Undo;
use apply::work_budget::WorkBudget;
use checkpoint::dirty::{Mark, NodeChanges};
use dtkv_contract::limits::{check_key, check_key_or_root};
use dtkv_contract::packed::lock::LockEntry;
use dtkv_contract::v1::{Code, Shard};
use layout::node::{Body, NewNode, Node};
use layout::segment::Children;
use layout::slab::{KeyHash, KeyIndex, Slab, Slot};
use std::sync::Arc;
use ttl::Ttls;

/// The root directory. It is not in the key index, so no write can name it.
const ROOT: Slot = Slot(0);

/// Log index of an entry, and the time at which its leader accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyContext {
    pub index: u64,
    pub time_ms: u64,
    /// Group clock, in ms, which measures TTLs.
    pub clock_ms: u64,
    /// The data format by whose rules the entry is applied; 0 before format 4.
    pub format: u32,
}

/// State of the tree besides its nodes. Restoring a tree must restore the counters too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Highest group clock of all applied entries, in ms.
    pub clock_ms: u64,
    /// Fencing token of the latest grant.
    pub last_token: u64,
    /// Latest ticket. Tickets order the queue of a lock.
    pub last_ticket: u64,
}

/// The tree of one group.
pub struct Tree {
    slab: Slab,
    index: KeyIndex,
    /// The children of removed directories that are still to be freed.
    detached: Vec<Children>,
    /// Memory for the nodes that are about to be loaded.
    spares: Spares,
    changes: NodeChanges,
    events: Events,
    /// Event kind for removals: `Expire` while expired nodes are removed, otherwise `Remove`.
    removal: EventKind,
    ttls: Ttls,
    counters: Counters,
    undo: Undo,
    work_budget: WorkBudget,
    pub(crate) journal: Journal,
    /// How many more nodes below removed directories the current operation may record in the journal.
    recordable_nodes: usize,
    shard: Option<Box<Shard>>,
    /// Whether the current entry assumes another level than the shard has.
    is_level_wrong: bool,
    /// Whether the tree may still store nodes that a split has handed to another shard.
    has_foreign: bool,
    /// On a leader during a split, the nodes that it has yet to copy to the child.
    outgoing: Option<Box<shard::copy::Outgoing>>,
    reallocation: memory::compact::Reallocation,
    nodes: u64,
    bytes: u64,
}

/// A record that cannot be loaded, because the stored data is damaged or comes from a newer release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record of key \"{}\" cannot be loaded: {what}", key.escape_ascii())]
pub struct BadRecord {
    pub key: Vec<u8>,
    pub what: &'static str,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree::new()
    }
}

impl Tree {
    /// Creates a tree with an empty root.
    pub fn new() -> Tree {
        let root = Node {
            key: Arc::default(),
            parent: ROOT,
            mark: Mark::CLEAN,
            stored: true,
            checksum: None,
            live: true,
            lock: false,
            meta: Meta::default(),
            body: Body::dir(),
            ttl: None,
        };
        let bytes = root.heap_bytes();
        let mut slab = Slab::default();
        slab.insert(root);
        Tree {
            slab,
            index: KeyIndex::new(),
            detached: Vec::new(),
            spares: Spares::default(),
            changes: NodeChanges::default(),
            events: Events::default(),
            removal: EventKind::Remove,
            ttls: Ttls::default(),
            counters: Counters::default(),
            undo: Undo::default(),
            work_budget: WorkBudget::default(),
            journal: Journal::default(),
            recordable_nodes: 0,
            shard: None,
            is_level_wrong: false,
            has_foreign: false,
            outgoing: None,
            reallocation: Default::default(),
            nodes: 1,
            bytes,
        }
    }

    /// Returns one node; the empty key names the root.
    ///
    /// # Errors
    /// `INVALID_KEY`, `KEY_TOO_LONG`, `NOT_FOUND`.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Result<NodeView<'_>, Code> {
        if let Some(slot) = self.find_own(key) {
            return Ok(NodeView(&self.slab[slot]));
        }
        check_key_or_root(key)?;
        if key.is_empty() { Ok(NodeView(&self.slab[ROOT])) } else { Err(self.not_found_code(key)) }
    }

    /// Returns the node or, if it does not exist, its deepest existing ancestor.
    pub fn nearest(&self, key: &[u8]) -> NodeView<'_> {
        NodeView(&self.slab[self.find_nearest(key)])
    }

    /// Appends the packed result of a get. The remaining TTL is relative to `clock_ms`.
    #[inline]
    pub fn pack_get(&self, key: &[u8], clock_ms: u64, out: &mut Vec<u8>) {
        match self.get(key) {
            Ok(node) => node.pack(clock_ms, out),
            Err(code) => out.push(code as u8),
        }
    }

    /// Provides preallocated buffers, which [`Tree::load`] reuses where they fit.
    pub fn set_spares(&mut self, spares: Spares) {
        self.spares = spares;
    }

    /// Loads one node from its record. Keys must arrive in byte order, so that parents precede children.
    ///
    /// # Errors
    /// When the record is damaged, the key already exists, or its parent does not.
    pub fn load(&mut self, key: &[u8], record: &[u8]) -> Result<(), BadRecord> {
        let (spare_key, spare_value) = self.spares.take(key).unzip();
        let loaded = NodeRecord::decode_into(record, spare_value).and_then(|record| match key {
            [] => self.load_root(record),
            _ => self.load_node(&spare_key.unwrap_or_else(|| Arc::from(key)), record),
        });
        let slot = loaded.map_err(|what| BadRecord { key: key.to_vec(), what })?;
        self.add_loaded_checksum(slot, record);
        Ok(())
    }

    /// Returns the state to save along with the nodes.
    #[inline]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Restores the state that was saved along with the nodes.
    pub fn restore_counters(&mut self, counters: Counters) {
        self.counters = counters;
    }

    fn load_root(&mut self, record: NodeRecord) -> Result<Slot, &'static str> {
        if record.value.is_some() || record.ttl.is_some() || record.lock {
            return Err("the root is a plain directory");
        }
        self.slab[ROOT].meta = record.meta;
        Ok(ROOT)
    }

    fn load_node(&mut self, key: &Arc<[u8]>, record: NodeRecord) -> Result<Slot, &'static str> {
        check_key(key).map_err(|_| "the key breaks the syntax")?;
        let hash = self.index.hash(key);
        if self.index.find(&self.slab, hash, key).is_some() {
            return Err("the key is there already");
        }
        let parent = match &key[..layout::segment::last_segment_start(key)] {
            [] => ROOT,
            [parent @ .., _dot] => self.find(parent).ok_or("its parent is not there")?,
        };
        if !self.slab[parent].is_dir() {
            return Err("its parent is not a directory");
        }
        if record.lock {
            self.check_lock_record(parent, &record)?;
        }
        let node = Node {
            key: Arc::clone(key),
            parent,
            mark: Mark::CLEAN,
            stored: true,
            checksum: None,
            live: true,
            lock: record.lock,
            meta: record.meta,
            body: record.value.map_or_else(Body::dir, Body::Value),
            ttl: record.ttl,
        };
        Ok(self.link(hash, node))
    }

    fn check_lock_record(&self, parent: Slot, record: &NodeRecord) -> Result<(), &'static str> {
        let Some(value) = &record.value else {
            return if record.ttl.is_none() { Ok(()) } else { Err("it is a lock with a ttl of its own") };
        };
        if !self.slab[parent].lock || record.ttl.is_none() || LockEntry::read(value).is_none() {
            return Err("it is no sound entry of a lock");
        }
        Ok(())
    }

    /// Number of nodes that the digest covers. May read the whole tree.
    pub fn visible_count(&self) -> u64 {
        if self.has_detached() {
            1 + layout::walk::Walk::new(self, ROOT, true).count() as u64
        } else {
            self.nodes
        }
    }

    /// Number of nodes, including the root and detached nodes.
    #[inline]
    pub fn node_count(&self) -> u64 {
        self.nodes
    }

    /// Approximate heap usage, in bytes.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    #[inline]
    fn find(&self, key: &[u8]) -> Option<Slot> {
        let slot = self.index.find(&self.slab, self.index.hash(key), key)?;
        let is_removed = !self.slab[slot].live || self.has_detached() && self.is_detached(slot);
        (!is_removed).then_some(slot)
    }

    /// Creates a node in a directory. The key must be free.
    fn insert(&mut self, at: ApplyContext, parent: Slot, key: &[u8], new: NewNode<'_>) -> Slot {
        let meta = Meta {
            create_index: at.index,
            create_time_ms: at.time_ms,
            update_index: at.index,
            update_time_ms: at.time_ms,
        };
        let value = new.value;
        let slot = self.place(parent, key, meta, new);
        let node = &self.slab[slot];
        self.events.written(node, !self.is_permanent(node), value, 0);
        self.touch(at, parent);
        slot
    }

    /// Like [`Tree::insert`], but emits no event and does not update the directories above.
    #[inline]
    fn place(&mut self, parent: Slot, key: &[u8], meta: Meta, new: NewNode<'_>) -> Slot {
        let hash = self.index.hash(key);
        match self.index.find(&self.slab, hash, key) {
            Some(slot) => self.revive(slot, parent, meta, new),
            None => {
                let key = Arc::from(key);
                let node = Node {
                    key,
                    parent,
                    mark: Mark::CLEAN,
                    stored: false,
                    checksum: None,
                    live: true,
                    lock: new.lock,
                    meta,
                    body: new.body(),
                    ttl: new.ttl,
                };
                let slot = self.link(hash, node);
                self.change(slot);
                slot
            }
        }
    }

    /// Stores a new node, and adds it to the key index and to its directory.
    fn link(&mut self, hash: KeyHash, node: Node) -> Slot {
        let key = Arc::clone(&node.key);
        let parent = node.parent;
        self.nodes += 1;
        self.bytes += node.heap_bytes();
        let slot = self.slab.insert(node);
        self.index.insert(hash, slot);
        self.undo.linked(slot);
        self.adopt(parent, &key, slot);
        slot
    }

    /// Creates a node in the slot that a removed or detached node with the same key still occupies.
    fn revive(&mut self, slot: Slot, parent: Slot, meta: Meta, new: NewNode<'_>) -> Slot {
        if self.slab[slot].live {
            self.free(slot);
        }
        let node = self.change(slot);
        node.live = true;
        node.parent = parent;
        node.lock = new.lock;
        node.meta = meta;
        node.body = new.body();
        node.ttl = new.ttl;
        let key = Arc::clone(&node.key);
        let bytes = node.heap_bytes();
        self.nodes += 1;
        self.bytes += bytes;
        self.adopt(parent, &key, slot);
        slot
    }

    /// Adds a node to its directory and, if it has a TTL, to the TTL indexes.
    fn adopt(&mut self, parent: Slot, key: &Arc<[u8]>, slot: Slot) {
        if let Body::Dir(children) = &mut self.slab[parent].body {
            children.insert(key, slot);
            self.undo.adopted(parent, key);
        }
        if self.slab[slot].ttl.is_some() {
            self.index_ttl(slot);
        }
    }

    /// Replaces the value of a node that is not a directory.
    #[inline]
    fn overwrite(&mut self, at: ApplyContext, slot: Slot, value: &[u8]) {
        self.record_overwrite(slot);
        let node = self.change(slot);
        let before = node.heap_bytes();
        let renewal_before = node.renewal_bytes();
        node.set_value(value);
        let prev_index = std::mem::replace(&mut node.meta.update_index, at.index);
        node.meta.update_time_ms = at.time_ms;
        let parent = node.parent;
        let after = node.heap_bytes();
        let node = &self.slab[slot];
        self.events.written(node, !self.is_permanent(node), Some(value), prev_index);
        self.bytes = self.bytes - before + after;
        self.ttls.renewal_bytes = self.ttls.renewal_bytes + self.slab[slot].renewal_bytes() - renewal_before;
        self.touch(at, parent);
    }

    /// Removes a node and its entry in the directory. The caller has already removed everything below it.
    fn unlink(&mut self, at: ApplyContext, slot: Slot) {
        let parent = self.disown(slot);
        self.empty_slot(slot);
        self.touch(at, parent);
        self.prune(at, parent);
    }

    /// Takes a node out of its directory, and returns the directory.
    fn disown(&mut self, slot: Slot) -> Slot {
        let node = &self.slab[slot];
        let parent = node.parent;
        let key = Arc::clone(&node.key);
        if let Body::Dir(children) = &mut self.slab[parent].body {
            children.remove(&key);
            self.undo.disowned(parent, &key, slot);
        }
        parent
    }

    /// Marks a node as removed and drops its content. The caller removes it from its directory, or removes
    /// that directory too.
    fn empty_slot(&mut self, slot: Slot) {
        let node = &self.slab[slot];
        self.events.removed(self.removal, node, !self.is_permanent(node));
        let body = self.take_body(slot);
        self.undo.emptied(slot, body);
    }

    /// Marks a node as removed, without an event.
    fn take_body(&mut self, slot: Slot) -> Body {
        if self.slab[slot].ttl.is_some() {
            self.unindex_ttl(slot);
        }
        let node = self.change(slot);
        let bytes = node.heap_bytes();
        node.live = false;
        let body = std::mem::replace(&mut node.body, Body::Value(Arc::default()));
        node.lock = false;
        node.ttl = None;
        self.reallocation.record_size(self.bytes);
        self.nodes -= 1;
        self.bytes -= bytes;
        body
    }

    /// Updates the index and time of a directory and of all directories above it. Stops at a directory that
    /// already has this index, because those above it have it too.
    #[inline]
    fn touch(&mut self, at: ApplyContext, dir: Slot) {
        let mut slot = dir;
        loop {
            if self.slab[slot].meta.update_index == at.index {
                return;
            }
            let node = self.change(slot);
            node.meta.update_index = at.index;
            node.meta.update_time_ms = at.time_ms;
            if slot == ROOT {
                return;
            }
            slot = node.parent;
        }
    }
}
