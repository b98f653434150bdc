//! Starts a new generation of a group from a *seed* (its initial records), with this node as its only voter. Restores
//! and revivals both end here.
//!
//! The records and the descriptor are in two databases. So the records become durable first, under an epoch that nothing
//! refers to, and one write of the descriptor makes them valid. Before that write, a crash changes nothing.

use super::origin;
use crate::group::integrity::rollback_guard;
use crate::group::lifecycle;
use crate::group::storage::replica::read_back;
use crate::group::storage::stored_state::{Database, Loaded, StoredState};
use crate::store::admin::{EPOCH_BITS, io_failure};
use crate::store::{SPACE_RETRY_AFTER_MS, Store, first_index, records};
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::v1::{GroupOrigin, Shard};
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::memory::DataAccount;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_base::tally::Tally;
use dtkv_node_machine::tree::Spares;
use std::io;

/// Records that are durable and have been read back.
#[derive(Clone, Copy)]
pub(super) struct Seed {
    group: GroupId,
    epoch: u64,
    tally: Tally,
    /// The index at which the group continues.
    pub index: u64,
}

impl Store {
    /// Returns an epoch that no replica has used or will use. The caller holds `changing`.
    pub(super) async fn begin_seed(&self, id: GroupId) -> Result<u64, Failure> {
        tracing::info!(group = %id, "writing the records of a new generation");
        let epoch = self.0.engine.sequence() << EPOCH_BITS;
        // With a tombstone, `sweep` finds leftovers, and the next replica begins at a later epoch.
        let ops = vec![records::replica_tombstone_op(&self.tombstone_of(id)?)];
        self.0.engine.write(ops).await.map_err(io_failure)?;
        Ok(epoch)
    }

    /// Makes the records of an epoch durable, and checks that they can be loaded. They are the state at `last_index`.
    /// Also returns which shard they are.
    pub(super) async fn check_seed(
        &self,
        (group, epoch): (GroupId, u64),
        tally: Tally,
        last_index: u64,
    ) -> Result<(Seed, Option<Shard>), Failure> {
        let engine = self.0.engine.clone();
        let account = DataAccount::new(self.memory().clone());
        if !planted::has(Mistake::SeedNotSettled) {
            let mark = engine.write_state(Vec::new()).await.map_err(io_failure)?;
            engine.flush_state(mark).await.map_err(io_failure)?;
        }
        let store = self.clone();
        let load = dtkv_host::thread::spawn_blocking(move || {
            let wrong = |error: io::Error| {
                Failure::invalid(format!("the records of {group} cannot be loaded: {error}"))
            };
            match Database::State.load(&engine, (group, epoch), Spares::default(), &account).map_err(wrong)? {
                Loaded::TooLarge(bytes) => Err(store.lacks_memory(group, bytes)),
                Loaded::Machine(machine) => {
                    read_back::check(&store.0.metrics, machine.tally(), tally)
                        .map_err(|error| wrong(error.into()))?;
                    Ok((machine.tree.counters().last_token, machine.tree.shard().cloned()))
                }
            }
        });
        let (last_token, shard) = load.await.map_err(|_| Failure::stopping(group))??;
        let last = last_index.max(last_token);
        let index = if planted::has(Mistake::IndexesUsedAgain) { last + 1 } else { self.index_after(last) };
        Ok((Seed { group, epoch, tally, index }, shard))
    }

    pub(super) fn check_disk_for(&self, id: GroupId, bytes: u64) -> Result<(), Failure> {
        let me = self.node_id();
        let disk = self.0.engine.disk_space();
        let headroom = disk.free_bytes.saturating_sub(disk.reserve_bytes);
        if disk.free_bytes > 0 && bytes > headroom {
            let message =
                format!("{id} needs {bytes} bytes, but the disk of {me} has room for {headroom}; enlarge it");
            return Err(Failure::overloaded(Limit::GroupDisk, message, SPACE_RETRY_AFTER_MS));
        }
        Ok(())
    }

    pub(super) fn lacks_memory(&self, id: GroupId, bytes: u64) -> Failure {
        let message = format!(
            "{id} needs about {bytes} bytes of memory, but {} has room for {}; raise the limit of its container or \
             node.memory_bytes",
            self.node_id(),
            self.memory().load_capacity()
        );
        Failure::overloaded(Limit::GroupMemory, message, SPACE_RETRY_AFTER_MS)
    }

    /// Deletes the records of an attempt that has failed.
    pub(super) async fn abandon_seed(&self, id: GroupId, epoch: u64) {
        // If the engine has failed, the next start deletes them.
        let _ = self.0.engine.write_state(vec![Database::State.delete_op(id, epoch)]).await;
        self.0.engine.reclaim(id);
    }

    /// Starts the new generation, in place of a replica that has stopped if there is one. The caller holds `changing`.
    pub(super) async fn commit_seed(
        &self,
        seed: Seed,
        origin: &GroupOrigin,
        is_of_keyspaces: bool,
    ) -> Result<(), Failure> {
        let id = seed.group;
        let replaced = Some(origin.replaced_generation).filter(|old| *old != 0);
        tracing::info!(group = %id, index = seed.index, "switching to a new generation");
        let kept = match replaced {
            Some(generation) if planted::has(Mistake::GenerationKept) => Some(generation),
            _ => None,
        };
        let members = vec![self.node_id().0];
        let progress = first_index::seed_record(seed.epoch, seed.index, &members, seed.tally);
        let descriptor = pb::Descriptor {
            group_id: id.0,
            members,
            layout_hash: [if is_of_keyspaces { LAYOUT_PREFIX } else { "" }, &origin::layout_hash(origin)]
                .concat(),
            generation: kept.unwrap_or_else(|| rand::random_range(1..=u64::MAX)),
            first_epoch: seed.epoch,
            seed: Some(progress),
        };
        let mut tombstone = self.tombstone_of(id)?;
        tombstone.destroyed_generations.extend(replaced);
        let mut ops = if replaced.is_some() { lifecycle::delete_ops(id) } else { Vec::new() };
        ops.extend([
            records::replica_tombstone_op(&tombstone),
            records::descriptor_op(&descriptor),
            rollback_guard::counted_op(id, self.0.transport.disks().era(), None),
        ]);
        self.0.engine.write(ops).await.map_err(|error| io_failure(error).unknown())?;
        let group = self.replace_group(&descriptor).await.map_err(|error| io_failure(error).unknown())?;
        group.elect().await;
        Ok(())
    }

    /// Makes the seed in a descriptor the stored state of its replica, unless that has happened.
    pub(in crate::store) async fn plant_seed(&self, descriptor: &pb::Descriptor) -> io::Result<()> {
        let engine = &self.0.engine;
        let id = GroupId(descriptor.group_id);
        if let Some(seed) = &descriptor.seed
            && StoredState::find(engine, id, descriptor.first_epoch)?.progress.is_none()
        {
            let mark = engine.write_state(vec![Database::State.progress_op(id, seed)]).await?;
            // An empty seed need not be flushed: many new groups are created at once, and the next start would write it
            // again.
            if first_index::of(descriptor) == 0 {
                engine.flush_state(mark).await?;
            }
        }
        Ok(())
    }
}
