//! Pipelines the pieces of a copy to the child, two at a time.
//!
//! A child refuses a piece that arrives out of order, or after one that has failed. So a failure counts only when the
//! piece has been retransmitted after all earlier ones.

use super::calls::child_step;
use super::leader::Leader;
use super::retry::{RETRY_DELAY, StallTimer, with_retries};
use super::throttle::memory_margin;
use super::window::Window;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{ChildProgress, ChildStep, Piece};
use prost::Message;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The number of pieces that share the window. While the child applies one, the next is on its way. More would often
/// arrive out of order.
const PIECES_IN_FLIGHT: usize = 2;
/// The approximate overhead of a record in a state machine.
const RECORD_OVERHEAD_BYTES: u64 = 128;
/// The approximate memory that the parent needs for a changed key that it has yet to send.
const UNSENT_CHANGE_BYTES: u64 = 64;

pub(super) struct Pipeline<'a> {
    leader: &'a Leader,
    child: GroupId,
    attempt: u64,
    /// The oldest first.
    in_flight: VecDeque<InFlightPiece>,
    window: Window,
    piece_time: Duration,
    child_bytes: u64,
    copied_bytes: u64,
    was_throttled: bool,
    /// The end of the last wait that the metric has counted.
    throttled_at: Instant,
}

struct InFlightPiece {
    step: ChildStep,
    bytes: usize,
    /// The size of this piece plus the earlier ones that were in flight when it was sent.
    queued_bytes: usize,
    sent_at: Instant,
    answer: JoinHandle<Result<Answer, Failure>>,
}

struct Answer {
    progress: ChildProgress,
    at: Instant,
}

impl Drop for InFlightPiece {
    fn drop(&mut self) {
        self.answer.abort();
    }
}

impl<'a> Pipeline<'a> {
    pub fn new(leader: &'a Leader, child: GroupId, attempt: u64) -> Pipeline<'a> {
        Pipeline {
            leader,
            child,
            attempt,
            in_flight: VecDeque::new(),
            window: Window::new(leader.driver.queue_bytes_max),
            piece_time: Duration::ZERO,
            child_bytes: 0,
            copied_bytes: 0,
            was_throttled: false,
            throttled_at: clock::now(),
        }
    }

    /// The size for the next piece.
    pub fn piece_bytes(&self) -> usize {
        self.window.bytes() / PIECES_IN_FLIGHT
    }

    /// How long the last piece took, including retransmissions.
    pub fn piece_time(&self) -> Duration {
        self.piece_time
    }

    /// The size of the child's tree after the last acknowledged piece.
    pub fn child_bytes(&self) -> u64 {
        self.child_bytes
    }

    /// The size of all pieces that the child has applied.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    /// Whether the child has throttled a piece since the last call.
    pub fn take_throttled(&mut self) -> bool {
        std::mem::take(&mut self.was_throttled)
    }

    /// Sends a piece, and waits until the window allows the next one. The child does not throttle an urgent piece.
    pub async fn send(&mut self, piece: Piece, is_urgent: bool) -> Result<(), Failure> {
        debug_assert!(
            self.in_flight.len() < PIECES_IN_FLIGHT,
            "piece {} must wait: {} are in flight",
            piece.number,
            self.in_flight.len()
        );
        self.check_backlog()?;
        let bytes = piece.encoded_len();
        let stored_bytes = stored_bytes(&piece, self.piece_bytes());
        let sent_at = clock::now();
        let step = ChildStep { stored_bytes, is_urgent, ..child_step(self.attempt, Step::Copy(piece)) };
        let answer = tokio::spawn(self.send_step(step.clone()));
        let queued_bytes = self.in_flight_bytes() + bytes;
        self.in_flight.push_back(InFlightPiece { step, bytes, queued_bytes, sent_at, answer });
        // Lets the piece leave before the next one.
        tokio::task::yield_now().await;
        while self.in_flight.len() >= PIECES_IN_FLIGHT || self.in_flight_bytes() >= self.window.bytes() {
            if self.await_oldest().await? {
                return self.flush().await;
            }
        }
        Ok(())
    }

    /// Waits until the child has applied all pieces.
    pub async fn flush(&mut self) -> Result<(), Failure> {
        while !self.in_flight.is_empty() {
            self.await_oldest().await?;
        }
        Ok(())
    }

    /// Whether the child has applied all pieces.
    pub fn is_flushed(&self) -> bool {
        self.in_flight.is_empty()
    }

    fn in_flight_bytes(&self) -> usize {
        self.in_flight.iter().map(|flight| flight.bytes).sum()
    }

    fn send_step(&self, step: ChildStep) -> impl Future<Output = Result<Answer, Failure>> + use<> {
        let client = self.leader.driver.client.clone();
        let child = self.child;
        async move {
            let progress = client.commit_in_child(child, step).await?;
            Ok(Answer { progress, at: clock::now() })
        }
    }

    /// Waits until the oldest piece is applied. Returns whether it was retransmitted, in which case later ones have
    /// probably failed too.
    async fn await_oldest(&mut self) -> Result<bool, Failure> {
        let Some(mut flight) = self.in_flight.pop_front() else { return Ok(false) };
        let first = (&mut flight.answer).await.ok().and_then(Result::ok);
        if let Some(answer) = &first {
            self.record_throttling(answer);
        }
        let (answer, was_retransmitted) = match first.filter(|answer| answer.progress.deferral.is_none()) {
            Some(answer) => (answer, false),
            None => (self.retransmit(ChildStep { is_urgent: false, ..flight.step.clone() }).await?, true),
        };
        self.child_bytes = answer.progress.tree_bytes;
        self.copied_bytes += flight.bytes as u64;
        self.leader.driver.metrics.copied_bytes.inc_by(flight.bytes as u64);
        self.piece_time = answer.at - flight.sent_at;
        self.window.record_sample(flight.queued_bytes, self.piece_time);
        Ok(was_retransmitted)
    }

    /// Sends a piece until the child has applied it, or has stalled.
    async fn retransmit(&mut self, step: ChildStep) -> Result<Answer, Failure> {
        let mut timer = StallTimer::new(clock::now());
        loop {
            self.check_backlog()?;
            let answer = with_retries(&self.leader.group, || self.send_step(step.clone())).await?;
            self.record_throttling(&answer);
            let Some(deferral) = &answer.progress.deferral else { return Ok(answer) };
            timer.check(deferral, answer.at)?;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn record_throttling(&mut self, Answer { progress, at }: &Answer) {
        let is_short = progress.deferral.as_ref().is_some_and(|deferral| deferral.missing_bytes > 0);
        if progress.throttled_us == 0 && !is_short {
            return;
        }
        // The waits of pieces in flight overlap, so count each moment only once.
        let waited =
            Duration::from_micros(progress.throttled_us).min(at.saturating_duration_since(self.throttled_at));
        self.leader.driver.metrics.throttled_seconds.inc_by(waited.as_secs_f64());
        self.throttled_at = self.throttled_at.max(*at);
        self.was_throttled = true;
    }

    /// Fails if the unsent changes take too much memory. The parent keeps the key of each change until it is sent, so a
    /// slow copy of a busy shard could fill its node.
    fn check_backlog(&self) -> Result<(), Failure> {
        let store = &self.leader.driver.store;
        let keys = self.leader.group.unsent_changes() as u64;
        let limit = store.memory().growth_headroom().max(memory_margin(store.memory().state().limit_bytes));
        if keys * UNSENT_CHANGE_BYTES <= limit {
            return Ok(());
        }
        Err(Failure::precondition(format!(
            "{keys} changed keys wait for the copy, and {} has only {limit} bytes of memory for them; try again under less \
             load, or raise the limit of its container or node.memory_bytes",
            store.node_id()
        )))
    }
}

/// Estimates the bytes that the child stores for a piece, whose keys are prefix-compressed. New keys count in full
/// against `piece_bytes`, so any further prefixes are of keys that the child has already.
fn stored_bytes(piece: &Piece, piece_bytes: usize) -> u64 {
    let records = piece.nodes.iter().chain(&piece.sessions);
    let expansion: u64 = records.map(|record| u64::from(record.shared) + RECORD_OVERHEAD_BYTES).sum();
    piece.encoded_len() as u64 + expansion.min(piece_bytes as u64)
}
