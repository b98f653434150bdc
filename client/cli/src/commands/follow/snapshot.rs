//! The keys that a command needs, and their nodes at one moment.

use crate::output::show;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_client::Node;
use std::collections::BTreeMap;

const NODES_MAX: usize = 100_000;
const BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Only the node of the key.
    Node,
    /// Also everything below it.
    Tree,
}

/// Keys, none of which is in the tree of another.
#[derive(Clone, Debug, Default)]
pub struct Wanted(BTreeMap<Bytes, Reach>);

impl Wanted {
    pub fn one(key: &[u8], reach: Reach) -> Wanted {
        Wanted([(Bytes::copy_from_slice(key), reach)].into())
    }

    pub fn add(&mut self, key: &[u8], reach: Reach) {
        if self.covers(key, reach) {
            return;
        }
        if reach == Reach::Tree {
            let covered: Vec<Bytes> = below(&self.0, key).map(|(key, _)| key.clone()).collect();
            for key in covered {
                self.0.remove(&key);
            }
        }
        self.0.insert(Bytes::copy_from_slice(key), reach);
    }

    pub fn covers(&self, key: &[u8], reach: Reach) -> bool {
        let mut above = std::iter::successors(parent(key), |key| parent(key));
        self.0.get(key).is_some_and(|own| *own >= reach)
            || above.any(|key| self.0.get(key) == Some(&Reach::Tree))
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Bytes, Reach)> {
        self.0.iter().map(|(key, reach)| (key, *reach))
    }
}

/// Nodes by their keys.
#[derive(Default)]
pub struct Snapshot {
    nodes: BTreeMap<Bytes, Node>,
    bytes: usize,
}

impl Snapshot {
    /// Adds nodes, up to the limits.
    pub fn add(&mut self, nodes: impl IntoIterator<Item = Node>) -> Result<(), CommandError> {
        let size = |node: &Node| node.key.len() + node.value.as_ref().map_or(0, Bytes::len);
        for node in nodes {
            self.bytes += size(&node);
            self.bytes -= self.nodes.insert(node.key.clone(), node).as_ref().map_or(0, size);
        }
        if self.nodes.len() > NODES_MAX || self.bytes > BYTES_MAX {
            return Err(CommandError::refused(format!(
                "the keys exceed the limit of {NODES_MAX} nodes and {} MiB; read smaller directories",
                BYTES_MAX >> 20
            )));
        }
        Ok(())
    }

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

    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.nodes.values()
    }

    pub fn into_nodes(self) -> impl Iterator<Item = Node> {
        self.nodes.into_values()
    }
}

/// A key for messages.
pub fn name_of(key: &[u8]) -> String {
    if key.is_empty() { "the root".to_owned() } else { show(key) }
}

/// `None` for the root.
fn parent(key: &[u8]) -> Option<&[u8]> {
    (!key.is_empty()).then(|| &key[..key.iter().rposition(|byte| *byte == b'.').unwrap_or(0)])
}

fn below<'a, T>(
    map: &'a BTreeMap<Bytes, T>,
    key: &[u8],
) -> impl Iterator<Item = (&'a Bytes, &'a T)> + use<'a, T> {
    let prefix = if key.is_empty() { Bytes::new() } else { Bytes::from([key, b"."].concat()) };
    map.range(prefix.clone()..)
        .take_while(move |(key, _)| key.starts_with(&prefix))
        .filter(|(key, _)| !key.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_covers_what_is_below_it_and_no_neighbour() {
        let mut wanted = Wanted::default();
        for key in ["app", "app.a.b", "app-2", "apple"] {
            wanted.add(key.as_bytes(), Reach::Node);
        }
        assert!(!wanted.covers(b"app", Reach::Tree) && !wanted.covers(b"app.a", Reach::Node));
        wanted.add(b"app", Reach::Tree);
        wanted.add(b"app.c", Reach::Tree);
        assert_eq!(Vec::from_iter(wanted.iter().map(|(key, _)| show(key))), ["app", "app-2", "apple"]);
        wanted.add(b"", Reach::Tree);
        assert!(wanted.iter().len() == 1 && wanted.covers(b"x.y", Reach::Tree));
    }
}
