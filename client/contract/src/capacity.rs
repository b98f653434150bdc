//! How much data fits on a node. Nodes enforce their limits with these functions and report the result as their
//! [`Headroom`]. The planner calls the same functions for a node that does not exist yet, or is too old to report one.
//!
//! The headroom is the distance to the limit that a node enforces, at the usage that it would have with more data.

#[cfg(test)]
mod tests;

use crate::v1::{Headroom, IdentityResponse};

/// Hysteresis against flapping: a node that was low accepts growth again only once this fraction of its reserve is free
/// on top of the reserve.
const HYSTERESIS_DIVISOR: u64 = 8;

/// The memory reserve is this fraction of the limit, or this many bytes, but at most three eighths of the limit.
const MEMORY_RESERVE_DIVISOR: u64 = 8;
const MEMORY_RESERVE_BYTES_MIN: u64 = 64 << 20;
/// A full node has shrunk its caches. Besides its data, it then uses about this many bytes and this fraction of its limit.
const OVERHEAD_BYTES: u64 = 12 << 20;
const OVERHEAD_DIVISOR: u64 = 24;

/// The default disk reserve is at least this size, or this fraction of a small disk.
const DISK_RESERVE_BYTES: u64 = 512 << 20;
const DISK_RESERVE_DIVISOR: u64 = 20;
/// The minimum margin in the disk reserve: enough for the copies of the largest request, or this fraction of a tiny
/// disk.
const MARGIN_BYTES: u64 = 32 << 20;
const MARGIN_DIVISOR: u64 = 8;

/// The default of `engine.write_buffer_bytes`, the memtable of the log. The sizes of all files of RocksDB follow from it.
pub const WRITE_BUFFER_BYTES_DEFAULT: u64 = 128 << 20;
/// The memtable takes at most this fraction of the disk, because a dozen files of its size can exist at once.
const WRITE_BUFFER_DIVISOR: u64 = 64;
const WRITE_BUFFER_BYTES_MIN: u64 = 1 << 20;
/// Disk space that the next flushes and compactions need under an ordinary write load, in write buffers.
const PENDING_BUFFERS: u64 = 3;
/// Disk space that the WAL and the tables of the logs take on a full disk, in write buffers.
const LOG_BUFFERS: u64 = 5;
/// Most disk space that purged entries and replaced records take until routine compactions free it, in write buffers.
const OBSOLETE_BUFFERS: u64 = 24;

/// The headroom of a node without replicas. A size of 0 means no memory limit, or an unknown disk.
pub fn of_empty_node(memory_limit: u64, disk_bytes: u64) -> Headroom {
    Headroom {
        memory_bytes: (memory_limit > 0).then(|| estimate_memory(memory_limit, 0, 0)),
        disk_bytes: (disk_bytes > 0).then(|| estimate_disk(disk_bytes, disk_bytes, 0)),
    }
}

/// The headroom that a node reports, or an estimate for an older node. `data_bytes` is the size of its replicas.
pub fn of_node(node: &IdentityResponse, data_bytes: u64) -> Headroom {
    node.headroom.unwrap_or_else(|| Headroom {
        memory_bytes: memory_of_older_node(node, data_bytes),
        disk_bytes: disk_of_older_node(node, data_bytes),
    })
}

fn memory_of_older_node(node: &IdentityResponse, data_bytes: u64) -> Option<u64> {
    match node.memory_limit_bytes {
        0 => None,
        _ if node.memory_low => Some(0),
        limit => Some(estimate_memory(limit, node.memory_bytes, data_bytes)),
    }
}

/// A node does not report the size of its disk. The reserve that it reports covers a larger disk, and a configured reserve.
fn disk_of_older_node(node: &IdentityResponse, data_bytes: u64) -> Option<u64> {
    match node.disk_free_bytes {
        _ if node.disk_low => Some(0),
        0 => None,
        free => {
            let estimate = estimate_disk(free.saturating_add(data_bytes), free, data_bytes);
            Some(estimate.min(free.saturating_sub(with_hysteresis(node.disk_reserve_bytes))))
        }
    }
}

/// The bytes that a node which was low must have free on top of this reserve, before it accepts growth again.
pub fn hysteresis(reserve: u64) -> u64 {
    reserve / HYSTERESIS_DIVISOR
}

/// The sum of a reserve and its [`hysteresis`].
pub fn with_hysteresis(reserve: u64) -> u64 {
    reserve.saturating_add(hysteresis(reserve))
}

/// The memory that a node with this limit keeps free for the writes that it has accepted. They are in memory several times
/// until they are on disk.
pub fn memory_reserve(limit: u64) -> u64 {
    (limit / MEMORY_RESERVE_DIVISOR).max(MEMORY_RESERVE_BYTES_MIN).min(limit / 8 * 3)
}

/// By how many bytes writes may grow the data before the memory is low. Of the `used` bytes, `reusable` only held keys that
/// have been removed.
pub fn memory_for_growth(limit: u64, used: u64, reusable: u64) -> u64 {
    let reserve = memory_reserve(limit);
    let free = limit.saturating_sub(used);
    let left = limit.saturating_sub(used.saturating_sub(reusable));
    // Growth into the memory of removed data stops early enough to leave some of the reserve for locks.
    left.saturating_sub(reserve).min(free.saturating_sub(reserve / 8 * 5))
}

/// How many bytes of data a node may load. This includes half of the reserve, so that the data that has filled a node fits
/// into it again.
pub fn memory_for_loading(limit: u64, used: u64, reusable: u64) -> u64 {
    let floor = memory_reserve(limit) / 2;
    let free = limit.saturating_sub(used);
    if free > floor { limit - used.saturating_sub(reusable) - floor } else { 0 }
}

/// The headroom of a node whose `used` bytes grow only with its data. The pages of removed keys do not count as free: they
/// belong to other threads and size classes than a new replica may need.
pub fn memory_headroom(limit: u64, used: u64) -> u64 {
    memory_for_growth(limit, used, 0).saturating_sub(hysteresis(memory_reserve(limit)))
}

/// The headroom of a node that uses `used` bytes of its memory limit, `data_bytes` of them for replicas. The limit is not 0.
pub fn estimate_memory(limit: u64, used: u64, data_bytes: u64) -> u64 {
    // An idle node has not filled its buffers yet.
    let overhead = OVERHEAD_BYTES + limit / OVERHEAD_DIVISOR;
    memory_headroom(limit, used.max(data_bytes.saturating_add(overhead)))
}

/// The free space below which growth stops by default, while the node may have to write `pending_bytes` for the data that
/// it has accepted.
pub fn disk_reserve(total: u64, pending_bytes: u64) -> u64 {
    disk_reserve_min(total).max(pending_bytes.saturating_add(disk_margin(total)))
}

/// The default reserve is never smaller than this.
pub fn disk_reserve_min(total: u64) -> u64 {
    DISK_RESERVE_BYTES.min(total / DISK_RESERVE_DIVISOR)
}

/// The share of the default reserve that is for votes, removes and the writes in flight.
pub fn disk_margin(total: u64) -> u64 {
    MARGIN_BYTES.min(total / MARGIN_DIVISOR).max(disk_reserve_min(total) / 4)
}

/// The largest write buffer for a disk of this size.
pub fn write_buffer_max(total: u64) -> u64 {
    WRITE_BUFFER_BYTES_MIN.max(total / WRITE_BUFFER_DIVISOR)
}

/// The disk usage that a node measures. Other programs may share the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The size of the disk.
    pub total: u64,
    /// The bytes that are free for the node.
    pub free: u64,
    /// The size of the node's replicas, as in `GroupStatus.tree_bytes`. Their records take no more than that.
    pub data_bytes: u64,
    /// The size of all table files of the node, including logs and obsolete records.
    pub table_bytes: u64,
    /// The size of the node's write buffer.
    pub write_buffer_bytes: u64,
    /// The space reserved for the checkpoints of renewals and removes.
    pub rewrite_bytes: u64,
    /// The setting `node.disk_reserve_bytes`.
    pub configured_reserve: Option<u64>,
}

/// The headroom of a disk. Logs and pending writes count with their usual sizes, so the result is steady under load.
pub fn disk_headroom(disk: DiskUsage) -> u64 {
    let DiskUsage { total, data_bytes, table_bytes, .. } = disk;
    let available = disk.free.saturating_add(table_bytes);
    // If other programs have filled most of the disk, the node compacts before its files reach their usual sizes.
    let buffer = disk.write_buffer_bytes.min(write_buffer_max(total.min(available.saturating_mul(2))));
    let stored = data_bytes.max(table_bytes.saturating_sub(OBSOLETE_BUFFERS * buffer));
    let other_files = total.saturating_sub(available);
    let used = stored.saturating_add(other_files).max(data_bytes.saturating_add(LOG_BUFFERS * buffer));
    let pending = PENDING_BUFFERS * buffer;
    let reserve = match disk.configured_reserve {
        // A flush that fails ends the node, however small the setting is.
        Some(reserve) => reserve.max(pending),
        None => disk_reserve(total, pending.saturating_add(disk.rewrite_bytes)),
    };
    total.saturating_sub(used).saturating_sub(with_hysteresis(reserve))
}

/// The headroom of a disk of `total` bytes with `free` bytes left, whose replicas have `data_bytes`.
pub fn estimate_disk(total: u64, free: u64, data_bytes: u64) -> u64 {
    disk_headroom(DiskUsage {
        total,
        free,
        data_bytes,
        table_bytes: data_bytes,
        write_buffer_bytes: WRITE_BUFFER_BYTES_DEFAULT,
        ..DiskUsage::default()
    })
}
