//! How much data fits on a node. Nodes enforce their limits with these functions and report the result as their
//! [`Headroom`]. The planner calls the same functions for a node that does not exist yet, or is too old to report one.

use crate::v1::{Headroom, IdentityResponse};

/// The memory that a node with this limit keeps free for the writes that it has accepted.
pub fn memory_reserve(limit: u64) -> u64 {
    todo!()
}

/// The headroom of a node without replicas. A size of 0 means no memory limit, or an unknown disk.
pub fn of_empty_node(memory_limit: u64, disk_bytes: u64) -> Headroom {
    todo!()
}

/// The headroom that a node reports, or that follows from its other figures. Its replicas have `data_bytes`.
pub fn of_node(node: &IdentityResponse, data_bytes: u64) -> Headroom {
    todo!()
}

/// The headroom of a node that uses `used` bytes of its memory limit, `data_bytes` of them for replicas.
pub fn estimate_memory(limit: u64, used: u64, data_bytes: u64) -> u64 {
    todo!()
}

/// The headroom of a disk of `total` bytes with `free` bytes left, whose replicas have `data_bytes`.
pub fn estimate_disk(total: u64, free: u64, data_bytes: u64) -> u64 {
    todo!()
}
