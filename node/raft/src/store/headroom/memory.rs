//! Recovers from a lack of memory: returns free pages, and loads the replicas that fit again.

mod backoff;

use crate::group::Group;
use crate::store::{Inner, Store, records};
use backoff::Backoff;
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::release_pages;
use dtkv_node_base::supervisor::Task;
use rustc_hash::FxHashMap;
use std::io;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How often free pages are returned and unloaded replicas are considered.
const RECOVERY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a replica that fits waits for unloaded replicas on nodes with lower ids to load first. Those may never fit.
const LOWER_IDS_WAIT_MAX: Duration = Duration::from_secs(60);

impl Store {
    pub(super) fn unloaded_groups(&self) -> Vec<Group> {
        if !self.memory().has_ever_unloaded() {
            return Vec::new();
        }
        self.0.groups.read().values().filter(|group| group.unloaded_bytes().is_some()).cloned().collect()
    }

    /// Whether a serving group would lose its quorum during a reload of this replica, which does not vote meanwhile.
    fn is_needed_by(&self, group: &Group, defers_to_lower_ids: bool) -> bool {
        let me = self.node_id();
        let id = group.id();
        let leader = group.leader();
        let voters = group.voter_nodes();
        let is_unloaded = |node: NodeId| self.0.member_headroom.is_unloaded(node, id);
        let stays = |node: NodeId| {
            self.0.transport.is_connected(node) && !(defers_to_lower_ids && node < me && is_unloaded(node))
        };
        leader.is_some_and(|leader| leader != me && !is_unloaded(leader)) && is_needed(me, &voters, stays)
    }

    /// Starts an unloaded replica again, which loads its stored state and applies its log.
    async fn reload(&self, id: GroupId) -> io::Result<()> {
        let _changing = self.0.changing.lock().await;
        let (Ok(group), Some(descriptor)) = (self.group(id), records::descriptor(&self.0.engine, id)?) else {
            return Ok(());
        };
        if self.0.is_stopping.load(Ordering::Relaxed) || !group.stop_if_unloaded().await? {
            return Ok(());
        }
        tracing::info!(group = %id, "loading the replica, which now fits into memory");
        self.replace_group(&descriptor).await.map(drop)
    }
}

/// Whether the other voters that stay are no majority. With fewer than three voters, waiting would not change that.
fn is_needed(me: NodeId, voters: &[NodeId], stays: impl Fn(NodeId) -> bool) -> bool {
    let others = voters.iter().filter(|node| **node != me && stays(**node)).count();
    voters.len() >= 3 && voters.contains(&me) && others <= voters.len() / 2
}

/// Returns free pages to the system while memory is short, until the store is dropped.
pub(in crate::store) async fn release(store: Weak<Inner>, task: Task) {
    let mut released = (0, clock::now());
    while let Some((memory, interval)) =
        store.upgrade().map(|inner| (inner.options.memory.clone(), inner.options.tick_interval))
    {
        memory.short().await;
        // Large entries leave many free pages behind, so skip the interval while usage keeps growing.
        let used = memory.state().used_bytes;
        if memory.wants_pages_back() && (used > released.0 || released.1.elapsed() >= RECOVERY_INTERVAL) {
            release_pages().await;
            memory.refresh();
            released = (memory.state().used_bytes, clock::now());
        }
        task.succeeded();
        tokio::time::sleep(interval).await;
    }
}

/// Loads the replicas that fit again, until the store is dropped.
pub(in crate::store) async fn recover(store: Weak<Inner>, task: Task) {
    let mut backoff = Backoff::default();
    let mut fits_since = FxHashMap::<GroupId, Instant>::default();
    loop {
        tokio::time::sleep(RECOVERY_INTERVAL).await;
        let Some(store) = store.upgrade().map(Store) else { return };
        backoff.expire(clock::now());
        let fits = |group: &Group| {
            group.unloaded_bytes().is_some_and(|bytes| bytes < store.memory().load_capacity())
        };
        fits_since.retain(|id, _| store.group(*id).is_ok_and(|group| fits(&group)));
        for group in store.unloaded_groups() {
            let id = group.id();
            if !backoff.is_due(id, clock::now()) || !fits(&group) {
                continue;
            }
            let waited = fits_since.entry(id).or_insert_with(clock::now).elapsed();
            if store.is_needed_by(&group, waited < LOWER_IDS_WAIT_MAX) {
                continue;
            }
            drop(group);
            let began = clock::now();
            if let Err(error) = store.reload(id).await {
                tracing::error!(group = %id, %error, "cannot open the replica; the others still serve");
            }
            store.memory().refresh();
            backoff.record(id, began, clock::now());
        }
        task.succeeded();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_needed_while_the_others_are_no_majority() {
        let needed = |me, voters: u64, away: &[u64]| {
            let voters: Vec<NodeId> = (1..=voters).map(NodeId).collect();
            is_needed(NodeId(me), &voters, |node| !away.contains(&node.0))
        };
        assert!(needed(3, 3, &[2]) && needed(3, 4, &[2]) && needed(3, 5, &[1, 2]));
        assert!(!needed(3, 3, &[]) && !needed(3, 5, &[2]));
        assert!(!needed(2, 2, &[]) && !needed(4, 3, &[1, 2]));
    }
}
