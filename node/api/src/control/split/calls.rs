//! The calls that nodes send each other for a split. `handler` answers them, on this node or another one.

use super::handler::Handler;
use crate::caller::Caller;
use crate::calls::forward::{Hop, PeerClient, Route, Target};
use crate::calls::{Needs, SPLIT_COPY, decode};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::split_call::Call;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{
    Attempt, ChangeEntry, ChildProgress, ChildStep, CreateChild, OpenShards, SplitCall, SplitStep,
};
use dtkv_node_raft::group::split::time_to_carry;
use futures::future::join_all;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;

/// The method of these calls, except those with a piece of the copy.
pub(crate) const METHOD: &str = "Split";

pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// A node that misses an announcement gets the next one, or reads the catalog.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn child_step(attempt: u64, step: Step) -> ChildStep {
    let is_copy = matches!(step, Step::Copy(_));
    let step = SplitStep { step: Some(step) }.encode_to_vec().into();
    ChildStep { attempt, step, is_copy, ..ChildStep::default() }
}

#[derive(Clone)]
pub(super) struct SplitClient {
    pub peers: Arc<PeerClient>,
    pub handler: Arc<Handler>,
}

impl SplitClient {
    pub async fn create_child(
        &self,
        node: NodeId,
        child: GroupId,
        create: CreateChild,
    ) -> Result<(), Failure> {
        self.call_node(node, child, Call::Create(create)).await
    }

    pub async fn commit_in_child(&self, child: GroupId, step: ChildStep) -> Result<ChildProgress, Failure> {
        self.call_leader(child, Call::Step(step)).await
    }

    /// Fails unless a shard serves the keys that it has got from its parent or from a backup.
    pub async fn check_open(&self, shard: GroupId) -> Result<(), Failure> {
        self.call_leader(shard, Call::CheckOpen(true)).await
    }

    pub async fn is_abandoned(&self, parent: GroupId, attempt: Attempt) -> Result<bool, Failure> {
        self.call_leader(parent, Call::IsAbandoned(attempt)).await
    }

    pub async fn change_entry(&self, change: ChangeEntry) -> Result<(), Failure> {
        self.call_leader(GroupId(CATALOG_GROUP), Call::ChangeEntry(change)).await
    }

    /// Announces the new number of shards of the group's keyspace to all nodes.
    pub async fn announce(&self, group: GroupId, shards: u32) {
        let nodes = self.peers.nodes().into_iter().map(|node| NodeId(node.node_id));
        let calls = nodes.map(|node| self.call_node::<()>(node, group, Call::Announce(shards)));
        let _ = tokio::time::timeout(ANNOUNCE_TIMEOUT, join_all(calls)).await;
    }

    /// The open shards of a group's keyspace on all nodes that this one reaches. The catalog may have lost some.
    pub async fn open_shards(&self, group: GroupId, lost: &[u64]) -> Result<OpenShards, Failure> {
        let mut all = self.peers.store.open_shards(group).await?;
        // There may be no connection yet to a node that shares no group with this one.
        let peers = Vec::from_iter(self.peers.others().filter(|peer| !lost.contains(&peer.0)));
        let calls =
            peers.iter().map(|peer| self.call_node::<OpenShards>(*peer, group, Call::OpenShards(true)));
        let answers = join_all(calls).await;
        for (peer, answer) in peers.into_iter().zip(answers) {
            match answer {
                Ok(OpenShards { open, given_up }) => {
                    all.open |= open;
                    all.given_up |= given_up;
                }
                // These two are the failures of a call that did not arrive.
                Err(Failure { reason: Reason::GroupNotReady | Reason::Timeout, .. })
                    if !self.peers.transport.is_connected(peer) => {}
                // The peer runs a release without splits.
                Err(failure) if failure.reason == Reason::Precondition => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(all)
    }

    async fn call_node<A: Message + Default>(
        &self,
        node: NodeId,
        group: GroupId,
        call: Call,
    ) -> Result<A, Failure> {
        self.call_target(self.peers.target(node), group, call).await
    }

    async fn call_leader<A: Message + Default>(&self, group: GroupId, call: Call) -> Result<A, Failure> {
        // Like a read, each call can be repeated after an unknown outcome.
        let mut route =
            Route::new(&self.peers, Caller::default(), group, Needs::FreshRead, clock::now() + TIMEOUT, 0);
        route.run(|target| self.call_target(target, group, call.clone())).await
    }

    async fn call_target<A: Message + Default>(
        &self,
        target: Target,
        group: GroupId,
        call: Call,
    ) -> Result<A, Failure> {
        match target {
            Target::Here => decode(Box::pin(self.handler.answer(group, call)).await?.into()),
            Target::Peer(to) => {
                let is_copy = matches!(&call, Call::Step(step) if step.is_copy);
                let method = if is_copy { SPLIT_COPY } else { METHOD };
                let timeout = TIMEOUT + time_to_carry(call.encoded_len());
                self.peers
                    .forward(Hop::own(to, method, group, timeout), &SplitCall { call: Some(call) })
                    .await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recode<A: Message + Default>(answer: &impl Message) -> A {
        decode(answer.encode_to_vec().into()).expect("a compatible encoding")
    }

    #[test]
    fn answers_are_compatible_with_the_numbers_of_earlier_releases() {
        let progress = ChildProgress { tree_bytes: 7, ..ChildProgress::default() };
        assert_eq!(recode::<ChildProgress>(&7_u64), progress);
        assert_eq!(recode::<u64>(&ChildProgress { throttled_us: 9, ..progress }), 7);
        assert_eq!(recode::<OpenShards>(&(1_u64 << 63)), OpenShards { open: 1 << 63, given_up: 0 });
        assert_eq!(recode::<u64>(&OpenShards { open: 1, given_up: 2 }), 1);
        assert_eq!((recode::<bool>(&1_u64), recode::<u64>(&true)), (true, 1));
    }
}
