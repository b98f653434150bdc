//! The present state that a search of the [`Past`] needs. Take the `Past` and this state under the same lock of the
//! machine.

use crate::journal::{Page, PageBudget, Past, Query};
use crate::tree::layout::node::{Body, Node};
use crate::tree::{ROOT, Tree};
use bytes::Bytes;
use dtkv_contract::v1::key_state::Kind;
use dtkv_contract::v1::{self, KeyState};
use std::sync::Arc;

impl Tree {
    /// The journal as it is now.
    pub fn past(&self) -> Past {
        self.journal.past(self.shard())
    }

    /// The present state of a key. A directory above the partitions always exists.
    pub fn key_state(&self, key: &[u8]) -> KeyState {
        if key.is_empty() || self.is_above_partitions(key) {
            return KeyState::new(None);
        }
        let found = self.find_own(key);
        let node = &self.slab[found.unwrap_or_else(|| self.find_nearest(key))];
        if !self.is_permanent(node) {
            return KeyState { kind: Kind::Temporary.into(), ..KeyState::default() };
        }
        if found.is_none() {
            return KeyState::default();
        }
        let index = if node.is_dir() { node.meta.create_index } else { node.meta.update_index };
        KeyState { index, child_count: node.child_count() as u32, ..KeyState::new(shared_value(node)) }
    }

    /// One page of the permanent nodes in a directory, without the implicit ones. The continuation is below the key.
    pub fn permanent_page(&self, query: &Query) -> Page<v1::Node> {
        let dir = if query.key.is_empty() { Some(ROOT) } else { self.find_own(&query.key) };
        let after = query.after_key();
        let path_start = query.key.len() + usize::from(!query.key.is_empty());
        let path = after.get(path_start..).filter(|path| !path.is_empty());
        let mut page = Page::default();
        let mut budget = PageBudget::new(query.limit);
        let mut last = &b""[..];
        for node in dir.into_iter().flat_map(|dir| self.walk_from(dir, path, query.recursive)) {
            let is_listed = self.is_permanent(node) && !self.is_above_partitions(&node.key);
            let value = if is_listed && !query.keys_only { shared_value(node) } else { None };
            // Nodes that are not listed count too, which bounds the time for which the tree is locked.
            if !budget.take(node.key.len() + value.as_ref().map_or(0, Bytes::len)) {
                page.next = Query::position_of(last);
                break;
            }
            last = &node.key;
            if is_listed {
                let key = Bytes::from_owner(Arc::clone(&node.key));
                page.items.push(v1::Node { key, value, dir: node.is_dir(), ..v1::Node::default() });
            }
        }
        page
    }
}

fn shared_value(node: &Node) -> Option<Bytes> {
    match &node.body {
        Body::Value(value) => Some(Bytes::from_owner(Arc::clone(value))),
        Body::Dir(_) => None,
    }
}
