//! Follows the catalog, and looks up names in this node's copy of it.
//!
//! A cluster without keyspaces sends no message for this: nodes follow the catalog only once they have heard of it.

use crate::access::{Need, Pass};
use crate::caller::{Caller, margin};
use crate::calls::forward::{Hop, Route, Target};
use crate::calls::{Needs, decode};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::catalog::{ENTRIES, LAST_NUMBER, rate_limits_key};
use dtkv_contract::keyspace::{CATALOG_GROUP, check_name};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::keyspace::{Kind, State};
use dtkv_contract::v1::{self, Consistency, Keyspace, RateLimits};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::storage_v1::CatalogCopy;
use dtkv_node_base::supervisor::Task;
use dtkv_node_machine::tree::{ListQuery, Tree};
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout_at};

/// The methods with which a node reads the catalog from another one, and learns that there is one.
pub(crate) const READ: &str = "Catalog";
pub(crate) const FOLLOW: &str = "FollowCatalog";
/// The method with which it asks for the copy of another node.
pub(crate) const COPY: &str = "CatalogCopy";

const CATALOG: GroupId = GroupId(CATALOG_GROUP);
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(4);
const AHEAD_INTERVAL: Duration = Duration::from_millis(50);
/// Enough for an election.
const READ_TIME_MAX: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(crate) struct Follower {
    is_announced: AtomicBool,
    /// A caller has waited for the catalog in vain since the copies were last compared.
    was_missed: AtomicBool,
    /// When the last fresh read began, and its result. Locked while the copy changes, so that it never goes back.
    last_read: Mutex<Option<(Instant, Result<(), Failure>)>>,
}

/// Names the copy that the node has. If that is current, the answer has no entries.
#[derive(Message)]
struct Question {
    #[prost(uint64, tag = "1")]
    generation: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(bool, tag = "3")]
    is_fresh: bool,
    /// The copy was made by 0.25.0 or earlier, so one of the same index is news if it has the rate limits.
    #[prost(bool, tag = "4")]
    lacks_rate_limits: bool,
}

impl Question {
    /// Only the leader of the catalog can say which of two generations is the newer one.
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

impl Service {
    /// The keyspace of this name, if it is ready.
    pub(crate) async fn resolve(
        &self,
        name: &str,
        is_fresh: bool,
        deadline: Instant,
    ) -> Result<Arc<Keyspace>, Failure> {
        let look =
            || usable(name, self.0.store.catalog().named(name)).map(|entry| self.0.store.current_map(&entry));
        if !is_fresh && let Ok(keyspace) = look() {
            return Ok(keyspace);
        }
        // Its clients would believe that the keyspace is gone, and not ask another node.
        if self.0.store.cluster_id().is_empty() {
            let message =
                "this node has not joined a cluster yet; ask another node, or see dtkv cluster init --help";
            return Err(Failure::new(Reason::GroupNotReady, message));
        }
        let refresh = async {
            tokio::select! {
                biased;
                () = self.ahead_of_catalog(name) => Ok(()),
                refreshed = self.refresh_catalog(deadline) => refreshed,
            }
        };
        Box::pin(refresh).await.and_then(|()| look())
    }

    /// Waits until this node knows of a split that its copy lacks. The catalog may have no quorum, and has no newer map.
    async fn ahead_of_catalog(&self, name: &str) {
        let store = &self.0.store;
        while store.catalog().named(name).is_none_or(|entry| store.current_map(entry).shards == entry.shards)
        {
            sleep(AHEAD_INTERVAL).await;
        }
    }

    /// The same for a caller.
    pub(crate) async fn show_keyspace(
        &self,
        caller: Caller,
        pass: &Pass,
        name: &str,
        is_fresh: bool,
    ) -> Result<Arc<Keyspace>, Failure> {
        check_name(name).map_err(|rule| Failure::invalid(rule).in_field("name"))?;
        if !pass.may_see(name) {
            pass.check_keyspace(name, |need| need(Need::Group))?;
        }
        self.resolve(name, is_fresh, self.deadline_of(caller)).await
    }

    /// What a caller may see of the copy.
    pub(crate) fn visible_keyspaces(&self, pass: &Pass) -> v1::ListKeyspacesResponse {
        let catalog = self.0.store.catalog();
        let (seen, hidden): (Vec<&Arc<Keyspace>>, Vec<_>) =
            catalog.all().partition(|keyspace| pass.may_see(&keyspace.name));
        let shown = |entry: &Arc<Keyspace>| {
            if pass.may_operate() { Keyspace::clone(entry) } else { entry.without_keys() }
        };
        let limits = seen.iter().map(|keyspace| catalog.rate_limits(keyspace.number));
        let rate_limits = limits.filter(|limits| !limits.is_unlimited()).collect();
        let keyspaces = seen.into_iter().map(shown).collect();
        let (hidden, last_number) = (hidden.len() as u32, catalog.last_number);
        v1::ListKeyspacesResponse { keyspaces, hidden, last_number, rate_limits }
    }

    /// Makes the copy as new as the catalog is now. Callers that wait share one read.
    pub(crate) async fn refresh_catalog(&self, deadline: Instant) -> Result<(), Failure> {
        let asked = clock::now();
        let refresh = async {
            let mut last = self.0.catalog.last_read.lock().await;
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
        self.0.catalog.was_missed.store(true, Relaxed);
        let message =
            format!("the catalog of keyspaces cannot be read; try again, and see dtkv status: {why}");
        Err(Failure::new(Reason::GroupNotReady, message))
    }

    async fn update_copy(&self) -> Result<(), Failure> {
        match self.read_catalog(true).await {
            // The copies may be all that is left to rebuild it from.
            Ok(Some(copy)) if copy.last_number == 0 && self.0.store.catalog().last_number > 0 => {
                Err(Failure::precondition("it was replaced by an empty one"))
            }
            Ok(Some(copy)) => self.save_copy(copy).await,
            Err(failure) if failure.reason != Reason::GroupNotFound || self.has_heard_of_catalog() => {
                Err(failure)
            }
            Ok(None) | Err(_) => Ok(()),
        }
    }

    async fn save_copy(&self, copy: CatalogCopy) -> Result<(), Failure> {
        self.0.store.save_catalog(copy, || self.update_rate_limits()).await
    }

    fn has_heard_of_catalog(&self) -> bool {
        self.0.catalog.is_announced.load(Relaxed) || self.0.store.knows_catalog()
    }

    /// Any replica will do, so a node can get its first copy while the catalog has no quorum.
    pub(crate) async fn follow_catalog(&self, task: Task) -> Infallible {
        loop {
            sleep(FOLLOW_INTERVAL).await;
            if self.has_heard_of_catalog()
                && let Ok(Some(copy)) = self.read_catalog(false).await
            {
                let _turn = self.0.catalog.last_read.lock().await;
                let known = self.0.store.catalog();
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

    /// While the catalog has no leader, the replicas that are left may know less than the copy of some other node.
    /// During an upgrade, the replica that this node reads may also leave out rate limits that another node knows.
    pub(crate) async fn compare_copies(&self, task: Task) -> Infallible {
        loop {
            sleep(FOLLOW_INTERVAL).await;
            let was_missed = self.0.catalog.was_missed.swap(false, Relaxed);
            let is_stuck =
                self.0.store.group(CATALOG).is_ok_and(|group| group.is_of_keyspaces() && !group.is_ready());
            if was_missed || is_stuck || self.question(false).lacks_rate_limits {
                futures::future::join_all(self.peers().map(|peer| self.take_newer_copy(peer))).await;
            }
            task.succeeded();
        }
    }

    async fn take_newer_copy(&self, peer: NodeId) {
        let hop = Hop::own(peer, COPY, GroupId(0), READ_TIME_MAX);
        let Ok(copy) = self.forward::<CatalogCopy>(hop, &self.question(false)).await else { return };
        if copy.last_number == 0 {
            return;
        }
        let _turn = self.0.catalog.last_read.lock().await;
        if self.question(false).is_older_than(copy.generation, copy.index, copy.has_rate_limits) {
            // After a failure, the next change is saved.
            let _ = self.save_copy(copy).await;
        }
    }

    /// Answers [`COPY`], with nothing unless this node's copy is newer.
    pub(crate) fn answer_copy(&self, question: Bytes) -> Result<Vec<u8>, Failure> {
        let own = self.0.store.catalog();
        let is_newer =
            decode::<Question>(question)?.is_older_than(own.generation, own.index, own.has_rate_limits);
        Ok(if is_newer { own.to_copy().encode_to_vec() } else { Vec::new() })
    }

    fn question(&self, is_fresh: bool) -> Question {
        let known = self.0.store.catalog();
        let lacks_rate_limits = known.exists() && !known.has_rate_limits;
        Question { generation: known.generation, index: known.index, is_fresh, lacks_rate_limits }
    }

    /// For the nodes that have no shard. Every replica does it, because the catalog may have no leader.
    pub(crate) async fn announce_catalog(&self, task: Task) -> Infallible {
        loop {
            sleep(ANNOUNCE_INTERVAL).await;
            if self.0.store.group(CATALOG).is_ok_and(|group| group.is_of_keyspaces()) {
                futures::future::join_all(self.peers().map(|peer| self.ask_node::<()>(peer, FOLLOW))).await;
            }
            task.succeeded();
        }
    }

    /// Answers [`FOLLOW`].
    pub(crate) fn note_catalog(&self) -> Vec<u8> {
        self.0.catalog.is_announced.store(true, Relaxed);
        Vec::new()
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = NodeId> + use<> {
        let me = self.0.store.node_id();
        self.nodes().into_iter().map(|node| NodeId(node.node_id)).filter(move |node| *node != me)
    }

    /// None if it equals the copy.
    async fn read_catalog(&self, is_fresh: bool) -> Result<Option<CatalogCopy>, Failure> {
        let (question, deadline) = (self.question(is_fresh), clock::now() + READ_TIME_MAX);
        let needs = if is_fresh { Needs::FreshRead } else { Needs::AnyReplica };
        let mut route = Route::new(self, Caller::default(), CATALOG, needs, deadline, 0);
        let mut target = route.first().await?;
        loop {
            let left = deadline.saturating_duration_since(clock::now());
            let answer = match target {
                Target::Here => self.read_catalog_here(&question, deadline).await,
                Target::Peer(to) => {
                    self.forward(
                        Hop { deadline, ..Hop::own(to, READ, CATALOG, left - margin(left)) },
                        &question,
                    )
                    .await
                }
            };
            match answer {
                Ok(copy) => return Ok(question.is_changed_by(&copy).then_some(copy)),
                Err(failure) => target = route.after(target, failure).await?,
            }
        }
    }

    /// Answers [`READ`].
    pub(crate) async fn answer_catalog(
        &self,
        question: Bytes,
        deadline: Instant,
    ) -> Result<Vec<u8>, Failure> {
        Ok(self.read_catalog_here(&decode(question)?, deadline).await?.encode_to_vec())
    }

    async fn read_catalog_here(
        &self,
        question: &Question,
        deadline: Instant,
    ) -> Result<CatalogCopy, Failure> {
        let group = self.0.store.group(CATALOG)?;
        if !group.is_of_keyspaces() {
            // A numbered group has the id, so there is no catalog.
            return Ok(CatalogCopy::default());
        }
        let read = |tree: &Tree, _| {
            let (generation, index) = (group.generation(), tree.nearest(b"").meta().update_index);
            let is_known =
                (generation, index) == (question.generation, question.index) && !question.lacks_rate_limits;
            CatalogCopy {
                generation,
                index,
                ..if is_known { CatalogCopy::default() } else { contents(tree) }
            }
        };
        let consistency = if question.is_fresh { Consistency::Linearizable } else { Consistency::Stale };
        let (found, own) = (group.read_tree(consistency, deadline, read).await?.0, self.0.store.catalog());
        // After a crash, a replica without a leader may not have applied what its node already knows.
        let is_behind = !question.is_fresh && own.generation == found.generation && own.index > found.index;
        let is_needed = own.generation != question.generation || own.index > question.index;
        Ok(if is_behind && is_needed { own.to_copy() } else { found })
    }
}

fn contents(tree: &Tree) -> CatalogCopy {
    let last_number = || str::from_utf8(tree.get(LAST_NUMBER.as_bytes()).ok()?.value()?).ok()?.parse().ok();
    let (mut entries, mut after) = (Vec::<Vec<u8>>::new(), Some(Vec::new()));
    while let Some(continuation) = &after {
        let page = tree
            .list(&ListQuery { key: ENTRIES.as_bytes(), continuation, ..ListQuery::default() })
            .unwrap_or_default();
        entries.extend(page.nodes.into_iter().map(|node| node.into_message(0).value().to_vec()));
        after = Some(page.continuation).filter(|next| !next.is_empty());
    }
    let rate_limits = entries.iter().filter_map(|entry| rate_limits_of(tree, entry)).collect();
    let last_number = last_number().unwrap_or(0);
    CatalogCopy { last_number, entries, rate_limits, has_rate_limits: true, ..CatalogCopy::default() }
}

/// The encoded limits of an encoded entry. Programs of 0.25.0 leave those of a destroyed keyspace behind.
fn rate_limits_of(tree: &Tree, entry: &[u8]) -> Option<Vec<u8>> {
    let keyspace = Keyspace::decode(entry).ok()?;
    let key = rate_limits_key(&keyspace.name);
    let limits = RateLimits::decode(&tree.get(key.as_bytes()).ok()?.value()?[..]).ok()?;
    (limits.number == keyspace.number && !limits.is_unlimited()).then(|| limits.encode_to_vec())
}

fn usable(name: &str, entry: Option<&Arc<Keyspace>>) -> Result<Arc<Keyspace>, Failure> {
    let (reason, why) = match entry.map(|keyspace| (keyspace, keyspace.state())) {
        None => (Reason::KeyspaceNotFound, "does not exist; dtkv keyspace ls lists those that do"),
        Some((_, State::Destroying)) => (Reason::KeyspaceNotFound, "is being destroyed"),
        Some((keyspace, _)) if Kind::try_from(keyspace.kind).is_err() => {
            (Reason::Precondition, "is of a kind that this node does not know; upgrade the node")
        }
        Some((_, State::Creating)) => (
            Reason::GroupNotReady,
            "is still being created or restored; if that was interrupted, run it again",
        ),
        Some((keyspace, State::Ready)) => return Ok(keyspace.clone()),
    };
    Err(Failure::new(reason, format!("keyspace {name} {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_same_index_is_news_only_if_it_adds_the_rate_limits() {
        for (lacks_rate_limits, has_rate_limits) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let question = Question { generation: 1, index: 5, is_fresh: false, lacks_rate_limits };
            let answer = CatalogCopy { generation: 1, index: 5, has_rate_limits, ..CatalogCopy::default() };
            let is_news = lacks_rate_limits && has_rate_limits;
            assert_eq!(question.is_changed_by(&answer), is_news);
            assert_eq!(
                [4, 5, 6].map(|index| question.is_older_than(1, index, has_rate_limits)),
                [false, is_news, true]
            );
        }
    }
}
