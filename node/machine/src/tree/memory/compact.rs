//! Defragments the tree's memory after many removals. A split removes every other node, which frees no whole chunk of
//! the slab and no whole page of the allocator. So nodes move from the end of the slab into its holes, and `reallocate`
//! empties the pages.

mod reallocate;

use crate::tree::Tree;
use crate::tree::layout::node::Body;
use crate::tree::layout::slab::Slot;

pub(in crate::tree) use reallocate::Reallocation;

/// A directory with more children is not moved, because each child refers to its slot.
const CHILDREN_MAX: usize = 4_096;

impl Tree {
    /// Does one step of about `limit` nodes, and returns true when nothing is left to do before the next checkpoint. It
    /// may temporarily use up to `headroom` more bytes. No result or record changes.
    pub fn compact(&mut self, limit: usize, headroom: u64) -> bool {
        // A detached node has no parent in which its slot could be updated.
        if self.has_detached() {
            return true;
        }
        !self.has_frozen() && self.fill_holes(limit) && self.reallocate(limit, headroom)
    }

    fn fill_holes(&mut self, mut limit: usize) -> bool {
        while let Some(slot) = self.slab.next_to_move() {
            let node = self.slab.get(slot).filter(|node| node.live && node.child_count() <= CHILDREN_MAX);
            limit = limit.saturating_sub(1 + node.map_or(0, |node| node.child_count()));
            if node.is_some() {
                self.move_node(slot);
            }
            if limit == 0 {
                return false;
            }
        }
        true
    }

    fn move_node(&mut self, from: Slot) {
        let key = self.slab[from].key.clone();
        let parent = self.slab[from].parent;
        self.unindex_ttl(from);
        self.index.remove(&key, from);
        let to = self.slab.move_forward(from);
        self.index.insert(self.index.hash(&key), to);
        self.index_ttl(to);
        self.keep_dirty_after_move(to);
        if let Body::Dir(siblings) = &mut self.slab[parent].body {
            siblings.insert(&key, to);
        }
        for child in Vec::from_iter(self.slab[to].children().into_iter().flat_map(|children| children.iter()))
        {
            // The queue of a lock is keyed by the slot of its directory.
            self.unindex_ttl(child);
            self.slab[child].parent = to;
            self.index_ttl(child);
        }
    }
}
