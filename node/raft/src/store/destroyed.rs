//! Keeps a destroyed group from being resurrected when a disk is rolled back to an older copy.
//!
//! A node that carries out a `DestroyGroup` records the generation as *ended* in a tombstone. So do its peers, because
//! its own disk may be the one that is rolled back. Nothing else ends a generation: no move, and no revival. A replica
//! is dropped only if it is rolled back, a peer knows that its generation has ended, and no peer still has a replica
//! that counts in quorums.

use crate::group::Group;
use crate::store::admin::io_failure;
use crate::store::{Inner, Store, records};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::supervisor::Task;
use dtkv_node_base::{peer_v1 as peer, storage_v1 as pb};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

const ASK_INTERVAL: Duration = Duration::from_secs(2);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// What the answers of all peers say about some groups.
#[derive(Default)]
struct Verdicts {
    /// The groups whose generation some peer has recorded as ended, and no peer still holds.
    ended: BTreeSet<u32>,
    /// The groups whose leader does not count this node as a voter.
    left_out: BTreeSet<u32>,
}

/// Polls the peers, because some may have been down when this node started.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    loop {
        tokio::time::sleep(ASK_INTERVAL).await;
        let Some(store) = store.upgrade().map(Store) else { return };
        store.drop_destroyed().await;
        task.succeeded();
    }
}

impl Store {
    /// Destroys a replica and ends its generation. The caller holds `changing`.
    pub(super) async fn end_generation(&self, descriptor: &pb::Descriptor) -> Result<(), Failure> {
        let group_id = descriptor.group_id;
        let generation = descriptor.generation;
        self.destroy(descriptor, 0, true).await?;
        let last_index = self.tombstone_of(GroupId(group_id))?.last_index;
        let end = peer::GroupEnd { group_id, generation, last_index };
        self.record_end(&end).await?;
        for node in self.connected_peers() {
            let message = peer::Message { body: Some(Body::GroupEnd(end)), ..Default::default() };
            // Best effort: every other member notifies the peers too.
            let _ = self.0.transport.send(node, peer::Lane::Control, message);
        }
        Ok(())
    }

    /// Records a peer's report that a generation has ended. A replica here stays until this node gets the request too.
    pub(super) async fn on_generation_ended(self, end: peer::GroupEnd) {
        let _changing = self.0.changing.lock().await;
        if let Err(failure) = self.record_end(&end).await {
            tracing::warn!(group = end.group_id, %failure, "cannot record that the group was destroyed");
        }
    }

    async fn record_end(&self, end: &peer::GroupEnd) -> Result<(), Failure> {
        let known = self.tombstone_of(GroupId(end.group_id))?;
        let mut tombstone = known.clone();
        self.raise_destroyed_index(&mut tombstone, end.last_index);
        if !tombstone.ended_generations.contains(&end.generation) {
            tombstone.ended_generations.push(end.generation);
        }
        if tombstone == known {
            return Ok(());
        }
        self.0.engine.write(vec![records::replica_tombstone_op(&tombstone)]).await.map_err(io_failure)
    }

    /// Answers a peer's query whether this node holds these generations, or knows that they have ended.
    pub(super) fn fates(&self, asker: NodeId, query: &peer::FateQuery) -> peer::Fates {
        let mut fates = peer::Fates::default();
        for (&id, generation) in &query.generations {
            let group = self.group(GroupId(id));
            if let Some(group) =
                group.ok().filter(|it| it.generation() == *generation && !it.is_rolled_back())
            {
                fates.held.push(id);
                if group.is_leader() && group.is_ready() && !group.voter_nodes().contains(&asker) {
                    fates.left_out.push(id);
                }
            } else if self.tombstone_of(GroupId(id)).is_ok_and(|it| it.ended_generations.contains(generation))
            {
                fates.ended.push(id);
            }
        }
        fates
    }

    /// Drops the replicas that an older copy of the disk has brought back after their groups were destroyed.
    pub(super) async fn drop_destroyed(&self) {
        if !self.may_have_lost_replicas() {
            return;
        }
        let rolled_back: Vec<Group> = self.groups().into_iter().filter(Group::is_rolled_back).collect();
        let Verdicts { ended, left_out } =
            self.ask_for_fates(rolled_back.iter().map(|group| (group.id().0, group.generation()))).await;
        rolled_back.iter().for_each(|group| group.set_left_out(left_out.contains(&group.id().0)));
        for group in rolled_back.iter().filter(|group| ended.contains(&group.id().0)) {
            if let Err(failure) = self.drop_replica(group).await {
                tracing::warn!(group = %group.id(), %failure, "cannot drop the replica of a destroyed group");
            }
        }
    }

    async fn drop_replica(&self, group: &Group) -> Result<(), Failure> {
        let _changing = self.0.changing.lock().await;
        let descriptor = records::descriptor(&self.0.engine, group.id()).map_err(io_failure)?;
        // The replica may have been replaced, or have caught up, since the query.
        match descriptor.filter(|it| it.generation == group.generation() && group.is_rolled_back()) {
            Some(descriptor) => {
                tracing::warn!(group = %group.id(), "dropping a replica: its group was destroyed after this copy of the disk was made");
                self.end_generation(&descriptor).await
            }
            None => Ok(()),
        }
    }

    /// Asks the peers whether this generation has ended, because a rolled-back disk may have lost its tombstones. If it
    /// were created again, it would still count as ended.
    pub(super) async fn check_not_ended(&self, descriptor: &pb::Descriptor) -> Result<(), Failure> {
        let pb::Descriptor { group_id, generation, .. } = *descriptor;
        if self.may_have_lost_replicas()
            && !self.ask_for_fates([(group_id, generation)]).await.ended.is_empty()
        {
            let message =
                format!("g{group_id} was destroyed with this layout: create it with a new layout hash");
            return Err(Failure::new(Reason::GroupDestroyed, message));
        }
        Ok(())
    }

    async fn ask_for_fates(&self, generations: impl IntoIterator<Item = (u32, u64)>) -> Verdicts {
        let query = peer::FateQuery { generations: generations.into_iter().collect() };
        if query.generations.is_empty() {
            return Verdicts::default();
        }
        let ask = |node| {
            let question = peer::Message { body: Some(Body::FateQuery(query.clone())), ..Default::default() };
            self.0.transport.call_within(ASK_TIMEOUT, node, peer::Lane::Control, question)
        };
        let mut ended = BTreeSet::new();
        let mut held = BTreeSet::new();
        let mut left_out = BTreeSet::new();
        for answer in join_all(self.connected_peers().into_iter().map(ask)).await.into_iter().flatten() {
            if let Some(Body::Fates(fates)) = answer.body {
                ended.extend(fates.ended);
                held.extend(fates.held);
                left_out.extend(fates.left_out);
            }
        }
        Verdicts { ended: &ended - &held, left_out }
    }

    pub(super) fn connected_peers(&self) -> Vec<NodeId> {
        self.other_nodes().filter(|node| self.0.transport.is_connected(*node)).collect()
    }
}
