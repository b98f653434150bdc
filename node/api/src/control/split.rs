//! Carries out the shard splits that the catalog asks for; see `node/docs/design/splits.md`.
//!
//! This is a level-triggered reconcile loop: each node polls its shards, and takes the step that their state and the
//! catalog call for. So a split needs nothing more from the program that requested it, and a new leader resumes where
//! the last one stopped.

mod attempt;
mod calls;
mod halves;
mod handler;
mod leader;
mod pipeline;
mod retry;
mod throttle;
mod window;

use super::catalog::CatalogFollower;
use crate::calls::decode;
use crate::calls::forward::PeerClient;
use crate::metrics::splits::SplitMetrics;
use bytes::Bytes;
use calls::{SplitClient, TIMEOUT};
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::keyspace::State;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{Attempt, ChangeEntry, SplitCall};
use dtkv_node_base::supervisor::Task;
use dtkv_node_engine::Engine;
use dtkv_node_raft::group::Group;
use dtkv_node_raft::store::Store;
use handler::Handler;
use leader::{Action, Leader};
use prost::Message;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use throttle::Throttle;
use tokio::task::JoinSet;

pub(crate) use calls::METHOD;

const INTERVAL: Duration = Duration::from_millis(250);
/// Most rounds check only the shards that the catalog names in a split. One round in this many checks all.
const ROUNDS_FOR_ALL: u32 = 8;

pub(crate) struct SplitDriver {
    store: Store,
    catalog: Arc<CatalogFollower>,
    client: SplitClient,
    metrics: SplitMetrics,
    /// Maximum bytes of writes that wait for the disk.
    queue_bytes_max: usize,
}

impl SplitDriver {
    pub(super) fn new(
        peers: Arc<PeerClient>,
        catalog: Arc<CatalogFollower>,
        engine: Engine,
        queue_bytes_max: usize,
    ) -> SplitDriver {
        let store = peers.store.clone();
        let metrics = peers.metrics.splits.clone();
        let throttle = Throttle::new(store.clone(), engine, queue_bytes_max);
        let handler = Arc::new(Handler { store: store.clone(), throttle });
        SplitDriver { store, catalog, client: SplitClient { peers, handler }, metrics, queue_bytes_max }
    }

    /// Answers the call of another node.
    pub async fn answer(&self, group: GroupId, request: Bytes) -> Result<Vec<u8>, Failure> {
        let call = decode::<SplitCall>(request)?.call.ok_or_else(|| {
            Failure::precondition("this node does not know that step of a split; upgrade it")
        })?;
        self.client.handler.answer(group, call).await
    }

    /// A bitmap of the child shards whose keys a group must drop if it is revived from a state before their split.
    pub async fn open_children(&self, group: GroupId, lost: &[u64]) -> Result<u64, Failure> {
        if numbers_of(group.0).is_none() {
            return Ok(0);
        }
        let found = self.client.open_shards(group, lost).await?;
        let shards = self.store.catalog().of_group(group.0).map_or(0, |entry| entry.shards);
        Ok(halves::droppable(found, shards))
    }

    pub(super) async fn run(self: &Arc<Self>, task: Task) -> Infallible {
        let mut tasks = JoinSet::new();
        let mut busy = BTreeSet::new();
        let mut round = 0;
        loop {
            tokio::time::sleep(INTERVAL).await;
            while let Some(Ok(id)) = tasks.try_join_next() {
                busy.remove(&id);
            }
            round = (round + 1) % ROUNDS_FOR_ALL;
            for group in if round == 0 { self.store.groups() } else { self.splitting_shards() } {
                self.record_switch_of(&group);
                if (group.pending_attempt().is_some() || self.action_for(&group).is_some())
                    && busy.insert(group.id())
                {
                    let id = group.id();
                    let step = self.store.supervisor().contain(self.clone().reconcile(group));
                    tasks.spawn(async move { step.await.unwrap_or(id) });
                }
            }
            task.succeeded();
        }
    }

    /// Raises the known number of shards if this replica has switched but the catalog lags. A node that restarts has
    /// forgotten the announcements of new shards.
    fn record_switch_of(&self, group: &Group) {
        if let Some((own, entry)) = group.shard().zip(self.store.catalog().of_group(group.id().0))
            && own.shard.keyspace == entry.name
            && own.shard.implied_shards() > entry.shards
        {
            self.store.record_shard_count(entry.number, own.shard.implied_shards());
        }
    }

    fn splitting_shards(&self) -> Vec<Group> {
        let parent = |entry: &Arc<Keyspace>| {
            let parent = entry.parent_of(entry.split()?.shard)?;
            self.store.group(GroupId(entry.group_id(parent.number))).ok()
        };
        self.store.catalog().all().filter_map(parent).collect()
    }

    fn action_for(self: &Arc<Self>, group: &Group) -> Option<(Leader, Action)> {
        let shard = &group.shard()?.shard;
        if !group.is_leader() {
            return None;
        }
        let entry = self.store.catalog().of_group(group.id().0)?.clone();
        let action = Action::of(group, shard, &entry)?;
        if entry.state() != State::Ready || entry.name != shard.keyspace {
            return None;
        }
        Some((Leader { driver: self.clone(), group: group.clone(), shard: shard.clone(), entry }, action))
    }

    async fn reconcile(self: Arc<Self>, group: Group) -> GroupId {
        let outcome = match (group.pending_attempt(), self.action_for(&group)) {
            (Some(attempt), _) => {
                self.client.handler.throttle.reclaim_log_if_short();
                self.resolve_child(&group, attempt).await
            }
            (_, Some((leader, action))) => leader.execute(action).await,
            (None, None) => Ok(()),
        };
        if let Err(failure) = outcome {
            tracing::debug!(group = %group.id(), %failure, "a step of a split has failed; trying again");
        }
        group.id()
    }

    /// Discards or opens a child shard that does not serve yet. Only its parent knows whether the attempt was
    /// abandoned.
    async fn resolve_child(&self, child: &Group, attempt: u64) -> Result<(), Failure> {
        let id = child.id();
        let Some((number, shard @ 1..)) = numbers_of(id.0) else { return Ok(()) };
        let level = shard.ilog2();
        let parent = GroupId(id.0 - (1 << level));
        let is_abandoned = match self.client.is_abandoned(parent, Attempt { level, attempt }).await {
            // The child was created while its keyspace was being destroyed.
            Err(failure) if failure.reason == Reason::GroupNotFound => {
                let catalog = self.store.catalog();
                number <= catalog.last_number && catalog.of_group(id.0).is_none()
            }
            answer => answer?,
        };
        if is_abandoned {
            return self.store.discard_child(id, |found| found == attempt).await;
        }
        // The catalog lists the child, so it was open before, and has lost that log entry in a revival or to stale
        // disks.
        if child.is_leader() && shard < self.fresh_entry(id).await?.shards {
            child.commit_step(Step::Open(attempt)).await?;
        }
        Ok(())
    }

    /// The entry for the keyspace of a shard, as the catalog has it now.
    async fn fresh_entry(&self, shard: GroupId) -> Result<Arc<Keyspace>, Failure> {
        self.catalog.refresh(clock::now() + TIMEOUT).await?;
        let entry =
            self.store.catalog().of_group(shard.0).filter(|entry| entry.state() == State::Ready).cloned();
        entry.ok_or_else(|| {
            Failure::new(Reason::KeyspaceNotFound, format!("the keyspace of {shard} was destroyed"))
        })
    }

    /// Changes the catalog entry for the keyspace of a shard, by compare-and-set.
    async fn change_entry(&self, shard: GroupId, change: impl FnOnce(&mut Keyspace)) -> Result<(), Failure> {
        let before = self.fresh_entry(shard).await?;
        let mut after = Keyspace::clone(&before);
        change(&mut after);
        if after == *before {
            return Ok(());
        }
        let change = ChangeEntry {
            before: before.encode_to_vec().into(),
            after: after.encode_to_vec().into(),
            name: after.name,
        };
        self.client.change_entry(change).await?;
        self.catalog.refresh(clock::now() + TIMEOUT).await
    }
}
