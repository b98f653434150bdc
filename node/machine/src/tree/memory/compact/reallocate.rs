//! Copies the keys, values and child maps of a tree that has shrunk to new memory. Their old pages, which they shared with
//! the removed nodes, are empty then, and the allocator can return them to the system.

use crate::tree::layout::node::Body;
use crate::tree::layout::slab::Slot;
use crate::tree::layout::walk::Walk;
use crate::tree::{ROOT, Tree};
use std::sync::Arc;

/// A tree is copied when it has lost a third of its size, and at least this much. So a removal costs two copies at most.
const FREED_BYTES_MIN: u64 = if cfg!(test) { 1 } else { 16 << 20 };
/// Copying this many bytes takes about as long as the other work for a node.
const BYTES_PER_NODE: u64 = 4 << 10;

#[derive(Default)]
pub(in crate::tree) struct Reallocation {
    /// The largest size that the tree had before a removal, since the last copy began.
    peak_bytes: u64,
    /// The last key that was copied; None while no copy is in progress.
    after: Option<Arc<[u8]>>,
}

impl Reallocation {
    #[inline]
    pub(in crate::tree) fn record_size(&mut self, bytes: u64) {
        self.peak_bytes = self.peak_bytes.max(bytes);
    }
}

impl Tree {
    /// Copies about `limit` nodes; true when nothing is left to do.
    pub(super) fn reallocate(&mut self, limit: usize, headroom: u64) -> bool {
        // The old pages may all stay in use until the end, so the whole tree has to fit a second time.
        let freed = self.reallocation.peak_bytes.saturating_sub(self.bytes);
        let is_due = freed >= FREED_BYTES_MIN.max(self.bytes / 2) && !self.has_foreign;
        if is_due && self.reallocation.after.is_none() && headroom / 2 >= self.bytes {
            self.reallocation = Reallocation { peak_bytes: self.bytes, after: Some(Arc::default()) };
        }
        if headroom < self.bytes / 2 {
            return true;
        }
        let Some(after) = self.reallocation.after.take() else { return true };

        let slots = self.slots_after(&after, limit);
        // Take all nodes out of their directories first, so that the child maps free their old B-tree nodes.
        for slot in &slots {
            self.disown(*slot);
        }
        for slot in &slots {
            self.reallocate_node(*slot);
        }
        self.reallocation.after = slots.last().map(|slot| self.slab[*slot].key.clone());
        slots.is_empty()
    }

    fn slots_after(&self, key: &[u8], mut limit: usize) -> Vec<Slot> {
        let mut slots = Vec::new();
        for (slot, node) in Walk::after(self, ROOT, key, true).with_slots() {
            slots.push(slot);
            limit = limit.saturating_sub(1 + (node.heap_bytes() / BYTES_PER_NODE) as usize);
            if limit == 0 {
                break;
            }
        }
        slots
    }

    /// Copies a node's data to new memory, and puts the node back into its directory.
    fn reallocate_node(&mut self, slot: Slot) {
        // The indexes of TTLs share the key.
        self.unindex_ttl(slot);
        let node = &mut self.slab[slot];
        node.key = Arc::from(&node.key[..]);
        node.ttl = node.ttl.clone();
        node.body = match &mut node.body {
            Body::Value(value) => Body::value(value),
            // An emptied B-tree keeps its first allocation, so replace it.
            Body::Dir(children) if children.len() == 0 => Body::dir(),
            Body::Dir(children) => Body::Dir(Box::new(std::mem::take(children))),
        };
        let parent = node.parent;
        let key = node.key.clone();
        self.adopt(parent, &key, slot);
    }
}
