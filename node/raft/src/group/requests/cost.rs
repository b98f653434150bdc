//! Estimates the cost of operations before they are applied.

use crate::group::Group;
use crate::group::consensus::types::Entry;
use dtkv_contract::cost::Cost;
use dtkv_contract::limits::CREATED_BYTES_MAX;
use dtkv_node_base::disk_format::FORMAT_RULES_IN_ENTRY;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::memory::{MemoryMonitor, MemoryState};
use openraft::EntryPayload;
use std::io;
use std::time::Duration;

impl Group {
    /// About how many bytes the gets in these transactions return.
    ///
    /// # Errors
    /// While a snapshot is being installed.
    pub fn bytes_read_by(&self, ops: &[u8]) -> Result<usize, Failure> {
        Ok(self.0.replica.state()?.machine.tree.bytes_read_by(ops))
    }

    /// About how much memory the nodes take that these operations create.
    ///
    /// # Errors
    /// While a snapshot is being installed.
    pub fn bytes_created_by(&self, ops: &[u8]) -> Result<usize, Failure> {
        Ok(self.0.replica.state()?.machine.tree.bytes_created_by(ops))
    }

    /// How long these operations can wait without a risk for a lock or a temporary node. None while a snapshot is being
    /// installed.
    pub fn slack_of(&self, ops: &[u8]) -> Option<Duration> {
        let clock_ms = self.0.replica.clock_ms();
        let slack_ms = self.0.replica.state().ok()?.machine.tree.slack_ms(ops, clock_ms);
        Some(Duration::from_millis(slack_ms))
    }
}

/// Checks that the node survives an entry. Earlier releases accepted requests whose parent directories take gigabytes.
/// Such an entry must keep its result, so the replica stops before it, and the node serves its other groups.
pub(in crate::group) fn check_memory(
    entry: &Entry,
    bytes_of_missing_parents: impl FnOnce(&[u8]) -> usize,
    memory: &MemoryMonitor,
) -> io::Result<()> {
    let EntryPayload::Normal(commands) = &entry.payload else { return Ok(()) };
    if commands.format >= FORMAT_RULES_IN_ENTRY
        || Cost::of_all(&commands.ops).created_bytes <= CREATED_BYTES_MAX
    {
        return Ok(());
    }
    let bytes = bytes_of_missing_parents(&commands.ops);
    memory.refresh();
    check_headroom(entry.log_id.index(), bytes, memory.state())
}

fn check_headroom(index: u64, bytes: usize, memory: MemoryState) -> io::Result<()> {
    let limit = memory.limit_bytes;
    let needed = memory.needed_to_create(bytes);
    if bytes <= CREATED_BYTES_MAX || limit == 0 || needed <= limit {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "entry {index} of an earlier release creates {} MiB of parent directories, for which this node needs {} MiB of \
         memory and has {} MiB; start it with more memory, then remove these directories",
        bytes >> 20,
        needed.div_ceil(1 << 20),
        limit >> 20
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_entry_beyond_the_limit_and_the_memory_stops_a_replica() {
        let check = |mib: usize, limit_mib: u64| {
            let memory = MemoryState { used_bytes: 100 << 20, limit_bytes: limit_mib << 20, is_low: false };
            check_headroom(7, mib << 20, memory)
        };
        assert!(check(20, 100).is_ok() && check(1000, 0).is_ok() && check(1000, 3100).is_ok());
        let message = check(1000, 3099).unwrap_err().to_string();
        assert!(message.contains("entry 7") && message.contains("needs 3100 MiB"), "{message}");
    }
}
