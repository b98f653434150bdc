//! Compares an imported document with the store, and builds the plan. The store's nodes are streamed in listing order,
//! so they are never all in memory.

use crate::difference::Spooled;
use crate::document::{Document, OWN_VALUES, check_length};
use crate::error::{Error, Result};
use crate::key::{self, Expiring};
use crate::plan::{Action, Plan, Stored};
use crate::spool::SpoolRef;
use dtkv_contract::Node;
use dtkv_contract::cost::NODE_BYTES;
use dtkv_contract::keyspace::partition;
use dtkv_contract::plan::Exceptions;
use std::ops::Range;

/// Up to this many children of a directory are looked up one by one, instead of listing all of it.
const LOOKUPS_MAX: usize = 64;
/// How much of a replaced value a preview can show.
const OLD_BYTES_MAX: usize = 256;

/// What an import may change.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiffOptions {
    /// Remove the permanent keys that the file does not have.
    pub prune: bool,
    /// Do not overwrite keys.
    pub if_absent: bool,
    /// The partition depth of the keyspace, or 0 for a numbered group.
    pub partition_depth: u32,
}

/// A node that a [`Diff`] must see, if it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The key, which is empty for the root.
    pub key: Vec<u8>,
    /// Whether everything below it is needed too.
    pub is_recursive: bool,
}

/// A comparison in progress.
pub struct Diff {
    plan: Plan,
    options: DiffOptions,
    exceptions: Exceptions,
    expiring: Expiring,
    /// The ancestors of the current node that will be removed or replaced, from the top down.
    pending_dirs: Vec<(Vec<u8>, DirAction)>,
    keeps_differences: bool,
    /// Whether the current node exists under its key only after a move.
    is_moved: bool,
    /// The size of those parents of entries that already exist in the store.
    parents_bytes: u64,
}

enum DirAction {
    /// The directory is removed. Holds its key in the spool.
    Removed(SpoolRef),
    /// The entry at this position replaces the directory.
    Replaced(usize),
}

impl Diff {
    ///
    /// # Errors
    /// A value is above the partitions, or the file is empty or incomplete and `prune` is set.
    pub fn new(mut document: Document, options: DiffOptions) -> Result<Diff> {
        let depth = options.partition_depth;
        let is_above = |key: &[u8]| partition::of(key, depth).is_none();
        for entry in document.entries.extract_if(.., |entry| is_above(&entry.key)) {
            if !entry.is_dir {
                let cause = format!(
                    "{} is above the partitions: values in this keyspace need keys of at least {depth} segments. \
                     Add levels with --under, or use a keyspace with a smaller partition depth",
                    key::show(&entry.key)
                );
                return Err(Error::at(entry.line, cause));
            }
            document.notes.key("empty directories above the partitions are left out", &entry.key);
        }
        if let Some(error) = document.incomplete.take() {
            if options.prune {
                return Err(Error {
                    cause: format!("{}; --prune needs a complete export", error.cause),
                    ..error
                });
            }
            document.notes.add("the file may be incomplete", error.to_string());
        }
        if options.prune && document.entries.is_empty() {
            return Err(Error::new(
                "the file is empty or has no keys, so --prune would remove everything; use dtkv rm -r for that",
            ));
        }
        let plan = Plan { document, ..Plan::default() };
        Ok(Diff {
            plan,
            options,
            exceptions: Exceptions::default(),
            expiring: Expiring::default(),
            pending_dirs: Vec::new(),
            keeps_differences: false,
            is_moved: false,
            parents_bytes: 0,
        })
    }

    /// Also records where changed values differ, for [`Plan::difference`].
    #[must_use]
    pub fn with_differences(self) -> Diff {
        Diff { keeps_differences: true, ..self }
    }

    /// Leaves these keys as they are, with everything below them. Returns those that name nothing in the file.
    pub fn leave_out(&mut self, exceptions: Exceptions) -> Vec<Vec<u8>> {
        let is_unused = |key: &Vec<u8>| self.at_or_below(key::without_own_value(key)).is_empty();
        let unused = exceptions.keys().map(|key| key.to_vec()).filter(is_unused).collect();
        // A value goes into the child `%value` if the store has a directory, and a preview then names that child.
        self.plan.document.entries.retain(|entry| !exceptions.covers(&key::own_value(&entry.key)));
        self.exceptions = exceptions;
        unused
    }

    /// The nodes to read from the store and pass to [`Diff::see`], in this order.
    pub fn lookups(&self) -> Vec<Lookup> {
        let Document { entries, under, .. } = &self.plan.document;
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Vec::from_iter(
                self.options.prune.then(|| Lookup { key: under.clone(), is_recursive: true }),
            );
        };
        let common = key::lineage(&first.key).rfind(|dir| key::is_below(&last.key, dir)).unwrap_or_default();
        let mut trees: Vec<&[u8]> = Vec::new();
        for entry in entries {
            trees.extend(key::lineage(&entry.key).find(|child| child.len() > common.len()));
            trees.dedup();
            if self.options.prune || trees.len() > LOOKUPS_MAX {
                trees = vec![if self.options.prune { under } else { common }];
                break;
            }
        }
        let above = key::lineage(common).filter(|dir| key::is_below(trees[0], dir)).map(|dir| (dir, false));
        let all = above.chain(trees.iter().map(|tree| (*tree, true)));
        all.map(|(key, is_recursive)| Lookup { key: key.to_vec(), is_recursive }).collect()
    }

    /// Whether [`Plan::atomic`] needs this node. Call this before passing the node to [`Diff::see`].
    pub fn needs(&self, node: &Node) -> bool {
        !self.expiring.covers(&node.key) && (self.options.prune || !self.at_or_below(&node.key).is_empty())
    }

    /// Compares the next node, in the order of a recursive listing.
    ///
    /// # Errors
    /// The file has a key that cannot be written because of this node.
    pub fn see(&mut self, node: &Node) -> Result<()> {
        if self.expiring.covers(&node.key) {
            return Ok(());
        }
        self.leave_directories(&node.key);
        if self.exceptions.covers(&node.key) {
            self.pending_dirs.clear();
            return Ok(());
        }
        let wanted = self.at_or_below(&node.key);
        if self.expiring.begins_at(node) {
            self.pending_dirs.clear();
            if self.options.prune {
                self.plan
                    .document
                    .notes
                    .key("temporary nodes and locks stay, with their directories", &node.key);
            }
            return self.handle_blocked(wanted, node);
        }
        if wanted.is_empty() {
            return self.prune(node);
        }
        let Document { entries, spool, notes, .. } = &mut self.plan.document;
        let entry = &mut entries[wanted.start];
        let is_exact = *entry.key == *node.key;
        match (node.dir, is_exact && !entry.is_dir) {
            (true, false) if is_exact => entry.action = Action::Same,
            (true, false) => {}
            (true, true) => {
                // The entries stay sorted, because none is below this one.
                entry.move_to_own_value()?;
                if self.options.prune && !self.options.if_absent {
                    self.pending_dirs.push((node.key.to_vec(), DirAction::Replaced(wanted.start)));
                } else {
                    notes.key(OWN_VALUES, &node.key);
                }
            }
            (false, true) if spool.get(entry.value)? == value(node) => entry.action = Action::Same,
            (false, true) if self.options.if_absent => entry.action = Action::Kept,
            (false, true) => self.change(wanted.start, value(node))?,
            (false, false) => self.move_aside(wanted.clone(), node)?,
        }
        let is_parent = *self.plan.document.entries[wanted.start].key != *node.key;
        if node.dir && is_parent && !node.key.is_empty() {
            self.parents_bytes += size(&node.key, 0);
        }
        Ok(())
    }

    /// Ends the comparison: keys that were not seen do not exist.
    pub fn finish(mut self) -> Plan {
        self.leave_directories(b"");
        self.plan.sizes.added += self.created_bytes();
        self.plan
    }

    /// The size of the new entries, and of the parents that the store lacks.
    fn created_bytes(&self) -> u64 {
        let mut created: u64 = 0;
        let mut parents: u64 = 0;
        let mut last: &[u8] = b"";
        for entry in &self.plan.document.entries {
            if entry.action == Action::Created {
                created += size(&entry.key, entry.value.bytes());
            }
            // The entries below a directory follow one another.
            let further = key::lineage(&entry.key).rev().skip(1).take_while(|dir| !key::is_below(last, dir));
            if entry.action != Action::Kept {
                parents += further.map(|dir| size(dir, 0)).sum::<u64>();
                last = &entry.key;
            }
        }
        created + parents.saturating_sub(self.parents_bytes)
    }

    /// Marks the entry at this position as replacing the store's value `old`.
    fn change(&mut self, at: usize, old: &[u8]) -> Result<()> {
        let Plan { document: Document { entries, spool, .. }, differences, sizes, .. } = &mut self.plan;
        let entry = &mut entries[at];
        entry.action = Action::Changed;
        entry.old = spool.push(beginning(old))?;
        entry.frees_space = entry.value.bytes() <= old.len() && !self.is_moved;
        if entry.frees_space {
            sizes.freed += (old.len() - entry.value.bytes()) as u64;
        }
        sizes.added += entry.value.bytes().saturating_sub(old.len()) as u64;
        if self.keeps_differences {
            differences.push((at, Spooled::between(old, &spool.get(entry.value)?, spool)?));
        }
        Ok(())
    }

    fn at_or_below(&self, key: &[u8]) -> Range<usize> {
        let entries = &self.plan.document.entries;
        let start = entries.partition_point(|entry| key::order(&entry.key, key).is_lt());
        let inside =
            entries[start..].iter().take_while(|entry| *entry.key == *key || key::is_below(&entry.key, key));
        start..start + inside.count()
    }

    /// Handles entries that a temporary node or a lock blocks: they are skipped with `if_absent`, and an error
    /// otherwise.
    fn handle_blocked(&mut self, wanted: Range<usize>, node: &Node) -> Result<()> {
        for entry in &mut self.plan.document.entries[wanted] {
            if !self.options.if_absent {
                let cause = "is a temporary node or a lock in the store; remove it there or from the file";
                return Err(Error::at(entry.line, format!("{} {cause}", key::show(&node.key))));
            }
            entry.action = Action::Kept;
        }
        Ok(())
    }

    /// Handles a value of the store where the file has a directory.
    fn move_aside(&mut self, wanted: Range<usize>, node: &Node) -> Result<()> {
        let Document { entries, spool, notes, under, .. } = &mut self.plan.document;
        if !key::is_below(&node.key, under) {
            return Err(Error::new(format!(
                "{} is a value in the store; --under needs a directory",
                key::show(&node.key)
            )));
        }
        if self.options.if_absent {
            notes.key("keys below an existing value are left out", &node.key);
            entries[wanted].iter_mut().for_each(|entry| entry.action = Action::Kept);
            return Ok(());
        }
        let moved = Node { key: key::own_value(&node.key).into(), ..node.clone() };
        check_length(&moved.key, entries[wanted.start].line)?;
        let stored = Stored {
            key: spool.push(&node.key)?,
            value: Some(spool.push(value(node))?),
            value_bytes: value(node).len() as u32,
            frees_space: false,
        };
        self.plan.moves.push((stored, node.update_index));
        self.is_moved = true;
        self.see(&moved)?;
        self.is_moved = false;
        Ok(())
    }

    fn prune(&mut self, node: &Node) -> Result<()> {
        let Document { spool, under, .. } = &mut self.plan.document;
        // Directories above the partitions vanish with their content.
        let is_removable = partition::of(&node.key, self.options.partition_depth).is_some();
        if self.options.prune && is_removable && key::is_below(&node.key, under) {
            let key = spool.push(&node.key)?;
            if node.dir {
                self.pending_dirs.push((node.key.to_vec(), DirAction::Removed(key)));
                return Ok(());
            }
            let old = spool.push(beginning(value(node)))?;
            let frees_space = !self.is_moved;
            let value_bytes = value(node).len() as u32;
            self.plan.removals.push(Stored { key, value: Some(old), value_bytes, frees_space });
            if frees_space {
                self.plan.sizes.freed += size(&node.key, value(node).len());
            }
        }
        Ok(())
    }

    /// Schedules the removal or replacement of the directories that the listing has left without finding a node that
    /// must stay.
    fn leave_directories(&mut self, next: &[u8]) {
        while let Some((dir, fate)) = self.pending_dirs.pop_if(|(dir, _)| !key::is_below(next, dir)) {
            match fate {
                DirAction::Removed(key) => {
                    self.plan.removals.push(Stored { key, value: None, value_bytes: 0, frees_space: true });
                    self.plan.sizes.freed += size(&dir, 0);
                }
                DirAction::Replaced(at) => {
                    self.plan.collapses.push((dir, self.plan.document.entries[at].value))
                }
            }
        }
    }
}

fn size(key: &[u8], value_bytes: usize) -> u64 {
    (NODE_BYTES + key.len() + value_bytes) as u64
}

fn value(node: &Node) -> &[u8] {
    node.value.as_deref().unwrap_or_default()
}

fn beginning(value: &[u8]) -> &[u8] {
    let end = str::from_utf8(value).map_or(OLD_BYTES_MAX, |text| text.floor_char_boundary(OLD_BYTES_MAX));
    &value[..value.len().min(end)]
}
