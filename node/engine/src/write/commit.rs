//! Pipelined group commit, the path of every log write: queue, batch, fsync, completion.
//!
//! Two threads share two roles. The thread with the *write* role puts the queued writes into one batch (see `queue`),
//! and the thread with the *sync* role makes all written batches durable. So a large batch is built while the disk
//! syncs. With a single write in flight, the same thread writes it, syncs it and notifies the caller.

use crate::databases::Databases;
use crate::health::sync_time::SyncTimes;
use crate::write::flush::Flusher;
use crate::write::queue::{Queued, take_batch};
use crate::{Completion, Durability, EngineMetrics, EngineOptions, FailStop, Rescue, Write, WriteOp};
use dtkv_host::thread::{self, Condvar, Thread};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::Family;
use dtkv_node_base::planted::{self, Mistake, Plot};
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const THREADS: usize = 2;
/// Number of full batches that may be written while a sync runs.
const BATCHES_AHEAD: usize = 4;
/// During a sync, the next batch starts only once this many bytes are queued. Waking a thread for each small write
/// costs more than writing them all after the sync.
const AHEAD_BYTES_MIN: usize = 64 << 10;
/// The size of a batch just before a *write stop*, in which RocksDB blocks all writes until a flush has ended. Large writes
/// wait for that flush here instead, where small ones can pass them.
const SMALL_BATCH_BYTES: usize = 128 << 10;
/// The longest time that large writes wait here for a flush. Then they proceed, so a hung flush shows up as a hung
/// write.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(2);
/// RocksDB does not announce the end of a flush.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(1);

pub(crate) struct Commit {
    databases: Arc<dyn Databases>,
    flusher: Option<Arc<Flusher>>,
    metrics: EngineMetrics,
    durability: Durability,
    batch_bytes_max: usize,
    queue_bytes_max: usize,
    fail_stop: FailStop,
    pub(crate) rescue: Mutex<Option<Rescue>>,
    rescue_began: tokio::sync::Notify,
    state: Mutex<State>,
    wake: Condvar,
    /// Held while completions run, and taken before the sync role is released: this keeps their order.
    completing: Mutex<()>,
    queue_bytes: AtomicUsize,
    durable: AtomicU64,
    /// Sequence number of the last write with a completion. It is raised before the completion runs.
    pub(crate) acknowledged: Arc<AtomicU64>,
    pub(crate) sync_times: SyncTimes,
    space_freed: tokio::sync::Notify,
    pub(crate) faults: faults::Faults,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Queued>,
    /// Bytes in `queue`.
    unwritten_bytes: usize,
    /// Written, but not synced.
    written: Written,
    /// Since when a thread has had each role.
    writing: Option<Instant>,
    syncing: Option<Instant>,
    /// Since when a write stop has been near, as of the last backlog.
    near_write_stop: Option<Instant>,
    /// Waiting threads that have not been woken.
    idle: usize,
    stopping: bool,
    /// RocksDB refuses all writes. `queue` has the refused ones, and all others are durable.
    is_rescuing: bool,
    failed: bool,
}

impl State {
    /// Whether large writes have to wait for a flush. They wait at most [`FLUSH_WAIT_MAX`] for each write stop.
    fn waits_for_flush(&mut self, is_near_stop: bool) -> bool {
        let now = clock::now();
        self.near_write_stop = is_near_stop.then(|| self.near_write_stop.unwrap_or(now));
        self.near_write_stop.is_some_and(|since| now < since + FLUSH_WAIT_MAX)
    }
}

#[derive(Default)]
struct Written {
    done: Vec<Completion>,
    writes: usize,
    bytes: usize,
    sequence: u64,
}

enum Role {
    /// `has_backlog`: enough bytes are queued for the size of the batch to matter.
    Write {
        has_backlog: bool,
    },
    Sync(Written),
}

/// The error for writes after a shutdown.
pub(crate) fn stopped() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the engine has stopped: the write was not done")
}

fn failed(cause: &str) -> io::Error {
    io::Error::other(format!("the disk failed, and the outcome of the write is unknown: {cause}"))
}

impl Commit {
    pub(crate) fn new(
        options: &EngineOptions,
        databases: Arc<dyn Databases>,
        flusher: Option<Arc<Flusher>>,
        metrics: EngineMetrics,
        durable: u64,
    ) -> Commit {
        Commit {
            databases,
            flusher,
            metrics,
            durability: options.durability,
            batch_bytes_max: options.batch_bytes_max,
            queue_bytes_max: options.queue_bytes_max,
            fail_stop: options.fail_stop.clone(),
            rescue: Mutex::default(),
            rescue_began: tokio::sync::Notify::new(),
            state: Mutex::default(),
            wake: Condvar::default(),
            completing: Mutex::new(()),
            queue_bytes: AtomicUsize::new(0),
            durable: AtomicU64::new(durable),
            acknowledged: Arc::default(),
            sync_times: SyncTimes::default(),
            space_freed: tokio::sync::Notify::new(),
            faults: faults::Faults::default(),
        }
    }

    pub(crate) fn submit(&self, queued: Queued) {
        let mut state = self.state.lock();
        if state.stopping || state.failed {
            drop(state);
            complete(queued.write.done, || Err(stopped()));
            return;
        }
        self.queue_bytes.fetch_add(queued.bytes, Ordering::Relaxed);
        state.unwritten_bytes += queued.bytes;
        state.queue.push_back(queued);
        self.wake_one(&mut state);
    }

    pub(crate) fn queue_bytes(&self) -> usize {
        self.queue_bytes.load(Ordering::Relaxed)
    }

    pub(crate) async fn wait_for_queue_capacity(&self) {
        loop {
            let freed = self.space_freed.notified();
            if self.queue_bytes() < self.queue_bytes_max {
                return;
            }
            freed.await;
        }
    }

    /// Waits until a rescue has begun, which usually never happens.
    pub(crate) async fn until_rescue(&self) {
        let began = self.rescue_began.notified();
        let is_rescuing = self.state.lock().is_rescuing;
        if !is_rescuing {
            began.await;
        }
    }

    /// During a rescue: whether a submitted entry of a log is durable, and with it all earlier writes of its group.
    pub(crate) fn has_written(&self, entry: &[u8]) -> bool {
        let state = self.state.lock();
        let is_entry =
            |op: &WriteOp| matches!(op, WriteOp::Put { family: Family::Log, key, .. } if key == entry);
        // A failure empties the queue.
        !state.failed && !state.queue.iter().flat_map(|queued| &queued.write.ops).any(is_entry)
    }

    /// Sequence number of the last operation that is known to be durable.
    pub(crate) fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// How long the disk has been busy with the current write or sync.
    pub(crate) fn busy_for(&self) -> Duration {
        let state = self.state.lock();
        let since = [state.writing, state.syncing].into_iter().flatten().min();
        since.map_or(Duration::ZERO, |since| clock::now().saturating_duration_since(since))
    }

    /// Like [`Commit::busy_for`], but without a sync that no write waits for.
    pub(crate) fn blocks_writes_for(&self) -> Duration {
        let state = self.state.lock();
        let writes_wait_for_sync = self.durability == Durability::Fsync || !self.may_run_ahead(&state);
        let syncing = if writes_wait_for_sync { state.syncing } else { None };
        let since = [state.writing, syncing].into_iter().flatten().min();
        since.map_or(Duration::ZERO, |since| clock::now().saturating_duration_since(since))
    }

    /// Refuses new writes; the threads end when the queue is empty.
    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_all();
    }

    fn can_sync(&self, state: &State) -> bool {
        state.syncing.is_none() && state.written.writes > 0
    }

    fn can_write(&self, state: &State) -> bool {
        let gathers = self.durability == Durability::Fsync
            && state.syncing.is_some()
            && state.unwritten_bytes < AHEAD_BYTES_MIN;
        state.writing.is_none() && !state.queue.is_empty() && !gathers && self.may_run_ahead(state)
    }

    fn may_run_ahead(&self, state: &State) -> bool {
        state.written.bytes < BATCHES_AHEAD * self.batch_bytes_max
    }

    /// Wakes a waiting thread when there is a role for it.
    fn wake_one(&self, state: &mut MutexGuard<'_, State>) {
        if state.idle > 0 && (self.can_sync(state) || self.can_write(state)) {
            state.idle -= 1;
            self.wake.notify_one();
        }
    }

    /// Waits for a role. Returns `None` when the engine stops.
    fn next_role(&self) -> Option<Role> {
        let mut state = self.state.lock();
        loop {
            if state.failed {
                return None;
            }
            if let Some(role) = self.take_role(&mut state) {
                self.wake_one(&mut state);
                return Some(role);
            }
            if state.stopping {
                return None;
            }
            state.idle += 1;
            self.wake.wait(&mut state);
        }
    }

    fn take_role(&self, state: &mut State) -> Option<Role> {
        if self.can_sync(state) {
            state.syncing = Some(clock::now());
            return Some(Role::Sync(std::mem::take(&mut state.written)));
        }
        if self.can_write(state) {
            state.writing = Some(clock::now());
            return Some(Role::Write { has_backlog: state.unwritten_bytes > SMALL_BATCH_BYTES });
        }
        None
    }

    fn run(&self) {
        while let Some(role) = self.next_role() {
            match role {
                Role::Write { has_backlog } => self.write_next(has_backlog),
                Role::Sync(written) => self.sync(written),
            }
        }
    }

    fn write_next(&self, has_backlog: bool) {
        // Ask before taking our lock, because RocksDB takes one of its own.
        let is_near_stop = has_backlog.then(|| self.is_near_write_stop());
        let mut state = self.state.lock();
        let bytes_max = if is_near_stop.is_some_and(|is_near| state.waits_for_flush(is_near)) {
            SMALL_BATCH_BYTES.min(self.batch_bytes_max)
        } else {
            state.queue.front().map_or(0, |oldest| oldest.bytes).max(self.batch_bytes_max)
        };
        let batch = take_batch(&mut state.queue, bytes_max);
        let bytes = batch.iter().map(|queued| queued.bytes).sum();
        state.unwritten_bytes -= bytes;
        debug_assert!(
            !state.queue.is_empty() || state.unwritten_bytes == 0 || state.failed,
            "an empty queue must have no bytes, but has {}",
            state.unwritten_bytes
        );
        drop(state);
        if batch.is_empty() {
            thread::sleep(FLUSH_POLL_INTERVAL);
            self.state.lock().writing = None;
        } else {
            self.write(batch.into_iter().map(|queued| queued.write).collect(), bytes);
        }
    }

    fn is_near_write_stop(&self) -> bool {
        self.faults.feigns_write_stop() || self.databases.is_near_write_stop()
    }

    fn write(&self, batch: Vec<Write>, bytes: usize) {
        let timer = self.metrics.write_seconds.start_timer();
        let result = self.write_batch(&batch, bytes);
        timer.observe_duration();
        let writes = batch.len();
        let sequence = match result {
            Ok(sequence) => sequence,
            Err(cause) => return self.fail_write(batch, bytes, &cause),
        };
        let mut done: Vec<_> = batch.into_iter().filter_map(|write| write.done).collect();
        self.metrics.writes.inc_by(writes as u64);
        if self.durability == Durability::Os && !done.is_empty() {
            self.acknowledged.fetch_max(sequence, Ordering::Release);
        }
        if self.durability == Durability::Os || planted::has(Mistake::SyncSkipped) {
            done.drain(..).for_each(|done| done(Ok(())));
        }
        let mut state = self.state.lock();
        state.writing = None;
        if state.failed {
            // No thread will sync any more.
            drop(state);
            return self.fail("an earlier write or sync failed", done);
        }
        let written = &mut state.written;
        written.done.append(&mut done);
        written.writes += writes;
        written.bytes += bytes;
        written.sequence = sequence;
    }

    /// Handles a failed batch. The thread keeps the write role, so nothing is written after this batch.
    fn fail_write(&self, batch: Vec<Write>, bytes: usize, cause: &io::Error) {
        let mut state = self.state.lock();
        state.unwritten_bytes += bytes;
        // No batch follows, so their flows no longer matter.
        for write in batch.into_iter().rev() {
            let bytes = write.ops.iter().map(WriteOp::bytes).sum();
            state.queue.push_front(Queued { write, bytes, flow: None });
        }
        drop(state);
        if cause.kind() == io::ErrorKind::InvalidData && self.databases.damage(Family::Log).is_some() {
            self.run_rescue();
        }
        self.fail(&format!("write of {bytes} bytes: {cause}"), Vec::new());
    }

    /// Runs the rescue callback. RocksDB refuses writes after a compaction has met a damaged block. Its WAL and the
    /// state database still work, so the replicas can save from memory the data that the block may hold. To the
    /// replicas, the disk only seems to stall.
    fn run_rescue(&self) {
        let Some(rescue) = self.rescue.lock().clone() else { return };
        if self.sync_log().is_err() {
            return;
        }
        tracing::error!(
            "a damaged table stops all writes to the logs; saving the states before the node ends"
        );
        self.databases.save_log_ends();
        self.state.lock().is_rescuing = true;
        self.rescue_began.notify_waiters();
        rescue();
    }

    /// Returns the sequence number of the last operation.
    fn write_batch(&self, batch: &[Write], bytes: usize) -> io::Result<u64> {
        self.faults.write()?;
        let size = self.databases.write(batch, bytes)?;
        self.metrics.wal_bytes.inc_by(size as u64);
        if let Some(flusher) = &self.flusher
            && batch.iter().flat_map(|write| &write.ops).any(is_purge)
        {
            flusher.purged();
        }
        let sequence = self.databases.latest_sequence(Family::Log);
        match self.durability {
            Durability::Fsync => Ok(sequence),
            Durability::Os => self.databases.flush_log(false).map(|()| sequence),
        }
    }

    fn sync(&self, written: Written) {
        let timer = self.metrics.sync_seconds.start_timer();
        let began = clock::now();
        let result = self.sync_log();
        self.sync_times.record(clock::now().saturating_duration_since(began));
        timer.observe_duration();
        if let Err(cause) = result {
            return self.fail(&format!("sync of the write-ahead log: {cause}"), written.done);
        }
        self.metrics.sync_bytes.observe(written.bytes as f64);
        self.metrics.sync_writes.observe(written.writes as f64);
        if !planted::has(Mistake::SyncSkipped) {
            self.durable.store(written.sequence, Ordering::Release);
        }
        if !written.done.is_empty() {
            self.acknowledged.fetch_max(written.sequence, Ordering::Release);
        }
        let in_order = self.completing.lock();
        self.end_sync();
        written.done.into_iter().for_each(|done| done(Ok(())));
        drop(in_order);
        self.release(written.bytes);
    }

    fn sync_log(&self) -> io::Result<()> {
        self.faults.sync()?;
        if planted::has(Mistake::SyncSkipped) {
            return Ok(());
        }
        self.databases.flush_log(true)
    }

    /// Releases the sync role. The other thread may then sync while this one is still notifying callers.
    fn end_sync(&self) {
        let mut state = self.state.lock();
        debug_assert!(state.syncing.is_some(), "only the thread with the sync role may end a sync");
        state.syncing = None;
        self.wake_one(&mut state);
    }

    fn release(&self, bytes: usize) {
        let before = self.queue_bytes.fetch_sub(bytes, Ordering::Relaxed);
        // A failure on the other thread resets the counter.
        debug_assert!(
            before >= bytes || self.state.lock().failed,
            "the queue must count the {bytes} bytes of a sync, but has {before}"
        );
        self.metrics.queue_bytes.set(before.saturating_sub(bytes) as i64);
        self.space_freed.notify_waiters();
    }

    /// Stops the node after a disk error (fail-stop). A failed fsync must not be retried: the pages that it failed to
    /// write may be gone from the page cache.
    pub(crate) fn fail(&self, cause: &str, done: Vec<Completion>) {
        let mut state = self.state.lock();
        let first = !std::mem::replace(&mut state.failed, true);
        let queue = std::mem::take(&mut state.queue);
        let written = std::mem::take(&mut state.written);
        drop(state);
        if first {
            (self.fail_stop)(cause);
        }
        // Reached only if the hook lets the process continue.
        self.wake.notify_all();
        let queued = queue.into_iter().filter_map(|queued| queued.write.done);
        for done in done.into_iter().chain(written.done).chain(queued) {
            done(Err(failed(cause)));
        }
        self.queue_bytes.store(0, Ordering::Relaxed);
        self.space_freed.notify_waiters();
    }
}

fn is_purge(op: &WriteOp) -> bool {
    matches!(op, WriteOp::DeleteRange { family: Family::Log, .. })
}

fn complete(done: Option<Completion>, result: impl FnOnce() -> io::Result<()>) {
    if let Some(done) = done {
        done(result());
    }
}

pub(crate) fn spawn(commit: &Arc<Commit>) -> Vec<Thread> {
    let one = |number| {
        let commit = commit.clone();
        let plot = Plot::here();
        let run = move || {
            plot.enter();
            if catch_unwind(AssertUnwindSafe(|| commit.run())).is_err() {
                commit.fail("a thread of the engine panicked", Vec::new());
            }
        };
        Thread::spawn(&format!("engine-{number}"), run)
    };
    (0..THREADS).map(one).collect()
}

pub(crate) mod faults {
    //! Fault injection for tests.

    use dtkv_node_base::planted::ENABLED;
    use std::io;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[derive(Default)]
    pub(crate) struct Faults {
        pub(crate) fail_write: AtomicBool,
        pub(crate) fail_sync: AtomicBool,
        pub(crate) hold_sync: AtomicBool,
        pub(crate) near_write_stop: AtomicBool,
    }

    impl Faults {
        pub(crate) fn write(&self) -> io::Result<()> {
            check(&self.fail_write)
        }

        pub(crate) fn feigns_write_stop(&self) -> bool {
            ENABLED && self.near_write_stop.load(Ordering::SeqCst)
        }

        pub(crate) fn sync(&self) -> io::Result<()> {
            while ENABLED && self.hold_sync.load(Ordering::SeqCst) {
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            check(&self.fail_sync)
        }
    }

    fn check(fault: &AtomicBool) -> io::Result<()> {
        if ENABLED && fault.load(Ordering::SeqCst) { Err(io::Error::other("injected")) } else { Ok(()) }
    }
}
