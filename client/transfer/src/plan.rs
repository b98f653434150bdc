//! What an import changes, and in which order.

use crate::difference::Spooled;
use crate::document::{Document, Entry};
use crate::spool::SpoolRef;
use crate::{Difference, key};
use dtkv_contract::v1::Keyspace;
use serde::Serialize;
use std::io;

/// The result of a comparison. Apply [`Plan::moves`], [`Plan::writes`], [`Plan::removals`] and [`Plan::collapses`] in
/// this order, each only after the previous one has succeeded. After an interruption, a new comparison yields the
/// remaining work.
///
/// The iterators fail only if the temporary file of a large import cannot be read.
#[derive(Default)]
pub struct Plan {
    pub(crate) document: Document,
    /// The values to move, each with its update index.
    pub(crate) moves: Vec<(Stored, u64)>,
    pub(crate) removals: Vec<Stored>,
    pub(crate) collapses: Vec<(Vec<u8>, SpoolRef)>,
    /// The differences of changed values, sorted by the position of their entry.
    pub(crate) differences: Vec<(usize, Spooled)>,
    pub(crate) sizes: Sizes,
}

/// A node of the store.
pub struct Stored {
    pub key: SpoolRef,
    pub value: Option<SpoolRef>,
    /// The length of the whole value, of which a removal keeps only the beginning.
    pub value_bytes: u32,
    /// Whether the node is removed in [`Stage::FreeSpace`].
    pub frees_space: bool,
}

/// Selects some of the writes and removals. If the quota is too tight for the usual order, apply those of
/// [`Stage::FreeSpace`] first, and then the plan with those of [`Stage::Rest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    All,
    /// The changes that a full keyspace accepts and that depend on no move: removals, and values that do not grow.
    FreeSpace,
    /// All other changes.
    Rest,
}

impl Stage {
    fn has(self, frees_space: bool) -> bool {
        self == Stage::All || frees_space == (self == Stage::FreeSpace)
    }
}

/// An estimate of a plan's effect on quota usage, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sizes {
    /// Added by new keys, their new parents, and values that grow.
    pub added: u64,
    /// Freed by [`Stage::FreeSpace`].
    pub freed: u64,
}

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// The key is only in the file.
    Created,
    /// The key gets another value.
    Changed,
    /// The store and the file agree.
    Same,
    /// The key differs, but is not overwritten.
    Kept,
    /// A value becomes a directory, and moves to [`own_value`](crate::own_value).
    Moved,
    /// A directory is replaced by the value at its [`own_value`](crate::own_value).
    Collapsed,
    /// The key is only in the store.
    Removed,
}

/// How many keys have each [`Action`]. Parents that are created on the way do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub created: usize,
    pub changed: usize,
    pub same: usize,
    pub kept: usize,
    /// Includes the collapsed ones.
    pub moved: usize,
    pub removed: usize,
}

/// A difference between the file and the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub action: Action,
    /// The full key.
    pub key: Vec<u8>,
    /// The new value; `None` for directories, moves and removals.
    pub value: Option<Vec<u8>>,
    /// Up to 256 bytes of the value that is changed or removed.
    pub old: Option<Vec<u8>>,
}

/// A value whose key must become a directory. In one transaction, remove it and put it at
/// [`own_value`](crate::own_value).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The full key.
    pub key: Vec<u8>,
    /// The value in the store.
    pub value: Vec<u8>,
    /// The update index that the key must still have.
    pub index: u64,
}

impl Plan {
    pub fn counts(&self) -> Counts {
        let count = |action| self.document.entries.iter().filter(|entry| entry.action == action).count();
        Counts {
            created: count(Action::Created),
            changed: count(Action::Changed),
            same: count(Action::Same),
            kept: count(Action::Kept),
            moved: self.moves.len() + self.collapses.len(),
            removed: self.removals.len(),
        }
    }

    /// Estimates the effect on a quota.
    pub fn sizes(&self) -> Sizes {
        self.sizes
    }

    /// Where the value of a changed key differs, after [`Diff::with_differences`](crate::Diff::with_differences).
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub fn difference(&self, key: &[u8]) -> io::Result<Option<Difference>> {
        let found =
            self.differences.binary_search_by(|(at, _)| key::order(&self.document.entries[*at].key, key));
        found.ok().map(|at| self.differences[at].1.get(&self.document.spool)).transpose()
    }

    /// Remarks for the user about the file and the comparison.
    pub fn notes(&self) -> Vec<String> {
        self.document.notes.texts()
    }

    /// All steps in their order, for a preview.
    pub fn changes(&self) -> impl Iterator<Item = io::Result<Change>> {
        let moves = self
            .moves()
            .map(|step| Ok(Change { action: Action::Moved, key: step?.key, value: None, old: None }));
        moves.chain(self.writes()).chain(self.removals()).chain(self.collapses())
    }

    /// The values that are in the way of directories, from the top down.
    pub fn moves(&self) -> impl Iterator<Item = io::Result<Move>> {
        self.moves.iter().map(|(Stored { key, value, .. }, index)| {
            Ok(Move { key: self.get(*key)?, value: self.get(value.unwrap_or_default())?, index: *index })
        })
    }

    /// The values and empty directories to write with their parents, in any order.
    pub fn writes(&self) -> impl Iterator<Item = io::Result<Change>> {
        self.writes_of(Stage::All)
    }

    /// The [`Plan::writes`] of one stage.
    pub fn writes_of(&self, stage: Stage) -> impl Iterator<Item = io::Result<Change>> {
        let is_written = move |entry: &&Entry| {
            matches!(entry.action, Action::Created | Action::Changed) && stage.has(entry.frees_space)
        };
        self.document.entries.iter().filter(is_written).map(|entry| {
            let value = (!entry.is_dir).then(|| self.get(entry.value)).transpose()?;
            let old = (entry.action == Action::Changed).then(|| self.get(entry.old)).transpose()?;
            Ok(Change { action: entry.action, key: entry.key.to_vec(), value, old })
        })
    }

    /// The nodes to remove, each directory after its content. Do not remove them recursively, because a directory may
    /// have new children.
    pub fn removals(&self) -> impl Iterator<Item = io::Result<Change>> {
        self.removals_of(Stage::All)
    }

    /// The [`Plan::removals`] of one stage.
    pub fn removals_of(&self, stage: Stage) -> impl Iterator<Item = io::Result<Change>> {
        self.removals.iter().filter(move |node| stage.has(node.frees_space)).map(
            |Stored { key, value, .. }| {
                let old = value.map(|value| self.get(value)).transpose()?;
                Ok(Change { action: Action::Removed, key: self.get(*key)?, value: None, old })
            },
        )
    }

    /// Whether the keyspace keeps a history that cannot hold the [`Plan::removals`].
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub fn is_removal_too_large(&self, keyspace: &Keyspace) -> io::Result<bool> {
        let mut failure = Ok(());
        let sizes = self.removals.iter().map_while(|node| {
            let key = self.get(node.key).map_err(|error| failure = Err(error)).ok()?;
            Some((key, node.value_bytes as usize))
        });
        let is_too_large = keyspace.history_shortfall(sizes).is_some();
        failure.map(|()| is_too_large)
    }

    /// The directories that become values. In one transaction, remove [`own_value`](crate::own_value) and the key, and
    /// put the value.
    pub fn collapses(&self) -> impl Iterator<Item = io::Result<Change>> {
        self.collapses.iter().map(|(key, value)| {
            Ok(Change {
                action: Action::Collapsed,
                key: key.clone(),
                value: Some(self.get(*value)?),
                old: None,
            })
        })
    }

    fn get(&self, place: SpoolRef) -> io::Result<Vec<u8>> {
        self.document.spool.get(place)
    }
}
