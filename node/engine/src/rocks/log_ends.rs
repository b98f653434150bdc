//! Tracks where the log of each group ends, for the salvage of a damaged database.
//!
//! Every key within the range of a damaged block is unreadable, whether or not the block had it. So the tables alone
//! cannot show `salvage` that no entry follows the last readable one. A node that stops with a damaged log therefore
//! saves the ends in a file.

use crate::WriteOp;
use crate::directory::format::sync_directory;
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::ids::GroupId;
use rocksdb::{ColumnFamily, DB, ReadOptions};
use std::collections::BTreeMap;
use std::{fs, io};

/// A file in the folder of the database. It holds the last sequence number, each end as a log key, and a checksum.
pub(super) const FILE: &str = "log.ends";

/// For each group, an exclusive upper bound of its log indexes. A bound that is too high only makes a replica suspect a
/// loss.
#[derive(Default)]
pub(super) struct LogEnds(BTreeMap<GroupId, u64>);

impl LogEnds {
    /// Looks up the last entry of each log. None if one of them cannot be read.
    pub(super) fn find(database: &DB, family: &ColumnFamily) -> Option<LogEnds> {
        let mut ends = LogEnds::default();
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut entries = database.raw_iterator_cf_opt(family, options);
        entries.seek_to_last();
        while let Some(key) = entries.key() {
            let (id, last) = disk_format::decode_log_key(key)?;
            ends.0.insert(id, last.saturating_add(1));
            let Some(previous) = id.0.checked_sub(1) else { break };
            entries.seek_for_prev(disk_format::log_key(GroupId(previous), u64::MAX));
        }
        entries.status().ok()?;
        Some(ends)
    }

    pub(super) fn of(&self, id: GroupId) -> u64 {
        self.0.get(&id).copied().unwrap_or(0)
    }

    /// Updates the ends after an operation was written.
    pub(super) fn apply(&mut self, op: &WriteOp) {
        match op {
            WriteOp::Put { family: Family::Log, key, .. } => {
                let Some((id, index)) = disk_format::decode_log_key(key) else { return };
                let end = self.0.entry(id).or_default();
                *end = index.saturating_add(1).max(*end);
            }
            WriteOp::DeleteRange { family: Family::Log, from, to } => {
                let Some((id, index)) = disk_format::decode_log_key(from) else { return };
                let end = self.of(id);
                if index < end && to.as_slice() >= disk_format::log_key(id, end).as_slice() {
                    self.0.insert(id, index);
                }
            }
            _ => {}
        }
    }

    /// Writes the file. All writes to the database must have been applied to the ends.
    pub(super) fn save(&self, database: &DB) -> io::Result<()> {
        let mut bytes = database.latest_sequence_number().to_be_bytes().to_vec();
        for (id, end) in &self.0 {
            bytes.extend(disk_format::log_key(*id, *end));
        }
        let checksum = crc32c::crc32c(&bytes);
        bytes.extend(checksum.to_be_bytes());
        let path = database.path().join(FILE);
        fs::write(&path, bytes)?;
        fs::File::open(path)?.sync_all()?;
        sync_directory(database.path())
    }

    /// Reads the file. Returns `None` if it is missing or damaged, or if the database was written after it.
    pub(super) fn load(database: &DB) -> Option<LogEnds> {
        let bytes = fs::read(database.path().join(FILE)).ok()?;
        let (content, checksum) = bytes.split_last_chunk::<4>()?;
        let (sequence, keys) = content.split_first_chunk::<8>()?;
        let is_whole = crc32c::crc32c(content) == u32::from_be_bytes(*checksum);
        let is_current = database.latest_sequence_number() == u64::from_be_bytes(*sequence);
        if !is_whole || !is_current {
            return None;
        }
        let keys = keys.chunks(size_of_val(&disk_format::log_key(GroupId(0), 0)));
        let ends: Option<BTreeMap<GroupId, u64>> = keys.map(disk_format::decode_log_key).collect();
        ends.map(LogEnds)
    }

    /// Removes the file, if there is one.
    pub(super) fn remove(database: &DB) -> io::Result<()> {
        match fs::remove_file(database.path().join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deletion_that_reaches_the_end_lowers_it() {
        let id = GroupId(1);
        let mut ends = LogEnds::default();
        let put = |index| WriteOp::put(Family::Log, disk_format::log_key(id, index), "an entry");
        let delete = |from, to| WriteOp::delete_range(Family::Log, disk_format::log_range(id, from, to));
        for (op, end) in
            [(put(9), 10), (put(5), 10), (delete(0, 9), 10), (delete(11, 12), 10), (delete(7, 10), 7)]
        {
            ends.apply(&op);
            assert_eq!(ends.of(id), end, "{op:?}");
        }
    }
}
