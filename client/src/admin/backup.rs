//! The per-node RPCs of backups and restores. The crate `dtkv-backup` has the whole procedures.

use super::NodeAdmin;
use crate::channel::{Address, call_error};
use crate::error::Error;
use crate::v1;
use crate::v1::backup_chunk::Part;
use crate::v1::failure::Reason;
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

/// How long a node may send nothing. It first waits for an index and writes a checkpoint.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Most groups in one `ListDestroyed`.
const GROUPS_MAX: usize = 1_000;

/// A stream of the state of a group from a node. Created by [`NodeAdmin::backup_group`].
pub struct BackupStream {
    node: NodeAdmin,
    address: Address,
    chunks: Streaming<v1::BackupChunk>,
}

impl BackupStream {
    /// Returns the header, then the records, and then the end.
    ///
    /// # Errors
    /// `DidNotHappen` if the node fails, stalls or sends nothing for a minute, and after the end.
    pub async fn next(&mut self) -> Result<Part, Error> {
        let chunk = answer_of(&self.node, &self.address, self.chunks.message()).await?;
        chunk.and_then(|chunk| chunk.part).ok_or_else(|| {
            Error::did_not_happen(Reason::Stopping, format!("{} ended the stream early", self.address))
        })
    }
}

async fn answer_of<T>(
    node: &NodeAdmin,
    address: &Address,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Error> {
    let silent =
        |_| Error::did_not_happen(Reason::Timeout, format!("{address} sent nothing for {SILENCE_MAX:?}"));
    let answer = node.unless_stalled(timeout(SILENCE_MAX, call)).await.map_err(Error::of_read)?;
    answer.map_err(silent)?.map_err(|status| call_error(address, &status).of_read())
}

impl NodeAdmin {
    /// Streams the state of the node's replica, at `min_index` of this generation or later.
    ///
    /// # Errors
    /// `GroupNotFound`, `GroupNotReady` if the replica lags or is in doubt, `Overloaded` if the node streams too many.
    pub async fn backup_group(
        &self,
        group_id: u32,
        generation: u64,
        min_index: u64,
    ) -> Result<BackupStream, Error> {
        self.stream_state(v1::BackupGroupRequest { group_id, min_index, generation, as_ancestor: false })
            .await
    }

    pub(super) async fn stream_state(&self, request: v1::BackupGroupRequest) -> Result<BackupStream, Error> {
        let address = self.address(Instant::now() + self.admin.timeout).await?;
        let mut admin = self.admin.shared().channels.admin(&address)?;
        let call = admin.backup_group(request);
        let chunks = answer_of(self, &address, call).await?.into_inner();
        Ok(BackupStream { node: self.clone(), address, chunks })
    }

    /// Creates a group from the records of a backup, with this node as its only voter. Returns the index at which the
    /// group continues. It has no deadline, because it takes as long as the group is large.
    ///
    /// # Errors
    /// `InvalidArgument` for missing or damaged records, `Precondition` if the node has the group, `Overloaded` if it
    /// does not fit, `Timeout` if the node stalls.
    pub async fn restore_group(
        &self,
        header: v1::RestoreHeader,
        records: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<u64, Error> {
        let address = self.address(Instant::now() + self.admin.timeout).await?;
        let first = v1::RestoreGroupRequest { header: Some(header), records: Bytes::new() };
        let rest = records.map(|records| v1::RestoreGroupRequest { header: None, records });
        let mut admin = self.admin.shared().channels.admin(&address)?;
        let call = admin.restore_group(stream::iter([first]).chain(rest));
        let answer = self.unless_stalled(call).await?;
        Ok(answer.map_err(|status| call_error(&address, &status))?.into_inner().index)
    }

    /// Returns the generations of these groups that were destroyed on request, as far as the node knows.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors). Nodes up to 0.24.0 do not know this call.
    pub async fn list_destroyed(&self, group_ids: &[u32]) -> Result<Vec<u64>, Error> {
        let mut generations = Vec::new();
        for ids in group_ids.chunks(GROUPS_MAX) {
            let request = v1::ListDestroyedRequest { group_ids: ids.to_vec() };
            let answer = self.read(request, async |mut admin, request| admin.list_destroyed(request).await);
            generations.extend(answer.await?.generations);
        }
        Ok(generations)
    }

    /// Records a complete backup of all groups that began at this time, in ms since the Unix epoch.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn record_backup(&self, id: &str, at_ms: u64) -> Result<v1::BackupHistory, Error> {
        let request = v1::RecordBackupRequest { id: id.to_owned(), at_ms };
        self.change(request, async |mut admin, request| admin.record_backup(request).await).await
    }

    /// Records that a restore has begun or ended, unless the node has this revision or a later one.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn set_restore_state(&self, state: v1::RestoreState) -> Result<v1::RestoreState, Error> {
        self.change(state, async |mut admin, request| admin.set_restore_state(request).await).await
    }

    /// Records that a backup was restored at this time. From then on, the node also serves the clients of the cluster
    /// `restored_from`.
    ///
    /// # Errors
    /// See [`admin`](crate::admin#errors).
    pub async fn record_restore(
        &self,
        at_ms: u64,
        restored_from: Option<&str>,
    ) -> Result<v1::BackupHistory, Error> {
        let request =
            v1::RecordRestoreRequest { at_ms, restored_from: restored_from.unwrap_or_default().to_owned() };
        self.change(request, async |mut admin, request| admin.record_restore(request).await).await
    }
}
