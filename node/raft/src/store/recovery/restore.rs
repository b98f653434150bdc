//! Creates a group from the records of a backup.

use crate::group::storage::stored_state::Database;
use crate::store::admin::io_failure;
use crate::store::keyspaces::shards;
use crate::store::{Store, records};
use bytes::Bytes;
use dtkv_contract::first_index::INDEX_MAX;
use dtkv_contract::keyspace::GIVEN_UP;
use dtkv_contract::records::{Hasher, unpack};
use dtkv_contract::v1;
use dtkv_node_base::disk_format::{self, FORMAT_STATE_DATABASE, FORMAT_VERSION, Family};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::WriteOp;
use dtkv_node_machine::machine::{Inheritance, is_foreign_record};
use futures::TryStreamExt;
use futures::stream::BoxStream;

/// Longest name of a backup.
const NAME_BYTES_MAX: usize = 1_024;

type Arriving = BoxStream<'static, Result<Bytes, Failure>>;

/// Reserves a group id during a restore, so that no other replica of the group is created.
struct Reserved<'a>(&'a Store, GroupId);

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.0.0.restoring.lock().remove(&self.1);
    }
}

impl Store {
    /// Restores a group with this node as its only voter. Must not be cancelled.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for damaged records, PRECONDITION when the group exists or the records are too new, OVERLOADED
    /// when they do not fit.
    pub async fn restore_group(
        &self,
        header: v1::RestoreHeader,
        chunks: Arriving,
    ) -> Result<v1::RestoreGroupResponse, Failure> {
        self.check_cluster(&header.cluster_id)?;
        let v1::RestoreHeader {
            group_id: id @ 1..,
            origin: Some(origin),
            state: Some(state),
            sum: Some(sum),
            ..
        } = header
        else {
            return Err(Failure::invalid("the header needs a group id above 0, origin, state and sum"));
        };
        if origin.backup.len() > NAME_BYTES_MAX || state.index > INDEX_MAX {
            let message =
                format!("the name of a backup has at most {NAME_BYTES_MAX} bytes, and its index 53 bits");
            return Err(Failure::invalid(message));
        }
        let id = GroupId(id);
        let (chunks, sum) = match &state.shard {
            Some(shard) if origin.backup == GIVEN_UP => shards::empty_records(shard),
            _ => (chunks, sum),
        };
        self.reach_format_of(&state).await?;
        let changing = self.0.changing.lock().await;
        state.shard.iter().try_for_each(|shard| shards::check_id(id, shard))?;
        self.check_kind(id, state.shard.is_some())?;
        let _reserved = self.reserve(id, state.memory_bytes, sum.bytes)?;
        let epoch = self.begin_seed(id).await?;
        drop(changing);
        let seed = async {
            let tally = self.receive_records((id, epoch), chunks, &sum, &state).await?;
            let (seed, shard) = self.check_seed((id, epoch), tally, state.index).await?;
            if shard != state.shard {
                return Err(Failure::invalid(format!(
                    "the records and their header disagree about the shard; {id} was not restored"
                )));
            }
            Ok(seed)
        };
        let seed = seed.await;
        if seed.is_err() {
            self.abandon_seed(id, epoch).await;
        }
        let seed = seed?;
        let _changing = self.0.changing.lock().await;
        let origin = v1::GroupOrigin { backup: origin.backup, voters: origin.voters, ..Default::default() };
        self.commit_seed(seed, &origin, state.shard.is_some()).await?;
        tracing::info!(group = %id, backup = origin.backup, index = seed.index, "restored the group");
        Ok(v1::RestoreGroupResponse { index: seed.index })
    }

    /// Switches to the data format of the backup. The records will reach other nodes, so all of them must know that
    /// format.
    async fn reach_format_of(&self, state: &v1::BackupHeader) -> Result<(), Failure> {
        let needed = state.data_format.max(FORMAT_STATE_DATABASE);
        if needed > FORMAT_VERSION {
            return Err(Failure::precondition(format!(
                "the backup has data format {needed}, but {} knows only those up to {FORMAT_VERSION}; upgrade the nodes",
                self.node_id()
            )));
        }
        self.reach_format_with_all(needed).await?;
        // A new cluster may not have moved on yet, and restored TTLs can wait for their owners only in a newer format.
        self.reach_format(self.format_known_to_all().await)
    }

    fn reserve(&self, id: GroupId, memory_bytes: u64, disk_bytes: u64) -> Result<Reserved<'_>, Failure> {
        let me = self.node_id();
        if records::descriptor(&self.0.engine, id).map_err(io_failure)?.is_some() {
            return Err(Failure::precondition(format!(
                "{me} has {id} already; destroy it, or use another id"
            )));
        }
        self.check_new_replica(id)?;
        if memory_bytes > self.memory().load_capacity() {
            return Err(self.lacks_memory(id, memory_bytes));
        }
        self.check_disk_for(id, disk_bytes)?;
        self.0.restoring.lock().insert(id);
        Ok(Reserved(self, id))
    }

    async fn receive_records(
        &self,
        (id, epoch): (GroupId, u64),
        mut chunks: Arriving,
        expected: &v1::RecordsSum,
        state: &v1::BackupHeader,
    ) -> Result<Tally, Failure> {
        let shard = state.shard.as_ref();
        let mut hasher = Hasher::default();
        let mut tally = Tally::default();
        let mut bytes = 0;
        let mut ops = vec![Database::State.delete_op(id, epoch)];
        let mut inheritance = Inheritance::new(self.0.engine.format(), 0)
            .for_shard(shard.cloned(), state.index)
            .complete_at(state.complete_at_ms);
        while bytes <= expected.bytes
            && let Some(chunk) = chunks.try_next().await?
        {
            self.check_disk_space()?;
            let records = unpack(chunk.clone()).map_err(|error| Failure::invalid(error.to_string()))?;
            hasher.add_chunk(&chunk, records.len() as u64);
            bytes += chunk.len() as u64;
            // The backup may be that of an ancestor, which also has the records of other shards.
            for (key, record) in records.into_iter().filter(|(key, _)| !is_foreign_record(shard, key)) {
                let record = inheritance.convert(&key, &record).map_or(record, Bytes::from);
                tally.add(&key, &record);
                ops.push(WriteOp::put(Family::State, disk_format::state_key(id, epoch, &key), record));
            }
            self.0.engine.write_state(std::mem::take(&mut ops)).await.map_err(io_failure)?;
        }
        match hasher.sum() {
            found if found == *expected => Ok(tally),
            found => Err(Failure::invalid(format!(
                "expected {expected}, but received {found}; {id} was not restored"
            ))),
        }
    }
}
