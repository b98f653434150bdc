//! The control plane of a node: the loops that keep keyspaces in line with the catalog, and the calls that nodes send each
//! other for that.
//!
//! Each part is a type with only the handles that it needs. `split` and `journals` read the `catalog`; `usage` and
//! `sessions` serve the quotas.

pub(crate) mod catalog;
mod journals;
mod sessions;
pub(crate) mod split;
pub(crate) mod usage;

use crate::calls::forward::PeerClient;
use crate::quota::Quotas;
use crate::rate_limits::Meters;
use catalog::CatalogFollower;
use dtkv_node_base::supervisor::Task;
use dtkv_node_engine::Engine;
use dtkv_node_raft::store::Store;
use futures::FutureExt;
use futures::future::BoxFuture;
use journals::JournalUpkeep;
use sessions::SessionUpkeep;
use split::SplitDriver;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::task::JoinSet;
use usage::UsagePoller;

pub(crate) struct Control {
    pub catalog: Arc<CatalogFollower>,
    pub splits: Arc<SplitDriver>,
    pub usage: Arc<UsagePoller>,
    journals: Arc<JournalUpkeep>,
    sessions: Arc<SessionUpkeep>,
}

impl Control {
    /// `queue_bytes_max` limits the writes that wait for the disk.
    pub fn new(
        peers: &Arc<PeerClient>,
        engine: &Engine,
        quotas: &Arc<Quotas>,
        meters: &Arc<Meters>,
        queue_bytes_max: usize,
    ) -> Control {
        let store = &peers.store;
        let catalog = Arc::new(CatalogFollower::new(store.clone(), peers.clone(), meters.clone()));
        let splits = SplitDriver::new(peers.clone(), catalog.clone(), engine.clone(), queue_bytes_max);
        let journals =
            JournalUpkeep { store: store.clone(), engine: engine.clone(), catalog: catalog.clone() };
        let sessions = SessionUpkeep { store: store.clone(), engine: engine.clone(), quotas: quotas.clone() };
        Control {
            catalog,
            splits: Arc::new(splits),
            usage: Arc::new(UsagePoller { peers: peers.clone(), quotas: quotas.clone() }),
            journals: Arc::new(journals),
            sessions: Arc::new(sessions),
        }
    }

    /// Starts the loops, which run until the result is dropped.
    pub fn spawn_loops(&self, store: &Store) -> JoinSet<()> {
        let Control { catalog, splits, usage, journals, sessions } = self;
        let mut loops = JoinSet::new();
        loops.spawn(supervised(store, "catalog-copy", catalog, |it, task| it.follow(task).boxed()));
        loops.spawn(supervised(store, "catalog-comparison", catalog, |it, task| {
            it.compare_copies(task).boxed()
        }));
        loops.spawn(supervised(store, "catalog-announcement", catalog, |it, task| it.announce(task).boxed()));
        loops.spawn(supervised(store, "answer-trim", sessions, |it, task| {
            it.trim_excess_answers(task).boxed()
        }));
        loops.spawn(supervised(store, "idle-sessions", sessions, |it, task| {
            it.drop_idle_sessions(task).boxed()
        }));
        loops.spawn(supervised(store, "journals", journals, |it, task| it.run(task).boxed()));
        loops.spawn(supervised(store, "keyspace-usage", usage, |it, task| it.run(task).boxed()));
        loops.spawn(supervised(store, "splits", splits, |it, task| it.run(task).boxed()));
        loops
    }
}

/// Runs a loop of `part` under the node's supervisor.
pub(crate) fn supervised<T: Clone + Send + Sync + 'static>(
    store: &Store,
    name: &'static str,
    part: &T,
    run: fn(&T, Task) -> BoxFuture<'_, Infallible>,
) -> impl Future<Output = ()> + use<T> {
    let part = part.clone();
    store.supervisor().run(name, move |task| async move { run(&part, task).await })
}
