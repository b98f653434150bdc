//! Replaces the state of a replica by a received snapshot.
//!
//! The old machine is dropped before the new one is loaded, because the node may have no memory for both. The old base
//! stays valid on disk until the new one is durable.

use super::{Checkpointed, Position, Replica, Settling, State, progress_record, read_back, term_of};
use crate::clock;
use crate::engine::WriteOp;
use crate::group::base::{self, Place};
use crate::group::raft::SnapshotMeta;
use crate::group::snapshot::Received;
use crate::keyspace;
use crate::planted::{self, Fault, Spot};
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
    /// When the engine fails or the records are not those that were received. The old base stays valid then, and the
    /// replica must be opened again.
    pub async fn install(&self, meta: &SnapshotMeta, received: Received) -> io::Result<()> {
        let _disk = self.disk.lock().await;
        let (engine, id, place) = (self.engine.clone(), self.id, Place::of_new(&self.engine));
        let (epoch, metrics) = (received.epoch, self.metrics.clone());
        let old = {
            let mut state = self.state.write();
            (state.is_dropped, state.frozen) = (true, None);
            std::mem::take(&mut state.machine)
        };
        let position = Position { log_id: meta.last_log_id, membership: meta.last_membership.clone() };
        let checkpointed = Checkpointed { position, tally: received.tally };
        let mut switch = vec![
            place.delete_before_op(id, epoch),
            place.progress_op(id, &progress_record(epoch, &checkpointed)),
        ];
        if planted::has(Fault::SecondSnapshotDeleted) {
            switch.push(WriteOp::delete_range(place.family(), keyspace::epochs_after(id, epoch)));
        }
        let load = tokio::task::spawn_blocking(move || {
            planted::pause(Spot::Installation);
            if received.place != place {
                base::copy_apart(&engine, id, epoch)?;
            }
            let machine = place.load(&engine, id, epoch, place.spares(&engine, id, epoch, old)?)?;
            read_back::check(&metrics, machine.tally(), received.tally)?;
            Ok::<_, io::Error>((machine, place.write_base(&engine, switch)?))
        });
        let (mut machine, mark) = load.await.map_err(io::Error::other)??;
        machine.tree.limit_events(self.history_bytes_max);
        // openraft purges the log as soon as this returns.
        self.engine.settle(mark).await?;
        if place != received.place || place != self.base().0 {
            self.engine.write(base::leave_log_ops(id, epoch)).await?;
        }
        let index = checkpointed.position.index();
        *self.settling.lock() = Settling { index, ..Settling::default() };
        let mut state = self.state.write();
        *state = State::new(machine, place, epoch, checkpointed);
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
