//! Detects lost writes with a durability watermark. RocksDB's recovery silently drops everything after the first bad
//! record of its WAL. So the engine stores the sequence number of the last durable write in a separate file, at most a
//! fraction of a second late. The file also records where the MANIFEST of each database ends.

use crate::directory::format::sync_directory;
use crate::directory::manifest::{DATABASES, ManifestEnd};
use crate::health::space::DiskMonitor;
use crate::rocks::Rocks;
use crate::write::commit::Commit;
use crate::write::reclaim::Reclaimer;
use crate::{EngineError, EngineMetrics};
use dtkv_host::thread::Thread;
use dtkv_node_base::disk_format::Family;
use dtkv_node_base::supervisor::{Supervisor, Task};
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const FILE: &str = "WATERMARK";
const INTERVAL: Duration = Duration::from_millis(200);
/// Sizes are measured once in this many intervals.
const SIZES_EVERY: u32 = 10;

const MAGIC: &[u8; 8] = b"dtkv-wm1";
/// A record has two parts, each with a checksum. Earlier releases read and write only the first one.
const FIRST_PART_BYTES: usize = 20;
const RECORD_BYTES: usize = FIRST_PART_BYTES + 36;
/// Two records on separate pages, so that a torn write damages only one of them.
const SLOTS: [u64; 2] = [0, 4096];
const FILE_BYTES: u64 = 8192;

/// What is known to be durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Watermark {
    /// The sequence number of the last durable write.
    pub durable: u64,
    /// In the order of [`DATABASES`].
    pub manifests: [ManifestEnd; 2],
}

pub(crate) struct WatermarkFile {
    file: File,
    directory: PathBuf,
    stored: Watermark,
    next_slot: usize,
}

impl WatermarkFile {
    /// Opens the file, or creates it in a new directory.
    pub(crate) fn open(directory: &Path, fresh: bool) -> Result<WatermarkFile, EngineError> {
        let path = directory.join(FILE);
        if fresh {
            return WatermarkFile::create(directory, &path).map_err(|e| EngineError::io(&path, e));
        }
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                return Err(EngineError::BadWatermark { file: path });
            }
            Err(e) => return Err(EngineError::io(&path, e)),
        };
        WatermarkFile::read(file, directory)
    }

    fn create(directory: &Path, path: &Path) -> io::Result<WatermarkFile> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        // Written in full, so that later syncs change no metadata.
        file.write_all_at(&[0; FILE_BYTES as usize], 0)?;
        let mut created = WatermarkFile {
            file,
            directory: directory.to_owned(),
            stored: Watermark::default(),
            next_slot: 0,
        };
        created.store(Watermark::default())?;
        sync_directory(directory)?;
        Ok(created)
    }

    fn read(file: File, directory: &Path) -> Result<WatermarkFile, EngineError> {
        let mut best = None;
        for (slot, offset) in SLOTS.into_iter().enumerate() {
            let mut record = [0; RECORD_BYTES];
            let complete = file.read_exact_at(&mut record, offset).is_ok();
            if complete && let Some(stored) = decode(&record) {
                best = best.max(Some((stored, slot)));
            }
        }
        let (stored, slot) = best.ok_or_else(|| EngineError::BadWatermark { file: directory.join(FILE) })?;
        Ok(WatermarkFile { file, directory: directory.to_owned(), stored, next_slot: 1 - slot })
    }

    /// Locks the directory. Another node that inspected it during our writes would mistake them for damage. If the file
    /// system has no locks, RocksDB's own lock still prevents a second writer.
    pub(crate) fn lock(&self) -> Result<(), EngineError> {
        match self.file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(EngineError::Locked { path: self.directory.clone(), cause: format!("{FILE} is locked") })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn stored(&self) -> Watermark {
        self.stored
    }

    /// Stores the number of the last durable write and the ends of the MANIFESTs, unless nothing has changed.
    pub(crate) fn update(&mut self, durable: u64) -> io::Result<()> {
        let manifests = std::array::from_fn(|at| {
            let known = self.stored.manifests[at];
            // RocksDB may be replacing the file right now. The known end is still a valid lower bound.
            ManifestEnd::durable(&self.directory.join(DATABASES[at]), known).unwrap_or(known)
        });
        let watermark = Watermark { durable, manifests };
        if watermark == self.stored { Ok(()) } else { self.store(watermark) }
    }

    fn store(&mut self, watermark: Watermark) -> io::Result<()> {
        self.file.write_all_at(&encode(watermark), SLOTS[self.next_slot])?;
        self.file.sync_data()?;
        self.stored = watermark;
        self.next_slot = 1 - self.next_slot;
        Ok(())
    }
}

impl Drop for WatermarkFile {
    fn drop(&mut self) {
        // A child process that is just being started shares the file, and would keep the lock.
        let _ = self.file.unlock();
    }
}

fn encode(Watermark { durable, manifests: [log, state] }: Watermark) -> Vec<u8> {
    let first = [*MAGIC, durable.to_le_bytes()].concat();
    let second = [log.number, log.bytes, state.number, state.bytes].map(u64::to_le_bytes).concat();
    [first, second].map(|part| [&part[..], &crc32c::crc32c(&part).to_le_bytes()].concat()).concat()
}

fn decode(record: &[u8; RECORD_BYTES]) -> Option<Watermark> {
    let number = |at: usize| record[at..].first_chunk().copied().map_or(0, u64::from_le_bytes);
    let end = |at: usize| ManifestEnd { number: number(at), bytes: number(at + 8) };
    let found = Watermark { durable: number(8), manifests: [0, 16].map(|at| end(FIRST_PART_BYTES + at)) };
    let whole = encode(found);
    if whole == record {
        return Some(found);
    }
    // Earlier releases write only the first part.
    let is_first_part_valid = whole.starts_with(&record[..FIRST_PART_BYTES]);
    is_first_part_valid.then(|| Watermark { manifests: Default::default(), ..found })
}

/// The periodic thread that updates the watermark, measures sizes and free space, and checks RocksDB's background jobs.
pub(crate) struct WatermarkUpdater {
    commit: Arc<Commit>,
    rocks: Arc<Rocks>,
    space: Arc<DiskMonitor>,
    reclaimer: Arc<Reclaimer>,
    metrics: EngineMetrics,
    stopping: Mutex<bool>,
    wake: Condvar,
}

impl WatermarkUpdater {
    pub(crate) fn new(
        commit: Arc<Commit>,
        rocks: Arc<Rocks>,
        space: Arc<DiskMonitor>,
        reclaimer: Arc<Reclaimer>,
        metrics: EngineMetrics,
    ) -> WatermarkUpdater {
        WatermarkUpdater {
            commit,
            rocks,
            space,
            reclaimer,
            metrics,
            stopping: Mutex::new(false),
            wake: Condvar::new(),
        }
    }

    /// Ends the thread after a last update of the file.
    pub(crate) fn stop(&self) {
        *self.stopping.lock() = true;
        self.wake.notify_all();
    }

    fn run(&self, mut file: WatermarkFile, task: &Task) {
        for round in 0u32.. {
            let stopping = self.wait();
            if let Err(cause) = file.update(self.commit.durable()) {
                return self.commit.fail(&format!("the {FILE} file: {cause}"), Vec::new());
            }
            if stopping {
                return;
            }
            if let Err(cause) = self.rocks.check_background() {
                return self.commit.fail(&format!("flush of the state: {cause}"), Vec::new());
            }
            self.space.refresh();
            let is_paused = self.rocks.fit_compactions(self.space.free_bytes(), self.space.logs().bytes);
            if is_paused || self.space.state().is_low {
                self.reclaimer.disk_is_low();
            }
            if round.is_multiple_of(SIZES_EVERY) {
                self.report_sizes();
            }
            task.succeeded();
        }
    }

    /// Sleeps for one interval, and returns whether the thread must stop.
    fn wait(&self) -> bool {
        let mut stopping = self.stopping.lock();
        if !*stopping {
            self.wake.wait_for(&mut stopping, INTERVAL);
        }
        *stopping
    }

    fn report_sizes(&self) {
        // The two state families share a name, so their sizes are added.
        let mut sizes = BTreeMap::new();
        for family in Family::ALL {
            let (memtables, tables) = self.rocks.sizes(family);
            let sum: &mut (u64, u64) = sizes.entry(family.name()).or_default();
            *sum = (sum.0 + memtables, sum.1 + tables);
        }
        for (name, (memtables, tables)) in sizes {
            self.metrics.memtable_bytes.with_label_values(&[name]).set(memtables as i64);
            self.metrics.sst_bytes.with_label_values(&[name]).set(tables as i64);
        }
    }
}

pub(crate) fn spawn(updater: &Arc<WatermarkUpdater>, file: WatermarkFile, supervisor: &Supervisor) -> Thread {
    let updater = updater.clone();
    supervisor.spawn_thread("engine-mark", move |task| updater.run(file, &task))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_whole_record_wins() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = WatermarkFile::open(dir.path(), true).unwrap();
        for durable in [5, 9, 12] {
            file.update(durable).unwrap();
            assert_eq!(WatermarkFile::open(dir.path(), false).unwrap().stored().durable, durable);
        }
        let torn = SLOTS[1 - file.next_slot] + 10;
        file.file.write_all_at(&[0xff], torn).unwrap();
        let mut after = WatermarkFile::open(dir.path(), false).unwrap();
        assert_eq!(after.stored().durable, 9);
        after.update(13).unwrap();
        assert_eq!(WatermarkFile::open(dir.path(), false).unwrap().stored().durable, 13);
    }

    #[test]
    fn a_missing_or_damaged_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(WatermarkFile::open(dir.path(), false), Err(EngineError::BadWatermark { .. })));
        std::fs::write(dir.path().join(FILE), b"short").unwrap();
        assert!(matches!(WatermarkFile::open(dir.path(), false), Err(EngineError::BadWatermark { .. })));
        std::fs::write(dir.path().join(FILE), [0; FILE_BYTES as usize]).unwrap();
        assert!(matches!(WatermarkFile::open(dir.path(), false), Err(EngineError::BadWatermark { .. })));
    }
}
