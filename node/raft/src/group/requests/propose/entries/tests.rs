mod through_machine;

use super::*;
use crate::group::requests::propose::waiting::{DIRECT_OPS_MIN, waiting};
use crate::group::requests::reply::{Reply, ReplySlot};
use dtkv_checker::planted::assert_found;
use dtkv_contract::packed::Op;
use dtkv_contract::packed::scope::Scope;
use proptest::prelude::*;
use std::sync::Arc;

/// Frames with these keys and numbers of operations keep their order, and share entries if and only if they may.
fn entries_write_each_key_once(frames: Vec<(u8, u32)>) -> Result<(), TestCaseError> {
    let frame = |(key, count): &(u8, u32)| {
        let mut ops = Vec::new();
        (0..*count).for_each(|_| Op::new(Kind::Put, &[*key], b"v").pack(&mut ops));
        Waiting { ops: ops.into(), ..waiting(*count, 0) }
    };
    let mut expected: Vec<Vec<(u8, u32)>> = Vec::new();
    for (key, count) in frames.iter().copied() {
        let may_join = |other: &(u8, u32)| other.0 != key && other.1.max(count) < DIRECT_OPS_MIN;
        match expected.last_mut() {
            Some(entry) if entry.iter().all(may_join) => entry.push((key, count)),
            _ => expected.push(vec![(key, count)]),
        }
    }
    let describe = |frame: &Waiting| (frame.ops[packed::HEADER_BYTES], frame.count);
    let entries = entries_of(frames.iter().map(frame).collect());
    let entries: Vec<Vec<_>> = entries.iter().map(|entry| entry.iter().map(describe).collect()).collect();
    prop_assert_eq!(entries, expected);
    Ok(())
}

#[test]
fn frames_that_share_an_entry_and_a_key_are_found() {
    let frames = prop::collection::vec((b'a'..b'f', prop::sample::select(vec![1, 1, 2, 40])), 1..30);
    assert_found(|| Mistake::FramesMergedBlindly.plant(), &frames, entries_write_each_key_once);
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
        Waiting { ops: ops.into(), reply: ReplySlot::new(reply), ..waiting(count.into(), 0) }
    };
    let frames = vec![frame(0, None, 1), frame(1, Some(4), 2), frame(2, Some(5), 1)];
    let applied = |results: &[u8], repeat| Applied {
        index: 9,
        outcome: EntryResult { results: results.to_vec(), repeats: vec![repeat], is_cut: false },
    };
    // These results belong to other operations that had the same sequence, and do not disturb the next frame.
    let repeat = Repeat { offset: frames[0].ops.len(), index: 7, results: Arc::from([0, 2, 0]) };
    answer_frames(frames, applied(&[0, 2], repeat));
    let alone = vec![frame(3, Some(6), 1)];
    answer_frames(alone, applied(&[], Repeat { offset: 0, index: 8, results: Arc::from([0]) }));
    let answers: Vec<_> = receive.try_iter().collect();
    let expected: [(u64, &[u8]); 4] = [(9, &[0]), (7, &[0, 2, 0]), (9, &[2]), (8, &[0])];
    for ((number, answer), (index, results)) in answers.into_iter().zip(expected) {
        let answer = answer.expect("an answer");
        assert_eq!((answer.index, &answer.results[..]), (index, results), "frame {number}");
    }
}

#[test]
fn frames_of_different_authors_share_an_entry_that_names_each() {
    let authorship = |offset, author: &'static str| Authorship { offset, author: author.into() };
    let frame = |author: &'static str| {
        let authors = Vec::from_iter((!author.is_empty()).then(|| authorship(0, author)));
        Waiting { shard: Some(ShardNote { authors, ..ShardNote::default() }), ..waiting(1, 10) }
    };
    let mut entries = entries_of(["a", "a", "", "b"].map(frame).into());
    let authors = merge_notes(&mut entries[0]).unwrap().authors;
    assert_eq!(authors, [authorship(0, "a"), authorship(20, ""), authorship(30, "b")]);
}

#[test]
fn results_that_do_not_add_up_reach_no_frame_of_a_shared_entry() {
    let mut put = Vec::new();
    Op::new(Kind::Put, b"k", b"v").pack(&mut put);
    let repeat = |offset| Repeat { offset, index: 7, results: Arc::from([0]) };
    let outcome = |results: &[u8], repeats| EntryResult { results: results.to_vec(), repeats, is_cut: false };
    let cases = [
        ("too few", outcome(&[0], vec![repeat(0)])),
        ("too many", outcome(&[0, 0, 0], vec![repeat(0)])),
        ("a repeat after the last frame", outcome(&[0, 0, 0], vec![repeat(3 * put.len())])),
        ("two repeats in one frame", outcome(&[0, 0], vec![repeat(0), repeat(1)])),
        ("cut", EntryResult { is_cut: true, ..outcome(&[0, 0], vec![repeat(0)]) }),
    ];
    for (case, outcome) in cases {
        let (send, receive) = std::sync::mpsc::channel();
        let frame = |_| {
            let send = send.clone();
            let reply: Reply = Box::new(move |answer| drop(send.send(answer)));
            Waiting { ops: put.clone().into(), reply: ReplySlot::new(reply), ..waiting(1, 0) }
        };
        answer_frames((0..3).map(frame).collect(), Applied { index: 9, outcome });
        let is_unknown = |answer: Result<_, Failure>| answer.is_err_and(|failure| failure.outcome_unknown);
        assert_eq!(Vec::from_iter(receive.try_iter().map(is_unknown)), [true; 3], "{case}");
    }
}
