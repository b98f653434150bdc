//! Incremental checkpoints: freezes the changes since the last checkpoint, and writes them to the stored state in one
//! atomic batch.

use super::{Checkpointed, Position, Replica, State, progress_record};
use crate::group::consensus::types::Membership;
use crate::group::storage::stored_state::{self, Database};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format;
use dtkv_node_base::planted::{self, Mistake, Spot};
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::{CheckpointReservation, Mark, WriteOp};
use dtkv_node_machine::machine::Changes;
use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Number of changed nodes that are taken in one go while the lock is held.
const DRAINED_AT_ONCE: usize = 64;
/// Throttles a checkpoint: it sleeps this many times as long as it works, because clients need the CPU as well.
const THROTTLE_FACTOR: u32 = 2;
/// The longest single sleep. A piece that seems to have taken longer has included a pause of the process.
const SLEEP_MAX: Duration = Duration::from_millis(5);
/// Number of comparisons whose tallies a replica keeps for those that reach them later.
const COMPARED_MAX: usize = 4;
/// How often an awaited checkpoint checks whether the detached nodes have been freed.
const DETACHED_PAUSE: Duration = Duration::from_millis(10);

/// A checkpoint waits for disk space. The log keeps its changes meanwhile.
#[derive(Debug, thiserror::Error)]
#[error(
    "the disk has no room yet for a checkpoint of renewed values, remembered answers and the history. If that lasts, remove \
     large temporary values, shrink the history or turn it off with dtkv keyspace set, or enlarge the disk. Answers \
     expire within an hour"
)]
struct NoDiskSpace;

/// A consistent set of changes: frozen in the machine, and still to be written.
pub(super) struct Frozen {
    /// Bytes of the commands that led to them, or of what they rewrite if that is more.
    bytes: u64,
    /// The disk reservations, one for each freeze that was merged into this set.
    reservations: Vec<CheckpointReservation>,
    position: Position,
    /// Whether the replicas compare their tallies at this position.
    is_compared: bool,
}

/// The tally of the state at the index of a comparison.
#[derive(Clone)]
pub struct Compared {
    pub index: u64,
    /// The members at this index.
    pub members: Membership,
    /// The epoch of the state.
    pub epoch: u64,
    pub tally: Tally,
}

impl Replica {
    /// Freezes the changes since the last checkpoint, if there are any. They are merged into a checkpoint that is being
    /// written.
    pub fn begin_checkpoint(&self) {
        let mut state = self.state.write();
        // The checkpoint of a comparison must stay at its index.
        if !state.frozen.as_ref().is_some_and(|frozen| frozen.is_compared) {
            self.freeze(&mut state, false);
        }
    }

    /// Freezes the changes for a checkpoint. Does nothing while detached nodes wait to be freed, which would take too
    /// long here, or while the disk lacks space, because a failed flush ends the node.
    pub(super) fn freeze(&self, state: &mut State, is_compared: bool) {
        let lacked_disk_space = std::mem::take(&mut state.lacks_disk_space);
        let is_usable = !state.is_dropped && state.damage.is_none() && !state.machine.tree.has_detached();
        if !is_usable || state.applied == state.checkpointed.position.log_id {
            return;
        }
        let rewritten_bytes = state.machine.rewritten_bytes();
        let Some(reservation) = self.engine.acquire_for_checkpoint(rewritten_bytes) else {
            if !lacked_disk_space {
                tracing::warn!(group = %self.id, rewritten_bytes, "{NoDiskSpace}");
            }
            state.lacks_disk_space = true;
            return;
        };
        let mut reservations = state.frozen.take().map_or_else(Vec::new, |frozen| frozen.reservations);
        reservations.push(reservation);
        let bytes = self.unsaved_bytes.swap(0, Ordering::Relaxed).max(rewritten_bytes);
        state.machine.freeze_dirty();
        state.frozen = Some(Frozen { bytes, reservations, position: state.position(), is_compared });
    }

    /// Whether the last checkpoint could not begin for lack of disk space.
    pub fn lacks_disk_space(&self) -> bool {
        self.state.read().lacks_disk_space
    }

    /// How much of the state renewals and removes can make a checkpoint write again.
    pub fn rewritable_bytes(&self) -> u64 {
        self.state.read().machine.tree.rewritable_bytes()
    }

    /// About how much checkpoints have yet to write, including the one that has begun.
    pub fn unwritten_bytes(&self) -> u64 {
        let frozen_bytes = self.state.read().frozen.as_ref().map_or(0, |frozen| frozen.bytes);
        frozen_bytes + self.unsaved_bytes()
    }

    /// The tallies of the last comparisons, oldest first, and the index up to which no other one will follow.
    pub fn compared(&self) -> (Vec<Compared>, u64) {
        let state = self.state.read();
        let pending = state.frozen.as_ref().filter(|frozen| frozen.is_compared);
        (state.compared.clone(), pending.map_or(state.applied_index(), |frozen| frozen.position.index() - 1))
    }

    /// Brings the stored state up to the entry that is applied now, unless the replica is damaged or stops.
    ///
    /// # Errors
    /// When the engine fails, or the disk lacks space for the checkpoint.
    pub async fn checkpoint_now(self: &Arc<Self>) -> io::Result<()> {
        let replica = self.clone();
        let index = self.applied_index();
        // A task of its own, which keeps `disk` locked even if the caller goes away.
        let task = self.tasks.run("checkpoint", async move {
            loop {
                // Lock before freezing: merging changes into a running checkpoint again and again could keep it from
                // ever ending.
                let disk = replica.disk.lock().await;
                if replica.state().is_err() || replica.is_closed() || replica.viewed().index >= index {
                    return Ok(());
                }
                replica.begin_checkpoint();
                if !replica.write_locked().await? {
                    if replica.lacks_disk_space() {
                        return Err(io::Error::other(NoDiskSpace));
                    }
                    drop(disk);
                    tokio::time::sleep(DETACHED_PAUSE).await;
                }
            }
        });
        task.await?
    }

    /// Like [`Replica::checkpoint_now`], but returns false if the disk lacks space for the checkpoint.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn checkpoint_if_space(self: &Arc<Self>) -> io::Result<bool> {
        match self.checkpoint_now().await {
            Err(error) if error.get_ref().is_some_and(|cause| cause.is::<NoDiskSpace>()) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Writes the frozen changes, if there are any.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn write_checkpoint(self: Arc<Self>) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        self.write_locked().await.map(drop)
    }

    /// Returns whether there was something to write.
    async fn write_locked(self: &Arc<Self>) -> io::Result<bool> {
        // A checkpoint that has panicked has taken changes out of the machine, and has not written them.
        self.tasks.check_no_panic()?;
        // An earlier checkpoint may have written the changes, or a snapshot may have replaced the machine.
        let frozen_bytes = self.state.read().frozen.as_ref().map(|frozen| frozen.bytes);
        let Some(frozen_bytes) = frozen_bytes else { return Ok(false) };
        if self.is_closed() {
            return Ok(false);
        }
        let _reservation = self.memory().acquire_for_checkpoint(frozen_bytes).await;
        self.move_stored_state().await?;
        let replica = self.clone();
        // On a blocking thread, because this work would delay clients on a thread of the runtime.
        let written = self.tasks.run_blocking("checkpoint", move || replica.write_frozen());
        let (mark, checkpointed) = written.await??;
        self.metrics.checkpoints.inc();
        debug_assert!(
            self.repairable_indexes().contains(&checkpointed.position.index()),
            "checkpoint {} must lie between the previous one and the applied entry: {:?}",
            checkpointed.position.index(),
            self.repairable_indexes()
        );
        self.durability.lock().waiting.push_back((mark, checkpointed.position.index()));
        self.state.write().checkpointed = checkpointed;
        self.compact_if_needed();
        Ok(true)
    }

    fn write_frozen(&self) -> io::Result<(Mark, Checkpointed)> {
        let (database, epoch) = self.location();
        let drained = OnceCell::new();
        let mut pieces = self.frozen_pieces(database, epoch, &drained);
        if planted::has(Mistake::CheckpointInPieces) || planted::has(Mistake::SnapshotBetweenPieces) {
            pieces.try_for_each(|piece| database.write_blocking(&self.engine, piece).map(drop))?;
        }
        let progress = std::iter::once_with(|| {
            let (checkpointed, _) = drained.get()?;
            if planted::has(Mistake::ProgressSkipped) {
                return None;
            }
            Some(database.progress_op(self.id, &progress_record(epoch, checkpointed)))
        });
        // Each piece goes into the batch as it is collected, so the changes are in memory only once more.
        let ops =
            pieces.flatten().chain(progress.flatten()).filter(|_| !planted::has(Mistake::CheckpointSkipped));
        let last_entry = || Some(disk_format::log_key(self.id, drained.get()?.0.position.index()).to_vec());
        let mark = database.write_with_progress(&self.engine, ops, last_entry)?;
        let (checkpointed, reservations) =
            drained.into_inner().ok_or_else(|| io::Error::other("no changes were frozen"))?;
        reservations.into_iter().for_each(CheckpointReservation::release);
        Ok((mark, checkpointed))
    }

    /// The frozen changes, a few at a time, with pauses in between. The last piece sets `drained`.
    fn frozen_pieces(
        &self,
        database: Database,
        epoch: u64,
        drained: &OnceCell<(Checkpointed, Vec<CheckpointReservation>)>,
    ) -> impl Iterator<Item = Vec<WriteOp>> {
        let mut last = None::<(Instant, u64)>;
        std::iter::from_fn(move || {
            if drained.get().is_some() {
                return None;
            }
            if let Some((worked, frozen_bytes)) = last.map(|(began, bytes)| (began.elapsed(), bytes)) {
                planted::pause(Spot::Checkpoint);
                // Throttle, unless changes arrive faster than they are written, or entries wait for this checkpoint.
                if self.unsaved_bytes() < frozen_bytes && frozen_bytes < self.memory().unsaved_bytes_max() {
                    dtkv_host::thread::sleep(SLEEP_MAX.min(worked * THROTTLE_FACTOR));
                }
            }
            let began = clock::now();
            let mut changes = Changes::default();
            let mut state = self.state.write();
            last = Some((began, state.frozen.as_ref()?.bytes));
            if state.machine.drain_frozen(DRAINED_AT_ONCE, &mut changes) {
                let Frozen { position, is_compared, reservations, .. } = state.frozen.take()?;
                let tally = state.machine.tally();
                if is_compared {
                    let index = position.index();
                    let members = position.membership.membership().clone();
                    state.compared.push(Compared { index, members, epoch, tally });
                    let forgotten = state.compared.len().saturating_sub(COMPARED_MAX);
                    state.compared.drain(..forgotten);
                }
                drained.set((Checkpointed { position, tally }, reservations)).ok()?;
            }
            drop(state);
            // The changes were collected under the lock; they are encoded without it.
            let (changed, removed) = changes.into_records();
            let key = |record: &[u8]| disk_format::state_key(self.id, epoch, record);
            let puts = changed.map(|(record, value)| WriteOp::put(database.family(), key(&record), value));
            Some(puts.chain(removed.map(|record| WriteOp::delete(database.family(), key(&record)))).collect())
        })
    }

    /// Migrates the stored state to the state database, if the disk has space for a copy. Nothing else may change the
    /// stored state meanwhile.
    async fn move_stored_state(&self) -> io::Result<()> {
        let (database, epoch) = self.location();
        if database == Database::State || Database::of_new(&self.engine) == Database::Log {
            return Ok(());
        }
        if let Some(progress) = database.progress(&self.engine, self.id)? {
            // A cheap estimate, so that a full disk does not cause the scan below at every checkpoint.
            if self.loaded_bytes() >= self.engine.disk_growth_headroom() / 2 {
                return Ok(());
            }
            let engine = self.engine.clone();
            let id = self.id;
            let copy = self.tasks.run_blocking("state-move", move || {
                // The stored state still has the keys that were removed since the last checkpoint.
                let stored = database.records(&engine, id, epoch);
                let sizes =
                    stored.map(|item| item.map(|(key, record)| stored_state::loaded_bytes(&key, &record)));
                let copied = engine.with_space_for_copy(sizes.sum::<io::Result<u64>>()?, || {
                    tracing::debug!(group = %id, "moving the state to its own database");
                    stored_state::store(
                        &engine,
                        (id, Database::State, epoch),
                        database.records(&engine, id, epoch),
                    )?;
                    engine.write_state_blocking([Database::State.progress_op(id, &progress)])
                });
                copied.transpose()
            });
            let Some(mark) = copy.await?? else { return Ok(()) };
            self.engine.flush_state(mark).await?;
            self.engine.write(stored_state::leave_log_ops(self.id, epoch)).await?;
        }
        self.state.write().database = Database::State;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::consensus::types::log_id_from_pb;
    use crate::group::metrics::ReplicaMetrics;
    use crate::group::storage::snapshot::SnapshotHandle;
    use dtkv_node_base::ids::GroupId;
    use dtkv_node_base::peer_v1;
    use dtkv_node_engine::{DiskSize, Engine, EngineMetrics, EngineOptions};
    use futures::FutureExt;

    #[tokio::test]
    async fn only_the_sender_of_a_snapshot_waits_for_a_checkpoint() {
        let directory = tempfile::tempdir().unwrap();
        let registry = prometheus::Registry::new();
        let options = EngineOptions::new(directory.path());
        let engine = Engine::open(options, EngineMetrics::register(&registry)).unwrap();
        let id = GroupId(1);
        let metrics = ReplicaMetrics::register(&registry).unwrap();
        let replica =
            Replica::open(engine, id, 0, &Default::default(), Arc::default(), Arc::default(), metrics);
        let replica = Arc::new(replica.unwrap());
        let log_id = |index| Some(log_id_from_pb(&peer_v1::LogId { term: 1, index }));
        replica.mark_loaded();
        replica.state.write().checkpointed.position.log_id = log_id(5);

        let checkpoint = replica.disk.lock().await;
        let at_once = replica.snapshot_for_follower().now_or_never().expect("entries must not wait");
        let Some((announced, SnapshotHandle::Deferred(later))) = at_once.unwrap() else {
            panic!("the records may be changing")
        };
        replica.state.write().checkpointed.position.log_id = log_id(9);
        drop(checkpoint);
        let (sent, handle) = later.await.unwrap().unwrap();
        assert_eq!([announced.last_log_id, sent.last_log_id], [log_id(5), log_id(9)]);
        assert!(matches!(handle, SnapshotHandle::Outgoing(..)));
    }

    #[tokio::test]
    async fn no_checkpoint_follows_a_panic_during_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let registry = prometheus::Registry::new();
        let engine =
            Engine::open(EngineOptions::new(directory.path()), EngineMetrics::register(&registry)).unwrap();
        let metrics = ReplicaMetrics::register(&registry).unwrap();
        let replica = Replica::open(
            engine,
            GroupId(1),
            0,
            &Default::default(),
            Arc::default(),
            Arc::default(),
            metrics,
        );
        let replica = Arc::new(replica.unwrap());
        replica.tasks.spawn("test", async { panic!("a test wants it") }).await.unwrap();
        let error = replica.write_checkpoint().await.unwrap_err();
        assert!(error.to_string().contains("panicked"), "{error}");
    }

    #[tokio::test]
    async fn a_stored_state_moves_only_if_the_disk_has_room() {
        for (free, database) in
            [(20 << 20, Database::Log), (52 << 20, Database::Log), (1 << 30, Database::State)]
        {
            let directory = tempfile::tempdir().unwrap();
            let registry = prometheus::Registry::new();
            let disk_probe = Arc::new(move |_: &_| Ok(DiskSize { free, total: 1 << 30 }));
            let options = EngineOptions { disk_probe, ..EngineOptions::new(directory.path()) };
            let engine = Engine::open(options, EngineMetrics::register(&registry)).unwrap();
            let id = GroupId(1);
            let metrics = ReplicaMetrics::register(&registry).unwrap();
            let replica = Replica::open(
                engine.clone(),
                id,
                0,
                &Default::default(),
                Arc::default(),
                Arc::default(),
                metrics,
            );
            engine.write(vec![Database::Log.progress_op(id, &Default::default())]).await.unwrap();
            // The state is larger on disk than in memory, as after a removal.
            let key = disk_format::state_key(id, 1, b"removed");
            engine.write(vec![WriteOp::put(Database::Log.family(), key, vec![1; 1 << 20])]).await.unwrap();
            (0..2).for_each(|_| engine.refresh_disk_space());
            engine.upgrade_format(disk_format::FORMAT_STATE_DATABASE).unwrap();
            replica.as_ref().unwrap().move_stored_state().await.unwrap();
            assert_eq!(replica.unwrap().location().0, database);
        }
    }
}
