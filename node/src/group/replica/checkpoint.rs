//! Writes the changes of a replica to its base on disk.

use super::{Checkpointed, Position, Replica, progress_record};
use crate::clock;
use crate::engine::{Mark, WriteOp};
use crate::group::base::{self, Place};
use crate::keyspace;
use crate::machine::Changes;
use crate::planted::{self, Fault, Spot};
use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Number of changed nodes that are taken in one go while the lock is held.
const DRAINED_AT_ONCE: usize = 64;
/// A checkpoint rests for so many times as long as it works, because clients need the processor as well.
const REST: u32 = 2;

/// A consistent set of changes: frozen in the machine, and still to be written.
pub(super) struct Frozen {
    /// Bytes of the commands that led to them.
    bytes: u64,
    position: Position,
}

impl Replica {
    /// Freezes the changes since the last checkpoint. A checkpoint that is being written takes them in. Returns false if
    /// nothing was applied since, or if it has to wait for detached nodes to be freed.
    pub fn begin_checkpoint(&self) -> bool {
        let mut state = self.state.write();
        if state.applied == state.checkpointed.position.log_id || state.machine.tree.has_detached() {
            return false;
        }
        let bytes = self.unsaved_bytes.swap(0, Ordering::Relaxed);
        state.machine.freeze_dirty();
        state.frozen = Some(Frozen { bytes, position: state.position() });
        true
    }

    /// Writes the frozen changes, if there are any.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn write_checkpoint(self: &Arc<Self>) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        // An earlier checkpoint may have taken them in, or a snapshot may have replaced the machine.
        if self.state.read().frozen.is_none() {
            return Ok(());
        }
        self.move_base().await?;
        let replica = self.clone();
        // A thread of its own, because clients would wait for all the work on one of the runtime.
        let written = tokio::task::spawn_blocking(move || replica.write_frozen());
        let (mark, checkpointed) = written.await.map_err(io::Error::other)??;
        self.metrics.checkpoints.inc();
        self.settling.lock().waiting.push_back((mark, checkpointed.position.index()));
        self.state.write().checkpointed = checkpointed;
        Ok(())
    }

    fn write_frozen(&self) -> io::Result<(Mark, Checkpointed)> {
        let (place, epoch) = self.base();
        let drained = OnceCell::new();
        let mut pieces = self.frozen_pieces(place, epoch, &drained);
        if planted::has(Fault::CheckpointInPieces) || planted::has(Fault::SnapshotBetweenPieces) {
            pieces.try_for_each(|piece| place.write_blocking(&self.engine, piece).map(drop))?;
        }
        let progress = std::iter::once_with(|| {
            let checkpointed = drained.get().filter(|_| !planted::has(Fault::ProgressSkipped))?;
            Some(place.progress_op(self.id, &progress_record(epoch, checkpointed)))
        });
        // Each piece goes into the batch as it is collected, so the changes are in memory only once more.
        let ops =
            pieces.flatten().chain(progress.flatten()).filter(|_| !planted::has(Fault::CheckpointSkipped));
        let mark = place.write_base(&self.engine, ops)?;
        Ok((mark, drained.into_inner().ok_or_else(|| io::Error::other("no changes were frozen"))?))
    }

    /// The frozen changes, a few at a time, with rests in between. The last piece sets `drained`.
    fn frozen_pieces(
        &self,
        place: Place,
        epoch: u64,
        drained: &OnceCell<Checkpointed>,
    ) -> impl Iterator<Item = Vec<WriteOp>> {
        let mut last = None::<(Instant, u64)>;
        std::iter::from_fn(move || {
            if drained.get().is_some() {
                return None;
            }
            if let Some((worked, frozen_bytes)) = last.map(|(began, bytes)| (began.elapsed(), bytes)) {
                planted::pause(Spot::Checkpoint);
                // Unless changes arrive faster than they are written.
                if self.unsaved_bytes() < frozen_bytes {
                    std::thread::sleep(worked * REST);
                }
            }
            let (began, mut changes) = (clock::now(), Changes::default());
            let mut state = self.state.write();
            last = Some((began, state.frozen.as_ref()?.bytes));
            if state.machine.drain_frozen(DRAINED_AT_ONCE, &mut changes) {
                let position = state.frozen.take()?.position;
                drained.set(Checkpointed { position, tally: state.machine.tally() }).ok()?;
            }
            drop(state);
            // The changes were collected under the lock; they are encoded without it.
            let (changed, removed) = changes.into_records();
            let key = |record: &[u8]| keyspace::state_key(self.id, epoch, record);
            let puts = changed.map(|(record, value)| WriteOp::put(place.family(), key(&record), value));
            Some(puts.chain(removed.map(|record| WriteOp::delete(place.family(), key(&record)))).collect())
        })
    }

    /// Moves the base to where new ones are. Nothing else may change it meanwhile.
    async fn move_base(&self) -> io::Result<()> {
        let (place, epoch) = self.base();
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
            self.engine.write(base::leave_log_ops(self.id, epoch)).await?;
        }
        self.state.write().place = Place::Apart;
        Ok(())
    }
}
