//! The stored state of a replica, from which a restart continues: the records of one epoch, and a progress record with
//! their log id and tally.
//!
//! The first data format kept it in the log's database. A node still writes it there until all nodes of the cluster
//! support the state database; then the next checkpoint that finds space for a copy moves it. The same happens while
//! that
//! database has a damaged table.

use bytes::Bytes;
use dtkv_node_base::disk_format::{self, FORMAT_STATE_DATABASE, Family, GroupKind, MetaKey};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::memory::DataAccount;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1::Applied;
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::{Engine, Mark, WriteOp};
use dtkv_node_machine::machine::Machine;
use dtkv_node_machine::tree::Spares;
use std::io;

/// Bytes that are copied at once.
const COPIED_AT_ONCE: usize = 1 << 20;

/// About how much more memory a loaded record takes than its key and its bytes.
const RECORD_OVERHEAD_BYTES: usize = 160;
/// The memory is checked after this many bytes of a state have been loaded. A smaller state is always loaded.
const LOADED_AT_ONCE: u64 = 64 << 10;

/// About how much memory a record takes once it is loaded.
pub fn loaded_bytes(key: &[u8], record: &[u8]) -> u64 {
    (key.len() + record.len() + RECORD_OVERHEAD_BYTES) as u64
}

/// The result of loading a stored state.
pub enum Loaded {
    /// The state fits into memory.
    Machine(Box<Machine>),
    /// The state does not fit, and would take about this many bytes.
    TooLarge(u64),
}

/// The disk works, but the records on it are not those that were written.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct WrongRecords(pub String);

impl From<WrongRecords> for io::Error {
    fn from(wrong: WrongRecords) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, wrong)
    }
}

/// The database that holds a stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database {
    /// The log's database. Every write is durable at once, and delays the appends of all groups.
    Log,
    /// The state database.
    State,
}

/// The stored state that a replica finds when it starts.
pub struct StoredState {
    /// The database that holds it, or will.
    pub database: Database,
    /// The epoch of its records.
    pub epoch: u64,
    /// None before the first checkpoint.
    pub progress: Option<Applied>,
}

impl Database {
    /// The database for new records. A damaged block hides all keys between its first and its last one from scans, also
    /// those that are written later, so they avoid a damaged state database.
    pub fn of_new(engine: &Engine) -> Database {
        let is_usable = engine.format() >= FORMAT_STATE_DATABASE && engine.damage(Family::State).is_none();
        if is_usable { Database::State } else { Database::Log }
    }

    /// The family of its records.
    pub fn family(self) -> Family {
        match self {
            Database::Log => Family::State1,
            Database::State => Family::State,
        }
    }

    fn progress_key(self, id: GroupId) -> (Family, Vec<u8>) {
        match self {
            Database::Log => (Family::Meta, MetaKey::Group(id, GroupKind::Applied).encode()),
            Database::State => (Family::State, disk_format::progress_key(id).to_vec()),
        }
    }

    /// Sets the progress, and so the valid epoch.
    pub fn progress_op(self, id: GroupId, progress: &Applied) -> WriteOp {
        let (family, key) = self.progress_key(id);
        WriteOp::put(family, key, disk_format::encode_record(progress))
    }

    /// The progress of a replica; None if there is no stored state here.
    ///
    /// # Errors
    /// When the engine fails or the record is damaged.
    pub fn progress(self, engine: &Engine, id: GroupId) -> io::Result<Option<Applied>> {
        let (family, key) = self.progress_key(id);
        engine.get(family, &key)?.map(|bytes| disk_format::decode_record(&bytes)).transpose()
    }

    /// Writes a part of a stored state, all of it or nothing. The result says when it will be durable.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn write(self, engine: &Engine, ops: Vec<WriteOp>) -> io::Result<Mark> {
        match self {
            Database::Log => {
                engine.wait_for_queue_capacity().await;
                engine.write(ops).await.map(|()| Mark::default())
            }
            Database::State => engine.write_state(ops).await,
        }
    }

    /// Like [`Database::write`], for threads that may block.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn write_blocking(self, engine: &Engine, ops: impl IntoIterator<Item = WriteOp>) -> io::Result<Mark> {
        match self {
            Database::Log => dtkv_host::thread::block_on(self.write(engine, ops.into_iter().collect())),
            Database::State => engine.write_state_blocking(ops),
        }
    }

    /// Like [`Database::write_blocking`], for a write with a progress record. Such a write must not reach the disk
    /// before the log does: after a crash, the log could still have entries that the stored state contradicts. For
    /// `last_entry`, see [`Engine::write_state_after_log`].
    ///
    /// # Errors
    /// When the engine fails.
    pub fn write_with_progress(
        self,
        engine: &Engine,
        ops: impl IntoIterator<Item = WriteOp>,
        last_entry: impl FnOnce() -> Option<Vec<u8>>,
    ) -> io::Result<Mark> {
        match self {
            Database::State if !planted::has(Mistake::StateAheadOfLog) => {
                engine.write_state_after_log(ops, last_entry)
            }
            _ => self.write_blocking(engine, ops),
        }
    }

    /// The records of an epoch as they are at this call, in key order, with the part of each key after the epoch.
    pub fn records(
        self,
        engine: &Engine,
        id: GroupId,
        epoch: u64,
    ) -> impl Iterator<Item = io::Result<(Bytes, Bytes)>> {
        let (from, to) = disk_format::state_range(id, epoch);
        let records = engine.scan(self.family(), &from, &to);
        records.map(move |item| {
            item.map(|(key, record)| (Bytes::from(key).split_off(from.len()), record.into()))
        })
    }

    /// Drops a machine, but keeps the allocations that the records of an epoch can reuse.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn spares(self, engine: &Engine, id: GroupId, epoch: u64, old: Machine) -> io::Result<Spares> {
        let (from, to) = disk_format::state_range(id, epoch);
        let mut spares = Spares::default();
        // A new replica has only its root.
        if old.tree.node_count() > 1 {
            for item in engine.scan(self.family(), &from, &to) {
                let (key, record) = item?;
                spares.keep(&old.tree, &key[from.len()..], &record);
            }
        }
        Ok(spares)
    }

    /// The machine that the records of an epoch describe, if it fits into memory. Sets the account to its size.
    ///
    /// # Errors
    /// When the engine fails or a record is damaged.
    pub fn load(
        self,
        engine: &Engine,
        (id, epoch): (GroupId, u64),
        spares: Spares,
        account: &DataAccount,
    ) -> io::Result<Loaded> {
        let (from, to) = disk_format::state_range(id, epoch);
        let mut machine = Box::<Machine>::default();
        machine.tree.set_spares(spares);
        let mut records = engine.scan(self.family(), &from, &to);
        while let Some((key, record)) = records.next().transpose()? {
            machine
                .load(&key[from.len()..], &record)
                .map_err(|error| WrongRecords(format!("damaged record in the checkpoint: {error}")))?;
            let bytes = machine.bytes();
            if bytes < account.bytes() + LOADED_AT_ONCE {
                continue;
            }
            account.set(bytes);
            if !account.node().has_reserve() && !planted::has(Mistake::ReplicaNeverUnloaded) {
                drop(machine);
                account.set(0);
                account.node().refresh();
                let rest =
                    records.map(|item| item.map(|(key, record)| loaded_bytes(&key[from.len()..], &record)));
                return Ok(Loaded::TooLarge(bytes + rest.sum::<io::Result<u64>>()?));
            }
        }
        // Free the list of spares, which keeps its capacity even when it is empty.
        machine.tree.set_spares(Spares::default());
        account.set(machine.bytes());
        Ok(Loaded::Machine(machine))
    }

    /// Deletes the records of an epoch.
    pub fn delete_op(self, id: GroupId, epoch: u64) -> WriteOp {
        WriteOp::delete_range(self.family(), disk_format::state_range(id, epoch))
    }

    /// Deletes the records of earlier epochs. A later one may belong to a snapshot that is being received.
    pub fn delete_before_op(self, id: GroupId, epoch: u64) -> WriteOp {
        WriteOp::delete_range(self.family(), disk_format::epochs_before(id, epoch))
    }
}

impl StoredState {
    /// Finds the stored state of a replica that uses no epochs before `first_epoch`: what is left of those belongs to
    /// an earlier replica.
    ///
    /// # Errors
    /// When the engine fails or a record is damaged.
    pub fn find(engine: &Engine, id: GroupId, first_epoch: u64) -> io::Result<StoredState> {
        for database in [Database::State, Database::Log] {
            let progress = database.progress(engine, id)?.filter(|progress| progress.epoch >= first_epoch);
            if let Some(progress) = progress {
                return Ok(StoredState { database, epoch: progress.epoch, progress: Some(progress) });
            }
        }
        Ok(StoredState { database: Database::of_new(engine), epoch: first_epoch.max(1), progress: None })
    }

    /// Deletes the leftovers of replaced, interrupted or moved states. Usually there is nothing, and then nothing is
    /// deleted: after each deletion of a range, RocksDB sorts all of them again, which takes minutes when thousands of
    /// replicas start.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn delete_leftovers(&self, engine: &Engine, id: GroupId) -> io::Result<()> {
        if self.database == Database::State && Database::Log.progress(engine, id)?.is_some() {
            engine.write_blocking(leave_log_ops(id, self.epoch))?;
        }
        // A snapshot goes to the database for new records, which may be the other one.
        let elsewhere = if self.database == Database::State { Database::Log } else { Database::State };
        let leftovers = [
            (self.database, disk_format::epochs_before(id, self.epoch)),
            (self.database, disk_format::epochs_after(id, self.epoch)),
            (elsewhere, disk_format::epochs_after(id, 0)),
        ];
        let is_kept = |database| database == elsewhere && planted::has(Mistake::EpochUsedTwice);
        for (database, range) in leftovers.into_iter().filter(|(database, _)| !is_kept(*database)) {
            if engine.scan(database.family(), &range.0, &range.1).next().transpose()?.is_some() {
                database.write_blocking(engine, [WriteOp::delete_range(database.family(), range)])?;
            }
        }
        Ok(())
    }

    /// The tally that the records must have; None if an earlier release wrote the stored state.
    pub fn expected_tally(&self) -> Option<Tally> {
        self.progress.as_ref().map_or(Some(Tally::default()), |progress| progress.tally.map(Tally::from))
    }
}

/// Deletes the stored state from the log's database, once this epoch is durable in the state database.
pub fn leave_log_ops(id: GroupId, epoch: u64) -> Vec<WriteOp> {
    let (family, progress) = Database::Log.progress_key(id);
    let first_kept = if planted::has(Mistake::MoveDeletesSnapshot) { u64::MAX } else { epoch + 1 };
    vec![Database::Log.delete_before_op(id, first_kept), WriteOp::delete(family, progress)]
}

/// Writes records under an epoch, in place of what an interrupted attempt has left there. Returns their tally.
///
/// # Errors
/// When the engine fails, or a record cannot be read.
pub fn store<K: AsRef<[u8]>, R: AsRef<[u8]> + Into<Bytes>>(
    engine: &Engine,
    (id, database, epoch): (GroupId, Database, u64),
    records: impl Iterator<Item = io::Result<(K, R)>>,
) -> io::Result<Tally> {
    let mut ops = vec![database.delete_op(id, epoch)];
    let mut bytes = 0;
    let mut tally = Tally::default();
    for item in records {
        let (key, record) = item?;
        tally.add(key.as_ref(), record.as_ref());
        bytes += key.as_ref().len() + record.as_ref().len();
        ops.push(WriteOp::put(database.family(), disk_format::state_key(id, epoch, key.as_ref()), record));
        if bytes >= COPIED_AT_ONCE {
            database.write_blocking(engine, std::mem::take(&mut ops))?;
            bytes = 0;
        }
    }
    database.write_blocking(engine, ops).map(|_| tally)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_engine::{EngineMetrics, EngineOptions};
    use futures::FutureExt;

    #[tokio::test]
    async fn a_state_in_the_database_of_the_log_waits_for_room_in_the_queue() {
        let directory = tempfile::tempdir().unwrap();
        let options = EngineOptions { queue_bytes_max: 1_000, ..EngineOptions::new(directory.path()) };
        let engine = Engine::open(options, EngineMetrics::register(&prometheus::Registry::new())).unwrap();
        let write = || {
            let key = disk_format::state_key(GroupId(1), 1, b"key");
            Box::pin(Database::Log.write(&engine, vec![WriteOp::put(Family::State1, key, vec![1; 2_000])]))
        };
        engine.hold_syncs(true);
        let mut writes = [write(), write()];
        let queued = writes.each_mut().map(|write| (write.now_or_never().is_none(), engine.queue_bytes()));
        engine.hold_syncs(false);
        assert_eq!(queued, [(true, queued[0].1); 2]);
        futures::future::try_join_all(writes).await.unwrap();
    }
}
