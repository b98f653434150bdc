//! Bounded send queues with adaptive batching, and the byte budget that gives append sessions backpressure.

use super::Disks;
use super::fair_queue::{FairQueue, Ticket};
use super::metrics::LaneMetrics;
use dtkv_node_base::clock;
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::peer_v1 as pb;
use futures::Stream;
use parking_lot::Mutex;
use prost::Message;
use rustc_hash::FxHashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use tonic::Status;

/// A batch of this size gains little from more messages.
const GATHERED_BYTES: usize = 64 << 10;
/// A dynamic threshold: a flow may queue this multiple of the free bytes, so that some capacity is left for the others.
const SHARE_FACTOR: usize = 3;

/// Limits of a queue, and of the batches taken from it.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueueLimits {
    pub bytes_max: usize,
    pub batch_bytes_max: usize,
    pub batch_messages_max: usize,
    /// Whether to use fair queueing between keyspaces. Otherwise all messages keep their order.
    pub is_fair: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PushError {
    Full,
    Closed,
}

/// The queue of one gRPC stream. Whenever the stream can send, it takes the queued messages as one batch. So batches
/// grow with the load, without a timer.
#[derive(Debug)]
pub(super) struct Outbound {
    limits: QueueLimits,
    metrics: LaneMetrics,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    hello: Option<pb::Hello>,
    /// The peer has sent its hello, so messages may be sent.
    open: bool,
    closed: bool,
    messages: Vec<pb::Message>,
    /// Replaces `messages` in a fair queue.
    flows: FairQueue,
    bytes: usize,
    reader: Option<Waker>,
    /// Whether the reader has let other tasks run since the queue was last empty.
    has_yielded: bool,
    is_receipt_due: bool,
}

impl Outbound {
    pub fn new(limits: QueueLimits, metrics: LaneMetrics) -> Arc<Outbound> {
        Arc::new(Outbound { limits, metrics, state: Mutex::default() })
    }

    /// Sets the first message of the stream.
    pub fn greet(&self, hello: pb::Hello) {
        self.state.lock().hello = Some(hello);
    }

    /// Lets the stream send messages.
    pub fn open(&self) {
        let reader = {
            let mut state = self.state.lock();
            state.open = true;
            state.reader.take()
        };
        wake(reader);
    }

    pub fn push(&self, message: pb::Message) -> Result<(), PushError> {
        let bytes = message.encoded_len();
        self.push_sized(message, bytes)
    }

    /// Like [`Outbound::push`], for callers that already know the size of the message.
    pub fn push_sized(&self, message: pb::Message, bytes: usize) -> Result<(), PushError> {
        self.enqueue(message, bytes).map(drop)
    }

    /// Like [`Outbound::push_sized`]. A fair queue returns a ticket for [`Outbound::withdraw`].
    pub fn enqueue(&self, message: pb::Message, bytes: usize) -> Result<Option<Ticket>, PushError> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(PushError::Closed);
        }
        let free = self.limits.bytes_max.saturating_sub(state.bytes);
        if free == 0 || state.flows.bytes_of(message.group_id) > free.saturating_mul(SHARE_FACTOR) {
            self.metrics.dropped.inc();
            return Err(PushError::Full);
        }
        let ticket = if self.limits.is_fair {
            Some(state.flows.push(message, bytes, clock::now()))
        } else {
            state.messages.push(message);
            None
        };
        state.bytes += bytes;
        let reader = if state.open { state.reader.take() } else { None };
        drop(state);
        self.metrics.queue_bytes.add(bytes as i64);
        wake(reader);
        Ok(ticket)
    }

    /// Drops a message if it is still queued. If this returns true, the peer will never get the message.
    pub fn withdraw(&self, ticket: Ticket) -> bool {
        let mut state = self.state.lock();
        let Some(bytes) = state.flows.remove(ticket) else { return false };
        state.bytes -= bytes;
        drop(state);
        self.metrics.queue_bytes.sub(bytes as i64);
        true
    }

    /// Sends a *receipt*: an empty batch that shows the peer that its bytes are arriving.
    pub fn send_receipt(&self) {
        let reader = {
            let mut state = self.state.lock();
            state.is_receipt_due = true;
            state.reader.take()
        };
        wake(reader);
    }

    /// Drops the waiting messages and ends the stream.
    pub fn close(&self) {
        let (bytes, reader) = {
            let mut state = self.state.lock();
            state.closed = true;
            state.messages = Vec::new();
            state.flows = FairQueue::default();
            (std::mem::take(&mut state.bytes), state.reader.take())
        };
        self.metrics.queue_bytes.sub(bytes as i64);
        wake(reader);
    }

    fn poll_batch(&self, cx: &mut Context<'_>) -> Poll<Option<pb::Batch>> {
        let mut state = self.state.lock();
        if state.closed {
            return Poll::Ready(None);
        }
        if let Some(hello) = state.hello.take() {
            return Poll::Ready(Some(pb::Batch { hello: Some(hello), ..pb::Batch::default() }));
        }
        if state.open && std::mem::take(&mut state.is_receipt_due) {
            return Poll::Ready(Some(pb::Batch::default()));
        }
        if !state.open || state.is_empty() {
            keep_waker(&mut state.reader, cx);
            return Poll::Pending;
        }
        // Yield once to gather a batch. tokio runs a woken task next, so the reader would otherwise take the first
        // message before other groups can add theirs.
        if state.bytes < GATHERED_BYTES && !std::mem::replace(&mut state.has_yielded, true) {
            drop(state);
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let (messages, bytes) =
            if self.limits.is_fair { state.cut_fairly(&self.limits) } else { state.cut(&self.limits) };
        debug_assert!(
            !state.is_empty() || state.bytes == 0,
            "an empty queue must have no bytes, but has {}",
            state.bytes
        );
        state.has_yielded = !state.is_empty();
        drop(state);
        self.metrics.queue_bytes.sub(bytes as i64);
        self.metrics.sent.batch(messages.len(), bytes);
        Poll::Ready(Some(pb::Batch { messages, ..pb::Batch::default() }))
    }
}

impl State {
    fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.flows.is_empty()
    }

    /// Like [`State::cut`], for a fair queue. The peer reads a whole batch before it acts, so small messages never
    /// share a batch with a large one.
    fn cut_fairly(&mut self, limits: &QueueLimits) -> (Vec<pb::Message>, usize) {
        let bytes_max = limits.batch_bytes_max.min(GATHERED_BYTES);
        let now = clock::now();
        let mut messages = Vec::new();
        let mut bytes = 0;
        while messages.len() < limits.batch_messages_max {
            let free = if messages.is_empty() { usize::MAX } else { bytes_max.saturating_sub(bytes) };
            let Some((message, size)) = self.flows.pop(free, now) else { break };
            messages.push(message);
            bytes += size;
        }
        self.bytes -= bytes;
        (messages, bytes)
    }

    /// Takes the messages of the next batch, at least one.
    fn cut(&mut self, limits: &QueueLimits) -> (Vec<pb::Message>, usize) {
        if self.bytes <= limits.batch_bytes_max && self.messages.len() <= limits.batch_messages_max {
            return (std::mem::take(&mut self.messages), std::mem::take(&mut self.bytes));
        }
        let mut count = 0;
        let mut bytes = 0;
        for message in self.messages.iter().take(limits.batch_messages_max) {
            let next = message.encoded_len();
            if count > 0 && bytes + next > limits.batch_bytes_max {
                break;
            }
            count += 1;
            bytes += next;
        }
        self.bytes -= bytes;
        (self.messages.drain(..count).collect(), bytes)
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

pub(super) fn keep_waker(slot: &mut Option<Waker>, cx: &Context<'_>) {
    match slot {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *slot = Some(cx.waker().clone()),
    }
}

/// The requesting side's end of an [`Outbound`], which stamps the batches; dropping it closes the queue.
#[derive(Debug)]
pub(super) struct BatchStream(pub Arc<Outbound>, pub Arc<Disks>);

impl Drop for BatchStream {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Stream for BatchStream {
    type Item = pb::Batch;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<pb::Batch>> {
        self.0.poll_batch(cx).map(|batch| Some(pb::Batch { disk: self.1.stamp(), ..batch? }))
    }
}

/// The answering side's end of an [`Outbound`]; dropping it closes the queue.
#[derive(Debug)]
pub struct Replies(pub(super) BatchStream);

impl Stream for Replies {
    type Item = Result<pb::Batch, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.0).poll_next(cx).map(|batch| batch.map(Ok))
    }
}

/// Limits the bytes of append requests that are in flight to one peer, queued or unanswered. When the budget is used
/// up, sessions wait.
#[derive(Debug)]
pub(super) struct AppendBudget {
    bytes_max: usize,
    used: AtomicUsize,
    waiting: Mutex<FxHashMap<u64, Waker>>,
}

impl AppendBudget {
    pub fn new(bytes_max: usize) -> AppendBudget {
        AppendBudget { bytes_max, used: AtomicUsize::new(0), waiting: Mutex::default() }
    }

    /// Ready while some budget is left. Otherwise `session` is woken later.
    pub fn poll_capacity(&self, session: u64, cx: &Context<'_>) -> Poll<()> {
        if self.has_capacity() {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting.lock();
        waiting.insert(session, cx.waker().clone());
        // Bytes may have been released between the check and the insertion, before there was a waker to call.
        if self.has_capacity() {
            waiting.remove(&session);
            return Poll::Ready(());
        }
        Poll::Pending
    }

    fn has_capacity(&self) -> bool {
        self.used.load(Ordering::SeqCst) < self.bytes_max
    }

    pub fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::SeqCst);
    }

    pub fn give(&self, bytes: usize) {
        let before = self.used.subtract(bytes, Ordering::SeqCst);
        if before >= self.bytes_max && before - bytes < self.bytes_max {
            let woken = std::mem::take(&mut *self.waiting.lock());
            woken.into_values().for_each(Waker::wake);
        }
    }

    /// Removes the waker of a session that no longer waits.
    pub fn forget(&self, session: u64) {
        if !self.has_capacity() {
            self.waiting.lock().remove(&session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::metrics::TransportMetrics;
    use super::*;
    use futures::FutureExt;
    use futures::StreamExt;

    fn outbound(bytes_max: usize) -> Arc<Outbound> {
        queue(bytes_max, false)
    }

    fn queue(bytes_max: usize, is_fair: bool) -> Arc<Outbound> {
        let metrics = TransportMetrics::register(&prometheus::Registry::new());
        let limits = QueueLimits { bytes_max, batch_bytes_max: 1000, batch_messages_max: 3, is_fair };
        Outbound::new(limits, metrics.lane(pb::Lane::Append).clone())
    }

    fn message(call: u64, text: usize) -> pb::Message {
        let body = pb::message::Body::Refused("x".repeat(text));
        pb::Message { group_id: 1, call, body: Some(body), ..pb::Message::default() }
    }

    /// The stream may yield once.
    fn next_batch(stream: &mut BatchStream) -> Option<pb::Batch> {
        (0..2).find_map(|_| stream.next().now_or_never())?
    }

    #[test]
    fn the_hello_goes_first_and_messages_wait_until_the_queue_opens() {
        let outbound = outbound(10_000);
        outbound.greet(pb::Hello::default());
        outbound.push(message(1, 1)).unwrap();
        let mut stream = BatchStream(outbound.clone(), Arc::default());
        assert!(stream.next().now_or_never().flatten().unwrap().hello.is_some());
        assert!(next_batch(&mut stream).is_none());
        outbound.open();
        assert_eq!(next_batch(&mut stream).unwrap().messages.len(), 1);
    }

    #[tokio::test]
    async fn a_small_batch_takes_the_messages_of_tasks_that_are_ready_and_a_large_one_leaves_at_once() {
        let outbound = outbound(2 * GATHERED_BYTES);
        outbound.open();
        outbound.push(message(1, 1)).unwrap();
        let reader = tokio::spawn(BatchStream(outbound.clone(), Arc::default()).into_future());
        let other = outbound.clone();
        tokio::spawn(async move { other.push(message(2, 1)) });
        let (batch, mut stream) = reader.await.unwrap();
        assert_eq!(batch.unwrap().messages.len(), 2);
        outbound.push(message(3, GATHERED_BYTES)).unwrap();
        assert!(stream.next().now_or_never().is_some());
    }

    #[test]
    fn batches_are_bounded_in_messages_and_bytes_and_keep_the_order() {
        let outbound = outbound(100_000);
        outbound.open();
        (0..4).for_each(|call| outbound.push(message(call, 10)).unwrap());
        (4..7).for_each(|call| outbound.push(message(call, 600)).unwrap());
        outbound.push(message(7, 5000)).unwrap();
        let mut stream = BatchStream(outbound, Arc::default());
        let mut sizes = Vec::new();
        let mut calls = Vec::new();
        while let Some(batch) = next_batch(&mut stream) {
            sizes.push(batch.messages.len());
            calls.extend(batch.messages.iter().map(|m| m.call));
        }
        assert_eq!(sizes, [3, 2, 1, 1, 1]);
        assert_eq!(calls, (0..8).collect::<Vec<_>>());
    }

    #[test]
    fn a_full_queue_refuses_and_a_closed_one_ends_the_stream() {
        let outbound = outbound(100);
        outbound.push(message(1, 200)).unwrap();
        assert_eq!(outbound.push(message(2, 1)), Err(PushError::Full));
        outbound.close();
        assert_eq!(outbound.push(message(3, 1)), Err(PushError::Closed));
        let mut stream = BatchStream(outbound.clone(), Arc::default());
        assert_eq!(stream.next().now_or_never().unwrap(), None);
        assert_eq!(outbound.metrics.queue_bytes.get(), 0);
    }

    #[test]
    fn a_group_cannot_fill_a_fair_queue_and_its_backlog_lets_a_small_message_pass() {
        let outbound = queue(1 << 20, true);
        outbound.open();
        let uploads = (1..20).take_while(|call| outbound.push(message(*call, 100_000)).is_ok()).count();
        assert_eq!(uploads, 8);
        outbound.push(pb::Message { group_id: 2, ..message(99, 10) }).unwrap();
        let mut stream = BatchStream(outbound, Arc::default());
        let batches = std::iter::from_fn(|| next_batch(&mut stream));
        let calls = batches.map(|batch| Vec::from_iter(batch.messages.iter().map(|message| message.call)));
        assert_eq!(Vec::from_iter(calls), [99_u64, 1, 2, 3, 4, 5, 6, 7, 8].map(|call| vec![call]));
    }

    #[test]
    fn a_withdrawn_message_is_never_sent() {
        let outbound = queue(10_000, true);
        outbound.open();
        let [withdrawn, sent] = [1, 2].map(|call| outbound.enqueue(message(call, 1), 10).unwrap().unwrap());
        assert!(outbound.withdraw(withdrawn));
        let mut stream = BatchStream(outbound.clone(), Arc::default());
        assert_eq!(next_batch(&mut stream).unwrap().messages, [message(2, 1)]);
        assert!(!outbound.withdraw(sent));
        assert_eq!(outbound.metrics.queue_bytes.get(), 0);
    }

    #[tokio::test]
    async fn a_used_up_budget_wakes_who_waits_when_it_is_given_back() {
        let budget = Arc::new(AppendBudget::new(100));
        budget.take(150);
        let waiting = budget.clone();
        let waiter = tokio::spawn(async move {
            std::future::poll_fn(|cx| waiting.poll_capacity(1, cx)).await;
        });
        tokio::task::yield_now().await;
        budget.give(20);
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        budget.give(40);
        waiter.await.unwrap();
    }
}
