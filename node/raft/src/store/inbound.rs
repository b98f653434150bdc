//! Dispatches the messages and snapshots of peers: handles those for the node, and passes the others to the replica of
//! the right generation.

use crate::store::{Inner, Store, format};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_net::transport::{Inbound, NodeAddress, ReplySender, SnapshotSink};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::sync::Weak;

/// Receives what peers send to a store.
pub(super) struct StoreInbound(Weak<Inner>);

impl StoreInbound {
    pub(super) fn new(store: &Store) -> StoreInbound {
        StoreInbound(std::sync::Arc::downgrade(&store.0))
    }

    fn store(&self) -> Option<Store> {
        self.0.upgrade().map(Store)
    }
}

fn refuse(message: &pb::Message, reply: &ReplySender, why: String) {
    let body = Some(pb::message::Body::Refused(why));
    let group_id = message.group_id;
    let generation = message.generation;
    let call = message.call;
    reply.send(pb::Message { group_id, generation, call, body });
}

impl Inbound for StoreInbound {
    fn message(&self, from: NodeId, message: pb::Message, reply: ReplySender) {
        let Some(store) = self.store() else { return };
        store.hear_call(from);
        if let Some(pb::message::Body::RollCall(roll)) = &message.body {
            return store.answer_roll_call(from, roll, message.call, &reply);
        }
        if let Some(pb::message::Body::MemoryReport(report)) = message.body {
            return store.0.member_headroom.update(Some((from, report)));
        }
        if let Some(pb::message::Body::HistoryQuery(_)) = message.body {
            return store.answer_history(&message, &reply);
        }
        if let Some(pb::message::Body::LayoutQuery(_)) = message.body {
            return store.answer_layout(&message, &reply);
        }
        if let Some(pb::message::Body::GroupEnd(end)) = message.body {
            return drop(tokio::spawn(store.on_generation_ended(end)));
        }
        if let Some(pb::message::Body::FateQuery(query)) = &message.body {
            let body = Some(pb::message::Body::Fates(store.fates(from, query)));
            return reply.send(pb::Message { call: message.call, body, ..Default::default() });
        }
        if let Some(pb::message::Body::RecordsQuery(checksum)) = message.body {
            let body = Some(pb::message::Body::HasRecords(store.has_records(checksum)));
            return reply.send(pb::Message { call: message.call, body, ..Default::default() });
        }
        if let Some(pb::message::Body::GroupRecords(records)) = message.body {
            return drop(tokio::spawn(store.learn_records(records)));
        }
        if let Some(pb::message::Body::CreateReplica(create)) = message.body {
            tokio::spawn(async move {
                store.create_replica(message.group_id, message.generation, message.call, create, reply).await
            });
            return;
        }
        if let Err(failure) = store.reach_format(format::of_message(&message)) {
            return refuse(&message, &reply, failure.message);
        }
        match store.group(GroupId(message.group_id)) {
            Ok(group)
                if group.generation() == message.generation || planted::has(Mistake::GenerationIgnored) =>
            {
                group.contain("messages", || group.message(from, message, reply));
            }
            Ok(group) => {
                let why = format!(
                    "this node has another generation of {}: the group was destroyed and created again",
                    group.id()
                );
                refuse(&message, &reply, why);
            }
            Err(failure) => {
                if let Some(pb::message::Body::Append(append)) = &message.body
                    && store.may_have_lost_replicas()
                {
                    let committed = append.leader_commit.unwrap_or_default().index;
                    tokio::spawn(store.create_lost_replica(
                        from,
                        message.group_id,
                        message.generation,
                        append.of_keyspaces,
                        committed,
                    ));
                }
                refuse(&message, &reply, failure.message);
            }
        }
    }

    fn snapshot(
        &self,
        from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        let Some(store) = self.store() else {
            return async { Err(Failure::stopping("the node")) }.boxed();
        };
        async move {
            let group = store.group(GroupId(header.group_id))?;
            if group.generation() != header.generation {
                return Err(Failure::precondition(format!(
                    "{from} sent a snapshot of another generation of {}",
                    group.id()
                )));
            }
            if let Some(why) = group.refusal(header.vote.as_ref()) {
                return Err(Failure::precondition(why));
            }
            // Memory is no reason to refuse: the snapshot may be smaller than the state, and is loaded only if it fits.
            if group.is_damaged() {
                if group.unloaded_bytes().is_some() {
                    // An unloaded replica applies no removal, so only a new state frees its disk. Nothing has to be
                    // quarantined.
                } else if !store.0.engine.disk_space().is_low_at_base_reserve() {
                    // A repair may use the reserve for histories and renewals.
                } else {
                    store.check_disk_space().map_err(|failure| group.record_repair_failure(failure))?
                }
            } else if planted::has(Mistake::FullNodeRefusesSnapshot) {
                store.check_space()?
            } else if group.has_checkpoint() {
                // The snapshot may be smaller than the stored state that it replaces, so the disk is only checked for
                // each chunk.
            } else {
                store.check_disk_space()?
            }
            store.reach_format(header.format)?;
            group.touch();
            group.receive_snapshot(store.0.engine.clone(), header).await
        }
        .boxed()
    }

    fn peer_lost(&self, peer: NodeId) {
        if let Some(store) = self.store() {
            store.lose_node(peer);
        }
    }

    fn address_changed(&self, node: NodeAddress) {
        let Some(store) = self.store() else { return };
        tokio::spawn(async move {
            if let Err(error) = store.save_node(node.node).await {
                tracing::warn!(%error, "cannot save the address book");
            }
        });
    }
}
