//! Forwards a call to the node that can answer it. `route` chooses the node and decides about retries, `directory`
//! locates groups on other nodes, `relay` routes around broken links, and `port::peers` answers at the destination.
//! Only the node that the client has called chooses a path and retries, so there are no forwarding loops.

mod directory;
pub(crate) mod relay;
mod renewal;
mod route;

pub(crate) use directory::Directory;
pub(crate) use route::{Route, Target, may_retry};

use crate::access::Principal;
use crate::admission::Budget;
use crate::caller::{Caller, Forwarding, Once};
use crate::errors;
use crate::metrics::ServiceMetrics;
use crate::service::{REQUEST_OVERHEAD_BYTES, TIMEOUT_MAX};
use bytes::Bytes;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_net::transport::{ForwardedWrite, Forwarder, Transport};
use dtkv_node_raft::store::Store;
use prost::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Finds groups on other nodes, and sends calls to those nodes.
pub(crate) struct PeerClient {
    pub store: Store,
    pub transport: Transport,
    pub directory: Directory,
    pub budget: Arc<Budget>,
    pub metrics: ServiceMetrics,
    /// Deadline for requests that do not set one.
    pub request_timeout: Duration,
    /// Cancelled when the node begins to stop.
    pub stopping: CancellationToken,
    /// Cancelled when the node stops answering.
    pub stop: CancellationToken,
}

/// One attempt to have a peer answer a call.
pub(crate) struct Hop<'a> {
    pub to: NodeId,
    pub method: &'static str,
    /// The caller.
    pub principal: Principal,
    /// The caller's encoded label, for a write.
    pub label: Bytes,
    /// The caller's reason, for a write.
    pub reason: &'a str,
    pub is_http: bool,
    pub group: GroupId,
    pub once: Once,
    pub stamp: u64,
    /// A write cannot be resent after an unknown outcome, so the lane to the peer is checked before it is sent.
    pub is_write: bool,
    /// How long the peer may take.
    pub timeout: Duration,
    /// When this node stops waiting.
    pub deadline: Instant,
}

impl Hop<'_> {
    /// A hop for a request of this node itself, rather than of a client.
    pub fn own(to: NodeId, method: &'static str, group: GroupId, timeout: Duration) -> Hop<'static> {
        let deadline = clock::now() + timeout;
        Hop {
            to,
            method,
            principal: Principal::default(),
            label: Bytes::new(),
            reason: "",
            is_http: false,
            group,
            once: None,
            stamp: 0,
            is_write: false,
            timeout,
            deadline,
        }
    }
}

impl PeerClient {
    /// Forwards a request once.
    pub(crate) async fn forward<A: Message + Default>(
        &self,
        hop: Hop<'_>,
        request: &impl Message,
    ) -> Result<A, Failure> {
        // A split limits its own bytes in flight. In the budget, they would count against the writes of clients.
        let bytes = request.encoded_len() + REQUEST_OVERHEAD_BYTES;
        let _permit =
            if hop.method == super::SPLIT_COPY { None } else { Some(self.budget.take(hop.group, bytes)?) };
        let relays = self.relays_to(hop.to);
        self.send(hop, &relays, request).await
    }

    async fn send<A: Message + Default>(
        &self,
        hop: Hop<'_>,
        relays: &[NodeId],
        request: &impl Message,
    ) -> Result<A, Failure> {
        let mut path = relays.iter().copied().chain([hop.to]);
        let next = path.next().unwrap_or(hop.to);
        let call = pb::ForwardedCall {
            method: hop.method.to_owned(),
            request: request.encode_to_vec().into(),
            identity: hop.principal.identity,
            person: hop.principal.person,
            owner_label: hop.label,
            reason: hop.reason.to_owned(),
            is_http: hop.is_http,
            shard_stamp: hop.stamp,
            once: hop.once.into_iter().flat_map(|scope| scope.client_id).collect(),
            once_sequence: hop.once.map_or(0, |scope| scope.sequence),
            once_acknowledged_below: hop.once.map_or(0, |scope| scope.acknowledged_below),
            timeout_us: hop.timeout.as_micros() as u64,
            onward: path.map(|node| node.0).collect(),
        };
        let write = hop.is_write.then(|| renewal::describe(hop.group, &call));
        let forwarder = self.forwarder_for(next, &call, write);
        let answer = send_to_next(forwarder, hop.group, call, hop.is_write, hop.deadline).await;
        self.metrics.forwarded(hop.method, &answer);
        match answer? {
            Body::ForwardedResponse(response) => A::decode(response).map_err(|_| unreadable_answer(hop.to)),
            _ => Err(unreadable_answer(hop.to)),
        }
    }

    /// Chooses the lane to the next node on the path of a call.
    fn forwarder_for(
        &self,
        next: NodeId,
        call: &pb::ForwardedCall,
        write: Option<ForwardedWrite>,
    ) -> Forwarder<'_> {
        let transport = &self.transport;
        if super::is_urgent(call) {
            transport.urgent_forwarder(next)
        } else if call.method == super::SPLIT_COPY {
            transport.bulk_forwarder(next)
        } else if let Some(write) = write {
            transport.write_forwarder(next, write)
        } else {
            transport.forwarder(next)
        }
    }

    /// Asks another node about itself, even while this one is overloaded.
    pub(crate) async fn ask_node<A: Message + Default>(
        &self,
        to: NodeId,
        method: &'static str,
    ) -> Result<A, Failure> {
        let timeout = 2 * self.transport.options().connect_timeout;
        self.send(Hop::own(to, method, GroupId(0), timeout), &[], &()).await
    }

    /// The nodes of the cluster, sorted by id.
    pub(crate) fn nodes(&self) -> Vec<v1::NodeAddress> {
        let known = self.store.list_nodes().nodes.into_iter().filter(|node| !node.tombstone);
        let mut nodes: Vec<_> = known.filter_map(|node| node.address).collect();
        nodes.sort_by_key(|node| node.node_id);
        nodes
    }

    /// The ids of the other nodes.
    pub(crate) fn others(&self) -> impl Iterator<Item = NodeId> + use<> {
        let me = self.store.node_id();
        self.nodes().into_iter().map(|node| NodeId(node.node_id)).filter(move |node| *node != me)
    }

    /// Turns the failure of a node without a replica into a redirect to the leader. Returns other failures unchanged.
    pub(crate) async fn refer(&self, caller: Caller, group: GroupId, failure: Failure) -> Failure {
        if caller.forwarding == Forwarding::Off || failure.reason != Reason::GroupNotFound {
            return failure;
        }
        let deadline =
            caller.deadline.unwrap_or_else(|| clock::now() + self.request_timeout.min(TIMEOUT_MAX));
        // Bypass the cache: this node never learns whether a redirect was right, so it must not repeat an old one.
        let location = self.locate(group, Some(clock::now()), deadline).await;
        location.map_or_else(|failure| failure, |location| Failure::not_leader(group, location.leader))
    }
}

/// Sends a call to the next node on its path.
async fn send_to_next(
    forwarder: Forwarder<'_>,
    group: GroupId,
    mut call: pb::ForwardedCall,
    checks_lane: bool,
    deadline: Instant,
) -> Result<Body, Failure> {
    if checks_lane {
        let began = clock::now();
        forwarder.check(call.encoded_len(), deadline).await?;
        call.timeout_us = call.timeout_us.saturating_sub(began.elapsed().as_micros() as u64);
    }
    ask_peer(forwarder, group, Body::Forwarded(call), deadline).await
}

async fn ask_peer(
    forwarder: Forwarder<'_>,
    group: GroupId,
    question: Body,
    deadline: Instant,
) -> Result<Body, Failure> {
    let peer = forwarder.peer();
    let message = pb::Message { group_id: group.0, body: Some(question), ..pb::Message::default() };
    match forwarder.send(message, deadline).await?.body.ok_or_else(|| unreadable_answer(peer))? {
        Body::ForwardedFailure(failure) => {
            let failure = errors::from_v1(v1::Failure::decode(failure).map_err(|_| unreadable_answer(peer))?);
            // Name the peer, because its message may speak of "this node".
            Err(Failure { message: format!("forwarded to {peer}: {}", failure.message), ..failure })
        }
        answer => Ok(answer),
    }
}

fn unreadable_answer(peer: NodeId) -> Failure {
    Failure::internal(format!("the answer of {peer} to a forwarded call cannot be read")).unknown()
}
