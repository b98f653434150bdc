//! Adaptive batching for one group, similar to Nagle's algorithm. A lane has an open frame that new operations join,
//! full frames, and frames to retry.
//!
//! No timer delays a frame. The client sends it as soon as the stream has capacity, but limits the number of unanswered
//! frames that are not full; meanwhile, the next frame fills up. Thus a single operation is sent at once, and many
//! concurrent operations are sent together.
//!
//! A frame gets one log index. So a write that conflicts with the frame's other writes (`dtkv_contract::sharing`)
//! closes the frame and opens the next.

use crate::dispatch::frame::{Contents, Entry, Frame, Waiter};
use crate::dispatch::limiter::units;
use crate::dispatch::numbering::{Identity, Numbering};
use crate::dispatch::pipe::Pipe;
use crate::dispatch::stamp::Stamp;
use crate::error::Error;
use crate::limits::FRAME_BYTES_TARGET;
use crate::packed::scope::Scope;
use crate::packed::{Kind, Op};
use crate::v1::Consistency;
use dtkv_contract::sharing::ConflictSet;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// With this number of unanswered frames on a node's stream, each group has only one small frame in flight: larger
/// frames cost the node less.
const PIPE_BUSY_FRAMES: usize = 16;

/// The kind of the operations in a lane. A frame never mixes kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum LaneKind {
    Write,
    Read(Consistency),
}

impl LaneKind {
    pub fn is_read(self) -> bool {
        self != LaneKind::Write
    }

    /// Whether a follower may answer.
    pub fn any_replica(self) -> bool {
        self == LaneKind::Read(Consistency::Stale)
    }

    pub fn consistency(self) -> Consistency {
        match self {
            LaneKind::Write => Consistency::Linearizable,
            LaneKind::Read(consistency) => consistency,
        }
    }
}

/// Adapts an error to the lane: reads have no effect, so their outcome is never unknown.
pub(crate) fn of_kind(kind: LaneKind, error: Error) -> Error {
    if kind.is_read() { error.of_read() } else { error }
}

/// The node of a lane; `None` if it has to be found.
pub(crate) type Destination = Option<Arc<Pipe>>;

/// The next frame that a pipe takes from a lane.
pub(crate) enum Dequeued {
    /// A frame, and whether there is another.
    Frame(Frame, bool),
    /// A frame whose deadline has passed. There may be another.
    Expired(Frame),
    /// Nothing to send. The lane is queued again when that changes.
    Nothing,
    /// The lane has moved to another node.
    Elsewhere(Destination),
}

#[derive(Default)]
struct State {
    /// The frame that is being packed.
    open: Option<Contents>,
    /// The keys and costs of the writes in the open frame.
    conflicts: ConflictSet,
    /// The sequence numbers of writes. `None` for reads, and if writes are not numbered.
    numbering: Option<Numbering>,
    /// Generation of the group in the last answer; 0 if unknown.
    generation: u64,
    /// Full frames and frames to repeat, in order.
    closed: VecDeque<Frame>,
    /// Frames that a full node has refused, each with the end of its pause. Later frames do not wait for them.
    refused: Vec<(Instant, Frame)>,
    route: Destination,
    /// The lane is in exactly one queue: that of a pipe, or the one for routing.
    is_scheduled: bool,
    /// Send nothing before this time.
    paused_until: Option<Instant>,
    small_frames: usize,
    next_position: u64,
    /// Size of the last frame, as an estimate for the next one.
    last_bytes: usize,
    last_entries: usize,
}

/// The options that all operations of one frame must share.
#[derive(Clone, Copy)]
pub(crate) struct FrameOptions<'a> {
    pub timeout: Duration,
    /// The shard stamp; `None` for a group that is called by its id.
    pub stamp: Option<&'a Arc<Stamp>>,
    /// The caller's reason for the writes, for the history and the audit.
    pub reason: Option<&'a Arc<str>>,
}

/// Options of all lanes.
#[derive(Clone, Copy)]
pub(crate) struct LaneOptions {
    pub frame_ops_max: u32,
    pub small_frames_max: usize,
    /// The client's identity, if writes are numbered.
    pub identity: Option<Identity>,
}

/// The operations of one kind to send to one group.
pub(crate) struct Lane {
    pub group: u32,
    pub kind: LaneKind,
    frame_ops_max: u32,
    small_frames_max: usize,
    state: Mutex<State>,
}

impl Lane {
    pub fn new(group: u32, kind: LaneKind, options: LaneOptions) -> Lane {
        let LaneOptions { frame_ops_max, small_frames_max, identity } = options;
        let numbering = if kind.is_read() { None } else { identity.map(Numbering::new) };
        let state = Mutex::new(State { numbering, ..State::default() });
        Lane { group, kind, frame_ops_max, small_frames_max, state }
    }

    /// Packs the operations of one call. If this returns a destination, the caller has to schedule the lane there.
    #[inline]
    pub fn push<'a, I: Iterator<Item = Op<'a>>>(
        &self,
        kind: Kind,
        waiter: Waiter,
        size: Size,
        frame_options: FrameOptions<'_>,
        ops: impl Fn() -> I,
    ) -> Option<Destination> {
        let mut state = self.state.lock();
        state.close_unless_fits(&size, frame_options, self.frame_ops_max);
        if !self.kind.is_read() && !state.conflicts.join(&ops) {
            state.close_frame();
        }
        let open = state.opened(self.kind, frame_options);
        ops().for_each(|op| op.pack(&mut open.ops));
        open.entries.push(Entry { kind, waiter });
        open.count += size.ops;
        open.units += size.units as usize;
        if open.count >= self.frame_ops_max || open.ops.len() >= FRAME_BYTES_TARGET {
            state.close_open();
        }
        self.schedule(&mut state)
    }

    fn schedule(&self, state: &mut State) -> Option<Destination> {
        if state.is_scheduled || state.paused_until.is_some() || !self.has_sendable(state) {
            return None;
        }
        state.is_scheduled = true;
        Some(state.route.clone())
    }

    fn has_sendable(&self, state: &State) -> bool {
        state.next_closed().is_some()
            || state.open.is_some() && self.may_send_small(state) && state.has_number()
    }

    fn may_send_small(&self, state: &State) -> bool {
        state.small_frames == 0
            || (state.small_frames < self.small_frames_max
                && state.route.as_ref().is_none_or(|pipe| pipe.sent_frames() < PIPE_BUSY_FRAMES))
    }

    /// Takes the next frame for the pipe whose queue contained the lane.
    pub fn dequeue(&self, pipe: &Arc<Pipe>, now: Instant) -> Dequeued {
        let mut state = self.state.lock();
        if !state.route.as_ref().is_some_and(|route| Arc::ptr_eq(route, pipe)) {
            return Dequeued::Elsewhere(state.route.clone());
        }
        let next = if state.paused_until.is_some() { None } else { self.take_next(&mut state) };
        let Some(mut frame) = next else {
            state.is_scheduled = false;
            return Dequeued::Nothing;
        };
        if frame.deadline <= now {
            return Dequeued::Expired(frame);
        }
        state.seal(&mut frame);
        let more = self.has_sendable(&state);
        state.is_scheduled = more;
        Dequeued::Frame(frame, more)
    }

    fn take_next(&self, state: &mut State) -> Option<Frame> {
        if !self.has_sendable(state) {
            return None;
        }
        if let Some(at) = state.next_closed() {
            return state.closed.remove(at);
        }
        state.close_open();
        let mut frame = state.closed.pop_back()?;
        frame.is_small = true;
        state.small_frames += 1;
        Some(frame)
    }

    /// Releases the slot and the sequence number of a frame that was answered or has failed. See [`Lane::push`] for the
    /// result.
    pub fn complete(&self, is_small: bool, sequence: Option<u64>) -> Option<Destination> {
        if !is_small && sequence.is_none() {
            return None;
        }
        let mut state = self.state.lock();
        state.small_frames -= usize::from(is_small);
        if let (Some(sequence), Some(numbering)) = (sequence, &mut state.numbering) {
            numbering.complete(sequence);
        }
        self.schedule(&mut state)
    }

    /// Takes a number for a unary write, and returns it with the lowest number in use. `None` if writes are not
    /// numbered. Release it with [`Lane::complete`].
    pub fn take_number(&self) -> Option<(u64, u64)> {
        let mut state = self.state.lock();
        let numbering = state.numbering.as_mut()?;
        let sequence = numbering.take();
        Some((sequence, numbering.acknowledged_below()))
    }

    /// See [`Numbering::raise`].
    pub fn raise_numbers(&self, lowest: u64) -> u64 {
        self.state.lock().numbering.as_mut().map_or(0, |numbering| numbering.raise(lowest))
    }

    /// Records the generation of the group in an answer. New numbers belong to it.
    pub fn learn_generation(&self, generation: u64) {
        self.state.lock().generation = generation;
    }

    /// The generation for which numbers are taken; 0 if unknown.
    pub fn generation(&self) -> u64 {
        self.state.lock().generation
    }

    /// The store refused a number that was sent for the first time, and may have named the lowest one that it accepts.
    pub fn refuse_number(&self, sequence: u64, lowest: Option<u64>) -> Option<Destination> {
        let mut state = self.state.lock();
        if let Some(numbering) = &mut state.numbering {
            numbering.refused(sequence, lowest);
        }
        self.schedule(&mut state)
    }

    /// Takes back a frame, to send it again after a pause. See [`Lane::push`] for the result; after a pause,
    /// [`Lane::tick`] returns the destination.
    pub fn give_back(&self, mut frame: Frame, pause: Duration) -> Option<Destination> {
        let mut state = self.state.lock();
        state.small_frames -= usize::from(frame.is_small);
        frame.is_small = false;
        state.put_back(frame);
        if !pause.is_zero() {
            state.paused_until = state.paused_until.max(Some(Instant::now() + pause));
        }
        self.schedule(&mut state)
    }

    /// Like [`Lane::give_back`], but only this frame pauses.
    pub fn defer(&self, mut frame: Frame, pause: Duration) -> Option<Destination> {
        let mut state = self.state.lock();
        state.small_frames -= usize::from(std::mem::take(&mut frame.is_small));
        state.refused.push((frame.deadline.min(Instant::now() + pause), frame));
        self.schedule(&mut state)
    }

    /// Ends a pause that is over, and returns the unsent frames whose deadline has passed or whose shard is gone.
    pub fn tick(&self, now: Instant) -> (Vec<Frame>, Option<Destination>) {
        let mut state = self.state.lock();
        if state.open.as_ref().is_some_and(|open| is_stale(open, now)) {
            state.close_open();
        }
        let due: Vec<_> = state.refused.extract_if(.., |(until, _)| *until <= now).collect();
        due.into_iter().for_each(|(_, frame)| state.put_back(frame));
        let expired = state.take_expired(now);
        if state.paused_until.is_some_and(|until| until <= now) {
            state.paused_until = None;
        }
        let destination = self.schedule(&mut state);
        (expired, destination)
    }

    pub fn set_route(&self, pipe: Arc<Pipe>) {
        self.state.lock().route = Some(pipe);
    }

    /// Replaces the node of this lane if it is this one.
    pub fn move_route(&self, from: &Arc<Pipe>, to: &Arc<Pipe>) {
        let mut state = self.state.lock();
        if state.route.as_ref().is_some_and(|route| Arc::ptr_eq(route, from)) {
            state.route = Some(to.clone());
        }
    }

    /// Forgets the node of this lane if it is this one.
    pub fn leave(&self, pipe: &Arc<Pipe>) {
        let mut state = self.state.lock();
        if state.route.as_ref().is_some_and(|route| Arc::ptr_eq(route, pipe)) {
            state.route = None;
        }
    }

    pub fn route(&self) -> Destination {
        self.state.lock().route.clone()
    }

    /// Records why nothing can be sent, for the error of operations whose deadline passes meanwhile.
    pub fn record_failure(&self, failure: &Error) {
        let mut state = self.state.lock();
        state.close_open();
        for frame in &mut state.closed {
            frame.record_obstacle(failure);
        }
    }

    /// Takes all unsent frames, because no node can serve this lane.
    pub fn take_all(&self) -> Vec<Frame> {
        let mut state = self.state.lock();
        state.close_open();
        state.is_scheduled = false;
        let refused = std::mem::take(&mut state.refused).into_iter().map(|(_, frame)| frame);
        state.closed.drain(..).chain(refused).collect()
    }
}

/// The size that an operation counts against frames and against the client's in-flight limits.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub ops: u32,
    pub bytes: usize,
    pub units: u32,
}

impl Size {
    pub fn of(op: &Op<'_>) -> Size {
        let bytes = op.packed_len();
        Size { ops: 1, bytes, units: units(bytes) }
    }
}

/// Whether the frame is too old for new operations, which would expire too early with it.
fn is_stale(open: &Contents, now: Instant) -> bool {
    open.deadline <= now + open.timeout - open.timeout / 16
}

impl State {
    /// The position of the first closed frame that can be sent.
    fn next_closed(&self) -> Option<usize> {
        self.closed.iter().position(|frame| frame.sequence.is_some() || self.has_number())
    }

    fn put_back(&mut self, frame: Frame) {
        let position = self.closed.partition_point(|other| other.position < frame.position);
        self.closed.insert(position, frame);
    }

    fn take_expired(&mut self, now: Instant) -> Vec<Frame> {
        let is_over = |frame: &Frame| frame.deadline <= now || frame.is_misdirected();
        if !self.closed.iter().any(is_over) {
            return Vec::new();
        }
        let all = std::mem::take(&mut self.closed);
        let (expired, kept): (VecDeque<_>, _) = all.into_iter().partition(is_over);
        self.closed = kept;
        expired.into()
    }

    /// Closes the open frame if the next operations do not fit or have other terms.
    #[inline]
    fn close_unless_fits(&mut self, size: &Size, frame_options: FrameOptions<'_>, frame_ops_max: u32) {
        let fits = self.open.as_ref().is_none_or(|open| {
            open.count + size.ops <= frame_ops_max
                && open.ops.len() + size.bytes <= FRAME_BYTES_TARGET
                && open.timeout == frame_options.timeout
                && open.stamp.as_ref().map(|(stamp, _)| Arc::as_ptr(stamp))
                    == frame_options.stamp.map(Arc::as_ptr)
                && open.reason.as_ref() == frame_options.reason
        });
        if !fits {
            self.close_open();
        }
    }

    #[inline]
    fn opened(
        &mut self,
        kind: LaneKind,
        FrameOptions { timeout, stamp, reason }: FrameOptions<'_>,
    ) -> &mut Contents {
        let last_bytes = self.last_bytes;
        let last_entries = self.last_entries;
        let is_numbered = self.numbering.is_some();
        self.open.get_or_insert_with(|| {
            let mut ops = Vec::with_capacity(last_bytes);
            if is_numbered {
                ops.resize(Scope::PACKED_BYTES, 0);
            }
            Contents {
                ops,
                entries: Vec::with_capacity(last_entries),
                count: 0,
                units: 0,
                timeout,
                deadline: Instant::now() + timeout,
                stamp: stamp.map(|stamp| (stamp.clone(), kind)),
                reason: reason.cloned(),
            }
        })
    }

    fn close_open(&mut self) {
        self.conflicts.clear();
        self.close_frame();
    }

    fn close_frame(&mut self) {
        let Some(open) = self.open.take() else { return };
        self.last_bytes = open.ops.len().min(FRAME_BYTES_TARGET);
        self.last_entries = open.entries.len();
        let position = self.next_position;
        self.next_position += 1;
        self.closed.push_back(Frame::new(open, position));
    }

    /// Whether a frame that was not sent before can get a number.
    fn has_number(&self) -> bool {
        self.numbering.as_ref().is_none_or(Numbering::has_capacity)
    }

    /// Numbers a frame and prepares it for sending.
    fn seal(&mut self, frame: &mut Frame) {
        let numbers = self.numbering.as_mut().map(|numbering| {
            if frame.sequence.is_none() {
                frame.sequence = Some(numbering.take());
                frame.generation = self.generation;
            }
            (numbering.client_id(), numbering.acknowledged_below())
        });
        frame.seal(numbers);
    }
}

#[cfg(test)]
mod tests;
