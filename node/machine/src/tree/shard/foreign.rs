//! Lazy removal of *foreign* nodes: those that a split has handed to another shard. Removing them at once would block
//! the group. So reads hide them by the hash of their partition, until later entries have *shed* them.

use crate::tree::layout::node::Node;
use crate::tree::layout::slab::Slot;
use crate::tree::layout::walk::Walk;
use crate::tree::{ApplyContext, ROOT, Tree};
use dtkv_contract::keyspace::partition;
use dtkv_node_base::disk_format::FORMAT_DEEP_SHEDDING;
use std::sync::Arc;

/// One entry visits this many nodes after the first one that it removes or keeps.
const SHED_AT_ONCE: usize = if cfg!(test) { 3 } else { 4_096 };

impl Tree {
    /// Keeps the half of the partitions that stays in a split.
    pub(crate) fn raise_level(&mut self) {
        self.shard.iter_mut().for_each(|shard| shard.level += 1);
        self.hide_foreign();
    }

    /// Marks the tree as still containing foreign nodes, which reads must hide.
    pub(crate) fn hide_foreign(&mut self) {
        self.has_foreign = true;
    }

    /// Whether a node belongs to another shard. An implicit directory does if everything below it does.
    #[inline]
    pub(in crate::tree) fn is_foreign(&self, node: &Node) -> bool {
        if !self.has_foreign {
            return false;
        }
        let Some(shard) = self.shard() else { return false };
        match partition::of(&node.key, shard.partition_depth) {
            Some(partition) => !shard.has(partition),
            None => node
                .children()
                .is_some_and(|children| children.iter().all(|slot| self.is_foreign(&self.slab[slot]))),
        }
    }

    /// Like [`Tree::find`], but hides foreign nodes.
    #[inline]
    pub(in crate::tree) fn find_own(&self, key: &[u8]) -> Option<Slot> {
        self.find(key).filter(|slot| !self.has_foreign || !self.is_foreign(&self.slab[*slot]))
    }

    /// Removes some of the foreign nodes after a key, without events. Returns where to continue; None at the end.
    pub(crate) fn shed(&mut self, at: ApplyContext, after: &[u8]) -> Option<Arc<[u8]>> {
        let mut leaves = Vec::new();
        let mut passed = None;
        let mut is_done = true;
        let mut visited = 0;
        for (slot, node) in Walk::after(self, ROOT, after, true).with_slots() {
            let has_advanced = passed.is_some() || !leaves.is_empty();
            if visited >= SHED_AT_ONCE && has_advanced {
                is_done = false;
                break;
            }
            // Each entry descends through the same directories until they are empty. Those of a deep key would use up
            // its budget, so they do not count.
            visited += usize::from(has_advanced || at.format < FORMAT_DEEP_SHEDDING);
            if !self.is_foreign(node) {
                passed = Some(&node.key);
            } else if node.child_count() == 0 {
                leaves.push(slot);
            }
        }
        let passed = passed.cloned();
        leaves.into_iter().for_each(|slot| self.shed_leaf(at, slot));
        debug_assert!(
            !is_done || !Walk::new(self, ROOT, true).any(|node| self.is_foreign(node)),
            "no foreign node may be left when {:?} has been shed",
            self.shard()
        );
        self.has_foreign = !is_done;
        if is_done {
            return None;
        }
        Some(passed.unwrap_or_else(|| after.into()))
    }

    /// Removes a foreign leaf, and the directories above it that become empty.
    fn shed_leaf(&mut self, at: ApplyContext, mut slot: Slot) {
        while slot != ROOT && self.slab[slot].child_count() == 0 {
            let parent = self.disown(slot);
            self.take_body(slot);
            slot = parent;
        }
        self.touch(at, slot);
    }
}
