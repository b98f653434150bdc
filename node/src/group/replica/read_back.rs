//! Compares the records on disk with what was written. RocksDB's checksums cover the bytes of a record, but they miss a
//! record that was deleted, left over or written wrongly.

use super::Replica;
use crate::group::metrics::ReplicaMetrics;
use crate::group::snapshot::Records;
use crate::planted::{self, Fault};
use crate::tally::Tally;
use std::fmt::Display;
use std::io;
use std::sync::Arc;

/// Checks that the records which were read back are those that were written.
///
/// # Errors
/// When they are not.
pub fn check<T: PartialEq + Display>(metrics: &ReplicaMetrics, found: T, written: T) -> io::Result<()> {
    if found == written || planted::has(Fault::RecordsTrusted) {
        return Ok(());
    }
    metrics.record_mismatches.inc();
    let cause = format!("the state on disk has {found}, but {written} were written");
    Err(io::Error::new(io::ErrorKind::InvalidData, cause))
}

impl Replica {
    /// The records of the base, followed by an error unless they are those that were written.
    pub(super) fn checked(self: &Arc<Self>, mut records: Records, written: Tally) -> Records {
        let (replica, mut tally) = (self.clone(), Some(Tally::default()));
        Box::new(std::iter::from_fn(move || match records.next() {
            Some(Ok((key, record))) => {
                tally.as_mut()?.add(&key, &record);
                Some(Ok((key, record)))
            }
            Some(Err(error)) => tally.take().map(|_| Err(error)),
            None => {
                let error = check(&replica.metrics, tally.take()?, written).err()?;
                tracing::error!(group = %replica.id, %error, "cannot send a snapshot");
                Some(Err(error))
            }
        }))
    }
}
