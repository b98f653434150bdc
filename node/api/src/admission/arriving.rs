//! Reassembles the messages of a gRPC request, and counts them in the account of their connection while they arrive.
//!
//! tonic would buffer a message of the largest size on every stream at once. Here, a large message needs a reservation
//! as soon as its length is known, and a small one when the node has to wait for the rest. Without a reservation a
//! message is refused, and the rest of it is discarded as it arrives. A minimum transfer rate keeps slow senders
//! (slowloris) from holding reservations.

use crate::admission::account::{Account, BufferReservation, LARGE_BYTES_MIN};
use bytes::{Buf, Bytes};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use futures::Stream;
use hyper::body::Body as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep};
use tonic::Status;
use tonic::body::Body;

/// The gRPC message prefix: a compression flag and the length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// So much of a message is read before it is refused: the prefix and a first field, which is the id of a frame.
const HEAD_BYTES: usize = PREFIX_BYTES + 11;
/// A request keeps its reservation only if it ends, or grows by this many bytes, within each `STEP_TIME`.
const STEP_BYTES: usize = 256 << 10;
/// With `STEP_BYTES` this requires 70 kbit/s, so that a dozen requests can share the narrowest supported link.
const STEP_TIME: Duration = Duration::from_secs(30);
/// The flow-control window of a stream is `limits.inflight_bytes_max` divided by this, within the bounds below. A
/// connection also keeps a buffer for its largest frame.
const WINDOW_DIVISOR: usize = 64;
const WINDOW_BYTES_MIN: usize = 256 << 10;
const WINDOW_BYTES_MAX: usize = 4 << 20;

/// The HTTP/2 flow-control window: the bytes that may be buffered for a stream that the node does not read.
pub(crate) fn window_bytes(inflight_bytes_max: usize) -> usize {
    (inflight_bytes_max / WINDOW_DIVISOR).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
}

/// A read deadline that moves as the request makes progress.
pub(crate) struct ReadDeadline {
    /// Only whole steps count, so a client that trickles gains no time.
    steps: usize,
    deadline: Instant,
}

impl ReadDeadline {
    pub fn new() -> ReadDeadline {
        ReadDeadline { steps: 0, deadline: Instant::now() + STEP_TIME }
    }

    /// When to give up on a request of which so many bytes have arrived.
    pub fn deadline(&mut self, bytes: usize) -> Instant {
        if bytes / STEP_BYTES > self.steps {
            *self = ReadDeadline { steps: bytes / STEP_BYTES, ..ReadDeadline::new() };
        }
        self.deadline
    }

    /// The error message for a request that has missed the deadline.
    pub fn message() -> String {
        format!(
            "the request arrived too slowly: the node waits {} s for each {} KiB; send it again",
            STEP_TIME.as_secs(),
            STEP_BYTES >> 10
        )
    }
}

/// The reservation and the read deadline of a request that is arriving.
struct PendingRead {
    bytes: usize,
    read_deadline: ReadDeadline,
    timer: Pin<Box<Sleep>>,
    _charge: BufferReservation,
}

/// A message with its prefix.
#[derive(Debug)]
pub(crate) enum Arrival {
    Whole(Bytes),
    /// Only its first bytes have been read. Later messages are not affected.
    Refused(Bytes, Failure),
}

/// The messages in the body of a request. It keeps no buffer between messages, and its errors are those of tonic's decoder.
pub(crate) struct Arriving {
    pub account: Arc<Account>,
    body: Body,
    /// Received bytes that have not been parsed yet.
    chunk: Bytes,
    /// The beginning of a message that spans chunks.
    partial: Vec<u8>,
    pending: Option<PendingRead>,
    /// See [`Arriving::keep`].
    kept: Option<usize>,
    /// The bytes of a refused message that are still to come.
    skipped: usize,
}

impl Arriving {
    pub fn new(account: Arc<Account>, body: Body) -> Arriving {
        Arriving {
            account,
            body,
            chunk: Bytes::new(),
            partial: Vec::new(),
            pending: None,
            kept: None,
            skipped: 0,
        }
    }

    /// Counts the call and this many bytes until the body ends. For calls that begin only then.
    pub fn keep(&mut self, bytes: usize) {
        self.kept = Some(bytes);
    }

    /// Whether much of a refused message is still to come.
    pub fn skips_much(&self) -> bool {
        self.skipped >= LARGE_BYTES_MIN
    }

    /// Ensures a reservation for the kept bytes and a message of this size.
    fn reserve(&mut self, bytes: usize) -> Result<(), Failure> {
        let bytes = bytes + self.kept.unwrap_or(0);
        if self.pending.as_ref().is_none_or(|pending| pending.bytes < bytes) {
            self.pending = None;
            let _charge = self.account.reserve(bytes)?;
            let read_deadline = ReadDeadline::new();
            let timer = Box::pin(tokio::time::sleep_until(read_deadline.deadline));
            self.pending = Some(PendingRead { bytes, read_deadline, timer, _charge });
        }
        Ok(())
    }

    /// The length of the message that begins with these bytes, with its prefix.
    fn length(&self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        match bytes.get(1..PREFIX_BYTES).map(|mut length| length.get_u32() as usize) {
            Some(length) if length > self.account.ledger.message_bytes_max => {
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
        if self.partial.is_empty()
            && let Some(length) = self.length(&self.chunk)?.filter(|length| *length <= self.chunk.len())
        {
            return Ok(Some(Arrival::Whole(self.chunk.split_to(length))));
        }
        if !self.collect(PREFIX_BYTES) {
            return Ok(None);
        }
        let length = self.length(&self.partial)?.unwrap_or(PREFIX_BYTES);
        if length >= LARGE_BYTES_MIN {
            if !self.collect(HEAD_BYTES) {
                return Ok(None);
            }
            if let Err(failure) = self.reserve(length - PREFIX_BYTES) {
                return self.refuse(failure).map(Some);
            }
        }
        if !self.collect(length) {
            return Ok(None);
        }
        if self.kept.is_none() {
            self.pending = None;
        }
        Ok(Some(Arrival::Whole(std::mem::take(&mut self.partial).into())))
    }

    /// Moves bytes from the chunk until `bytes` of the message are buffered. Returns false if the chunk ends first.
    fn collect(&mut self, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.partial.len());
        if !self.chunk.is_empty() {
            self.partial.reserve_exact(missing);
            self.partial.extend_from_slice(&self.chunk.split_to(missing.min(self.chunk.len())));
        }
        self.partial.len() >= bytes
    }

    fn refuse(&mut self, failure: Failure) -> Result<Arrival, Status> {
        let partial = std::mem::take(&mut self.partial);
        self.skipped = self.length(&partial)?.map_or(0, |length| length - partial.len());
        self.pending = None;
        self.kept = None;
        Ok(Arrival::Refused(Bytes::copy_from_slice(&partial[..HEAD_BYTES.min(partial.len())]), failure))
    }

    /// Holds a reservation while the body is pending, except between the messages of a stream. Becomes ready only with
    /// a refusal: no memory, or a timeout.
    fn poll_reservation(&mut self, context: &mut Context<'_>) -> Poll<Result<Arrival, Status>> {
        if self.partial.len() < HEAD_BYTES && self.kept.is_none() {
            return Poll::Pending;
        }
        let bytes = self.length(&self.partial)?.map_or(0, |length| length - PREFIX_BYTES);
        if let Err(failure) = self.reserve(bytes) {
            return Poll::Ready(self.refuse(failure));
        }
        let Some(pending) = &mut self.pending else { return Poll::Pending };
        let deadline = pending.read_deadline.deadline(self.partial.len());
        if deadline != pending.timer.deadline() {
            pending.timer.as_mut().reset(deadline);
        }
        ready!(pending.timer.as_mut().poll(context));
        Poll::Ready(self.refuse(Failure::new(Reason::Timeout, ReadDeadline::message())))
    }
}

impl Stream for Arriving {
    type Item = Result<Arrival, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(arrival) = self.take()? {
                return Poll::Ready(Some(Ok(arrival)));
            }
            // Even an empty chunk would keep the connection's read buffer alive.
            self.chunk = Bytes::new();
            match Pin::new(&mut self.body).poll_frame(context)? {
                Poll::Ready(Some(frame)) => self.chunk = frame.into_data().unwrap_or_default(),
                Poll::Ready(None) if self.partial.is_empty() => {
                    self.pending = None;
                    return Poll::Ready(None);
                }
                Poll::Ready(None) => return Poll::Ready(Some(Err(Status::internal("it is incomplete")))),
                Poll::Pending => return self.poll_reservation(context).map(Some),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::account::tests::{connect, full_node};
    use dtkv_node_base::planted::Mistake;
    use futures::{FutureExt, StreamExt, TryStreamExt, stream};
    use proptest::prelude::*;

    const LARGE: usize = 2 * LARGE_BYTES_MIN;

    fn message(length: usize) -> Vec<u8> {
        let payload = (0..length).map(|at| at as u8);
        [0].into_iter().chain((length as u32).to_be_bytes()).chain(payload).collect()
    }

    fn body(chunks: impl Stream<Item = Vec<u8>> + Send + 'static) -> Body {
        Body::new(axum::body::Body::from_stream(chunks.map(Ok::<_, Status>)))
    }

    fn read(account: &Arc<Account>, bytes: &[u8], chunk: usize) -> Result<Vec<Arrival>, Status> {
        let chunks: Vec<_> = bytes.chunks(chunk).map(<[u8]>::to_vec).collect();
        Arriving::new(account.clone(), body(stream::iter(chunks)))
            .try_collect()
            .now_or_never()
            .expect("all has arrived")
    }

    /// A large message whose end never comes.
    fn stall(account: &Arc<Account>) -> Arriving {
        let partial = stream::iter([message(LARGE)[..100].to_vec()]);
        let mut stalled = Arriving::new(account.clone(), body(partial.chain(stream::pending())));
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
            let (_entered, account) = (runtime.enter(), connect(&full_node(LARGE)));
            let stalled = is_taken.then(|| stall(&account));
            let sent: Vec<_> = lengths.into_iter().map(message).collect();
            let found = read(&account, &sent.concat(), chunk).unwrap();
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
            prop_assert_eq!(account.ledger.held(), 0);
        }
    }

    /// Sends so many bytes of a message of 4 MiB at this rate. Returns whether it is taken, and after how many seconds.
    async fn send_slowly(sent: usize, bytes_per_second: usize) -> (bool, u64) {
        let whole = message(4 << 20);
        let began = Instant::now();
        let chunks: Vec<_> = whole.chunks(bytes_per_second).map(<[u8]>::to_vec).collect();
        let chunks = stream::iter(chunks).take(sent / bytes_per_second).then(async |chunk| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            chunk
        });
        let account = connect(&full_node(whole.len()));
        let arrival = Arriving::new(account.clone(), body(chunks.chain(stream::pending()))).next().await;
        assert_eq!(account.ledger.held(), 0);
        (matches!(arrival, Some(Ok(Arrival::Whole(_)))), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_may_take_long_unless_it_trickles_or_stops() {
        assert_eq!(send_slowly(usize::MAX, 125_000).await, (true, 34));
        assert_eq!(send_slowly(usize::MAX, 10_000).await, (true, 420));
        assert_eq!(send_slowly(usize::MAX, 8_000).await, (false, 31));
        assert_eq!(send_slowly(3 << 20, 1 << 20).await, (false, 33), "a fast start saves up no time");
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_stalls_loses_its_room() {
        let account = connect(&full_node(LARGE));
        let mut stalled = stall(&account);
        let is_whole = || matches!(read(&account, &message(LARGE), 100).unwrap()[..], [Arrival::Whole(_)]);
        let planted = Mistake::ArrivalsNotCounted.plant();
        assert!(is_whole());
        drop(planted);
        assert!(!is_whole());
        let Some(Ok(Arrival::Refused(_, failure))) = stalled.next().await else { panic!("no refusal") };
        assert!(failure.reason == Reason::Timeout && !failure.outcome_unknown);
        assert!(is_whole());
    }

    #[tokio::test]
    async fn calls_that_stall_anywhere_before_their_end_are_refused_beyond_their_share() {
        let whole = message(15_000);
        for sent in [0, 3, 100, whole.len() - 1, whole.len()] {
            let account = connect(&full_node(LARGE));
            let stall = |_| {
                let partial = stream::iter([whole[..sent].to_vec()]);
                let mut call = Arriving::new(account.clone(), body(partial.chain(stream::pending())));
                call.keep(0);
                if sent == whole.len() {
                    assert!(matches!(call.next().now_or_never(), Some(Some(Ok(Arrival::Whole(_))))));
                    call.keep(15_000);
                }
                call.next().now_or_never().is_none().then_some(call)
            };
            let waiting: Vec<_> = (0..2_000).map_while(stall).collect();
            let expected = if sent < HEAD_BYTES { 1_000..1_500 } else { 200..300 };
            assert!(expected.contains(&waiting.len()), "{} calls wait after {sent} bytes", waiting.len());
        }
    }

    #[tokio::test]
    async fn a_message_that_is_too_large_or_cut_ends_its_stream() {
        for chunk in [3, 2 * LARGE] {
            let code = |bytes: &[u8]| read(&connect(&full_node(LARGE)), bytes, chunk).unwrap_err().code();
            assert_eq!(code(&message(LARGE + 1)), tonic::Code::OutOfRange);
            assert_eq!(code(&message(9)[..8]), tonic::Code::Internal);
        }
    }
}
