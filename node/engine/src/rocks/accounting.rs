//! Space accounting: how much disk space RocksDB's flushes and compactions still need, and how much a compaction could
//! reclaim.

use super::levels::{Levels, LiveBytes};
use super::{Rocks, tuning};
use crate::WriteOp;
use crate::databases::Record;
use dtkv_node_base::disk_format::{Family, KeyRange};
use parking_lot::Mutex;
use rocksdb::properties::{
    AGGREGATED_TABLE_PROPERTIES, BASE_LEVEL, CURRENT_SUPER_VERSION_NUMBER, LIVE_SST_FILES_SIZE,
};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

/// Less garbage than this is left to automatic compactions, because a compaction also rewrites the other records of its
/// tables.
pub(crate) const WORTHWHILE_BYTES: u64 = 1 << 20;
/// A full compaction of the state runs in pieces, each with this many tables of the last level.
const PIECE_TABLES: usize = 8;
/// Greater than every key.
const END: [u8; 32] = [0xff; 32];
/// Earlier releases let one table overlap up to this many tables of the next level. A table that overlaps more has a
/// deleted range, which a compaction does not copy.
const OVERLAPPED_TABLES_MAX: u64 = 12;
/// The reserve has space for at most this many tables of tombstones.
const REMOVAL_TABLES_MAX: u64 = 12;
/// Live records are measured in steps of this fraction of a table, and a table below it is small.
const TABLE_DIVISOR: u64 = 16;
/// A run of this many small tables is merged.
const SMALL_TABLES_MAX: usize = 8;

/// The range of all keys.
pub(crate) fn everything() -> KeyRange {
    (Vec::new(), END.to_vec())
}

/// Counters and cached table statistics for each family.
pub(super) struct Accounts {
    /// About how much the writes since the last compaction of everything may have made obsolete.
    garbage: [AtomicU64; Family::ALL.len()],
    /// The size of all writes since the start.
    written: [AtomicU64; Family::ALL.len()],
    tables: Mutex<[Option<Tables>; Family::ALL.len()]>,
}

/// Statistics of the tables of a state family. They are recomputed only when RocksDB's `version` changes.
#[derive(Clone, Copy)]
struct Tables {
    version: u64,
    /// The most that one compaction writes.
    compaction_bytes: u64,
    /// The space that the keys take. Their tombstones would take as much.
    key_bytes: u64,
    has_small_ones: bool,
}

/// The live records of a family at one moment.
pub(crate) struct Measured {
    live: LiveBytes,
    /// The value of `Accounts::written` at that moment.
    written: u64,
}

/// The bytes that operations add to the counters.
#[derive(Clone, Copy, Default)]
pub(super) struct Change {
    written: u64,
    garbage: u64,
}

impl Change {
    /// A removal may free any amount, and a record of the state may replace one of its size.
    pub(super) fn of(op: &WriteOp) -> Change {
        let garbage = match op {
            // These families are not measured, and their puts are most of all operations.
            WriteOp::Put { family: Family::Log | Family::Meta, .. } => return Change::default(),
            WriteOp::Put { value, .. } => value.len() as u64,
            WriteOp::Delete { .. } | WriteOp::DeleteRange { .. } => WORTHWHILE_BYTES,
        };
        Change { written: op.bytes() as u64, garbage }
    }

    pub(super) fn add(&mut self, other: Change) {
        self.written += other.written;
        self.garbage += other.garbage;
    }
}

impl Accounts {
    /// Starts with enough garbage for a compaction, because an earlier run may have left any amount.
    pub(super) fn new() -> Accounts {
        Accounts {
            garbage: Family::ALL.map(|_| AtomicU64::new(WORTHWHILE_BYTES)),
            written: Default::default(),
            tables: Mutex::default(),
        }
    }

    /// To be called after the write, so that a compaction that these counters trigger includes the write.
    pub(super) fn record(&self, family: Family, change: Change) {
        if change.written > 0 {
            self.written[family as usize].fetch_add(change.written, Ordering::Relaxed);
            self.garbage[family as usize].fetch_add(change.garbage, Ordering::Relaxed);
        }
    }

    fn written(&self, family: Family) -> u64 {
        self.written[family as usize].load(Ordering::Relaxed)
    }
}

impl Rocks {
    /// See [`crate::databases::Databases::pending_write_bytes`].
    pub(super) fn pending_flush_and_compaction_bytes(&self, log_bytes: u64) -> u64 {
        let log = self.sizes(Family::Log).0 + self.automatic_compaction_bytes(Family::Log, log_bytes);
        let state = [Family::State1, Family::State].map(|family| {
            // A memtable is written twice: by its flush, and by the compaction that merges the new table.
            self.automatic_compaction_bytes(family, log_bytes) + 2 * self.sizes(family).0
        });
        log + state.iter().sum::<u64>()
    }

    /// An upper bound for the output of one automatic compaction, given the size of the logs.
    pub(super) fn automatic_compaction_bytes(&self, family: Family, log_bytes: u64) -> u64 {
        if family != Family::Log {
            return self.tables(family).compaction_bytes;
        }
        let (memtables, tables) = self.sizes(family);
        // A compaction also copies the entries whose purge is still in a memtable.
        (memtables + tables).min(log_bytes + self.log_buffer_bytes as u64)
    }

    /// The disk space for a mass removal. A removal writes its key twice. Removals are compacted in pieces, so only
    /// those of one piece need space at a time.
    pub(super) fn space_to_remove(&self) -> u64 {
        let key_bytes = self.tables(Family::State1).key_bytes + self.tables(Family::State).key_bytes;
        (2 * key_bytes).min(REMOVAL_TABLES_MAX * self.usual_table_bytes())
    }

    /// An upper bound for the output of [`Rocks::flush`], given the size of the logs.
    pub(crate) fn flush_bytes(&self, family: Family, log_bytes: u64) -> u64 {
        let memtables = |family| self.sizes(family).0;
        match family {
            Family::State => memtables(family),
            _ => memtables(Family::Log).min(log_bytes) + memtables(Family::State1) + memtables(Family::Meta),
        }
    }

    /// Reads all records of a family, which verifies their blocks. None if that fails or is interrupted.
    pub(crate) fn measure(&self, family: Family, is_interrupted: impl Fn() -> bool) -> Option<Measured> {
        let written = self.accounts.written(family);
        let mut live = LiveBytes::new(self.usual_table_bytes() / TABLE_DIVISOR);
        let mut is_whole = true;
        let add = |record: io::Result<Record>| {
            is_whole = record.map(|(key, value)| live.add(&key, &value)).is_ok() && !is_interrupted();
            is_whole
        };
        self.scan_snapshot(family, &[], &END, || true, add);
        is_whole.then_some(Measured { live, written })
    }

    /// The free space that [`Rocks::compact`] needs for a range after a flush, given the size of the logs. The
    /// compaction goes through the levels in steps, each of which frees its input.
    pub(crate) fn space_to_compact(
        &self,
        family: Family,
        range: &KeyRange,
        measured: Option<&Measured>,
        log_bytes: u64,
    ) -> u64 {
        if family == Family::Log {
            return self.log_output(log_bytes);
        }
        let levels = self.levels(family);
        let live = measured.map(|measured| &measured.live);
        let step = levels
            .output_of_base(live)
            .max(levels.output_of_widest(range, live))
            .max(self.step_bytes(&levels));
        step + measured.map_or(0, |measured| self.written_since(family, measured))
    }

    /// Like [`Rocks::space_to_compact`], for all keys, even if no step frees its input.
    pub(crate) fn space_to_compact_all(&self, family: Family, measured: &Measured, log_bytes: u64) -> u64 {
        match family {
            Family::Log => self.log_output(log_bytes),
            _ => {
                self.levels(family).output_of_all(Some(&measured.live)) + self.written_since(family, measured)
            }
        }
    }

    fn log_output(&self, log_bytes: u64) -> u64 {
        let (memtables, tables) = self.sizes(Family::Log);
        (memtables + tables).min(log_bytes)
    }

    fn written_since(&self, family: Family, measured: &Measured) -> u64 {
        self.accounts.written(family) - measured.written
    }

    /// The most that a compaction below the first level writes, if earlier steps have written its tables.
    fn step_bytes(&self, levels: &Levels) -> u64 {
        let limit = tuning::compaction_bytes_max(self.log_buffer_bytes) + levels.largest_bytes();
        if levels.has_middle_levels() { limit.min(levels.output_of_all(None)) } else { 0 }
    }

    /// The size of the obsolete tables that a scan still pins.
    pub(crate) fn pinned_bytes(&self, family: Family) -> u64 {
        let all = self.sizes(family).1;
        all.saturating_sub(self.property(family, LIVE_SST_FILES_SIZE).unwrap_or(all))
    }

    /// Whether a compaction of this family may free space. If so, resets the family's garbage counter;
    /// [`Rocks::keep_garbage`] undoes that.
    pub(crate) fn take_garbage(&self, family: Family) -> bool {
        let take = |bytes| (bytes >= WORTHWHILE_BYTES).then_some(0);
        self.accounts.garbage[family as usize].try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }

    /// Records that the compaction has not happened, so the garbage is still there.
    pub(crate) fn keep_garbage(&self, family: Family) {
        self.accounts.garbage[family as usize].store(WORTHWHILE_BYTES, Ordering::Relaxed);
    }

    /// Ranges that cover a family, each with a few tables. RocksDB can compact the log only as a whole.
    pub(crate) fn pieces(&self, family: Family) -> Vec<KeyRange> {
        if family == Family::Log {
            return vec![everything()];
        }
        let levels = self.levels(family);
        let cuts = levels.bottom_ends().skip(PIECE_TABLES - 1).step_by(PIECE_TABLES).chain([&END[..]]);
        let mut from = Vec::new();
        let mut pieces = Vec::new();
        for to in cuts {
            let next_from = [to, &[0]].concat();
            pieces.push((from, to.to_vec()));
            from = next_from;
        }
        pieces
    }

    /// The key range of a run of small tables that is worth a merge.
    pub(crate) fn small_tables(&self, family: Family) -> Option<KeyRange> {
        if !self.tables(family).has_small_ones {
            return None;
        }
        self.small_run(&self.levels(family))
    }

    fn small_run(&self, levels: &Levels) -> Option<KeyRange> {
        levels.small_run(SMALL_TABLES_MAX, self.usual_table_bytes() / TABLE_DIVISOR)
    }

    fn usual_table_bytes(&self) -> u64 {
        tuning::table_bytes(self.log_buffer_bytes)
    }

    fn levels(&self, family: Family) -> Levels {
        let mut files = self.database(family).live_files().unwrap_or_default();
        files.retain(|file| file.column_family_name == family.name());
        Levels::new(files, self.property(family, BASE_LEVEL).unwrap_or(u64::MAX) as usize)
    }

    fn tables(&self, family: Family) -> Tables {
        let version = self.property(family, CURRENT_SUPER_VERSION_NUMBER).unwrap_or(0);
        let known = &mut self.accounts.tables.lock()[family as usize];
        let current = known.filter(|tables| tables.version == version);
        *known.insert(current.unwrap_or_else(|| self.list_tables(family, version)))
    }

    fn list_tables(&self, family: Family, version: u64) -> Tables {
        let levels = self.levels(family);
        let widest_max = OVERLAPPED_TABLES_MAX * self.usual_table_bytes() + levels.largest_bytes();
        let widest = levels.output_of_widest(&everything(), None).min(widest_max);
        Tables {
            version,
            compaction_bytes: levels.output_of_base(None).max(widest).max(self.step_bytes(&levels)),
            key_bytes: self.key_bytes(family),
            has_small_ones: self.small_run(&levels).is_some(),
        }
    }

    fn key_bytes(&self, family: Family) -> u64 {
        let sums = self.database(family).property_value_cf(self.family(family), AGGREGATED_TABLE_PROPERTIES);
        let sums = sums.ok().flatten().unwrap_or_default();
        let sum = |name: &str| sums.split("; ").find_map(|part| part.strip_prefix(name)?.parse::<u64>().ok());
        sum("data block size=").unwrap_or(0).saturating_sub(sum("raw value size=").unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use crate::{DiskProbe, DiskSize, Engine, EngineMetrics, EngineOptions, WriteOp};
    use dtkv_checker::wait::eventually_blocking;
    use dtkv_node_base::disk_format::Family;
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    const MIB: u64 = 1 << 20;

    /// An engine on a disk of 64 MiB whose free bytes the test sets.
    fn open(path: &Path) -> (Engine, Arc<AtomicU64>) {
        let free = Arc::new(AtomicU64::new(1 << 30));
        let seen = free.clone();
        let disk_probe: DiskProbe =
            Arc::new(move |_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 64 * MIB }));
        let options =
            EngineOptions { disk_probe, disk_reserve_bytes: Some(100 * MIB), ..EngineOptions::new(path) };
        (Engine::open(options, EngineMetrics::register(&prometheus::Registry::new())).unwrap(), free)
    }

    /// Writes `mib` MiB of state, in an order in which all tables overlap.
    fn fill(engine: &Engine, mib: u32) {
        for round in 0..mib {
            let put =
                |key: u32| WriteOp::put(Family::State, (key * mib + round).to_be_bytes(), vec![1; 64 << 10]);
            engine.write_state_blocking((0..16).map(put)).unwrap();
        }
        engine.rocks().flush_tables();
    }

    #[test]
    fn a_compaction_needs_room_for_a_part_of_the_state_only() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, _) = open(dir.path());
        let rocks = engine.rocks();
        assert_eq!(rocks.log_buffer_bytes as u64, MIB);
        fill(&engine, 40);
        assert!(rocks.pieces(Family::State).iter().all(|piece| rocks.compact(Family::State, piece)));
        assert!(rocks.pieces(Family::State).len() > 2);
        let pending_write_bytes = rocks.pending_flush_and_compaction_bytes(0);
        assert!((4 * MIB..8 * MIB).contains(&pending_write_bytes), "{pending_write_bytes}");
    }

    #[test]
    fn memtables_are_owed_and_the_room_for_removals_has_a_limit() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, _) = open(dir.path());
        engine.write_blocking(vec![WriteOp::put(Family::Log, *b"entry", vec![1; 400_000])]).unwrap();
        assert!(engine.rocks().pending_flush_and_compaction_bytes(400_000) >= 800_000);
        let put = |key: u32| WriteOp::put(Family::State, [key.to_be_bytes(); 25].concat(), vec![1; 500]);
        engine.write_state_blocking((0..1_000).map(put)).unwrap();
        engine.rocks().flush_tables();
        let key_bytes = engine.rocks().key_bytes(Family::State);
        assert!((100_000..130_000).contains(&key_bytes), "{key_bytes}");
        assert_eq!(engine.rocks().space_to_remove(), 2 * key_bytes);
        let put = |key: u32| WriteOp::put(Family::State, key.to_be_bytes().repeat(250), vec![1]);
        engine.write_state_blocking((0..10_000).map(put)).unwrap();
        engine.rocks().flush_tables();
        assert_eq!(engine.rocks().space_to_remove(), super::REMOVAL_TABLES_MAX * MIB);
    }

    #[test]
    fn a_low_disk_gets_the_space_of_removed_records_back() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, free) = open(dir.path());
        fill(&engine, 12);
        engine.write_blocking(vec![WriteOp::put(Family::Log, *b"entry", vec![1; 3 << 20])]).unwrap();
        engine.rocks().flush_tables();
        free.store(50 * MIB, Ordering::Relaxed);
        let removals = (1..16 * 12u32).map(|key| WriteOp::delete(Family::State, key.to_be_bytes()));
        engine.write_state_blocking(removals).unwrap();
        engine.write_blocking(vec![WriteOp::delete_range(Family::Log, (b"a".into(), b"z".into()))]).unwrap();
        let bytes = |database| {
            let files = std::fs::read_dir(dir.path().join(database)).unwrap().flatten();
            files.flat_map(|file| file.metadata()).map(|file| file.len()).sum::<u64>()
        };
        eventually_blocking("the files have shrunk", || bytes("db") + bytes("state") < 2 * MIB);
        assert!(engine.get(Family::State, &[0; 4]).unwrap().is_some());
    }
}
