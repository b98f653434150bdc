//! Reads several keys and directories together, so that each partition shows one moment.
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::selection::ReadError> {
//! use dtkv_client::selection::{Reach, Selection};
//!
//! let mut selection = Selection::one(b"app.db", Reach::Tree);
//! selection.add(b"flags.read-only", Reach::Node);
//! let nodes = config.read_selection(&selection).await?;
//! println!("{} settings", nodes.below(b"app.db").count());
//! # Ok(())
//! # }
//! ```

mod nodes;
mod read;

pub use nodes::Nodes;

use crate::error::Error;
use bytes::Bytes;
use nodes::{BYTES_MAX, NODES_MAX};
use read::ATTEMPTS_MAX;
use std::collections::BTreeMap;

/// Why a [`Selection`] could not be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// A call has failed.
    #[error("{source}")]
    Store {
        /// The key of the call, if it had only one.
        key: Option<Bytes>,
        /// The error of the call.
        source: Error,
    },
    /// There are too many nodes, or too many bytes.
    #[error("the keys exceed the limit of {NODES_MAX} nodes and {} MiB; read smaller directories", BYTES_MAX >> 20)]
    TooLarge,
    /// The keys did not stay unchanged for as long as a read takes.
    #[error(
        "the keys changed during each of {ATTEMPTS_MAX} reads, so none shows one moment; read fewer or smaller directories"
    )]
    Contended,
}

/// How much of a key is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Only the node of the key.
    Node,
    /// Also everything below it.
    Tree,
}

/// Keys and directories to read together. A key in the tree of another is left out.
#[derive(Clone, Debug, Default)]
pub struct Selection(BTreeMap<Bytes, Reach>);

impl Selection {
    /// A selection of one key.
    pub fn one(key: &[u8], reach: Reach) -> Selection {
        Selection([(Bytes::copy_from_slice(key), reach)].into())
    }

    /// Adds a key. The empty key names the root.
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

    /// Returns whether a read of this selection includes that much of a key.
    pub fn covers(&self, key: &[u8], reach: Reach) -> bool {
        let mut above = std::iter::successors(parent(key), |key| parent(key));
        self.0.get(key).is_some_and(|own| *own >= reach)
            || above.any(|key| self.0.get(key) == Some(&Reach::Tree))
    }

    /// Returns the keys, sorted.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Bytes, Reach)> {
        self.0.iter().map(|(key, reach)| (key, *reach))
    }
}

/// The parent of a key; `None` for the root.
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
        let mut selection = Selection::default();
        for key in ["app", "app.a.b", "app-2", "apple"] {
            selection.add(key.as_bytes(), Reach::Node);
        }
        assert!(!selection.covers(b"app", Reach::Tree) && !selection.covers(b"app.a", Reach::Node));
        selection.add(b"app", Reach::Tree);
        selection.add(b"app.c", Reach::Tree);
        assert_eq!(
            Vec::from_iter(selection.iter().map(|(key, _)| &key[..])),
            ["app", "app-2", "apple"].map(str::as_bytes)
        );
        selection.add(b"", Reach::Tree);
        assert!(selection.iter().len() == 1 && selection.covers(b"x.y", Reach::Tree));
    }
}
