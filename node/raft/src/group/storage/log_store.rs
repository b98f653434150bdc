//! The Raft log of one group: on disk through the engine, with its newest part also in memory.
//!
//! Appends and votes of a group pass through the engine's single queue, so they reach the disk in the order
//! in which openraft requested them.

use crate::group::consensus::types::{
    Entry, LogId, TypeConfig, Vote, entry_from_pb, entry_to_pb, log_id_from_pb, log_id_to_pb, vote_from_pb,
    vote_to_pb,
};
use bytes::Bytes;
use dtkv_node_base::clock;
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::disk_format::{self, Family, GroupKind, MetaKey};
use dtkv_node_base::ids::{FlowId, GroupId};
use dtkv_node_base::memory::reclaim_buffers;
use dtkv_node_base::peer_v1;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_engine::{Completion, Engine, Write, WriteOp};
use futures::{Stream, TryStreamExt, stream};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::RwLock;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

mod budget;
pub mod outline;
mod window;

pub use budget::LogBudget;

use budget::Usage;
use window::{Sized, Window};

/// Maximum bytes of the newest entries of one group that stay in memory, however much the node has.
const MEMORY_BYTES_MAX: u64 = 64 << 20;
/// A group can always keep this much log for its followers.
const LOG_BYTES_MIN: u64 = 1 << 20;
/// Maximum bytes of entries in one replicated batch. A single entry may be larger.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes of entries that are read at once to be applied. Every replica of a node may hold this much while it
/// waits for a checkpoint.
const APPLIED_BYTES_MAX: usize = 128 << 10;
/// The committed index is written again when it has advanced by this much. It only shortens the replay after
/// a restart.
const COMMITTED_STEP: u64 = 64;

struct Log {
    window: Window,
    budget: Arc<LogBudget>,
    /// The usage of this log that was last reported to the budget.
    counted: Usage,
    vote: Option<Vote>,
    /// `vote`, while openraft waits for its sync.
    unsynced_vote: Option<Vote>,
    /// The start and end of the last sync of a vote.
    vote_sync: Option<Range<Instant>>,
    committed: Option<LogId>,
    /// The committed index on disk.
    saved_committed: u64,
}

impl Log {
    fn new(purged: Option<LogId>, budget: Arc<LogBudget>) -> Log {
        let window = Window::new(purged);
        Log {
            window,
            budget,
            counted: Usage::default(),
            vote: None,
            unsynced_vote: None,
            vote_sync: None,
            committed: None,
            saved_committed: 0,
        }
    }

    /// Reports the current usage to the budget. To be called whenever the window has changed.
    fn count(&mut self) {
        let now = Usage { memory: self.window.memory_bytes() as u64, disk: self.window.bytes() };
        self.budget.change(self.counted, now);
        self.counted = now;
    }

    /// Replaces the vote. A lower term, or a second candidate in one term, could give that term two leaders.
    fn set_vote(&mut self, vote: Vote) {
        if let Some(old) = self.vote {
            let term = vote.leader_id.term;
            let old_term = old.leader_id.term;
            // The winner of a term may be another node than the one that got this replica's vote.
            let may_keep_term = vote.committed || vote.leader_id == old.leader_id;
            assert!(
                term > old_term || term == old_term && may_keep_term,
                "a vote must not be taken back: {vote} after {old}"
            );
        }
        self.vote = Some(vote);
    }

    /// How many bytes may stay in memory.
    fn memory_bytes_max(&self) -> usize {
        self.budget.memory_for(self.counted.memory).min(MEMORY_BYTES_MAX) as usize
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.budget.change(self.counted, Usage::default());
    }
}

/// A handle on the log of one group.
#[derive(Clone)]
pub struct LogStore(Arc<Shared>);

struct Shared {
    group: GroupId,
    engine: Engine,
    /// In an `Arc` of its own, because write completions hold it and must not keep the engine open.
    log: Arc<RwLock<Log>>,
    /// An outline could not be filled in. openraft must make the next read itself, so that it learns of a damaged entry.
    has_failed_outline: AtomicBool,
    /// Number of appends that the engine has not completed.
    unsynced: Arc<AtomicUsize>,
}

impl LogStore {
    /// Reads the log of a group.
    ///
    /// # Errors
    /// When the engine fails, a record is damaged, or the log has a hole.
    pub fn open(engine: Engine, group: GroupId, budget: Arc<LogBudget>) -> io::Result<LogStore> {
        let meta = |kind| engine.get(Family::Meta, &MetaKey::Group(group, kind).encode());
        let vote: Option<peer_v1::Vote> = decode(meta(GroupKind::Vote)?)?;
        let log_meta: Option<pb::LogMeta> = decode(meta(GroupKind::LogMeta)?)?;
        let committed: Option<pb::Committed> = decode(meta(GroupKind::Committed)?)?;
        let purged = log_meta.and_then(|meta| meta.purged).as_ref().map(log_id_from_pb);
        let mut log = Log::new(purged, budget);
        load(&engine, group, &mut log)?;
        log.vote = vote.as_ref().map(vote_from_pb);
        log.committed = committed.and_then(|record| record.log_id).as_ref().map(log_id_from_pb);
        log.saved_committed = log.committed.map_or(0, |id| id.index());
        Ok(LogStore(Arc::new(Shared {
            group,
            engine,
            log: Arc::new(RwLock::new(log)),
            has_failed_outline: AtomicBool::new(false),
            unsynced: Arc::default(),
        })))
    }

    /// Makes sure that the log continues the stored state, which contains everything up to `stored`. Blocks the thread.
    ///
    /// # Errors
    /// When the engine fails, or the disk has lost the stored state or a part of it.
    pub fn fit_to_stored_state(&self, stored: Option<LogId>) -> io::Result<()> {
        let group = self.0.group;
        let mut log = self.0.log.write();
        let [purged, index] = [log.window.purged(), stored].map(|id| id.map_or(0, |id| id.index()));
        if purged > index {
            return Err(broken(format!(
                "{group}: the disk has lost state: it ends at entry {index}, but the log before entry {purged} was purged \
                 because the state contained it"
            )));
        }
        // The stored commit index lags, but every applied entry is committed, and must not be replaced.
        log.committed = log.committed.max(stored);
        // Drop a log that ends before the stored state. The state contains all committed entries of that log. The
        // others are of an earlier term, and will never be committed.
        let is_overtaken =
            |stored: &LogId| log.window.last() < Some(*stored) && !planted::has(Mistake::StateAheadOfLog);
        let Some(stored) = stored.filter(is_overtaken) else { return Ok(()) };
        log.window.truncate(0);
        log.window.purge(stored);
        log.count();
        drop(log);
        let record = pb::LogMeta { purged: Some(log_id_to_pb(&stored)) };
        self.0.engine.write_blocking(vec![
            self.0.meta_op(GroupKind::LogMeta, &record),
            WriteOp::delete_range(Family::Log, disk_format::group_log_range(group)),
        ])
    }

    /// Waits until everything written so far is durable.
    ///
    /// # Errors
    /// When the disk failed or the engine was shut down.
    pub async fn flush(&self) -> io::Result<()> {
        self.0.engine.write(Vec::new()).await
    }

    /// Whether all entries are durable.
    pub fn is_synced(&self) -> bool {
        self.0.unsynced.load(Ordering::SeqCst) == 0 || planted::has(Mistake::RestsBeforeSync)
    }

    /// Reads one batch from the start of `from..to`, with at least one entry.
    ///
    /// # Errors
    /// When the engine fails, or the log does not have entry `from`.
    pub fn read_from(&self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let entries = self.0.read(from, to, BATCH_BYTES_MAX)?;
        self.0.check_complete(&entries[..entries.len().min(1)], from..from + 1).map(|()| entries)
    }

    /// The entry with this index, unless it was purged. May block the thread.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn entry_at(&self, index: u64) -> io::Result<Option<Entry>> {
        Ok(self.0.read(index, index.saturating_add(1), usize::MAX)?.pop())
    }

    /// The id and checksum of the entry at this index, by which replicas compare their logs. May block the thread.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn mark_at(&self, index: u64) -> io::Result<peer_v1::EntryMark> {
        if let Some(mut entry) = self.entry_at(index)?.as_ref().map(entry_to_pb) {
            if let Some(peer_v1::entry::Payload::Commands(commands)) = &mut entry.payload {
                // 0.15.0 stores the entry without this field.
                commands.expiry_delays.iter_mut().for_each(|delay| delay.is_grace = false);
            }
            let checksum = xxhash_rust::xxh3::xxh3_64(&prost::Message::encode_to_vec(&entry));
            return Ok(peer_v1::EntryMark { log_id: entry.log_id, checksum: Some(checksum) });
        }
        let purged = self.0.log.read().window.purged().filter(|id| id.index() >= index);
        Ok(peer_v1::EntryMark { log_id: purged.as_ref().map(log_id_to_pb), checksum: None })
    }

    /// Whether the request has a different term than this log at a committed index, which openraft would accept as a
    /// match. A deposed leader is exempt: its log may differ, and it must learn of the newer vote.
    pub fn contradicts(&self, append: &peer_v1::AppendRequest) -> bool {
        let log = self.0.log.read();
        let Some(committed) = log.committed else { return false };
        let ids =
            append.prev_log_id.into_iter().chain(append.entries.iter().filter_map(|entry| entry.log_id));
        let differs = |id: peer_v1::LogId| match log.window.id_at(id.index) {
            Some(own) => own != log_id_from_pb(&id),
            // The entry is purged, but terms never fall along a log.
            None => id.term > log_id_to_pb(&committed).term,
        };
        ids.take_while(|id| id.index <= committed.index()).any(differs)
            && append.vote.map(|vote| vote.term) >= log.vote.map(|vote| vote.leader_id.term)
    }

    /// Drops entries from memory if the budget has shrunk. Those up to `written` must be on disk.
    pub fn trim(&self, written: u64) {
        let truncations = self.0.log.read().window.truncations();
        evict_written(&self.0.log, written, truncations);
    }

    pub fn engine(&self) -> &Engine {
        &self.0.engine
    }

    /// Bytes of all entries in the log.
    pub fn log_bytes(&self) -> u64 {
        self.0.log.read().window.bytes()
    }

    /// Whether the log is larger than a group may keep for a slow follower: `bytes_max`, or less if other groups need
    /// much as well.
    pub fn has_outgrown(&self, bytes_max: u64) -> bool {
        let log = self.0.log.read();
        log.window.bytes() > bytes_max.min(log.budget.disk_for(log.counted.disk).max(LOG_BYTES_MIN))
    }

    /// Whether the disk has space for more log than usual.
    pub fn has_disk_space(&self) -> bool {
        let disk = self.0.engine.disk_space();
        disk.free_bytes > 2 * disk.base_reserve_bytes
    }

    /// The highest index, at most `upto`, up to which the log can be purged if the newest `keep_bytes` stay.
    pub fn purgeable(&self, upto: u64, keep_bytes: u64) -> u64 {
        self.0.log.read().window.purgeable(upto, keep_bytes)
    }

    /// The size of the entries after this index.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.0.log.read().window.bytes_after(index)
    }

    /// Whether the replica has ever voted or followed a leader.
    pub fn has_vote(&self) -> bool {
        self.0.log.read().vote.is_some()
    }

    /// The vote that openraft is waiting to have on disk. Until then it handles no message, and reports the earlier vote.
    pub fn unsynced_vote(&self) -> Option<Vote> {
        self.0.log.read().unsynced_vote
    }

    /// The start and end of the last sync of a vote.
    pub fn last_vote_sync(&self) -> Option<Range<Instant>> {
        self.0.log.read().vote_sync.clone()
    }

    /// The wall clock in the last entry with operations; 0 if unknown.
    pub fn written_at_ms(&self) -> u64 {
        self.0.log.read().window.written_at_ms
    }

    /// Id of the last entry.
    pub fn last_id(&self) -> Option<LogId> {
        self.0.log.read().window.last()
    }

    /// Index of the last entry; 0 when there is none.
    pub fn last_index(&self) -> u64 {
        self.last_id().map_or(0, |id| id.index())
    }
}

impl Shared {
    fn flow(&self) -> FlowId {
        FlowId::of(self.group.0)
    }

    fn meta_op(&self, kind: GroupKind, record: &impl prost::Message) -> WriteOp {
        let key = MetaKey::Group(self.group, kind).encode();
        WriteOp::put(Family::Meta, key, disk_format::encode_record(record))
    }

    fn committed_op(&self, log: &mut Log) -> Option<WriteOp> {
        let committed = log.committed?;
        if committed.index() < log.saved_committed + COMMITTED_STEP {
            return None;
        }
        log.saved_committed = committed.index();
        let record = pb::Committed { log_id: Some(log_id_to_pb(&committed)) };
        Some(self.meta_op(GroupKind::Committed, &record))
    }

    /// Reads the entries `from..to`: as many as fit into `bytes_max`, but at least one.
    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        loop {
            let mut plan = self.log.read().window.plan(from, to, bytes_max);
            if plan.disk.is_empty() {
                return Ok(plan.entries);
            }
            let mut entries = read_disk(&self.engine, self.group, plan.disk.clone())?;
            let log = self.log.read();
            if log.window.truncations() != plan.truncations {
                continue;
            }
            // Entries at the front may have been purged in the meantime.
            self.check_complete(&entries, plan.disk.start.max(log.window.first_index())..plan.disk.end)?;
            entries.append(&mut plan.entries);
            return Ok(entries);
        }
    }

    fn check_complete(&self, entries: &[Entry], expected: Range<u64>) -> io::Result<()> {
        let found = entries.iter().map(RaftEntry::index).skip_while(|index| *index < expected.start);
        if found.eq(expected.clone()) {
            return Ok(());
        }
        let group = self.group;
        let last = expected.end - 1;
        Err(broken(format!("{group}: some of the entries {} to {last} are missing on disk", expected.start)))
    }

    fn check_next(&self, window: &Window, entry: &Entry) -> io::Result<()> {
        let group = self.group;
        let found = entry.index();
        let next = window.next_index();
        if window.takes(found) {
            return Ok(());
        }
        Err(broken(format!("{group}: cannot append entry {found}: the next one must be {next}")))
    }
}

/// Evicts entries from memory if the log exceeds its budget. All entries up to `upto` must be on disk.
fn evict_written(log: &RwLock<Log>, upto: u64, truncations: u64) {
    let has_too_much = |log: &Log| log.window.memory_bytes() > log.memory_bytes_max();
    if !has_too_much(&log.read()) {
        return;
    }
    let mut log = log.write();
    if log.window.truncations() == truncations {
        let memory_bytes_max = log.memory_bytes_max();
        let evicted = log.window.evict(memory_bytes_max, upto);
        log.count();
        drop(log);
        drop(evicted);
    }
}

fn load(engine: &Engine, group: GroupId, log: &mut Log) -> io::Result<()> {
    let (_, to) = disk_format::group_log_range(group);
    let from = disk_format::log_key(group, log.window.first_index());
    for item in engine.scan(Family::Log, &from, &to) {
        let (key, record) = item?;
        let bytes = record.len();
        let entry = decode_entry(&key, record)?;
        let next = log.window.next_index();
        if entry.index() != next {
            let found = entry.index();
            return Err(broken(format!(
                "{group}: the log has a hole: entry {next} is missing before {found}"
            )));
        }
        log.window.push((entry, bytes));
        log.count();
        let memory_bytes_max = log.memory_bytes_max();
        log.window.evict(memory_bytes_max, next);
        log.count();
    }
    Ok(())
}

fn read_disk(engine: &Engine, group: GroupId, range: Range<u64>) -> io::Result<Vec<Entry>> {
    reclaim_buffers();
    let (from, to) = disk_format::log_range(group, range.start, range.end);
    let records = engine.scan(Family::Log, &from, &to);
    records.map(|item| item.and_then(|(key, record)| decode_entry(&key, record))).collect()
}

fn decode_entry(key: &[u8], record: Box<[u8]>) -> io::Result<Entry> {
    let entry = entry_from_pb(disk_format::decode_shared_record(record.into())?)?;
    match disk_format::decode_log_key(key) {
        Some((_, index)) if index == entry.index() => Ok(entry),
        other => Err(broken(format!("the log record of {other:?} holds entry {}", entry.index()))),
    }
}

fn decode<M: prost::Message + Default>(record: Option<Vec<u8>>) -> io::Result<Option<M>> {
    record.map(|bytes| disk_format::decode_record(&bytes)).transpose()
}

fn broken(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// The operation that stores an entry, and the entry to keep in memory.
fn append_op(group: GroupId, mut entry: Entry) -> (WriteOp, Sized) {
    let record = disk_format::log_record(&entry_to_pb(&entry));
    let bytes = record.len();
    if let EntryPayload::Normal(commands) = &mut entry.payload {
        // Sharing the memory of the record releases the network's buffer, which may be many times as large.
        if let Some(ops) = recorded_ops(&record) {
            commands.ops = ops;
        }
    }
    (WriteOp::put(Family::Log, disk_format::log_key(group, entry.index()), record), (entry, bytes))
}

/// The operations in a record, without copying them.
fn recorded_ops(record: &Bytes) -> Option<Bytes> {
    let entry: peer_v1::Entry = disk_format::decode_shared_record(record.clone()).ok()?;
    match entry.payload? {
        peer_v1::entry::Payload::Commands(commands) => Some(commands.ops),
        _ => None,
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index + 1,
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    from..to
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        // In pieces, because the range can be the whole log after a start.
        let shared = self.0.clone();
        let pieces = stream::try_unfold(bounds(&range), move |left| {
            let piece = if left.is_empty() {
                Ok(Vec::new())
            } else {
                shared.read(left.start, left.end, APPLIED_BYTES_MAX)
            };
            std::future::ready(piece.map(|entries| {
                let next = entries.last()?.index() + 1;
                Some((stream::iter(entries.into_iter().map(outline::if_large).map(Ok)), next..left.end))
            }))
        });
        pieces.try_flatten()
    }

    /// openraft calls this only while it starts: to find memberships, and to apply what is committed.
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.entries_stream(bounds(&range)).await.try_collect().await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        if let Some(outline) = self.outline_for_follower(start)
            && start < end
        {
            return Ok(vec![outline]);
        }
        self.0.read(start, end, BATCH_BYTES_MAX)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.log.read().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let window = &self.0.log.read().window;
        Ok(LogState { last_purged_log_id: window.purged(), last_log_id: window.last() })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let previous = self.0.log.read().vote;
        self.0.log.write().set_vote(*vote);
        if planted::has(Mistake::VoteNotPersisted) {
            return Ok(());
        }
        let ops = vec![self.0.meta_op(GroupKind::Vote, &vote_to_pb(vote))];
        // openraft saves a vote again when its candidate has won. Raft needs only the term and the candidate, which are
        // durable already, and the leader's entries follow this write in the queue.
        if previous.is_some_and(|previous| previous.leader_id == vote.leader_id) {
            self.0.engine.submit_in(self.0.flow(), Write { ops, done: None });
            return Ok(());
        }
        self.0.log.write().unsynced_vote = Some(*vote);
        let began = clock::now();
        let written = self.0.engine.write_in(self.0.flow(), ops).await;
        let mut log = self.0.log.write();
        log.unsynced_vote = None;
        log.vote_sync = Some(began..clock::now());
        written
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut log = self.0.log.write();
        debug_assert!(
            committed >= log.committed,
            "the committed entry must not go back: {committed:?} after {:?}",
            log.committed
        );
        // Written with a later append.
        log.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.0.log.read().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let shared = &self.0;
        let (mut ops, entries): (Vec<_>, Vec<_>) =
            entries.into_iter().map(|entry| append_op(shared.group, entry)).unzip();
        shared.engine.wait_for_queue_capacity().await;
        let (last, truncations) = {
            let mut log = shared.log.write();
            for (entry, bytes) in entries {
                shared.check_next(&log.window, &entry)?;
                log.window.push((entry, bytes));
            }
            log.count();
            ops.extend(shared.committed_op(&mut log));
            (log.window.next_index().saturating_sub(1), log.window.truncations())
        };
        let log = shared.log.clone();
        let unsynced = shared.unsynced.clone();
        unsynced.fetch_add(1, Ordering::SeqCst);
        let done: Completion = Box::new(move |result| {
            if result.is_ok() {
                unsynced.subtract(1, Ordering::SeqCst);
                evict_written(&log, last, truncations);
            }
            callback.io_completed(result);
        });
        shared.engine.submit_in(shared.flow(), Write { ops, done: Some(done) });
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |id| id.index() + 1);
        let next = {
            let mut log = self.0.log.write();
            assert!(
                log.committed.is_none_or(|committed| committed.index() < from),
                "{}: committed entries must stay: truncation from {from}, committed {:?}",
                self.0.group,
                log.committed
            );
            let next = log.window.next_index();
            log.window.truncate(from);
            log.count();
            next
        };
        // There is no need to wait: later appends are behind this write in the engine's queue, a stored state waits for the
        // queue, and entries that reappear after a crash are not committed.
        let ops = vec![WriteOp::delete_range(Family::Log, disk_format::log_range(self.0.group, from, next))];
        self.0.engine.submit_in(self.0.flow(), Write { ops, done: None });
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let from = {
            let mut log = self.0.log.write();
            if log.window.purged() >= Some(log_id) {
                return Ok(());
            }
            let from = log.window.first_index();
            log.window.purge(log_id);
            log.count();
            from
        };
        let record = pb::LogMeta { purged: Some(log_id_to_pb(&log_id)) };
        let range = disk_format::log_range(self.0.group, from, log_id.index() + 1);
        let ops =
            vec![self.0.meta_op(GroupKind::LogMeta, &record), WriteOp::delete_range(Family::Log, range)];
        self.0.engine.submit_in(self.0.flow(), Write { ops, done: None });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
