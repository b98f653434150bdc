//! Sends the pieces of a copy to the child, two at a time.
//!
//! A child refuses a piece that overtakes an earlier one, or follows one that has failed. So a failure counts only when the
//! piece has been repeated after all earlier ones.

use super::Leader;
use super::calls::child_step;
use super::window::Window;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::Piece;
use dtkv_node_base::peer_v1::split_call::Call;
use dtkv_node_base::peer_v1::split_step::Step;
use prost::Message;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// So many pieces share the window. While the child applies one, the next is on its way. With more, they often overtake
/// each other.
const PIECES_IN_FLIGHT: usize = 2;

pub(super) struct Pipeline<'a> {
    leader: &'a Leader,
    child: GroupId,
    attempt: u64,
    /// The oldest first.
    in_flight: VecDeque<Flight>,
    window: Window,
    piece_time: Duration,
    child_bytes: u64,
}

struct Flight {
    call: Call,
    bytes: usize,
    /// With the earlier pieces that were in flight when it was sent.
    queued_bytes: usize,
    sent_at: Instant,
    answer: JoinHandle<Result<Answer, Failure>>,
}

struct Answer {
    child_bytes: u64,
    at: Instant,
}

impl Drop for Flight {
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
            window: Window::new(leader.service.0.options.queue_bytes_max),
            piece_time: Duration::ZERO,
            child_bytes: 0,
        }
    }

    /// The size for the next piece.
    pub fn piece_bytes(&self) -> usize {
        self.window.bytes() / PIECES_IN_FLIGHT
    }

    /// How long the last piece took, with its repetitions.
    pub fn piece_time(&self) -> Duration {
        self.piece_time
    }

    /// The size of the child's tree after that piece.
    pub fn child_bytes(&self) -> u64 {
        self.child_bytes
    }

    /// Sends a piece, and waits until there is room for the next one.
    pub async fn send(&mut self, piece: Piece) -> Result<(), Failure> {
        debug_assert!(
            self.in_flight.len() < PIECES_IN_FLIGHT,
            "piece {} must wait: {} are in flight",
            piece.number,
            self.in_flight.len()
        );
        let (bytes, sent_at) = (piece.encoded_len(), clock::now());
        let call = child_step(self.attempt, Step::Copy(piece));
        let answer = tokio::spawn(self.ask(call.clone()));
        let queued_bytes = self.in_flight_bytes() + bytes;
        self.in_flight.push_back(Flight { call, bytes, queued_bytes, sent_at, answer });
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

    fn ask(&self, call: Call) -> impl Future<Output = Result<Answer, Failure>> + use<> {
        let (service, child) = (self.leader.service.clone(), self.child);
        async move {
            let child_bytes = service.call_leader(child, call).await?;
            Ok(Answer { child_bytes, at: clock::now() })
        }
    }

    /// Returns whether the piece had to be repeated. The later ones then have probably failed too.
    async fn await_oldest(&mut self) -> Result<bool, Failure> {
        let Some(mut flight) = self.in_flight.pop_front() else { return Ok(false) };
        let (answer, is_repeated) = match (&mut flight.answer).await {
            Ok(Ok(answer)) => (answer, false),
            _ => (self.leader.patiently(|| self.ask(flight.call.clone())).await?, true),
        };
        self.child_bytes = answer.child_bytes;
        self.piece_time = answer.at - flight.sent_at;
        self.window.note(flight.queued_bytes, self.piece_time);
        Ok(is_repeated)
    }
}
