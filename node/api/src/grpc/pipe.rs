//! The fast path: a stream of frames in, a stream of replies out, in any order. One task reads each stream. A
//! reply goes directly from the place where the answer becomes known into the stream's queue. This queue
//! needs no limit of its own: until the connection takes a reply, the reply keeps its frame's place among the
//! frames in flight, and its bytes in the node's budget.

use crate::access::Pass;
use crate::admission::scope;
use crate::admission::{self, Access, Hold};
use crate::caller::Caller;
use crate::calls::submit::{Submission, unknown_consistency};
use crate::metrics::Gauged;
use crate::service::Service;
use dtkv_contract::v1::{Consistency, Frame, FrameReply};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_raft::group::reply::FrameResult;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio_stream::Stream;
use tonic::{Status, Streaming};

/// A reply on its way to the connection, and what it occupies until then.
struct QueuedReply {
    reply: FrameReply,
    _hold: Option<Hold>,
    _place: OwnedSemaphorePermit,
}

/// The replies of one stream.
pub struct FrameReplies {
    queue: UnboundedReceiver<QueuedReply>,
    /// The error for a frame that could not be read, or for a token that is no longer accepted. It follows the replies
    /// to all earlier frames.
    error: oneshot::Receiver<Status>,
    _open: Gauged,
}

impl Stream for FrameReplies {
    type Item = Result<FrameReply, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.queue.poll_recv(context).map(|next| match next {
            Some(outgoing) => Some(Ok(outgoing.reply)),
            None => self.error.try_recv().ok().map(Err),
        })
    }
}

impl Service {
    /// Starts reading a stream. It ends when the client has sent its last frame, when the client is gone, and
    /// when the node stops. Frames in flight are answered first.
    pub(crate) fn open_pipe(&self, caller: Caller, pass: Pass, frames: Streaming<Frame>) -> FrameReplies {
        let (send, queue) = unbounded_channel();
        let (service, (report, error)) = (self.clone(), oneshot::channel());
        tokio::spawn(async move {
            if let Err(failure) = service.read_frames(pass, frames, &send).await {
                // The client may be gone.
                let _ = report.send(service.status(caller, failure));
            }
        });
        FrameReplies { queue, error, _open: self.0.metrics.stream() }
    }

    async fn read_frames(
        &self,
        mut pass: Pass,
        mut frames: Streaming<Frame>,
        replies: &UnboundedSender<QueuedReply>,
    ) -> Result<(), Failure> {
        let places = Arc::new(Semaphore::new(self.0.options.frames_per_stream_max as usize));
        loop {
            // Backpressure: stop reading while the client has too many frames in flight.
            let next = async {
                let place = places.clone().acquire_owned().await.ok()?;
                let frame = frames.message().await.transpose()?;
                Some((place, frame))
            };
            let next = tokio::select! {
                biased;
                next = next => next,
                () = replies.closed() => None,
                () = self.0.stop.cancelled() => None,
            };
            let Some((place, frame)) = next else { return Ok(()) };
            let (frame, renewed) = (frame.map_err(|status| self.unreadable(&status))?, pass.renew());
            self.take_frame(frame, renewed.clone().map(|_| &pass), place, replies.clone());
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
        let (id, count, access) = (frame.id, frame.count, Access::of(frame.read));
        let (service, started) = (self.clone(), clock::now());
        let generation = self.0.store.group(GroupId(frame.group_id)).map_or(0, |group| group.generation());
        let (group_id, scope) =
            (frame.group_id, scope::take(&frame.ops, count).ok().and_then(|(scope, _)| scope));
        let answer = move |answer: Result<FrameResult, Failure>, hold: Option<Hold>| {
            service.0.metrics.frame(access, count, started, answer.as_ref().err());
            let reply = match answer {
                Ok(answer) => FrameReply {
                    id,
                    index: answer.index,
                    lowest_sequence: service.lowest_sequence(group_id, scope, &answer.results),
                    results: answer.results,
                    failure: None,
                    lag_ms: answer.lag_ms,
                    generation,
                },
                Err(failure) => {
                    let failure = Some(service.failure(failure));
                    FrameReply { id, failure, generation, ..FrameReply::default() }
                }
            };
            // If the client is gone, the reply is dropped and releases what it occupies.
            let _ = replies.send(QueuedReply { reply, _hold: hold, _place: place });
        };
        match pass.and_then(|pass| Ok((pass, self.read_frame(frame)?))) {
            Ok((pass, submission)) => self.submit(submission, Some(pass), answer),
            Err(failure) => answer(Err(failure), None),
        }
    }

    fn read_frame(&self, frame: Frame) -> Result<Submission, Failure> {
        admission::check_count(frame.count)?;
        let consistency = Consistency::try_from(frame.consistency);
        let consistency = consistency.map_err(|_| unknown_consistency(frame.consistency))?;
        let timeout = (frame.timeout_ms > 0).then(|| Duration::from_millis(frame.timeout_ms.into()));
        Ok(Submission {
            group: GroupId(frame.group_id),
            ops: frame.ops,
            count: frame.count,
            access: Access::of(frame.read),
            consistency,
            deadline: self.deadline(timeout),
            generation: frame.generation,
            has_other_owner: false,
        })
    }
}
