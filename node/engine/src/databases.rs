//! The interface between the engine and its two databases. `rocks` implements it for a node, and the simulation has its
//! own implementation.
//!
//! The log database holds the Raft logs and everything else that must be durable at once, and uses a write-ahead log
//! (WAL). The state database holds the state of the groups and has no WAL: until state is flushed to table files, the
//! group's Raft log can reproduce it. After a crash, each database keeps a prefix of its writes, independently of the
//! other.

use crate::{Write, WriteOp};
use dtkv_node_base::disk_format::{Family, KeyRange};
use std::io;
use std::sync::Arc;

/// Key and value.
pub type Record = (Box<[u8]>, Box<[u8]>);

/// The records of a range in key order, as they were when the scan began.
pub type Scan<'a> = Box<dyn Iterator<Item = io::Result<Record>> + 'a>;

/// A [`Scan`] that outlives the call which created it.
pub type SnapshotScan = Box<dyn Iterator<Item = io::Result<Record>> + Send>;

/// The records of a range as they were when the cursor was created.
pub type Cursor<'a> = Box<dyn Seek + 'a>;

/// Writes a prepared batch of state atomically. Returns the sequence number of the batch, or a later one.
pub type StateBatch<'a> = Box<dyn FnOnce() -> io::Result<u64> + 'a>;

/// Reads records in any order.
pub trait Seek {
    /// The first record at or after a key.
    ///
    /// # Errors
    /// When the database cannot be read.
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>>;
}

/// The two databases. Every error is a disk error. Readers see a write at once, durable or not.
pub trait Databases: Send + Sync {
    /// Sequence number of the last operation that was written to the database of a family.
    fn latest_sequence(&self, family: Family) -> u64;

    /// Whether a write stall is close: the log's last free memtable is nearly full. Once it is full, all writes stop
    /// until another memtable is flushed.
    fn is_near_write_stop(&self) -> bool;

    /// Bytes that were written to the write-ahead log.
    fn logged_bytes(&self) -> u64;

    /// Writes one batch to the log database, and returns its size. `bytes` is an estimate of that size. Nothing is
    /// durable before a sync.
    fn write(&self, writes: &[Write], bytes: usize) -> io::Result<usize>;

    /// Passes written data to the operating system and, with `sync`, to the disk.
    fn flush_log(&self, sync: bool) -> io::Result<()>;

    /// Prepares a batch of state operations. Calling the result writes the batch.
    fn state_batch(&self, ops: &mut dyn Iterator<Item = WriteOp>) -> StateBatch<'_>;

    /// The size of the state's active memtable, whose flush has not begun.
    fn unflushed_state_bytes(&self) -> io::Result<u64>;

    /// The disk space that flushes and compactions may still need. `log_bytes` is the size of the entries that are not
    /// purged.
    fn pending_write_bytes(&self, log_bytes: u64) -> u64;

    /// The part of [`Databases::pending_write_bytes`] that is for compactions. They pause while they do not fit.
    fn compaction_bytes(&self, log_bytes: u64) -> u64;

    /// The disk space that the tombstones of a mass removal take before any space is freed.
    fn removal_bytes(&self) -> u64 {
        0
    }

    /// The sizes of all memtables, and of all table files.
    fn footprint(&self) -> (u64, u64);

    /// Makes all state written so far durable.
    fn flush_state(&self) -> io::Result<()>;

    /// Stores the data format durably.
    fn write_format(&self, format: u32) -> io::Result<()>;

    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// The records `from..to`.
    fn scan(&self, family: Family, from: &[u8], to: &[u8]) -> Scan<'_>;

    /// The records `from..to`, from a view that stays fixed however long the scan takes.
    fn snapshot_scan(self: Arc<Self>, family: Family, from: Vec<u8>, to: Vec<u8>)
    -> io::Result<SnapshotScan>;

    fn cursor(&self, family: Family, range: &KeyRange) -> Cursor<'_>;

    /// The first damaged table that was found since the start in the database of a family.
    fn damage(&self, _family: Family) -> Option<&str> {
        None
    }

    /// If the log database is damaged, records for the next start where each log ends. A later write invalidates the
    /// record.
    fn save_log_ends(&self) {}

    /// An upper bound for the disk space that the next start needs to rewrite the damaged databases.
    fn rewrite_bytes(&self) -> u64 {
        0
    }

    /// Whether this start has rewritten a family and quarantined the damaged original.
    fn has_quarantined(&self, _family: Family) -> bool {
        false
    }
}
