//! How much room on the disk RocksDB still needs for what it has taken, and how much it could give back.

use super::{Rocks, tuning};
use crate::WriteOp;
use dtkv_node_base::disk_format::{Family, KeyRange};
use parking_lot::Mutex;
use rocksdb::LiveFile;
use rocksdb::properties::{AGGREGATED_TABLE_PROPERTIES, BASE_LEVEL, CURRENT_SUPER_VERSION_NUMBER};
use std::sync::atomic::{AtomicU64, Ordering};

/// Less than this is left to RocksDB: a compaction also rewrites the neighbours in the same tables.
pub(crate) const WORTHWHILE_BYTES: u64 = 1 << 20;
/// Number of tables of the last level in one piece of a compaction of all state.
const PIECE_TABLES: usize = 8;
/// Greater than every key.
pub(crate) const END: [u8; 32] = [0xff; 32];

/// What is known about each family.
pub(super) struct Accounts {
    /// About how much the writes since the last compaction of everything may have made obsolete.
    garbage: [AtomicU64; Family::ALL.len()],
    tables: Mutex<[Option<Tables>; Family::ALL.len()]>,
}

/// The tables of a family with state, which are listed only when they have changed.
#[derive(Clone, Copy)]
struct Tables {
    version: u64,
    /// The input of the largest compaction that can begin.
    compaction_bytes: u64,
    /// What the keys take. Their removal writes as much.
    key_bytes: u64,
}

impl Accounts {
    /// An earlier run may have left anything.
    pub(super) fn new() -> Accounts {
        Accounts { garbage: Family::ALL.map(|_| AtomicU64::new(WORTHWHILE_BYTES)), tables: Mutex::default() }
    }

    /// To be called after the write, so that the compaction that it causes sees it.
    pub(super) fn note(&self, family: Family, garbage_bytes: u64) {
        if garbage_bytes > 0 {
            self.garbage[family as usize].fetch_add(garbage_bytes, Ordering::Relaxed);
        }
    }
}

/// A removal may free any amount, and a record of the state may replace one of its size.
pub(super) fn garbage_of(op: &WriteOp) -> u64 {
    match op {
        WriteOp::Put { family: Family::Log | Family::Meta, .. } => 0,
        WriteOp::Put { value, .. } => value.len() as u64,
        WriteOp::Delete { .. } | WriteOp::DeleteRange { .. } => WORTHWHILE_BYTES,
    }
}

impl Rocks {
    /// See [`crate::databases::Databases::owed_bytes`].
    pub(super) fn owed(&self, log_bytes: u64) -> u64 {
        let (memtables, tables) = self.sizes(Family::Log);
        // A compaction also copies the entries whose purge is still in a memtable.
        let log = memtables + (memtables + tables).min(log_bytes + self.log_buffer_bytes as u64);
        let state = [Family::State1, Family::State].map(|family| {
            // New tables are written once by a flush, and once more by the compaction that takes them in.
            self.tables(family).compaction_bytes + 2 * self.sizes(family).0
        });
        log + state.iter().sum::<u64>()
    }

    /// A removal writes its key twice. Removals are compacted in pieces, so only those of one piece need room at a time.
    pub(super) fn room_to_remove(&self) -> u64 {
        let key_bytes = self.tables(Family::State1).key_bytes + self.tables(Family::State).key_bytes;
        (2 * key_bytes).min(tuning::compaction_bytes_max(self.log_buffer_bytes))
    }

    /// The room that [`Rocks::compact`] needs for one of the [`Rocks::pieces`], while the logs have this size.
    pub(crate) fn room_to_compact(&self, family: Family, log_bytes: u64) -> u64 {
        let (memtables, tables) = self.sizes(family);
        match family {
            Family::Log => memtables.min(log_bytes) + (memtables + tables).min(log_bytes),
            _ => 2 * memtables + self.tables(family).compaction_bytes,
        }
    }

    /// Whether a compaction of this family may free space. It then counts as clean, until [`Rocks::keep_garbage`].
    pub(crate) fn take_garbage(&self, family: Family) -> bool {
        let take = |bytes| (bytes >= WORTHWHILE_BYTES).then_some(0);
        self.accounts.garbage[family as usize]
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .is_ok()
    }

    /// Notes that the compaction has not happened.
    pub(crate) fn keep_garbage(&self, family: Family) {
        self.accounts.garbage[family as usize].store(WORTHWHILE_BYTES, Ordering::Relaxed);
    }

    /// Ranges that cover a family, each with a few tables. RocksDB can compact the log only as a whole.
    pub(crate) fn pieces(&self, family: Family) -> Vec<KeyRange> {
        let files = if family == Family::Log { Vec::new() } else { self.files(family) };
        let last_level = files.iter().map(|file| file.level).max();
        let last = files.into_iter().filter(|file| Some(file.level) == last_level);
        let mut ends: Vec<Vec<u8>> = last.filter_map(|file| file.end_key).collect();
        ends.sort();
        let cuts = ends.into_iter().skip(PIECE_TABLES - 1).step_by(PIECE_TABLES).chain([END.to_vec()]);
        let mut from = Vec::new();
        cuts.map(|to| (std::mem::replace(&mut from, [&to[..], &[0]].concat()), to)).collect()
    }

    fn files(&self, family: Family) -> Vec<LiveFile> {
        let mut files = self.database(family).live_files().unwrap_or_default();
        files.retain(|file| file.column_family_name == family.name());
        files
    }

    fn tables(&self, family: Family) -> Tables {
        let version = self.property(family, CURRENT_SUPER_VERSION_NUMBER).unwrap_or(0);
        let known = &mut self.accounts.tables.lock()[family as usize];
        let current = known.filter(|tables| tables.version == version);
        *known.insert(current.unwrap_or_else(|| Tables {
            version,
            compaction_bytes: self.compaction_bytes(family),
            key_bytes: self.key_bytes(family),
        }))
    }

    /// New tables are merged into the whole first level. Every other compaction has a limit, but takes at least one table.
    fn compaction_bytes(&self, family: Family) -> u64 {
        let (files, first_level) =
            (self.files(family), self.property(family, BASE_LEVEL).unwrap_or(u64::MAX));
        let size = |file: &LiveFile| file.size as u64;
        let upper: u64 = files.iter().filter(|file| file.level as u64 <= first_level).map(size).sum();
        let limited =
            tuning::compaction_bytes_max(self.log_buffer_bytes) + files.iter().map(size).max().unwrap_or(0);
        upper.max(limited).min(files.iter().map(size).sum())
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

    /// Writes so many MiB of state, in an order in which all tables overlap.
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
        rocks.pieces(Family::State).iter().for_each(|piece| rocks.compact(Family::State, piece));
        assert!(rocks.pieces(Family::State).len() > 2);
        let owed = rocks.owed(0);
        assert!((12 * MIB..16 * MIB).contains(&owed), "{owed}");
    }

    #[test]
    fn memtables_are_owed_and_the_room_for_removals_has_a_limit() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, _) = open(dir.path());
        engine.write_blocking(vec![WriteOp::put(Family::Log, *b"entry", vec![1; 400_000])]).unwrap();
        assert!(engine.rocks().owed(400_000) >= 800_000);
        let put = |key: u32| WriteOp::put(Family::State, [key.to_be_bytes(); 25].concat(), vec![1; 500]);
        engine.write_state_blocking((0..1_000).map(put)).unwrap();
        engine.rocks().flush_tables();
        let key_bytes = engine.rocks().key_bytes(Family::State);
        assert!((100_000..130_000).contains(&key_bytes), "{key_bytes}");
        assert_eq!(engine.rocks().room_to_remove(), 2 * key_bytes);
        let put = |key: u32| WriteOp::put(Family::State, key.to_be_bytes().repeat(250), vec![1]);
        engine.write_state_blocking((0..10_000).map(put)).unwrap();
        engine.rocks().flush_tables();
        assert_eq!(engine.rocks().room_to_remove(), super::tuning::compaction_bytes_max(MIB as usize));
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
