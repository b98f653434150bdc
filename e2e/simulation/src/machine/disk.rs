//! The simulated disk of a node: two ordered maps in place of its RocksDB databases. Each has its own durable prefix of
//! writes, and a crash loses some of the rest.

mod database;
mod volume;

pub(crate) use volume::{NO_SPACE, Volume};

use crate::machine::traps::{self, Work};
use crate::time::{self, Ms, ms};
use crate::trace::{self, reach};
use database::Database;
use dtkv_host::thread::sleep;
use dtkv_node_base::disk_format::{Family, KeyRange};
use dtkv_node_engine::databases::{Cursor, Databases, Scan, SnapshotScan, StateBatch};
use dtkv_node_engine::{DiskSize, Write, WriteOp};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use volume::Files;

const TOTAL_BYTES: u64 = 100 << 30;
/// The free bytes of a full disk: less than the reserve, but enough for the writes that the node still has to make.
const LOW_BYTES: u64 = 256 << 20;
/// How often a stalled operation polls for the end of its fault.
const STALL_STEP: Ms = 50;

/// One of the two databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Log,
    State,
}

impl Part {
    fn of(family: Family) -> Part {
        if family == Family::State { Part::State } else { Part::Log }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// Each sync takes up to this much longer.
    Slow(Part, Ms),
    /// Each fsync of both databases takes this much longer. Unlike with the other faults, the liveness checks still
    /// expect the node to work.
    SlowSyncs(Ms),
    SyncsStall(Part),
    WritesStall(Part),
    /// One of the next writes or syncs fails.
    Error(Part),
    Full,
}

/// Everything on a disk.
#[derive(Clone)]
pub(crate) struct Content {
    databases: [Database; 2],
    format: u32,
    /// The model of the space that files take. `None` on a disk that never fills.
    files: Option<Files>,
}

/// A disk, which outlives the processes that use it.
pub struct Disk {
    content: Mutex<Content>,
    /// The active faults, each with its number.
    pub(crate) faults: Mutex<Vec<(usize, DiskFault)>>,
    /// The engine's limit for a batch. A larger batch of several writes shows that some of them have overtaken others.
    pub(crate) batch_bytes_max: Mutex<usize>,
    sync_max: Ms,
    volume: Option<Volume>,
}

impl Content {
    /// Keeps a random prefix of what each database has not made durable. Returns which of them have lost something.
    fn crash(&mut self) -> [bool; 2] {
        self.databases.each_mut().map(|database| {
            let unsynced = database.unsynced();
            let lost = if rand::random_bool(0.5) { unsynced } else { rand::random_range(0..=unsynced) };
            database.undo(lost);
            lost > 0
        })
    }
}

impl Disk {
    /// An empty disk, on which a sync takes up to this long.
    pub fn new(sync_max: Ms) -> Disk {
        Disk::on(None, sync_max)
    }

    /// An empty disk with the size and the bandwidth of `volume`. Without a volume, the disk never fills, and transfers
    /// take no time.
    pub(crate) fn on(volume: Option<Volume>, sync_max: Ms) -> Disk {
        let content = Content { databases: Default::default(), format: 1, files: volume.map(Files::new) };
        let batch_bytes_max = Mutex::new(usize::MAX);
        Disk { content: Mutex::new(content), faults: Mutex::default(), batch_bytes_max, sync_max, volume }
    }

    /// Opens the databases, with a write buffer of this size for the log. Like RocksDB's recovery, it flushes the WAL
    /// to a table.
    pub(crate) fn recover(&self, buffer_bytes: usize) -> io::Result<()> {
        self.files(Part::Log, |files, database| {
            files.buffer_bytes = buffer_bytes as u64;
            files.flush(Part::Log, database.live_bytes())
        })
    }

    pub fn format(&self) -> u32 {
        self.content.lock().format
    }

    /// Loses some of what is not durable. No engine may use the disk.
    pub fn crash(&self) {
        let lost = self.content.lock().crash();
        for (path, _) in [reach::LOG_LOST, reach::STATE_LOST].into_iter().zip(lost).filter(|(_, is)| *is) {
            trace::reach(path);
        }
    }

    /// A crash-consistent copy, like a snapshot of the volume.
    pub(crate) fn copy(&self) -> Content {
        let mut copy = self.content.lock().clone();
        copy.crash();
        copy
    }

    pub(crate) fn restore(&self, copy: Content) {
        *self.content.lock() = copy;
    }

    /// Corrupts the stored state durably, without the node's knowledge.
    pub(crate) fn damage(&self, op: &WriteOp) {
        self.database(Part::State, |database| {
            let sequence = database.write([op]);
            database.make_durable(sequence);
        });
    }

    /// The value of a key, if a crash could still lose it.
    pub(crate) fn unsynced_value(&self, family: Family, key: &[u8]) -> Option<Vec<u8>> {
        self.database(Part::of(family), |database| {
            database.is_unsynced(family, key).then(|| database.get(family, key))?
        })
    }

    pub(crate) fn has(&self, fault: impl Fn(DiskFault) -> bool) -> bool {
        self.faults.lock().iter().any(|(_, active)| fault(*active))
    }

    /// The delay that [`DiskFault::SlowSyncs`] adds to each fsync.
    pub(crate) fn sync_delay(&self) -> Ms {
        let delay = |fault| if let DiskFault::SlowSyncs(delay) = fault { delay } else { 0 };
        self.faults.lock().iter().map(|(_, fault)| delay(*fault)).fold(0, Ms::max)
    }

    pub(crate) fn size(&self) -> DiskSize {
        if let Some(files) = &self.content.lock().files {
            return DiskSize { free: files.free_bytes(), total: files.total_bytes };
        }
        let free = if self.has(|fault| fault == DiskFault::Full) { LOW_BYTES } else { TOTAL_BYTES / 2 };
        DiskSize { free, total: TOTAL_BYTES }
    }

    pub(crate) fn enlarge(&self, factor: u64) {
        if let Some(files) = &mut self.content.lock().files {
            files.total_bytes *= factor;
        }
    }

    /// Compacts both databases, as far as the free space allows.
    pub(crate) fn reclaim(&self) {
        for part in [Part::Log, Part::State] {
            let _ = self.files(part, |files, database| files.reclaim(part, database.live_bytes()));
        }
    }

    /// Changes the files of a database, if the disk models them.
    fn files(
        &self,
        part: Part,
        change: impl FnOnce(&mut Files, &Database) -> io::Result<()>,
    ) -> io::Result<()> {
        let Content { databases, files, .. } = &mut *self.content.lock();
        files.as_mut().map_or(Ok(()), |files| change(files, &databases[part as usize]))
    }

    fn allocate_space<'a>(&self, part: Part, mut ops: impl Iterator<Item = &'a WriteOp>) -> io::Result<()> {
        self.files(part, |files, database| {
            ops.try_for_each(|op| files.write(op.family(), op.bytes() as u64))?;
            if part == Part::Log && files.is_log_full() {
                files.flush(part, database.live_bytes())
            } else {
                Ok(())
            }
        })
    }

    fn database<T>(&self, part: Part, work: impl FnOnce(&mut Database) -> T) -> T {
        work(&mut self.content.lock().databases[part as usize])
    }

    /// Blocks while the disk has the fault `stall`, and then may return an injected I/O error.
    fn pass(&self, part: Part, stall: DiskFault) -> io::Result<()> {
        while self.has(|fault| fault == stall) {
            sleep(ms(STALL_STEP));
        }
        if self.has(|fault| fault == DiskFault::Error(part)) && rand::random_bool(0.3) {
            self.faults.lock().retain(|(_, fault)| *fault != DiskFault::Error(part));
            return Err(io::Error::other("simulated error"));
        }
        Ok(())
    }

    fn sync(&self, part: Part, time_max: Ms) -> io::Result<()> {
        let (sequence, bytes) =
            self.database(part, |database| (database.sequence, database.unsynced_bytes()));
        let transfer = self.volume.map_or(0, |volume| volume.time_for(bytes));
        let delay = |(_, fault): &(usize, DiskFault)| match *fault {
            DiskFault::Slow(slow, delay) if slow == part => delay,
            _ => 0,
        };
        let time_max = time_max + self.faults.lock().iter().map(delay).sum::<Ms>();
        sleep(ms(transfer + self.sync_delay() + rand::random_range(time_max.div_ceil(4)..=time_max)));
        self.pass(part, DiskFault::SyncsStall(part))?;
        self.database(part, |database| database.make_durable(sequence));
        Ok(())
    }
}

impl Databases for Disk {
    fn latest_sequence(&self, family: Family) -> u64 {
        self.database(Part::of(family), |database| database.sequence)
    }

    /// This disk has no write stalls. It pretends to be near one a tenth of the time, so that crashes meet large writes
    /// that wait.
    fn is_near_write_stop(&self) -> bool {
        time::now() % 100 < 10
    }

    fn logged_bytes(&self) -> u64 {
        self.database(Part::Log, |database| database.written_bytes)
    }

    fn write(&self, writes: &[Write], bytes: usize) -> io::Result<usize> {
        self.pass(Part::Log, DiskFault::WritesStall(Part::Log))?;
        let ops = || writes.iter().flat_map(|write| &write.ops);
        self.allocate_space(Part::Log, ops())?;
        self.database(Part::Log, |database| database.write(ops()));
        let oldest_bytes = writes.iter().take(1).flat_map(|write| &write.ops).map(WriteOp::bytes).sum();
        if bytes > usize::max(oldest_bytes, *self.batch_bytes_max.lock()) {
            trace::reach(reach::OVERTOOK);
        }
        Ok(bytes)
    }

    fn flush_log(&self, sync: bool) -> io::Result<()> {
        if sync { self.sync(Part::Log, self.sync_max) } else { Ok(()) }
    }

    fn state_batch(&self, ops: &mut dyn Iterator<Item = WriteOp>) -> StateBatch<'_> {
        // A checkpoint produces its records lazily while they are collected here, so a trap here pauses it in the
        // middle.
        let ops: Vec<WriteOp> = ops.inspect(|_| traps::pass(Work::Checkpoint)).collect();
        Box::new(move || {
            self.pass(Part::State, DiskFault::WritesStall(Part::State))?;
            self.allocate_space(Part::State, ops.iter())?;
            Ok(self.database(Part::State, |database| database.write(&ops)))
        })
    }

    fn unflushed_state_bytes(&self) -> io::Result<u64> {
        Ok(self.database(Part::State, |database| database.unsynced_bytes()))
    }

    fn pending_write_bytes(&self, log_bytes: u64) -> u64 {
        self.content.lock().files.as_ref().map_or(0, |files| files.pending_write_bytes(log_bytes))
    }

    fn compaction_bytes(&self, log_bytes: u64) -> u64 {
        self.content.lock().files.as_ref().map_or(0, |files| files.compaction_bytes(log_bytes))
    }

    fn footprint(&self) -> (u64, u64) {
        self.content.lock().files.as_ref().map_or((0, 0), Files::footprint)
    }

    fn flush_state(&self) -> io::Result<()> {
        self.files(Part::State, |files, database| files.flush(Part::State, database.live_bytes()))?;
        self.sync(Part::State, 10 * self.sync_max)
    }

    fn write_format(&self, format: u32) -> io::Result<()> {
        self.content.lock().format = format;
        Ok(())
    }

    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.database(Part::of(family), |database| database.get(family, key)))
    }

    fn scan(&self, family: Family, from: &[u8], to: &[u8]) -> Scan<'_> {
        Box::new(self.database(Part::of(family), |database| database.view(family, from, to)))
    }

    fn snapshot_scan(
        self: Arc<Self>,
        family: Family,
        from: Vec<u8>,
        to: Vec<u8>,
    ) -> io::Result<SnapshotScan> {
        Ok(Box::new(self.database(Part::of(family), |database| database.view(family, &from, &to))))
    }

    fn cursor(&self, family: Family, (from, to): &KeyRange) -> Cursor<'_> {
        Box::new(self.database(Part::of(family), |database| database.view(family, from, to)))
    }
}
