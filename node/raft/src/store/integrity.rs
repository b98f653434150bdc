//! Schedules the consistency checks, scrubs and repairs of this node's replicas, throttled so that thousands of them
//! can share the node.

use crate::group::Group;
use crate::group::integrity::set_aside::{self, SetAside};
use crate::group::storage::replica::read_back;
use crate::group::storage::unreadable;
use crate::store::{Inner, Store, first_index};
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_base::supervisor::Task;
use std::io;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

/// Replicas that may begin work in one round. After an upgrade all groups are due, and each comparison wakes one.
const BEGUN_PER_ROUND: usize = 16;
/// Parked replicas are polled once in this many rounds.
const PARKED_ROUNDS: u32 = 8;
/// The scrubber waits this many rounds between two passes.
const READ_BACK_ROUNDS: u32 = 8;
/// A node with a damaged table runs at least this long, so that a failing disk does not keep it restarting.
const DAMAGED_RUN_MIN: Duration = Duration::from_secs(60);
/// How often a node with a damaged table polls whether its replicas are repaired.
const REPAIRED_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for checkpoints after the log has refused a write. A checkpoint that needs the log's database would
/// never end.
const RESCUE_TIMEOUT: Duration = Duration::from_secs(60);

fn round_time(store: &Weak<Inner>) -> Option<Duration> {
    store.upgrade().map(|inner| Duration::from_millis(inner.options.group.heartbeat_interval_ms))
}

/// Begins the work that is due, until the store is dropped.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    let Some(interval) = round_time(&store) else { return };
    for round in (0..PARKED_ROUNDS).cycle() {
        tokio::time::sleep(interval).await;
        let Some(inner) = store.upgrade() else { return };
        let now = clock::now();
        let groups = inner.groups.read();
        let asked =
            groups.values().filter(|group| !group.is_parked() || group.id().0 % PARKED_ROUNDS == round);
        let mut due: Vec<_> = asked.filter_map(|group| Some((group.integrity_work(now)?, group))).collect();
        due.sort_by_key(|(work, _)| *work);
        due.into_iter().take(BEGUN_PER_ROUND).for_each(|(work, group)| group.begin_integrity_work(work));
        task.succeeded();
    }
}

/// Scrubs one replica after the other, with 1 % of a core at most.
pub(super) async fn read_back(store: Weak<Inner>, task: Task) {
    let Some(interval) = round_time(&store) else { return };
    loop {
        let Some(this) = store.upgrade().map(Store) else { return };
        if let Err(failure) = this.with_set_aside(SetAside::refresh).await {
            tracing::debug!(%failure, "cannot count the states that were set aside");
        }
        let due: Vec<GroupId> =
            this.0.groups.read().values().filter(|group| group.take_read_back_due()).map(Group::id).collect();
        drop(this);
        for id in due {
            let Some(Ok(group)) = store.upgrade().map(|inner| Store(inner).group(id)) else { continue };
            let began = clock::now();
            group.read_back().await;
            drop(group);
            // The scrub itself sleeps 90 % of its time, so this pause brings the duty cycle down to 1 %.
            tokio::time::sleep(began.elapsed() * read_back::THROTTLE_FACTOR).await;
        }
        task.succeeded();
        tokio::time::sleep(interval * READ_BACK_ROUNDS).await;
    }
}

impl Store {
    /// Drops a stored state whose progress record is unreadable. To be called before a replica is opened.
    pub(super) async fn drop_unreadable_state(&self, descriptor: &pb::Descriptor) -> io::Result<()> {
        let id = GroupId(descriptor.group_id);
        let engine = self.0.engine.clone();
        let files = self.0.set_aside.clone();
        if !unreadable::lacks_progress(&engine, id)? {
            return Ok(());
        }
        let first_index = first_index::of(descriptor);
        let empty_seed = (first_index > 0 && descriptor.seed.is_some()).then_some(first_index);
        let dropped = dtkv_host::thread::spawn_blocking(move || {
            unreadable::drop_state(&engine, &files, id, empty_seed)
        });
        dropped.await.map_err(io::Error::other)?
    }

    /// If a table is damaged, moves everything out of it that the replicas have in memory, and describes the damage. Never
    /// returns if the node could not start again.
    pub(super) async fn save_from_damaged_table(&self, steady_after: Duration) -> Option<String> {
        let engine = &self.0.engine;
        let damage = engine.damage(Family::State).or(engine.damage(Family::Log))?;
        // A block may have records of many groups.
        for group in self.groups() {
            group.read_back().await;
        }
        let mut has_warned = false;
        loop {
            let is_saved = self.0.started.elapsed() >= steady_after.min(DAMAGED_RUN_MIN)
                && !self.groups().iter().any(Group::is_repairing_from_memory);
            if is_saved {
                let needed = engine.rewrite_bytes();
                let spare = engine.free_bytes_above_reserve();
                if needed <= spare {
                    break;
                }
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::error!(
                        needed,
                        spare,
                        "the disk has too few bytes beyond its reserve for a start to rewrite the damaged table, so the \
                         node keeps running. Do not restart it: enlarge the disk, or move its groups away and replace it"
                    );
                }
            }
            tokio::time::sleep(REPAIRED_INTERVAL).await;
        }
        let from = disk_format::all_groups_meta_range().0;
        let to = [u8::MAX];
        let unreadable = engine.scan(Family::Meta, &from, &to).find_map(Result::err);
        if let Some(error) = unreadable {
            tracing::error!(
                %error,
                "votes or descriptors are damaged, so this node cannot start again. Take a backup and move its groups \
                 away while it runs, then replace it by a node with a new id and an empty directory"
            );
            return std::future::pending().await;
        }
        self.store_applied().await;
        Some(format!("a table is damaged, and the next start rewrites it ({damage})"))
    }

    /// A damaged table of the log may end the node before [`Store::save_from_damaged_table`] is done. This lets the engine
    /// wait for the checkpoints first.
    pub(super) fn set_rescue(&self) {
        let store = Arc::downgrade(&self.0);
        let runtime = tokio::runtime::Handle::current();
        self.0.engine.set_rescue(Arc::new(move || {
            let store = store.clone();
            let (running, ended) = mpsc::channel::<()>();
            runtime.spawn(async move {
                if let Some(store) = store.upgrade().map(Store) {
                    store.store_applied().await;
                }
                drop(running);
            });
            if ended.recv_timeout(RESCUE_TIMEOUT) == Err(mpsc::RecvTimeoutError::Timeout) {
                tracing::error!("some replicas could not save their states in time");
            }
        }));
    }

    /// Makes the stored states contain all applied entries. All at once, so that a stuck replica delays no other.
    async fn store_applied(&self) {
        let groups = self.groups();
        let results = futures::future::join_all(groups.iter().map(Group::store_applied)).await;
        for (group, result) in groups.iter().zip(results) {
            if let Err(error) = result {
                tracing::warn!(group = %group.id(), %error, "cannot save the state of the replica");
            }
        }
    }

    /// A digest over the state of a replica.
    ///
    /// # Errors
    /// GROUP_NOT_FOUND, or GROUP_NOT_READY when the replica is damaged.
    pub async fn tree_digest(
        &self,
        request: v1::TreeDigestRequest,
    ) -> Result<v1::TreeDigestResponse, Failure> {
        let group = self.group(GroupId(request.group_id))?;
        let _permit = self.0.digests.acquire().await;
        let (applied_index, walked) = group.digest_of_disk().await?;
        Ok(v1::TreeDigestResponse { applied_index, digest: walked.digest.to_string(), nodes: walked.nodes })
    }

    /// Keeps the state that an administrator has chosen.
    ///
    /// # Errors
    /// GROUP_NOT_FOUND, or PRECONDITION when the source is not a member or its own records cannot be loaded.
    pub async fn repair_replica(
        &self,
        request: v1::RepairReplicaRequest,
    ) -> Result<v1::RepairReplicaResponse, Failure> {
        self.group(GroupId(request.group_id))?.keep_state_of(NodeId(request.source_node_id)).await?;
        Ok(v1::RepairReplicaResponse {})
    }

    /// The group of a quarantine file; None if this is not a valid name for one.
    pub fn set_aside_group(name: &str) -> Option<GroupId> {
        set_aside::group_of(name)
    }

    /// Lists the quarantined states of this node.
    ///
    /// # Errors
    /// INTERNAL when the disk fails.
    pub async fn list_set_aside(&self) -> Result<v1::ListSetAsideResponse, Failure> {
        Ok(v1::ListSetAsideResponse { states: self.with_set_aside(SetAside::list).await? })
    }

    /// Reads a part of a quarantined state.
    ///
    /// # Errors
    /// PRECONDITION when there is none of this name.
    pub async fn read_set_aside(
        &self,
        request: v1::ReadSetAsideRequest,
    ) -> Result<v1::ReadSetAsideResponse, Failure> {
        let data = self.with_set_aside(move |files| files.read(&request.name, request.offset)).await?;
        Ok(v1::ReadSetAsideResponse { data: data.into() })
    }

    /// Deletes a quarantined state.
    ///
    /// # Errors
    /// INTERNAL when the disk fails.
    pub async fn remove_set_aside(
        &self,
        request: v1::RemoveSetAsideRequest,
    ) -> Result<v1::RemoveSetAsideResponse, Failure> {
        Ok(v1::RemoveSetAsideResponse {
            removed: self.with_set_aside(move |files| files.remove(&request.name)).await?,
        })
    }

    async fn with_set_aside<T: Send + 'static>(
        &self,
        work: impl FnOnce(&SetAside) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let files = self.0.set_aside.clone();
        let done =
            dtkv_host::thread::spawn_blocking(move || work(&files)).await.map_err(io::Error::other).flatten();
        done.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Failure::precondition(format!(
                "{} has set no state of this name aside; list them first",
                self.node_id()
            )),
            _ => Failure::internal(format!("cannot use the states that were set aside: {error}")),
        })
    }
}
