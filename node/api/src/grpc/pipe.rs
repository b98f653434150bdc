//! The fast path: a stream of frames in, a stream of replies out, in any order. One task reads each stream. A
//! reply goes directly from the place where the answer becomes known into the stream's queue. This queue
//! needs no limit of its own: until the connection takes a reply, the reply keeps its frame's place among the
//! frames in flight, and its bytes in the node's budget.
//!
//! A client that cannot reach a leader opens a stream on which frames are forwarded. There, each frame has a task.

use super::message;
use super::unbuffered::UNCOPIED_BYTES;
use crate::access::Pass;
use crate::admission::arriving::{Arrival, Arriving, PREFIX_BYTES};
use crate::admission::{Access, Hold};
use crate::caller::Caller;
use crate::metrics::Gauged;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Frame, FrameReply};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_raft::group::reply::FrameResult;
use futures::{Stream, StreamExt};
use prost::Message;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

/// A reply on its way to the connection, and what it occupies until then.
struct QueuedReply {
    reply: FrameReply,
    hold: Option<Hold>,
    _place: OwnedSemaphorePermit,
}

/// For each group, the task that forwards its last frame of writes.
type LastWrites = HashMap<u32, JoinHandle<()>>;

/// The replies of one stream.
pub struct FrameReplies {
    queue: UnboundedReceiver<QueuedReply>,
    /// The error for a frame that could not be read, or for a token that is no longer accepted. It follows the replies
    /// to all earlier frames.
    error: oneshot::Receiver<Status>,
    /// Of the last reply, if the encoder keeps its results until the connection has room. It polls again only after that.
    uncopied: Option<Hold>,
    _open: Gauged,
}

impl Stream for FrameReplies {
    type Item = Result<FrameReply, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.uncopied = None;
        self.queue.poll_recv(context).map(|next| match next {
            Some(QueuedReply { reply, hold, .. }) => {
                self.uncopied = hold.filter(|_| UNCOPIED_BYTES.contains(&reply.results.len()));
                Some(Ok(reply))
            }
            None => self.error.try_recv().ok().map(Err),
        })
    }
}

impl Service {
    /// Starts reading a stream. It ends when the client has sent its last frame, when the client is gone, and
    /// when the node stops. Frames in flight are answered first.
    pub(crate) fn open_pipe(&self, caller: Caller, pass: Pass, frames: Arriving) -> FrameReplies {
        let (send, queue) = unbounded_channel();
        let (service, (report, error)) = (self.clone(), oneshot::channel());
        tokio::spawn(async move {
            if let Err(failure) = service.read_frames(caller, pass, frames, &send).await {
                // The client may be gone.
                let _ = report.send(service.status(caller, failure));
            }
        });
        FrameReplies { queue, error, uncopied: None, _open: self.0.metrics.stream() }
    }

    async fn read_frames(
        &self,
        caller: Caller,
        mut pass: Pass,
        mut frames: Arriving,
        replies: &UnboundedSender<QueuedReply>,
    ) -> Result<(), Failure> {
        let places = Arc::new(Semaphore::new(self.0.options.frames_per_stream_max as usize));
        let mut last_writes = LastWrites::new();
        loop {
            // Backpressure: stop reading while the client has too many frames in flight.
            let next = async {
                let place = places.clone().acquire_owned().await.ok()?;
                let is_cancelled = |status: &Status| status.code() == Code::Cancelled;
                Some((place, frames.next().await.filter(|next| !next.as_ref().is_err_and(is_cancelled))?))
            };
            let next = tokio::select! {
                biased;
                next = next => next,
                () = replies.closed() => None,
                () = self.0.stop.cancelled() => None,
            };
            let Some((place, arrival)) = next else { return Ok(()) };
            let message = match arrival.map_err(|status| self.unreadable(&status))? {
                Arrival::Whole(message) => message,
                Arrival::Refused(head, failure) => {
                    let Some(id) = id_in(&head) else { return Err(failure) };
                    let reply = self.failed_frame(id, failure);
                    // The client may be gone.
                    let _ = replies.send(QueuedReply { reply, hold: None, _place: place });
                    continue;
                }
            };
            let frame = message::check(message, self.0.options.request_bytes_max).and_then(|message| {
                Frame::decode(message.slice(PREFIX_BYTES..))
                    .map_err(|error| Status::internal(error.to_string()))
            });
            let (frame, renewed) = (frame.map_err(|status| self.unreadable(&status))?, pass.renew());
            if caller.forwards_frames && renewed.is_ok() {
                self.take_frame_to_forward(
                    caller,
                    frame,
                    pass.clone(),
                    place,
                    replies.clone(),
                    &mut last_writes,
                );
            } else {
                self.take_frame(frame, renewed.clone().map(|_| &pass), place, replies.clone());
            }
            renewed?;
        }
    }

    fn take_frame(
        &self,
        frame: Frame,
        pass: Result<&Pass, Failure>,
        place: OwnedSemaphorePermit,
        replies: UnboundedSender<QueuedReply>,
    ) {
        let (head, count, access) = (self.head_of(&frame), frame.count, Access::of(frame.read));
        let (service, started, group) = (self.clone(), clock::now(), frame.group_id);
        let answer = move |answer: Result<FrameResult, Failure>, hold: Option<Hold>| {
            service.0.metrics.frame(group, access, count, started, answer.as_ref().err());
            let reply = match answer {
                Ok(answer) => service.frame_reply(head, answer),
                Err(failure) => {
                    FrameReply { generation: head.generation, ..service.failed_frame(head.id, failure) }
                }
            };
            // If the client is gone, the reply is dropped and releases what it occupies.
            let _ = replies.send(QueuedReply { reply, hold, _place: place });
        };
        match pass.and_then(|pass| Ok((pass, self.read_frame(frame)?))) {
            Ok((pass, submission)) => self.submit(submission, pass, answer),
            Err(failure) => answer(Err(failure), None),
        }
    }

    /// Forwarded calls can overtake each other, so a frame of writes waits for the previous one of its group.
    fn take_frame_to_forward(
        &self,
        caller: Caller,
        frame: Frame,
        pass: Pass,
        place: OwnedSemaphorePermit,
        replies: UnboundedSender<QueuedReply>,
        last_writes: &mut LastWrites,
    ) {
        let (id, group, count, is_read) = (frame.id, frame.group_id, frame.count, frame.read);
        let (service, started, deadline) = (self.clone(), clock::now(), self.frame_deadline(&frame));
        last_writes.retain(|_, task| !task.is_finished());
        let mut previous = if is_read { None } else { last_writes.remove(&group) };
        let task = tokio::spawn(async move {
            let forward = async {
                if let Some(previous) = &mut previous {
                    let _hold = service.0.budget.take(frame.ops.len() + REQUEST_OVERHEAD_BYTES)?;
                    let message = "earlier writes were still being forwarded at the deadline; try again";
                    let waited = tokio::time::timeout_at(deadline.into(), previous).await;
                    drop(waited.map_err(|_| Failure::new(Reason::GroupNotReady, message))?);
                }
                service.forward_frame(caller, &pass, frame, deadline).await
            };
            let result = forward.await;
            service.0.metrics.frame(group, Access::of(is_read), count, started, result.as_ref().err());
            let reply = result.unwrap_or_else(|failure| service.failed_frame(id, failure));
            let hold = service.0.budget.force(reply.results.len() + REQUEST_OVERHEAD_BYTES);
            // The client may be gone.
            let _ = replies.send(QueuedReply { reply, hold: Some(hold), _place: place });
            // The next frame must not overtake the previous one, even if this one has failed early.
            if let Some(previous) = previous.filter(|task| !task.is_finished()) {
                drop(previous.await);
            }
        });
        if !is_read {
            last_writes.insert(group, task);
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
    use crate::admission::Budget;
    use crate::grpc::unbuffered;
    use futures::FutureExt;
    use http_body_util::BodyExt;
    use prometheus::IntGauge;

    #[tokio::test]
    async fn results_count_against_the_budget_until_the_connection_has_taken_them() {
        let (budget, bytes) = (Budget::new(1 << 20), UNCOPIED_BYTES.start);
        let ((send, queue), (_report, error)) = (unbounded_channel(), oneshot::channel());
        let reply = FrameReply { results: vec![1; bytes].into(), ..FrameReply::default() };
        let _place = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        assert!(send.send(QueuedReply { reply, hold: Some(budget.force(bytes)), _place }).is_ok());
        let _open = Gauged::new(&IntGauge::new("streams", "Open streams").unwrap());
        let mut body = unbuffered::replies(FrameReplies { queue, error, uncopied: None, _open }).into_body();
        let mut next_length = || Some(body.frame().now_or_never()??.ok()?.data_ref()?.len());
        assert!(next_length().is_some_and(|start| start < 100));
        assert_eq!(budget.used(), bytes);
        assert_eq!((next_length(), next_length(), budget.used()), (Some(bytes), None, 0));
    }
}
