//! Scrubbing: compares the records on disk with the tally of what was written. RocksDB's checksums cover the bytes of a
//! record, but they miss a record that was deleted, left over or written wrongly.

use super::damage::UNREADABLE;
use super::{Remedy, Replica};
use crate::group::metrics::ReplicaMetrics;
use crate::group::storage::snapshot::Records;
use crate::group::storage::stored_state::WrongRecords;
use bytes::Bytes;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::Cursor;
use dtkv_node_machine::machine::{self, SortedRecords, Walked};
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How long the background scrub works between two sleeps.
const WORK: Duration = Duration::from_millis(1);
/// Throttles the scrub: it sleeps this many times as long as it works.
pub const THROTTLE_FACTOR: u32 = 9;

/// Checks that the records which were read back are those that were written.
///
/// # Errors
/// When they are not.
pub fn check<T: PartialEq + Display>(
    metrics: &ReplicaMetrics,
    found: T,
    written: T,
) -> Result<(), WrongRecords> {
    if found == written || planted::has(Mistake::RecordsTrusted) {
        return Ok(());
    }
    metrics.record_mismatches.inc();
    Err(WrongRecords(format!("the disk has {found}, but {written} were written")))
}

/// Identifies the stored state that a consistent view of the disk shows.
#[derive(Clone, Copy)]
pub struct Viewed {
    pub epoch: u64,
    /// The last entry that it contains.
    pub index: u64,
    /// The tally of what was written.
    pub tally: Tally,
}

/// A cursor on the keys of one epoch.
struct InEpoch<'a> {
    cursor: Cursor<'a>,
    /// The last key that was asked for, which begins with the group and the epoch.
    key: Vec<u8>,
    prefix: usize,
}

impl SortedRecords for InEpoch<'_> {
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>> {
        self.key.truncate(self.prefix);
        self.key.extend_from_slice(key);
        Ok(self.cursor.seek(&self.key)?.map(|(key, record)| (&key[self.prefix..], record)))
    }
}

impl Replica {
    /// A consistent view of the stored state, however long the reading takes. Blocks the thread while the stored state
    /// changes.
    pub fn view(&self) -> (Viewed, impl Iterator<Item = io::Result<(Bytes, Bytes)>>) {
        let _disk = dtkv_host::thread::block_on(self.disk.lock());
        let (database, epoch) = self.location();
        (self.viewed(), database.records(&self.engine, self.id, epoch))
    }

    /// To be called while the stored state cannot change.
    pub(super) fn viewed(&self) -> Viewed {
        let state = self.state.read();
        Viewed {
            epoch: state.epoch,
            index: state.checkpointed.position.index(),
            tally: state.checkpointed.tally,
        }
    }

    /// Scrubs the stored state, throttled. Blocks the thread.
    ///
    /// # Errors
    /// When the engine fails, or the records are not those that were written.
    pub fn read_back(&self) -> io::Result<()> {
        let (viewed, records) = self.view();
        let mut tally = Tally::default();
        let mut began = clock::now();
        let progress = self.location().0.progress(&self.engine, self.id);
        progress.inspect_err(|error| self.mark_if_unreadable(viewed, error))?;
        for item in records {
            let (key, record) = item.inspect_err(|error| self.mark_if_unreadable(viewed, error))?;
            tally.add(&key, &record);
            if began.elapsed() >= WORK {
                if self.is_closed() {
                    return Ok(());
                }
                dtkv_host::thread::sleep(WORK * THROTTLE_FACTOR);
                began = clock::now();
            }
        }
        self.check_view(viewed, tally)
    }

    /// The digest of the stored state, and its index. Blocks the thread, but not the group.
    ///
    /// # Errors
    /// When the engine fails, or the records are not those that were written.
    pub fn digest_of_stored_state(&self) -> io::Result<(u64, Walked)> {
        let disk = dtkv_host::thread::block_on(self.disk.lock());
        let (database, epoch) = self.location();
        let viewed = self.viewed();
        let range = disk_format::state_range(self.id, epoch);
        let cursor = self.engine.cursor(database.family(), &range);
        drop(disk);
        let walked = machine::walk_records(&mut InEpoch { cursor, prefix: range.0.len(), key: range.0 })
            .inspect_err(|error| self.mark_if_unreadable(viewed, error))?;
        self.check_view(viewed, walked.tally)?;
        Ok((viewed.index, walked))
    }

    /// The records of a stored state, followed by an error if they are not those that were written, or the replica has
    /// turned out to be damaged meanwhile.
    pub(super) fn checked(self: &Arc<Self>, mut records: Records, viewed: Viewed) -> Records {
        let replica = self.clone();
        let mut tally = Some(Tally::default());
        Box::new(std::iter::from_fn(move || match records.next() {
            Some(Ok((key, record))) => {
                tally.as_mut()?.add(&key, &record);
                Some(Ok((key, record)))
            }
            Some(Err(error)) => {
                replica.mark_if_unreadable(viewed, &error);
                tally.take().map(|_| Err(error))
            }
            None => {
                if let Err(error) = replica.check_view(viewed, tally.take()?) {
                    return Some(Err(error));
                }
                let failure = replica.check_stored_state().err()?;
                Some(Err(io::Error::other(failure)))
            }
        }))
    }

    /// Whether this error of a read of the stored state comes from a damaged table.
    pub fn is_unreadable(&self, error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::InvalidData && self.engine.damage(self.location().0.family()).is_some()
    }

    fn mark_if_unreadable(&self, viewed: Viewed, error: &io::Error) {
        if self.is_unreadable(error) && !self.is_closed() {
            self.metrics.record_mismatches.inc();
            self.mark_damaged(viewed.epoch, Remedy::Memory, &format!("{UNREADABLE}: {error}"));
        }
    }

    fn check_view(&self, viewed: Viewed, found: Tally) -> io::Result<()> {
        // The state of a replica that has stopped may have been deleted on purpose.
        if self.is_closed() {
            return Err(io::Error::other("the replica has stopped"));
        }
        let checked = check(&self.metrics, found, viewed.tally);
        Ok(checked.inspect_err(|wrong| _ = self.mark_damaged(viewed.epoch, Remedy::Memory, &wrong.0))?)
    }
}
