//! Merges frames into log entries, and splits the results of an entry among its frames again.

use super::waiting::Waiting;
use crate::group::consensus::types::Applied;
use crate::group::requests::reply::FrameResult;
use bytes::{Bytes, BytesMut};
use dtkv_contract::limits::{ANSWER_BYTES_MAX, FRAME_BYTES_TARGET};
use dtkv_contract::packed::{self, Kind, PackedResult};
use dtkv_contract::sharing::ConflictSet;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::{Authorship, ShardNote};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::machine::{EntryResult, Repeat};
use std::ops::Range;

/// Divides the frames of a proposal into entries, in order. A large frame gains little from merging, so its keys are
/// not examined.
pub(super) fn entries_of(frames: Vec<Waiting>) -> Vec<Vec<Waiting>> {
    if frames.len() == 1 || planted::has(Mistake::FramesMergedBlindly) {
        return vec![frames];
    }
    let mut entries = Vec::<Vec<Waiting>>::new();
    let mut conflict_set = ConflictSet::default();
    for frame in frames {
        if frame.is_large() {
            conflict_set.clear();
        }
        let joins = !frame.is_large() && conflict_set.join(|| packed::ops(&frame.ops).flatten());
        match entries.last_mut() {
            Some(entry) if joins && !entry[0].is_large() && entry[0].has_same_note(&frame) => {
                entry.push(frame)
            }
            _ => entries.push(vec![frame]),
        }
    }
    entries
}

/// Concatenates the frames of an entry. Returns the operations, their number, and the shard metadata.
pub(super) fn merge(frames: &mut [Waiting]) -> (Bytes, u32, Option<ShardNote>) {
    if let [single] = frames {
        // A lone frame gets all results, so it need not keep its operations. The log can then drop them from memory
        // before they are committed.
        return (std::mem::take(&mut single.ops), single.count, single.shard.take());
    }
    let mut ops = BytesMut::with_capacity(frames.iter().map(|frame| frame.ops.len()).sum());
    for frame in &*frames {
        ops.extend_from_slice(&frame.ops);
    }
    let count = frames.iter().map(|frame| frame.count).sum();
    (ops.freeze(), count, merge_notes(frames))
}

/// The shard metadata of the first frame, with the authors of all frames.
fn merge_notes(frames: &mut [Waiting]) -> Option<ShardNote> {
    let mut authors = Vec::new();
    let mut offset = 0;
    let mut last = None;
    for frame in &*frames {
        let author = frame.author();
        if author != last {
            authors.push(Authorship { offset, author: author.cloned().unwrap_or_default() });
        }
        last = author;
        offset += frame.ops.len() as u32;
    }
    Some(ShardNote { authors, ..frames.first_mut()?.shard.take()? })
}

/// Sends each frame of an applied entry its results.
///
/// Fresh results carry no mark of their frame, so one missing or extra result would shift all later ones to other clients.
/// If the results do not add up, every frame therefore gets an unknown outcome.
pub(super) fn answer_frames(frames: Vec<Waiting>, Applied { index, outcome }: Applied) {
    let unknown = |message| Failure::internal(message).unknown();
    if let [frame] = &frames[..] {
        return frame.reply.send(whole_result(index, outcome).map_err(unknown));
    }
    match divide_results(&frames, index, outcome) {
        Ok(answers) => {
            for (frame, answer) in frames.iter().zip(answers) {
                frame.reply.send(Ok(answer));
            }
        }
        Err(message) => {
            let failure = unknown(message);
            for frame in frames {
                frame.reply.send(Err(failure.clone()));
            }
        }
    }
}

/// The result of a frame that has an entry to itself. That frame has given up its operations, and needs none here.
fn whole_result(index: u64, outcome: EntryResult) -> Result<FrameResult, String> {
    let EntryResult { results, mut repeats, is_cut } = outcome;
    if is_cut {
        return Err(too_large(index));
    }
    match repeats.pop() {
        None => Ok(FrameResult { index, results: results.into(), lag_ms: None }),
        Some(repeat) if repeats.is_empty() && results.is_empty() => Ok(first_result(repeat)),
        Some(_) => Err(mismatch(index)),
    }
}

/// The results of the frames of a shared entry, in their order.
fn divide_results(frames: &[Waiting], index: u64, outcome: EntryResult) -> Result<Vec<FrameResult>, String> {
    if outcome.is_cut {
        return Err(too_large(index));
    }
    let fresh = Bytes::from(outcome.results);
    let mut reader = packed::results(&fresh);
    let mut repeats = outcome.repeats.into_iter().peekable();
    let mut answers = Vec::with_capacity(frames.len());
    let mut offset = 0;
    for frame in frames {
        // An empty frame begins where the next one does, but its range of bytes contains no offset.
        let own_bytes = offset..offset + frame.ops.len();
        offset = own_bytes.end;
        if let Some(repeat) = repeats.next_if(|repeat| own_bytes.contains(&repeat.offset)) {
            answers.push(first_result(repeat));
            continue;
        }
        let from = reader.offset();
        skip_results(&mut reader, &frame.ops).ok_or_else(|| mismatch(index))?;
        answers.push(FrameResult { index, results: part_of(&fresh, from..reader.offset()), lag_ms: None });
    }
    if reader.offset() != fresh.len() || repeats.next().is_some() {
        return Err(mismatch(index));
    }
    Ok(answers)
}

/// The result that a repeated frame got when it was first applied.
fn first_result(repeat: Repeat) -> FrameResult {
    FrameResult { index: repeat.index, results: Bytes::from_owner(repeat.results), lag_ms: None }
}

fn too_large(index: u64) -> String {
    format!("the results of entry {index} exceed {ANSWER_BYTES_MAX} bytes; a read shows the result")
}

fn mismatch(index: u64) -> String {
    format!("the results of entry {index} do not match its operations; a read shows the result")
}

/// Slices `results`, or copies the range if they are large. Otherwise a small answer that waits for its reader would
/// keep them all in memory.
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
mod tests;
