//! Routes forwarded calls around broken links, by route discovery and source routing.
//!
//! A node that cannot reach the leader asks others for a path there, and they may ask once more. Two relays are enough:
//! a client's node reaches one voter of a majority that works, and one voter of that majority is in the leader's
//! quorum.
//!
//! Only discovery searches. A call names all nodes of a path that has just worked, and each relay removes itself and
//! sends the call on once. So a call cannot loop or multiply, and a relay's failure is as definite as that of a direct
//! call.

use super::{Hop, PeerClient, renewal, send_to_next};
use crate::caller::margin;
use crate::calls::decode;
use crate::service::{REQUEST_OVERHEAD_BYTES, TIMEOUT_MAX};
use bytes::Bytes;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_net::transport::ForwardedWrite;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;
use std::time::Duration;

/// The method that asks a peer for a path to the leader.
pub(crate) const LOCATE: &str = "Locate";

const RELAYS_MAX: usize = 2;

/// In a question: the nodes that have asked so far. In its answer: the nodes after the one that answers, up to the leader.
#[derive(Message)]
struct Nodes {
    #[prost(uint64, repeated, tag = "1")]
    ids: Vec<u64>,
}

impl Nodes {
    fn of(nodes: &[NodeId]) -> Nodes {
        Nodes { ids: nodes.iter().map(|node| node.0).collect() }
    }
}

impl PeerClient {
    /// The relays through which calls go to `node`. Empty while the direct link works.
    pub(super) fn relays_to(&self, node: NodeId) -> Vec<NodeId> {
        if self.transport.can_forward(node) { Vec::new() } else { self.known_relays(node) }
    }

    /// Whether `node` is reachable directly or through known relays.
    pub(super) fn has_path_to(&self, node: NodeId) -> bool {
        self.transport.can_forward(node) || !self.known_relays(node).is_empty()
    }

    /// The relays that the last lookup has found, unless the lane to the first one has relapsed. A stalled lane is not
    /// closed again, so a large call that keeps getting lost there would block the calls of other groups.
    fn known_relays(&self, to: NodeId) -> Vec<NodeId> {
        let relays = self.directory.relays(to);
        let has_relapsed = relays.first().is_some_and(|relay| self.transport.has_relapsed(*relay));
        if has_relapsed { Vec::new() } else { relays }
    }

    /// Asks those `candidates` for a path whose lanes are not avoided. `askers` are the nodes whose search has led here.
    pub(super) async fn ask_for_path(
        &self,
        group: GroupId,
        mut candidates: Vec<NodeId>,
        askers: &[NodeId],
    ) -> Option<Vec<NodeId>> {
        candidates.retain(|node| self.transport.can_forward(*node));
        self.first_path(group, candidates, askers).await
    }

    /// The last resort: asks those `candidates` for a path whose lanes have recovered from a stall, and forgives the
    /// stall of the one that has a path. Otherwise a node could be without a route for as long as it remembers a stall.
    pub(super) async fn ask_recovered_peers(
        &self,
        group: GroupId,
        mut candidates: Vec<NodeId>,
    ) -> Option<Vec<NodeId>> {
        candidates.retain(|node| self.transport.has_recovered(*node));
        let path = self.first_path(group, candidates, &[]).await?;
        let relay = *path.first()?;
        self.transport.forgive_stall(relay);
        self.transport.can_forward(relay).then_some(path)
    }

    /// Asks the `candidates` for a path to the leader. Returns the first answer: its relays, and then the leader.
    async fn first_path(
        &self,
        group: GroupId,
        mut candidates: Vec<NodeId>,
        askers: &[NodeId],
    ) -> Option<Vec<NodeId>> {
        let relays_left = RELAYS_MAX.checked_sub(askers.len()).filter(|left| *left > 0)?;
        let askers = [askers, &[self.store.node_id()]].concat();
        candidates.retain(|node| !askers.contains(node));
        // Each relay may have to wait for a peer that does not answer.
        let timeout = self.transport.options().connect_timeout * (relays_left as u32 + 1);
        let question = &Nodes::of(&askers);
        let ask = |node| async move {
            let rest: Nodes = self.send(Hop::own(node, LOCATE, group, timeout), &[], question).await.ok()?;
            Some([node].into_iter().chain(rest.ids.into_iter().map(NodeId)).collect())
        };
        let answers: FuturesUnordered<_> = candidates.into_iter().map(ask).collect();
        answers.filter_map(std::future::ready).next().await
    }

    /// Answers [`LOCATE`] with this node's path to the leader.
    pub(crate) async fn offer_path(&self, group: GroupId, question: Bytes) -> Result<Vec<u8>, Failure> {
        let _permit = self.budget.take(group, question.len() + REQUEST_OVERHEAD_BYTES)?;
        let askers: Vec<NodeId> = decode::<Nodes>(question)?.ids.into_iter().map(NodeId).collect();
        let mut path = self.path_from_here(group, &askers).await.ok_or_else(|| {
            Failure::new(Reason::GroupNotReady, format!("this node reaches no leader of {group}"))
        })?;
        path.retain(|node| *node != self.store.node_id());
        Ok(Nodes::of(&path).encode_to_vec())
    }

    /// Finds a path to the leader. A local replica knows whom to ask, which avoids asking all nodes. This bypasses the
    /// shared lookups of the node's own calls, because two nodes that ask each other would deadlock.
    async fn path_from_here(&self, group: GroupId, askers: &[NodeId]) -> Option<Vec<NodeId>> {
        let Some(replica) = self.store.group(group).ok().filter(|replica| !replica.is_orphaned()) else {
            return self.look_up(group, askers).await.ok()?.path;
        };
        let mut direct = None;
        if let Some(leader) = replica.leader().filter(|leader| !askers.contains(leader))
            && self
                .replica_on(leader, group)
                .await
                .is_ok_and(|state| state.ready && state.leader_id == leader.0)
        {
            direct = Some(vec![leader]);
            if leader == self.store.node_id() || self.transport.can_forward(leader) {
                return direct;
            }
        }
        self.ask_for_path(group, replica.voter_nodes(), askers).await.or(direct)
    }

    /// Sends a peer's call to the next node on its path. The node where it entered checks, audits and retries it.
    pub(crate) async fn relay(&self, group: GroupId, call: pb::ForwardedCall) -> Result<Body, Failure> {
        let _permit = self.budget.take(group, call.request.len() + REQUEST_OVERHEAD_BYTES)?;
        let (next, mut call) = next_step(call)?;
        let deadline = clock::now() + propagate_timeout(&mut call, self.request_timeout);
        // A call does not say whether it writes, and the large answers of reads must stay off the bypass lane.
        let write = renewal::describe(group, &call);
        let write = ForwardedWrite { may_read: write.may_read || !write.may_renew, ..write };
        let forwarder = self.forwarder_for(next, &call, (!is_watch(&call)).then_some(write));
        send_to_next(forwarder, group, call, true, deadline).await
    }
}

fn is_watch(call: &pb::ForwardedCall) -> bool {
    call.method.starts_with("Watch")
}

/// Deadline propagation: returns how long a relay waits for a call, and gives the next node less, so that its answer is
/// in time.
fn propagate_timeout(call: &mut pb::ForwardedCall, request_timeout: Duration) -> Duration {
    let timeout = Duration::from_micros(call.timeout_us).min(TIMEOUT_MAX);
    if is_watch(call) {
        // The timeout of a watch only says how long it polls for changes.
        return timeout + request_timeout;
    }
    call.timeout_us = (timeout - margin(timeout)).as_micros() as u64;
    timeout
}

/// The node after this relay, and the call as that node gets it.
fn next_step(mut call: pb::ForwardedCall) -> Result<(NodeId, pb::ForwardedCall), Failure> {
    if !(1..=RELAYS_MAX).contains(&call.onward.len()) {
        let message = format!("a call would pass {} relays, the limit is {RELAYS_MAX}", call.onward.len());
        return Err(Failure::internal(message));
    }
    if planted::has(Mistake::RelayDropsCaller) {
        call.identity.clear();
    }
    Ok((NodeId(call.onward.remove(0)), call))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(onward: &[u64]) -> pb::ForwardedCall {
        pb::ForwardedCall {
            shard_stamp: 5,
            method: "Put".into(),
            request: "request".into(),
            timeout_us: 7,
            identity: "token:shop".into(),
            person: "person".into(),
            owner_label: "label".into(),
            reason: "why".into(),
            is_http: true,
            once: vec![1; 16].into(),
            once_sequence: 3,
            once_acknowledged_below: 2,
            onward: onward.to_vec(),
        }
    }

    #[test]
    fn a_relay_only_shortens_the_way_of_a_call() {
        let is_kept = || next_step(call(&[4, 1])) == Ok((NodeId(4), call(&[1])));
        assert!(is_kept());
        let _planted = Mistake::RelayDropsCaller.plant();
        assert!(!is_kept());
    }

    #[test]
    fn only_a_watch_gets_more_time_than_its_timeout() {
        let second = Duration::from_secs(1);
        let mut put = pb::ForwardedCall { timeout_us: 1_000_000, ..call(&[]) };
        let mut watch = pb::ForwardedCall { method: "WatchState".into(), ..put.clone() };
        assert_eq!(propagate_timeout(&mut put, second), second);
        assert_eq!(propagate_timeout(&mut watch, second), 2 * second);
        assert!(put.timeout_us < 1_000_000 && watch.timeout_us == 1_000_000);
    }

    #[test]
    fn a_way_that_is_too_long_is_refused_definitely() {
        assert!(!next_step(call(&[2, 3, 2])).unwrap_err().outcome_unknown);
    }
}
