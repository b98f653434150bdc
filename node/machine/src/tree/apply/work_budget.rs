//! A work budget for each entry. The cost of gets and recursive removes depends on the tree, so it cannot be checked
//! before the entry is applied.
//!
//! An entry of several calls never reaches these limits; see `dtkv_contract::cost`.

use dtkv_contract::limits::{ANSWER_BYTES_MAX, FAILED_REMOVES_MAX};
use dtkv_node_base::disk_format::FORMAT_RULES_IN_ENTRY;
use dtkv_node_base::planted::{self, Mistake};

/// A remove or transaction that visits more nodes than this below directories is *large*. Changing this changes the
/// results of entries.
const SMALL_VISIT_NODES_MAX: usize = 256;

/// The remaining budget of the current entry.
#[derive(Default)]
pub(in crate::tree) struct WorkBudget {
    read_bytes: usize,
    failed_removes: usize,
    /// Nodes that the current remove or transaction has visited while it was small.
    visited_nodes: usize,
    /// Whether the current remove or transaction has become large.
    is_large: bool,
}

impl WorkBudget {
    /// The allowance of a whole entry. Earlier formats had no limits.
    pub(in crate::tree) fn of_entry(format: u32) -> WorkBudget {
        let is_limited = format >= FORMAT_RULES_IN_ENTRY && !planted::has(Mistake::EntryUnlimited);
        let limit = |max| if is_limited { max } else { usize::MAX };
        WorkBudget {
            read_bytes: limit(ANSWER_BYTES_MAX),
            failed_removes: limit(FAILED_REMOVES_MAX),
            ..WorkBudget::default()
        }
    }

    /// Charges a get of this many bytes, and returns whether it fits. The bytes stay spent if its transaction fails.
    pub(in crate::tree) fn read(&mut self, bytes: usize) -> bool {
        let Some(left) = self.read_bytes.checked_sub(bytes) else { return false };
        self.read_bytes = left;
        true
    }

    /// Whether a remove may visit the contents of a directory. `count` counts its nodes up to a limit.
    pub(in crate::tree) fn visit(&mut self, count: impl FnOnce(usize) -> usize) -> bool {
        if !self.is_large {
            let left = SMALL_VISIT_NODES_MAX - self.visited_nodes;
            let nodes = count(left + 1);
            if nodes <= left && !planted::has(Mistake::SmallRemovesCharged) {
                self.visited_nodes += nodes;
                return true;
            }
        }
        self.is_large = self.failed_removes > 0;
        self.is_large
    }

    /// Ends a remove or a transaction. Only a large one that failed is charged: a successful removal cannot be
    /// repeated.
    pub(in crate::tree) fn end_operation(&mut self, has_failed: bool) {
        self.visited_nodes = 0;
        self.failed_removes -= usize::from(std::mem::take(&mut self.is_large) && has_failed);
    }
}
