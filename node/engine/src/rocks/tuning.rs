//! How RocksDB is configured.

use crate::{EngineError, EngineOptions};
use dtkv_node_base::disk_format::Family;
use rocksdb::{
    BlockBasedOptions, Cache, DBCompactionStyle, DBCompressionType, DBRecoveryMode, Env, Options,
    UniversalCompactOptions,
};

const META_BUFFER_BYTES: usize = 4 << 20;
const BLOCK_BYTES: usize = 16 << 10;

/// The state is flushed when its memtable reaches the size of the log's memtable divided by this.
pub(crate) const STATE_BUFFER_DIVISOR: usize = 4;

/// The rate limit for flushes and compactions of the state, so that they do not delay the log's fsyncs. RocksDB's
/// auto-tuner uses a twentieth of the limit, and more only while that is not enough.
const STATE_BYTES_PER_SECOND_MAX: i64 = 1 << 30;
/// The rate limit for the log's tables. It is higher, because the auto-tuner raises the rate slowly, and meanwhile full
/// memtables would stop all writes.
const LOG_BYTES_PER_SECOND_MAX: i64 = 2 << 30;
/// The refill period of the rate limiters. Every hundred periods, the auto-tuner changes the rate by up to five
/// percent.
const RATE_PERIOD_US: i64 = 2_000;
const RATE_FAIRNESS: i32 = 10;

/// The number of WAL files that are kept for recycling.
pub(crate) const RECYCLED_FILES: usize = 4;

/// A table of the state is as large as its memtable, but has at least this size.
const TABLE_BYTES_MIN: usize = 1 << 20;
/// The number of tables in the first level of the state, and (below) about the most in a compaction of a later level.
/// Both are small, because a nearly full disk must fit the output of one compaction to reclaim any space.
const FIRST_LEVEL_TABLES: u64 = 4;
const COMPACTION_TABLES_MAX: u64 = 4;

/// RocksDB appends each flush and compaction to its MANIFEST, and begins a new one at this size (less on a tiny disk), or at
/// six times the size of the list of its tables if that is more. Its default is 1 GiB.
const MANIFEST_BYTES_MAX: usize = 1 << 20;

/// The number of concurrent flushes. A flush that waits for another one can stop all writes.
const FLUSHES_AT_ONCE: i32 = 4;

/// The threads that write table files, for all databases of this process. They keep the normal priority: with a low one
/// they get no CPU time on a busy machine, and RocksDB stops all writes when compactions fall behind.
pub(crate) fn threads(options: &EngineOptions) -> Result<Env, EngineError> {
    let mut env =
        Env::new().map_err(|e| EngineError::Rocks { path: options.path.clone(), cause: e.into() })?;
    env.set_high_priority_background_threads(FLUSHES_AT_ONCE);
    Ok(env)
}

/// Options of the database with the log.
pub(crate) fn log_database(options: &EngineOptions, threads: &Env) -> Options {
    let mut db = without_preallocation();
    // The commit threads flush and sync by themselves, so that a batch can be built during a sync.
    db.set_manual_wal_flush(true);
    // Syncing an overwritten file needs no journal commit, which doubles the number of syncs per second. The
    // stricter recovery modes disable recycling. The watermark detects what point-in-time recovery silently
    // drops, and `directory::write_ahead` keeps it from replaying old bytes.
    db.set_recycle_log_file_num(RECYCLED_FILES);
    db.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    // Records in the small families must not keep old log files from being recycled. If those families were flushed on
    // their own, RocksDB would leave a recycled file early and cut off the rest of it, while a sync waits.
    db.set_atomic_flush(true);
    db.set_max_total_wal_size(2 * options.write_buffer_bytes as u64);
    db.set_bytes_per_sync(1 << 20);
    db.set_wal_bytes_per_sync(512 << 10);
    db.set_auto_tuned_ratelimiter(LOG_BYTES_PER_SECOND_MAX, RATE_PERIOD_US, RATE_FAIRNESS);
    common(&mut db, options, threads);
    db
}

/// Options of the database with the state.
pub(crate) fn state_database(options: &EngineOptions, threads: &Env) -> Options {
    // The engine flushes before it stops. RocksDB would wait for ever after a failed flush; see `background`.
    let mut db = with_option(without_preallocation(), "avoid_flush_during_shutdown=true");
    // Small, so that a table file does not reach the disk in one burst that every sync of the log waits for.
    db.set_bytes_per_sync(256 << 10);
    db.set_auto_tuned_ratelimiter(STATE_BYTES_PER_SECOND_MAX, RATE_PERIOD_US, RATE_FAIRNESS);
    common(&mut db, options, threads);
    db
}

/// Turns `fallocate` off. RocksDB would preallocate whole files, and for a compaction the size of its input, however
/// little of that is live. On a small disk, another write would fail meanwhile.
fn without_preallocation() -> Options {
    with_option(Options::default(), "allow_fallocate=false")
}

/// For options that have no setter.
fn with_option(mut options: Options, option: &str) -> Options {
    options.get_options_from_string(option).expect("RocksDB has this option")
}

fn common(db: &mut Options, options: &EngineOptions, threads: &Env) {
    db.set_env(threads);
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    // The log has one writer at a time, and state is rarely written.
    db.set_allow_concurrent_memtable_write(false);
    db.set_enable_write_thread_adaptive_yield(false);
    db.set_max_background_jobs(2);
    // The databases share the open files.
    db.set_max_open_files(options.open_tables_max.div_ceil(2).cast_signed());
    // Otherwise, each scan and compaction keeps a block of every table, and a block may be an entry of 4 MiB.
    db.set_allow_mmap_reads(options.maps_tables);
    db.set_advise_random_on_open(!options.maps_tables);
    db.set_max_file_opening_threads(2);
    db.set_max_manifest_file_size(MANIFEST_BYTES_MAX.min(options.write_buffer_bytes / 16));
    db.set_keep_log_file_num(4);
    db.set_max_log_file_size((options.write_buffer_bytes / 16).clamp(64 << 10, 4 << 20));
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
}

/// Options of a family. The sizes follow from the size of the log's memtable.
pub(crate) fn family(family: Family, engine: &EngineOptions, cache: &Cache) -> Options {
    let log_buffer_bytes = engine.write_buffer_bytes;
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(BLOCK_BYTES);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::None);
    if Family::LOGGED.contains(&family) {
        // These are flushed together, and the first one with too many memtables or tables stops all writes.
        let least = if family == Family::Log { 2 } else { 3 };
        options.set_max_write_buffer_number(engine.write_buffers_max.max(least).into());
        options.set_level_zero_slowdown_writes_trigger(40);
        options.set_level_zero_stop_writes_trigger(64);
    }
    if matches!(family, Family::State1 | Family::State) {
        levels(&mut options, log_buffer_bytes);
    }
    match family {
        Family::Log => log_options(&mut options, log_buffer_bytes),
        Family::State1 => options.set_write_buffer_size(log_buffer_bytes / STATE_BUFFER_DIVISOR),
        Family::State => state_options(&mut options, log_buffer_bytes / STATE_BUFFER_DIVISOR),
        Family::Meta => options.set_write_buffer_size(META_BUFFER_BYTES),
    }
    options
}

/// Entries are short-lived: most are purged before their memtable is flushed, and nearly all before a
/// compaction would pay off.
fn log_options(options: &mut Options, buffer_bytes: usize) {
    options.set_write_buffer_size(buffer_bytes);
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_universal_compaction_options(&UniversalCompactOptions::default());
    options.set_level_zero_file_num_compaction_trigger(8);
}

/// The engine flushes the memtable itself when it reaches `bytes`. RocksDB's own limit applies only if the engine is
/// late.
fn state_options(options: &mut Options, bytes: usize) {
    options.set_write_buffer_size(2 * bytes);
    options.set_max_write_buffer_number(2);
    options.set_level_zero_file_num_compaction_trigger(6);
}

/// The state uses leveled compaction, a few tables at a time, so that the disk needs no space for a second copy of it.
/// RocksDB merges small new tables with each other, until they are worth a merge into the first level.
fn levels(options: &mut Options, log_buffer_bytes: usize) {
    options.set_compaction_style(DBCompactionStyle::Level);
    options.set_target_file_size_base(table_bytes(log_buffer_bytes));
    options.set_max_bytes_for_level_base(FIRST_LEVEL_TABLES * table_bytes(log_buffer_bytes));
    options.set_max_compaction_bytes(compaction_bytes_max(log_buffer_bytes));
}

/// The usual size of a table of the state.
pub(crate) fn table_bytes(log_buffer_bytes: usize) -> u64 {
    TABLE_BYTES_MIN.max(log_buffer_bytes / STATE_BUFFER_DIVISOR) as u64
}

/// The limit for the input of a compaction of the state. RocksDB exceeds it for a merge into the first level, by the last
/// table that it takes, and by all tables that one deleted range covers.
pub(crate) fn compaction_bytes_max(log_buffer_bytes: usize) -> u64 {
    COMPACTION_TABLES_MAX * table_bytes(log_buffer_bytes)
}
