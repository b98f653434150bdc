//! The client side of a group's network: sends openraft's requests as messages of the transport.

mod appends;
mod known_log;
mod notices;
mod votes;

use crate::group::consensus::types::{
    SnapshotMeta, TypeConfig, Vote, log_id_from_pb, log_id_to_pb, vote_from_pb, vote_to_pb,
};
use crate::group::integrity::rollback_guard::RollbackGuard;
use crate::group::leader::quorum_clock::QuorumClock;
use crate::group::storage::catch_up::CatchUp;
use crate::group::storage::snapshot::{Records, SnapshotHandle};
use appends::{AppendStream, Sent, append_result, append_to_pb};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_machine::watch::Hub;
use dtkv_node_net::transport::Transport;
use futures::{Stream, StreamExt};
use known_log::KnownLog;
use openraft::base::{BoxFuture, BoxStream};
use openraft::error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

type RpcError = RPCError<TypeConfig>;

/// Creates the network clients of one group.
#[derive(Clone, Debug)]
pub struct GroupNetwork {
    transport: Transport,
    group: GroupId,
    generation: u64,
    is_of_keyspaces: bool,
    me: NodeId,
    quorum: Arc<QuorumClock>,
    catch_up: Arc<CatchUp>,
    rollback_guard: Arc<RollbackGuard>,
    applied_index: Arc<AtomicU64>,
    hub: Arc<Hub>,
    lease_ms: u32,
}

impl GroupNetwork {
    /// The network of this generation of `group` on this node. It records in `quorum` which replicas accepted requests,
    /// and in `hub` whether they have watches. Its append requests carry the duration of `lease`.
    pub fn new(
        transport: Transport,
        (group, generation, is_of_keyspaces): (GroupId, u64, bool),
        (quorum, rollback_guard): (Arc<QuorumClock>, Arc<RollbackGuard>),
        catch_up: Arc<CatchUp>,
        applied_index: Arc<AtomicU64>,
        hub: Arc<Hub>,
        lease: Duration,
    ) -> GroupNetwork {
        let me = transport.identity().node;
        let lease_ms = lease.as_millis() as u32;
        GroupNetwork {
            transport,
            group,
            generation,
            is_of_keyspaces,
            me,
            quorum,
            catch_up,
            rollback_guard,
            applied_index,
            hub,
            lease_ms,
        }
    }

    /// A leader that learns of the rollback of its disk takes a moment to resign. Its log must not replace that of an
    /// intact follower meanwhile: after a restart, the follower does not know that its last entries are committed.
    fn check_may_replicate(&self) -> Result<(), Failure> {
        if self.rollback_guard.is_rolled_back() {
            return Err(Failure::precondition("the disk of this leader went back in time"));
        }
        Ok(())
    }

    fn client(&self, target: NodeId, appends: Appends) -> NetworkClient {
        let known_log = KnownLog::new(self.applied_index.clone());
        NetworkClient { network: self.clone(), target, appends, known_log, refused_end: AtomicU64::new(0) }
    }
}

impl RaftNetworkFactory<TypeConfig> for GroupNetwork {
    type Network = NetworkClient;

    async fn new_client(&mut self, target: NodeId, _node: &EmptyNode) -> NetworkClient {
        self.client(target, Appends::Pipelined)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _node: &EmptyNode) -> NetworkClient {
        self.client(target, Appends::Heartbeats)
    }
}

/// How append requests are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Appends {
    /// In sessions on the append lane.
    Pipelined,
    /// One by one on the control lane, where they do not wait behind entries of other groups.
    Heartbeats,
}

/// Sends requests to one replica of the group.
#[derive(Debug)]
pub struct NetworkClient {
    network: GroupNetwork,
    target: NodeId,
    appends: Appends,
    known_log: KnownLog,
    /// The follower has refused entries before this index, so they are offered before they are resent; see `offer`.
    refused_end: AtomicU64,
}

impl NetworkClient {
    async fn call(&self, action: RPCTypes, body: Body, timeout: Duration) -> Result<Body, RpcError> {
        let GroupNetwork { transport, group, generation, .. } = &self.network;
        let message = pb::Message { group_id: group.0, generation: *generation, call: 0, body: Some(body) };
        let answer = transport.call_within(timeout, self.target, pb::Lane::Control, message).await;
        let answer = answer.map_err(|failure| self.error(action, timeout, &failure))?;
        answer.body.ok_or_else(|| protocol_error("a request"))
    }

    fn error(&self, action: RPCTypes, timeout: Duration, failure: &Failure) -> RpcError {
        if failure.reason == Reason::Timeout {
            return self.timeout(action, timeout);
        }
        RPCError::Unreachable(Unreachable::from_string(failure))
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RpcError {
        RPCError::Timeout(Timeout { action, id: self.network.me, target: self.target, timeout })
    }

    async fn ask_vote(
        &self,
        body: impl FnOnce(pb::VoteRequest) -> Body,
        rpc: &VoteRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = pb::VoteRequest {
            vote: Some(vote_to_pb(&rpc.vote)),
            last_log_id: rpc.last_log_id.as_ref().map(log_id_to_pb),
            leader_transfer: rpc.leadership_transfer_from.is_some(),
        };
        match self.call(RPCTypes::Vote, body(request), timeout).await? {
            Body::VoteReply(reply) => Ok(VoteResponse {
                vote: vote_of(reply.vote.as_ref())?,
                vote_granted: reply.granted,
                last_log_id: reply.last_log_id.as_ref().map(log_id_from_pb),
            }),
            _ => Err(protocol_error("a vote request")),
        }
    }

    async fn append_once(
        &self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        self.network.check_may_replicate().map_err(Unreachable::from_string)?;
        let sent = Sent::of(&rpc, false);
        let _asking = self.network.quorum.asking(self.target);
        let body = Body::Append(append_to_pb(&rpc, &self.network));
        match self.call(RPCTypes::AppendEntries, body, option.hard_ttl()).await? {
            Body::AppendReply(reply) => self.append_result(&sent, &reply),
            _ => Err(protocol_error("an append request")),
        }
    }

    fn append_result(
        &self,
        sent: &Sent,
        reply: &pb::AppendReply,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let result = append_result(sent, reply)?;
        self.known_log.record(reply.committed_index);
        if reply.is_watched && self.network.is_of_keyspaces {
            self.network.hub.record_watch_on_follower();
        }
        if reply.gone_back {
            self.network.quorum.record_rollback(self.target);
        } else if result.is_ok() {
            self.network.quorum.record(
                self.target,
                sent.term,
                sent.at,
                sent.known_commit.max(reply.committed_index),
            );
        }
        Ok(result)
    }
}

impl RaftNetworkV2<TypeConfig> for NetworkClient {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        self.append_once(rpc, &option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let client = &*self;
        Box::pin(async move {
            let answers: BoxStream<'s, _> = match client.appends {
                Appends::Pipelined => AppendStream::open(client, input).await?,
                Appends::Heartbeats => Box::pin(input.then(move |rpc| {
                    let option = option.clone();
                    async move { client.append_once(rpc, &option).await }
                })),
            };
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let _requesting = self.network.quorum.requesting_vote();
        let timeout = option.soft_ttl();
        let answer = self.ask_vote(Body::Vote, &rpc, timeout + votes::STORE_TIMEOUT);
        let is_cast = async {
            let probed = self.ask_vote(Body::PreVote, &rpc, timeout).await;
            probed.is_ok_and(|reply| reply.vote == rpc.vote)
        };
        let answer = votes::answer_if_cast_within(timeout, answer, is_cast).await;
        answer.unwrap_or_else(|| Err(self.timeout(RPCTypes::Vote, timeout)))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(Body::PreVote, &rpc, option.soft_ttl()).await
    }

    /// Ignores the timeout in `option`, because a snapshot may take long. The transport watches its progress.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if matches!(snapshot.snapshot, SnapshotHandle::Checkpointed) {
            return Err(unsendable("the replica has no records to send"));
        }
        self.network.check_may_replicate().map_err(|failure| unsendable(&failure.message))?;
        // openraft continues at this index, also after a deferred snapshot with more entries.
        let index = snapshot.meta.last_log_id.map_or(0, |id| id.index());
        let kept_log = self.network.catch_up.sending(self.target, index);
        let transport = &self.network.transport;
        let target = self.target;
        let sending = async {
            let (meta, records, state_bytes) =
                outgoing(snapshot.meta, snapshot.snapshot, vote.leader_id.term).await?;
            let header = snapshot_header(self.network.group, self.network.generation, &meta);
            let header = pb::SnapshotHeader { vote: Some(vote_to_pb(&vote)), state_bytes, ..header };
            let began = clock::now();
            let reply = transport.send_snapshot(target, header, records).await;
            drop(kept_log);
            match reply {
                Err(failure) if failure.reason == Reason::Overloaded => {
                    transport.snapshot_backoff(target).await;
                    // Report a timeout: after any other error, openraft would back off for seconds although the peer
                    // now has capacity.
                    let action = RPCTypes::InstallSnapshot;
                    let id = self.network.me;
                    let timeout = began.elapsed();
                    Err(StreamingError::Timeout(Timeout { action, id, target, timeout }))
                }
                Err(failure) => {
                    self.network.catch_up.record_failure(target, began);
                    Err(StreamingError::Unreachable(Unreachable::from_string(failure)))
                }
                Ok(reply) => Ok(reply),
            }
        };
        let reply = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            reply = sending => reply?,
        };
        Ok(SnapshotResponse::new(vote_of(reply.vote.as_ref()).map_err(StreamingError::from)?))
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        // Give up the lease here, because every leadership transfer passes this point before a node can act on it.
        self.network.quorum.record_offer(req.from_leader().leader_id.term);
        let body = Body::Transfer(pb::TransferRequest {
            from_leader: Some(vote_to_pb(req.from_leader())),
            to_node_id: req.to_node_id().0,
            last_log_id: req.last_log_id().map(log_id_to_pb),
        });
        match self.call(RPCTypes::TransferLeader, body, option.soft_ttl()).await? {
            Body::TransferReply(pb::TransferReply { accepted: true, .. }) => Ok(Ok(())),
            Body::TransferReply(pb::TransferReply { vote: Some(vote), .. }) => {
                let expected = *req.from_leader();
                let actual = vote_from_pb(&vote);
                Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
            }
            Body::TransferReply(_) => {
                let expected = req.last_log_id().cloned();
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }))
            }
            _ => Err(protocol_error("a transfer request")),
        }
    }

    /// While a peer is down, the transport fails immediately and reconnects by itself. The leader resets the backoff
    /// when the node is back, so the delays can be long, and thousands of groups need not retry often.
    fn backoff(&self) -> Option<Backoff> {
        let delays = [20, 50, 100, 200, 300, 500, 1_000, 2_000].into_iter().chain(std::iter::repeat(5_000));
        Some(Backoff::new(delays.map(Duration::from_millis)))
    }
}

/// Resolves a snapshot to its metadata, its records and the size of its state. The result must cover all of
/// `announced`, because openraft will assume that the follower has that much.
async fn outgoing(
    announced: SnapshotMeta,
    handle: SnapshotHandle,
    term: u64,
) -> Result<(SnapshotMeta, Records, u64), StreamingError<TypeConfig>> {
    let snapshot = match handle {
        SnapshotHandle::Deferred(later) => {
            let later = later.await.map_err(|error| unsendable(&error.to_string()))?;
            // A sender that was deposed meanwhile must not pass on entries of a later term under its old vote.
            let is_in_term =
                |meta: &SnapshotMeta| meta.last_log_id.is_none_or(|id| id.committed_leader_id().term <= term);
            later.filter(|(meta, _)| meta.last_log_id >= announced.last_log_id && is_in_term(meta))
        }
        handle => Some((announced, handle)),
    };
    match snapshot {
        Some((meta, SnapshotHandle::Outgoing(records, state_bytes))) => Ok((meta, records, state_bytes)),
        _ => Err(unsendable("the replica has lost the records to send")),
    }
}

fn unsendable(cause: &str) -> StreamingError<TypeConfig> {
    StreamingError::Unreachable(Unreachable::from_string(cause))
}

/// The header of a snapshot, without a vote.
pub(in crate::group) fn snapshot_header(
    group: GroupId,
    generation: u64,
    meta: &SnapshotMeta,
) -> pb::SnapshotHeader {
    pb::SnapshotHeader {
        group_id: group.0,
        generation,
        last_log_id: meta.last_log_id.as_ref().map(log_id_to_pb),
        last_membership: Some(super::types::stored_membership_to_pb(&meta.last_membership)),
        ..pb::SnapshotHeader::default()
    }
}

fn vote_of(vote: Option<&pb::Vote>) -> Result<Vote, RpcError> {
    vote.map(vote_from_pb).ok_or_else(|| protocol_error("a request, without a vote"))
}

/// The peer violated the protocol.
fn protocol_error(question: &str) -> RpcError {
    RPCError::Network(NetworkError::from_string(format!("the peer sent an unexpected answer to {question}")))
}

#[cfg(test)]
mod tests;
