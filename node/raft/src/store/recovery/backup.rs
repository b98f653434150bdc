//! Opens replicas for backups, and remembers when the cluster was last backed up and restored.

use crate::store::Store;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_machine::machine::is_foreign_record;
use dtkv_node_net::transport::Chunks;

/// Longest id of a backup or a cluster.
const ID_BYTES_MAX: usize = 256;
/// Most groups in one `ListDestroyed`.
const GROUPS_MAX: usize = 1_000;

pub(in crate::store) fn history(stored: &pb::Backups) -> v1::BackupHistory {
    let pb::Backups { newest_id, newest_at_ms, restored_at_ms, restored_from } = stored.clone();
    v1::BackupHistory { newest_id, newest_at_ms, restored_at_ms, restored_from }
}

impl Store {
    /// The state of a replica at one index.
    ///
    /// # Errors
    /// GROUP_NOT_FOUND, or GROUP_NOT_READY when the replica lags, is in doubt, or is of another generation.
    pub async fn backup_group(
        &self,
        request: v1::BackupGroupRequest,
    ) -> Result<(v1::BackupHeader, Chunks), Failure> {
        let group = self.group(GroupId(request.group_id))?;
        if ![0, group.generation()].contains(&request.generation) {
            let message = format!("{} has another generation of {}", self.node_id(), group.id());
            return Err(Failure::new(Reason::GroupNotReady, message));
        }
        // Require the shard's definition before the checkpoint is taken, so that the records contain it.
        if !request.as_ancestor || group.shard().is_none() {
            group
                .check_stamp(0, false)
                .map_err(|failure| Failure { reason: Reason::GroupNotReady, ..failure })?;
        }
        let shard = group.shard().map(|defined| defined.shard.clone());
        let (last, records) = group.records_from(request.min_index).await?;
        if group.shard().map(|defined| &defined.shard) != shard.as_ref() {
            return Err(Failure::new(
                Reason::GroupNotReady,
                format!("{} has just split; try again", group.id()),
            ));
        }
        let own = shard.clone();
        let records = records
            .filter(move |item| !item.as_ref().is_ok_and(|(key, _)| is_foreign_record(own.as_ref(), key)));
        tracing::info!(group = %group.id(), index = last.index, "streaming a backup");
        let header = v1::BackupHeader {
            cluster_id: self.cluster_id(),
            generation: group.generation(),
            term: last.term,
            index: last.index,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            data_format: self.0.engine.format(),
            memory_bytes: group.status_now().tree_bytes,
            shard,
            complete_at_ms: 0,
        };
        Ok((header, self.0.transport.chunks(Box::new(records))))
    }

    /// The generations of these groups whose backups may be pruned.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for too many groups.
    pub fn list_destroyed(
        &self,
        request: &v1::ListDestroyedRequest,
    ) -> Result<v1::ListDestroyedResponse, Failure> {
        if request.group_ids.len() > GROUPS_MAX {
            return Err(Failure::invalid(format!("ask for at most {GROUPS_MAX} groups at a time")));
        }
        let mut generations = Vec::new();
        for id in &request.group_ids {
            let pb::ReplicaTombstone { ended_generations: ended, destroyed_generations: gone, .. } =
                self.tombstone_of(GroupId(*id))?;
            // `gone` also has the generations that revivals have replaced, which count once their successor is
            // destroyed. Releases up to 0.24.0 recorded only `gone`; for shards, the catalog shows the difference.
            if gone.last().is_some_and(|last| ended.contains(last)) || numbers_of(*id).is_some() {
                generations.extend(gone.into_iter().filter(|generation| !ended.contains(generation)));
            }
            generations.extend(ended);
        }
        Ok(v1::ListDestroyedResponse { generations })
    }

    /// What this node knows about backups.
    pub fn backups(&self) -> v1::BackupHistory {
        history(&self.0.identity.read().backups)
    }

    /// The cluster that this one has replaced; empty if there is none.
    pub fn restored_from(&self) -> String {
        self.0.identity.read().backups.restored_from.clone()
    }

    /// Records a complete backup, unless a newer one is known.
    ///
    /// # Errors
    /// INVALID_ARGUMENT when the id is too long.
    pub async fn record_backup(
        &self,
        request: v1::RecordBackupRequest,
    ) -> Result<v1::BackupHistory, Failure> {
        self.record(request.id, request.at_ms, |known, id, at_ms| {
            if at_ms > known.newest_at_ms {
                known.newest_id = id;
                known.newest_at_ms = at_ms;
            }
        })
        .await
    }

    /// Records a restore.
    ///
    /// # Errors
    /// INVALID_ARGUMENT when the id is too long.
    pub async fn record_restore(
        &self,
        request: v1::RecordRestoreRequest,
    ) -> Result<v1::BackupHistory, Failure> {
        self.record(request.restored_from, request.at_ms, |known, cluster_id, at_ms| {
            known.restored_at_ms = known.restored_at_ms.max(at_ms);
            if !cluster_id.is_empty() {
                known.restored_from = cluster_id;
            }
        })
        .await
    }

    async fn record(
        &self,
        id: String,
        at_ms: u64,
        change: impl FnOnce(&mut pb::Backups, String, u64),
    ) -> Result<v1::BackupHistory, Failure> {
        if id.len() > ID_BYTES_MAX {
            return Err(Failure::invalid(format!("an id may have at most {ID_BYTES_MAX} bytes")));
        }
        self.update_identity(|identity| {
            // A time in the future would hide that no further backups are taken.
            change(&mut identity.backups, id, at_ms.min(clock::wall_ms()));
            Ok(())
        })
        .await?;
        Ok(self.backups())
    }
}
