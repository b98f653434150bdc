//! Recursive removes that the journal cannot hold.

use super::*;
use dtkv_contract::packed::txn::Txn;

const SIZE_BYTES: u64 = 64 << 10;
/// The journal holds one such value in a call, but not two.
static LARGE: [u8; 20 << 10] = [7; 20 << 10];
const REFUSED: u8 = Code::Unrecoverable as u8;

fn removal(key: &str) -> Op<'_> {
    Op { recursive: true, ..Op::new(Kind::Remove, key.as_bytes(), b"") }
}

fn results(machine: &mut Machine, index: u64, op: Op<'_>) -> Vec<u8> {
    apply(machine, index, &frame(None, &[op])).results
}

/// Writes `dir.a.value` and `dir.b.value` at the indexes 10 and 11.
fn fill(machine: &mut Machine) {
    put(machine, 10, "dir.a.value", &LARGE);
    put(machine, 11, "dir.b.value", &LARGE);
}

#[test]
fn a_removal_is_refused_unless_it_fits_or_is_meant() {
    let mut machine = recording(LONG_MS, SIZE_BYTES);
    fill(&mut machine);
    put(&mut machine, 12, "huge", &LARGE.repeat(2));
    for key in ["dir", "huge"] {
        assert!(machine.tree.is_removal_too_large(key.as_bytes()));
        assert_eq!(results(&mut machine, 13, removal(key)), [REFUSED]);
    }
    assert_eq!(results(&mut machine, 14, removal("dir.a")), [OK]);
    assert_eq!(value_at(&machine, "dir.a.value", 13), Ok(Some(LARGE.to_vec().into())));
    assert_eq!(results(&mut machine, 15, removal("huge").allow_unrecoverable(true)), [OK]);
}

#[test]
fn too_many_nodes_are_refused_whatever_their_size() {
    let mut machine = recording(LONG_MS, 1 << 30);
    (0..=REMOVED_NODES_MAX as u64).for_each(|number| put(&mut machine, 2, &format!("dir.{number}"), b"v"));
    assert_eq!(results(&mut machine, 3, removal("dir")), [REFUSED]);
    assert_eq!(results(&mut machine, 4, removal("dir.0")), [OK]);
    assert_eq!(results(&mut machine, 5, removal("dir")), [OK]);
}

#[test]
fn the_removals_of_a_transaction_or_a_batch_count_together() {
    let mut machine = recording(LONG_MS, SIZE_BYTES);
    fill(&mut machine);
    let both = frame(None, &[removal("dir.a"), removal("dir.b")]);
    let mut txn = Vec::new();
    Txn { compares: Vec::new(), then_ops: &both, else_ops: b"" }.pack(&mut txn);
    assert_eq!(results(&mut machine, 12, Op::new(Kind::Txn, b"", &txn))[0], REFUSED);
    assert!(machine.tree.get(b"dir.a.value").is_ok());
    assert!(results(&mut machine, 13, Op::new(Kind::Batch, b"", &both)).ends_with(&[OK, REFUSED]));
}

#[test]
fn temporary_nodes_do_not_count() {
    let mut machine = recording(LONG_MS, SIZE_BYTES);
    let session = Some(([1; 16], 0));
    let temporary =
        Op { session, ttl_ms: Some(LONG_MS), create_parents: true, ..Op::new(Kind::Mkdir, b"top.dir", b"") };
    assert_eq!(results(&mut machine, 2, temporary), [OK]);
    put(&mut machine, 3, "top.dir.value", &LARGE.repeat(2));
    assert_eq!(results(&mut machine, 4, Op { session, ..removal("top") }), [OK]);
}

#[test]
fn partitions_must_fit_together() {
    let mut machine = shard(&map(2, 1), 0);
    set_limits(&mut machine, 1, LONG_MS, SIZE_BYTES);
    fill(&mut machine);
    let is_too_large = ["dir", "dir.a", "dir.b"].map(|key| machine.tree.is_removal_too_large(key.as_bytes()));
    assert_eq!(is_too_large, [true, false, false]);
}

#[test]
fn only_a_new_journal_refuses_by_default() {
    let mut machine = shard(&map(0, 1), 0);
    let earlier = disk_format::FORMAT_UNRECOVERABLE_REMOVES - 1;
    let newest = disk_format::FORMAT_VERSION;
    let steps = [
        (earlier, LONG_MS, None, false),
        (newest, LONG_MS - 1, None, false),
        (newest, LONG_MS, Some(true), true),
        (newest, LONG_MS - 1, None, true),
        (newest, LONG_MS, Some(false), false),
        (newest, 0, None, false),
        (newest, LONG_MS, None, true),
    ];
    for (index, (format, age_ms, refuses_unrecoverable, expected)) in (1..).zip(steps) {
        let limits = NewLimits { age_ms, size_bytes: SIZE_BYTES, replaces: 0, refuses_unrecoverable };
        change_limits(&mut machine, ApplyContext { format, ..at(index) }, limits);
        put(&mut machine, index, "huge", &LARGE.repeat(2));
        assert_eq!(results(&mut machine, index, removal("huge")) == [REFUSED], expected, "step {index}");
    }
}
