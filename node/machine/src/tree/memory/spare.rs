//! Reuses the buffers of keys and values from a tree in the tree that replaces it.
//!
//! Dropping the old tree is not enough: the allocator keeps freed memory for the threads that allocated it, and the
//! thread that loads the new tree would allocate as much again.

use crate::tree::NodeRecord;
use crate::tree::Tree;
use crate::tree::layout::node::Body;
use std::collections::VecDeque;
use std::sync::Arc;

/// Keys, and values with the length that the new tree needs for them, in the order of loading.
#[derive(Default)]
pub struct Spares(VecDeque<Spare>);

pub(in crate::tree) type Spare = (Arc<[u8]>, Arc<[u8]>);

impl Spares {
    /// Keeps the memory of a node if it fits this record. To be called in the order in which the records will be loaded.
    pub fn keep(&mut self, old: &Tree, key: &[u8], record: &[u8]) {
        if let Some(node) = old.find(key).map(|slot| &old.slab[slot])
            && let Body::Value(value) = &node.body
            && NodeRecord::value_len(record) == Some(value.len())
        {
            self.0.push_back((Arc::clone(&node.key), Arc::clone(value)));
        }
    }

    pub(in crate::tree) fn take(&mut self, key: &[u8]) -> Option<Spare> {
        self.0.pop_front_if(|(next, _)| **next == *key)
    }
}
