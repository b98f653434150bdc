//! Limits the number of watches on this node, and the memory that those of keyspaces take while they are idle.

use crate::admission::{Budget, BudgetPermit};
use dtkv_contract::keyspace::numbers_of;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use std::sync::Arc;

/// Watches may take the node's memory divided by this.
const MEMORY_DIVISOR: u64 = 4;
/// The memory of a watch at its replica, without its key.
const WATCH_BYTES: usize = 512;
/// The memory of the stream of a plain watch on one group, without its request.
const STREAM_BYTES: usize = 8 << 10;
/// The number of copies that a stream keeps of its request.
const REQUEST_COPIES: usize = 3;

pub(crate) struct WatchBudgets {
    pub count: Arc<Budget>,
    pub memory: Arc<Budget>,
}

impl WatchBudgets {
    /// A `memory_limit_bytes` of 0 means no limit.
    pub fn new(watches_max: usize, memory_limit_bytes: u64) -> WatchBudgets {
        let bytes_max = usize::try_from(memory_limit_bytes / MEMORY_DIVISOR).ok().filter(|bytes| *bytes > 0);
        WatchBudgets {
            count: Budget::new(Limit::Watches, watches_max, "watches"),
            memory: Budget::new(Limit::WatchMemory, bytes_max.unwrap_or(usize::MAX), "bytes of watches"),
        }
    }

    /// Reserves a watch and its memory, on the node that has the replica.
    pub fn take_watch(&self, group: GroupId, key: &[u8]) -> Result<[BudgetPermit; 2], Failure> {
        Ok([self.count.take(group, 1)?, self.take_memory(group, WATCH_BYTES + key.len())?])
    }

    /// Reserves the memory of a stream, on the node that the client calls and on one to which it forwards the watch.
    pub fn take_stream(&self, group: GroupId, request_bytes: usize) -> Result<BudgetPermit, Failure> {
        self.take_memory(group, STREAM_BYTES + REQUEST_COPIES * request_bytes)
    }

    fn take_memory(&self, group: GroupId, bytes: usize) -> Result<BudgetPermit, Failure> {
        self.memory.take(group, numbers_of(group.0).map_or(0, |_| bytes))
    }
}
