//! The frames of a pipe, and how they are forwarded for a client that cannot reach the leader.

use super::dispatch::deadline_exceeded;
use super::forward::{Hop, Route, Target};
use super::submit::{CheckedBy, Submission, unknown_consistency};
use super::{Needs, decode};
use crate::access::{AuthContext, FrameOps, Writes};
use crate::admission::{self, Access, scope};
use crate::caller::{Caller, margin};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Consistency, Frame, FrameReply};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_raft::group::reply::FrameResult;
use prost::Message;
use std::time::{Duration, Instant};

/// The method of a forwarded frame.
pub(crate) const METHOD: &str = "Frame";
/// The call in which clients send frames, for rules and the audit.
const CALL: &str = "Pipe";

/// A frame as nodes forward it.
#[derive(Message)]
struct ForwardedFrame {
    #[prost(message, required, tag = "1")]
    frame: Frame,
    /// See [`CheckedBy::AtEntry`].
    #[prost(uint32, repeated, tag = "2")]
    forbidden: Vec<u32>,
}

/// The packed operations of an encoded [`ForwardedFrame`], if it writes.
pub(super) fn write_ops(request: Bytes) -> Option<Bytes> {
    let ForwardedFrame { frame, .. } = decode(request).ok()?;
    (!frame.read).then_some(frame.ops)
}

/// Whether an encoded [`ForwardedFrame`] has no other operations than renewals.
pub(super) fn only_renews(request: Bytes) -> bool {
    let Ok(ForwardedFrame { frame, .. }) = decode(request) else { return false };
    let mut kinds = packed::ops(&frame.ops).flatten().map(|op| op.kind);
    kinds.all(|kind| kind == Kind::Scope || is_renewal(kind))
}

pub(super) fn is_renewal(kind: Kind) -> bool {
    matches!(kind, Kind::KeepAlive | Kind::UpdateTtl | Kind::UpdateLease)
}

/// Checks the form of a frame and the rights of its caller, without a replica. Returns the positions of forbidden operations.
pub(crate) fn check_at_entry(auth: &AuthContext, frame: &Frame) -> Result<Vec<usize>, Failure> {
    admission::check_count(frame.count)?;
    admission::check(&frame.ops, frame.count, Access::of(frame.read))?;
    let (scope, ops) = scope::take(&frame.ops, frame.count)?;
    auth.check_frame(frame.group_id, scope, ops, frame.count, frame.read)
}

/// The fields of a frame that its reply needs.
#[derive(Clone, Copy)]
pub(crate) struct FrameHead {
    pub id: u64,
    group_id: u32,
    /// The generation of this node's replica when the frame arrived.
    pub generation: u64,
    scope: Option<Scope>,
}

impl Service {
    pub(crate) fn head_of(&self, frame: &Frame) -> FrameHead {
        let generation =
            self.0.store.group(GroupId(frame.group_id)).map_or(0, |group| group.client_generation());
        let scope = scope::take(&frame.ops, frame.count).ok().and_then(|(scope, _)| scope);
        FrameHead { id: frame.id, group_id: frame.group_id, generation, scope }
    }

    pub(crate) fn frame_reply(&self, head: FrameHead, answer: FrameResult) -> FrameReply {
        FrameReply {
            id: head.id,
            index: answer.index,
            lowest_sequence: self.lowest_sequence(head.group_id, head.scope, &answer.results),
            results: answer.results,
            failure: None,
            lag_ms: answer.lag_ms,
            generation: head.generation,
        }
    }

    pub(crate) fn frame_deadline(&self, frame: &Frame) -> Instant {
        self.deadline((frame.timeout_ms > 0).then(|| Duration::from_millis(frame.timeout_ms.into())))
    }

    pub(crate) fn read_frame(&self, frame: Frame, deadline: Instant) -> Result<Submission, Failure> {
        admission::check_count(frame.count)?;
        let consistency = Consistency::try_from(frame.consistency);
        let consistency = consistency.map_err(|_| unknown_consistency(frame.consistency))?;
        Ok(Submission {
            group: GroupId(frame.group_id),
            deadline,
            ops: frame.ops,
            count: frame.count,
            access: Access::of(frame.read),
            consistency,
            generation: frame.generation,
            stamp: frame.shard_stamp,
            has_other_owner: false,
            follows_write: false,
            is_checked: false,
            reason: frame.reason,
            checked_by: CheckedBy::Here,
        })
    }

    /// Answers a frame here or through a peer. As for unary calls, the rules of both nodes apply, and this one audits it.
    pub(crate) async fn forward_frame(
        &self,
        caller: Caller,
        auth: &AuthContext,
        frame: Frame,
        deadline: Instant,
    ) -> Result<FrameReply, Failure> {
        let forbidden = check_at_entry(auth, &frame)?;
        let auth = &auth.clone().with_reason(&frame.reason);
        let request = ForwardedFrame { frame, forbidden: forbidden.iter().map(|at| *at as u32).collect() };
        let Frame { group_id, read, ref ops, .. } = request.frame;
        let writes =
            Writes::new((!read).then_some(auth), group_id, || FrameOps { ops: ops.clone(), forbidden });
        let result = self.route_frame(caller, auth, &request, deadline).await;
        let answer = result.as_ref().map(|reply| FrameResult {
            index: reply.index,
            results: reply.results.clone(),
            lag_ms: None,
        });
        writes.record(answer.as_ref().map_err(|failure| *failure));
        result
    }

    async fn route_frame(
        &self,
        caller: Caller,
        auth: &AuthContext,
        request: &ForwardedFrame,
        deadline: Instant,
    ) -> Result<FrameReply, Failure> {
        let (group, needs) = request.destination();
        let mut route = Route::new(&self.0.peers, caller, group, needs, deadline, request.encoded_len())
            .without_waiting();
        let attempt = |target| async move {
            let reply = match target {
                Target::Here => self.answer_frame(auth, request, deadline).await?,
                Target::Peer(to) => {
                    let left = deadline.saturating_duration_since(clock::now());
                    let is_write = needs == Needs::Write;
                    let timeout = left - margin(left);
                    let label = if is_write { auth.label() } else { Bytes::new() };
                    let hop = Hop {
                        to,
                        method: METHOD,
                        principal: auth.principal(),
                        label,
                        reason: auth.reason(),
                        group,
                        is_http: false,
                        once: None,
                        // The frame carries its own stamp.
                        stamp: 0,
                        is_write,
                        timeout,
                        deadline,
                    };
                    match self.0.peers.forward(hop, request).await {
                        // The peer runs an older release, which accepts frames only from clients.
                        Err(failure)
                            if failure.reason == Reason::Precondition && !failure.outcome_unknown =>
                        {
                            return Ok(Err(Failure::not_leader(group, Some(to))));
                        }
                        result => result?,
                    }
                }
            };
            Ok(Ok(reply))
        };
        route.run(attempt).await?
    }

    /// Answers a frame that a peer has forwarded for this caller.
    pub(crate) async fn answer_peers_frame(
        &self,
        auth: AuthContext,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Vec<u8>, Failure> {
        let auth = auth.for_call(CALL);
        Ok(self.answer_frame(&auth, &decode(request)?, self.deadline(Some(timeout))).await?.encode_to_vec())
    }

    /// Answers a frame from this node's replica.
    async fn answer_frame(
        &self,
        auth: &AuthContext,
        request: &ForwardedFrame,
        deadline: Instant,
    ) -> Result<FrameReply, Failure> {
        let head = self.head_of(&request.frame);
        let checked_by = CheckedBy::AtEntry(request.forbidden.iter().map(|at| *at as usize).collect());
        let submission = Submission { checked_by, ..self.read_frame(request.frame.clone(), deadline)? };
        let answer = tokio::time::timeout_at(deadline.into(), self.ask(submission, auth)).await;
        let (answer, _permit) = answer.map_err(|_| deadline_exceeded(request.destination()))??;
        Ok(self.frame_reply(head, answer))
    }
}

impl ForwardedFrame {
    fn destination(&self) -> (GroupId, Needs) {
        let needs = if self.frame.read { Needs::read(self.frame.consistency()) } else { Needs::Write };
        (GroupId(self.frame.group_id), needs)
    }
}
