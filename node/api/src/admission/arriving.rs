//! Limits the memory of gRPC requests that have not arrived whole yet.
//!
//! tonic would collect a message of the largest size on every stream at once. Here, a large message needs room in a budget
//! as soon as its length is known. Without room it is refused, and the rest of it is dropped as it arrives.

use crate::admission::{Budget, Hold, RETRY_AFTER_MS};
use bytes::{Buf, Bytes};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::memory::MemoryWatch;
use dtkv_node_base::planted::{self, Mistake};
use futures::Stream;
use hyper::body::Body as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;

/// Before each message: a flag for compression, and the length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// Smaller messages are never refused here, so that large ones cannot cost an application its locks.
const COUNTED_BYTES_MIN: usize = 16 << 10;
/// So much of a message is read before it is refused: the prefix and a first field, which is the id of a frame.
const HEAD_BYTES: usize = PREFIX_BYTES + 11;
/// A message keeps its room for this long.
const TIME_MAX: Duration = Duration::from_secs(30);

/// The large messages that are arriving on this node.
pub(crate) struct Arrivals {
    budget: Arc<Budget>,
    message_bytes_max: usize,
    memory: Arc<MemoryWatch>,
}

impl Arrivals {
    pub fn new(bytes_max: usize, message_bytes_max: usize, memory: Arc<MemoryWatch>) -> Arc<Arrivals> {
        Arc::new(Arrivals { budget: Budget::new(bytes_max), message_bytes_max, memory })
    }

    /// The messages in the body of a request.
    pub fn of(self: &Arc<Self>, body: Body) -> Arriving {
        let arrivals = self.clone();
        Arriving { arrivals, body, chunk: Bytes::new(), begun: Vec::new(), claim: None, skipped: 0 }
    }

    /// One message of the largest size fits however full the node is, because it may be a removal.
    fn claim(&self, bytes: usize) -> Result<Hold, Failure> {
        let room = usize::try_from(self.memory.room() / 4).unwrap_or(usize::MAX);
        let limit = room.min(self.budget.bytes_max).max(self.message_bytes_max);
        let hold = self.budget.force(bytes);
        let others = hold.of_others();
        if others + bytes <= limit || planted::has(Mistake::ArrivalsNotCounted) {
            return Ok(hold);
        }
        let message = format!(
            "{others} bytes of requests are still arriving on this node and this one has {bytes}; the limit is {limit} \
             now. Send less at a time"
        );
        Err(Failure::overloaded(message, RETRY_AFTER_MS))
    }
}

/// A message with its prefix.
#[derive(Debug)]
pub(crate) enum Arrival {
    Whole(Bytes),
    /// Only its first bytes have been read. Later messages are not affected.
    Refused(Bytes, Failure),
}

/// See [`Arrivals::of`]. It keeps no buffer between messages, and its errors are those of tonic's decoder.
pub(crate) struct Arriving {
    arrivals: Arc<Arrivals>,
    body: Body,
    /// What has arrived and has not been looked at.
    chunk: Bytes,
    /// The beginning of a message that spans chunks.
    begun: Vec<u8>,
    claim: Option<(Hold, Pin<Box<Sleep>>)>,
    /// The bytes of a refused message that are still to come.
    skipped: usize,
}

impl Arriving {
    /// The length of the message that begins with these bytes, with its prefix.
    fn length(&self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        match bytes.get(1..PREFIX_BYTES).map(|mut length| length.get_u32() as usize) {
            Some(length) if length > self.arrivals.message_bytes_max => {
                Err(Status::out_of_range("too large"))
            }
            length => Ok(length.map(|length| PREFIX_BYTES + length)),
        }
    }

    /// The next message, if the chunk has enough of it.
    fn take(&mut self) -> Result<Option<Arrival>, Status> {
        let skipped = self.skipped.min(self.chunk.len());
        self.chunk.advance(skipped);
        self.skipped -= skipped;
        if self.begun.is_empty()
            && let Some(length) = self.length(&self.chunk)?.filter(|length| *length <= self.chunk.len())
        {
            return Ok(Some(Arrival::Whole(self.chunk.split_to(length))));
        }
        if !self.collect(PREFIX_BYTES) {
            return Ok(None);
        }
        let length = self.length(&self.begun)?.unwrap_or(PREFIX_BYTES);
        if length >= COUNTED_BYTES_MIN && self.claim.is_none() {
            if !self.collect(HEAD_BYTES) {
                return Ok(None);
            }
            match self.arrivals.claim(length - PREFIX_BYTES) {
                Ok(hold) => self.claim = Some((hold, Box::pin(tokio::time::sleep(TIME_MAX)))),
                Err(failure) => return self.refuse(failure).map(Some),
            }
        }
        Ok(self.collect(length).then(|| {
            self.claim = None;
            Arrival::Whole(std::mem::take(&mut self.begun).into())
        }))
    }

    /// Moves bytes from the chunk until so many of the message are there. False if the chunk ends first.
    fn collect(&mut self, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.begun.len());
        if !self.chunk.is_empty() {
            self.begun.reserve_exact(missing);
            self.begun.extend_from_slice(&self.chunk.split_to(missing.min(self.chunk.len())));
        }
        self.begun.len() >= bytes
    }

    fn refuse(&mut self, failure: Failure) -> Result<Arrival, Status> {
        let begun = std::mem::take(&mut self.begun);
        (self.skipped, self.claim) = (self.length(&begun)?.unwrap_or_default() - begun.len(), None);
        Ok(Arrival::Refused(Bytes::copy_from_slice(&begun[..HEAD_BYTES]), failure))
    }

    fn poll_time(&mut self, context: &mut Context<'_>) -> Poll<Result<Arrival, Status>> {
        let Some((_, timer)) = &mut self.claim else { return Poll::Pending };
        ready!(timer.as_mut().poll(context));
        let message = format!("the request did not arrive within {} s; send it again", TIME_MAX.as_secs());
        Poll::Ready(self.refuse(Failure::new(Reason::Timeout, message)))
    }
}

impl Stream for Arriving {
    type Item = Result<Arrival, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(arrival) = self.take()? {
                return Poll::Ready(Some(Ok(arrival)));
            }
            // Even an empty chunk keeps the buffer of the connection.
            self.chunk = Bytes::new();
            match Pin::new(&mut self.body).poll_frame(context)? {
                Poll::Ready(Some(frame)) => self.chunk = frame.into_data().unwrap_or_default(),
                Poll::Ready(None) if self.begun.is_empty() => return Poll::Ready(None),
                Poll::Ready(None) => return Poll::Ready(Some(Err(Status::internal("it is incomplete")))),
                Poll::Pending => return self.poll_time(context).map(Some),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, StreamExt, TryStreamExt, stream};
    use proptest::prelude::*;

    const LARGE: usize = 2 * COUNTED_BYTES_MIN;

    /// A node without memory to spare, so that one large message fits.
    fn full_node() -> Arc<Arrivals> {
        Arrivals::new(100 * LARGE, LARGE, Arc::new(MemoryWatch::of_data_alone(1)))
    }

    fn message(length: usize) -> Vec<u8> {
        let payload = (0..length).map(|at| at as u8);
        [0].into_iter().chain((length as u32).to_be_bytes()).chain(payload).collect()
    }

    fn body(chunks: impl Stream<Item = Vec<u8>> + Send + 'static) -> Body {
        Body::new(axum::body::Body::from_stream(chunks.map(Ok::<_, Status>)))
    }

    fn read(arrivals: &Arc<Arrivals>, bytes: &[u8], chunk: usize) -> Result<Vec<Arrival>, Status> {
        let chunks: Vec<_> = bytes.chunks(chunk).map(<[u8]>::to_vec).collect();
        arrivals.of(body(stream::iter(chunks))).try_collect().now_or_never().expect("all has arrived")
    }

    /// A large message whose end never comes.
    fn stall(arrivals: &Arc<Arrivals>) -> Arriving {
        let begun = stream::iter([message(LARGE)[..100].to_vec()]);
        let mut stalled = arrivals.of(body(begun.chain(stream::pending())));
        assert!(stalled.next().now_or_never().is_none());
        stalled
    }

    proptest! {
        #[test]
        fn however_a_body_is_cut_only_large_messages_without_room_are_lost(
            lengths in prop::collection::vec(prop_oneof![0..20_usize, Just(LARGE)], 0..6),
            chunk in prop_oneof![1..30_usize, 1_000..LARGE],
            is_taken: bool,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let (_entered, arrivals) = (runtime.enter(), full_node());
            let stalled = is_taken.then(|| stall(&arrivals));
            let sent: Vec<_> = lengths.into_iter().map(message).collect();
            let found = read(&arrivals, &sent.concat(), chunk).unwrap();
            prop_assert_eq!(found.len(), sent.len());
            for (arrival, sent) in found.into_iter().zip(sent) {
                let is_refused = is_taken && sent.len() > LARGE;
                match arrival {
                    Arrival::Whole(bytes) => prop_assert!(!is_refused && bytes == sent),
                    Arrival::Refused(head, failure) => {
                        prop_assert!(is_refused && head == sent[..HEAD_BYTES]);
                        prop_assert!(failure.reason == Reason::Overloaded && !failure.outcome_unknown);
                    }
                }
            }
            drop(stalled);
            prop_assert_eq!(arrivals.budget.used(), 0);
        }
    }

    #[tokio::test]
    async fn a_message_that_stalls_loses_its_room() {
        let arrivals = full_node();
        let mut stalled = stall(&arrivals);
        let is_whole = || matches!(read(&arrivals, &message(LARGE), 100).unwrap()[..], [Arrival::Whole(_)]);
        let planted = Mistake::ArrivalsNotCounted.plant();
        assert!(is_whole());
        drop(planted);
        assert!(!is_whole());
        stalled.claim.as_mut().unwrap().1.as_mut().reset(tokio::time::Instant::now());
        let Some(Ok(Arrival::Refused(_, failure))) = stalled.next().await else { panic!("no refusal") };
        assert!(failure.reason == Reason::Timeout && !failure.outcome_unknown);
        assert!(is_whole());
    }

    #[tokio::test]
    async fn a_message_that_is_too_large_or_cut_ends_its_stream() {
        for chunk in [3, 2 * LARGE] {
            let code = |bytes: &[u8]| read(&full_node(), bytes, chunk).unwrap_err().code();
            assert_eq!(code(&message(LARGE + 1)), tonic::Code::OutOfRange);
            assert_eq!(code(&message(9)[..8]), tonic::Code::Internal);
        }
    }
}
