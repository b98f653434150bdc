//! Replaces the state of a replica by a received snapshot.
//!
//! The old machine is dropped before the new one is loaded, because the node may have no memory for both. The old base
//! stays valid on disk until the new one is durable.

use super::{Checkpointed, Replica, Settling, State, progress_record, term_of};
use crate::clock;
use crate::engine::WriteOp;
use crate::group::base::{self, Place};
use crate::group::raft::SnapshotMeta;
use crate::planted::{self, Spot};
use std::io;
use std::sync::atomic::Ordering;

impl Replica {
    /// Blocks the thread until no snapshot is being installed, and calls `read` before the next one is.
    pub fn between_installations<T>(&self, read: impl FnOnce() -> T) -> T {
        let _disk = self.disk.blocking_lock();
        read()
    }

    /// Installs the records of an epoch. The replica answers no reads meanwhile.
    ///
    /// # Errors
    /// When the engine fails or a record is damaged. The replica must be opened again then.
    pub async fn install(&self, meta: &SnapshotMeta, epoch: u64, received: Place) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        let (engine, id, place) = (self.engine.clone(), self.id, Place::of_new(&self.engine));
        let old = {
            let mut state = self.state.write();
            state.is_dropped = true;
            std::mem::take(&mut state.machine)
        };
        let load = tokio::task::spawn_blocking(move || {
            planted::pause(Spot::Installation);
            if received != place {
                base::copy_apart(&engine, id, epoch)?;
            }
            place.load(&engine, id, epoch, place.spares(&engine, id, epoch, old)?)
        });
        let mut machine = load.await.map_err(io::Error::other)??;
        machine.tree.limit_events(self.history_bytes_max);
        let progress = progress_record(epoch, meta.last_log_id, &meta.last_membership);
        let mut ops: Vec<WriteOp> = place.delete_others(id, epoch).collect();
        ops.push(place.progress_op(id, &progress));
        // openraft purges the log as soon as this returns.
        self.engine.settle(place.write(&self.engine, ops).await?).await?;
        if place != received || place != self.state.read().place {
            base::leave_log(&self.engine, id).await?;
        }
        let index = meta.last_log_id.map_or(0, |id| id.index());
        *self.settling.lock() = Settling { index, ..Settling::default() };
        let mut state = self.state.write();
        *state = State {
            machine,
            is_dropped: false,
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            epoch,
            place,
            checkpointed: Checkpointed { log_id: meta.last_log_id, membership: meta.last_membership.clone() },
        };
        let term = term_of(meta.last_log_id);
        self.clock.observe(term, state.machine.tree.counters().clock_ms, clock::now());
        self.note_deadline(None, state.machine.tree.next_deadline());
        self.applied_index.store(index, Ordering::Release);
        self.applied_term.store(term, Ordering::Release);
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        drop(state);
        self.hub.reset(index);
        Ok(())
    }
}
