//! Tests the limits on the cost of one entry, and that entries of earlier formats still produce the same state.

use super::*;
use dtkv_contract::cost::Cost;
use dtkv_contract::limits::{FAILED_REMOVES_MAX, VALUE_BYTES_MAX};
use dtkv_contract::packed::txn::Txn;
use dtkv_node_base::work;

fn txn(ops: &[Op<'_>]) -> Vec<u8> {
    let mut value = Vec::new();
    Txn { compares: Vec::new(), then_ops: &frame(None, ops), else_ops: b"" }.pack(&mut value);
    frame(None, &[Op::new(Kind::Txn, b"", &value)])
}

fn txn_codes(results: &[u8]) -> Vec<Code> {
    let mut reader = packed::results(results);
    let code = |result| if let PackedResult::Txn(txn) = result { Some(txn.code) } else { None };
    std::iter::from_fn(|| reader.next(Kind::Txn).ok().and_then(code)).collect()
}

fn apply_earlier(machine: &mut Machine, index: u64, ops: &[u8]) -> EntryResult {
    let at = ApplyContext { format: 0, ..at(index) };
    let mut outcome = EntryResult::default();
    machine.apply(at, &Bytes::copy_from_slice(ops), &mut outcome).unwrap();
    outcome
}

fn with_large_value() -> Machine {
    let mut machine = Machine::default();
    apply(&mut machine, 1, &frame(None, &[Op::new(Kind::Put, b"large", &vec![1; VALUE_BYTES_MAX])]));
    machine
}

/// Transactions that each write a key of their own and read the large value.
fn readers(count: usize) -> Vec<u8> {
    let reader = |number| {
        let key = format!("k{number}");
        txn(&[Op::new(Kind::Put, key.as_bytes(), b"v"), Op::new(Kind::Get, b"large", b"")])
    };
    (0..count).flat_map(reader).collect()
}

fn reads_are_limited((): ()) -> Result<(), TestCaseError> {
    let mut machine = with_large_value();
    prop_assert!(Cost::of_all(&readers(15)).is_bounded() && !Cost::of_all(&readers(16)).is_bounded());
    let outcome = apply(&mut machine, 2, &[readers(20), txn(&[Op::new(Kind::Put, b"last", b"v")])].concat());
    let expected = [&[Code::Success; 15][..], &[Code::ValueTooLong; 5], &[Code::Success]].concat();
    prop_assert_eq!(txn_codes(&outcome.results), expected);
    prop_assert!(machine.tree.get(b"k14").is_ok() && machine.tree.get(b"k15").is_err());
    prop_assert_eq!(txn_codes(&apply(&mut machine, 3, &readers(1)).results), [Code::Success]);
    Ok(())
}

#[test]
fn transactions_that_read_more_than_an_entry_may_fail_and_others_do_not() {
    assert_found(|| Mistake::EntryUnlimited.plant(), &Just(()), reads_are_limited);
}

#[test]
fn an_earlier_entry_reaches_its_state_without_keeping_its_results() {
    let put = frame(Some(scope(2, 1)), &[Op::new(Kind::Put, b"small", b"v")]);
    let large = [frame(Some(scope(1, 60)), &[]), readers(60)].concat();
    let mut machine = with_large_value();
    let outcome = apply_earlier(&mut machine, 2, &[&large[..], &readers(60), &put].concat());
    assert!(outcome.is_cut && outcome.results.capacity() <= 2 * RESULTS_BYTES_MAX);
    assert!(machine.tree.get(b"k59").is_ok());
    assert_eq!(*apply(&mut machine, 3, &put).repeats[0].results, [OK]);
    assert_eq!(txn_codes(&apply(&mut machine, 4, &large).results), [Code::SessionExpired; 60]);
}

#[test]
fn repeats_share_the_remembered_answer() {
    let mut machine = Machine::default();
    apply(&mut machine, 1, &frame(None, &[Op::new(Kind::Put, b"k", &vec![1; 200_000])]));
    let read = [frame(Some(scope(1, 1)), &[]), txn(&[Op::new(Kind::Get, b"k", b"")])].concat();
    let first = apply(&mut machine, 2, &read).results;
    let EntryResult { results, repeats, .. } = apply(&mut machine, 3, &read.repeat(1000));
    assert_eq!((results.len(), repeats.len(), &*repeats[0].results), (0, 1000, &first[..]));
    assert!(repeats.iter().all(|repeat| Arc::ptr_eq(&repeat.results, &repeats[0].results)));
}

/// Directories `d0`, `d1` ... with this many keys each.
fn with_directories(directories: usize, keys: usize) -> Machine {
    let mut machine = Machine::default();
    let put = |number| {
        let key = format!("d{}.k{}", number / keys, number % keys);
        frame(None, &[Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") }])
    };
    apply(&mut machine, 1, &(0..directories * keys).flat_map(put).collect::<Vec<u8>>());
    machine.tree.take_events();
    machine
}

fn remove_all(key: &str) -> Op<'_> {
    Op { recursive: true, ..Op::new(Kind::Remove, key.as_bytes(), b"") }
}

#[test]
fn an_entry_visits_a_directory_in_vain_only_a_few_times() {
    const KEYS: usize = 1000;
    let refused = frame(None, &[Op { expect_index: Some(99), ..remove_all("d0") }]);
    let undone = txn(&[remove_all("d0"), Op::new(Kind::Put, b"no.parent", b"v")]);
    let mut machine = with_directories(1, KEYS);
    for (index, ops) in [(2, &refused), (3, &undone)] {
        let work = work::of(|| drop(apply(&mut machine, index, &ops.repeat(256))));
        assert!(work < 2 * FAILED_REMOVES_MAX * KEYS, "{work}");
    }
    let mismatch = Code::CasMismatch as u8;
    let limited = Code::HasChildren as u8;
    let results = apply(&mut machine, 4, &refused.repeat(FAILED_REMOVES_MAX + 1)).results;
    assert_eq!(results, [&[mismatch; FAILED_REMOVES_MAX][..], &[limited]].concat());
    assert_eq!(apply_earlier(&mut machine, 5, &refused.repeat(20)).results, [mismatch; 20]);
}

/// Fails many removes of a directory with this many nodes below it, then removes it and a small one.
fn only_large_directories_are_limited((nodes, history): (usize, u64)) -> Result<(), TestCaseError> {
    let mut machine = with_directories(2, 1);
    let put = |number| {
        let key = format!("d0.sub.k{number}");
        frame(None, &[Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") }])
    };
    apply(&mut machine, 2, &(2..nodes).flat_map(put).collect::<Vec<u8>>());
    machine.tree.take_events();
    machine.tree.limit_events(history);
    let refused =
        frame(None, &[Op { expect_index: Some(99), ..remove_all("d0") }]).repeat(FAILED_REMOVES_MAX);
    let ops = [refused, frame(None, &[remove_all("d0"), remove_all("d1")])].concat();
    let first = if nodes > 256 { Code::HasChildren as u8 } else { OK };
    prop_assert_eq!(&apply(&mut machine, 3, &ops).results[FAILED_REMOVES_MAX..], &[first, OK][..]);
    Ok(())
}

#[test]
fn failed_removes_never_keep_a_small_directory_whatever_the_history_holds() {
    let cases = (256..=257_usize, proptest::sample::select(vec![100, 64 << 20]));
    assert_found(|| Mistake::SmallRemovesCharged.plant(), &cases, only_large_directories_are_limited);
}

#[test]
fn small_directories_add_up_in_a_transaction_that_fails() {
    let fails = Op::new(Kind::Put, b"missing.key", b"v");
    let failing = txn(&[remove_all("d0"), remove_all("d1"), fails]);
    let mut machine = with_directories(3, 200);
    let last = txn(&[remove_all("d0"), remove_all("d1")]);
    apply(&mut machine, 2, &[failing.repeat(16), last, frame(None, &[remove_all("d2")])].concat());
    assert_eq!(["d0", "d1", "d2"].map(|key| machine.tree.get(key.as_bytes()).is_ok()), [true, true, false]);
}

#[test]
fn removes_that_succeed_are_not_limited_but_their_events_are() {
    let keys: Vec<String> = (0..40).map(|number| format!("d{number}")).collect();
    let removes: Vec<Op<'_>> = keys.iter().map(|key| remove_all(key)).collect();
    for ops in [frame(None, &removes), txn(&removes)] {
        let mut machine = with_directories(40, 50);
        machine.tree.limit_events(10_000);
        apply(&mut machine, 2, &ops);
        assert_eq!(machine.tree.visible_count(), 1);
        assert!(machine.tree.take_event_gap() && machine.tree.event_count() < 110);
    }
}

#[test]
fn forecasts_follow_the_tree() {
    let machine = with_large_value();
    assert_eq!(machine.tree.bytes_read_by(&readers(3)) / VALUE_BYTES_MAX, 3);
    let read_new = txn(&[Op::new(Kind::Get, b"new", b"")]);
    assert!(machine.tree.bytes_read_by(&read_new) < 100);
    let put = frame(None, &[Op::new(Kind::Put, b"new", &[1; 5000])]);
    assert!(machine.tree.bytes_read_by(&[put, read_new].concat()) > 5000);

    let puts = ["d0.a.b.x", "d0.k0", "e.x", "d0.a.b.y"]
        .map(|key| Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") });
    let missing = with_directories(1, 1).tree.bytes_of_missing_parents(&txn(&puts));
    assert_eq!(missing, 3 * 256 + ["d0.a", "d0.a.b", "e"].concat().len());
}
