//! The calls that nodes send each other for a split, and their answers.

use crate::caller::Caller;
use crate::calls::forward::{Hop, Route, Target};
use crate::calls::{Needs, SPLIT_COPY, decode};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::catalog::entry_key;
use dtkv_contract::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Code, Consistency, Keyspace};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::split_call::Call;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{ChangeEntry, ChildStep, SplitCall, SplitStep};
use dtkv_node_raft::group::split::{pack_step, time_to_carry};
use futures::future::join_all;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;

/// The method of these calls, except those with a piece of the copy.
pub(crate) const METHOD: &str = "Split";

const TIMEOUT: Duration = Duration::from_secs(5);
/// A node that misses an announcement gets the next one, or reads the catalog.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn child_step(attempt: u64, step: Step) -> Call {
    let is_copy = matches!(step, Step::Copy(_));
    Call::Step(ChildStep { attempt, step: SplitStep { step: Some(step) }.encode_to_vec().into(), is_copy })
}

impl Service {
    pub(super) async fn call_node(&self, node: NodeId, group: GroupId, call: Call) -> Result<u64, Failure> {
        self.call_target(self.target(node), group, call).await
    }

    pub(super) async fn call_leader(&self, group: GroupId, call: Call) -> Result<u64, Failure> {
        // Like a read, each call can be repeated after an unknown outcome.
        let mut route =
            Route::new(self, Caller::default(), group, Needs::FreshRead, clock::now() + TIMEOUT, 0);
        let mut target = route.first().await?;
        loop {
            match self.call_target(target, group, call.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => target = route.after(target, failure).await?,
            }
        }
    }

    async fn call_target(&self, target: Target, group: GroupId, call: Call) -> Result<u64, Failure> {
        match target {
            Target::Here => Box::pin(self.carry_out_call(group, call)).await,
            Target::Peer(to) => {
                let is_copy = matches!(&call, Call::Step(step) if step.is_copy);
                let method = if is_copy { SPLIT_COPY } else { METHOD };
                let timeout = TIMEOUT + time_to_carry(call.encoded_len());
                self.forward(Hop::own(to, method, group, timeout), &SplitCall { call: Some(call) }).await
            }
        }
    }

    /// Gives all nodes the number of shards that the keyspace of a group has.
    pub(super) async fn announce(&self, group: GroupId, shards: u32) {
        let calls = self
            .nodes()
            .into_iter()
            .map(|node| self.call_node(NodeId(node.node_id), group, Call::Announce(shards)));
        let _ = tokio::time::timeout(ANNOUNCE_TIMEOUT, join_all(calls)).await;
    }

    /// The open shards of a group's keyspace on all nodes that this one reaches. The catalog may have lost some.
    pub(crate) async fn open_shards(&self, group: GroupId, lost: &[u64]) -> Result<u64, Failure> {
        let mut open = self.0.store.open_shards(group).await?;
        // There may be no connection yet to a node that shares no group with this one.
        let peers = Vec::from_iter(
            self.peers().filter(|peer| numbers_of(group.0).is_some() && !lost.contains(&peer.0)),
        );
        let answers =
            join_all(peers.iter().map(|peer| self.call_node(*peer, group, Call::OpenShards(true)))).await;
        for (peer, answer) in peers.into_iter().zip(answers) {
            match answer {
                // These two are the failures of a call that did not arrive.
                Err(Failure { reason: Reason::GroupNotReady | Reason::Timeout, .. })
                    if !self.0.transport.is_connected(peer) => {}
                // It is of a release without splits.
                Err(failure) if failure.reason == Reason::Precondition => {}
                answer => open |= answer?,
            }
        }
        Ok(open)
    }

    /// The entry for the keyspace of a shard, as the catalog has it now.
    pub(super) async fn fresh_entry(&self, shard: GroupId) -> Result<Arc<Keyspace>, Failure> {
        self.refresh_catalog(clock::now() + TIMEOUT).await?;
        let entry =
            self.0.store.catalog().of_group(shard.0).filter(|entry| entry.state() == State::Ready).cloned();
        entry.ok_or_else(|| {
            Failure::new(Reason::KeyspaceNotFound, format!("the keyspace of {shard} was destroyed"))
        })
    }

    /// Changes that entry, unless another change comes first.
    pub(super) async fn change_entry(
        &self,
        shard: GroupId,
        change: impl FnOnce(&mut Keyspace),
    ) -> Result<(), Failure> {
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
        self.call_leader(GroupId(CATALOG_GROUP), Call::ChangeEntry(change)).await?;
        self.refresh_catalog(clock::now() + TIMEOUT).await
    }

    /// Answers [`METHOD`] and [`SPLIT_COPY`].
    pub(crate) async fn answer_split(&self, group: GroupId, request: Bytes) -> Result<Vec<u8>, Failure> {
        let call = decode::<SplitCall>(request)?.call.ok_or_else(|| {
            Failure::precondition("this node does not know that step of a split; upgrade it")
        })?;
        Ok(self.carry_out_call(group, call).await?.encode_to_vec())
    }

    async fn carry_out_call(&self, id: GroupId, call: Call) -> Result<u64, Failure> {
        let (store, deadline) = (&self.0.store, clock::now() + TIMEOUT);
        match call {
            Call::Create(create) => store.create_child(id, create).await?,
            Call::Step(step) => return self.commit_in_child(id, step).await,
            Call::OpenShards(_) => return store.open_shards(id).await,
            Call::CheckOpen(_) => drop(store.group(id)?.check_stamp(0, false)?),
            Call::IsAbandoned(attempt) => {
                let parent = store.group(id)?;
                parent.read_tree(Consistency::Linearizable, deadline, |_, _| ()).await?;
                return Ok(parent.is_abandoned(attempt).into());
            }
            Call::Announce(shards) => {
                numbers_of(id.0).into_iter().for_each(|(number, _)| store.note_shards(number, shards))
            }
            Call::ChangeEntry(change) => {
                if store.group(id)?.write_entry(pack_change(&change), 1, None, deadline).await?.results[..]
                    != [Code::Success as u8]
                {
                    return Err(Failure::precondition("another change of the catalog came first"));
                }
            }
        }
        Ok(0)
    }

    async fn commit_in_child(
        &self,
        id: GroupId,
        ChildStep { attempt, step, is_copy }: ChildStep,
    ) -> Result<u64, Failure> {
        let child = self.0.store.group(id)?;
        if child.shard().is_some() && !is_copy {
            return Ok(child.tree_bytes());
        }
        if child.pending_attempt() != Some(attempt) {
            return Err(Failure::new(
                Reason::GroupNotReady,
                format!("the replica of {id} is from another attempt"),
            ));
        }
        let ops = pack_step(&step);
        if is_copy {
            child.wait_for_voters().await?;
            self.0.store.check_room(&child, &ops, 0)?;
            self.check_disk_queue()?;
        }
        let applied = child.commit_packed_step(ops).await?;
        applied
            .map(|_| child.tree_bytes())
            .ok_or_else(|| Failure::precondition(format!("{id} has lost a part of its copy")))
    }
}

fn pack_change(ChangeEntry { name, before, after }: &ChangeEntry) -> Bytes {
    let (key, mut ops) = (entry_key(name), Vec::new());
    Op { expect: Some(before), has_new_value: true, ..Op::new(Kind::CompareAndSet, key.as_bytes(), after) }
        .pack(&mut ops);
    ops.into()
}
