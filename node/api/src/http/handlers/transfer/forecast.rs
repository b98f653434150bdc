//! What the changes of an import replace, and how much memory they add.

use dtkv_contract::Node;
use dtkv_transfer::{Action, Change};
use std::collections::HashMap;

/// About what a node counts against a quota besides its key and value.
const NODE_BYTES: usize = 180;

/// Follows the changes of a plan, in their order.
pub struct Forecast<'a> {
    /// What the file was compared with. A directory has an empty value.
    values: HashMap<&'a [u8], &'a [u8]>,
    /// Its parents have been counted.
    last_created: Vec<u8>,
    added_bytes: usize,
    replaced_bytes: usize,
}

impl<'a> Forecast<'a> {
    pub fn of(nodes: &'a [Node]) -> Forecast<'a> {
        let values = nodes.iter().map(|node| (&node.key[..], node.value.as_deref().unwrap_or_default()));
        Forecast { values: values.collect(), last_created: Vec::new(), added_bytes: 0, replaced_bytes: 0 }
    }

    /// The whole value that a change replaces or removes.
    pub fn old_value(&self, change: &Change) -> Option<&'a [u8]> {
        change.old.as_ref()?;
        let key = &change.key[..];
        // A value that moves into its own directory is still stored under the key of that directory.
        let parent = &key[..key.iter().rposition(|byte| *byte == b'.').unwrap_or(0)];
        self.values.get(key).or_else(|| self.values.get(parent)).copied()
    }

    pub fn add(&mut self, change: &Change) {
        let value_bytes = change.value.as_ref().map_or(0, Vec::len);
        match change.action {
            Action::Created => {
                self.added_bytes += self.bytes_of_new_parents(&change.key);
                self.added_bytes += NODE_BYTES + change.key.len() + value_bytes;
                self.last_created.clone_from(&change.key);
            }
            Action::Changed => {
                self.added_bytes += value_bytes;
                self.replaced_bytes += self.old_value(change).map_or(0, <[u8]>::len);
            }
            Action::Moved => self.added_bytes += NODE_BYTES + change.key.len(),
            // Removals come last, so they make no room for the writes.
            _ => {}
        }
    }

    pub fn growth_bytes(&self) -> usize {
        self.added_bytes.saturating_sub(self.replaced_bytes)
    }

    /// Keys come in the order of the tree, so this looks at each parent once.
    fn bytes_of_new_parents(&self, key: &[u8]) -> usize {
        let shared = key.iter().zip(&self.last_created).take_while(|(a, b)| a == b).count();
        let ends = (shared..key.len()).filter(|end| key[*end] == b'.');
        let missing = ends.skip_while(|end| self.values.contains_key(&key[..*end]));
        missing.map(|end| NODE_BYTES + end).sum()
    }
}
