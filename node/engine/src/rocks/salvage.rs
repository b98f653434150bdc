//! Salvages a database with damaged tables at startup, by copying all readable records into a new column family.
//!
//! The copy is a table file beside the database. Renaming it to its final name is the commit point: from then on it
//! replaces the family, and a start after a crash resumes with its installation. The database itself stays, and so do
//! its sequence numbers. They reveal whether an earlier release, which ignores copies, has written to the database in
//! between.
//!
//! Checksums are always verified: RocksDB does not check the lengths within a block.
//!
//! | unreadable | in the copy |
//! |---|---|
//! | a log entry or a progress record | an empty record, which makes its replica discard the data that depends on it |
//! | records of a state | nothing of the block's range of keys, from any table; the tally shows that they are missing |
//! | a vote, a descriptor or another small record | there is no copy, and the node does not start |

use super::damage::{self, is_damage};
use super::log_ends::LogEnds;
use super::{io_error, range_options, tuning};
use crate::EngineOptions;
use crate::directory::format::sync_directory;
use dtkv_node_base::disk_format::{self, Family, GroupKind, KeyRange, MetaKey};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::storage_v1::LogMeta;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::properties::LIVE_SST_FILES_SIZE;
use rocksdb::{Cache, ColumnFamily, DB, IngestExternalFileOptions, IteratorMode, Options, SstFileWriter};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The quarantine folder. It keeps the original of a database whose copy is incomplete, and only an operator removes
/// it.
pub(crate) const QUARANTINE_FOLDER: &str = "damaged-tables";
/// The file with the last sequence number that a copy contains. A database has one copy at a time.
const SEQUENCE: &str = "copy.sequence";
/// The end of a log that no rescue has recorded.
const UNKNOWN_END: u64 = u64::MAX;
/// No log has this many entries. An end that is further away is unknown, or that of an earlier replica of the group.
const LOG_ENTRIES_MAX: u64 = 1 << 24;
/// No block has this many entries. After this many unreadable entries in a row, the search for an unknown end gives up.
const UNREADABLE_ENTRIES_MAX: u64 = 2_048;
/// The end of a damaged block is searched among keys that are this much longer than the last readable one.
const SEARCHED_BYTES: usize = 256;

/// The replicas of the node, and the indexes that each log may have.
type Replicas = BTreeMap<GroupId, Range<u64>>;

/// Rewrites the databases that are marked as damaged. Their compactions must be off. Returns the families whose
/// originals were quarantined.
pub(super) fn run(
    log: &mut DB,
    state: &mut DB,
    options: &EngineOptions,
    cache: &Cache,
) -> io::Result<Vec<Family>> {
    let settings = |family| tuning::family(family, options, cache);
    let mut resumed = Vec::new();
    let mut kept = Vec::new();
    // Load the log ends and resume interrupted rewrites first. Both compare sequence numbers, which a rewrite may
    // raise.
    let ends = LogEnds::load(log);
    for family in Family::ALL {
        let database = if family == Family::State { &mut *state } else { &mut *log };
        if has_current_copy(database, family, &options.path)? {
            install_copy(database, family, &settings(family))?;
            resumed.push(family);
        }
    }
    let mut rewrite = |database: &mut DB, family, replicas: &Replicas| {
        if resumed.contains(&family) {
            return Ok(());
        }
        if !write_copy(database, family, &settings(family), replicas, &options.path)? {
            kept.push(family);
        }
        install_copy(database, family, &settings(family))
    };
    if damage::is_marked(log.path()) {
        rewrite(log, Family::Meta, &Replicas::new())?;
        let mut replicas = replicas(log)?;
        if let Some(ends) = &ends {
            replicas.iter_mut().for_each(|(id, indexes)| indexes.end = ends.of(*id));
        }
        rewrite(log, Family::State1, &replicas)?;
        rewrite(log, Family::Log, &replicas)?;
        finish(log.path())?;
    }
    // Remove the file even without damage. Its sequence number could match again after the folder is restored from a
    // copy.
    LogEnds::remove(log)?;
    if damage::is_marked(state.path()) {
        rewrite(state, Family::State, &replicas(log)?)?;
        finish(state.path())?;
    }
    let originals = options.path.join(QUARANTINE_FOLDER);
    if originals.exists() {
        tracing::warn!(
            folder = %originals.display(),
            "this folder keeps damaged tables, which may have the last copy of some keys. The node never deletes it; \
             remove it once every group has its data again"
        );
    }
    Ok(kept)
}

/// Whether an interrupted rewrite has left a copy that can be installed. A copy that would undo later writes is
/// quarantined.
fn has_current_copy(database: &DB, family: Family, data: &Path) -> io::Result<bool> {
    let copy = copy_path(database.path(), family);
    if !copy.exists() {
        return Ok(false);
    }
    let sequence = fs::read_to_string(database.path().join(SEQUENCE))?;
    if database.latest_sequence_number() <= sequence.parse().map_err(io::Error::other)? {
        return Ok(true);
    }
    let outdated = next_quarantine_path(data)?;
    fs::rename(&copy, &outdated)?;
    tracing::error!(file = %outdated.display(), "the database has changed since a rewrite began; its copy is not used");
    sync_directory(&data.join(QUARANTINE_FOLDER))?;
    sync_directory(database.path()).map(|()| false)
}

/// The complete copy of a family. While it exists, the database may lack that family.
pub(super) fn copy_path(folder: &Path, family: Family) -> PathBuf {
    folder.join(format!("{}.copy", family.name()))
}

fn finish(folder: &Path) -> io::Result<()> {
    tracing::error!(folder = %folder.display(), "rewrote a database that had a damaged table; check the disk");
    fs::remove_file(folder.join(damage::MARKER))?;
    sync_directory(folder)
}

fn handle(database: &DB, family: Family) -> &ColumnFamily {
    database.cf_handle(family.name()).expect("the family was opened with its database")
}

fn replicas(log: &DB) -> io::Result<Replicas> {
    let mut replicas = Replicas::new();
    for item in log.iterator_cf(handle(log, Family::Meta), IteratorMode::Start) {
        let (key, record) = item.map_err(io_error)?;
        match MetaKey::decode(&key) {
            Some(MetaKey::Group(id, GroupKind::LogMeta)) => {
                let LogMeta { purged } = disk_format::decode_record(&record)?;
                replicas.insert(id, purged.map_or(0, |id| id.index + 1)..UNKNOWN_END);
            }
            Some(MetaKey::Group(id, _)) => _ = replicas.entry(id).or_insert(0..UNKNOWN_END),
            _ => {}
        }
    }
    Ok(replicas)
}

/// Copies the readable records of a family to a table file, and returns whether all were readable. If not, quarantines
/// the original.
fn write_copy(
    database: &DB,
    family: Family,
    settings: &Options,
    replicas: &Replicas,
    data: &Path,
) -> io::Result<bool> {
    let partial = database.path().join("copy.partial");
    let table = SstFileWriter::create(settings);
    table.open(&partial).map_err(io_error)?;
    let mut copy =
        Copier { database, family: handle(database, family), table, is_empty: true, is_whole: true };
    let written = copy.all(family, replicas).and_then(|()| copy.finish());
    let is_empty = copy.is_empty;
    let is_whole = copy.is_whole;
    drop(copy);
    written
        .map_err(|error| copy_error(database, family, error))
        .inspect_err(|_| drop(fs::remove_file(&partial)))?;
    if is_empty {
        // RocksDB has no empty tables.
        fs::File::create(&partial)?.sync_all()?;
    }
    if !is_whole {
        quarantine(database, data)?;
    }
    let sequence = database.path().join(SEQUENCE);
    fs::write(&sequence, database.latest_sequence_number().to_string())?;
    fs::File::open(sequence)?.sync_all()?;
    sync_directory(database.path())?;
    fs::rename(&partial, copy_path(database.path(), family))?;
    sync_directory(database.path()).map(|()| is_whole)
}

fn copy_error(database: &DB, family: Family, error: rocksdb::Error) -> io::Error {
    let bytes = database.property_int_value_cf(handle(database, family), LIVE_SST_FILES_SIZE);
    match bytes {
        Ok(Some(bytes)) if error.kind() == rocksdb::ErrorKind::IOError => io::Error::other(format!(
            "{error}; the rewrite of a damaged table needs up to {bytes} free bytes"
        )),
        _ => io_error(error),
    }
}

/// Quarantines a database, because an unreadable block may hold the last copy of some keys. The tables are hard-linked,
/// not copied.
fn quarantine(database: &DB, data: &Path) -> io::Result<()> {
    let folder = next_quarantine_path(data)?;
    Checkpoint::new(database).and_then(|original| original.create_checkpoint(folder)).map_err(io_error)?;
    sync_directory(&data.join(QUARANTINE_FOLDER))
}

/// An unused path in the quarantine folder.
fn next_quarantine_path(data: &Path) -> io::Result<PathBuf> {
    let originals = data.join(QUARANTINE_FOLDER);
    dtkv_host::private_directory::create(&originals)?;
    sync_directory(data)?;
    let numbers =
        fs::read_dir(&originals)?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    Ok(originals.join((numbers.max().unwrap_or(0u64) + 1).to_string()))
}

fn install_copy(database: &mut DB, family: Family, settings: &Options) -> io::Result<()> {
    let copy = copy_path(database.path(), family);
    database.drop_cf(family.name()).map_err(io_error)?;
    database.create_cf(family.name(), settings).map_err(io_error)?;
    if copy.metadata()?.len() > 0 {
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        let family = handle(database, family);
        database.ingest_external_file_cf_opts(family, &options, vec![&copy]).map_err(io_error)?;
    }
    if copy.exists() {
        fs::remove_file(&copy)?;
    }
    // Make the removal durable: a copy that reappeared after a crash would undo later writes.
    sync_directory(database.path())?;
    fs::remove_file(database.path().join(SEQUENCE))
}

/// Copies the records of a family, in the order of their keys.
struct Copier<'a> {
    database: &'a DB,
    family: &'a ColumnFamily,
    table: SstFileWriter<'a>,
    is_empty: bool,
    is_whole: bool,
}

type Copied<T = ()> = Result<T, rocksdb::Error>;

impl Copier<'_> {
    fn all(&mut self, family: Family, replicas: &Replicas) -> Copied {
        match family {
            Family::Meta => {
                self.database.iterator_cf(self.family, IteratorMode::Start).try_for_each(|item| {
                    let (key, record) = item?;
                    self.put(&key, &record)
                })
            }
            Family::Log => {
                replicas.iter().try_for_each(|(id, indexes)| self.log(*id, indexes.start, indexes.end))
            }
            Family::State1 | Family::State => replicas.keys().try_for_each(|id| {
                if family == Family::State {
                    self.record(&disk_format::progress_key(*id))?;
                }
                self.state(disk_format::epochs_after(*id, 0))
            }),
        }
    }

    fn finish(&mut self) -> Copied {
        if self.is_empty { Ok(()) } else { self.table.finish() }
    }

    fn put(&mut self, key: &[u8], record: &[u8]) -> Copied {
        self.is_empty = false;
        self.table.put(key, record)
    }

    /// Copies one record, and returns whether it is readable; None if there is none. Unlike a scan, this finds a record in
    /// a newer table even if its key is among those of a damaged block.
    fn record(&mut self, key: &[u8]) -> Copied<Option<bool>> {
        match self.database.get_cf(self.family, key) {
            Ok(None) => Ok(None),
            Ok(Some(record)) => self.put(key, &record).map(|()| Some(true)),
            Err(error) if is_damage(&error) => {
                self.is_whole = false;
                self.put(key, b"").map(|()| Some(false))
            }
            Err(error) => Err(error),
        }
    }

    /// Copies `from..to` and advances `from` past the copied records. Returns false if it stopped at a damaged block.
    fn range(&mut self, from: &mut Vec<u8>, to: &[u8]) -> Copied<bool> {
        let database = self.database;
        let mut records = database.raw_iterator_cf_opt(self.family, range_options(from, to));
        records.seek(&from);
        while let Some((key, record)) = records.item() {
            self.put(key, record)?;
            *from = [key, &[0]].concat();
            records.next();
        }
        match records.status() {
            Ok(()) => Ok(true),
            Err(error) if is_damage(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn log(&mut self, id: GroupId, first: u64, end: u64) -> Copied {
        let mut from = disk_format::log_key(id, first).to_vec();
        let to = disk_format::group_log_range(id).1;
        let mut unreadable = 0;
        while !self.range(&mut from, &to)? {
            let (key, after) = from.split_at(size_of_val(&disk_format::log_key(id, 0)));
            let next =
                disk_format::decode_log_key(key).map_or(first, |(_, index)| index + after.len() as u64);
            if next >= end {
                break;
            }
            match self.record(&disk_format::log_key(id, next))? {
                // A log has no holes.
                None => break,
                Some(true) => unreadable = 0,
                Some(false) => unreadable += 1,
            }
            if unreadable >= UNREADABLE_ENTRIES_MAX && end - next > LOG_ENTRIES_MAX {
                return self.put(&disk_format::log_key(id, u64::MAX), b"");
            }
            from = disk_format::log_key(id, next + 1).to_vec();
        }
        Ok(())
    }

    fn state(&mut self, (mut from, to): KeyRange) -> Copied {
        while from < to && !self.range(&mut from, &to)? {
            self.is_whole = false;
            from = self.end_of_damage(&from, &to);
        }
        Ok(())
    }

    /// The first key after the damaged block at `from`. RocksDB does not reveal that key, so this is a binary search,
    /// one bit at a time.
    fn end_of_damage(&self, from: &[u8], to: &[u8]) -> Vec<u8> {
        let is_unreadable = |key: &[u8]| {
            let mut records = self.database.raw_iterator_cf_opt(self.family, range_options(from, to));
            records.seek(key);
            records.status().is_err()
        };
        let mut last = [from, &[0; SEARCHED_BYTES]].concat();
        for (at, bit) in (0..last.len()).flat_map(|at| (0..8).rev().map(move |shift| (at, 1u8 << shift))) {
            let later = [&last[..at], &[(last[at] | bit) & !(bit - 1)]].concat();
            if last[at] & bit == 0 && later.as_slice() < to && is_unreadable(&later) {
                last[at..].fill(0);
                last[at] = later[at];
            }
        }
        disk_format::successor(&last)
    }
}

#[cfg(test)]
mod tests;
