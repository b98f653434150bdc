//! The state of one replica: the machine in memory, the last applied log id, and the stored state.
//!
//! The machine's tree serves reads. A checkpoint writes everything that changed since the previous one,
//! together with the applied log id and the membership, in one atomic write. A restart loads that stored state, and
//! openraft replays the log after it. A checkpoint reaches the disk later, and the log stays until then.

mod checkpoint;
mod compaction;
mod damage;
mod install;
mod memory;
pub mod read_back;
mod shard;

pub use checkpoint::Compared;
pub use damage::{Damage, Remedy};
pub use shard::Defined;
pub(in crate::group) use shard::unpack_step;

use crate::group::consensus::fatal::ReplicaTasks;
use crate::group::consensus::types::{
    Applied, Commands, Entry, LogId, SnapshotMeta, StoredMembership, log_id_from_pb, log_id_to_pb,
    stored_membership_from_pb, stored_membership_to_pb,
};
use crate::group::metrics::ReplicaMetrics;
use crate::group::storage::snapshot::{Records, SnapshotHandle};
use crate::group::storage::stored_state::{Database, Loaded, StoredState, WrongRecords};
use crate::group::ttl::expiry_batch::ExpiryBatchSize;
use crate::group::ttl::group_clock::GroupClock;
use crate::group::ttl::halt::Halt;
use crate::group::ttl::outage::{Outages, Quorum};
use checkpoint::Frozen;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::memory::{DataAccount, MemoryMonitor};
use dtkv_node_base::peer_v1::{ExpiryDelay, JournalStep};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::{Engine, Mark};
use dtkv_node_machine::machine::{EntryResult, Machine};
use dtkv_node_machine::tree::{ApplyContext, Due, EventKind, Spares};
use dtkv_node_machine::watch::{Hub, WatchOptions};
use futures::FutureExt;
use openraft::EntryPayload;
use parking_lot::{Mutex, RwLock};
use prost::Message;
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// Number of detached nodes that are freed while the lock is held, which takes less than a millisecond.
const FREED_AT_ONCE: usize = 2048;
/// The pause between two batches of freed nodes.
const FREEING_PAUSE: Duration = Duration::from_millis(1);

/// The state that reads see. Installing a snapshot replaces it as a whole.
pub struct State {
    /// The machine to which the log is applied.
    pub machine: Machine,
    /// Whether the machine is only an empty placeholder, because a snapshot is being installed or the replica is
    /// unloaded.
    is_dropped: bool,
    /// The last applied log id.
    pub applied: Option<LogId>,
    membership: StoredMembership,
    epoch: u64,
    database: Database,
    checkpointed: Checkpointed,
    frozen: Option<Frozen>,
    /// Whether the last attempt to freeze a checkpoint lacked disk space.
    lacks_disk_space: bool,
    /// Whether a compaction is running, or waits for the node's compaction lock.
    is_compacting: bool,
    /// The last comparisons of this epoch.
    compared: Vec<Compared>,
    damage: Option<Damage>,
}

/// The last entry that a state contains, and the membership at this entry.
#[derive(Clone, Default)]
struct Position {
    log_id: Option<LogId>,
    membership: StoredMembership,
}

impl Position {
    fn index(&self) -> u64 {
        self.log_id.map_or(0, |id| id.index())
    }

    fn into_meta(self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.log_id, last_membership: self.membership }
    }
}

/// What the stored state contains.
#[derive(Clone)]
struct Checkpointed {
    position: Position,
    tally: Tally,
}

/// How much of the stored state is durable.
#[derive(Default)]
struct CheckpointDurability {
    /// Index of the last durable checkpoint.
    index: u64,
    /// Indexes of later ones, and when they are durable.
    waiting: VecDeque<(Mark, u64)>,
}

/// The state of one replica, shared by openraft's state machine task and readers.
pub struct Replica {
    id: GroupId,
    engine: Engine,
    state: RwLock<State>,
    /// Held while the stored state changes, so that a checkpoint, the installation of a snapshot and the
    /// start of an outgoing snapshot do not overlap. Protects the epoch that is current on disk.
    disk: tokio::sync::Mutex<()>,
    durability: Mutex<CheckpointDurability>,
    next_epoch: AtomicU64,
    applied_index: Arc<AtomicU64>,
    applied_term: AtomicU64,
    unsaved_bytes: AtomicU64,
    /// Index of the last entry with operations, as far as it is known.
    written_index: AtomicU64,
    /// Index of the last entry at which the replicas compare their states.
    compared_index: AtomicU64,
    /// Mirrors `State::damage`, for reads without the lock.
    is_damaged: AtomicBool,
    /// The memory that the state would take, if the replica is unloaded; otherwise 0.
    unloaded_bytes: AtomicU64,
    /// The memory that the machine takes.
    account: Arc<DataAccount>,
    compaction_lock: Arc<tokio::sync::Mutex<()>>,
    /// The size of the tree when it was last seen.
    used_bytes: AtomicU64,
    answers_bytes: AtomicU64,
    marker_bytes: AtomicU64,
    /// The epoch whose state is disputed; 0 if none is.
    disputed_epoch: AtomicU64,
    is_closed: AtomicBool,
    hub: Arc<Hub>,
    history_bytes_max: u64,
    metrics: ReplicaMetrics,
    /// Whether openraft has loaded the replica. Before that, it asks for snapshots only to learn their log ids.
    is_loaded: AtomicBool,
    clock: GroupClock,
    outages: Outages,
    halt: Halt,
    expiry_batch: ExpiryBatchSize,
    /// Notified when the next deadline has moved closer.
    earlier_deadline: Arc<Notify>,
    known_shard: shard::KnownShard,
    /// Starts the background work on the state, and the other tasks of the replica.
    pub(in crate::group) tasks: Arc<ReplicaTasks>,
}

impl State {
    /// The state in memory for a stored state.
    fn new(machine: Machine, database: Database, epoch: u64, checkpointed: Checkpointed) -> State {
        let Position { log_id: applied, membership } = checkpointed.position.clone();
        State {
            machine,
            is_dropped: false,
            applied,
            membership,
            epoch,
            database,
            checkpointed,
            frozen: None,
            lacks_disk_space: false,
            is_compacting: false,
            compared: Vec::new(),
            damage: None,
        }
    }

    fn position(&self) -> Position {
        Position { log_id: self.applied, membership: self.membership.clone() }
    }

    /// Index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.applied.map_or(0, |id| id.index())
    }
}

impl Replica {
    /// Loads the stored state from disk. The replica uses no epochs before `first_epoch`. It is damaged if the records
    /// are not those that were written, and unloaded if they do not fit into memory.
    ///
    /// # Errors
    /// When the engine fails or the progress record is damaged.
    pub fn open(
        engine: Engine,
        id: GroupId,
        first_epoch: u64,
        watch: &WatchOptions,
        memory: Arc<MemoryMonitor>,
        compaction_lock: Arc<tokio::sync::Mutex<()>>,
        metrics: ReplicaMetrics,
    ) -> io::Result<Replica> {
        let stored = StoredState::find(&engine, id, first_epoch)?;
        let position = stored.progress.as_ref().map(position_of).transpose()?.unwrap_or_default();
        let database = stored.database;
        let epoch = stored.epoch;
        let applied = position.log_id;
        let account = Arc::new(DataAccount::new(memory));
        let loaded = database.load(&engine, (id, epoch), Spares::default(), &account).and_then(|loaded| {
            if let (Loaded::Machine(machine), Some(expected)) = (&loaded, stored.expected_tally()) {
                read_back::check(&metrics, machine.tally(), expected)?;
            }
            Ok(loaded)
        });
        let (mut machine, too_large, wrong) = match loaded {
            Ok(Loaded::Machine(machine)) => (*machine, None, None),
            Ok(Loaded::TooLarge(bytes)) => (Machine::default(), Some(bytes), None),
            Err(error) => (Machine::default(), None, Some(error.downcast::<WrongRecords>()?)),
        };
        account.set(machine.bytes());
        let tally = too_large.and(stored.expected_tally()).unwrap_or(machine.tally());
        let written_index = machine.tree.nearest(b"").meta().update_index;
        machine.tree.limit_events(watch.history_bytes_max);
        stored.delete_leftovers(&engine, id)?;
        let clock = GroupClock::new(machine.tree.counters().clock_ms, clock::now());
        let state = State::new(machine, database, epoch, Checkpointed { position, tally });
        let replica = Replica {
            id,
            engine,
            applied_index: Arc::new(AtomicU64::new(applied.map_or(0, |id| id.index()))),
            applied_term: AtomicU64::new(term_of(applied)),
            state: RwLock::new(state),
            disk: tokio::sync::Mutex::new(()),
            durability: Mutex::new(CheckpointDurability {
                index: applied.map_or(0, |id| id.index()),
                ..CheckpointDurability::default()
            }),
            next_epoch: AtomicU64::new(epoch + 1),
            unsaved_bytes: AtomicU64::new(0),
            written_index: AtomicU64::new(written_index),
            compared_index: AtomicU64::new(0),
            is_damaged: AtomicBool::new(false),
            unloaded_bytes: AtomicU64::new(0),
            account,
            compaction_lock,
            used_bytes: AtomicU64::new(0),
            answers_bytes: AtomicU64::new(0),
            marker_bytes: AtomicU64::new(0),
            disputed_epoch: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            hub: Arc::new(Hub::new(id, applied.map_or(0, |id| id.index()), watch)),
            history_bytes_max: watch.history_bytes_max,
            metrics,
            is_loaded: AtomicBool::new(false),
            clock,
            outages: Outages::default(),
            halt: Halt::default(),
            expiry_batch: ExpiryBatchSize::default(),
            earlier_deadline: Arc::default(),
            known_shard: shard::KnownShard::default(),
            tasks: Arc::default(),
        };
        replica.known_shard.update(&replica.state.read().machine);
        replica.adopt_stored_delays(&replica.state.read().machine);
        if let Some(wrong) = wrong {
            replica.mark_damaged(epoch, Remedy::Peers(Vec::new()), &wrong.0);
        }
        if let Some(bytes) = too_large {
            replica.mark_unloaded(&mut replica.state.write(), bytes);
            replica.close_hub();
        }
        Ok(replica)
    }

    /// Refuses new work on the stored state, and waits for running work.
    pub async fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        drop(self.disk.lock().await);
    }

    /// Whether the replica has stopped.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// The indexes of the last entry with operations, and of the last comparison since the start.
    pub fn written_and_compared(&self) -> (u64, u64) {
        (self.written_index.load(Ordering::Relaxed), self.compared_index.load(Ordering::Relaxed))
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    /// The watches on this replica.
    pub fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }

    /// The state, for readers.
    ///
    /// # Errors
    /// GROUP_NOT_READY while a snapshot is being installed, and while the replica is damaged.
    pub fn state(&self) -> Result<parking_lot::RwLockReadGuard<'_, State>, Failure> {
        let state = self.state.read();
        self.check_sound()?;
        if !state.is_dropped {
            return Ok(state);
        }
        let message =
            format!("the replica of {} on this node is installing a snapshot; ask another node", self.id);
        Err(Failure { retry_after_ms: Some(100), ..Failure::new(Reason::GroupNotReady, message) })
    }

    /// Index of the last applied entry, without taking the lock.
    pub fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    /// The applied index as a shared counter, for a reader that must not keep the replica alive.
    pub fn shared_applied_index(&self) -> Arc<AtomicU64> {
        self.applied_index.clone()
    }

    /// Term of the last applied entry, without taking the lock. If the group clock is read after it, the
    /// clock accounts for all TTLs that began before this term.
    pub fn applied_term(&self) -> u64 {
        self.applied_term.load(Ordering::Acquire)
    }

    /// Index up to which the log can be purged: even after a crash, the stored state contains everything up to there.
    pub fn durable_index(&self) -> u64 {
        let mut durability = self.durability.lock();
        let durable = self.engine.durable_mark();
        while let Some((mark, index)) = durability.waiting.front().copied()
            && (mark <= durable || planted::has(Mistake::LogPurgedEarly))
        {
            debug_assert!(
                index >= durability.index,
                "the durable checkpoint must not go back: {index} after {}",
                durability.index
            );
            durability.index = index;
            durability.waiting.pop_front();
        }
        durability.index
    }

    /// Makes every checkpoint durable.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn flush_checkpoints(&self) -> io::Result<()> {
        let last = self.durability.lock().waiting.iter().map(|(mark, _)| *mark).max();
        self.engine.flush_state(last.unwrap_or_default()).await
    }

    /// Whether every checkpoint that has begun is durable.
    pub fn is_durable(&self) -> bool {
        let is_writing = self.state.read().frozen.is_some() || self.disk.try_lock().is_err();
        self.durable_index();
        self.durability.lock().waiting.is_empty()
            && (!is_writing || planted::has(Mistake::ParkedInCheckpoint))
    }

    /// The size of the tree, without waiting for an entry that is being applied.
    pub fn used_bytes(&self) -> u64 {
        if let Some(state) = self.state.try_read().filter(|state| !state.is_dropped) {
            self.used_bytes.store(state.machine.used_bytes(), Ordering::Relaxed);
        }
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// The size of the deduplication cache, without waiting for an entry that is being applied.
    pub fn answers_bytes(&self) -> u64 {
        if let Some(state) = self.state.try_read().filter(|state| !state.is_dropped) {
            self.answers_bytes.store(state.machine.answers_bytes(), Ordering::Relaxed);
        }
        self.answers_bytes.load(Ordering::Relaxed)
    }

    /// The part of [`Replica::answers_bytes`] that markers take, without waiting for an entry that is being applied.
    pub fn marker_bytes(&self) -> u64 {
        if let Some(state) = self.state.try_read().filter(|state| !state.is_dropped) {
            self.marker_bytes.store(state.machine.marker_bytes(), Ordering::Relaxed);
        }
        self.marker_bytes.load(Ordering::Relaxed)
    }

    /// About how much has changed since the last checkpoint began.
    pub fn unsaved_bytes(&self) -> u64 {
        self.unsaved_bytes.load(Ordering::Relaxed)
    }

    /// The group clock, in ms.
    pub fn clock_ms(&self) -> u64 {
        self.clock.at(clock::now())
    }

    /// The group clock for an entry of this term. `leads` says whether this replica is the leader of that term.
    pub fn clock_for_entry(&self, term: u64, leads: impl FnOnce() -> bool) -> u64 {
        if !self.clock.is_led_in(term) && leads() {
            self.clock.lead(term);
        }
        self.clock_ms()
    }

    /// The TTLs whose deadline is before this reading of the group clock are to be removed.
    pub fn expired_ms(&self) -> u64 {
        self.clock_ms().saturating_sub(self.outages.delay(clock::now()).as_millis() as u64)
    }

    /// See [`Outages::record`].
    pub fn record_quorum(&self, quorum: Option<Quorum>) {
        self.outages.record(quorum, &self.clock, clock::now());
    }

    /// See [`Outages::delays_for_entry`].
    pub fn expiry_delays(&self) -> Vec<ExpiryDelay> {
        if self.engine.format() >= disk_format::FORMAT_DELAY_IN_ENTRY {
            self.outages.delays_for_entry(&self.clock, clock::now())
        } else {
            Vec::new()
        }
    }

    /// Delays expiries as if this replica had applied the entries that a loaded machine contains.
    fn adopt_stored_delays(&self, machine: &Machine) {
        if machine.next_deadline().is_none() {
            return;
        }
        for delay in machine.expiry_delays() {
            self.outages.adopt(*delay, machine.tree.counters().clock_ms, &self.clock, clock::now());
        }
    }

    /// The outages that this replica has seen.
    pub fn outages(&self) -> &Outages {
        &self.outages
    }

    /// The clock at which a dispute has halted the group, if the log has a halt in this term.
    pub fn halt_clock_ms(&self, term: u64) -> Option<u64> {
        self.halt.clock_ms_in(term)
    }

    /// The format that the entries of this replica name when it leads.
    pub fn entry_format(&self) -> u32 {
        disk_format::named_format(self.engine.format())
    }

    /// Notified when the next deadline has moved closer.
    pub fn earlier_deadline(&self) -> Arc<Notify> {
        self.earlier_deadline.clone()
    }

    /// As many nodes as fit into one log entry that have expired by `clock_ms`, continuing from `after`.
    pub fn due(&self, clock_ms: u64, after: Option<&Due>) -> Vec<Due> {
        let due =
            self.state().map(|state| state.machine.tree.due(clock_ms, after, self.expiry_batch.nodes()));
        due.unwrap_or_default()
    }

    /// Whether these operations may end a TTL, or keep one from ending, within this time.
    pub fn decides_ttl(&self, ops: &[u8], within: Duration) -> bool {
        let clock_ms = self.clock_ms().saturating_add(within.as_millis() as u64);
        self.state().is_ok_and(|state| state.machine.tree.decides_ttl(ops, clock_ms))
    }

    /// As many nodes as fit into one log entry whose TTL has not started.
    pub fn not_started(&self) -> Vec<Due> {
        self.state()
            .map(|state| state.machine.tree.not_started(self.expiry_batch.nodes()))
            .unwrap_or_default()
    }

    /// Whether any node has a TTL that has not started.
    pub fn has_not_started(&self) -> bool {
        self.state().is_ok_and(|state| !state.machine.tree.not_started(1).is_empty())
    }

    /// Time until the next node expires; None if no node has a TTL.
    pub fn until_deadline(&self) -> Option<Duration> {
        let deadline_ms = self.state().ok()?.machine.next_deadline()?;
        let delay_ms = self.outages.delay(clock::now()).as_millis() as u64;
        Some(self.clock.until(deadline_ms.saturating_add(1 + delay_ms), clock::now()))
    }

    /// Time until no entry with the group clock has been applied for `idle`.
    pub fn until_idle_for(&self, idle: Duration) -> Duration {
        let applied_ms = self.state.read().machine.tree.counters().clock_ms;
        self.clock.until(applied_ms + idle.as_millis() as u64, clock::now())
    }

    /// The last applied log id and the membership, for openraft.
    pub fn applied_state(&self) -> (Option<LogId>, StoredMembership) {
        let state = self.state.read();
        (state.applied, state.membership.clone())
    }

    /// Applies one committed entry. A damaged replica only advances its applied index, and returns no result.
    pub fn apply(self: &Arc<Self>, entry: &Entry) -> Option<Applied> {
        let mut outcome = EntryResult::default();
        let index = entry.log_id.index();
        let called = clock::now();
        let mut state = self.state.write();
        self.assert_is_next(entry, state.applied);
        let began = clock::now();
        let had_detached = state.machine.tree.has_detached();
        let deadline = state.machine.next_deadline();
        let (commands, compares) = match &entry.payload {
            EntryPayload::Blank => (None, false),
            EntryPayload::Normal(commands) if commands.compares => (None, true),
            EntryPayload::Normal(commands) => (Some(commands), false),
            EntryPayload::Membership(membership) => {
                state.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                (None, false)
            }
        };
        let is_sound = state.damage.is_none();
        assert!(
            !(is_sound && state.is_dropped),
            "openraft applies no entry during an installation, or after one that failed"
        );
        if term_of(Some(entry.log_id)) > term_of(state.applied) {
            let floor_ms = state.machine.tree.counters().clock_ms;
            self.outages.begin_term(&self.clock, floor_ms, began);
            self.halt.end_term(term_of(state.applied), &self.clock, floor_ms, began);
        }
        if let EntryPayload::Normal(Commands { compares: true, clock_ms: clock_ms @ 1.., .. }) = entry.payload
        {
            self.halt.record(term_of(Some(entry.log_id)), clock_ms);
        }
        if let Some(step) = commands.filter(|commands| commands.is_split_step()) {
            self.written_index.store(index, Ordering::Relaxed);
            if is_sound {
                self.apply_split_step(&mut state.machine, entry.log_id, step, &mut outcome);
            }
        } else if let Some(commands) = commands {
            let age = self.clock.age_of(commands.clock_ms, began);
            if commands.format < disk_format::FORMAT_DELAY_IN_ENTRY {
                self.outages.record_clock_jump(self.clock.until(commands.clock_ms, began));
            }
            self.clock.observe(term_of(Some(entry.log_id)), commands.clock_ms, began);
            self.written_index.store(index, Ordering::Relaxed);
            if is_sound {
                outcome.results.reserve(commands.count as usize);
                apply_commands(self.id, &mut state.machine, entry.log_id, commands, &mut outcome);
            }
            // Track outages only while there are TTLs. Without them no check runs, which would look like an endless
            // outage.
            if state.machine.next_deadline().is_some() {
                self.outages.start_tracking(age, clock::now());
                for delay in &commands.expiry_delays {
                    self.outages.adopt(*delay, commands.clock_ms, &self.clock, clock::now());
                }
            }
        }
        state.applied = Some(entry.log_id);
        self.applied_index.store(index, Ordering::Release);
        self.applied_term.store(term_of(state.applied), Ordering::Release);
        if !is_sound {
            return None;
        }
        self.add_unsaved(commands.map_or(0, |commands| commands.ops.len()), &mut state.machine);
        self.notify_if_earlier_deadline(deadline, state.machine.next_deadline());
        if compares {
            self.compared_index.store(index, Ordering::Relaxed);
            self.freeze(&mut state, true);
            // An error has stopped the engine, and with it the node.
            self.tasks.spawn("comparison-checkpoint", self.clone().write_checkpoint().map(drop));
        }
        let bytes = state.machine.bytes();
        self.answers_bytes.store(state.machine.answers_bytes(), Ordering::Relaxed);
        self.marker_bytes.store(state.machine.marker_bytes(), Ordering::Relaxed);
        self.used_bytes.store(state.machine.used_bytes(), Ordering::Relaxed);
        self.known_shard.update(&state.machine);
        let tree = &mut state.machine.tree;
        let events = tree.take_events();
        let has_gap = tree.take_event_gap();
        if tree.has_detached() && !had_detached {
            self.tasks.spawn("free-detached", free_detached(Arc::downgrade(self)));
        }
        drop(state);
        self.account.set(bytes);
        let expired = match events.first() {
            Some(event) if event.kind == EventKind::Expire => events.len(),
            _ => 0,
        };
        if has_gap {
            self.hub.reset(index);
        } else {
            self.hub.publish(index, commands.map_or(0, |commands| commands.time_ms), events);
        }
        self.hand_watches_over();
        let ended = clock::now();
        self.expiry_batch.record(expired, ended - began);
        self.metrics.apply_seconds.observe((ended - called).as_secs_f64());
        Some(Applied { index, outcome })
    }

    /// A repeated or skipped entry would get into the next checkpoint, so release builds check this too.
    fn assert_is_next(&self, entry: &Entry, applied: Option<LogId>) {
        let Some(applied) = applied.map(|id| id.index()) else { return };
        let index = entry.log_id.index();
        // openraft's conformance suite leaves gaps before its blank entries and memberships.
        let is_next = match entry.payload {
            EntryPayload::Normal(_) => index == applied + 1,
            EntryPayload::Blank | EntryPayload::Membership(_) => index > applied,
        };
        assert!(
            is_next || planted::has(Mistake::StartedTooEarly),
            "{}: entries must be applied in order and once: {index} after {applied}",
            self.id
        );
    }

    /// Accounts for an entry in the size of the next checkpoint. Even one without operations counts, because the group
    /// cannot be parked until a checkpoint contains its log id.
    fn add_unsaved(&self, command_bytes: usize, machine: &mut Machine) {
        // A small remove can put much into the journal, and a small transaction much into the deduplication cache.
        let recorded_bytes = machine.take_recorded_bytes();
        let command_bytes = command_bytes as u64;
        self.unsaved_bytes.fetch_add(command_bytes.max(recorded_bytes) + 64, Ordering::Relaxed);
        if recorded_bytes > command_bytes {
            self.engine.expect_state(recorded_bytes - command_bytes);
        }
    }

    fn notify_if_earlier_deadline(&self, before: Option<u64>, now: Option<u64>) {
        if now.is_some_and(|now| before.is_none_or(|before| now < before)) {
            self.earlier_deadline.notify_one();
        }
    }

    /// The last entry that a checkpoint contains.
    pub fn checkpointed(&self) -> Option<LogId> {
        self.state.read().checkpointed.position.log_id
    }

    /// Log id and membership of the last checkpoint.
    pub fn checkpoint_meta(&self) -> SnapshotMeta {
        self.state.read().checkpointed.position.clone().into_meta()
    }

    /// To be called before openraft loads the replica. While it loads, openraft needs only the log id of the snapshot.
    pub fn mark_loading(&self) {
        self.is_loaded.store(false, Ordering::Release);
    }

    /// To be called when openraft has loaded the replica. From then on, snapshots contain their records.
    pub fn mark_loaded(&self) {
        self.is_loaded.store(true, Ordering::Release);
    }

    /// Like [`Replica::current_snapshot`], but defers the wait for a running checkpoint to the sender. openraft applies
    /// no entry during this call, and repeats it for as long as a follower is down.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn snapshot_for_follower(
        self: &Arc<Self>,
    ) -> io::Result<Option<(SnapshotMeta, SnapshotHandle)>> {
        let replica = self.clone();
        let snapshot = async move {
            let current = replica.current_snapshot().await?;
            // Never send a disputed state. It would create its own majority, and replace a state that could have
            // decided the dispute.
            let sent = |handle| if replica.is_disputed() { SnapshotHandle::Checkpointed } else { handle };
            Ok(current.map(|(meta, handle)| (meta, sent(handle))))
        };
        let meta = self.checkpoint_meta();
        let must_wait = self.is_loaded.load(Ordering::Acquire) && self.disk.try_lock().is_err();
        if must_wait && meta.last_log_id.is_some() {
            return Ok(Some((meta, SnapshotHandle::Deferred(snapshot.boxed()))));
        }
        snapshot.await
    }

    /// The last checkpoint as a snapshot to send; None before the first one. That of a damaged replica has no records.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn current_snapshot(self: &Arc<Self>) -> io::Result<Option<(SnapshotMeta, SnapshotHandle)>> {
        // A replica that is woken cannot wait, and needs no records.
        let is_loaded = self.is_loaded.load(Ordering::Acquire);
        let is_waking = !is_loaded && !planted::has(Mistake::ParkedInCheckpoint);
        let _disk = if is_waking || planted::has(Mistake::SnapshotBetweenPieces) {
            None
        } else {
            Some(self.disk.lock().await)
        };
        let (database, epoch) = self.location();
        let meta = self.checkpoint_meta();
        if meta.last_log_id.is_none() {
            return Ok(None);
        }
        if !is_loaded || self.check_stored_state().is_err() {
            return Ok(Some((meta, SnapshotHandle::Checkpointed)));
        }
        let (from, to) = disk_format::state_range(self.id, epoch);
        let prefix = from.len();
        let scan = self.engine.snapshot_scan(database.family(), from, to)?;
        let records: Records =
            Box::new(scan.map(move |item| item.map(|(key, value)| (Box::from(&key[prefix..]), value))));
        let state_bytes = self.unloaded_bytes().unwrap_or(self.loaded_bytes());
        Ok(Some((meta, SnapshotHandle::Outgoing(self.checked(records, self.viewed()), state_bytes))))
    }

    /// Reserves an epoch for a snapshot that is about to be received.
    pub fn allocate_epoch(&self) -> u64 {
        self.next_epoch.fetch_add(1, Ordering::Relaxed)
    }

    /// The epoch of the records that this replica uses.
    pub fn epoch(&self) -> u64 {
        self.state.read().epoch
    }

    /// The database and epoch of the stored state.
    fn location(&self) -> (Database, u64) {
        let state = self.state.read();
        (state.database, state.epoch)
    }
}

/// Everything that an entry does to the machine. A repair replays the log through this alone, and must get the same records.
fn apply_commands(
    id: GroupId,
    machine: &mut Machine,
    log_id: LogId,
    commands: &Commands,
    outcome: &mut EntryResult,
) {
    let Commands { time_ms, clock_ms, format, compares, .. } = *commands;
    let index = log_id.index();
    let at = ApplyContext { index, time_ms, clock_ms, format };
    machine.set_term(term_of(Some(log_id)));
    machine.set_time_unconfirmed(commands.is_time_unconfirmed);
    if commands.is_split_step() {
        let applied = shard::apply_step(machine, at, &commands.ops);
        return outcome.results.push(applied.is_some().into());
    }
    machine.set_shard_note(commands.shard.as_ref());
    if !compares {
        machine.record_expiry_delays(at, &commands.expiry_delays);
    }
    if let Some(step) = commands.shard.as_ref().map(|note| &note.journal_step).filter(|step| !step.is_empty())
    {
        machine.apply_journal_step(at, JournalStep::decode(&step[..]).unwrap_or_default());
    }
    // Admission rejects malformed operations. If the log contains some all the same, every replica stops at the same
    // operation, so the replicas stay equal.
    if !compares && let Err(error) = machine.apply(at, &commands.ops, outcome) {
        tracing::error!(group = %id, index, %error, "log entry with malformed operations");
    }
}

/// Frees the nodes of removed directories, between the requests of clients.
async fn free_detached(replica: Weak<Replica>) {
    let free_some = |replica: Arc<Replica>| {
        let machine = &mut replica.state.write().machine;
        if machine.tree.has_detached() {
            machine.tree.free_detached(FREED_AT_ONCE);
            replica.account.set(machine.bytes());
        }
        machine.tree.has_detached()
    };
    while replica.upgrade().is_some_and(free_some) {
        tokio::time::sleep(FREEING_PAUSE).await;
    }
}

fn term_of(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.committed_leader_id().term)
}

fn progress_record(epoch: u64, Checkpointed { position, tally }: &Checkpointed) -> pb::Applied {
    pb::Applied {
        epoch,
        log_id: position.log_id.as_ref().map(log_id_to_pb),
        membership: Some(stored_membership_to_pb(&position.membership)),
        tally: Some((*tally).into()),
    }
}

fn position_of(record: &pb::Applied) -> io::Result<Position> {
    let membership = record.membership.as_ref().map(stored_membership_from_pb).transpose()?;
    Ok(Position {
        log_id: record.log_id.as_ref().map(log_id_from_pb),
        membership: membership.unwrap_or_default(),
    })
}
