//! Lazy freeing: the nodes of a very large directory are freed in the background, so that removing it does not block
//! the group.
//!
//! The removal only takes the directory out of its parent. The nodes below it are *detached*: they are still in the key
//! index, but no path from the root leads to them. While there are such nodes, every look-up checks that path. So
//! results never depend on how many have been freed, and each replica frees them at its own rate.

use crate::tree::layout::node::Body;
use crate::tree::layout::slab::Slot;
use crate::tree::{ApplyContext, Tree};
use dtkv_node_base::planted::{self, Mistake};

impl Tree {
    /// Whether [`Tree::free_detached`] has work. Until it is done, detached nodes count for the size of the tree.
    #[inline]
    pub fn has_detached(&self) -> bool {
        !self.detached.is_empty()
    }

    /// Frees up to `limit` detached nodes.
    pub fn free_detached(&mut self, limit: usize) {
        for _ in 0..limit {
            let Some(children) = self.detached.last_mut() else { return };
            match children.pop() {
                Some(slot) if self.slab.get(slot).is_some_and(|node| node.live) && self.is_detached(slot) => {
                    self.free(slot)
                }
                // The child was freed early, and another node may have its slot.
                Some(_) => {}
                None => drop(self.detached.pop()),
            }
        }
    }

    /// Removes a directory without events. The nodes with a TTL are freed at once, because the TTL indexes would reach
    /// them without the check of their path.
    pub(in crate::tree) fn detach(&mut self, at: ApplyContext, dir: Slot, with_ttl: &[Slot]) {
        self.events.has_gap = true;
        with_ttl.iter().for_each(|slot| self.free(*slot));
        let parent = self.disown(dir);
        self.free(dir);
        self.touch(at, parent);
        self.prune(at, parent);
    }

    #[cold]
    pub(in crate::tree) fn is_detached(&self, slot: Slot) -> bool {
        self.find_nearest(&self.slab[slot].key) != slot && !planted::has(Mistake::DetachedNodeFound)
    }

    /// Frees a detached node, and leaves its children for later.
    #[cold]
    pub(in crate::tree) fn free(&mut self, slot: Slot) {
        if let Body::Dir(children) = self.take_body(slot) {
            self.detached.push(*children);
            self.undo.detached(slot);
        }
    }
}
