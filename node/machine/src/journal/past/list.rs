//! Reads a key or lists a directory at an earlier moment.

use super::{Past, Unreadable, bytes_of, state_before};
use crate::journal::page::{Page, Paged, Query, Selection, Sorted, earlier_end, key_at};
use bytes::Bytes;
use dtkv_contract::key::{is_below, parent};
use dtkv_contract::v1::key_state::Kind;
use dtkv_contract::v1::{Code, KeyState, Node};
use std::collections::BTreeMap;

impl Past {
    /// A key at an index, given its present state. Returns `None` if it did not exist.
    ///
    /// # Errors
    /// If the journal lacks the key's earlier state.
    pub fn get(&self, key: &Bytes, index: u64, present: KeyState) -> Result<Option<Node>, Unreadable> {
        to_node(key.clone(), self.state(key, index, present), &Query::default())
    }

    /// One page of a directory at an index, given the directory's present state and the same page of the present.
    ///
    /// # Errors
    /// If the journal lacks a part of the page. The inner error is NOT_FOUND or PARENT_NOT_DIR.
    pub fn list(
        &self,
        query: &Query,
        index: u64,
        (directory, present): (KeyState, Page<Node>),
    ) -> Result<Result<Page<Node>, Code>, Unreadable> {
        let directory = self.state(&query.key, index, directory);
        match (directory.kind(), directory.explain_gap(&query.key)) {
            (Kind::Absent, _) => return Ok(Err(Code::NotFound)),
            (Kind::Value, _) => return Ok(Err(Code::ParentNotDir)),
            (_, Some(gap)) => return Err(Unreadable::Gap(gap)),
            (_, None) => {}
        }
        let changed = self.changed_since(query, index, &present.next);
        let next = earlier_end(present.next, changed.next);
        let present = present.items.into_iter().map(|node| (node.position(), node));
        let mut nodes =
            BTreeMap::from_iter(present.filter(|(position, _)| next.is_empty() || *position <= next));
        for (key, state) in changed.items {
            match (Query::position_of(&key), to_node(key, state, query)?) {
                (position, Some(node)) => nodes.insert(position, node),
                (position, None) => nodes.remove(&position),
            };
        }
        Ok(Ok(Page { items: nodes.into_values().collect(), next }.cut(query.limit)))
    }

    /// The keys of a listing that have changed since an index, up to the position `end`, with their states at that
    /// index.
    fn changed_since(&self, query: &Query, index: u64, end: &Bytes) -> Page<(Bytes, KeyState)> {
        let after = query.after_key();
        let end = key_at(end);
        let is_listed = |key| is_below(key, &query.key) && (query.recursive || parent(key) == query.key);
        let is_in_page =
            |key| Sorted(key) > Sorted(&after) && (end.is_empty() || Sorted(key) <= Sorted(&end));
        let mut selection = Selection::new(query.limit);
        for change in self.changes_after(index) {
            if is_listed(change.key) && is_in_page(change.key) && self.is_own(change.key) {
                selection.add(Sorted(change.key), change, bytes_of(&change, query.keys_only));
            }
        }
        let next = selection.end().map(|Sorted(key)| Query::position_of(key)).unwrap_or_default();
        let items = selection.into_items().map(|(_, it)| (Bytes::copy_from_slice(it.key), state_before(&it)));
        Page { items: items.collect(), next }
    }
}

/// Converts a past state to a node. A gap in the journal is an error only if the query needs the missing data.
fn to_node(key: Bytes, state: KeyState, query: &Query) -> Result<Option<Node>, Unreadable> {
    let is_needed = match state.kind() {
        Kind::Value => !query.keys_only,
        Kind::Directory => query.recursive,
        _ => true,
    };
    if let Some(gap) = state.explain_gap(&key)
        && is_needed
    {
        return Err(Unreadable::Gap(gap));
    }
    let exists = state.exists();
    let dir = state.kind() == Kind::Directory;
    let value = (!dir && !query.keys_only).then_some(state.value);
    Ok(exists.then(|| Node { key, value, dir, ..Node::default() }))
}
