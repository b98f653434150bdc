//! The storage engine that all groups of a node share: one RocksDB for the Raft logs, and another for the state.
//!
//! Log writes use group commit. All queued writes go into one batch and become durable with one fsync; then their
//! callers are notified, in order. State is written without a WAL and becomes durable later; see [`Engine::durable_mark`].

use bytes::Bytes;
use dtkv_host::private_directory;
use dtkv_host::thread::{self, Thread};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{Family, group_state_range};
use dtkv_node_base::ids::{FlowId, GroupId};
use dtkv_node_base::planted::{self, Mistake};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use write::queue::Queued;

pub mod crash;
pub mod databases;
mod directory;
mod error;
mod health;
mod housekeeping;
mod metrics;
mod options;
mod rocks;
mod write;

pub use databases::{Cursor, SnapshotScan};
pub use directory::advice::advice;
pub use directory::foreign::foreign_files;
pub use dtkv_node_base::config::Durability;
pub use error::EngineError;
pub use health::space::{
    CheckpointReservation, DISK_COPIES, DiskProbe, DiskSize, DiskSpace, LogSizes, disk_size,
};
pub use metrics::EngineMetrics;
pub use options::{EngineOptions, FailStop, OPEN_TABLES_MAX};
pub use write::flush_state::Mark;

use databases::{Databases, Scan, StateBatch};
use directory::{foreign, format, inspect, manifest, permissions, watermark, write_ahead};
use health::space::{DiskMonitor, Limit, PendingWrites, STATE_COPIES};
use health::stall::StallDetector;
use housekeeping::Housekeeping;
use rocks::Rocks;
use write::commit::{self, Commit};
use write::flush::Flusher;
use write::flush_state::{self, StateFlusher};

/// Called when a write is done, on a thread of the engine, in the order in which the writes reach the disk.
/// Must be cheap.
pub type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Saves the states from memory; see [`Engine::set_rescue`].
pub type Rescue = Arc<dyn Fn() + Send + Sync>;

/// Operations that reach the disk together or not at all.
pub struct Write {
    /// The operations, in this order. An empty write is done as soon as all earlier writes are.
    pub ops: Vec<WriteOp>,
    pub done: Option<Completion>,
}

/// One operation of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOp {
    /// Sets a key.
    Put {
        family: Family,
        /// Key, from `disk_format`.
        key: Vec<u8>,
        /// Record, from `disk_format` or a codec of its own.
        value: Bytes,
    },
    /// Removes a key.
    Delete {
        family: Family,
        /// Key, from `disk_format`.
        key: Vec<u8>,
    },
    /// Removes the keys `from..to`.
    DeleteRange {
        family: Family,
        /// Inclusive.
        from: Vec<u8>,
        /// Exclusive.
        to: Vec<u8>,
    },
}

impl WriteOp {
    pub fn put(family: Family, key: impl Into<Vec<u8>>, value: impl Into<Bytes>) -> WriteOp {
        WriteOp::Put { family, key: key.into(), value: value.into() }
    }

    pub fn delete(family: Family, key: impl Into<Vec<u8>>) -> WriteOp {
        WriteOp::Delete { family, key: key.into() }
    }

    pub fn delete_range(family: Family, (from, to): dtkv_node_base::disk_format::KeyRange) -> WriteOp {
        WriteOp::DeleteRange { family, from, to }
    }

    pub fn family(&self) -> Family {
        match self {
            WriteOp::Put { family, .. }
            | WriteOp::Delete { family, .. }
            | WriteOp::DeleteRange { family, .. } => *family,
        }
    }

    /// Approximate size in a batch.
    pub fn bytes(&self) -> usize {
        // Tag, column family and the lengths.
        const OVERHEAD: usize = 12;
        OVERHEAD
            + match self {
                WriteOp::Put { key, value, .. } => key.len() + value.len(),
                WriteOp::Delete { key, .. } => key.len(),
                WriteOp::DeleteRange { from, to, .. } => from.len() + to.len(),
            }
    }
}

/// A handle to the node's storage engine. Cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<Inner>);

struct Inner {
    options: EngineOptions,
    format: AtomicU32,
    /// Held while the format changes.
    upgrading: parking_lot::Mutex<()>,
    databases: Arc<dyn Databases>,
    commit: Arc<Commit>,
    state_flusher: Arc<StateFlusher>,
    /// The background threads of RocksDB. A simulation has none.
    housekeeping: Option<Housekeeping>,
    space: Arc<DiskMonitor>,
    stall: StallDetector,
    threads: parking_lot::Mutex<Vec<Thread>>,
    stopped: AtomicBool,
}

impl Engine {
    /// Opens the data directory, or creates it.
    ///
    /// # Errors
    /// When the directory cannot be used: it contains other files, has a newer format, is used by another
    /// process, is damaged, or has lost acknowledged writes. The error says what to do, and the
    /// directory is as it was, except for the checksum of a record that must not be replayed.
    pub fn open(options: EngineOptions, metrics: EngineMetrics) -> Result<Engine, EngineError> {
        private_directory::create(&options.path).map_err(|e| EngineError::io(&options.path, e))?;
        let options = options.fit_to_disk();
        let format = format::read(&options.path)?;
        let mut file = match format {
            Some(format) => {
                let file = watermark::WatermarkFile::open(&options.path, false)?;
                file.lock()?;
                write_ahead::invalidate_foreign_records(&options.path.join(manifest::DATABASES[0]))?;
                inspect::check_existing(&options, format, file.stored())?;
                file
            }
            None => {
                foreign::refuse(&options.path)?;
                inspect::check_new(&options)?;
                let file = watermark::WatermarkFile::open(&options.path, true)?;
                file.lock()?;
                file
            }
        };
        // Only after the checks: a mistake such as `--data /etc` must not change the mode of that directory.
        permissions::restrict(&options.path)?;
        let rocks = Arc::new(Rocks::open(&options)?);
        file.update(file.stored().durable).map_err(|e| EngineError::io(&options.path, e))?;
        if format.is_none() {
            format::write(&options.path, format::FIRST).map_err(|e| EngineError::io(&options.path, e))?;
        }
        let flusher = Arc::new(Flusher::new(rocks.clone()));
        let durable = file.stored().durable;
        let commit = Commit::new(&options, rocks.clone(), Some(flusher.clone()), metrics.clone(), durable);
        let mut inner =
            Inner::start(options, format.unwrap_or(format::FIRST), &metrics, rocks.clone(), commit);
        let commit = inner.commit.clone();
        let space = inner.space.clone();
        let supervisor = &inner.options.supervisor;
        inner.housekeeping =
            Some(Housekeeping::start(rocks, file, flusher, commit, space, metrics, supervisor));
        Ok(Engine(Arc::new(inner)))
    }

    /// For the simulation: an engine on the given databases, whose data format is `format`. It measures the free space
    /// only in [`Engine::refresh_disk_space`].
    pub fn on(
        databases: Arc<dyn Databases>,
        format: u32,
        options: EngineOptions,
        metrics: &EngineMetrics,
    ) -> Engine {
        let durable = databases.latest_sequence(Family::Log);
        let commit = Commit::new(&options, databases.clone(), None, metrics.clone(), durable);
        Engine(Arc::new(Inner::start(options, format, metrics, databases, commit)))
    }

    /// Queues a write from any thread, without waiting. It is done after all earlier writes and, unless it is empty, before all
    /// later ones.
    pub fn submit(&self, write: Write) {
        self.enqueue(None, write);
    }

    /// Like [`Engine::submit`], but ordered only within its flow: writes of different flows may overtake each other. No
    /// other flow may depend on this write.
    pub fn submit_in(&self, flow: FlowId, write: Write) {
        self.enqueue(Some(flow), write);
    }

    fn enqueue(&self, flow: Option<FlowId>, write: Write) {
        let bytes = write.ops.iter().map(WriteOp::bytes).sum();
        self.0.space.take(DISK_COPIES * bytes as u64);
        self.0.commit.submit(Queued { write, bytes, flow });
    }

    /// Queues a write and waits until it is done.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub async fn write(&self, ops: Vec<WriteOp>) -> io::Result<()> {
        self.enqueue_and_wait(None, ops).await
    }

    /// Like [`Engine::write`], in the order of [`Engine::submit_in`].
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub async fn write_in(&self, flow: FlowId, ops: Vec<WriteOp>) -> io::Result<()> {
        self.enqueue_and_wait(Some(flow), ops).await
    }

    async fn enqueue_and_wait(&self, flow: Option<FlowId>, ops: Vec<WriteOp>) -> io::Result<()> {
        let (send, receive) = tokio::sync::oneshot::channel();
        let done: Completion = Box::new(move |result| {
            let _ = send.send(result);
        });
        self.enqueue(flow, Write { ops, done: Some(done) });
        receive.await.unwrap_or_else(|_| Err(commit::stopped()))
    }

    /// Like [`Engine::write`], for threads that may block during the start and stop of the node.
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub fn write_blocking(&self, ops: Vec<WriteOp>) -> io::Result<()> {
        thread::block_on(self.write(ops))
    }

    /// Writes state atomically. Readers see it at once; it is durable when [`Engine::durable_mark`] has reached the returned
    /// mark. Blocks during a write stall.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub fn write_state_blocking(&self, ops: impl IntoIterator<Item = WriteOp>) -> io::Result<Mark> {
        self.write_state_batch(self.0.databases.state_batch(&mut ops.into_iter()))
    }

    /// Like [`Engine::write_state_blocking`], but the state never gets ahead of the log: first waits for all writes
    /// that were queued before the last operation was taken from `ops`.
    ///
    /// During a [rescue](Engine::set_rescue) the queue is stopped. It is then enough that the log has the last entry
    /// that the state contains. `last_entry` returns the key of that entry, if the log should have it.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub fn write_state_after_log(
        &self,
        ops: impl IntoIterator<Item = WriteOp>,
        last_entry: impl FnOnce() -> Option<Vec<u8>>,
    ) -> io::Result<Mark> {
        let batch = self.0.databases.state_batch(&mut ops.into_iter());
        thread::block_on(self.wait_for_log(last_entry()))?;
        self.write_state_batch(batch)
    }

    async fn wait_for_log(&self, last_entry: Option<Vec<u8>>) -> io::Result<()> {
        let commit = &self.0.commit;
        tokio::select! {
            biased;
            done = self.write(Vec::new()) => done,
            () = commit.until_rescue() => {
                let is_logged = last_entry.is_some_and(|key| commit.has_written(&key));
                if is_logged { Ok(()) } else { Err(commit::stopped()) }
            }
        }
    }

    /// Sets the callback that saves the states from memory when a damaged table makes RocksDB refuse writes to the log,
    /// just before the node exits. The callback runs on a thread of the engine, and must limit its own time. Meanwhile
    /// state can be written, and all other writes wait.
    pub fn set_rescue(&self, rescue: Rescue) {
        *self.0.commit.rescue.lock() = Some(rescue);
    }

    fn write_state_batch(&self, batch: StateBatch<'_>) -> io::Result<Mark> {
        let written = batch();
        // RocksDB interrupts waiting writes when it shuts down. That is no failure of the disk.
        if self.0.stopped.load(Ordering::SeqCst) {
            return Err(commit::stopped());
        }
        match written {
            Ok(sequence) => {
                self.0.state_flusher.written();
                Ok(Mark(sequence))
            }
            Err(cause) => {
                self.0.commit.fail(&format!("write of state: {cause}"), Vec::new());
                Err(cause)
            }
        }
    }

    /// Like [`Engine::write_state_blocking`], on another thread.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub async fn write_state(&self, ops: Vec<WriteOp>) -> io::Result<Mark> {
        self.0.space.take(STATE_COPIES * ops.iter().map(WriteOp::bytes).sum::<usize>() as u64);
        let engine = self.clone();
        let write = thread::spawn_blocking(move || {
            planted::pause(planted::Spot::StateWrite);
            engine.write_state_blocking(ops)
        });
        write.await.map_err(io::Error::other)?
    }

    /// All state up to this mark is durable.
    pub fn durable_mark(&self) -> Mark {
        self.0.state_flusher.durable_mark()
    }

    /// Makes all state up to this mark durable, and waits until it is.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub async fn flush_state(&self, mark: Mark) -> io::Result<()> {
        self.0.state_flusher.flush_state(mark).await
    }

    /// The latest sequence number of the log database. It grows with every write.
    pub fn sequence(&self) -> u64 {
        self.0.databases.latest_sequence(Family::Log)
    }

    /// The sequence number of the last acknowledged write. With `fsync`, no crash can lose that write.
    pub fn acknowledged(&self) -> Arc<AtomicU64> {
        self.0.commit.acknowledged.clone()
    }

    /// The format in which the node writes its data.
    pub fn format(&self) -> u32 {
        self.0.format.load(Ordering::Acquire)
    }

    /// Writes at least this format from now on. Releases that do not know it cannot open the directory any more.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn upgrade_format(&self, format: u32) -> io::Result<()> {
        let _alone = self.0.upgrading.lock();
        if format > self.format() {
            self.0.databases.write_format(format)?;
            self.0.format.store(format, Ordering::Release);
            tracing::info!(format, "writing a newer data format from now on");
        }
        Ok(())
    }

    /// Deletes all state of a group, and reclaims its disk space. This needs no free space, because most of the state
    /// is in tables that can be dropped whole. A crash may bring back any part of this state, so no replica may use its
    /// epochs again. Nothing may write to the group meanwhile.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub async fn destroy_state(&self, group: GroupId) -> io::Result<()> {
        if let Some(rocks) = self.0.housekeeping.as_ref().map(|housekeeping| housekeeping.rocks.clone()) {
            // Drop tables before the range deletion: a dropped table may hold tombstones for records in other tables.
            let dropped = thread::spawn_blocking(move || rocks.drop_tables(&group_state_range(group)));
            dropped.await.map_err(io::Error::other)?;
        }
        self.write_state(vec![WriteOp::delete_range(Family::State, group_state_range(group))]).await?;
        self.reclaim(group);
        Ok(())
    }

    /// Reclaims the disk space of a group in the background, after its records were deleted.
    pub fn reclaim(&self, group: GroupId) {
        if let Some(housekeeping) = &self.0.housekeeping {
            housekeeping.reclaimer.destroyed(group);
        }
    }

    /// Reclaims the disk space of purged entries in the background, even if the disk is not low yet.
    pub fn reclaim_log(&self) {
        if let Some(housekeeping) = &self.0.housekeeping {
            housekeeping.reclaimer.request_log();
        }
    }

    /// Bytes that were submitted and are not durable yet.
    pub fn queue_bytes(&self) -> usize {
        self.0.commit.queue_bytes()
    }

    /// Backpressure: waits until the queue is below `queue_bytes_max`.
    pub async fn wait_for_queue_capacity(&self) {
        self.0.commit.wait_for_queue_capacity().await;
    }

    /// Whether the disk has too little free space for more data.
    pub fn is_disk_low(&self) -> bool {
        self.disk_space().is_low
    }

    /// How much of the disk new data may take, with all its [`DISK_COPIES`]. The latest writes are already deducted.
    pub fn disk_growth_headroom(&self) -> u64 {
        self.0.space.headroom_until(Limit::Growth)
    }

    /// Reserves disk space for state that a checkpoint will write, and that no log entry has accounted for.
    pub fn expect_state(&self, bytes: u64) {
        self.0.space.take(STATE_COPIES * bytes);
    }

    /// Whether the disk can take entries of other leaders that grow the data.
    pub fn has_headroom_for_entries(&self) -> bool {
        self.0.space.headroom_until(Limit::Entries) > 0 || planted::has(Mistake::FollowerFillsDisk)
    }

    /// The disk space that a snapshot may take. A snapshot may replace a larger state, so it can use more of the
    /// reserve than other writes. It can also use the space for the checkpoint of `replaced_bytes` of entries, which it
    /// makes unnecessary.
    pub fn headroom_for_snapshot(&self, replaced_bytes: u64) -> u64 {
        self.0.space.headroom_for_snapshot(replaced_bytes)
    }

    /// Whether `bytes` more of a snapshot fit in [`Engine::headroom_for_snapshot`].
    pub fn has_headroom_for_snapshot(&self, bytes: usize, replaced_bytes: u64) -> bool {
        self.fits_state(bytes, || self.headroom_for_snapshot(replaced_bytes))
    }

    /// Whether a snapshot of `total_bytes` is within the margin of the reserve, and `bytes` more of it fit. Such a
    /// small snapshot may also use the space for compactions, because it is how a lagging replica learns of a removal.
    pub fn has_headroom_for_small_snapshot(
        &self,
        total_bytes: u64,
        bytes: usize,
        replaced_bytes: u64,
    ) -> bool {
        self.0.space.is_within_margin(total_bytes)
            && self.fits_state(bytes, || self.0.space.headroom_for_small_snapshot(replaced_bytes))
    }

    fn fits_state(&self, bytes: usize, headroom: impl Fn() -> u64) -> bool {
        // The estimate counts the latest chunks twice. Measure again before refusing a snapshot that may fit.
        (0..3).any(|attempt| {
            if attempt > 0 {
                self.refresh_disk_space();
            }
            headroom() > STATE_COPIES * bytes as u64
        })
    }

    /// Reserves disk space for a second copy of a state of `bytes`, and runs `copy`. Returns `None` if the copy does
    /// not fit above the reserve. Other writes and copies cannot use that space until `copy` returns.
    pub fn with_space_for_copy<T>(&self, bytes: u64, copy: impl FnOnce() -> T) -> Option<T> {
        self.0.space.with_space_for_copy(bytes, copy)
    }

    /// Reserves disk space for a checkpoint that rewrites `rewritten_bytes` of existing data, and for its compaction.
    /// Returns `None` if the checkpoint has to wait.
    pub fn acquire_for_checkpoint(&self, rewritten_bytes: u64) -> Option<CheckpointReservation> {
        // The entries of a damaged log survive only in a checkpoint.
        let is_urgent = self.damage(Family::Log).is_some();
        self.0.space.acquire_for_checkpoint(rewritten_bytes, is_urgent)
    }

    /// Records the sizes of the logs, from which the reserve is computed. To be called regularly.
    pub fn set_log_sizes(&self, logs: LogSizes) {
        self.0.space.set_logs(logs);
    }

    /// Free space of the disk, measured a few 100 ms ago at most.
    pub fn disk_space(&self) -> DiskSpace {
        self.0.space.state()
    }

    /// How many more bytes of replicas the disk can take besides `data_bytes`, and still accept writes. None if the disk
    /// cannot be measured. Never waits for the disk.
    pub fn disk_headroom(&self, data_bytes: u64) -> Option<u64> {
        self.0.space.headroom(data_bytes)
    }

    /// The size of all memtables when the free space was last measured.
    pub fn memtable_bytes(&self) -> u64 {
        self.0.space.memtable_bytes()
    }

    /// Measures the free space now.
    pub fn refresh_disk_space(&self) {
        self.0.space.refresh();
    }

    /// Checks whether the disk is stalled, that is, busy with one write or sync for longer than `disk_stall`.
    /// To be called regularly by a task that does not wait for the disk.
    pub fn check_for_stall(&self) {
        self.0.stall.refresh(self.disk_busy_for());
    }

    /// For how long the disk has been busy with its oldest write or sync of the log.
    pub fn disk_busy_for(&self) -> std::time::Duration {
        self.0.commit.busy_for()
    }

    /// For how long the disk has blocked writes from completing. With `Durability::Os`, most writes do not wait for a
    /// sync.
    pub fn disk_blocks_writes_for(&self) -> std::time::Duration {
        self.0.commit.blocks_writes_for()
    }

    /// The median time of the last five syncs of the log. Those that are older than a minute count as zero.
    pub fn recent_sync_time(&self) -> std::time::Duration {
        self.0.commit.sync_times.median(clock::now())
    }

    /// Why compactions have stopped, or why one has failed within the last minute. Never waits for the disk.
    pub fn background_error(&self) -> Option<String> {
        self.0.housekeeping.as_ref()?.rocks.background_error()
    }

    /// Whether the disk was stalled at the last check.
    pub fn is_disk_stalled(&self) -> bool {
        self.0.stall.is_stalled()
    }

    /// For tests: makes syncs wait, or lets them continue.
    pub fn hold_syncs(&self, are_held: bool) {
        planted::require_hooks();
        self.0.commit.faults.hold_sync.store(are_held, Ordering::SeqCst);
    }

    /// When a write counts as done.
    pub fn durability(&self) -> Durability {
        self.0.options.durability
    }

    /// The value of a key. Sees every write that has reached a batch, durable or not.
    ///
    /// # Errors
    /// When RocksDB cannot read.
    pub fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.databases.get(family, key)
    }

    /// The first damaged table that was found since the start in the database of a family. That database is not compacted
    /// any more. The next start rewrites it, and leaves an empty record for each log entry or progress record that it
    /// cannot read.
    pub fn damage(&self, family: Family) -> Option<&str> {
        self.0.databases.damage(family)
    }

    /// An upper bound for the disk space that the next start needs to rewrite the damaged databases.
    pub fn rewrite_bytes(&self) -> u64 {
        self.0.databases.rewrite_bytes()
    }

    /// Whether this start could not read all of a family, and has quarantined the original in
    /// [`Engine::damaged_tables`].
    pub fn has_quarantined(&self, family: Family) -> bool {
        self.0.databases.has_quarantined(family)
    }

    /// The quarantine folder, if it exists. It holds the databases that a start could not read completely.
    pub fn damaged_tables(&self) -> Option<std::path::PathBuf> {
        Some(self.path().join(rocks::salvage::QUARANTINE_FOLDER)).filter(|folder| folder.exists())
    }

    /// Measures how much of the disk is free beyond the base reserve. Unlimited if the disk cannot be measured.
    pub fn free_bytes_above_reserve(&self) -> u64 {
        self.refresh_disk_space();
        let DiskSpace { free_bytes, total_bytes, base_reserve_bytes, .. } = self.disk_space();
        if total_bytes == 0 { u64::MAX } else { free_bytes.saturating_sub(base_reserve_bytes) }
    }

    /// Measures the disk space available for storing a damaged state again. A damaged replica applies no removal and
    /// keeps its log, so waiting frees nothing. The repair may therefore use as much of the reserve as a snapshot. A
    /// configured reserve is not touched, because it may not cover RocksDB's pending writes.
    pub fn headroom_for_repair(&self) -> u64 {
        let spare = self.free_bytes_above_reserve();
        if self.0.options.disk_reserve_bytes.is_some() {
            spare
        } else {
            spare.max(self.headroom_for_snapshot(0))
        }
    }

    pub fn path(&self) -> &std::path::Path {
        &self.0.options.path
    }

    /// The records of a range as they are now, to be read in any order.
    pub fn cursor(&self, family: Family, range: &dtkv_node_base::disk_format::KeyRange) -> Cursor<'_> {
        self.0.databases.cursor(family, range)
    }

    /// The records `from..to` in key order, as they are at this call.
    pub fn scan(&self, family: Family, from: &[u8], to: &[u8]) -> Scan<'_> {
        self.0.databases.scan(family, from, to)
    }

    /// The records `from..to` in key order as they are now, however long the reading takes.
    ///
    /// # Errors
    /// When no thread can be started for it.
    pub fn snapshot_scan(&self, family: Family, from: Vec<u8>, to: Vec<u8>) -> io::Result<SnapshotScan> {
        self.0.databases.clone().snapshot_scan(family, from, to)
    }

    /// Completes the queued writes, syncs and stops. Later writes are refused.
    pub fn shutdown(&self) {
        self.0.shutdown();
    }
}

impl Inner {
    fn start(
        options: EngineOptions,
        format: u32,
        metrics: &EngineMetrics,
        databases: Arc<dyn Databases>,
        commit: Commit,
    ) -> Inner {
        let commit = Arc::new(commit);
        let state_flusher = Arc::new(StateFlusher::new(&options, databases.clone()));
        let mut threads = commit::spawn(&commit);
        threads.push(flush_state::spawn(&state_flusher, &commit, &options.supervisor));
        let dbs = databases.clone();
        let queue = commit.clone();
        let pending_write_bytes = move |log_bytes| {
            let bytes = dbs.pending_write_bytes(log_bytes) + DISK_COPIES * queue.queue_bytes() as u64;
            let compaction_bytes = dbs.compaction_bytes(log_bytes);
            let removal_bytes = dbs.removal_bytes();
            let (memtable_bytes, table_bytes) = dbs.footprint();
            PendingWrites { bytes, compaction_bytes, removal_bytes, memtable_bytes, table_bytes }
        };
        Inner {
            format: AtomicU32::new(format),
            upgrading: parking_lot::Mutex::default(),
            databases,
            commit,
            state_flusher,
            housekeeping: None,
            space: Arc::new(DiskMonitor::new(&options, Box::new(pending_write_bytes), metrics.clone())),
            stall: StallDetector::new(options.disk_stall, metrics.clone()),
            threads: parking_lot::Mutex::new(threads),
            stopped: AtomicBool::new(false),
            options,
        }
    }

    fn shutdown(&self) {
        if self.stopped.swap(true, Ordering::SeqCst) {
            return;
        }
        self.commit.stop();
        self.state_flusher.stop();
        let threads = std::mem::take(&mut *self.threads.lock());
        threads.into_iter().for_each(housekeeping::join);
        self.housekeeping.iter().for_each(Housekeeping::stop);
        self.databases.save_log_ends();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shutdown();
    }
}

#[cfg(test)]
impl Engine {
    fn rocks(&self) -> &Rocks {
        &self.0.housekeeping.as_ref().expect("an engine on RocksDB").rocks
    }
}

#[cfg(test)]
mod tests;
