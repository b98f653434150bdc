//! Writes the changes of a replica to its base on disk.

use super::{Checkpointed, Replica, progress_record};
use crate::clock;
use crate::engine::{Mark, WriteOp};
use crate::group::base::{self, Place};
use crate::group::raft::{LogId, SnapshotMeta, StoredMembership};
use crate::keyspace;
use crate::machine::Changes;
use crate::planted::{self, Fault, Spot};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Number of changed nodes that are taken in one go while the lock is held.
const DRAINED_AT_ONCE: usize = 64;
/// A checkpoint rests for so many times as long as it works, because clients need the processor as well.
const REST: u32 = 2;

/// A consistent set of changes: frozen in the machine, and still to be written.
pub struct PendingCheckpoint {
    /// Bytes of the commands that led to them.
    bytes: u64,
    applied: Option<LogId>,
    membership: StoredMembership,
    epoch: u64,
}

impl Replica {
    /// Freezes the changes since the last checkpoint; None if nothing was applied since, or if it has to wait for detached
    /// nodes to be freed.
    pub fn begin_checkpoint(&self) -> Option<PendingCheckpoint> {
        let mut state = self.state.write();
        if state.applied == state.checkpointed.log_id || state.machine.tree.has_detached() {
            return None;
        }
        let bytes = self.unsaved_bytes.swap(0, Ordering::Relaxed);
        state.machine.freeze_dirty();
        Some(PendingCheckpoint {
            bytes,
            applied: state.applied,
            membership: state.membership.clone(),
            epoch: state.epoch,
        })
    }

    /// Writes a checkpoint.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn write_checkpoint(self: &Arc<Self>, pending: PendingCheckpoint) -> io::Result<SnapshotMeta> {
        let _disk = self.disk.lock().await;
        self.move_base().await?;
        let replica = self.clone();
        // A thread of its own, because clients would wait for all the work on one of the runtime.
        let written =
            tokio::task::spawn_blocking(move || replica.write_frozen(&pending).map(|mark| (mark, pending)));
        // Without a mark, a snapshot was installed in the meantime, and these changes belong to the machine that it
        // replaced.
        if let (Some(mark), pending) = written.await.map_err(io::Error::other)?? {
            self.metrics.checkpoints.inc();
            self.settling.lock().waiting.push_back((mark, pending.applied.map_or(0, |id| id.index())));
            self.state.write().checkpointed =
                Checkpointed { log_id: pending.applied, membership: pending.membership };
        }
        Ok(self.checkpoint_meta())
    }

    fn write_frozen(&self, pending: &PendingCheckpoint) -> io::Result<Option<Mark>> {
        let state = self.state().ok().filter(|state| state.epoch == pending.epoch);
        let Some(place) = state.map(|state| state.place) else { return Ok(None) };
        let mut pieces = self.frozen_pieces(pending, place);
        if planted::has(Fault::CheckpointInPieces) || planted::has(Fault::SnapshotBetweenPieces) {
            pieces.try_for_each(|piece| place.write_blocking(&self.engine, piece).map(drop))?;
        }
        let progress = progress_record(pending.epoch, pending.applied, &pending.membership);
        let progress =
            Some(place.progress_op(self.id, &progress)).filter(|_| !planted::has(Fault::ProgressSkipped));
        // Each piece goes into the batch as it is collected, so the changes are in memory only once more.
        let ops = pieces.flatten().chain(progress).filter(|_| !planted::has(Fault::CheckpointSkipped));
        place.write_blocking(&self.engine, ops).map(Some)
    }

    /// The frozen changes, a few at a time, with rests in between.
    fn frozen_pieces(&self, pending: &PendingCheckpoint, place: Place) -> impl Iterator<Item = Vec<WriteOp>> {
        let (mut began, mut is_drained) = (None::<Instant>, false);
        std::iter::from_fn(move || {
            if is_drained {
                return None;
            }
            if let Some(worked) = began.map(|began| began.elapsed()) {
                planted::pause(Spot::Checkpoint);
                // Unless changes arrive faster than they are written.
                if self.unsaved_bytes() < pending.bytes {
                    std::thread::sleep(worked * REST);
                }
            }
            began = Some(clock::now());
            let mut changes = Changes::default();
            is_drained = self.state.write().machine.drain_frozen(DRAINED_AT_ONCE, &mut changes);
            // The changes were collected under the lock; they are encoded without it.
            let (changed, removed) = changes.into_records();
            let key = |record: &[u8]| keyspace::state_key(self.id, pending.epoch, record);
            let puts = changed.map(|(record, value)| WriteOp::put(place.family(), key(&record), value));
            Some(puts.chain(removed.map(|record| WriteOp::delete(place.family(), key(&record)))).collect())
        })
    }

    /// Moves the base to where new ones are. Nothing else may change it meanwhile.
    async fn move_base(&self) -> io::Result<()> {
        let (place, epoch) = {
            let state = self.state.read();
            (state.place, state.epoch)
        };
        if place == Place::of_new(&self.engine) {
            return Ok(());
        }
        if let Some(progress) = place.progress(&self.engine, self.id)? {
            tracing::debug!(group = %self.id, "moving the state to its own database");
            let (engine, id) = (self.engine.clone(), self.id);
            let copy = tokio::task::spawn_blocking(move || {
                base::copy_apart(&engine, id, epoch)?;
                engine.write_state_blocking([Place::Apart.progress_op(id, &progress)])
            });
            self.engine.settle(copy.await.map_err(io::Error::other)??).await?;
            base::leave_log(&self.engine, self.id).await?;
        }
        self.state.write().place = Place::Apart;
        Ok(())
    }
}
