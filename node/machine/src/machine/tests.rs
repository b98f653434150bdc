mod cost;
mod inherited;
mod journal;
mod shards;
mod splits;
mod together;

use super::*;
use dtkv_checker::planted::assert_found;
use dtkv_contract::packed::{PackedResult, txn::TxnResult};
use dtkv_node_base::planted::Mistake;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const ME: [u8; 16] = [1; 16];

fn at(index: u64) -> ApplyContext {
    ApplyContext { index, time_ms: index, clock_ms: 1000 * index, format: disk_format::FORMAT_VERSION }
}

fn scope(sequence: u64, operations: u16) -> Scope {
    Scope { client_id: ME, sequence, acknowledged_below: 0, operations, is_retry: false }
}

fn frame(scope: Option<Scope>, ops: &[Op<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    scope.iter().for_each(|scope| scope.pack(&mut bytes));
    ops.iter().for_each(|op| op.pack(&mut bytes));
    bytes
}

fn apply(machine: &mut Machine, index: u64, ops: &[u8]) -> EntryResult {
    let mut outcome = EntryResult::default();
    machine.apply(at(index), &Bytes::copy_from_slice(ops), &mut outcome).unwrap();
    outcome
}

fn value(machine: &Machine, key: &str) -> Vec<u8> {
    machine.tree.get(key.as_bytes()).unwrap().value().unwrap().to_vec()
}

const OK: u8 = Code::Success as u8;
const OVER: u8 = Code::SuccessOverwrite as u8;

#[test]
fn a_frame_that_comes_again_is_answered_with_its_first_results_and_index() {
    let mut machine = Machine::default();
    let one = frame(Some(scope(1, 2)), &[Op::new(Kind::Put, b"a", b"1"), Op::new(Kind::Put, b"b", b"1")]);
    let two = frame(Some(scope(2, 1)), &[Op::new(Kind::Put, b"a", b"2")]);
    assert_eq!(apply(&mut machine, 5, &one).results, [OK, OK]);
    assert_eq!(apply(&mut machine, 6, &two).results, [OVER]);
    // One entry with several frames, two of which are repeated.
    let plain = frame(None, &[Op::new(Kind::Put, b"b", b"3")]);
    let outcome = apply(&mut machine, 9, &[&plain[..], &one, &two, &plain].concat());
    assert_eq!(outcome.results, [OVER, OVER]);
    let repeats = [
        Repeat { offset: plain.len(), index: 5, results: Arc::from([OK, OK]) },
        Repeat { offset: plain.len() + one.len(), index: 6, results: Arc::from([OVER]) },
    ];
    assert_eq!(outcome.repeats, repeats);
    assert_eq!((value(&machine, "a"), value(&machine, "b")), (b"2".to_vec(), b"3".to_vec()));
}

#[test]
fn a_late_unlock_is_refused_after_the_session_of_the_holder_was_evicted() {
    let keeps_lock = || {
        let mut machine = Machine::new(Bounds { clients: 1, ..Bounds::default() });
        let lock =
            Op { ttl_ms: Some(10 * Bounds::default().idle_ms), ..Op::new(Kind::TryLock, b"lock", &[0; 8]) };
        apply(&mut machine, 1, &frame(Some(Scope { acknowledged_below: 8, ..scope(8, 1) }), &[lock]));
        let put = frame(Some(Scope { client_id: [2; 16], ..scope(1, 1) }), &[Op::new(Kind::Put, b"a", b"1")]);
        apply(&mut machine, 2, &put);
        apply(&mut machine, 3, &frame(Some(scope(7, 1)), &[Op::new(Kind::Unlock, b"lock", b"")]));
        machine.tree.lock_token(b"lock") == 1
    };
    assert!(keeps_lock());
    let _planted = Mistake::MarkerNotKept.plant();
    assert!(!keeps_lock());
}

#[test]
fn twice_in_one_entry_is_applied_once() {
    let mut machine = Machine::default();
    let put = frame(Some(scope(1, 1)), &[Op::new(Kind::Put, b"a", b"1")]);
    let outcome = apply(&mut machine, 5, &[&put[..], &put].concat());
    assert_eq!(outcome.results, [OK]);
    assert_eq!(outcome.repeats, [Repeat { offset: put.len(), index: 5, results: Arc::from([OK]) }]);
}

#[test]
fn an_expired_frame_is_refused_in_the_shape_of_each_operation() {
    let mut machine = Machine::default();
    apply(
        &mut machine,
        1,
        &frame(Some(Scope { acknowledged_below: 9, ..scope(9, 1) }), &[Op::new(Kind::Put, b"a", b"1")]),
    );
    let item = frame(None, &[Op::new(Kind::Put, b"x", b"1")]);
    let kinds = [Kind::Put, Kind::Batch, Kind::TryLock, Kind::KeepAlive, Kind::Txn, Kind::Unlock];
    let ops: Vec<Op<'_>> = kinds.iter().map(|kind| Op::new(*kind, b"", &item)).collect();
    let outcome = apply(&mut machine, 2, &frame(Some(scope(3, 6)), &ops));
    let code = Code::SessionExpired;
    let txn = TxnResult { code, succeeded: false, failed_op: None, results: b"" };
    let expected = [
        PackedResult::Code(code),
        PackedResult::Batch(code, &[]),
        PackedResult::Token(code, 0),
        PackedResult::Count(code, 0),
        PackedResult::Txn(txn),
        PackedResult::Code(code),
    ];
    let mut results = packed::results(&outcome.results);
    for (kind, expected) in kinds.into_iter().zip(expected) {
        assert_eq!(results.next(kind), Ok(expected));
    }
    assert_eq!((outcome.repeats.len(), machine.tree.node_count()), (0, 2));
}

#[test]
fn a_broken_scope_ends_its_entry_alike_everywhere() {
    let put = frame(None, &[Op::new(Kind::Put, b"a", b"1")]);
    let inner = frame(Some(scope(2, 1)), &[]);
    for broken in [frame(Some(scope(1, 2)), &[Op::new(Kind::Put, b"b", b"1")]), [&inner[..], &inner].concat()]
    {
        let mut machine = Machine::default();
        let mut outcome = EntryResult::default();
        assert!(machine.apply(at(1), &[&put[..], &broken].concat().into(), &mut outcome).is_err());
        assert_eq!(outcome.results[0], OK);
        assert!(outcome.repeats.is_empty());
    }
}

/// The records that the engine would store.
#[derive(Default)]
struct Disk(BTreeMap<Vec<u8>, Bytes>);

impl Disk {
    fn write(&mut self, changes: Changes) {
        let (changed, removed) = changes.into_records();
        changed.for_each(|(key, record)| drop(self.0.insert(key.to_vec(), record)));
        removed.for_each(|key| drop(self.0.remove(&key[..])));
    }

    fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        self.0.iter().for_each(|(key, record)| tally.add(key, record));
        tally
    }

    fn restore(&self, bounds: Bounds) -> Machine {
        let mut machine = Machine::new(bounds);
        self.0.iter().for_each(|(key, record)| machine.load(key, record).unwrap());
        machine
    }
}

impl SortedRecords for Disk {
    fn seek(&mut self, key: &[u8]) -> std::io::Result<Option<(&[u8], &[u8])>> {
        Ok(self.0.range(key.to_vec()..).next().map(|(key, record)| (&key[..], &record[..])))
    }
}

proptest! {
    /// The keys have segments that sort before the dot, and after it.
    #[test]
    fn the_records_of_a_checkpoint_have_the_digest_of_the_machine(
        keys in prop::collection::vec(("a[-!/a]{0,2}(\\.[-a/]{1,2}){0,3}", any::<bool>(), 0u8..3), 0..40),
    ) {
        let (mut machine, mut disk) = (Machine::default(), Disk::default());
        prop_assert_eq!(walk_records(&mut disk).unwrap().digest, machine.digest());
        for (index, (key, is_dir, client)) in (1..).zip(&keys) {
            let op = if *is_dir { Op::new(Kind::Mkdir, key.as_bytes(), b"") } else { Op::new(Kind::Put, key.as_bytes(), b"v") };
            let scope = Scope { client_id: [*client; 16], ..scope(index, 1) };
            apply(&mut machine, index, &frame(Some(scope), &[Op { create_parents: true, ..op }]));
        }
        let mut changes = Changes::default();
        machine.freeze_dirty();
        machine.drain_frozen(usize::MAX, &mut changes);
        disk.write(changes);
        let expected = Walked { digest: machine.digest(), nodes: machine.tree.node_count(), tally: machine.tally() };
        prop_assert_eq!(walk_records(&mut disk).unwrap(), expected);
        prop_assert_eq!(machine.records().map(|(key, record)| (key, record.into())).collect::<BTreeMap<_, _>>(), disk.0);
    }
}

/// Small enough for all limits to be reached.
const BOUNDS: Bounds = Bounds { clients: 3, answers: 4, client_bytes: 400, bytes: 1100, idle_ms: 20_000 };

/// The frames of an entry: client, sequence if any, whether it is a retry, and keys with values.
type Frames = Vec<(u8, Option<u64>, bool, Vec<(u8, u8)>)>;

fn frames() -> impl Strategy<Value = Frames> {
    let ops = prop::collection::vec((0u8..8, 0u8..5), 1..4);
    prop::collection::vec((0u8..5, prop::option::weighted(0.8, 1u64..12), any::<bool>(), ops), 1..4)
}

fn packed_entry(frames: &Frames) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (client, sequence, is_retry, ops) in frames {
        let scope = sequence.map(|sequence| Scope {
            client_id: [*client; 16],
            is_retry: *is_retry,
            ..scope(sequence, ops.len() as u16)
        });
        let keys: Vec<String> = ops.iter().map(|(key, _)| format!("k{key}")).collect();
        let value = |kind: &u8| if *kind == 4 { &b""[..] } else { &b"value"[..] };
        let op = |(key, (_, kind)): (&String, &(u8, u8))| {
            let op_kind = if *kind == 4 { Kind::Remove } else { Kind::Put };
            frame(None, &[Op::new(op_kind, key.as_bytes(), value(kind))])
        };
        bytes.extend(frame(scope, &[]));
        keys.iter().zip(ops).for_each(|pair| bytes.extend(op(pair)));
    }
    bytes
}

/// Entries before the last checkpoint, entries after it, the positions of earlier checkpoints, and how much
/// is drained at once.
type Course = (Vec<Frames>, Vec<Frames>, BTreeSet<usize>, usize);

fn course() -> impl Strategy<Value = Course> {
    let entries = || prop::collection::vec(frames(), 0..30);
    (entries(), entries(), prop::collection::btree_set(0usize..30, 0..4), 1usize..20)
}

proptest! {
    /// A checkpoint that is under way continues with a later state when the changes are frozen again.
    #[test]
    fn the_tally_is_that_of_the_records_whenever_the_changes_are_frozen_and_drained(
        steps in prop::collection::vec((frames(), any::<bool>(), 0usize..4), 1..40),
    ) {
        let (mut machine, mut disk, mut frozen) = (Machine::new(BOUNDS), Disk::default(), None);
        for (index, (entry, freezes, piece)) in steps.iter().enumerate() {
            apply(&mut machine, index as u64 + 1, &packed_entry(entry));
            if *freezes {
                machine.freeze_dirty();
                frozen = Some(machine.digest());
            }
            let Some(digest) = frozen else { continue };
            let mut changes = Changes::default();
            let is_drained = machine.drain_frozen(*piece, &mut changes);
            disk.write(changes);
            if is_drained {
                prop_assert_eq!((machine.tally(), disk.restore(BOUNDS).digest()), (disk.tally(), digest));
                frozen = None;
            }
        }
    }
}

/// Applies N entries, drains a checkpoint in pieces while M more are applied, restores from it and applies
/// the M entries again. State and answers must equal those of N + M.
fn restore_and_replay((before, after, checkpoints, piece): Course) -> Result<(), TestCaseError> {
    let mut machine = Machine::new(BOUNDS);
    let mut disk = Disk::default();
    for (index, entry) in before.iter().enumerate() {
        apply(&mut machine, index as u64 + 1, &packed_entry(entry));
        if checkpoints.contains(&index) {
            let mut changes = Changes::default();
            machine.freeze_dirty();
            prop_assert!(machine.drain_frozen(usize::MAX, &mut changes));
            disk.write(changes);
            prop_assert_eq!(disk.restore(BOUNDS).digest(), machine.digest());
        }
    }
    machine.freeze_dirty();
    let fixed = machine.digest();
    let mut changes = Changes::default();
    let mut is_drained = false;
    let mut answers = Vec::new();
    for (n, entry) in after.iter().enumerate() {
        answers.push(apply(&mut machine, (before.len() + n + 1) as u64, &packed_entry(entry)));
        is_drained = is_drained || machine.drain_frozen(piece, &mut changes);
    }
    while !is_drained {
        is_drained = machine.drain_frozen(piece, &mut changes);
    }
    disk.write(changes);
    let mut restored = disk.restore(BOUNDS);
    prop_assert_eq!(restored.digest(), fixed);
    prop_assert_eq!((machine.tally(), restored.tally()), (disk.tally(), disk.tally()));
    for (n, entry) in after.iter().enumerate() {
        let again = apply(&mut restored, (before.len() + n + 1) as u64, &packed_entry(entry));
        prop_assert_eq!(&again, &answers[n]);
    }
    prop_assert_eq!(restored.digest(), machine.digest());
    prop_assert_eq!(restored.bytes(), machine.bytes());
    Ok(())
}

#[test]
fn sessions_that_are_not_saved_are_found() {
    assert_found(|| Mistake::SessionsNotSaved.plant(), &course(), restore_and_replay);
}

proptest! {
    #[test]
    fn restoring_a_checkpoint_and_replaying_is_as_if_nothing_had_happened(course in course()) {
        restore_and_replay(course)?;
    }
}

#[test]
fn a_trim_forgets_only_idle_clients() {
    let trim = |bytes| frame(None, &[Op { expect_index: Some(bytes), ..Op::new(Kind::Expire, b"", b"") }]);
    let put = |client| {
        let scope = Scope { client_id: [client; 16], ..scope(1, 1) };
        frame(Some(scope), &[Op::new(Kind::Put, b"a", b"1")])
    };
    let mut machine = Machine::default();
    for client in 1..=4 {
        apply(&mut machine, client.into(), &put(client));
    }
    // In this format, a trim could not evict a session.
    let before_markers = ApplyContext { format: disk_format::FORMAT_MARKERS - 1, ..at(5) };
    machine.apply(before_markers, &trim(0).into(), &mut EntryResult::default()).unwrap();
    assert_eq!(apply(&mut machine, 7, &put(1)).repeats.len(), 1);
    for (second, left) in [(3_603, 2), (3_604, 1), (3_607, 0)] {
        apply(&mut machine, second, &trim(u64::MAX));
        assert_eq!(machine.sessions().len(), left);
    }
    apply(&mut machine, 3_608, &put(5));
    apply(&mut machine, 3_609, &trim(0));
    assert!(machine.sessions().is_empty());
    assert_eq!(apply(&mut machine, 3_610, &put(5)).results, [Code::SessionExpired as u8]);
}
