//! The result of reading a selection.

use super::{ReadError, below, parent};
use crate::answer::Node;
use bytes::Bytes;
use std::collections::BTreeMap;

pub(super) const NODES_MAX: usize = 100_000;
pub(super) const BYTES_MAX: usize = 64 << 20;

/// Nodes by their keys: at most 100,000, with 64 MiB.
#[derive(Clone, Default)]
pub struct Nodes {
    nodes: BTreeMap<Bytes, Node>,
    bytes: usize,
}

impl Nodes {
    /// Adds nodes, or replaces those with the same keys.
    ///
    /// # Errors
    /// [`ReadError::TooLarge`].
    pub fn add(&mut self, nodes: impl IntoIterator<Item = Node>) -> Result<(), ReadError> {
        let size = |node: &Node| node.key.len() + node.value.as_ref().map_or(0, Bytes::len);
        for node in nodes {
            self.bytes += size(&node);
            self.bytes -= self.nodes.insert(node.key.clone(), node).as_ref().map_or(0, size);
        }
        if self.nodes.len() > NODES_MAX || self.bytes > BYTES_MAX {
            return Err(ReadError::TooLarge);
        }
        Ok(())
    }

    /// Returns the node of a key; `None` if it does not exist, or was not selected.
    pub fn get(&self, key: &[u8]) -> Option<&Node> {
        self.nodes.get(key)
    }

    /// Everything below a directory, sorted.
    pub fn below<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a Node> + use<'a> {
        below(&self.nodes, key).map(|(_, node)| node)
    }

    /// The direct children of a directory, sorted.
    pub fn children<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Node> {
        self.below(key).filter(move |node| parent(&node.key) == Some(key))
    }

    /// Returns all nodes, sorted.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.nodes.values()
    }

    /// Like [`Nodes::nodes`], by value.
    pub fn into_nodes(self) -> impl Iterator<Item = Node> {
        self.nodes.into_values()
    }
}
