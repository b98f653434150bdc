use super::*;
use crate::answer::OpResult;
use crate::dispatch::limiter::units;
use crate::packed::{Op, ops};
use crate::route::Hop;
use crate::v1::failure::Reason;
use crate::v1::{Code, FrameReply};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;

const TIMEOUT: Duration = Duration::from_secs(5);

fn lane_and_pipe(small_frames_max: usize) -> (Arc<Lane>, Arc<Pipe>) {
    lane_of(small_frames_max, None)
}

fn lane_of(small_frames_max: usize, identity: Option<Identity>) -> (Arc<Lane>, Arc<Pipe>) {
    let options = LaneOptions { frame_ops_max: 4, small_frames_max, identity };
    let lane = Arc::new(Lane::new(1, LaneKind::Write, options));
    let pipe = Arc::new(Pipe::new(Hop::direct("n1:9332".into())));
    lane.set_route(pipe.clone());
    (lane, pipe)
}

fn put(lane: &Lane, timeout: Duration) -> (bool, oneshot::Receiver<Result<OpResult, Error>>) {
    static KEYS: AtomicU64 = AtomicU64::new(0);
    let key = format!("k{}", KEYS.fetch_add(1, Ordering::Relaxed));
    push(lane, timeout, Op::new(Kind::Put, key.as_bytes(), b"v"))
}

fn push(lane: &Lane, timeout: Duration, op: Op<'_>) -> (bool, oneshot::Receiver<Result<OpResult, Error>>) {
    let (caller, answer) = oneshot::channel();
    let bytes = op.packed_len();
    let size = Size { ops: 1, bytes, units: units(bytes) };
    let destination = lane.push(
        op.kind,
        Waiter::Call(caller),
        size,
        FrameOptions { timeout, stamp: None, reason: None },
        || std::iter::once(op),
    );
    (destination.is_some(), answer)
}

fn dequeue(lane: &Arc<Lane>, pipe: &Arc<Pipe>) -> Option<Frame> {
    match lane.dequeue(pipe, Instant::now()) {
        Dequeued::Frame(frame, _) => Some(frame),
        _ => None,
    }
}

fn counts(lane: &Arc<Lane>, pipe: &Arc<Pipe>) -> Vec<u32> {
    std::iter::from_fn(|| dequeue(lane, pipe)).map(|frame| frame.count).collect()
}

#[test]
fn lane_with_many_operations_is_queued_once() {
    let (lane, pipe) = lane_and_pipe(1);
    let queued: Vec<bool> = (0..10).map(|_| put(&lane, TIMEOUT).0).collect();
    assert_eq!(queued.iter().filter(|queued| **queued).count(), 1);
    assert_eq!(counts(&lane, &pipe), [4, 4, 2]);
}

#[test]
fn next_small_frame_fills_while_one_is_unanswered() {
    let (lane, pipe) = lane_and_pipe(1);
    put(&lane, TIMEOUT).1.close();
    let first = dequeue(&lane, &pipe).unwrap();
    assert!(first.is_small);
    assert!(!put(&lane, TIMEOUT).0);
    assert!(!put(&lane, TIMEOUT).0);
    assert!(dequeue(&lane, &pipe).is_none());
    assert!(lane.complete(first.is_small, None).is_some(), "the answer makes room for the next one");
    assert_eq!(counts(&lane, &pipe), [2]);
}

#[test]
fn full_frames_never_wait() {
    let (lane, pipe) = lane_and_pipe(1);
    put(&lane, TIMEOUT).1.close();
    assert!(dequeue(&lane, &pipe).is_some());
    let queued: Vec<bool> = (0..4).map(|_| put(&lane, TIMEOUT).0).collect();
    assert_eq!(queued, [false, false, false, true]);
    assert_eq!(counts(&lane, &pipe), [4]);
}

#[test]
fn repeated_frames_keep_their_order() {
    let (lane, pipe) = lane_and_pipe(4);
    let _answers: Vec<_> = (0..12).map(|_| put(&lane, TIMEOUT)).collect();
    let mut frames: Vec<Frame> = std::iter::from_fn(|| dequeue(&lane, &pipe)).collect();
    let third = frames.pop().unwrap();
    assert!(lane.give_back(third, Duration::ZERO).is_some());
    for frame in frames {
        assert!(lane.give_back(frame, Duration::ZERO).is_none(), "it is queued already");
    }
    let order: Vec<u64> = std::iter::from_fn(|| dequeue(&lane, &pipe)).map(|frame| frame.position).collect();
    assert_eq!(order, [0, 1, 2]);
}

#[test]
fn a_refused_frame_gives_up_its_renewals_first_and_then_its_locks() {
    let (lane, pipe) = lane_and_pipe(4);
    let kinds = [Kind::Put, Kind::UpdateTtl, Kind::TryLock, Kind::Remove];
    let mut answers = kinds.map(|kind| push(&lane, TIMEOUT, Op::new(kind, &[b'a' + kind as u8], b"")).1);
    let mut frame = dequeue(&lane, &pipe).unwrap();
    let all_units = frame.units;
    let kinds_of = |frame: &Frame| Vec::from_iter(ops(&frame.ops()).flatten().map(|op| op.kind));
    let [first, second] = [(); 2].map(|()| frame.take_urgent().0.unwrap());
    assert!(frame.take_urgent().0.is_none());
    assert_eq!(kinds_of(&first), [Kind::UpdateTtl, Kind::Remove]);
    assert_eq!((kinds_of(&second), kinds_of(&frame)), (vec![Kind::TryLock], vec![Kind::Put]));
    assert_eq!((first.count, first.units + second.units + frame.units), (2, all_units));
    first.fail(&Error::did_not_happen(Reason::Overloaded, "full"));
    assert_eq!(answers.each_mut().map(|answer| answer.try_recv().is_ok()), [false, true, false, true]);
}

#[test]
fn the_renewal_of_a_lock_does_not_wait_with_guarded_writes() {
    let (lane, pipe) = lane_and_pipe(4);
    let guarded = |kind, key| Op { guard: Some((7, &b"lock"[..])), ..Op::new(kind, key, b"") };
    let ops_of_frame = [guarded(Kind::Remove, b"a"), guarded(Kind::UpdateLease, b"b")];
    let _answers = ops_of_frame.map(|op| push(&lane, TIMEOUT, op));
    let urgent = dequeue(&lane, &pipe).unwrap().take_urgent().0.unwrap();
    assert_eq!(Vec::from_iter(ops(&urgent.ops()).flatten().map(|op| op.kind)), [Kind::UpdateLease]);
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_is_set_aside_holds_up_no_other_and_keeps_its_deadline() {
    let (lane, pipe) = lane_and_pipe(1);
    let _first = put(&lane, TIMEOUT);
    let second = Duration::from_secs(1);
    lane.defer(dequeue(&lane, &pipe).unwrap(), second);
    let _next = put(&lane, TIMEOUT);
    lane.defer(dequeue(&lane, &pipe).unwrap(), 100 * TIMEOUT);
    assert!(dequeue(&lane, &pipe).is_none());
    assert!(lane.tick(Instant::now() + second).1.is_some());
    assert_eq!(dequeue(&lane, &pipe).map(|frame| frame.position), Some(0));
    assert_eq!(lane.tick(Instant::now() + TIMEOUT).0.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn paused_lane_sends_nothing() {
    let (lane, pipe) = lane_and_pipe(4);
    let _first = put(&lane, TIMEOUT);
    let frame = dequeue(&lane, &pipe).unwrap();
    assert!(lane.give_back(frame, Duration::from_secs(1)).is_none());
    assert!(!put(&lane, TIMEOUT).0);
    assert!(dequeue(&lane, &pipe).is_none());
    let (expired, destination) = lane.tick(Instant::now());
    assert!(expired.is_empty() && destination.is_none());
    let (_, destination) = lane.tick(Instant::now() + Duration::from_secs(2));
    assert!(destination.is_some());
    assert_eq!(counts(&lane, &pipe), [1, 1]);
}

#[test]
fn operations_with_different_timeouts_do_not_share_a_frame() {
    let (lane, pipe) = lane_and_pipe(4);
    let _answers = [put(&lane, TIMEOUT), put(&lane, TIMEOUT / 2), put(&lane, TIMEOUT / 2)];
    assert_eq!(counts(&lane, &pipe), [1, 2]);
}

#[test]
fn writes_of_one_key_do_not_share_a_frame_and_keep_their_order() {
    let (lane, pipe) = lane_and_pipe(4);
    let keys = ["a", "b", "a", "b", "c", "d", "a", "a.x"];
    let _answers = keys.map(|key| push(&lane, TIMEOUT, Op::new(Kind::Put, key.as_bytes(), b"v")));
    let keys_of = |frame: Frame| ops(&frame.ops()).flat_map(|op| op.unwrap().key.to_vec()).collect();
    let frames: Vec<Vec<u8>> = std::iter::from_fn(|| dequeue(&lane, &pipe)).map(keys_of).collect();
    assert_eq!(frames, ["ab", "abcd", "a", "a.x"].map(str::as_bytes));
}

#[test]
fn unsent_operations_expire_definitely() {
    let (lane, _pipe) = lane_and_pipe(4);
    let (_, mut answer) = put(&lane, TIMEOUT);
    let (mut expired, _) = lane.tick(Instant::now() + TIMEOUT * 2);
    let frame = expired.pop().unwrap();
    let error = frame.expired_unsent();
    frame.fail(&error);
    assert!(answer.try_recv().unwrap().unwrap_err().is_definite());
}

#[test]
fn old_pipe_passes_a_moved_lane_on() {
    let (lane, old) = lane_and_pipe(4);
    let _answer = put(&lane, TIMEOUT);
    let new = Arc::new(Pipe::new(Hop::direct("n2:9332".into())));
    lane.set_route(new.clone());
    lane.leave(&old);
    assert!(
        matches!(lane.dequeue(&old, Instant::now()), Dequeued::Elsewhere(Some(to)) if Arc::ptr_eq(&to, &new))
    );
    assert_eq!(counts(&lane, &new), [1]);
}

#[test]
fn short_answer_fails_only_those_without_a_result() {
    let (lane, pipe) = lane_and_pipe(4);
    let mut first = put(&lane, TIMEOUT).1;
    let mut second = put(&lane, TIMEOUT).1;
    let reply = FrameReply { results: vec![0].into(), index: 7, ..FrameReply::default() };
    dequeue(&lane, &pipe).unwrap().answer(LaneKind::Write, &reply);
    let result = first.try_recv().unwrap().unwrap();
    assert_eq!((result.index, result.code()), (7, Code::Success));
    assert!(!second.try_recv().unwrap().unwrap_err().is_definite());
}

fn scope(frame: &Frame) -> Scope {
    let bytes = frame.ops();
    assert_eq!(ops(&bytes).count(), frame.count as usize + 1);
    Scope::read(&ops(&bytes).next().unwrap().unwrap()).unwrap()
}

#[test]
fn frames_are_numbered_when_sent_and_keep_their_number() {
    let (lane, pipe) = lane_of(4, Some(Identity { client_id: [7; 16], is_shared: false }));
    let _answers: Vec<_> = (0..6).map(|_| put(&lane, TIMEOUT)).collect();
    let first = dequeue(&lane, &pipe).unwrap();
    let wanted =
        Scope { client_id: [7; 16], sequence: 1, acknowledged_below: 1, operations: 4, is_retry: false };
    assert_eq!(scope(&first), wanted);
    let mut second = dequeue(&lane, &pipe).unwrap();
    assert_eq!(scope(&second), Scope { sequence: 2, operations: 2, ..wanted });
    lane.complete(false, first.sequence);
    second.record_failure(Error::did_not_happen(Reason::NotLeader, "not leader"));
    lane.give_back(second, Duration::ZERO);
    let mut second = dequeue(&lane, &pipe).unwrap();
    assert_eq!(scope(&second), Scope { sequence: 2, operations: 2, ..wanted }, "the very same frame");
    second.record_failure(Error::outcome_unknown(Reason::Timeout, "late"));
    lane.give_back(second, Duration::ZERO);
    let mut second = dequeue(&lane, &pipe).unwrap();
    let retry = Scope { sequence: 2, acknowledged_below: 2, operations: 2, is_retry: true, ..wanted };
    assert_eq!(scope(&second), retry);
    let sequence = second.unnumber().unwrap();
    lane.refuse_number(sequence, None);
    lane.give_back(second, Duration::ZERO);
    assert_eq!(scope(&dequeue(&lane, &pipe).unwrap()).sequence, 3);
}

#[test]
fn frame_that_may_have_happened_never_fails_definitely() {
    let (lane, pipe) = lane_of(4, Some(Identity { client_id: [7; 16], is_shared: false }));
    let (_, mut answer) = put(&lane, TIMEOUT);
    let mut frame = dequeue(&lane, &pipe).unwrap();
    frame.record_failure(Error::outcome_unknown(Reason::Timeout, "late"));
    frame.record_failure(Error::did_not_happen(Reason::NotLeader, "not leader"));
    let error = frame.expired_unsent();
    frame.fail(&error);
    let error = answer.try_recv().unwrap().unwrap_err();
    assert!(!error.is_definite() && error.reason() == Reason::Timeout, "{error}");
    assert!(error.message().contains("late") && error.message().contains("not leader"), "{error}");
}
