//! The `Pipe` call, the fast path: a stream of frames in, a stream of replies out, in any order.
//!
//! One task reads each stream. The thread that learns an answer puts the reply directly into the stream's queue. This
//! queue needs no limit of its own: until the connection takes a reply, the reply holds its frame's in-flight permit,
//! and its bytes count in the account of the connection.
//!
//! Frames that are forwarded or wait for a rate limit are `deferred`.

mod deferred;
mod open_writes;

use super::message;
use super::unbuffered::UNCOPIED_BYTES;
use crate::access::AuthContext;
use crate::admission::account::{Account, BufferReservation};
use crate::admission::arriving::{Arrival, Arriving, PREFIX_BYTES, window_bytes};
use crate::admission::{Access, BudgetPermit};
use crate::caller::Caller;
use crate::calls::submit::Submission;
use crate::metrics::GaugeGuard;
use crate::rate_limits::{HEADROOM_DIVISOR, Ticket};
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use deferred::LastWrites;
use dtkv_contract::v1::{Frame, FrameReply};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_raft::group::reply::FrameResult;
use futures::{Stream, StreamExt};
use open_writes::{OpenWrite, OpenWrites};
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tonic::{Code, Status};

/// A stream that is busy but still reads its replies gets a permit within this time.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A reply on its way to the connection, with the memory and the permit that it holds until then.
struct QueuedReply {
    reply: FrameReply,
    charge: BufferReservation,
    _permit: OwnedSemaphorePermit,
}

/// Where the replies of a stream go.
struct Replies {
    queue: UnboundedSender<QueuedReply>,
    account: Arc<Account>,
}

impl Replies {
    fn send(&self, reply: FrameReply, permit: OwnedSemaphorePermit) {
        let text_bytes = reply.failure.as_ref().map_or(0, |failure| failure.message.len());
        let charge = self.account.count_unsent(reply.results.len() + text_bytes + REQUEST_OVERHEAD_BYTES);
        // If the client is gone, the reply is dropped and releases what it occupies.
        let _ = self.queue.send(QueuedReply { reply, charge, _permit: permit });
    }
}

/// A frame that has been read from the stream, with everything that is needed to answer it.
struct ReceivedFrame {
    frame: Frame,
    arrived: Instant,
    deadline: Instant,
    ticket: Option<Ticket>,
    write: Option<OpenWrite>,
    permit: OwnedSemaphorePermit,
    replies: Arc<Replies>,
}

/// The replies of one stream.
pub struct FrameReplies {
    queue: UnboundedReceiver<QueuedReply>,
    /// The error for a frame that could not be read, or for a token that is no longer accepted. It follows the replies
    /// to all earlier frames.
    error: oneshot::Receiver<Status>,
    /// The reservation of the last reply, if its results are sent without a copy. The encoder holds them until the
    /// connection accepts them, and polls again only after that.
    uncopied: Option<BufferReservation>,
    _open: GaugeGuard,
}

impl Stream for FrameReplies {
    type Item = Result<FrameReply, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.uncopied = None;
        self.queue.poll_recv(context).map(|next| match next {
            Some(QueuedReply { reply, charge, .. }) => {
                self.uncopied = UNCOPIED_BYTES.contains(&reply.results.len()).then_some(charge);
                Some(Ok(reply))
            }
            None => self.error.try_recv().ok().map(Err),
        })
    }
}

impl Service {
    /// Starts reading a stream. It ends when the client has sent its last frame, when the client is gone, and
    /// when the node stops. Frames in flight are answered first.
    pub(crate) fn open_pipe(&self, caller: Caller, auth: AuthContext, frames: Arriving) -> FrameReplies {
        let (send, queue) = unbounded_channel();
        let service = self.clone();
        let (report, error) = oneshot::channel();
        let replies = Arc::new(Replies { queue: send, account: frames.account.clone() });
        tokio::spawn(async move {
            let reading = service.read_frames(caller, auth, frames, &replies);
            if let Err(failure) = service.0.store.supervisor().contain(reading).await.flatten() {
                // The client may be gone.
                let _ = report.send(service.status(caller, failure));
            }
        });
        FrameReplies { queue, error, uncopied: None, _open: self.0.metrics.stream() }
    }

    async fn read_frames(
        &self,
        caller: Caller,
        mut auth: AuthContext,
        mut frames: Arriving,
        replies: &Arc<Replies>,
    ) -> Result<(), Failure> {
        let frames_max = self.0.options.frames_per_stream_max as usize;
        let permits = Arc::new(Semaphore::new(frames_max));
        let mut last_writes = LastWrites::default();
        let mut open_writes = OpenWrites::default();
        loop {
            // Backpressure: stop reading while the client has too many frames in flight.
            let next = async {
                let permit = self.acquire_permit(&permits, &replies.account).await?;
                let is_cancelled = |status: &Status| status.code() == Code::Cancelled;
                let arrival = frames.next().await?;
                if arrival.as_ref().is_err_and(is_cancelled) {
                    return None;
                }
                Some((permit, arrival))
            };
            let next = tokio::select! {
                biased;
                next = next => next,
                () = replies.queue.closed() => None,
                () = self.0.stop.cancelled() => None,
            };
            let Some((permit, arrival)) = next else { return Ok(()) };
            let message = match arrival.map_err(|status| self.unreadable(&status))? {
                Arrival::Whole(message) => message,
                Arrival::Refused(head, failure) => {
                    let Some(id) = id_in(&head) else { return Err(failure) };
                    replies.send(self.failed_frame(id, failure), permit);
                    continue;
                }
            };
            let frame = message::check(message, self.0.options.request_bytes_max).and_then(|message| {
                Frame::decode(message.slice(PREFIX_BYTES..))
                    .map_err(|error| Status::internal(error.to_string()))
            });
            let frame = frame.map_err(|status| self.unreadable(&status))?;
            let renewed = auth.renew();
            let arrived = clock::now();
            let deadline = self.frame_deadline(&frame);
            let ticket =
                if renewed.is_ok() { self.frame_ticket(&auth, &replies.account, &frame) } else { None };
            let may_wait = permits.available_permits() > frames_max / HEADROOM_DIVISOR;
            let reservation = match &ticket {
                Some(ticket) => self.limit_frame(caller, &frame, ticket, deadline, may_wait),
                None => renewed.clone().map(|_| None),
            };
            let is_deferred = caller.forwards_frames || last_writes.must_wait(&frame);
            let write = (!frame.read).then(|| open_writes.add(frame.group_id));
            let received =
                ReceivedFrame { frame, arrived, deadline, ticket, write, permit, replies: replies.clone() };
            match reservation {
                Ok(None) if !is_deferred => self.submit_frame(received, Ok(&auth)),
                Ok(reservation) => {
                    self.defer_frame(caller, auth.clone(), received, reservation, &mut last_writes)
                }
                Err(failure) => self.submit_frame(received, Err(failure)),
            }
            renewed?;
        }
    }

    /// Waits for an in-flight permit. While unread replies hold all permits, HTTP/2 buffers up to a window of the
    /// client's frames, so that window is counted in the account too.
    async fn acquire_permit(
        &self,
        permits: &Arc<Semaphore>,
        account: &Arc<Account>,
    ) -> Option<OwnedSemaphorePermit> {
        if permits.available_permits() > 0 {
            return permits.clone().acquire_owned().await.ok();
        }
        let mut collected = None;
        loop {
            if let Ok(permit) = tokio::time::timeout(PERMIT_TIMEOUT, permits.clone().acquire_owned()).await {
                return permit.ok();
            }
            drop(collected);
            collected = account
                .is_behind()
                .then(|| account.count_unsent(window_bytes(self.0.options.inflight_bytes_max)));
        }
    }

    fn submit_frame(&self, received: ReceivedFrame, auth: Result<&AuthContext, Failure>) {
        let ReceivedFrame { frame, arrived, deadline, ticket, write, permit, replies } = received;
        let follows_write = write.as_ref().is_some_and(|write| write.follows_another);
        let head = self.head_of(&frame);
        let count = frame.count;
        let access = Access::of(frame.read);
        let service = self.clone();
        let group = frame.group_id;
        let auth = auth.and_then(|auth| replies.account.check_call().map(|()| auth));
        let answer = move |answer: Result<FrameResult, Failure>, _: Option<BudgetPermit>| {
            drop(write);
            if let (Some(ticket), Ok(answer)) = (ticket, &answer) {
                ticket.end(answer.results.len());
            }
            let answer =
                answer.and_then(|it| replies.account.check_answer(it.results.len(), access).map(|()| it));
            service.0.metrics.frame(group, access, count, arrived, answer.as_ref().err());
            let reply = match answer {
                Ok(answer) => service.frame_reply(head, answer),
                Err(failure) => {
                    FrameReply { generation: head.generation, ..service.failed_frame(head.id, failure) }
                }
            };
            replies.send(reply, permit);
        };
        match auth.and_then(|auth| Ok((auth, self.read_frame(frame, deadline)?))) {
            Ok((auth, submission)) => self.submit(Submission { follows_write, ..submission }, auth, answer),
            Err(failure) => answer(Err(failure), None),
        }
    }

    fn failed_frame(&self, id: u64, failure: Failure) -> FrameReply {
        FrameReply { id, failure: Some(self.failure(failure)), ..FrameReply::default() }
    }
}

/// The id of a frame that begins with these bytes; None if it is compressed, or begins with another field.
fn id_in(head: &[u8]) -> Option<u64> {
    const ID: u8 = 1 << 3;
    match (head[0], &head[PREFIX_BYTES..]) {
        (0, [ID, id @ ..]) => prost::encoding::decode_varint(&mut &*id).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::account::tests::{connect, full_node};
    use crate::grpc::unbuffered;
    use futures::FutureExt;
    use http_body_util::BodyExt;
    use prometheus::IntGauge;

    #[tokio::test]
    async fn results_are_counted_until_the_connection_has_taken_them() {
        let ledger = full_node(0);
        let bytes = UNCOPIED_BYTES.start;
        let (send, queue) = unbounded_channel();
        let (_report, error) = oneshot::channel();
        let reply = FrameReply { results: vec![1; bytes].into(), ..FrameReply::default() };
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let replies = Replies { queue: send, account: connect(&ledger) };
        replies.send(reply, permit);
        let _open = GaugeGuard::new(&IntGauge::new("streams", "Open streams").unwrap());
        let mut body = unbuffered::replies(FrameReplies { queue, error, uncopied: None, _open }).into_body();
        let mut next_length = || Some(body.frame().now_or_never()??.ok()?.data_ref()?.len());
        assert!(next_length().is_some_and(|start| start < 100));
        assert_eq!(ledger.held(), bytes);
        assert_eq!((next_length(), next_length(), ledger.held()), (Some(bytes), None, 0));
    }
}
