//! openraft's own test suite, on the log store and the state machine together.

use super::*;
use crate::group::consensus::state_machine::{CheckpointBuilder, StateMachine};
use crate::group::consensus::types::{SnapshotMeta, StoredMembership};
use crate::group::storage::replica::Replica;
use crate::group::storage::snapshot::{Received, SnapshotHandle};
use crate::group::storage::stored_state::Database;
use dtkv_node_base::tally::Tally;
use dtkv_node_machine::watch::WatchOptions;
use openraft::StorageError;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::alias::SnapshotOf;
use tempfile::TempDir;

/// The suite passes the leader's snapshot directly to the follower. This replaces the network in between.
struct Receiving {
    inner: StateMachine,
    replica: Arc<Replica>,
    engine: Engine,
}

impl Receiving {
    async fn receive(&self, snapshot: SnapshotHandle) -> io::Result<SnapshotHandle> {
        let SnapshotHandle::Outgoing(records, _) = snapshot else {
            return Ok(snapshot);
        };
        let epoch = self.replica.allocate_epoch();
        let database = Database::of_new(&self.engine);
        let mut tally = Tally::default();
        for record in records {
            let (node, value) = record?;
            tally.add(&node, &value);
            let key = disk_format::state_key(GROUP, epoch, &node);
            database.write(&self.engine, vec![WriteOp::put(database.family(), key, value)]).await?;
        }
        Ok(SnapshotHandle::Received(Received { epoch, database, tally }))
    }
}

impl RaftStateMachine<TypeConfig> for Receiving {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = CheckpointBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.inner.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        self.inner.apply(entries).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<CheckpointBuilder> {
        self.inner.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointBuilder {
        self.inner.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        let received = self.receive(snapshot).await?;
        self.inner.install_snapshot(meta, received).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotHandle>>, io::Error> {
        self.inner.get_current_snapshot().await
    }
}

struct Builder {
    memory_bytes_max: usize,
    is_newest_format: bool,
}

impl StoreBuilder<TypeConfig, LogStore, Receiving, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, Receiving), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let engine = engine(dir.path());
        if self.is_newest_format {
            engine.upgrade_format(dtkv_node_base::disk_format::FORMAT_VERSION).unwrap();
        }
        let store = LogStore::open(engine.clone(), GROUP, budget(self.memory_bytes_max)).unwrap();
        let metrics = crate::group::metrics::ReplicaMetrics::register(&prometheus::Registry::new()).unwrap();
        let replica = Replica::open(
            engine.clone(),
            GROUP,
            0,
            &WatchOptions::default(),
            Arc::default(),
            Arc::default(),
            metrics,
        )
        .unwrap();
        let replica = Arc::new(replica);
        replica.mark_loaded();
        let (inner, _) = StateMachine::new(replica.clone(), store.clone());
        Ok((dir, store, Receiving { inner, replica, engine }))
    }
}

#[tokio::test]
async fn openrafts_suite_passes() {
    Suite::test_all(Builder { memory_bytes_max: 64 << 20, is_newest_format: true }).await.unwrap();
}

#[tokio::test]
async fn openrafts_suite_passes_with_the_first_format_and_nothing_in_memory() {
    Suite::test_all(Builder { memory_bytes_max: 0, is_newest_format: false }).await.unwrap();
}
