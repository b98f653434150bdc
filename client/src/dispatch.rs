//! Batching and pipelining: sends operations in frames, returns their answers to the callers, and retries frames after
//! failures.
//!
//! A *lane* is the queue that packs the operations of one group into frames. A *pipe* is the gRPC stream of frames to
//! one node.

mod calls;
mod detours;
pub(crate) mod frame;
pub(crate) mod lane;
mod limiter;
pub(crate) mod numbering;
mod pipe;
mod shared;
mod silence;
pub(crate) mod stamp;
mod target;

pub(crate) use shared::{Handle, Options, Shared};

use crate::error::{Error, ErrorKind};
use crate::retry::{self, Next};
use crate::route::{Hop, Wanted};
use crate::v1::failure::Reason;
use crate::v1::{Consistency, FrameReply};
use frame::Frame;
use lane::{Destination, Lane, LaneKind, of_kind};
use parking_lot::Mutex;
use pipe::Pipe;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A node that asks for a retry delay this long is full rather than busy, and still accepts some writes.
const FULL_RETRY_AFTER: Duration = Duration::from_secs(1);
/// Resolution of deadlines and pauses.
const TICK: Duration = Duration::from_millis(10);
/// The timer stops after this number of ticks without operations in flight.
const IDLE_TICKS: u32 = 100;
const ROUTE_DELAY_MAX: Duration = Duration::from_millis(200);

/// The lanes of one group.
pub(crate) struct Lanes {
    write: Arc<Lane>,
    reads: [Arc<Lane>; 3],
}

impl Lanes {
    pub fn write(&self) -> &Arc<Lane> {
        &self.write
    }

    pub fn read(&self, consistency: Consistency) -> &Arc<Lane> {
        &self.reads[consistency as usize]
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Lane>> {
        std::iter::once(&self.write).chain(&self.reads)
    }
}

/// Lanes, pipes and the tasks that serve them.
#[derive(Default)]
pub(crate) struct Dispatch {
    lanes: Mutex<FxHashMap<u32, Arc<Lanes>>>,
    pipes: Mutex<FxHashMap<Hop, Arc<Pipe>>>,
    /// Lanes with operations to send, but without a known node.
    unrouted: Mutex<Vec<Arc<Lane>>>,
    router: Notify,
    /// Signals that a node does not answer; see [`silence`].
    silence: Notify,
    ticker: Notify,
    ticker_sleeps: AtomicBool,
    is_closed: AtomicBool,
}

impl Shared {
    /// The lanes of a group, created on first use. They are small and never removed.
    pub fn lanes(&self, group: u32) -> Arc<Lanes> {
        let options = self.options.lanes();
        let lane = |kind| Arc::new(Lane::new(group, kind, options));
        let read = |consistency| lane(LaneKind::Read(consistency));
        let mut lanes = self.dispatch.lanes.lock();
        let made = lanes.entry(group).or_insert_with(|| {
            let reads = [Consistency::Linearizable, Consistency::Lease, Consistency::Stale].map(read);
            Arc::new(Lanes { write: lane(LaneKind::Write), reads })
        });
        made.clone()
    }

    /// Queues a lane at the pipe to its node, or for routing if the node is unknown.
    pub fn schedule(&self, lane: Arc<Lane>, destination: Destination) {
        match destination {
            Some(pipe) => pipe.enqueue(lane),
            None => {
                self.dispatch.unrouted.lock().push(lane);
                self.dispatch.router.notify_one();
            }
        }
    }

    /// Completes a frame: releases its in-flight permits, then answers its callers, then lets its lane send more.
    pub fn finish(&self, lane: &Arc<Lane>, frame: Frame, answer: impl FnOnce(LaneKind, Frame)) {
        self.limiter.give_back(frame.permits(), frame.units);
        let is_small = frame.is_small;
        let sequence = frame.sequence;
        answer(lane.kind, frame);
        if let Some(destination) = lane.complete(is_small, sequence) {
            self.schedule(lane.clone(), destination);
        }
    }

    pub fn frame_answered(
        self: &Arc<Self>,
        pipe: &Arc<Pipe>,
        lane: &Arc<Lane>,
        frame: Frame,
        reply: FrameReply,
    ) {
        if reply.generation != frame.generation && reply.generation != 0 && frame.sequence.is_some() {
            lane.learn_generation(reply.generation);
            if frame.generation != 0
                && let Some(stamp) = frame.stamp()
            {
                stamp.revalidate();
            }
        }
        match reply.failure {
            Some(failure) => {
                let error = crate::channel::node_error(&pipe.hop.address, failure);
                self.frame_failed(pipe, lane, frame, error);
            }
            None if frame.is_session_expired(&reply) => {
                self.session_expired(lane, frame, reply.lowest_sequence)
            }
            None => self.finish(lane, frame, |kind, frame| frame.answer(kind, &reply)),
        }
    }

    /// Handles a refused sequence number: the store no longer knows whether it has applied it. If no attempt had an
    /// unknown outcome, the frame was not applied, and is sent again under a new number.
    fn session_expired(&self, lane: &Arc<Lane>, mut frame: Frame, lowest: Option<u64>) {
        if frame.is_unknown() {
            return self.finish(lane, frame, |_, frame| frame.fail(&Error::session_expired()));
        }
        if let Some(destination) = frame.unnumber().and_then(|sequence| lane.refuse_number(sequence, lowest))
        {
            self.schedule(lane.clone(), destination);
        }
        let pause = if frame.attempts == 0 { Duration::ZERO } else { retry::delay(frame.attempts) };
        frame.record_failure(Error::number_refused());
        self.give_back(lane, frame, pause);
    }

    /// A node did not carry out a frame: sends it again, or returns the error to its callers.
    pub fn frame_failed(
        self: &Arc<Self>,
        pipe: &Arc<Pipe>,
        lane: &Arc<Lane>,
        mut frame: Frame,
        error: Error,
    ) {
        let error = of_kind(lane.kind, error);
        if lane.kind.is_read() && error.reason() == Reason::InvalidArgument {
            // Each get is valid, so their common answer exceeds a limit. Ask for it in two parts.
            let (first, rest) = frame.split();
            if let Some(rest) = rest {
                self.give_back(lane, rest, Duration::ZERO);
                return self.give_back(lane, first, Duration::ZERO);
            }
            frame = first;
        }
        if error.reason() == Reason::QuotaExceeded && error.is_definite() && !frame.is_unknown() {
            // Only the node knows which writes shrink the data. A retry delay means that the frame may have one, so
            // bisect the frame.
            if error.retry_after().is_some() {
                let first;
                (first, frame.sequence) = frame.take_first_half();
                if let Some(first) = first {
                    let sequence = frame.sequence.take();
                    self.give_back(lane, frame, Duration::ZERO);
                    self.give_back(lane, first, Duration::ZERO);
                    if let Some(destination) = lane.complete(false, sequence) {
                        self.schedule(lane.clone(), destination);
                    }
                    return;
                }
            }
            let accepted;
            (accepted, frame.sequence) = frame.take_below_top_class();
            if let Some(accepted) = accepted {
                self.give_back(lane, accepted, Duration::ZERO);
            }
        }
        let next = retry::decide(&error, frame.is_repeatable(lane.kind), frame.attempts + 1);
        let pause = match next {
            Next::Fail => {
                // A leader without a quorum can keep returning this, so look for another one.
                if error.kind() == ErrorKind::OutcomeUnknown {
                    self.leave(pipe, lane);
                }
                return self.finish(lane, frame, |_, frame| frame.fail(&error));
            }
            Next::Again(pause) => pause,
            Next::Rediscover(pause) => {
                self.leave(pipe, lane);
                pause
            }
            Next::Redirect(leader, pause) => {
                match self.redirect(lane.group, &pipe.hop, &leader) {
                    Some(hop) => lane.set_route(self.pipe(&hop)),
                    None => lane.leave(pipe),
                }
                pause
            }
        };
        let is_overloaded = error.reason() == Reason::Overloaded;
        let is_full = error.retry_after().is_some_and(|after| after >= FULL_RETRY_AFTER);
        frame.record_failure(error);
        if !is_overloaded || lane.kind.is_read() || frame.is_unknown() {
            return self.give_back(lane, frame, pause);
        }
        // Split off the renewals. They must neither fail with writes that grow the data, nor wait for the sequence
        // numbers that those would keep in use.
        let (urgent, sequence) = frame.take_urgent();
        if !is_full {
            self.give_back(lane, frame, pause);
        } else if let Some(destination) = lane.defer(frame, pause) {
            self.schedule(lane.clone(), destination);
        }
        if let Some(urgent) = urgent {
            self.give_back(lane, urgent, Duration::ZERO);
        }
        if let Some(destination) = lane.complete(false, sequence) {
            self.schedule(lane.clone(), destination);
        }
        // Check this last: if the client has closed meanwhile, it has missed the deferred frame.
        if self.is_closed() {
            self.fail_unsent(lane, &dropped());
        }
    }

    /// Returns a frame to its lane, to send it after a pause.
    pub fn give_back(&self, lane: &Arc<Lane>, frame: Frame, pause: Duration) {
        if let Some(destination) = lane.give_back(frame, pause) {
            self.schedule(lane.clone(), destination);
        }
        if self.is_closed() {
            self.fail_unsent(lane, &dropped());
        }
    }

    /// Fails all operations that a lane has not sent.
    fn fail_unsent(&self, lane: &Arc<Lane>, error: &Error) {
        for frame in lane.take_all() {
            self.finish(lane, frame, |_, frame| frame.fail(error));
        }
    }

    fn leave(&self, pipe: &Arc<Pipe>, lane: &Arc<Lane>) {
        self.router.forget(lane.group, &pipe.hop);
        lane.leave(pipe);
    }

    /// Reroutes a lane after the stream for which it was queued has failed.
    pub fn lane_stranded(&self, pipe: &Arc<Pipe>, lane: Arc<Lane>, failure: &Error) {
        self.router.observe_failure(&pipe.hop, failure);
        self.leave(pipe, &lane);
        lane.record_failure(failure);
        let destination = lane.route();
        self.schedule(lane, destination);
    }

    pub fn frame_expired_unsent(&self, lane: &Arc<Lane>, frame: Frame) {
        let error = frame.expired_unsent();
        self.finish(lane, frame, |_, frame| frame.fail(&error));
    }

    /// Returns the pipe for a route, and starts its task if it is new.
    fn pipe(self: &Arc<Self>, hop: &Hop) -> Arc<Pipe> {
        let mut pipes = self.dispatch.pipes.lock();
        let made = pipes.entry(hop.clone()).or_insert_with(|| {
            let pipe = Arc::new(Pipe::new(hop.clone()));
            self.runtime.spawn(pipe::drive(self.clone(), pipe.clone()));
            pipe
        });
        if self.is_closed() {
            made.close();
        }
        made.clone()
    }

    /// Starts the tasks that are shared by all pipes.
    pub fn start(self: &Arc<Self>) {
        self.runtime.spawn(find_routes(self.clone()));
        self.runtime.spawn(silence::leave_silent_nodes(self.clone()));
        self.runtime.spawn(detours::review_detours(self.clone()));
        self.runtime.spawn(run_timer(self.clone()));
    }

    /// Ends all tasks, and fails the calls that still wait.
    pub fn close(&self) {
        self.dispatch.is_closed.store(true, Ordering::SeqCst);
        self.dispatch.router.notify_one();
        self.dispatch.silence.notify_one();
        self.router.troubled.notify_one();
        self.dispatch.ticker.notify_one();
        for pipe in self.dispatch.pipes.lock().values() {
            pipe.close();
        }
        for lanes in self.every_group() {
            lanes.all().for_each(|lane| self.fail_unsent(lane, &dropped()));
        }
    }

    fn is_closed(&self) -> bool {
        self.dispatch.is_closed.load(Ordering::SeqCst)
    }

    fn every_group(&self) -> Vec<Arc<Lanes>> {
        self.dispatch.lanes.lock().values().cloned().collect()
    }

    fn every_pipe(&self) -> Vec<Arc<Pipe>> {
        self.dispatch.pipes.lock().values().cloned().collect()
    }

    /// Queues the lane at its node. False if the node is unknown.
    fn try_route(self: &Arc<Self>, lane: &Arc<Lane>) -> bool {
        let pipe = match lane.route() {
            Some(pipe) => pipe,
            None => match self.router.hop(lane.group, Wanted::of(lane.kind.any_replica())) {
                Some(hop) => self.pipe(&hop),
                None => return false,
            },
        };
        lane.set_route(pipe.clone());
        pipe.enqueue(lane.clone());
        true
    }

    /// Asks the nodes once about lanes without a node. Returns the lanes that still have none.
    async fn find_routes_once(self: &Arc<Self>, mut lanes: Vec<Arc<Lane>>) -> Vec<Arc<Lane>> {
        lanes.retain(|lane| !self.try_route(lane));
        if lanes.is_empty() {
            return lanes;
        }
        let mut wanted: Vec<u32> = lanes.iter().map(|lane| lane.group).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let discovery = self.router.discover(&self.channels, &wanted).await;
        lanes.retain(|lane| !self.try_route(lane));
        lanes.retain(|lane| {
            let error = self.no_route(lane.group, &discovery);
            let is_final = retry::is_final(&error);
            if is_final {
                self.fail_unsent(lane, &error);
            } else {
                lane.record_failure(&error);
            }
            !is_final
        });
        lanes
    }

    fn tick_lane(&self, lane: &Arc<Lane>, now: Instant) {
        let (expired, destination) = lane.tick(now);
        for frame in expired {
            self.frame_expired_unsent(lane, frame);
        }
        if let Some(destination) = destination {
            self.schedule(lane.clone(), destination);
        }
    }

    /// Checks the deadlines and pauses of all lanes and pipes.
    fn tick(&self, now: Instant) {
        for lanes in self.every_group() {
            lanes.all().for_each(|lane| self.tick_lane(lane, now));
        }
        for pipe in self.every_pipe() {
            if !pipe.silent(now).is_empty() {
                self.dispatch.silence.notify_one();
            }
            let is_transferring = self.channels.is_transferring(&pipe.hop.address);
            for (lane, frame) in pipe.take_expired(now, is_transferring) {
                let error = frame.expired_unanswered(lane.kind, &pipe.hop.address);
                // A detour would send the next frames over the same narrow link, and then over another.
                if !is_transferring {
                    self.leave(&pipe, &lane);
                }
                self.finish(&lane, frame, |_, frame| frame.fail(&error));
            }
        }
    }
}

/// Rounds the remaining time up to a multiple of an eighth of the timeout, because only operations with the same
/// timeout share a frame.
pub(crate) fn round_up(left: Duration, timeout: Duration) -> Duration {
    let step = (timeout / 8).max(Duration::from_millis(1));
    let steps = left.as_nanos().div_ceil(step.as_nanos());
    step.saturating_mul(u32::try_from(steps).unwrap_or(u32::MAX)).min(timeout)
}

pub(crate) fn dropped() -> Error {
    Error::did_not_happen(Reason::Unspecified, "the client was dropped before the call was sent")
}

pub(crate) fn ended() -> Error {
    Error::outcome_unknown(Reason::Unspecified, "the Tokio runtime shut down during the call")
}

/// The error when the background task of a cache, a lock or a registration is gone.
pub(crate) fn task_ended() -> Error {
    Error::outcome_unknown(
        Reason::Unspecified,
        "the background task has panicked, or its Tokio runtime has shut down",
    )
}

/// The task that finds nodes for lanes without one.
async fn find_routes(shared: Arc<Shared>) {
    let mut unresolved = Vec::new();
    let mut attempt = 0;
    while !shared.is_closed() {
        let arrived = shared.dispatch.router.notified();
        if unresolved.is_empty() {
            attempt = 0;
            arrived.await;
        } else {
            attempt += 1;
            let pause = retry::delay(attempt).min(ROUTE_DELAY_MAX);
            // A new lane ends the pause, after a short wait for others. Its node may be known already.
            let pause = tokio::time::timeout(pause, arrived).await.map_or(Duration::ZERO, |()| TICK / 2);
            tokio::time::sleep(pause).await;
        }
        unresolved.append(&mut shared.dispatch.unrouted.lock());
        unresolved = shared.find_routes_once(unresolved).await;
    }
}

/// The timer of deadlines and pauses, which runs while operations are in flight.
async fn run_timer(shared: Arc<Shared>) {
    let mut idle_ticks = 0;
    while !shared.is_closed() {
        if idle_ticks < IDLE_TICKS {
            tokio::time::sleep(TICK).await;
        } else {
            shared.dispatch.ticker_sleeps.store(true, Ordering::SeqCst);
            if shared.limiter.is_idle() {
                shared.dispatch.ticker.notified().await;
            }
            shared.dispatch.ticker_sleeps.store(false, Ordering::SeqCst);
        }
        idle_ticks = if shared.limiter.is_idle() { idle_ticks + 1 } else { 0 };
        if idle_ticks == 0 {
            shared.tick(Instant::now());
        }
    }
}
