//! openraft's state machine over a [`Replica`].

use crate::group::consensus::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::group::requests::cost;
use crate::group::storage::log_store::LogStore;
use crate::group::storage::replica::Replica;
use crate::group::storage::snapshot::SnapshotHandle;
use dtkv_node_base::planted;
use futures::future::Shared;
use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Completes when openraft has dropped the state machine. Until then it may apply entries, even after its shutdown.
pub type MachineDropped = Shared<oneshot::Receiver<Infallible>>;

/// Connects openraft to the shared [`Replica`], which holds all state.
pub struct StateMachine {
    replica: Arc<Replica>,
    log: LogStore,
    _in_use: oneshot::Sender<Infallible>,
}

impl StateMachine {
    /// Returns the state machine, and a future that completes when it is dropped.
    pub fn new(replica: Arc<Replica>, log: LogStore) -> (StateMachine, MachineDropped) {
        let (in_use, machine_dropped) = oneshot::channel();
        (StateMachine { replica, log, _in_use: in_use }, machine_dropped.shared())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = CheckpointBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok(self.replica.applied_state())
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        planted::apply_slowly().await;
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let entry = self.log.fill_in(entry)?;
            let missing = |ops: &[u8]| {
                self.replica.state().map_or(0, |state| state.machine.tree.bytes_of_missing_parents(ops))
            };
            cost::check_memory(&entry, missing, self.replica.memory())?;
            let is_own = responder.is_some();
            let bytes = self.replica.loaded_bytes();
            let applied = self.replica.apply(&entry);
            drop(entry);
            // A damaged replica has no results. Dropping the responder reports an unknown outcome.
            if let Some((responder, applied)) = responder.zip(applied) {
                responder.send(applied);
            }
            self.replica.stay_within_memory(!is_own && self.replica.loaded_bytes() > bytes).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointBuilder {
        self.replica.begin_checkpoint();
        CheckpointBuilder(self.replica.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        match snapshot {
            SnapshotHandle::Received(received) => self.replica.install(meta, received).await,
            other => {
                Err(io::Error::other(format!("cannot install a snapshot that was not received: {other:?}")))
            }
        }
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotHandle>>, io::Error> {
        let current = self.replica.snapshot_for_follower().await?;
        Ok(current.map(|(meta, snapshot)| openraft::storage::Snapshot { meta, snapshot }))
    }
}

/// Writes one checkpoint. openraft runs it concurrently with applies.
pub struct CheckpointBuilder(Arc<Replica>);

impl RaftSnapshotBuilder<TypeConfig> for CheckpointBuilder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotHandle>, io::Error> {
        self.0.clone().write_checkpoint().await?;
        Ok(openraft::storage::Snapshot {
            meta: self.0.checkpoint_meta(),
            snapshot: SnapshotHandle::Checkpointed,
        })
    }
}
