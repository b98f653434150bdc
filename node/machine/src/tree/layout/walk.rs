//! Iterators over a directory in key order. They use an explicit stack instead of recursion, because a key may have
//! 4,096 segments.

use crate::tree::layout::node::Node;
use crate::tree::layout::segment::ChildIter;
use crate::tree::layout::slab::Slot;
use crate::tree::{ROOT, Tree};
use dtkv_node_base::work;

/// Yields the children of a directory, sorted by segment. A deep walk yields everything below the
/// directory, each subdirectory before its children.
pub(in crate::tree) struct Walk<'a> {
    tree: &'a Tree,
    stack: Vec<ChildIter<'a>>,
    deep: bool,
    skips_foreign: bool,
}

impl<'a> Walk<'a> {
    /// Starts at the first child.
    pub(in crate::tree) fn new(tree: &'a Tree, dir: Slot, deep: bool) -> Walk<'a> {
        let mut walk = Walk { tree, stack: Vec::new(), deep, skips_foreign: false };
        walk.enter(&tree.slab[dir]);
        walk
    }

    /// Starts after `path`, which is relative to the directory. The nodes on the path may be missing; the
    /// walk then starts after the position that they would have.
    pub(in crate::tree) fn after(tree: &'a Tree, dir: Slot, path: &[u8], deep: bool) -> Walk<'a> {
        let mut walk = Walk { tree, stack: Vec::new(), deep, skips_foreign: false };
        let mut node = Some(&tree.slab[dir]);
        for segment in path.split(|byte| *byte == b'.') {
            let Some(children) = node.and_then(Node::children) else { return walk };
            walk.stack.push(children.after(segment));
            node = children.get(segment).map(|slot| &tree.slab[slot]);
        }
        if deep && let Some(node) = node {
            walk.enter(node);
        }
        walk
    }

    /// Skips the nodes that a split has handed to another shard.
    pub(in crate::tree) fn without_foreign(self) -> Walk<'a> {
        Walk { skips_foreign: self.tree.has_foreign, ..self }
    }

    /// Yields each node with its slot.
    pub(in crate::tree) fn with_slots(mut self) -> impl Iterator<Item = (Slot, &'a Node)> {
        std::iter::from_fn(move || self.next_with_slot())
    }

    #[inline]
    fn next_with_slot(&mut self) -> Option<(Slot, &'a Node)> {
        loop {
            let Some(slot) = self.stack.last_mut()?.next() else {
                self.stack.pop();
                continue;
            };
            let node = &self.tree.slab[slot];
            if self.skips_foreign && self.tree.is_foreign(node) {
                continue;
            }
            if self.deep {
                self.enter(node);
            }
            return Some((slot, node));
        }
    }

    fn enter(&mut self, node: &'a Node) {
        self.stack.extend(node.children().map(|children| children.iter()));
    }
}

impl Tree {
    /// Finds the node at the key or, if it is missing, the deepest existing node above it. The search
    /// descends segment by segment: a lookup of each ancestor by its full key would take quadratic time.
    pub(in crate::tree) fn find_nearest(&self, key: &[u8]) -> Slot {
        let mut nearest = ROOT;
        for segment in key.split(|byte| *byte == b'.') {
            work::add(segment.len());
            let children = self.slab[nearest].children();
            match children.and_then(|children| children.get(segment)) {
                Some(child) => nearest = child,
                None => break,
            }
        }
        nearest
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a Node;

    fn next(&mut self) -> Option<&'a Node> {
        self.next_with_slot().map(|(_, node)| node)
    }
}
