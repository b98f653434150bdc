//! Keeps this node's cached copy of the catalog up to date, by polling its replicas and by anti-entropy with other
//! nodes.
//!
//! A cluster without keyspaces sends no message for this: nodes follow the catalog only once they have heard of it.

use crate::caller::{Caller, margin};
use crate::calls::forward::{Hop, PeerClient, Route, Target};
use crate::calls::{Needs, decode};
use crate::rate_limits::Meters;
use bytes::Bytes;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::keyspace::catalog::{ENTRIES, LAST_NUMBER, rate_limits_key, replica_count_key};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Consistency, Keyspace, KeyspaceReplicas, RateLimits};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::storage_v1::CatalogCopy;
use dtkv_node_base::supervisor::Task;
use dtkv_node_machine::tree::{ListQuery, Tree};
use dtkv_node_raft::store::Store;
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout_at};

/// The method with which a node reads the catalog from a replica.
pub(crate) const READ: &str = "Catalog";
/// The method with which a replica announces that the catalog exists.
pub(crate) const FOLLOW: &str = "FollowCatalog";
/// The method with which a node asks for the cached copy of another node.
pub(crate) const COPY: &str = "CatalogCopy";

const CATALOG: GroupId = GroupId(CATALOG_GROUP);
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(4);
/// The timeout of a read, which is long enough for an election.
const READ_TIME_MAX: Duration = Duration::from_secs(4);

/// Reads the catalog from its replicas, and serves it to other nodes.
pub(crate) struct CatalogFollower {
    store: Store,
    peers: Arc<PeerClient>,
    meters: Arc<Meters>,
    is_announced: AtomicBool,
    /// Whether a refresh has failed since the copies were last compared.
    was_missed: AtomicBool,
    /// When the last linearizable read began, and its result. Locked while the copy changes, so that the copy is never
    /// rolled back.
    last_read: Mutex<Option<(Instant, Result<(), Failure>)>>,
}

/// A conditional read: names the version that the node has. If that is current, the answer has no entries.
#[derive(Message)]
struct CatalogQuery {
    #[prost(uint64, tag = "1")]
    generation: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(bool, tag = "3")]
    is_fresh: bool,
    /// Whether the copy was made by 0.25.0 or earlier. Then a copy with the same index is newer if it has the rate
    /// limits.
    #[prost(bool, tag = "4")]
    lacks_rate_limits: bool,
}

impl CatalogQuery {
    /// Whether the given version is known to be newer. Only the leader of the catalog can order two generations.
    fn is_older_than(&self, generation: u64, index: u64, has_rate_limits: bool) -> bool {
        [0, generation].contains(&self.generation)
            && (self.index, !self.lacks_rate_limits) < (index, has_rate_limits)
    }

    /// Whether an answer has entries, and differs from the copy.
    fn is_changed_by(&self, answer: &CatalogCopy) -> bool {
        (answer.generation, answer.index) != (self.generation, self.index)
            || (self.lacks_rate_limits && answer.has_rate_limits)
    }
}

impl CatalogFollower {
    pub(super) fn new(store: Store, peers: Arc<PeerClient>, meters: Arc<Meters>) -> CatalogFollower {
        CatalogFollower {
            store,
            peers,
            meters,
            is_announced: AtomicBool::new(false),
            was_missed: AtomicBool::new(false),
            last_read: Mutex::default(),
        }
    }

    /// Updates the copy by a linearizable read. Concurrent callers share one read.
    pub(crate) async fn refresh(&self, deadline: Instant) -> Result<(), Failure> {
        let asked = clock::now();
        let refresh = async {
            let mut last = self.last_read.lock().await;
            if let Some((_, result)) = last.as_ref().filter(|(began, _)| *began > asked) {
                return result.clone();
            }
            last.insert((clock::now(), self.update_copy().await)).1.clone()
        };
        let why = match timeout_at(deadline.into(), refresh).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(failure)) => failure.message,
            Err(_) => "it did not answer before the deadline".to_owned(),
        };
        self.was_missed.store(true, Relaxed);
        let message =
            format!("the catalog of keyspaces cannot be read; try again, and see dtkv status: {why}");
        Err(Failure::new(Reason::GroupNotReady, message))
    }

    async fn update_copy(&self) -> Result<(), Failure> {
        match self.read_catalog(true).await {
            // Keep the copy: the copies may be all that is left to rebuild the catalog from.
            Ok(Some(copy)) if copy.last_number == 0 && self.store.catalog().last_number > 0 => {
                Err(Failure::precondition("it was replaced by an empty one; run dtkv keyspace repair"))
            }
            Ok(Some(copy)) => self.save_copy(copy).await,
            Err(failure) if failure.reason != Reason::GroupNotFound || self.has_heard_of_catalog() => {
                Err(failure)
            }
            Ok(None) | Err(_) => Ok(()),
        }
    }

    async fn save_copy(&self, copy: CatalogCopy) -> Result<(), Failure> {
        self.store.save_catalog(copy, || self.meters.update_limits(&self.store)).await
    }

    fn has_heard_of_catalog(&self) -> bool {
        self.is_announced.load(Relaxed) || self.store.knows_catalog()
    }

    /// Polls the catalog with stale reads, so that a node can get its first copy while the catalog has no quorum.
    pub(super) async fn follow(&self, task: Task) -> Infallible {
        loop {
            sleep(FOLLOW_INTERVAL).await;
            if self.has_heard_of_catalog()
                && let Ok(Some(copy)) = self.read_catalog(false).await
            {
                let _guard = self.last_read.lock().await;
                let known = self.store.catalog();
                // After a failure, the next round tries again.
                let _ = match known.exists() {
                    true if known.generation != copy.generation => self.update_copy().await,
                    true if (known.index, known.has_rate_limits) >= (copy.index, copy.has_rate_limits) => {
                        Ok(())
                    }
                    _ => self.save_copy(copy).await,
                };
            }
            task.succeeded();
        }
    }

    /// Anti-entropy: fetches newer copies from other nodes. While the catalog has no leader, its remaining replicas may
    /// be behind some node's copy. During an upgrade, the replica that this node reads may also omit rate limits that
    /// another node knows.
    pub(super) async fn compare_copies(&self, task: Task) -> Infallible {
        loop {
            sleep(FOLLOW_INTERVAL).await;
            let was_missed = self.was_missed.swap(false, Relaxed);
            let is_stuck =
                self.store.group(CATALOG).is_ok_and(|group| group.is_of_keyspaces() && !group.is_ready());
            if was_missed || is_stuck || self.query(false).lacks_rate_limits {
                futures::future::join_all(self.peers.others().map(|peer| self.take_newer_copy(peer))).await;
            }
            task.succeeded();
        }
    }

    async fn take_newer_copy(&self, peer: NodeId) {
        let hop = Hop::own(peer, COPY, GroupId(0), READ_TIME_MAX);
        let Ok(copy) = self.peers.forward::<CatalogCopy>(hop, &self.query(false)).await else { return };
        if copy.last_number == 0 {
            return;
        }
        let _guard = self.last_read.lock().await;
        if self.query(false).is_older_than(copy.generation, copy.index, copy.has_rate_limits) {
            // After a failure, the next change is saved.
            let _ = self.save_copy(copy).await;
        }
    }

    /// Answers [`COPY`], with nothing unless this node's copy is newer.
    pub(crate) fn answer_copy(&self, query: Bytes) -> Result<Vec<u8>, Failure> {
        let own = self.store.catalog();
        let is_newer =
            decode::<CatalogQuery>(query)?.is_older_than(own.generation, own.index, own.has_rate_limits);
        Ok(if is_newer { own.to_copy().encode_to_vec() } else { Vec::new() })
    }

    fn query(&self, is_fresh: bool) -> CatalogQuery {
        let known = self.store.catalog();
        let lacks_rate_limits = known.exists() && !known.has_rate_limits;
        CatalogQuery { generation: known.generation, index: known.index, is_fresh, lacks_rate_limits }
    }

    /// Reports to other nodes that the catalog exists, which nodes without a shard would not learn otherwise. Every
    /// replica does it, because the catalog may have no leader.
    pub(super) async fn announce(&self, task: Task) -> Infallible {
        loop {
            sleep(ANNOUNCE_INTERVAL).await;
            if self.store.group(CATALOG).is_ok_and(|group| group.is_of_keyspaces()) {
                futures::future::join_all(
                    self.peers.others().map(|peer| self.peers.ask_node::<()>(peer, FOLLOW)),
                )
                .await;
            }
            task.succeeded();
        }
    }

    /// Answers [`FOLLOW`].
    pub(crate) fn answer_follow(&self) -> Vec<u8> {
        self.is_announced.store(true, Relaxed);
        Vec::new()
    }

    /// Reads the catalog, linearizably if `is_fresh`. Returns `None` if it equals the copy.
    async fn read_catalog(&self, is_fresh: bool) -> Result<Option<CatalogCopy>, Failure> {
        let query = &self.query(is_fresh);
        let deadline = clock::now() + READ_TIME_MAX;
        let needs = if is_fresh { Needs::FreshRead } else { Needs::AnyReplica };
        let mut route = Route::new(&self.peers, Caller::default(), CATALOG, needs, deadline, 0);
        let attempt = |target| async move {
            let left = deadline.saturating_duration_since(clock::now());
            match target {
                Target::Here => self.read_catalog_here(query, deadline).await,
                Target::Peer(to) => {
                    let hop = Hop { deadline, ..Hop::own(to, READ, CATALOG, left - margin(left)) };
                    self.peers.forward(hop, query).await
                }
            }
        };
        let copy = route.run(attempt).await?;
        Ok(query.is_changed_by(&copy).then_some(copy))
    }

    /// Answers [`READ`].
    pub(crate) async fn answer_read(&self, query: Bytes, deadline: Instant) -> Result<Vec<u8>, Failure> {
        Ok(self.read_catalog_here(&decode(query)?, deadline).await?.encode_to_vec())
    }

    async fn read_catalog_here(
        &self,
        query: &CatalogQuery,
        deadline: Instant,
    ) -> Result<CatalogCopy, Failure> {
        let group = self.store.group(CATALOG)?;
        if !group.is_of_keyspaces() {
            // A numbered group has the id, so there is no catalog.
            return Ok(CatalogCopy::default());
        }
        let read = |tree: &Tree, _| {
            let generation = group.generation();
            let index = tree.nearest(b"").meta().update_index;
            let is_known = (generation, index) == (query.generation, query.index) && !query.lacks_rate_limits;
            CatalogCopy {
                generation,
                index,
                ..if is_known { CatalogCopy::default() } else { contents(tree) }
            }
        };
        let consistency = if query.is_fresh { Consistency::Linearizable } else { Consistency::Stale };
        let found = group.read_tree(consistency, deadline, read).await?.0;
        let own = self.store.catalog();
        // After a crash, a replica without a leader may not have applied what its node already knows.
        let is_behind = !query.is_fresh && own.generation == found.generation && own.index > found.index;
        let is_needed = own.generation != query.generation || own.index > query.index;
        Ok(if is_behind && is_needed { own.to_copy() } else { found })
    }
}

fn contents(tree: &Tree) -> CatalogCopy {
    let last_number = || str::from_utf8(tree.get(LAST_NUMBER.as_bytes()).ok()?.value()?).ok()?.parse().ok();
    let mut entries = Vec::<Vec<u8>>::new();
    let mut after = Some(Vec::new());
    while let Some(continuation) = &after {
        let page = tree
            .list(&ListQuery { key: ENTRIES.as_bytes(), continuation, ..ListQuery::default() })
            .unwrap_or_default();
        entries.extend(page.nodes.into_iter().map(|node| node.into_message(0).value().to_vec()));
        after = Some(page.continuation).filter(|next| !next.is_empty());
    }
    let rate_limits = entries.iter().filter_map(|entry| rate_limits_of(tree, entry)).collect();
    let replica_counts = entries.iter().filter_map(|entry| replica_count_of(tree, entry)).collect();
    CatalogCopy {
        last_number: last_number().unwrap_or(0),
        entries,
        rate_limits,
        replica_counts,
        has_rate_limits: true,
        ..CatalogCopy::default()
    }
}

/// The encoded replica count of an encoded entry. Programs of 0.25.0 leave that of a destroyed keyspace behind.
fn replica_count_of(tree: &Tree, entry: &[u8]) -> Option<Vec<u8>> {
    let keyspace = Keyspace::decode(entry).ok()?;
    let key = replica_count_key(&keyspace.name);
    let count = KeyspaceReplicas::decode(&tree.get(key.as_bytes()).ok()?.value()?[..]).ok()?;
    (count.number == keyspace.number).then(|| count.encode_to_vec())
}

/// The encoded limits of an encoded entry. Programs of 0.25.0 leave those of a destroyed keyspace behind.
fn rate_limits_of(tree: &Tree, entry: &[u8]) -> Option<Vec<u8>> {
    let keyspace = Keyspace::decode(entry).ok()?;
    let key = rate_limits_key(&keyspace.name);
    let limits = RateLimits::decode(&tree.get(key.as_bytes()).ok()?.value()?[..]).ok()?;
    (limits.number == keyspace.number && !limits.is_unlimited()).then(|| limits.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_same_index_is_news_only_if_it_adds_the_rate_limits() {
        for (lacks_rate_limits, has_rate_limits) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let query = CatalogQuery { generation: 1, index: 5, is_fresh: false, lacks_rate_limits };
            let answer = CatalogCopy { generation: 1, index: 5, has_rate_limits, ..CatalogCopy::default() };
            let is_news = lacks_rate_limits && has_rate_limits;
            assert_eq!(query.is_changed_by(&answer), is_news);
            assert_eq!(
                [4, 5, 6].map(|index| query.is_older_than(1, index, has_rate_limits)),
                [false, is_news, true]
            );
        }
    }
}
