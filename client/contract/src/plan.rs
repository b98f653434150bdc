//! Changes of many keys that happen in one step or not at all: rollback, copy, move and atomic import.
//!
//! The caller reads the keys, makes a [`Plan`] of them, shows it, and passes its edits to the call `Apply`. That writes
//! them as one transaction, which fails if a key that was read has changed. Nothing here calls a cluster.

mod batches;
mod copy;
mod dry_run;
mod exceptions;
#[doc(hidden)]
pub mod pack;
#[cfg(test)]
mod tests;

pub use copy::{CopyOptions, Existing};
pub use exceptions::{EXCEPTIONS_MAX, Exceptions};

use crate::Node;
use crate::key::{by_segment, covers, parent, shown};
use crate::keyspace::partition;
use crate::v1::key_state::Kind;
use crate::v1::{Code, Edit, KeyState, Keyspace};
use bytes::Bytes;
use std::collections::HashMap;
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of keys that one step creates or overwrites.
pub const WRITES_MAX: usize = 10_000;
/// Maximum number of keys that one step removes or only checks.
pub const OTHERS_MAX: usize = 20_000;

/// Why there is no plan, or why it cannot be applied in one step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The current state of the keys does not allow the change.
    #[error("{1}")]
    Keys(Code, String),
    /// The history lacks a value.
    #[error("{0}")]
    NoHistory(String),
    /// The change breaks a rule or a limit.
    #[error("{0}")]
    Invalid(String),
}

/// Edits of permanent keys. Temporary nodes and locks stay as they are, and so do the directories above them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    edits: Vec<Edit>,
    left_alone: Vec<Bytes>,
    excepted: Vec<Bytes>,
    partition_depth: u32,
    /// The source of a move, which is never removed before its copy is written.
    moved: Option<Bytes>,
    /// The bytes that missing parents count against a quota. Known only after the parents have been read.
    parent_bytes: u64,
    removes_first: bool,
}

impl Plan {
    /// Takes one edit for each key, with its present state as `before`. The edits of a `Diff` from the present to an
    /// earlier moment make a rollback.
    ///
    /// # Errors
    /// If the history lacks a value, or a value would lie above the partitions.
    pub fn new(mut edits: Vec<Edit>, partition_depth: u32) -> Result<Plan, Refusal> {
        edits.sort_by(|a, b| by_segment(&a.key, &b.key));
        if let Some(gap) = edits.iter().find_map(|edit| edit.after.as_ref()?.explain_gap(&edit.key)) {
            return Err(Refusal::NoHistory(format!("{gap}; choose a later moment, or leave that key out")));
        }
        // The root and the directories above the partitions cannot be written.
        let is_implicit = |key: &[u8]| key.is_empty() || partition::of(key, partition_depth).is_none();
        if let Some(edit) = edits.iter().find(|edit| is_implicit(&edit.key) && edit.kinds().1 == Kind::Value)
        {
            let message =
                format!("{} cannot be a value, because it is above the partitions", shown(&edit.key));
            return Err(Refusal::Keys(Code::AbovePartition, message));
        }
        edits.retain(|edit| !is_implicit(&edit.key));
        let mut plan = Plan { partition_depth, ..Plan::default() };
        let mut removed_children = HashMap::new();
        for edit in edits.into_iter().rev() {
            plan.add(edit, &mut removed_children);
        }
        plan.edits.reverse();
        plan.left_alone.reverse();
        // A step covers one partition, so it cannot check the keys of another one.
        let first_written = plan.changes().next().map(|edit| edit.key.clone());
        if let Some(written) = first_written {
            let own = partition::of(&written, partition_depth);
            plan.edits
                .retain(|edit| edit.after.is_some() || partition::of(&edit.key, partition_depth) == own);
        }
        Ok(plan)
    }

    /// Adds one edit. The edits below a directory must come before the directory's own.
    fn add(&mut self, edit: Edit, removed_children: &mut HashMap<Bytes, u32>) {
        let child_count = edit.before.as_ref().map_or(0, |before| before.child_count);
        let keeps_children = removed_children.remove(&edit.key).unwrap_or(0) < child_count;
        match edit.kinds() {
            (Kind::Temporary, Kind::Absent | Kind::Temporary) => {}
            (Kind::Temporary, _) => self.left_alone.push(edit.key),
            (Kind::Directory, Kind::Absent | Kind::Value) if keeps_children => self.left_alone.push(edit.key),
            (before, after) => {
                if before != Kind::Absent && after == Kind::Absent {
                    *removed_children.entry(edit.key.slice_ref(parent(&edit.key))).or_default() += 1;
                }
                self.edits.push(edit);
            }
        }
    }

    /// The edits that change a key, sorted by segment.
    pub fn changes(&self) -> impl Iterator<Item = &Edit> {
        self.edits.iter().filter(|edit| edit.after.is_some())
    }

    /// Whether the plan changes nothing.
    pub fn is_empty(&self) -> bool {
        self.changes().next().is_none()
    }

    /// The keys that stay as they are because of a temporary node or a lock at, above or below them.
    pub fn left_alone(&self) -> &[Bytes] {
        &self.left_alone
    }

    /// Returns a warning if the keyspace keeps a history that is too small for the changes of this plan.
    pub fn history_warning(&self, keyspace: &Keyspace) -> Option<String> {
        let (bytes, allowed_bytes) = keyspace.history_shortfall(self.changes().map(Edit::earlier_size))?;
        Some(format!(
            "The history may not hold this change, so it may be impossible to roll back, and may push out all earlier \
             changes: it needs {bytes} bytes in one shard, and one step gets {allowed_bytes}. A larger history size gives \
             it more."
        ))
    }

    /// Whether the keyspace keeps a history that cannot hold the keys that this plan removes. A move that removes only
    /// its source loses nothing.
    pub fn is_removal_too_large(&self, keyspace: &Keyspace) -> bool {
        let removals = || self.changes().filter(|edit| edit.removes());
        let is_moved = |edit: &Edit| self.moved.as_ref().is_some_and(|source| covers(source, &edit.key));
        !removals().all(is_moved) && keyspace.history_shortfall(removals().map(Edit::earlier_size)).is_some()
    }

    /// The edits for the call `Apply`.
    ///
    /// # Errors
    /// If they are too many for one step, or span partitions. [`Plan::batches`] works then.
    pub fn step(&self) -> Result<Vec<Edit>, Refusal> {
        let mut partitions =
            self.edits.iter().filter_map(|edit| partition::of(&edit.key, self.partition_depth));
        if let Some(one) = partitions.next()
            && let Some(other) = partitions.find(|other| *other != one)
        {
            let one = shown(one);
            let other = shown(other);
            let message = format!("one step covers one partition, but this change is in {one} and {other}");
            return Err(Refusal::Keys(Code::CrossPartition, message));
        }
        pack::Step::new(&self.edits).and_then(|step| step.check_cost()).map_err(Refusal::Invalid)?;
        Ok(self.edits.iter().map(Edit::for_request).collect())
    }

    /// A hash of everything that the plan reads and writes, by which a person can approve the plan.
    pub fn digest(&self) -> String {
        let mut hasher = Xxh3::new();
        for edit in &self.edits {
            let (before, after) = edit.kinds();
            let index = edit.before.as_ref().map_or(0, |before| before.index);
            let value = edit.after.as_ref().map_or(&[][..], |after| &after.value);
            for number in [before as u64, after as u64, index, edit.key.len() as u64, value.len() as u64] {
                hasher.update(&number.to_le_bytes());
            }
            hasher.update(&[edit.after.is_some().into()]);
            hasher.update(&edit.key);
            hasher.update(value);
        }
        format!("{:032x}", hasher.digest128())
    }
}

impl Edit {
    /// The kind of the key before and after the edit. Both are equal for an edit that only checks.
    pub fn kinds(&self) -> (Kind, Kind) {
        let before = self.before.as_ref().map_or(Kind::Absent, KeyState::kind);
        (before, self.after.as_ref().map_or(before, KeyState::kind))
    }

    /// Whether it creates or overwrites a key.
    fn writes(&self) -> bool {
        self.after.as_ref().is_some_and(KeyState::exists)
    }

    /// Whether it removes a key, maybe to create it again as another kind.
    fn removes(&self) -> bool {
        let (before, after) = self.kinds();
        before != Kind::Absent && before != after
    }

    /// The key, and the length of its value before the edit.
    fn earlier_size(&self) -> (&Bytes, usize) {
        (&self.key, self.before.as_ref().map_or(0, |before| before.value.len()))
    }

    fn for_request(&self) -> Edit {
        let before = self.before.clone().map(|before| KeyState { value: Bytes::new(), ..before });
        Edit { key: self.key.clone(), before, after: self.after.clone() }
    }
}

impl KeyState {
    /// The state that a read has found. The caller knows whether the node is below a temporary directory.
    pub fn of(node: &Node) -> KeyState {
        let (kind, index) = match node {
            Node { temp: true, .. } | Node { lock: true, .. } => (Kind::Temporary, 0),
            Node { dir: true, .. } => (Kind::Directory, node.create_index),
            _ => (Kind::Value, node.update_index),
        };
        let value = node.value.clone().unwrap_or_default();
        KeyState { kind: kind.into(), value, index, child_count: node.child_count, ..KeyState::default() }
    }

    /// A value or, without one, a directory.
    pub fn new(value: Option<Bytes>) -> KeyState {
        let kind = if value.is_some() { Kind::Value } else { Kind::Directory };
        KeyState { kind: kind.into(), value: value.unwrap_or_default(), ..KeyState::default() }
    }
}
