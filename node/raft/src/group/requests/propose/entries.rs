//! Joins frames into entries, and divides the results of an entry among its frames again.

use super::waiting::Waiting;
use crate::group::consensus::types::Applied;
use crate::group::requests::reply::FrameResult;
use bytes::{Bytes, BytesMut};
use dtkv_contract::limits::{ANSWER_BYTES_MAX, FRAME_BYTES_TARGET};
use dtkv_contract::packed::{self, Kind, PackedResult};
use dtkv_contract::sharing::Company;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::{Authorship, ShardNote};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::machine::EntryResult;
use std::ops::Range;

/// Divides the frames of a proposal into entries, in order. A large frame gains little from merging, so its keys are
/// not examined.
pub(super) fn entries_of(frames: Vec<Waiting>) -> Vec<Vec<Waiting>> {
    if frames.len() == 1 || planted::has(Mistake::FramesMergedBlindly) {
        return vec![frames];
    }
    let (mut entries, mut company) = (Vec::<Vec<Waiting>>::new(), Company::default());
    for frame in frames {
        if frame.is_large() {
            company.clear();
        }
        let joins = !frame.is_large() && company.join(|| packed::ops(&frame.ops).flatten());
        match entries.last_mut() {
            Some(entry) if joins && !entry[0].is_large() && entry[0].has_note_of(&frame) => entry.push(frame),
            _ => entries.push(vec![frame]),
        }
    }
    entries
}

pub(super) fn merge(frames: &[Waiting]) -> (Bytes, u32) {
    if let [single] = frames {
        return (single.ops.clone(), single.count);
    }
    let mut ops = BytesMut::with_capacity(frames.iter().map(|frame| frame.ops.len()).sum());
    for frame in frames {
        ops.extend_from_slice(&frame.ops);
    }
    (ops.freeze(), frames.iter().map(|frame| frame.count).sum())
}

/// The note of the first frame, with the authors of all.
pub(super) fn merge_notes(frames: &mut [Waiting]) -> Option<ShardNote> {
    if let [single] = frames {
        return single.shard.take();
    }
    let (mut authors, mut offset, mut last) = (Vec::new(), 0, None);
    for frame in &*frames {
        if frame.author() != std::mem::replace(&mut last, frame.author()) {
            authors.push(Authorship { offset, author: last.cloned().unwrap_or_default() });
        }
        offset += frame.ops.len() as u32;
    }
    Some(ShardNote { authors, ..frames.first_mut()?.shard.take()? })
}

pub(super) fn answer_frames(frames: Vec<Waiting>, Applied { index, outcome }: Applied) {
    let EntryResult { results, repeats, is_cut } = outcome;
    let (all, mut repeats) = (Bytes::from(results), repeats.into_iter().peekable());
    let (mut reader, mut offset, is_alone) = (packed::results(&all), 0, frames.len() == 1);
    for frame in frames {
        let from = reader.offset();
        let answer = match repeats.next_if(|repeat| repeat.offset == offset) {
            Some(repeat) => Ok((repeat.index, Bytes::from_owner(repeat.results))),
            None if is_cut => Err(format!(
                "the results of entry {index} exceed {ANSWER_BYTES_MAX} bytes; read before you write again"
            )),
            None if is_alone => Ok((index, all.clone())),
            None => skip_results(&mut reader, &frame.ops)
                .map(|()| (index, part_of(&all, from..reader.offset())))
                .ok_or_else(|| "the entry has fewer results than operations".to_owned()),
        };
        offset += frame.ops.len();
        let answer = answer.map(|(index, results)| FrameResult { index, results, lag_ms: None });
        frame.reply.send(answer.map_err(|message| Failure::internal(message).unknown()));
    }
}

/// A part of large results is copied. Otherwise a small answer that waits for its reader would keep them all in memory.
fn part_of(results: &Bytes, range: Range<usize>) -> Bytes {
    if results.len() > FRAME_BYTES_TARGET {
        Bytes::copy_from_slice(&results[range])
    } else {
        results.slice(range)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::requests::propose::waiting::{DIRECT_OPS_MIN, waiting};
    use crate::group::requests::reply::{Reply, ReplySlot};
    use dtkv_checker::planted::assert_found;
    use dtkv_contract::packed::Op;
    use dtkv_contract::packed::scope::Scope;
    use dtkv_node_machine::machine::Repeat;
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
}
