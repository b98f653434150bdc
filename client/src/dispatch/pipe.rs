//! The stream of frames to one node, which is opened when there are frames to send, and again after a failure.

use crate::channel::call_error;
use crate::dispatch::Shared;
use crate::dispatch::frame::Frame;
use crate::dispatch::lane::{Dequeued, Lane, LaneKind};
use crate::error::Error;
use crate::retry;
use crate::route::Hop;
use crate::v1;
use crate::v1::failure::Reason;
use futures::Stream;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

/// If a node does not answer for this time, the client looks for another one, see [`silence`](super::silence). The
/// stream is closed once an unanswered frame has reached its deadline, too.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Like [`SILENCE_MAX`], for a stream on which other frames still wait. Closing it discards their answers, which may
/// only be slow.
const AWAITED_SILENCE_MAX: Duration = Duration::from_secs(5);
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(250);
/// The node's deadline is up to this much earlier than the client's, so that the answer of a slow node still arrives in
/// time.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(100);
/// How long new frames wait for the answers on a replaced connection, so that they do not overtake earlier frames.
const HANDOVER_MAX: Duration = Duration::from_millis(250);

/// The stream of frames to one node.
pub(crate) struct Pipe {
    pub hop: Hop,
    state: Mutex<State>,
    sent_frames: AtomicUsize,
    /// Wakes the sending half of the stream.
    sender: AtomicWaker,
    /// Wakes the task of the pipe.
    owner: Notify,
}

struct State {
    /// Lanes with frames to send, each at most once.
    ready: VecDeque<Arc<Lane>>,
    sent: FxHashMap<u64, Sent>,
    next_id: u64,
    /// Number of the current stream. Frames are sent only on this one.
    stream: u64,
    is_open: bool,
    is_closed: bool,
    /// The node does not respond, and the stream must be closed.
    is_stalled: bool,
    /// When the first frame after the last answer was sent.
    unanswered_since: Option<Instant>,
    /// A frame sent since the last answer has reached its deadline, and no slow transfer explains that.
    has_missed_deadline: bool,
    /// When the node last answered a frame of each lane, by group and kind.
    answered: FxHashMap<(u32, LaneKind), Instant>,
    /// Since when frames have been queued without the stream taking any, and the next frame id at that time.
    stuck: (Instant, u64),
    /// The highest id that the node has answered. So it has read all frames up to that one.
    read_up_to: u64,
    /// By group and kind: the last frame of a lane that has expired during a slow transfer, and may still occupy the
    /// link. The lane sends no other meanwhile. Otherwise callers that give up would fill the buffers until no frame
    /// arrives in time (congestion collapse).
    overdue: FxHashMap<(u32, LaneKind), u64>,
}

impl State {
    fn next_lane(&mut self) -> Option<Arc<Lane>> {
        let at = self.ready.iter().position(|lane| !self.overdue.contains_key(&(lane.group, lane.kind)))?;
        self.ready.remove(at)
    }

    fn is_after_last_answer(&self, sent: &Sent) -> bool {
        self.unanswered_since.is_some_and(|since| sent.at >= since)
    }

    fn is_silent_for_too_long(&self, now: Instant) -> bool {
        let silence_max = if self.sent.is_empty() { SILENCE_MAX } else { AWAITED_SILENCE_MAX };
        self.has_missed_deadline && self.unanswered_since.is_some_and(|since| since + silence_max <= now)
    }

    fn end_silence(&mut self) {
        self.unanswered_since = None;
        self.has_missed_deadline = false;
    }
}

struct Sent {
    lane: Arc<Lane>,
    frame: Frame,
    at: Instant,
}

impl Pipe {
    pub fn new(hop: Hop) -> Pipe {
        let state = State {
            ready: VecDeque::new(),
            sent: FxHashMap::default(),
            next_id: 1,
            stream: 0,
            is_open: false,
            is_closed: false,
            is_stalled: false,
            unanswered_since: None,
            has_missed_deadline: false,
            answered: FxHashMap::default(),
            stuck: (Instant::now(), 0),
            read_up_to: 0,
            overdue: FxHashMap::default(),
        };
        Pipe {
            hop,
            state: Mutex::new(state),
            sent_frames: AtomicUsize::new(0),
            sender: AtomicWaker::new(),
            owner: Notify::new(),
        }
    }

    /// Approximate number of unanswered frames.
    pub fn sent_frames(&self) -> usize {
        self.sent_frames.load(Ordering::Relaxed)
    }

    /// Queues a lane with frames to send.
    pub fn enqueue(&self, lane: Arc<Lane>) {
        let mut state = self.state.lock();
        state.ready.push_back(lane);
        let is_open = state.is_open;
        drop(state);
        if is_open {
            self.sender.wake();
        } else {
            self.owner.notify_one();
        }
    }

    /// Ends the pipe permanently.
    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.sender.wake();
        self.owner.notify_one();
    }

    /// Takes the sent frames whose deadline has passed. Closes the stream if the node has not responded since one of
    /// them was sent, see [`SILENCE_MAX`], unless they have waited behind a transfer.
    pub fn take_expired(&self, now: Instant, is_transferring: bool) -> Vec<(Arc<Lane>, Frame)> {
        let mut state = self.state.lock();
        let expired: Vec<(u64, Sent)> = state.sent.extract_if(|_, sent| sent.frame.deadline <= now).collect();
        self.sent_frames.store(state.sent.len(), Ordering::Relaxed);
        let read_up_to = state.read_up_to;
        if is_transferring {
            state.has_missed_deadline = false;
            for (id, Sent { lane, .. }) in expired.iter().filter(|(id, _)| *id > read_up_to) {
                let last = state.overdue.entry((lane.group, lane.kind)).or_default();
                *last = (*last).max(*id);
            }
        } else {
            self.end_overdue(&mut state, u64::MAX);
            if expired.iter().any(|(_, sent)| state.is_after_last_answer(sent)) {
                state.has_missed_deadline = true;
            }
            if state.is_silent_for_too_long(now) {
                state.is_stalled = true;
                self.owner.notify_one();
            }
        }
        expired.into_iter().map(|(_, sent)| (sent.lane, sent.frame)).collect()
    }

    /// Unblocks the lanes whose overdue frames, up to this id, no longer occupy the link.
    fn end_overdue(&self, state: &mut State, id: u64) {
        if !state.overdue.is_empty() {
            state.overdue.retain(|_, last| *last > id);
            self.sender.wake();
        }
    }

    fn take_answered(&self, id: u64) -> Option<Sent> {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.end_silence();
        state.read_up_to = state.read_up_to.max(id);
        self.end_overdue(&mut state, id);
        let sent = state.sent.remove(&id)?;
        state.answered.insert((sent.lane.group, sent.lane.kind), now);
        self.sent_frames.store(state.sent.len(), Ordering::Relaxed);
        Some(sent)
    }

    /// The lanes that have waited for this node for [`SILENCE_MAX`] without an answer to any of their frames. Called
    /// with every tick, to notice whether the node takes frames.
    pub fn silent(&self, now: Instant) -> Vec<Arc<Lane>> {
        let mut state = self.state.lock();
        if state.ready.is_empty() || state.stuck.1 != state.next_id {
            state.stuck = (now, state.next_id);
        }
        let is_late = |since: Instant| since + SILENCE_MAX <= now;
        let is_silent = |sent: &&Sent| {
            let answered = state.answered.get(&(sent.lane.group, sent.lane.kind));
            is_late(sent.at) && answered.is_none_or(|at| is_late(*at))
        };
        let mut lanes: Vec<Arc<Lane>> =
            state.sent.values().filter(is_silent).map(|sent| sent.lane.clone()).collect();
        if is_late(state.stuck.0) {
            lanes.extend(state.ready.iter().cloned());
        }
        drop(state);
        // Sorting by memory address alone would make simulations nondeterministic.
        lanes.sort_unstable_by_key(|lane| (lane.group, lane.kind, Arc::as_ptr(lane)));
        lanes.dedup_by(|one, other| Arc::ptr_eq(one, other));
        lanes
    }

    /// Takes the unanswered frames of a lane that can be repeated. Also returns whether the lane was queued; the caller
    /// then has to queue it elsewhere. Answers to these frames are ignored from now on.
    pub fn release(&self, lane: &Arc<Lane>) -> (Vec<Frame>, bool) {
        let mut state = self.state.lock();
        let is_free = |sent: &Sent| Arc::ptr_eq(&sent.lane, lane) && sent.frame.is_repeatable(sent.lane.kind);
        let frames = state.sent.extract_if(|_, sent| is_free(sent)).map(|(_, sent)| sent.frame).collect();
        self.sent_frames.store(state.sent.len(), Ordering::Relaxed);
        let queued = state.ready.len();
        state.ready.retain(|other| !Arc::ptr_eq(other, lane));
        (frames, state.ready.len() < queued)
    }

    /// Records a frame as sent, and returns its id. Returns the frame if the stream has ended.
    fn record_sent(
        &self,
        stream: u64,
        lane: &Arc<Lane>,
        frame: Frame,
        more: bool,
        at: Instant,
    ) -> Result<u64, Box<Frame>> {
        let mut state = self.state.lock();
        if state.stream != stream || !state.is_open {
            return Err(Box::new(frame));
        }
        let id = state.next_id;
        state.next_id += 1;
        state.unanswered_since.get_or_insert(at);
        state.sent.insert(id, Sent { lane: lane.clone(), frame, at });
        self.sent_frames.store(state.sent.len(), Ordering::Relaxed);
        if more {
            state.ready.push_back(lane.clone());
        }
        Ok(id)
    }

    fn begin_stream(&self) -> u64 {
        let mut state = self.state.lock();
        state.stream += 1;
        state.is_stalled = false;
        state.overdue.clear();
        state.stuck = (Instant::now(), state.next_id);
        state.stream
    }

    fn open_stream(&self) {
        self.state.lock().is_open = true;
        self.sender.wake();
    }

    /// Ends the sending half of the current stream. Returns the id of the first frame on the next one.
    fn leave_stream(&self) -> u64 {
        let mut state = self.state.lock();
        state.is_open = false;
        state.stream += 1;
        state.end_silence();
        let next_id = state.next_id;
        drop(state);
        self.sender.wake();
        next_id
    }

    fn take_before(&self, next_id: u64) -> Vec<Sent> {
        let mut state = self.state.lock();
        let sent = state.sent.extract_if(|id, _| *id < next_id).map(|(_, sent)| sent).collect();
        self.sent_frames.store(state.sent.len(), Ordering::Relaxed);
        sent
    }

    /// Ends the current stream. Returns its unanswered frames and the queued lanes.
    fn end_stream(&self) -> (Vec<Sent>, Vec<Arc<Lane>>) {
        let mut state = self.state.lock();
        state.is_open = false;
        state.stream += 1;
        state.end_silence();
        self.sent_frames.store(0, Ordering::Relaxed);
        let sent = std::mem::take(&mut state.sent).into_values().collect();
        let ready = std::mem::take(&mut state.ready).into();
        drop(state);
        self.sender.wake();
        (sent, ready)
    }

    fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    fn must_stop(&self) -> bool {
        let state = self.state.lock();
        state.is_closed || state.is_stalled
    }

    /// Waits until there are frames to send. False if the pipe is closed.
    async fn wait_for_work(&self) -> bool {
        loop {
            {
                let state = self.state.lock();
                if state.is_closed || !state.ready.is_empty() {
                    return !state.is_closed;
                }
            }
            self.owner.notified().await;
        }
    }

    /// Waits until the client has to close the stream.
    async fn stop_requested(&self) {
        while !self.must_stop() {
            self.owner.notified().await;
        }
    }
}

/// The task of a pipe: opens its stream when there are frames to send, and returns them to their lanes if that fails.
pub(crate) async fn drive(shared: Arc<Shared>, pipe: Arc<Pipe>) {
    let mut attempt = 0;
    while pipe.wait_for_work().await {
        let failure = match open(&shared, &pipe).await {
            Ok((mut replies, replaced)) => {
                pipe.open_stream();
                let Some((answered, failure)) =
                    replaced.run_until_cancelled(run(&shared, &pipe, &mut replies)).await
                else {
                    hand_over(&shared, &pipe, replies).await;
                    continue;
                };
                attempt = if answered { 0 } else { attempt + 1 };
                failure
            }
            Err(failure) => {
                attempt += 1;
                failure
            }
        };
        tracing::debug!(node = %pipe.hop.address, %failure, "stream of frames failed; opening another");
        let (sent, ready) = pipe.end_stream();
        for Sent { lane, frame, .. } in sent {
            shared.frame_failed(&pipe, &lane, frame, failure.clone());
        }
        for lane in ready {
            shared.lane_stranded(&pipe, lane, &failure);
        }
        if attempt > 0 && !pipe.is_closed() {
            tokio::time::sleep(retry::delay(attempt).min(RECONNECT_DELAY_MAX)).await;
        }
    }
    let closed = Error::outcome_unknown(Reason::Unspecified, "the client was dropped during the call");
    for Sent { lane, frame, .. } in pipe.end_stream().0 {
        shared.finish(&lane, frame, |kind, frame| {
            frame.fail(&crate::dispatch::lane::of_kind(kind, closed.clone()))
        });
    }
}

/// Opens a stream. No frame is sent before the node accepts it, so all failures are definite. Also returns the signal
/// that its connection has been replaced.
async fn open(
    shared: &Arc<Shared>,
    pipe: &Arc<Pipe>,
) -> Result<(Streaming<v1::FrameReply>, CancellationToken), Error> {
    let stream = pipe.begin_stream();
    let outgoing = Outgoing { shared: shared.clone(), pipe: pipe.clone(), stream };
    let replaced = shared.channels.get(&pipe.hop.address)?.replaced;
    let mut kv = shared.channels.kv(&pipe.hop.address)?;
    let accepted = tokio::time::timeout(shared.options.connect_timeout, kv.pipe(pipe.hop.request(outgoing)));
    let definite = |error: Error| Error::did_not_happen(error.reason(), error.message());
    match accepted.await {
        Ok(Ok(response)) => Ok((response.into_inner(), replaced)),
        Ok(Err(status)) => Err(definite(call_error(&pipe.hop.address, &status))),
        Err(_) => {
            let waited = shared.options.connect_timeout.as_millis();
            let message = format!("{} did not accept a stream within {waited} ms", pipe.hop.address);
            Err(Error::did_not_happen(Reason::Unspecified, message))
        }
    }
}

/// Reads answers until the stream ends. Returns whether there were any, and the failure.
async fn run(
    shared: &Arc<Shared>,
    pipe: &Arc<Pipe>,
    replies: &mut Streaming<v1::FrameReply>,
) -> (bool, Error) {
    let mut answered = false;
    loop {
        let reply = tokio::select! {
            biased;
            reply = replies.message() => reply,
            () = pipe.stop_requested() => return (answered, lost(pipe, "the node does not respond")),
        };
        match reply {
            Ok(Some(reply)) => {
                answered = true;
                deliver(shared, pipe, reply);
            }
            Ok(None) => return (answered, lost(pipe, "the node closed the stream")),
            Err(status) => return (answered, lost(pipe, status.message())),
        }
    }
}

fn deliver(shared: &Arc<Shared>, pipe: &Arc<Pipe>, reply: v1::FrameReply) {
    if let Some(Sent { lane, frame, .. }) = pipe.take_answered(reply.id) {
        shared.frame_answered(pipe, &lane, frame, reply);
    }
}

/// Stops sending on a stream. The node answers its frames and then ends it.
async fn hand_over(shared: &Arc<Shared>, pipe: &Arc<Pipe>, mut replies: Streaming<v1::FrameReply>) {
    let (shared, pipe, next_id) = (shared.clone(), pipe.clone(), pipe.leave_stream());
    let rest = tokio::spawn(async move {
        while let Ok(Some(reply)) = replies.message().await {
            deliver(&shared, &pipe, reply);
        }
        for Sent { lane, frame, .. } in pipe.take_before(next_id) {
            shared.frame_failed(&pipe, &lane, frame, lost(&pipe, "it ended while it was being replaced"));
        }
    });
    let _ = tokio::time::timeout(HANDOVER_MAX, rest).await;
}

/// The failure of frames that were unanswered when their stream ended.
fn lost(pipe: &Pipe, why: &str) -> Error {
    let message = format!("the connection to {} was lost: {why}", pipe.hop.address);
    Error::outcome_unknown(Reason::Unspecified, message)
}

/// The sending half of a stream, polled whenever flow control allows another frame.
struct Outgoing {
    shared: Arc<Shared>,
    pipe: Arc<Pipe>,
    stream: u64,
}

enum NextFrame {
    Frame(v1::Frame),
    NotYet,
    Over,
}

impl Outgoing {
    fn next_frame(&self) -> NextFrame {
        loop {
            let lane = {
                let mut state = self.pipe.state.lock();
                if state.stream != self.stream || state.is_closed {
                    return NextFrame::Over;
                }
                if !state.is_open {
                    return NextFrame::NotYet;
                }
                match state.next_lane() {
                    Some(lane) => lane,
                    None => return NextFrame::NotYet,
                }
            };
            if let Some(frame) = self.dequeue(lane) {
                return NextFrame::Frame(frame);
            }
        }
    }

    fn dequeue(&self, lane: Arc<Lane>) -> Option<v1::Frame> {
        loop {
            let now = Instant::now();
            match lane.dequeue(&self.pipe, now) {
                Dequeued::Frame(frame, more) => return self.send(&lane, frame, more, now),
                Dequeued::Expired(frame) => self.shared.frame_expired_unsent(&lane, frame),
                Dequeued::Nothing => return None,
                Dequeued::Elsewhere(destination) => {
                    self.shared.schedule(lane, destination);
                    return None;
                }
            }
        }
    }

    fn send(&self, lane: &Arc<Lane>, frame: Frame, more: bool, now: Instant) -> Option<v1::Frame> {
        let mut message = v1::Frame {
            id: 0,
            group_id: lane.group,
            count: frame.count,
            ops: frame.ops(),
            consistency: lane.kind.consistency().into(),
            read: lane.kind.is_read(),
            timeout_ms: timeout_ms(frame.deadline, now),
            generation: frame.generation,
            shard_stamp: frame.stamp().map_or(0, |stamp| stamp.value),
            reason: frame.reason.as_deref().unwrap_or_default().to_owned(),
        };
        match self.pipe.record_sent(self.stream, lane, frame, more, now) {
            Ok(id) => {
                message.id = id;
                Some(message)
            }
            // The stream has ended meanwhile, so the frame was not sent.
            Err(frame) => {
                if more {
                    // The lane still counts as queued here.
                    self.shared.schedule(lane.clone(), lane.route());
                }
                self.shared.give_back(lane, *frame, Duration::ZERO);
                None
            }
        }
    }
}

fn timeout_ms(deadline: Instant, now: Instant) -> u32 {
    let left = deadline.saturating_duration_since(now);
    let timeout = left - (left / 16).min(ANSWER_DELAY_MAX);
    u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1)
}

impl Stream for Outgoing {
    type Item = v1::Frame;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<v1::Frame>> {
        self.pipe.sender.register(context.waker());
        match self.next_frame() {
            NextFrame::Frame(frame) => Poll::Ready(Some(frame)),
            NextFrame::NotYet => Poll::Pending,
            NextFrame::Over => Poll::Ready(None),
        }
    }
}
