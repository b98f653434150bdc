//! Limits the work of an entry that depends on the tree, and so cannot be judged before the entry is applied.
//!
//! An entry of several calls never reaches these limits; see `dtkv_contract::cost`.

use crate::keyspace::RULES_IN_ENTRY;
use crate::planted::{self, Fault};
use dtkv_contract::limits::{ANSWER_BYTES_MAX, FAILED_REMOVES_MAX};

/// A directory with more nodes below it is large. Changing this changes the results of entries.
pub(super) const SMALL_DIRECTORY_NODES_MAX: usize = 256;

/// What the current entry may still do.
#[derive(Default)]
pub(super) struct Allowance {
    read_bytes: usize,
    failed_removes: usize,
    /// Whether the current operation or transaction has visited the contents of a large directory.
    has_visited: bool,
}

impl Allowance {
    /// The allowance of a whole entry. Earlier formats had no limits.
    pub(super) fn of_entry(format: u32) -> Allowance {
        let is_limited = format >= RULES_IN_ENTRY && !planted::has(Fault::EntryUnlimited);
        let limit = |max| if is_limited { max } else { usize::MAX };
        Allowance {
            read_bytes: limit(ANSWER_BYTES_MAX),
            failed_removes: limit(FAILED_REMOVES_MAX),
            has_visited: false,
        }
    }

    /// Whether a get may return this many bytes. They stay spent if its transaction fails.
    pub(super) fn read(&mut self, bytes: usize) -> bool {
        self.read_bytes.checked_sub(bytes).map(|left| self.read_bytes = left).is_some()
    }

    /// Whether a remove may visit the contents of a large directory.
    pub(super) fn visit(&mut self) -> bool {
        self.has_visited = self.failed_removes > 0;
        self.has_visited
    }

    /// Ends a remove or a transaction. Only failed visits count, because the others cannot be repeated.
    pub(super) fn settle(&mut self, has_failed: bool) {
        self.failed_removes -= usize::from(std::mem::take(&mut self.has_visited) && has_failed);
    }
}
