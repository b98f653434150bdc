//! RPCs over a link: single calls, and pipelined append sessions, which have many requests in flight and get their
//! answers in the same order.

use super::fair_queue::Ticket;
use super::peer_stream::Link;
use super::queue::{Outbound, PushError, keep_waker};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use parking_lot::Mutex;
use prost::Message;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long a caller should wait before it retries a peer that is unreachable, overloaded or has refused.
const RETRY_AFTER_MS: u32 = 100;

/// Where a link delivers the answers that carry one call id: to a single call, or to the inbox of a session.
#[derive(Debug)]
pub(super) enum Pending {
    Call(oneshot::Sender<Result<pb::Message, Failure>>),
    Session(Arc<Inbox>),
}

impl Pending {
    pub fn fail(self, failure: Failure) {
        match self {
            // The caller may have given up.
            Pending::Call(asker) => drop(asker.send(Err(failure))),
            Pending::Session(inbox) => inbox.fail(failure),
        }
    }
}

/// The failure for a peer that cannot be reached now. It is definite, so a caller whose request may already have been
/// sent must turn it into an unknown outcome with `.unknown()`.
pub(super) fn unreachable(peer: NodeId, why: impl std::fmt::Display) -> Failure {
    Failure {
        retry_after_ms: Some(RETRY_AFTER_MS),
        ..Failure::new(Reason::GroupNotReady, format!("{peer} cannot be reached: {why}"))
    }
}

pub(super) fn push_failure(peer: NodeId, error: PushError) -> Failure {
    match error {
        PushError::Full => Failure::overloaded(
            Limit::PeerQueue,
            format!("the queue of messages to {peer} is full"),
            RETRY_AFTER_MS,
        ),
        PushError::Closed => unreachable(peer, "the connection was lost"),
    }
}

/// The definite failure for a call that was still queued at its deadline, and was never sent. Only calls that are
/// forwarded for clients can be taken out of the queue again.
pub(super) fn expired(peer: NodeId, group: GroupId) -> Failure {
    let text = format!(
        "the call for {group} was not sent to {peer} before its deadline, because the link is busy or slow; try again, \
         or send less at a time"
    );
    Failure::new(Reason::Timeout, text)
}

fn refused(peer: NodeId, why: &str) -> Failure {
    Failure {
        retry_after_ms: Some(RETRY_AFTER_MS),
        ..Failure::new(Reason::GroupNotReady, format!("{peer} refused: {why}"))
    }
}

/// Sends one request and waits for the answer.
pub(super) async fn call(
    link: Arc<Link>,
    mut message: pb::Message,
    timeout: Duration,
) -> Result<pb::Message, Failure> {
    let (asker, answer) = oneshot::channel();
    let mut attached = Attached::new(&link, Pending::Call(asker))?;
    message.call = attached.id;
    let group = GroupId(message.group_id);
    let bytes = message.encoded_len();
    attached.ticket = attached.outbound.enqueue(message, bytes).map_err(|e| push_failure(link.peer, e))?;
    match tokio::time::timeout(timeout, answer).await {
        Ok(Ok(answer)) => match answer? {
            pb::Message { body: Some(Body::Refused(why)), .. } => Err(refused(link.peer, &why)),
            answer => Ok(answer),
        },
        Ok(Err(_)) => Err(unreachable(link.peer, "the connection was lost").unknown()),
        Err(_) if attached.withdraw() => Err(expired(link.peer, group)),
        Err(_) => {
            let text = format!("{} did not answer for {group} within {timeout:?}", link.peer);
            Err(Failure::new(Reason::Timeout, text).unknown())
        }
    }
}

/// A registered call id. Dropping it releases the id, and takes a forwarded call out of the queue if it is still unsent.
#[derive(Debug)]
struct Attached {
    link: Arc<Link>,
    id: u64,
    outbound: Arc<Outbound>,
    ticket: Option<Ticket>,
}

impl Attached {
    fn new(link: &Arc<Link>, pending: Pending) -> Result<Attached, Failure> {
        let (id, outbound) = link.attach(pending)?;
        Ok(Attached { link: link.clone(), id, outbound, ticket: None })
    }

    /// Returns whether the request was dropped before it was sent.
    fn withdraw(&self) -> bool {
        self.ticket.is_some_and(|ticket| self.outbound.withdraw(ticket))
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.withdraw();
        self.link.detach(self.id);
    }
}

/// Answers that have arrived for a session.
#[derive(Debug, Default)]
pub(super) struct Inbox(Mutex<InboxState>);

#[derive(Debug, Default)]
struct InboxState {
    bodies: VecDeque<Option<Body>>,
    failure: Option<Failure>,
    reader: Option<Waker>,
}

impl Inbox {
    pub fn push(&self, body: Option<Body>) {
        let reader = {
            let mut answers = self.0.lock();
            answers.bodies.push_back(body);
            answers.reader.take()
        };
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn fail(&self, failure: Failure) {
        let reader = {
            let mut answers = self.0.lock();
            answers.failure = Some(failure);
            answers.reader.take()
        };
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn poll(&self, cx: &Context<'_>) -> Poll<Result<Option<Body>, Failure>> {
        let mut answers = self.0.lock();
        if let Some(body) = answers.bodies.pop_front() {
            return Poll::Ready(Ok(body));
        }
        if let Some(failure) = &answers.failure {
            return Poll::Ready(Err(failure.clone()));
        }
        keep_waker(&mut answers.reader, cx);
        Poll::Pending
    }
}

/// Limits of one session.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionLimits {
    pub requests_max: usize,
    pub bytes_max: usize,
}

/// Append requests of one group to one peer. A request does not wait for earlier answers, and the answers
/// arrive in the order of the requests. A session costs an entry in a map here, and nothing on the peer.
#[derive(Debug)]
pub struct Session {
    attached: Attached,
    group: GroupId,
    generation: u64,
    inbox: Arc<Inbox>,
    /// Size of each unanswered request.
    in_flight: VecDeque<usize>,
    in_flight_bytes: usize,
}

impl Session {
    pub(super) fn open(link: &Arc<Link>, group: GroupId, generation: u64) -> Result<Session, Failure> {
        let inbox = Arc::new(Inbox::default());
        let attached = Attached::new(link, Pending::Session(inbox.clone()))?;
        Ok(Session { attached, group, generation, inbox, in_flight: VecDeque::new(), in_flight_bytes: 0 })
    }

    /// Number of unanswered requests.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// When the connection last carried more than small messages, for this session or any other. This distinguishes a slow
    /// link from a stalled one.
    pub fn moved_at(&self) -> Option<Instant> {
        self.attached.link.moved_at()
    }

    /// Ready when another request may be sent. A session that has reached its own limits is woken by an
    /// answer, so poll for answers as well.
    pub fn poll_capacity(&self, cx: &Context<'_>) -> Poll<()> {
        let limits = &self.attached.link.session_limits;
        if self.in_flight.len() >= limits.requests_max || self.in_flight_bytes >= limits.bytes_max {
            return Poll::Pending;
        }
        self.attached.link.budget.poll_capacity(self.attached.id, cx)
    }

    /// Sends a request.
    ///
    /// # Errors
    /// When the stream has closed. The session cannot be used any more.
    pub fn send(&mut self, request: pb::AppendRequest) -> Result<(), Failure> {
        let body = Some(Body::Append(request));
        let group_id = self.group.0;
        let generation = self.generation;
        let call = self.attached.id;
        let message = pb::Message { group_id, generation, call, body };
        let bytes = message.encoded_len();
        let link = &self.attached.link;
        self.attached.outbound.push_sized(message, bytes).map_err(|e| push_failure(link.peer, e))?;
        link.budget.take(bytes);
        self.in_flight.push_back(bytes);
        self.in_flight_bytes += bytes;
        Ok(())
    }

    /// The answer to the oldest request.
    ///
    /// # Errors
    /// When the stream has closed, or the peer refused or violated the protocol.
    pub fn poll_reply(&mut self, cx: &Context<'_>) -> Poll<Result<pb::AppendReply, Failure>> {
        let body = std::task::ready!(self.inbox.poll(cx))?;
        let peer = self.attached.link.peer;
        let Some(bytes) = self.in_flight.pop_front() else {
            return Poll::Ready(Err(Failure::internal(format!("{peer} sent an answer without a request"))));
        };
        self.in_flight_bytes -= bytes;
        debug_assert!(
            !self.in_flight.is_empty() || self.in_flight_bytes == 0,
            "a session without requests must have no bytes in flight, but has {}",
            self.in_flight_bytes
        );
        self.attached.link.budget.give(bytes);
        Poll::Ready(match body {
            Some(Body::AppendReply(reply)) => Ok(reply),
            Some(Body::Refused(why)) => Err(refused(peer, &why)),
            _ => Err(Failure::internal(format!("{peer} sent an unexpected answer to an append request"))),
        })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        debug_assert_eq!(
            self.in_flight_bytes,
            self.in_flight.iter().sum::<usize>(),
            "a session must return the bytes of its unanswered requests"
        );
        let budget = &self.attached.link.budget;
        budget.forget(self.attached.id);
        budget.give(self.in_flight_bytes);
    }
}
