//! Replaces the state of a replica: by a snapshot that openraft installs, or by a sound copy if it is damaged.
//!
//! The old machine is dropped before the new one is loaded, because the node may have no memory for both. The old
//! stored state stays valid on disk until the new one is durable.

use super::{
    CheckpointDurability, Checkpointed, Position, Replica, State, apply_commands, progress_record, read_back,
    term_of,
};
use crate::group::consensus::types::SnapshotMeta;
use crate::group::lifecycle::delete_state_op;
use crate::group::requests::cost;
use crate::group::storage::log_store::LogStore;
use crate::group::storage::snapshot::Received;
use crate::group::storage::stored_state::{self, Database, Loaded};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format;
use dtkv_node_base::planted::{self, Mistake, Spot};
use dtkv_node_engine::WriteOp;
use dtkv_node_machine::machine::{EntryResult, Machine};
use openraft::EntryPayload;
use parking_lot::RwLockWriteGuard;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A repaired machine applies at most this many final entries while the state is locked.
const REPLAYED_LOCKED_MAX: u64 = 4;

impl Replica {
    /// Installs the records of an epoch. The replica answers no reads meanwhile. If they do not fit into memory, they
    /// still become the stored state, and the replica is unloaded.
    ///
    /// # Errors
    /// When the engine fails or the records are not those that were received. The old stored state stays valid then,
    /// and the replica must be opened again.
    pub async fn install(self: &Arc<Self>, meta: &SnapshotMeta, received: Received) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        debug_assert!(
            meta.last_log_id > self.applied_state().0,
            "snapshot {:?} must be ahead of the applied entry {}",
            meta.last_log_id,
            self.applied_index()
        );
        let loaded = self.switch_stored_state(meta, received).await?;
        let mut state = self.state.write();
        state.applied = meta.last_log_id;
        state.membership = meta.last_membership.clone();
        let term = term_of(meta.last_log_id);
        if let Loaded::Machine(machine) = &loaded
            && !machine.is_closed()
        {
            let clock_ms = machine.tree.counters().clock_ms;
            let now = clock::now();
            if machine.tree.next_deadline().is_some() {
                self.outages.start_tracking(self.clock.age_of(clock_ms, now), now);
            }
            self.clock.observe(term, clock_ms, now);
        }
        self.applied_index.store(state.applied_index(), Ordering::Release);
        self.applied_term.store(term, Ordering::Release);
        match loaded {
            Loaded::Machine(machine) => self.resume(&mut state, *machine),
            Loaded::TooLarge(bytes) => self.mark_unloaded(&mut state, bytes),
        }
        drop(state);
        if self.is_damaged() {
            self.close_hub()
        } else {
            self.reopen_hub()
        }
        Ok(())
    }

    /// Replaces the state of a damaged replica by the records of an epoch, and applies the log after them again.
    ///
    /// # Errors
    /// When the records are older than the stored state or newer than the applied entry, when they are not those that were
    /// received, or the engine fails. The replica stays damaged then. Also when the state does not fit into memory.
    pub async fn repair(
        self: &Arc<Self>,
        meta: &SnapshotMeta,
        received: Received,
        log: LogStore,
    ) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        let from = meta.last_log_id.map_or(0, |id| id.index());
        let fitting = self.repairable_indexes();
        if self.is_closed() || !self.is_damaged() || !fitting.contains(&from) {
            return Err(io::Error::other(format!("the replica cannot use a state at index {from} now")));
        }
        let is_loaded = match self.switch_stored_state(meta, received).await? {
            Loaded::Machine(machine) => {
                let replica = self.clone();
                let replay =
                    self.tasks.run_blocking("repair", move || replica.catch_up(*machine, &log, from));
                replay.await?
            }
            Loaded::TooLarge(bytes) => {
                self.mark_unloaded(&mut self.state.write(), bytes);
                Ok(false)
            }
        };
        if matches!(is_loaded, Ok(true)) {
            self.reopen_hub();
            return Ok(());
        }
        self.account.set(0);
        self.memory().refresh();
        self.close_hub();
        is_loaded?;
        Err(io::Error::other("the new state, with the log after it, does not fit into memory now"))
    }

    /// Brings a state at the index `at` to the applied entry, and serves with it. If memory is short, it unloads the replica
    /// and returns false. The replica is then loaded like one that starts, with checkpoints in between.
    fn catch_up(self: &Arc<Self>, mut machine: Machine, log: &LogStore, mut at: u64) -> io::Result<bool> {
        loop {
            let mut state = self.state.write();
            let applied = state.applied_index();
            let is_last = applied - at <= REPLAYED_LOCKED_MAX;
            let mut replay = || self.replay(&mut machine, log, at, applied);
            let fits = if is_last { replay()? } else { RwLockWriteGuard::unlocked(&mut state, replay)? };
            if !fits {
                // The machine is freed after the lock has been released.
                self.mark_unloaded(&mut state, machine.bytes());
                return Ok(false);
            }
            if is_last {
                // The damaged state may have lost the clock.
                self.clock.raise(machine.tree.counters().clock_ms, clock::now());
                self.resume(&mut state, machine);
                return Ok(true);
            }
            at = applied;
        }
    }

    /// Takes the machine of a replica that has stopped, and applies the rest of its log, committed or not. Blocks the thread.
    ///
    /// # Errors
    /// When the replica is damaged, the engine fails, or the result does not fit into memory.
    pub fn final_machine(&self, log: &LogStore) -> io::Result<Machine> {
        let at = self.state().map_err(io::Error::other)?.applied_index();
        let mut state = self.state.write();
        state.is_dropped = true;
        state.frozen = None;
        let mut machine = std::mem::take(&mut state.machine);
        drop(state);
        let to = if planted::has(Mistake::RevivalSkipsLog) { at } else { log.last_index() };
        let fits = self.replay(&mut machine, log, at, to);
        self.account.set(0);
        if !fits? {
            return Err(io::Error::other("the rest of its log does not fit into memory"));
        }
        Ok(machine)
    }

    /// The indexes of states that can replace a damaged one: the log is there from the stored state on, and openraft
    /// applies no entry twice.
    pub fn repairable_indexes(&self) -> std::ops::RangeInclusive<u64> {
        let state = self.state.read();
        state.checkpointed.position.index()..=state.applied_index()
    }

    /// Drops the machine, loads the new one, and makes its records the stored state. The caller holds `disk`.
    async fn switch_stored_state(&self, meta: &SnapshotMeta, received: Received) -> io::Result<Loaded> {
        debug_assert!(
            received.epoch > self.epoch(),
            "epochs must become valid in their order: {} after {}",
            received.epoch,
            self.epoch()
        );
        let engine = self.engine.clone();
        let id = self.id;
        // The disk may lack space for another copy, so only a later checkpoint moves these records.
        let database = received.database;
        let epoch = received.epoch;
        let metrics = self.metrics.clone();
        let (old_database, _) = self.location();
        let old = {
            let mut state = self.state.write();
            state.is_dropped = true;
            state.frozen = None;
            state.compared.clear();
            std::mem::take(&mut state.machine)
        };
        let position = Position { log_id: meta.last_log_id, membership: meta.last_membership.clone() };
        let checkpointed = Checkpointed { position, tally: received.tally };
        let mut switch = vec![
            database.delete_before_op(id, epoch),
            database.progress_op(id, &progress_record(epoch, &checkpointed)),
        ];
        if planted::has(Mistake::SecondSnapshotDeleted) {
            switch.push(WriteOp::delete_range(database.family(), disk_format::epochs_after(id, epoch)));
        }
        let account = self.account.clone();
        let load = self.tasks.run_blocking("installation", move || {
            planted::pause(Spot::Installation);
            let spares = database.spares(&engine, id, epoch, old)?;
            account.set(0);
            account.node().refresh();
            let loaded = database.load(&engine, (id, epoch), spares, &account)?;
            if let Loaded::Machine(machine) = &loaded {
                read_back::check(&metrics, machine.tally(), received.tally)?;
            }
            io::Result::Ok((loaded, database.write_with_progress(&engine, switch, || None)?))
        });
        let (mut loaded, mark) = load.await??;
        if let Loaded::Machine(machine) = &mut loaded {
            machine.tree.limit_events(self.history_bytes_max);
        }
        let index = checkpointed.position.index();
        {
            let mut state = self.state.write();
            state.database = database;
            state.epoch = epoch;
            state.checkpointed = checkpointed;
        }
        // The switch must be durable, because the log is purged as soon as this returns.
        self.engine.flush_state(mark).await?;
        if (old_database, database) == (Database::State, Database::Log) {
            // Delete the old state, which a restart would otherwise prefer.
            self.engine.flush_state(self.engine.write_state(vec![delete_state_op(id)]).await?).await?;
        } else if database != old_database {
            self.engine.write(stored_state::leave_log_ops(id, epoch)).await?;
        }
        *self.durability.lock() = CheckpointDurability { index, ..CheckpointDurability::default() };
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        Ok(loaded)
    }

    /// Applies the entries after `at`, up to `to`. Nobody waits for their results or events. False if it has stopped because
    /// the state, or its next checkpoint, would not fit into memory.
    fn replay(&self, machine: &mut Machine, log: &LogStore, mut at: u64, to: u64) -> io::Result<bool> {
        let memory = self.memory();
        while at < to && !planted::has(Mistake::RepairSkipsLog) {
            for entry in log.read_from(at + 1, to + 1)? {
                if cost::check_memory(&entry, |ops| machine.tree.bytes_of_missing_parents(ops), memory)
                    .is_err()
                {
                    return Ok(false);
                }
                at = entry.log_id.index();
                let before = machine.bytes();
                let mut bytes = 0;
                if let EntryPayload::Normal(commands) = &entry.payload {
                    apply_commands(self.id, machine, entry.log_id, commands, &mut EntryResult::default());
                    drop((
                        machine.tree.take_events(),
                        machine.tree.take_event_gap(),
                        machine.take_inherited(),
                    ));
                    bytes = commands.ops.len();
                }
                self.add_unsaved(bytes, machine);
                self.account.set(machine.bytes());
                let unsaved = self.unsaved_bytes().min(machine.bytes());
                let state = memory.state();
                let is_overrun = machine.bytes() > before && memory.is_overrun();
                let is_checkpoint_too_large = unsaved > memory.unsaved_bytes_max()
                    && state.needed_to_create(unsaved as usize) > state.limit_bytes;
                if (is_overrun || is_checkpoint_too_large) && !planted::has(Mistake::RepairIgnoresMemory) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn reopen_hub(&self) {
        self.end_outdated_watches();
        if !self.is_closed() {
            self.hub.reopen();
        }
    }

    /// Serves again, with a machine that is at the applied entry.
    fn resume(self: &Arc<Self>, state: &mut State, machine: Machine) {
        debug_assert!(
            state.is_dropped,
            "{}: the old machine must be dropped before a new one serves",
            self.id
        );
        state.machine = machine;
        state.is_dropped = false;
        state.damage = None;
        self.account.set(state.machine.bytes());
        self.unloaded_bytes.store(0, Ordering::Release);
        self.is_damaged.store(false, Ordering::Release);
        self.notify_if_earlier_deadline(None, state.machine.next_deadline());
        self.known_shard.update(&state.machine);
        self.adopt_stored_delays(&state.machine);
        if state.machine.tree.has_detached() {
            self.tasks.spawn("free-detached", super::free_detached(Arc::downgrade(self)));
        }
        self.hub.reset(state.applied_index());
    }
}

#[cfg(test)]
impl crate::group::Group {
    /// The records of the machine, and those that a replay of the whole log gives an empty one.
    pub fn records_and_replayed(&self) -> [Vec<(Vec<u8>, Vec<u8>)>; 2] {
        let replica = &self.0.replica;
        let (records, applied) = {
            let state = replica.state.read();
            (state.machine.records().collect(), state.applied_index())
        };
        let mut machine = Machine::default();
        assert!(replica.replay(&mut machine, &self.0.log, 0, applied).unwrap());
        [records, machine.records().collect()]
    }
}
