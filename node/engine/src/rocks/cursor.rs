//! A consistent view of a range of keys that can be read in any order.

use crate::databases::Seek;
use rocksdb::DBRawIterator;
use std::io;

/// The records of a range as they were when the cursor was created.
pub(super) struct RawCursor<'a>(pub(crate) DBRawIterator<'a>);

impl Seek for RawCursor<'_> {
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>> {
        let is_before = |records: &DBRawIterator<'_>| records.key().is_some_and(|at| at < key);
        // It is usually the next one, and a step costs a fraction of a search.
        let has_stepped = is_before(&self.0) && {
            self.0.next();
            !is_before(&self.0)
        };
        if !has_stepped {
            self.0.seek(key);
        }
        self.0.status().map_err(super::io_error)?;
        Ok(self.0.item())
    }
}
