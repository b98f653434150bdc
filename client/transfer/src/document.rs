//! The parsed keys of a file, arranged into a tree that the store can hold.

use crate::error::{Error, Result};
use crate::notes::Notes;
use crate::spool::{Spool, SpoolRef};
use crate::{Action, Format, key};
use dtkv_contract::limits::KEY_BYTES_MAX;

pub const OWN_VALUES: &str = "a key that also has children keeps its value in the child %value";

/// The checked content of a file.
#[derive(Default)]
pub struct Document {
    pub(crate) format: Format,
    pub(crate) under: Vec<u8>,
    /// After `arrange`: the values and empty directories in [`key::order`], none of them below another.
    pub(crate) entries: Vec<Entry>,
    pub(crate) spool: Spool,
    pub(crate) notes: Notes,
    /// Why the file seems to lack keys. Pruning is refused then.
    pub(crate) incomplete: Option<Error>,
}

pub struct Entry {
    pub key: Box<[u8]>,
    pub value: SpoolRef,
    pub line: u32,
    pub is_dir: bool,
    pub action: Action,
    /// The beginning of the value that this one replaces.
    pub old: SpoolRef,
    /// Whether the entry is written in [`Stage::FreeSpace`](crate::Stage::FreeSpace).
    pub frees_space: bool,
}

impl Entry {
    pub fn move_to_own_value(&mut self) -> Result<()> {
        self.key = key::own_value(&self.key).into();
        check_length(&self.key, self.line)
    }
}

pub fn check_length(key: &[u8], line: u32) -> Result<()> {
    if key.len() > KEY_BYTES_MAX {
        let cause = format!("a key has {} bytes, but the limit is {KEY_BYTES_MAX}; shorten it", key.len());
        return Err(Error::at(line, cause));
    }
    Ok(())
}

impl Document {
    /// The format in which the file was read.
    pub fn format(&self) -> Format {
        self.format
    }

    pub(crate) fn arrange(&mut self) -> Result<()> {
        // Repeat, because a value that was moved can collide with another one at its new key.
        for _ in 0..crate::NESTING_MAX {
            let rank = |entry: &Entry| (entry.is_dir, entry.line, entry.value);
            self.entries.sort_unstable_by(|a, b| key::order(&a.key, &b.key).then(rank(a).cmp(&rank(b))));
            if !self.resolve_overlaps()? {
                return Ok(());
            }
        }
        Err(Error::new("too many keys below one another have the reserved name %value; rename them"))
    }

    /// Resolves duplicates, and values that also have children, between neighbouring entries. Returns whether a key has
    /// changed.
    fn resolve_overlaps(&mut self) -> Result<bool> {
        let mut kept = 0;
        let mut has_moved = false;
        for at in 0..self.entries.len() {
            if let [entry, next, ..] = &mut self.entries[at..] {
                let is_parent = key::is_below(&next.key, &entry.key);
                if entry.is_dir && is_parent && matches!(self.format, Format::Consul | Format::Etcd) {
                    let text = "export returns the entry of a folder with content only after --keep-folders";
                    self.notes.key(text, &entry.key);
                }
                if is_parent || next.key == entry.key {
                    if entry.is_dir {
                        continue;
                    }
                    if !is_parent && !next.is_dir {
                        self.check_duplicate(at)?;
                        continue;
                    }
                    self.notes.key(OWN_VALUES, &entry.key);
                    entry.move_to_own_value()?;
                    has_moved = true;
                }
            }
            self.entries.swap(kept, at);
            kept += 1;
        }
        self.entries.truncate(kept);
        Ok(has_moved)
    }

    fn check_duplicate(&mut self, at: usize) -> Result<()> {
        let first = &self.entries[at];
        let second = &self.entries[at + 1];
        if self.spool.get(first.value)? == self.spool.get(second.value)? {
            return Ok(());
        }
        let key = key::show(&first.key);
        if !matches!(self.format, Format::Env | Format::Properties) {
            let cause = format!("{key} has another value on line {}; remove one of them", first.line);
            return Err(Error::at(second.line, cause));
        }
        self.notes.add("the last value of a repeated key counts", format!("{key} on line {}", second.line));
        Ok(())
    }
}
