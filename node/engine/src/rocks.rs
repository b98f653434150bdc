//! The engine's two databases on RocksDB, and the conversion of its errors.

pub(crate) mod accounting;
pub(crate) mod background;
pub(crate) mod cursor;
pub(crate) mod damage;
pub(crate) mod levels;
mod log_ends;
pub(crate) mod salvage;
pub(crate) mod scan;
pub(crate) mod seal;
pub(crate) mod tuning;

use super::{EngineError, EngineOptions, Write, WriteOp};
use crate::databases::{Cursor, Databases, Record, Scan, SnapshotScan, StateBatch};
use crate::directory::format;
use crate::directory::inspect::incomplete;
use crate::directory::manifest::DATABASES;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{Family, KeyRange, MetaKey};
use log_ends::LogEnds;
use parking_lot::Mutex;
use rocksdb::properties::{
    CUR_SIZE_ACTIVE_MEM_TABLE, CUR_SIZE_ALL_MEM_TABLES, NUM_IMMUTABLE_MEM_TABLE, PropName,
    TOTAL_SST_FILES_SIZE,
};
use rocksdb::{
    BottommostLevelCompaction, Cache, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, Direction,
    FlushOptions, IteratorMode, Options, ReadOptions, WriteBatch,
};
use seal::Seal;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Readahead for snapshots, which are large. Other scans often find a single record, so they rely on RocksDB's
/// automatic readahead.
const SNAPSHOT_READAHEAD_BYTES: usize = 1 << 20;
/// The largest capacity that is preallocated for a batch of state.
const STATE_BATCH_CAPACITY_MAX: usize = 128 << 20;

/// The open databases.
pub(super) struct Rocks {
    path: PathBuf,
    log: DB,
    state: DB,
    /// Held during a write to the log. RocksDB would merge concurrent batches into one record, which has no valid seal.
    seal: Mutex<Seal>,
    /// Where each log ends, if known. Locked during a write, so that the ends match the sequence number.
    log_ends: Mutex<Option<LogEnds>>,
    log_buffer_bytes: usize,
    log_buffers_max: u8,
    logged_bytes: AtomicU64,
    /// About the size of the largest recent batch of state.
    state_batch_bytes: AtomicUsize,
    accounts: accounting::Accounts,
    damage: damage::Damage,
    failures: Arc<background::Failures>,
    /// For each family, whether its automatic compactions are off.
    paused: Mutex<[bool; Family::ALL.len()]>,
    /// The families whose damaged originals this start has quarantined.
    kept: Vec<Family>,
}

impl Rocks {
    pub(super) fn open(options: &EngineOptions) -> Result<Rocks, EngineError> {
        let cache = Cache::new_lru_cache(options.write_buffer_bytes / 4);
        let failures = Arc::new(background::Failures::default());
        let open = |family| {
            let (path, mut database, families) = layout(options, family, &cache)?;
            if family == Family::State {
                database.set_paranoid_checks(false);
                database.set_info_logger(failures.logger());
            }
            DB::open_cf_descriptors(&database, path, families).map_err(|e| open_error(&options.path, e))
        };
        let mut log = open(Family::Log)?;
        let mut state = open(Family::State)?;
        let kept = salvage::run(&mut log, &mut state, options, &cache)
            .map_err(|e| EngineError::io(&options.path, e))?;
        let log_ends = log.cf_handle(Family::Log.name()).and_then(|family| LogEnds::find(&log, family));
        Ok(Rocks {
            path: options.path.clone(),
            log,
            state,
            seal: Mutex::new(Seal::random()),
            log_ends: Mutex::new(log_ends),
            log_buffer_bytes: options.write_buffer_bytes,
            log_buffers_max: options.write_buffers_max,
            logged_bytes: AtomicU64::new(0),
            state_batch_bytes: AtomicUsize::new(0),
            accounts: accounting::Accounts::new(),
            damage: damage::Damage::default(),
            failures,
            paused: Mutex::default(),
            kept,
        })
    }

    fn database(&self, family: Family) -> &DB {
        if family == Family::State { &self.state } else { &self.log }
    }

    fn family(&self, family: Family) -> &ColumnFamily {
        self.database(family).cf_handle(family.name()).expect("the family was opened with its database")
    }

    fn logged_families(&self) -> [&ColumnFamily; Family::LOGGED.len()] {
        Family::LOGGED.map(|family| self.family(family))
    }

    /// The only way to write to the database of the log. Returns the size of the batch.
    fn write_sealed(&self, bytes: usize, fill: impl FnOnce(&mut WriteBatch)) -> io::Result<usize> {
        let seal = self.seal.lock();
        let batch = seal.batch(bytes, fill);
        if batch.is_empty() {
            return Ok(0);
        }
        let size = batch.size_in_bytes();
        self.log.write(batch).map_err(|e| self.failed(Family::Log, e))?;
        Ok(size)
    }

    fn property(&self, family: Family, name: &PropName) -> io::Result<u64> {
        let value = self.database(family).property_int_value_cf(self.family(family), name);
        Ok(value.map_err(io_error)?.unwrap_or(0))
    }

    /// Starts to flush the log's memtable if it is mostly full. A flush writes only live entries, and right after a
    /// purge these are fewest; new file pages are the main cost of writing. RocksDB blocks here until it can accept
    /// another table, and may still refuse.
    pub(super) fn flush_purged_log(&self) -> io::Result<()> {
        // A busy group purges about a quarter of the memtable at a time, so one purge comes before it is full.
        let is_due =
            self.property(Family::Log, CUR_SIZE_ACTIVE_MEM_TABLE)? >= (self.log_buffer_bytes / 8 * 5) as u64;
        // RocksDB would wait for earlier flushes, and then flush whichever memtable is current.
        let is_behind =
            self.property(Family::Log, NUM_IMMUTABLE_MEM_TABLE)? >= u64::from(self.log_buffers_max / 2);
        if !is_due || is_behind {
            return Ok(());
        }
        let mut options = FlushOptions::default();
        options.set_wait(false);
        self.log.flush_cfs_opt(&self.logged_families(), &options).map_err(io_error)
    }

    /// Opens a consistent view of `from..to` and calls `ready`. If `ready` returns true, calls `each` for every record
    /// until it returns false.
    ///
    /// The view is an iterator, which only pins the current tables. A RocksDB snapshot would make every compaction copy
    /// all records that are deleted meanwhile, in any group.
    pub(super) fn scan_snapshot(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        ready: impl FnOnce() -> bool,
        mut each: impl FnMut(io::Result<Record>) -> bool,
    ) {
        let mut options = range_options(from, to);
        options.set_readahead_size(SNAPSHOT_READAHEAD_BYTES);
        let mut records = self.database(family).raw_iterator_cf_opt(self.family(family), options);
        if !ready() || from >= to {
            return;
        }
        records.seek(from);
        while let Some((key, value)) = records.item() {
            if !each(Ok((key.into(), value.into()))) {
                return;
            }
            records.next();
        }
        if let Err(error) = records.status() {
            each(Err(self.failed(family, error)));
        }
    }

    /// Bytes of the memtables and of the table files of a family.
    pub(super) fn sizes(&self, family: Family) -> (u64, u64) {
        let property = |name| self.property(family, name).unwrap_or(0);
        (property(CUR_SIZE_ALL_MEM_TABLES), property(TOTAL_SST_FILES_SIZE))
    }

    /// The approximate bytes of table files that a range takes, including deleted records.
    pub(super) fn table_bytes(&self, family: Family, (from, to): &KeyRange) -> u64 {
        let range = rocksdb::Range::new(from, to);
        self.database(family).get_approximate_sizes_cf(self.family(family), &[range]).into_iter().sum()
    }

    /// Compacts the tables with the keys `from..=to` into the last level, which drops deleted records. Returns whether
    /// that succeeded. Writes and automatic compactions continue meanwhile.
    pub(super) fn compact(&self, family: Family, range: &KeyRange) -> bool {
        self.compact_with(family, range, BottommostLevelCompaction::Skip)
    }

    /// Like [`Rocks::compact`], but also merges the tables that are in the last level already.
    pub(super) fn rewrite(&self, family: Family, range: &KeyRange) -> bool {
        self.compact_with(family, range, BottommostLevelCompaction::Force)
    }

    fn compact_with(
        &self,
        family: Family,
        (from, to): &KeyRange,
        last_level: BottommostLevelCompaction,
    ) -> bool {
        if self.cannot_compact(family) {
            return false;
        }
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(last_level);
        let failed_before = self.failed_jobs(family);
        // The call returns no status.
        self.database(family).compact_range_cf_opt(self.family(family), Some(from), Some(to), &options);
        let has_failed = self.failed_jobs(family) > failed_before;
        self.check_background().is_ok() && !has_failed && !self.failures.is_lasting(family)
    }

    /// Drops the tables of the state that have only keys of this range, except for new ones and those in a compaction. This
    /// may uncover older records of the range. A scan keeps its files until it ends.
    pub(super) fn drop_tables(&self, (from, to): &KeyRange) {
        if let Err(error) = self.state.delete_file_in_range_cf(self.family(Family::State), from, to) {
            tracing::warn!(%error, "cannot drop the tables of a destroyed group; a compaction will");
        }
    }

    /// Writes the memtables of the database that has this family to tables.
    pub(super) fn flush(&self, family: Family) -> io::Result<()> {
        match family {
            Family::State => self.flush_state(),
            _ => self.log.flush_cfs_opt(&self.logged_families(), &FlushOptions::default()).map_err(io_error),
        }
    }

    /// See [`crate::Engine::background_error`].
    pub(super) fn background_error(&self) -> Option<String> {
        self.failures.current(clock::now())
    }

    /// Continues the write-ahead log in the next recycled file. RocksDB cuts the current one to what it has written there.
    pub(super) fn switch_log_file(&self) -> io::Result<()> {
        // RocksDB stays in a file that is empty. No record has this key.
        self.write_sealed(0, |batch| batch.delete_cf(self.family(Family::Meta), b""))?;
        self.flush(Family::Log)
    }

    /// Interrupts compactions and flushes, and allows no others. Nothing may be written any more.
    pub(super) fn stop_compactions(&self) {
        for database in [&self.log, &self.state] {
            database.cancel_all_background_work(false);
        }
    }

    /// Flushes the memtables, so that tests can inspect the files on disk.
    #[cfg(test)]
    pub(super) fn flush_tables(&self) {
        for family in Family::ALL {
            self.database(family).flush_cf(self.family(family)).unwrap();
        }
    }

    /// Makes flushes of the log wait for a compaction that never comes, or lets them continue. The log must
    /// have one table.
    #[cfg(test)]
    pub(super) fn hold_log_flushes(&self, are_held: bool) {
        let (compact, slow) = if are_held { ("1", "2") } else { ("8", "40") };
        let options =
            [("level0_file_num_compaction_trigger", compact), ("level0_slowdown_writes_trigger", slow)];
        self.log.set_options_cf(self.family(Family::Log), &options).unwrap();
    }
}

impl Databases for Rocks {
    fn latest_sequence(&self, family: Family) -> u64 {
        self.database(family).latest_sequence_number()
    }

    fn is_near_write_stop(&self) -> bool {
        let reaches = |name, least: u64| self.property(Family::Log, name).is_ok_and(|value| value >= least);
        reaches(NUM_IMMUTABLE_MEM_TABLE, u64::from(self.log_buffers_max.max(2) - 1))
            && reaches(CUR_SIZE_ACTIVE_MEM_TABLE, (self.log_buffer_bytes / 4 * 3) as u64)
    }

    fn logged_bytes(&self) -> u64 {
        self.logged_bytes.load(Ordering::Relaxed)
    }

    fn write(&self, writes: &[Write], bytes: usize) -> io::Result<usize> {
        // Three lookups instead of one for each of thousands of operations.
        let handles = self.logged_families();
        let mut log_ends = self.log_ends.lock();
        let size = self.write_sealed(bytes, |batch| {
            for op in writes.iter().flat_map(|write| &write.ops) {
                add(batch, handles[op.family() as usize], op);
            }
        })?;
        if let Some(ends) = log_ends.as_mut() {
            writes.iter().flat_map(|write| &write.ops).for_each(|op| ends.apply(op));
        }
        drop(log_ends);
        self.logged_bytes.fetch_add(size as u64, Ordering::Relaxed);
        writes
            .iter()
            .flat_map(|write| &write.ops)
            .for_each(|op| self.accounts.record(op.family(), accounting::Change::of(op)));
        Ok(size)
    }

    fn flush_log(&self, sync: bool) -> io::Result<()> {
        self.log.flush_wal(sync).map_err(|e| self.failed(Family::Log, e))
    }

    fn state_batch(&self, ops: &mut dyn Iterator<Item = WriteOp>) -> StateBatch<'_> {
        let handle = self.family(Family::State);
        // Preallocate, because a growing batch is copied to new pages each time. Capacity that stays unused takes no
        // memory.
        let recent_bytes = self.state_batch_bytes.load(Ordering::Relaxed);
        let room = STATE_BATCH_CAPACITY_MAX.min(2 * recent_bytes);
        let mut batch = WriteBatch::with_capacity_bytes(room);
        let mut change = accounting::Change::default();
        for op in ops {
            debug_assert_eq!(op.family(), Family::State);
            add(&mut batch, handle, &op);
            change.add(accounting::Change::of(&op));
        }
        self.state_batch_bytes.store(batch.size_in_bytes().max(recent_bytes / 4 * 3), Ordering::Relaxed);
        Box::new(move || {
            self.state.write_without_wal(batch).map_err(|e| self.failed(Family::State, e))?;
            self.accounts.record(Family::State, change);
            Ok(self.latest_sequence(Family::State))
        })
    }

    fn unflushed_state_bytes(&self) -> io::Result<u64> {
        self.property(Family::State, CUR_SIZE_ACTIVE_MEM_TABLE)
    }

    fn pending_write_bytes(&self, log_bytes: u64) -> u64 {
        self.pending_flush_and_compaction_bytes(log_bytes)
    }

    fn compaction_bytes(&self, log_bytes: u64) -> u64 {
        let families = [Family::Log, Family::State1, Family::State];
        families.map(|family| self.automatic_compaction_bytes(family, log_bytes)).iter().sum()
    }

    fn removal_bytes(&self) -> u64 {
        self.space_to_remove()
    }

    fn footprint(&self) -> (u64, u64) {
        let sizes = Family::ALL.map(|family| self.sizes(family));
        (sizes.iter().map(|(memtables, _)| memtables).sum(), sizes.iter().map(|(_, tables)| tables).sum())
    }

    fn flush_state(&self) -> io::Result<()> {
        let flushed = self.state.flush_cf(self.family(Family::State));
        match self.failures.flush() {
            Some(cause) => Err(io::Error::other(cause)),
            None => flushed.map_err(|e| self.failed(Family::State, e)),
        }
    }

    fn write_format(&self, version: u32) -> io::Result<()> {
        format::write(&self.path, version)
    }

    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.database(family).get_cf(self.family(family), key).map_err(|e| self.failed(family, e))
    }

    fn scan(&self, family: Family, from: &[u8], to: &[u8]) -> Scan<'_> {
        let mode = IteratorMode::From(from, Direction::Forward);
        let records =
            self.database(family).iterator_cf_opt(self.family(family), range_options(from, to), mode);
        // RocksDB treats a range that ends before it begins as the whole family.
        let empty = from >= to;
        let records = records.take_while(move |_| !empty);
        Box::new(records.map(move |record| record.map_err(|e| self.failed(family, e))))
    }

    fn snapshot_scan(
        self: Arc<Self>,
        family: Family,
        from: Vec<u8>,
        to: Vec<u8>,
    ) -> io::Result<SnapshotScan> {
        Ok(Box::new(scan::ThreadScan::start(self, family, from, to)?))
    }

    fn cursor(&self, family: Family, (from, to): &KeyRange) -> Cursor<'_> {
        let records = self.database(family).raw_iterator_cf_opt(self.family(family), range_options(from, to));
        Box::new(cursor::RawCursor { records, rocks: self, family })
    }

    fn damage(&self, family: Family) -> Option<&str> {
        self.damage.of(family).get().map(String::as_str)
    }

    fn save_log_ends(&self) {
        if self.damage(Family::Log).is_none() {
            return;
        }
        let log_ends = self.log_ends.lock();
        let Some(ends) = log_ends.as_ref() else { return };
        if let Err(error) = ends.save(&self.log) {
            tracing::warn!(%error, "cannot record where the logs end; replicas may report lost entries after the start");
        }
    }

    fn rewrite_bytes(&self) -> u64 {
        let damaged = Family::ALL.into_iter().filter(|family| self.damage(*family).is_some());
        damaged.map(|family| self.sizes(family)).map(|(memtables, tables)| memtables + tables).sum()
    }

    fn has_quarantined(&self, family: Family) -> bool {
        self.kept.contains(&family)
    }
}

/// The folder, the options and the families of the database that has this family.
fn layout(
    options: &EngineOptions,
    family: Family,
    cache: &Cache,
) -> Result<(PathBuf, Options, Vec<ColumnFamilyDescriptor>), EngineError> {
    let [log, state] = DATABASES;
    let threads = tuning::threads(options)?;
    let (name, database, families) = match family {
        Family::State => (state, tuning::state_database(options, &threads), &[Family::State][..]),
        _ => (log, tuning::log_database(options, &threads), &Family::LOGGED[..]),
    };
    let path = options.path.join(name);
    let is_damaged = damage::is_marked(&path);
    let families = families.iter().map(|family| {
        let mut settings = tuning::family(*family, options, cache);
        settings.set_disable_auto_compactions(is_damaged);
        ColumnFamilyDescriptor::new(family.name(), settings)
    });
    Ok((path, database, families.collect()))
}

/// The result of a read-only recovery of a database.
pub(super) struct Content {
    /// Sequence number of the last operation.
    pub sequence: u64,
    pub has_identity: bool,
    /// Whether a table has a damaged block among the logs or states.
    pub is_damaged: bool,
}

/// Recovers the database of a family in memory, checks that its tables are there, and reads all records. Its folder must
/// exist.
pub(super) fn read_only(options: &EngineOptions, family: Family) -> Result<Content, EngineError> {
    let failed = |error| open_error(&options.path, error);
    let (path, settings, mut families) = layout(options, family, &Cache::new_lru_cache(0))?;
    let is_copied = |family: &Family| salvage::copy_path(&path, *family).exists();
    families.retain(|it| !Family::ALL.iter().any(|family| family.name() == it.name() && is_copied(family)));
    let database = DB::open_cf_descriptors_read_only(&settings, &path, families, false).map_err(failed)?;
    for table in database.live_files().map_err(failed)? {
        let name = table.name.trim_start_matches('/');
        if !path.join(name).metadata().is_ok_and(|file| file.len() == table.size as u64) {
            return Err(incomplete(&path, format!("the table {name} is missing or cut")));
        }
    }
    let meta = database.cf_handle(Family::Meta.name());
    let identity = meta.map(|meta| database.get_cf(meta, MetaKey::Identity.encode()));
    let has_identity = identity.transpose().map_err(failed)?.flatten().is_some() || is_copied(&Family::Meta);
    let mut is_damaged = false;
    // The two families with state have the same name.
    for family in Family::LOGGED {
        let Some(handle) = database.cf_handle(family.name()) else { continue };
        match damage::read_all(&database, handle) {
            Err(error) if damage::is_damage(&error) && family != Family::Meta => is_damaged = true,
            read => read.map_err(failed)?,
        }
    }
    Ok(Content { sequence: database.latest_sequence_number(), has_identity, is_damaged })
}

fn add(batch: &mut WriteBatch, handle: &ColumnFamily, op: &WriteOp) {
    match op {
        WriteOp::Put { key, value, .. } => batch.put_cf(handle, key, value),
        WriteOp::Delete { key, .. } => batch.delete_cf(handle, key),
        WriteOp::DeleteRange { from, to, .. } if from < to => batch.delete_range_cf(handle, from, to),
        WriteOp::DeleteRange { .. } => {}
    }
}

fn range_options(from: &[u8], to: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(from);
    options.set_iterate_upper_bound(to);
    options.fill_cache(false);
    options
}

fn open_error(path: &Path, error: rocksdb::Error) -> EngineError {
    let cause = error.to_string();
    let path = path.to_owned();
    // RocksDB has no error kind for this.
    let is_held = cause.contains("While lock file") && cause.contains("temporarily unavailable");
    if is_held || cause.contains("lock hold by current process") {
        EngineError::Locked { path, cause }
    } else {
        EngineError::Rocks { path, cause }
    }
}

pub(super) fn io_error(error: rocksdb::Error) -> io::Error {
    let kind = match error.kind() {
        rocksdb::ErrorKind::Corruption => io::ErrorKind::InvalidData,
        rocksdb::ErrorKind::ShutdownInProgress => io::ErrorKind::BrokenPipe,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error.to_string())
}

#[cfg(test)]
mod tests;
