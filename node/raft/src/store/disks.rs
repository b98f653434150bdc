//! Rollback detection for disks: persists the stamps (last acknowledged writes) that `transport::disks` exchanges with
//! peers, and recreates the replicas that a rolled-back disk has lost.

use crate::group::Group;
use crate::store::{Inner, Store, records};
use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::keyspace::numbers_of;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{FlowId, GroupId, NodeId};
use dtkv_node_base::peer_v1 as peer;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_base::supervisor::Task;
use dtkv_node_engine::{Durability, Write};
use dtkv_node_net::transport::{Feature, ReplySender};
use futures::future::join_all;
use std::io;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a silent peer may delay the start of this node.
const GREETING_MAX: Duration = Duration::from_secs(1);
/// How long the other members may take to say whether a group is new.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle node writes this often. Otherwise a peer that went down before the next write could not recognize an
/// older copy of the disk.
const STAMP_INTERVAL: Duration = Duration::from_secs(5);

/// Saves what has changed, until the store is dropped.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    let parts =
        store.upgrade().map(|inner| (inner.transport.disks().clone(), inner.options.roll_call.interval));
    let Some((disks, interval)) = parts else { return };
    let mut stamp = 0;
    let mut stamped_at = clock::now();
    loop {
        let is_new_era = tokio::time::timeout(interval, disks.new_era()).await.is_ok();
        let Some(store) = store.upgrade().map(Store) else { return };
        store.stop_if_removed().await;
        if is_new_era {
            if let Some(history) = disks.history()
                && !planted::has(Mistake::GoingBackForgotten)
            {
                // Without a flow, so that no vote or entry overtakes it.
                store.0.engine.submit(Write { ops: vec![records::disk_history_op(&history)], done: None });
            }
            store.groups().iter().for_each(Group::touch);
        }
        for node in disks.take_rolled_back_peers() {
            store.groups().iter().for_each(|group| group.on_node_rolled_back(node));
        }
        if !store.is_disk_stalled() {
            store.save_peer_disks();
        }
        let acknowledged = store.0.engine.acknowledged().load(Ordering::Acquire);
        if acknowledged != stamp || stamped_at.elapsed() >= STAMP_INTERVAL {
            if acknowledged == stamp {
                store.advance_stamp();
            }
            stamp = acknowledged;
            stamped_at = clock::now();
        }
        task.succeeded();
    }
}

impl Store {
    /// Records this start on disk. No stream may be opened before.
    pub(super) async fn begin_run(&self) -> io::Result<()> {
        let engine = &self.0.engine;
        let mut history = records::disk_history(engine)?;
        dtkv_node_net::transport::begin_run(&mut history, engine.sequence());
        engine.write(vec![records::disk_history_op(&history)]).await?;
        self.0.transport.disks().open(history, records::peer_disks(engine)?, engine.acknowledged());
        Ok(())
    }

    /// Exchanges hellos with every reachable peer, because any of them may know that this disk was rolled back. A
    /// silent peer delays the start no longer than a replica waits with its first vote.
    pub(super) async fn greet_peers(self) {
        let timeout = Duration::from_millis(self.0.options.group.election_timeout_min_ms).min(GREETING_MAX);
        let peers = self.0.transport.book().list().into_iter();
        let peers = peers.filter(|peer| !peer.tombstone && peer.node != self.node_id());
        if !self.cluster_id().is_empty() {
            join_all(peers.map(|peer| self.0.transport.greet(peer.node, timeout))).await;
        }
    }

    /// Persists the stamps of the peers. Nobody waits for this write, so it does not change this node's own stamp, and
    /// idle nodes do not keep each other writing.
    pub(super) fn save_peer_disks(&self) {
        if let Some(news) = self.0.transport.disks().take_peer_changes() {
            let ops = vec![records::peer_disks_op(&news)];
            self.0.engine.submit_in(FlowId::NODE, Write { ops, done: None });
        }
    }

    /// Advances the stamp of an idle node by a write. This requires `fsync`: otherwise a power cut could lose the
    /// write, and the node would count as rolled back. A fenced process sends no stamps, and leaves its disk alone.
    fn advance_stamp(&self) {
        let is_due = self.0.engine.durability() == Durability::Fsync && !self.is_disk_late();
        if is_due && !self.0.transport.is_fenced() && !planted::has(Mistake::IdleDiskStandsStill) {
            let ops = self.0.transport.disks().history().iter().map(records::disk_history_op).collect();
            self.0.engine.submit_in(FlowId::NODE, Write { ops, done: Some(Box::new(drop)) });
        }
    }

    /// Whether this node may have had replicas that it does not remember.
    pub(super) fn may_have_lost_replicas(&self) -> bool {
        self.0.transport.disks().era() > 0
    }

    /// Recreates a lost replica to which a leader is sending entries. `committed` is that leader's commit index.
    pub(super) async fn create_lost_replica(
        self,
        leader: NodeId,
        group_id: u32,
        generation: u64,
        is_of_keyspaces: bool,
        committed: u64,
    ) {
        let layout = if is_of_keyspaces {
            self.lost_layout(leader, group_id, generation).await
        } else {
            Some(String::new())
        };
        // The next entries lead to another attempt.
        let Some(layout_hash) = layout else { return };
        let _changing = self.0.changing.lock().await;
        if matches!(records::descriptor(&self.0.engine, GroupId(group_id)), Ok(None)) {
            let descriptor = pb::Descriptor { group_id, generation, layout_hash, ..Default::default() };
            // After a removal in this era, nothing was lost, and the entries are merely late.
            let tombstone = records::replica_tombstone(&self.0.engine, GroupId(group_id));
            let may_be_outdated =
                matches!(tombstone, Ok(Some(it)) if it.era < self.0.transport.disks().era());
            let config_index = if may_be_outdated { committed.saturating_sub(1) } else { 0 };
            if let Err(failure) = self.create(&descriptor, config_index, None, true).await
                && self.0.transport.disks().record_not_created(GroupId(group_id))
            {
                tracing::warn!(
                    group = group_id,
                    %failure,
                    "cannot create a replica that the disk may have lost; if dtkv status misses it, remove this node \
                     from the group with dtkv group change, then add it again with dtkv group add-learner"
                );
            }
        }
    }

    /// The layout hash for a lost replica of a shard or the catalog. The child of a split needs its origin, which only
    /// its other replicas know. Returns None if the leader does not answer.
    async fn lost_layout(&self, leader: NodeId, group_id: u32, generation: u64) -> Option<String> {
        let is_before_splits = !self.0.transport.supports(leader, Feature::LayoutQueries);
        if is_before_splits || numbers_of(group_id).is_none_or(|(_, shard)| shard == 0) {
            return Some(LAYOUT_PREFIX.to_owned());
        }
        let question = peer::Message { group_id, generation, call: 0, body: Some(Body::LayoutQuery(true)) };
        let call = self.0.transport.call_within(ASK_TIMEOUT, leader, peer::Lane::Control, question);
        let answer = call.await.ok()?;
        match answer.body? {
            Body::Layout(layout_hash) => Some(layout_hash),
            _ => None,
        }
    }

    /// Answers the `LayoutQuery` of another node.
    pub(super) fn answer_layout(&self, question: &peer::Message, reply: &ReplySender) {
        let body = match records::descriptor(&self.0.engine, GroupId(question.group_id)) {
            Ok(Some(found)) if found.generation == question.generation => Body::Layout(found.layout_hash),
            _ => Body::Refused("this node has no replica of that generation".to_owned()),
        };
        reply.send(peer::Message { body: Some(body), ..*question });
    }

    /// Whether a group that is being bootstrapped has had a leader already, so that this node may have lost a replica
    /// of it.
    pub(super) async fn may_have_lost(&self, group: &pb::Descriptor) -> Result<bool, Failure> {
        if !self.may_have_lost_replicas() {
            return Ok(false);
        }
        let ask = async |node: NodeId| {
            let group_id = group.group_id;
            let generation = group.generation;
            let body = Body::HistoryQuery(true);
            let question = peer::Message { group_id, generation, call: 0, body: Some(body) };
            match self.0.transport.call_within(ASK_TIMEOUT, node, peer::Lane::Control, question).await {
                Ok(answer) => Ok(answer.body != Some(Body::HasHistory(false))),
                Err(failure) => Err(Failure::precondition(format!(
                    "the disk of {} once went back in time, so {node} must confirm that g{group_id} is new: {}; \
                     nothing was changed, try again when it responds",
                    self.node_id(),
                    failure.message
                ))),
            }
        };
        let others = group.members.iter().map(|id| NodeId(*id)).filter(|node| *node != self.node_id());
        let answers = join_all(others.map(ask)).await;
        if answers.iter().any(|answer| matches!(answer, Ok(true))) {
            return Ok(true);
        }
        answers.into_iter().try_for_each(|answer| answer.map(drop)).map(|()| false)
    }

    /// Answers the `HistoryQuery` of another node.
    pub(super) fn answer_history(&self, question: &peer::Message, reply: &ReplySender) {
        let id = GroupId(question.group_id);
        let has_history = match self.group(id) {
            Ok(group) => group.generation() == question.generation && group.status_now().last_term > 0,
            Err(_) => self.0.failed.read().contains_key(&id),
        };
        reply.send(peer::Message { body: Some(Body::HasHistory(has_history)), ..*question });
    }
}
