//! A frame: operations that are sent together, and the callers that wait for their answers.

use crate::answer::{Node, OpAnswer, OpResult};
use crate::dispatch::lane::{LaneKind, of_kind};
use crate::dispatch::stamp::Stamp;
use crate::error::Error;
use crate::packed::scope::Scope;
use crate::packed::{self, Kind, Malformed, Op, PackedResult, Results};
use crate::retry;
use crate::v1::failure::Reason;
use crate::v1::{Code, FrameReply};
use bytes::Bytes;
use dtkv_contract::cost::grows;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A frame of writes is not repeated after this time, because the store may have forgotten its number.
const RETRY_AGE_MAX: Duration = Duration::from_millis(crate::limits::SESSION_IDLE_MS / 2);

/// Callback for the answer to one operation.
pub(crate) type Done = Box<dyn FnOnce(Result<OpResult, Error>) + Send>;

/// The answers to many gets of one caller.
#[derive(Debug)]
pub(crate) struct ManyResults {
    pub index: u64,
    pub lag_ms: Option<u64>,
    pub answers: Vec<OpAnswer>,
}

/// Receiver of an answer.
pub(crate) enum Waiter {
    Call(oneshot::Sender<Result<OpResult, Error>>),
    Done(Done),
    /// One shard's part of an operation on a keyspace. The whole operation holds the permits, and handles changes of
    /// the shard map.
    Part(oneshot::Sender<Result<OpResult, Error>>),
    /// Receiver of the answers to this number of gets.
    Many(u32, oneshot::Sender<Result<ManyResults, Error>>),
}

impl Waiter {
    fn ops(&self) -> u32 {
        match self {
            Waiter::Call(_) | Waiter::Done(_) | Waiter::Part(_) => 1,
            Waiter::Many(count, _) => *count,
        }
    }

    pub fn fail(self, error: Error) {
        self.finish(Err(error));
    }

    /// Hands over the result of a single operation, or a failure.
    #[inline]
    pub fn finish(self, result: Result<OpResult, Error>) {
        match (self, result) {
            (Waiter::Call(caller) | Waiter::Part(caller), result) => drop(caller.send(result)),
            (Waiter::Done(done), result) => run(done, result),
            (Waiter::Many(_, caller), Err(error)) => drop(caller.send(Err(error))),
            (Waiter::Many(..), Ok(_)) => {}
        }
    }
}

/// Runs a callback, and catches its panic, which would otherwise end the stream for all other callers.
fn run(done: Done, result: Result<OpResult, Error>) {
    if catch_unwind(AssertUnwindSafe(|| done(result))).is_err() {
        tracing::error!("a callback for `Group::submit` panicked; its operation counts as answered");
    }
}

pub(crate) struct Entry {
    pub kind: Kind,
    pub waiter: Waiter,
}

/// The packed operations of a frame.
enum Ops {
    /// Not sent yet. Numbered frames start with space for their scope.
    Packed(Vec<u8>),
    Sent(Bytes),
}

/// Operations that are sent together.
pub(crate) struct Frame {
    ops: Ops,
    pub count: u32,
    /// Share of the client's limit of bytes in flight.
    pub units: usize,
    pub deadline: Instant,
    pub attempts: u32,
    /// Counts as one of the lane's unanswered small frames.
    pub is_small: bool,
    pub timeout: Duration,
    /// Position in the order in which frames were closed.
    pub position: u64,
    /// The sequence number for deduplication. `None` for reads, and before the first attempt.
    pub sequence: Option<u64>,
    /// Generation of the group for which the number was taken; 0 if unknown.
    pub generation: u64,
    pub reason: Option<Arc<str>>,
    entries: Vec<Entry>,
    last_failure: Option<Error>,
    /// The first unknown outcome, after which every attempt is a retry.
    unknown: Option<Error>,
    stamp: Option<(Arc<Stamp>, LaneKind)>,
}

/// The contents of a new frame.
pub(crate) struct Contents {
    pub ops: Vec<u8>,
    pub entries: Vec<Entry>,
    pub count: u32,
    pub units: usize,
    pub timeout: Duration,
    pub deadline: Instant,
    pub stamp: Option<(Arc<Stamp>, LaneKind)>,
    pub reason: Option<Arc<str>>,
}

/// The growth class of each write in a frame (see [`growth_class`]), and the lowest and highest of them.
struct GrowthClasses {
    of: Vec<u8>,
    least: u8,
    most: u8,
    /// For each write, whether it has a guard. Operations on locks do not count.
    is_guarded: Vec<bool>,
}

impl GrowthClasses {
    fn new(writes: &[Op<'_>]) -> GrowthClasses {
        let of = Vec::from_iter(writes.iter().map(growth_class));
        let least = of.iter().copied().min().unwrap_or(0);
        let most = of.iter().copied().max().unwrap_or(0);
        let is_guarded =
            writes.iter().map(|op| op.guard.is_some() && op.kind.operation().is_guarded).collect();
        GrowthClasses { of, least, most, is_guarded }
    }
}

impl Frame {
    pub fn new(contents: Contents, position: u64) -> Frame {
        Frame {
            ops: Ops::Packed(contents.ops),
            count: contents.count,
            units: contents.units,
            deadline: contents.deadline,
            attempts: 0,
            is_small: false,
            timeout: contents.timeout,
            position,
            sequence: None,
            generation: 0,
            entries: contents.entries,
            last_failure: None,
            stamp: contents.stamp,
            reason: contents.reason,
            unknown: None,
        }
    }

    pub fn stamp(&self) -> Option<&Stamp> {
        self.stamp.as_ref().map(|(stamp, _)| &**stamp)
    }

    /// Whether the frame should be repacked for other shards, because the shard map has changed. After an unknown
    /// outcome it stays, because only this group knows whether it was applied.
    pub fn is_misdirected(&self) -> bool {
        self.stamp().is_some_and(Stamp::is_outdated) && !self.is_unknown()
    }

    /// Share of the client's limit of operations in flight.
    pub fn permits(&self) -> u32 {
        let parts = self.entries.iter().filter(|entry| matches!(entry.waiter, Waiter::Part(_)));
        self.count - if self.stamp.is_some() { parts.count() as u32 } else { 0 }
    }

    /// The packed operations, as last sent.
    pub fn ops(&self) -> Bytes {
        match &self.ops {
            Ops::Packed(ops) => Bytes::copy_from_slice(ops),
            Ops::Sent(ops) => ops.clone(),
        }
    }

    /// Prepares the frame for sending, and adds a scope to numbered writes.
    pub fn seal(&mut self, numbers: Option<([u8; 16], u64)>) {
        let is_retry = self.unknown.is_some();
        let mut bytes = match std::mem::replace(&mut self.ops, Ops::Packed(Vec::new())) {
            Ops::Packed(bytes) => bytes,
            // A retry needs a new scope, which marks it as one.
            Ops::Sent(bytes) if is_retry && self.sequence.is_some() => bytes.into(),
            Ops::Sent(bytes) => {
                self.ops = Ops::Sent(bytes);
                return;
            }
        };
        if let (Some((client_id, acknowledged_below)), Some(sequence)) = (numbers, self.sequence) {
            let operations = u16::try_from(self.count).unwrap_or(u16::MAX);
            let scope = Scope { client_id, sequence, acknowledged_below, operations, is_retry };
            bytes[..Scope::PACKED_BYTES].copy_from_slice(&scope.to_bytes());
        }
        self.ops = Ops::Sent(bytes.into());
    }

    /// Removes the number, because the store refused it. The frame gets another one when it is sent again.
    pub fn unnumber(&mut self) -> Option<u64> {
        if let Ops::Sent(bytes) = &mut self.ops {
            self.ops = Ops::Packed(std::mem::take(bytes).into());
        }
        self.sequence.take()
    }

    /// Whether the frame can be sent again after an unknown outcome.
    pub fn is_repeatable(&self, kind: LaneKind) -> bool {
        let first_sent_after = self.deadline - self.timeout;
        kind.is_read() || (self.sequence.is_some() && first_sent_after.elapsed() < RETRY_AGE_MAX)
    }

    /// Whether an earlier attempt had an unknown outcome.
    pub fn is_unknown(&self) -> bool {
        self.unknown.is_some()
    }

    /// Whether the store refused the frame because it no longer knows whether it applied this number.
    pub fn is_session_expired(&self, reply: &FrameReply) -> bool {
        self.sequence.is_some() && reply.results.first() == Some(&(Code::SessionExpired as u8))
    }

    /// Sends each caller its answer.
    pub fn answer(mut self, kind: LaneKind, reply: &FrameReply) {
        let mut results = packed::results(&reply.results);
        let mut entries = std::mem::take(&mut self.entries).into_iter();
        let mut at = 0;
        while let Some(entry) = entries.next() {
            let count = entry.waiter.ops();
            if let Err((waiter, malformed)) = answer_entry(&self, at, entry, reply, &mut results) {
                let message = format!("the node's answer cannot be read: {malformed}; please report it");
                let error = of_kind(kind, Error::outcome_unknown(Reason::Internal, message));
                waiter.fail(error.clone());
                entries.for_each(|entry| entry.waiter.fail(error.clone()));
                return;
            }
            at += count;
        }
    }

    /// Splits a frame without a number into two, each with half of the callers. Returns one frame if there is only one
    /// caller.
    pub fn split(mut self) -> (Frame, Option<Frame>) {
        let keep = self.entries.len() / 2;
        if keep == 0 {
            return (self, None);
        }
        let entries = self.entries.split_off(keep);
        let count: u32 = self.entries.iter().map(|entry| entry.waiter.ops()).sum();
        let bytes = self.ops();
        let mut ops = packed::ops(&bytes);
        ops.by_ref().take(count as usize).for_each(drop);
        let at = ops.offset();
        let units = self.units / 2;
        let rest = Frame {
            ops: Ops::Sent(bytes.slice(at..)),
            count: self.count - count,
            units: self.units - units,
            deadline: self.deadline,
            attempts: self.attempts,
            is_small: false,
            timeout: self.timeout,
            position: self.position,
            sequence: None,
            generation: 0,
            entries,
            last_failure: self.last_failure.clone(),
            stamp: self.stamp.clone(),
            reason: self.reason.clone(),
            unknown: None,
        };
        self.ops = Ops::Sent(bytes.slice(..at));
        self.count = count;
        self.units = units;
        (self, Some(rest))
    }

    /// Splits off the writes that a node is most likely to accept, because it refuses a frame as a whole: those of the
    /// lowest growth class or, if all have the same, those that cannot be waiting for the renewal of an inherited lock.
    /// Splits off nothing if all are alike. The frame must not have been applied; it loses its sequence number, which is
    /// returned.
    pub fn take_urgent(&mut self) -> (Option<Frame>, Option<u64>) {
        self.take_where(|classes, at| {
            if classes.least < classes.most {
                classes.of[at] == classes.least
            } else {
                !classes.is_guarded[at]
            }
        })
    }

    /// Like [`Frame::take_urgent`], but splits off all except the writes of the highest growth class. At a quota, those
    /// fail at once.
    pub fn take_below_top_class(&mut self) -> (Option<Frame>, Option<u64>) {
        self.take_where(|classes, at| classes.of[at] < classes.most)
    }

    /// Like [`Frame::take_urgent`], for the first half of the writes.
    pub fn take_first_half(&mut self) -> (Option<Frame>, Option<u64>) {
        self.take_where(|classes, at| at < classes.of.len() / 2)
    }

    /// Splits off the writes whose position `is_taken` selects, unless it selects all or none.
    fn take_where(&mut self, is_taken: fn(&GrowthClasses, usize) -> bool) -> (Option<Frame>, Option<u64>) {
        let sequence = self.unnumber();
        let bytes = self.ops();
        let (scope, mut rest) = bytes.split_at(if sequence.is_some() { Scope::PACKED_BYTES } else { 0 });
        let writes = Vec::from_iter(packed::ops(rest).flatten());
        let classes = GrowthClasses::new(&writes);
        let taken = (0..writes.len()).filter(|at| is_taken(&classes, *at)).count();
        if writes.len() != self.entries.len() || taken == 0 || taken == writes.len() {
            return (None, sequence);
        }
        let mut parts = [(); 2].map(|()| (scope.to_vec(), Vec::new()));
        for ((at, length), entry) in writes.iter().map(Op::packed_len).enumerate().zip(self.entries.drain(..))
        {
            let (ops, entries) = &mut parts[usize::from(is_taken(&classes, at))];
            ops.extend_from_slice(rest.split_off(..length).unwrap_or_default());
            entries.push(entry);
        }
        let [(kept_ops, kept), (ops, entries)] = parts;
        let count = entries.len() as u32;
        let units = self.units * ops.len() / bytes.len();
        self.ops = Ops::Packed(kept_ops);
        self.entries = kept;
        self.count -= count;
        self.units -= units;
        let contents = Contents {
            ops,
            entries,
            count,
            units,
            timeout: self.timeout,
            deadline: self.deadline,
            stamp: self.stamp.clone(),
            reason: self.reason.clone(),
        };
        (
            Some(Frame { last_failure: self.last_failure.clone(), ..Frame::new(contents, self.position) }),
            sequence,
        )
    }

    /// Sends every caller the same failure, unless the operations belong to another shard.
    pub fn fail(mut self, error: &Error) {
        let error = match &self.unknown {
            Some(unknown) => error.clone().of_unknown(unknown),
            None => error.clone(),
        };
        let waiters = std::mem::take(&mut self.entries).into_iter().map(|entry| entry.waiter);
        if self.stamp.is_none() || !retry::is_misdirected(&error) || self.deadline <= Instant::now() {
            return waiters.for_each(|waiter| waiter.fail(error.clone()));
        }
        let ops = self.ops();
        let mut at = 0;
        for waiter in waiters {
            let count = waiter.ops();
            self.repack(&ops, at, waiter, &error);
            at += count;
        }
    }

    /// Hands the operation at this position back to its keyspace, to be routed to another shard. Callers that have
    /// chosen the shard themselves get the error.
    fn repack(&self, ops: &[u8], at: u32, waiter: Waiter, error: &Error) {
        // Before the first attempt, the scope is blank.
        let has_scope = ops.first().is_some_and(|kind| [0, Kind::Scope as u8].contains(kind));
        let ops = &ops[if has_scope { Scope::PACKED_BYTES } else { 0 }..];
        if let (Some((stamp, kind)), Waiter::Call(_) | Waiter::Done(_)) = (&self.stamp, &waiter)
            && let (Some(map_owner), Some(Ok(op))) =
                (stamp.map_owner.upgrade(), packed::ops(ops).nth(at as usize))
        {
            return map_owner.repack(stamp, &op, waiter, *kind, self.deadline, self.reason.clone());
        }
        waiter.fail(error.clone());
    }

    /// Records a failed attempt.
    pub fn record_failure(&mut self, failure: Error) {
        self.attempts += 1;
        if !failure.is_definite() {
            self.unknown.get_or_insert_with(|| failure.clone());
        }
        self.record_obstacle(&failure);
    }

    /// Records why the frame cannot be sent at present.
    pub fn record_obstacle(&mut self, failure: &Error) {
        if let Some(stamp) = self.stamp() {
            stamp.record_failure(failure);
        }
        self.last_failure = Some(failure.clone());
    }

    /// The failure of a frame whose deadline passed before an attempt succeeded.
    pub fn expired_unsent(&self) -> Error {
        let waited = self.timeout.as_millis();
        match &self.last_failure {
            _ if self.is_misdirected() => Error::wrong_shard(),
            Some(failure) => Error::did_not_happen(failure.reason(), failure.message())
                .context(format!("gave up after {waited} ms")),
            None => Error::did_not_happen(
                Reason::Timeout,
                format!("not sent within {waited} ms; the node is not connected or too slow"),
            ),
        }
    }

    /// The failure of a frame whose deadline passed before the node answered.
    pub fn expired_unanswered(&self, kind: LaneKind, address: &str) -> Error {
        let message = format!("{address} did not answer within {} ms", self.timeout.as_millis());
        of_kind(kind, Error::outcome_unknown(Reason::Timeout, message))
    }
}

/// The growth class of a write: 0 for removes and renewals, 1 for locks and temporary nodes, and 2 for the rest.
fn growth_class(op: &Op<'_>) -> u8 {
    let keeps_alive = op.kind == Kind::TryLock || op.ttl_ms.is_some();
    if grows(op) { 2 - u8::from(keeps_alive) } else { 0 }
}

fn answer_entry(
    frame: &Frame,
    at: u32,
    entry: Entry,
    reply: &FrameReply,
    results: &mut Results<'_>,
) -> Result<(), (Waiter, Malformed)> {
    if let Waiter::Many(count, caller) = entry.waiter {
        let answers: Result<Vec<_>, _> =
            (0..count).map(|_| read_answer(entry.kind, reply, results)).collect();
        return match answers {
            Ok(answers) => {
                drop(caller.send(Ok(ManyResults { index: reply.index, lag_ms: reply.lag_ms, answers })));
                Ok(())
            }
            Err(malformed) => Err((Waiter::Many(count, caller), malformed)),
        };
    }
    let answer = match read_answer(entry.kind, reply, results) {
        Ok(answer) => answer,
        Err(malformed) => return Err((entry.waiter, malformed)),
    };
    if answer.code() == Code::SessionExpired {
        // The node refused this operation, but not the whole frame.
        let error = Error::session_expired();
        entry.waiter.fail(frame.unknown.as_ref().map_or(error.clone(), |first| error.of_unknown(first)));
        return Ok(());
    }
    if answer.code() == Code::WrongShard && frame.stamp.is_some() {
        // No copy of the frame has applied the operation, because the shard checks its deduplication cache first.
        frame.repack(&frame.ops(), at, entry.waiter, &Error::wrong_shard());
        return Ok(());
    }
    entry.waiter.finish(Ok(OpResult { index: reply.index, lag_ms: reply.lag_ms, answer }));
    Ok(())
}

fn read_answer(kind: Kind, reply: &FrameReply, results: &mut Results<'_>) -> Result<OpAnswer, Malformed> {
    let from = results.offset();
    Ok(match results.next(kind)? {
        PackedResult::Code(code) => OpAnswer::Code(code),
        PackedResult::Batch(code, codes) => OpAnswer::Batch(code, reply.results.slice_ref(codes)),
        PackedResult::Node(node) => OpAnswer::Node(Node::from_packed(Bytes::new(), &node, &reply.results)),
        PackedResult::Token(code, token) => OpAnswer::Token(code, token),
        PackedResult::Count(code, count) => OpAnswer::Count(code, count),
        PackedResult::Txn(txn) => OpAnswer::Txn(txn.code, reply.results.slice(from..results.offset())),
    })
}
