//! What the engine needs of its two databases. `rocks` has those of a node, and the simulation has its own.
//!
//! One has the log and everything else that must be durable at once, behind a write-ahead log. The other has the state
//! of the groups and no such log: until it is in table files, the log of the group can produce it again. A crash keeps a
//! prefix of the writes to each, whatever it keeps of the other.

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

/// Writes a batch of state, so that readers and the disk have all of it or nothing. Returns its sequence number or a later
/// one.
pub type StateBatch<'a> = Box<dyn FnOnce() -> io::Result<u64> + 'a>;

/// Reads records in any order.
pub trait Seek {
    /// The first record at or after a key.
    ///
    /// # Errors
    /// When the database cannot be read.
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>>;
}

/// The two databases. Every error is one of the disk. Readers see a write at once, durable or not.
pub trait Databases: Send + Sync {
    /// Sequence number of the last operation that was written to the database of a family.
    fn latest_sequence(&self, family: Family) -> u64;

    /// Whether the last free memtable of the log is nearly full. Once it is, all writes stop until another one is flushed.
    fn is_near_write_stop(&self) -> bool;

    /// Bytes that were written to the write-ahead log.
    fn logged_bytes(&self) -> u64;

    /// Writes about this many bytes to the database of the log, in one batch. Nothing is durable before a sync. Returns the
    /// size of the batch.
    fn write(&self, writes: &[Write], bytes: usize) -> io::Result<usize>;

    /// Passes written data to the operating system and, with `sync`, to the disk.
    fn flush_log(&self, sync: bool) -> io::Result<()>;

    /// Collects operations on the state.
    fn state_batch(&self, ops: &mut dyn Iterator<Item = WriteOp>) -> StateBatch<'_>;

    /// Memory of the state that has not begun its way to the disk.
    fn unflushed_state_bytes(&self) -> io::Result<u64>;

    /// The room on the disk that flushes and compactions may still need. `log_bytes` is the size of the entries that are
    /// not purged.
    fn owed_bytes(&self, log_bytes: u64) -> u64;

    /// The part of [`Databases::owed_bytes`] that is for compactions. They pause while they do not fit.
    fn compaction_bytes(&self, log_bytes: u64) -> u64;

    /// The room that the removal of many keys needs before it frees any.
    fn removal_bytes(&self) -> u64 {
        0
    }

    /// The sizes of all memtables, and of all table files.
    fn footprint(&self) -> (u64, u64);

    /// Makes all state durable that has been written.
    fn flush_state(&self) -> io::Result<()>;

    /// Stores the data format durably.
    fn write_format(&self, format: u32) -> io::Result<()>;

    /// The value of a key.
    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// The records `from..to`.
    fn scan(&self, family: Family, from: &[u8], to: &[u8]) -> Scan<'_>;

    /// The records `from..to`, however long the reading takes.
    fn snapshot_scan(self: Arc<Self>, family: Family, from: Vec<u8>, to: Vec<u8>)
    -> io::Result<SnapshotScan>;

    /// The records of a range.
    fn cursor(&self, family: Family, range: &KeyRange) -> Cursor<'_>;

    /// The first damaged table that was found since the start in the database of a family.
    fn damage(&self, _family: Family) -> Option<&str> {
        None
    }

    /// If the database of the log is damaged, records for the next start where each log ends. A later write makes that void.
    fn save_log_ends(&self) {}

    /// The most room that the next start needs to rewrite the damaged databases.
    fn rewrite_bytes(&self) -> u64 {
        0
    }

    /// Whether this start has rewritten a family, and kept it as it was.
    fn has_kept_original(&self, _family: Family) -> bool {
        false
    }
}
