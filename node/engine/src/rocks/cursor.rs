//! A consistent view of a range of keys that can be read in any order.

use crate::databases::Seek;
use crate::rocks::Rocks;
use dtkv_node_base::disk_format::Family;
use rocksdb::DBRawIterator;
use std::io;

/// The records of a range as they were when the cursor was created.
pub(super) struct RawCursor<'a> {
    pub records: DBRawIterator<'a>,
    pub rocks: &'a Rocks,
    pub family: Family,
}

impl Seek for RawCursor<'_> {
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>> {
        let is_before = |records: &DBRawIterator<'_>| records.key().is_some_and(|at| at < key);
        // The key is usually the next record, and `next` costs a fraction of a seek.
        let has_stepped = is_before(&self.records) && {
            self.records.next();
            !is_before(&self.records)
        };
        if !has_stepped {
            self.records.seek(key);
        }
        self.records.status().map_err(|e| self.rocks.failed(self.family, e))?;
        Ok(self.records.item())
    }
}
