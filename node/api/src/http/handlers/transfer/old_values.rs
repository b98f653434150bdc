//! The whole values that the changes of an import replace. A plan has only their beginnings.

use dtkv_contract::Node;
use dtkv_transfer::Change;
use std::collections::HashMap;

/// The values that the file was compared with, by key. A directory has an empty value.
pub struct OldValues<'a>(HashMap<&'a [u8], &'a [u8]>);

impl<'a> OldValues<'a> {
    pub fn new(nodes: &'a [Node]) -> OldValues<'a> {
        let values = nodes.iter().map(|node| (&node.key[..], node.value.as_deref().unwrap_or_default()));
        OldValues(values.collect())
    }

    /// The value that a change replaces or removes.
    pub fn of(&self, change: &Change) -> Option<&'a [u8]> {
        change.old.as_ref()?;
        let key = &change.key[..];
        // A value that moves into its own directory is still stored under the key of that directory.
        let parent = &key[..key.iter().rposition(|byte| *byte == b'.').unwrap_or(0)];
        self.0.get(key).or_else(|| self.0.get(parent)).copied()
    }
}
