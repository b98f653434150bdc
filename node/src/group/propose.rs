//! Turns frames into proposals.
//!
//! A large frame becomes a proposal of its own. Small frames of a group are merged: they wait while two
//! proposals of the group are in flight, and are then proposed together. There is no timer; a batch is what
//! arrived while the previous proposals were in flight. While other groups are written to, large frames wait as well; see
//! `neighbours`.

use crate::clock;
use crate::failure::Failure;
use crate::group::core::Core;
use crate::group::metrics::ReplicaMetrics;
use crate::group::raft::{Applied, Commands, Responder, TypeConfig};
use crate::group::replica::Replica;
use crate::group::reply::{Answer, Deadlines, Reply, ReplySlot};
use crate::group::state_machine::StateMachine;
use crate::ids::GroupId;
use bytes::{Bytes, BytesMut};
use dtkv_contract::packed::{self, Kind, PackedResult};
use dtkv_contract::v1::failure::Reason;
use futures::FutureExt;
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;
use openraft::vote::leader_id_std::CommittedLeaderId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Instant;

/// A frame with at least this many operations or bytes becomes a proposal of its own.
const DIRECT_OPS_MIN: u32 = 32;
const DIRECT_BYTES_MIN: usize = 16 << 10;
/// Limits of a merged proposal.
const MERGED_OPS_MAX: u32 = 1024;
const MERGED_BYTES_MAX: usize = 256 << 10;
/// While this many proposals are in flight, small frames wait to be merged.
const IN_FLIGHT_BEFORE_MERGE: u32 = 2;
/// While a group with neighbours has this many bytes in flight, all its frames wait.
const SHARED_IN_FLIGHT_BYTES: usize = 2 << 20;

/// Packed writes of one caller. The service has checked them.
pub struct WriteFrame {
    /// Packed operations.
    pub ops: Bytes,
    /// Number of operations.
    pub count: u32,
    /// When the caller gives up.
    pub deadline: Instant,
    /// Receives the answer.
    pub reply: Reply,
}

struct Waiting {
    ops: Bytes,
    count: u32,
    reply: ReplySlot,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    in_flight: u32,
    in_flight_bytes: usize,
    has_neighbours: bool,
    /// How many callers are waking the group. Frames wait for them.
    paused: u32,
    closed: bool,
}

impl Queue {
    fn is_held(&self) -> bool {
        self.paused > 0 || self.has_neighbours && self.in_flight_bytes >= SHARED_IN_FLIGHT_BYTES
    }
}

/// The proposals of one replica.
pub struct Proposals {
    group: GroupId,
    raft: Arc<Core<StateMachine>>,
    replica: Arc<Replica>,
    queue: Mutex<Queue>,
    deadlines: Deadlines,
    metrics: ReplicaMetrics,
}

impl Proposals {
    /// The proposals of this replica.
    pub fn new(
        group: GroupId,
        raft: Arc<Core<StateMachine>>,
        replica: Arc<Replica>,
        metrics: ReplicaMetrics,
    ) -> Proposals {
        Proposals { group, raft, replica, queue: Mutex::default(), deadlines: Deadlines::default(), metrics }
    }

    /// Takes a frame without blocking. The reply is called exactly once, also for failures.
    pub fn propose(self: &Arc<Self>, frame: WriteFrame) {
        let reply = ReplySlot::new(frame.reply);
        self.deadlines.add(frame.deadline, reply.clone());
        let waiting = Waiting { ops: frame.ops, count: frame.count, reply };
        let is_large = waiting.count >= DIRECT_OPS_MIN || waiting.ops.len() >= DIRECT_BYTES_MIN;
        let mut queue = self.queue.lock();
        if queue.closed {
            drop(queue);
            return waiting.reply.send(Err(Failure::stopping(self.group)));
        }
        // Frames of one caller keep their order, so a large frame does not overtake waiting ones.
        if is_large && queue.waiting.is_empty() && !queue.is_held() {
            queue.in_flight_bytes += waiting.ops.len();
            queue.in_flight += 1;
            drop(queue);
            return self.submit(vec![waiting]);
        }
        queue.waiting.push_back(waiting);
        let batch = take_batch(&mut queue);
        drop(queue);
        if let Some(batch) = batch {
            self.submit(batch);
        }
    }

    /// Sets whether other groups of the node are being written to.
    pub fn set_neighbours(&self, has_neighbours: bool) {
        self.queue.lock().has_neighbours = has_neighbours;
    }

    /// Holds frames back until `resume` has been called as many times.
    pub fn pause(&self) {
        self.queue.lock().paused += 1;
    }

    /// Ends one `pause`.
    pub fn resume(self: &Arc<Self>) {
        let batch = {
            let mut queue = self.queue.lock();
            queue.paused = queue.paused.saturating_sub(1);
            take_batch(&mut queue)
        };
        if let Some(batch) = batch {
            self.submit(batch);
        }
    }

    /// Answers the frames whose deadline has passed; returns how many.
    pub fn expire(&self, now: Instant) -> usize {
        self.deadlines.expire(now, self.group)
    }

    /// Number of proposals in flight and waiting frames.
    pub fn in_flight(&self) -> usize {
        let queue = self.queue.lock();
        queue.in_flight as usize + queue.waiting.len()
    }

    /// Refuses new frames and answers the waiting ones.
    pub fn close(&self) {
        let waiting = {
            let mut queue = self.queue.lock();
            queue.closed = true;
            std::mem::take(&mut queue.waiting)
        };
        for frame in waiting {
            frame.reply.send(Err(Failure::stopping(self.group)));
        }
    }

    /// Answers all open frames with an unknown outcome. To be called after openraft has stopped.
    pub fn abandon(&self) {
        for reply in self.deadlines.drain() {
            let failure = Failure::stopping(self.group).unknown();
            reply.send(Err(failure));
        }
    }

    fn submit(self: &Arc<Self>, frames: Vec<Waiting>) {
        let (ops, count) = merge(&frames);
        let bytes = ops.len();
        // First the term, then the clock. The clock is unreliable until all entries of earlier terms have
        // been applied; read in this order, Raft refuses a proposal with such a clock.
        let term = CommittedLeaderId { term: self.replica.applied_term() };
        let (time_ms, clock_ms) = (clock::wall_ms(), self.replica.clock_ms());
        let commands =
            Commands { time_ms, clock_ms, count, ops, format: self.replica.entry_format(), compares: false };
        self.metrics.proposals.inc();
        self.metrics.commands.inc_by(u64::from(count));
        let completion = Completion { proposals: self.clone(), frames, bytes, proposed_at: clock::now() };
        let responder = Responder(Box::new(move |result| completion.complete(result)));
        let raft = self.raft.get();
        let send = raft.write(commands).with_leader(term).responder(responder).into_future();
        // The channel into Raft has room for far more proposals than admission lets in, so the first poll
        // completes the send. Unconstrained, because tokio's cooperative budget could make the channel look
        // full.
        match tokio::task::unconstrained(send).now_or_never() {
            Some(Ok(())) => {}
            Some(Err(_)) | None => tracing::warn!(group = %self.group, "Raft did not accept a proposal"),
        }
    }

    fn failure_of(&self, error: &ClientWriteError<TypeConfig>) -> Failure {
        let (failure, me) = (failure_of(self.group, error), self.raft.node_id());
        if failure.leader != Some(me) || failure.outcome_unknown {
            return failure;
        }
        let message = format!("{me} has just become leader of {} and is not ready yet", self.group);
        Failure { retry_after_ms: Some(10), ..Failure::new(Reason::GroupNotReady, message) }
    }

    fn proposal_done(self: &Arc<Self>, bytes: usize) {
        let batch = {
            let mut queue = self.queue.lock();
            queue.in_flight = queue.in_flight.saturating_sub(1);
            queue.in_flight_bytes -= bytes;
            take_batch(&mut queue)
        };
        if let Some(batch) = batch {
            self.submit(batch);
        }
    }
}

/// Takes the frames of the next proposal, if one may start.
fn take_batch(queue: &mut Queue) -> Option<Vec<Waiting>> {
    if queue.in_flight >= IN_FLIGHT_BEFORE_MERGE || queue.waiting.is_empty() || queue.is_held() {
        return None;
    }
    let (mut count, mut bytes, mut frames) = (0, 0, 0);
    for frame in &queue.waiting {
        let fits = count + frame.count <= MERGED_OPS_MAX && bytes + frame.ops.len() <= MERGED_BYTES_MAX;
        if frames > 0 && !fits {
            break;
        }
        count += frame.count;
        bytes += frame.ops.len();
        frames += 1;
    }
    queue.in_flight += 1;
    queue.in_flight_bytes += bytes;
    Some(queue.waiting.drain(..frames).collect())
}

fn merge(frames: &[Waiting]) -> (Bytes, u32) {
    if let [single] = frames {
        return (single.ops.clone(), single.count);
    }
    let mut ops = BytesMut::with_capacity(frames.iter().map(|frame| frame.ops.len()).sum());
    for frame in frames {
        ops.extend_from_slice(&frame.ops);
    }
    (ops.freeze(), frames.iter().map(|frame| frame.count).sum())
}

/// Answers every frame of a proposal. If it is dropped without a result, because Raft has stopped or did not
/// accept the proposal, it reports an unknown outcome.
struct Completion {
    proposals: Arc<Proposals>,
    frames: Vec<Waiting>,
    bytes: usize,
    proposed_at: Instant,
}

impl Completion {
    fn complete(mut self, result: ClientWriteResult<TypeConfig>) {
        let frames = std::mem::take(&mut self.frames);
        match result {
            Ok(response) => {
                self.proposals.metrics.proposal_seconds.observe(self.proposed_at.elapsed().as_secs_f64());
                answer_frames(frames, response.data);
            }
            Err(error) => {
                let failure = self.proposals.failure_of(&error);
                for frame in frames {
                    frame.reply.send(Err(failure.clone()));
                }
            }
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        for frame in self.frames.drain(..) {
            frame.reply.send(Err(Failure::stopping(self.proposals.group).unknown()));
        }
        self.proposals.proposal_done(self.bytes);
    }
}

fn answer_frames(frames: Vec<Waiting>, applied: Applied) {
    if let [frame] = &frames[..] {
        let index = applied.index_at(0);
        return frame.reply.send(Ok(Answer { index, results: applied.results, lag_ms: None }));
    }
    let mut results = packed::results(&applied.results);
    for frame in frames {
        let from = results.offset();
        let answer = skip_results(&mut results, &frame.ops)
            .map(|()| Answer {
                index: applied.index_at(from),
                results: applied.results.slice(from..results.offset()),
                lag_ms: None,
            })
            .ok_or_else(|| Failure::internal("the entry has fewer results than operations").unknown());
        frame.reply.send(answer);
    }
}

fn skip_results(results: &mut packed::Results<'_>, ops: &[u8]) -> Option<()> {
    for op in packed::ops(ops) {
        let kind = op.ok()?.kind;
        if kind != Kind::Scope {
            let _: PackedResult<'_> = results.next(kind).ok()?;
        }
    }
    Some(())
}

/// The failure that the caller of a refused proposal gets.
pub fn failure_of(group: GroupId, error: &ClientWriteError<TypeConfig>) -> Failure {
    match error {
        ClientWriteError::ForwardToLeader(forward) => match forward.reason {
            ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
                Failure::not_leader(group, forward.leader_id)
            }
            ForwardReason::LeaseExpired => Failure {
                retry_after_ms: Some(100),
                ..Failure::new(
                    Reason::GroupNotReady,
                    format!("{group}: the leader has lost contact with its quorum"),
                )
            },
        },
        ClientWriteError::LogEntryDiscarded(forward) => Failure {
            leader: forward.leader_id,
            ..Failure::new(
                Reason::NotLeader,
                format!("{group}: leadership changed while the write was in flight"),
            )
        }
        .unknown(),
        ClientWriteError::ChangeMembershipError(error) => Failure::precondition(format!("{group}: {error}")),
        ClientWriteError::PreconditionFailed(error) => Failure::precondition(format!("{group}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Repeat;
    use dtkv_contract::packed::Op;
    use dtkv_contract::packed::scope::Scope;

    fn waiting(count: u32, bytes: usize) -> Waiting {
        Waiting { ops: Bytes::from(vec![0; bytes]), count, reply: ReplySlot::new(Box::new(|_| {})) }
    }

    #[test]
    fn small_frames_wait_while_two_proposals_are_on_their_way() {
        let mut queue = Queue { in_flight: 2, ..Queue::default() };
        queue.waiting.push_back(waiting(1, 10));
        assert!(take_batch(&mut queue).is_none());
        queue.in_flight = 1;
        assert_eq!(take_batch(&mut queue).map(|batch| batch.len()), Some(1));
        assert_eq!(queue.in_flight, 2);
    }

    #[test]
    fn every_frame_of_an_entry_gets_its_own_results_and_index() {
        let (send, receive) = std::sync::mpsc::channel();
        let frame = |number: usize, sequence: Option<u64>, count: u16| {
            let mut ops = Vec::new();
            let scope = |sequence| Scope {
                client_id: [1; 16],
                sequence,
                acknowledged_below: 0,
                operations: count,
                is_retry: false,
            };
            sequence.map(scope).iter().for_each(|scope| scope.pack(&mut ops));
            (0..count).for_each(|_| Op::new(Kind::Put, b"k", b"v").pack(&mut ops));
            let send = send.clone();
            let reply: Reply = Box::new(move |answer| drop(send.send((number, answer))));
            Waiting { ops: ops.into(), count: count.into(), reply: ReplySlot::new(reply) }
        };
        let frames = vec![frame(0, None, 1), frame(1, Some(4), 2), frame(2, Some(5), 1)];
        let repeats = vec![Repeat { offset: 1, index: 7 }];
        let results = Bytes::from_static(&[0, 0, 2, 2]);
        answer_frames(frames, Applied { index: 9, results: results.clone(), repeats });
        let alone = vec![frame(3, Some(6), 1)];
        let repeats = vec![Repeat { offset: 0, index: 8 }];
        answer_frames(alone, Applied { index: 9, results: results.slice(..1), repeats });
        let answers: Vec<_> = receive.try_iter().collect();
        let expected: [(u64, &[u8]); 4] = [(9, &[0]), (7, &[0, 2]), (9, &[2]), (8, &[0])];
        for ((number, answer), (index, results)) in answers.into_iter().zip(expected) {
            let answer = answer.expect("an answer");
            assert_eq!((answer.index, &answer.results[..]), (index, results), "frame {number}");
        }
    }

    #[test]
    fn a_merged_proposal_is_bounded_in_operations_and_bytes() {
        let mut queue = Queue::default();
        queue.waiting.extend([waiting(1000, 10), waiting(30, 10), waiting(1, 10)]);
        assert_eq!(take_batch(&mut queue).map(|batch| batch.len()), Some(1));
        let mut queue = Queue::default();
        queue.waiting.extend([waiting(1, MERGED_BYTES_MAX + 1), waiting(1, 10)]);
        assert_eq!(
            take_batch(&mut queue).map(|batch| batch.len()),
            Some(1),
            "a frame over the bound goes alone"
        );
    }
}
