//! Sharing an entry changes no answer and no author: one real machine applies merged frames, another each frame alone.

use super::*;
use dtkv_contract::v1::{Code, Keyspace};
use dtkv_node_base::disk_format::FORMAT_VERSION;
use dtkv_node_base::peer_v1::{Author, JournalStep, NewLimits, journal_step};
use dtkv_node_machine::journal::{ChangeFilter, Query};
use dtkv_node_machine::machine::Machine;
use dtkv_node_machine::tree::ApplyContext;
use prost::Message;
use std::sync::mpsc;

const CLIENT: [u8; 16] = [1; 16];
/// This client has acknowledged all sequences below `ACKNOWLEDGED_BELOW`, so their retries have expired.
const EXPIRED_CLIENT: [u8; 16] = [2; 16];
const ACKNOWLEDGED_BELOW: u64 = 10;
const NO_WAIT: [u8; 8] = [0; 8];

/// An operation on one of a few keys. The machine refuses many, like the removal of a missing key.
#[derive(Clone, Copy, Debug)]
enum Call {
    Put(u8),
    PutBelowMissingParent,
    Get(u8),
    Remove(u8),
    Lock(u8),
}

#[derive(Clone, Debug)]
enum Frame {
    /// A trim of the history, which has no bytes at all.
    Empty,
    Unnumbered(Vec<Call>),
    Numbered(Vec<Call>),
    /// A retry of the numbered frame at this position, modulo their number.
    Repeated(usize),
    Expired(Vec<Call>),
}

/// The frames of one proposal, each with its author. An author is a reason here, and may be empty.
type Proposal = Vec<(Frame, &'static str)>;
/// The index and the results.
type Answer = (u64, Vec<u8>);

fn proposals() -> impl Strategy<Value = Vec<Proposal>> {
    let call = prop_oneof![
        4 => (0..8_u8).prop_map(Call::Put),
        1 => Just(Call::PutBelowMissingParent),
        2 => (0..8_u8).prop_map(Call::Get),
        2 => (0..8_u8).prop_map(Call::Remove),
        1 => (0..3_u8).prop_map(Call::Lock),
    ];
    let calls = prop::collection::vec(call, 1..3);
    let frame = prop_oneof![
        2 => Just(Frame::Empty),
        1 => calls.clone().prop_map(Frame::Unnumbered),
        3 => calls.clone().prop_map(Frame::Numbered),
        3 => (0..64_usize).prop_map(Frame::Repeated),
        1 => calls.prop_map(Frame::Expired),
    ];
    let author = prop::sample::select(vec!["", "a", "b"]);
    prop::collection::vec(prop::collection::vec((frame, author), 1..8), 1..6)
}

fn pack(scope: Option<Scope>, calls: &[Call]) -> (Bytes, u32) {
    let mut ops = Vec::new();
    if let Some(scope) = scope {
        Scope { operations: calls.len() as u16, ..scope }.pack(&mut ops);
    }
    for call in calls {
        match *call {
            Call::Put(key) => Op::new(Kind::Put, &[b'a' + key], &[key]).pack(&mut ops),
            Call::PutBelowMissingParent => Op::new(Kind::Put, b"missing.k", b"v").pack(&mut ops),
            Call::Get(key) => Op::new(Kind::Get, &[b'a' + key], b"").pack(&mut ops),
            Call::Remove(key) => Op::new(Kind::Remove, &[b'a' + key], b"").pack(&mut ops),
            Call::Lock(key) => {
                let key = [b'x' + key];
                Op { ttl_ms: Some(60_000), ..Op::new(Kind::TryLock, &key, &NO_WAIT) }.pack(&mut ops);
            }
        }
    }
    (ops.into(), calls.len() as u32)
}

fn scope(client_id: [u8; 16], sequence: u64, is_retry: bool) -> Scope {
    Scope { client_id, sequence, acknowledged_below: 0, operations: 0, is_retry }
}

/// Packs frames as a client does, which numbers them and keeps them for retries.
#[derive(Default)]
struct Client {
    numbered: Vec<Vec<Call>>,
}

impl Client {
    fn pack(&mut self, frame: &Frame) -> (Bytes, u32) {
        match frame {
            Frame::Empty => (Bytes::new(), 0),
            Frame::Unnumbered(calls) => pack(None, calls),
            Frame::Numbered(calls) => {
                self.numbered.push(calls.clone());
                pack(Some(scope(CLIENT, self.numbered.len() as u64, false)), calls)
            }
            Frame::Repeated(_) if self.numbered.is_empty() => self.pack(&Frame::Empty),
            Frame::Repeated(position) => {
                let position = position % self.numbered.len();
                pack(Some(scope(CLIENT, position as u64 + 1, true)), &self.numbered[position])
            }
            Frame::Expired(calls) => pack(Some(scope(EXPIRED_CLIENT, 1, true)), calls),
        }
    }
}

fn at(index: u64) -> ApplyContext {
    ApplyContext { index, time_ms: index, clock_ms: index, format: FORMAT_VERSION }
}

fn apply(machine: &mut Machine, index: u64, note: Option<&ShardNote>, ops: &Bytes) -> EntryResult {
    let mut outcome = EntryResult::default();
    machine.set_shard_note(note);
    machine.apply(at(index), ops, &mut outcome).unwrap();
    outcome
}

/// The only shard of a keyspace with a history, after entry 1.
fn shard_with_history() -> Machine {
    let keyspace = Keyspace { name: "carts".to_owned(), shards: 1, ..Keyspace::default() };
    let note = ShardNote { definition: keyspace.shard(0).encode_to_vec().into(), ..ShardNote::default() };
    let mut machine = Machine::default();
    machine.set_shard_note(Some(&note));
    let limits = NewLimits { age_ms: 1 << 40, size_bytes: 1 << 30, ..NewLimits::default() };
    machine.apply_journal_step(at(1), JournalStep { step: Some(journal_step::Step::Limits(limits)) });
    let acknowledging = scope(EXPIRED_CLIENT, ACKNOWLEDGED_BELOW, false);
    let acknowledging = Scope { acknowledged_below: ACKNOWLEDGED_BELOW, ..acknowledging };
    apply(&mut machine, 1, Some(&note), &pack(Some(acknowledging), &[Call::Get(0)]).0);
    machine
}

fn written_by(author: &'static str) -> ShardNote {
    let mut note = ShardNote::default();
    if !author.is_empty() {
        let author = Author { reason: author.into(), ..Author::default() }.encode_to_vec().into();
        note.authors.push(Authorship { offset: 0, author });
    }
    note
}

/// The index, the key and the author of every change in the history.
fn authors(machine: &Machine) -> Vec<(u64, Bytes, String)> {
    let query = Query { recursive: true, ..Query::default() };
    let changes = machine.tree.past().pick_changes(&query, ChangeFilter::default()).unwrap().items;
    let mut authors = Vec::from_iter(changes.into_iter().map(|it| (it.index, it.key, it.reason)));
    authors.sort();
    authors
}

fn answer_alone(machine: &mut Machine, index: u64, frame: &Waiting) -> Answer {
    let outcome = apply(machine, index, frame.shard.as_ref(), &frame.ops);
    match outcome.repeats.first() {
        Some(repeat) => (repeat.index, repeat.results.to_vec()),
        None => (index, outcome.results),
    }
}

/// Returns the answers of all frames, and the machine that has applied them in shared entries.
fn check_against_lone_frames(proposals: &[Proposal]) -> Result<(Vec<Answer>, Machine), TestCaseError> {
    let mut shared = shard_with_history();
    let mut alone = shard_with_history();
    let mut client = Client::default();
    let mut expected = Vec::new();
    let mut receivers = Vec::new();
    let mut index = 1;
    for proposal in proposals {
        let mut frames = Vec::new();
        for (frame, author) in proposal {
            let (ops, count) = client.pack(frame);
            let (send, receive) = mpsc::channel();
            let reply = ReplySlot::new(Box::new(move |answer| drop(send.send(answer))));
            frames.push(Waiting { ops, reply, shard: Some(written_by(author)), ..waiting(count, 0) });
            receivers.push(receive);
        }
        for mut entry in entries_of(frames) {
            index += 1;
            // With the index of the shared entry, tokens and the indexes in results are comparable.
            expected.extend(entry.iter().map(|frame| answer_alone(&mut alone, index, frame)));
            let (ops, _, note) = merge(&mut entry);
            let outcome = apply(&mut shared, index, note.as_ref(), &ops);
            answer_frames(entry, Applied { index, outcome });
        }
    }
    for (position, (receive, expected)) in receivers.iter().zip(&expected).enumerate() {
        let answer = receive.try_recv().unwrap().map(|answer| (answer.index, answer.results.to_vec()));
        prop_assert_eq!(
            answer.map_err(|failure| failure.message),
            Ok(expected.clone()),
            "frame {}",
            position
        );
    }
    prop_assert_eq!(authors(&shared), authors(&alone));
    Ok((expected, shared))
}

#[test]
fn a_retry_after_a_trim_gets_its_first_result() {
    let first = vec![(Frame::Numbered(vec![Call::Put(0)]), "a")];
    let second = vec![
        (Frame::Empty, ""),
        (Frame::Repeated(0), "a"),
        (Frame::Numbered(vec![Call::Remove(1)]), "a"),
        (Frame::Expired(vec![Call::Put(3)]), "a"),
        (Frame::Numbered(vec![Call::Put(2)]), "b"),
    ];
    let (answers, machine) = check_against_lone_frames(&[first, second]).unwrap();
    let answer = |index, code: Code| (index, vec![code as u8]);
    let expected = [
        answer(2, Code::Success),
        (3, Vec::new()),
        answer(2, Code::Success),
        answer(3, Code::NotFound),
        answer(3, Code::SessionExpired),
        answer(3, Code::Success),
    ];
    assert_eq!(answers, expected);
    assert_eq!(authors(&machine), [(2, "a".into(), "a".into()), (3, "c".into(), "b".into())]);
}

proptest! {
    #[test]
    fn every_frame_gets_the_answer_and_the_author_that_it_would_get_alone(proposals in proposals()) {
        check_against_lone_frames(&proposals)?;
    }
}
