//! The journal: its limits, its gaps and its records. `model` compares what it returns with copies of the tree.

mod changes;
mod clocks;
mod model;
mod unrecoverable;

use super::shards::{map, shard};
use super::*;
use crate::journal::{ChangeFilter, Clocks, Page, Present, Query, Unreadable};
use dtkv_contract::history::REMOVED_NODES_MAX;
use dtkv_contract::v1::moment::At;
use dtkv_contract::v1::{Edit, KeyChange, Moment, Node};
use dtkv_node_base::peer_v1::journal_step::Step as JournalAction;
use dtkv_node_base::peer_v1::{Forget, NewLimits, Point};
use dtkv_node_base::work;

const LONG_MS: u64 = 1 << 40;

/// A reader whose clock contradicts no entry.
const LATER: Present = Present { time_ms: LONG_MS, clock_ms: LONG_MS, may_lag: false, is_disputed: false };

/// Both clocks show the index.
fn at(index: u64) -> ApplyContext {
    ApplyContext { clock_ms: index, ..super::at(index) }
}

fn apply(machine: &mut Machine, index: u64, ops: &[u8]) -> EntryResult {
    let mut outcome = EntryResult::default();
    machine.apply(at(index), &Bytes::copy_from_slice(ops), &mut outcome).unwrap();
    outcome
}

fn needs_entry(machine: &Machine, now_ms: u64) -> bool {
    let clocks = Clocks { time_ms: now_ms, clock_ms: now_ms, format: at(0).format, is_unconfirmed: false };
    machine.tree.journal_needs_entry(clocks)
}

fn take_step(machine: &mut Machine, at: ApplyContext, step: Option<JournalAction>) {
    machine.apply_journal_step(at, JournalStep { step });
    machine.apply(at, &Bytes::new(), &mut EntryResult::default()).unwrap();
}

fn set_limits(machine: &mut Machine, index: u64, age_ms: u64, size_bytes: u64) {
    change_limits(machine, at(index), NewLimits { age_ms, size_bytes, ..NewLimits::default() });
}

fn change_limits(machine: &mut Machine, at: ApplyContext, limits: NewLimits) {
    let replaces = machine.tree.journal().limits().1;
    take_step(machine, at, Some(JournalAction::Limits(NewLimits { replaces, ..limits })));
}

fn forget(machine: &mut Machine, at: ApplyContext, key: &[u8], recursive: bool) {
    let (blocks, _) = machine.tree.past().values_of(key, recursive);
    take_step(
        machine,
        at,
        Some(JournalAction::Forget(Forget { key: key.to_vec().into(), recursive, blocks })),
    );
}

/// A shard whose journal begins at index 1.
fn recording(age_ms: u64, size_bytes: u64) -> Machine {
    let mut machine = shard(&map(0, 1), 0);
    set_limits(&mut machine, 1, age_ms, size_bytes);
    machine
}

fn put(machine: &mut Machine, index: u64, key: &str, value: &[u8]) {
    let op = Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), value) };
    apply(machine, index, &frame(None, &[op]));
}

fn remove_all(machine: &mut Machine, index: u64, key: &str) {
    let op = Op { recursive: true, ..Op::new(Kind::Remove, key.as_bytes(), b"") }.allow_unrecoverable(true);
    assert_eq!(apply(machine, index, &frame(None, &[op])).results, [OK]);
}

fn moment(at: At) -> Moment {
    Moment { at: Some(at) }
}

fn get_at(machine: &Machine, key: &[u8], at: At) -> Result<Option<Node>, Unreadable> {
    let past = machine.tree.past();
    past.get(&key.to_vec().into(), past.index_at(moment(at), LATER)?, machine.tree.key_state(key))
}

fn value_at(machine: &Machine, key: &str, index: u64) -> Result<Option<Bytes>, Unreadable> {
    Ok(get_at(machine, key.as_bytes(), At::Index(index))?.and_then(|node| node.value))
}

fn list_page(machine: &Machine, query: &Query, at: At) -> Result<Page<Node>, Unreadable> {
    let past = machine.tree.past();
    let tree = &machine.tree;
    let present = (tree.key_state(&query.key), tree.permanent_page(query));
    Ok(past.list(query, past.index_at(moment(at), LATER)?, present)?.unwrap_or_default())
}

fn changes_page(machine: &Machine, query: &Query) -> Result<Page<KeyChange>, Unreadable> {
    filtered_page(machine, query, ChangeFilter::default())
}

fn filtered_page(
    machine: &Machine,
    query: &Query,
    filter: ChangeFilter,
) -> Result<Page<KeyChange>, Unreadable> {
    let past = machine.tree.past();
    let picked = past.pick_changes(query, filter)?;
    let present = Vec::from_iter(picked.items.iter().map(|change| machine.tree.key_state(&change.key)));
    past.complete_changes(picked, &present, query, filter)
}

fn diff_page(machine: &Machine, query: &Query, [from, to]: [Moment; 2]) -> Result<Page<Edit>, Unreadable> {
    let past = machine.tree.past();
    let indexes = [past.index_at(from, LATER)?, past.index_at(to, LATER)?];
    let picked = past.pick_edits(query, indexes);
    let present = Vec::from_iter(picked.items.iter().map(|edit| machine.tree.key_state(&edit.key)));
    past.complete_edits(picked, &present, query, indexes, u64::MAX)
}

fn is_gap_of<T>(result: Result<T, Unreadable>, key: &str) -> bool {
    matches!(result, Err(Unreadable::Gap(what)) if what.contains(&format!("{key:?}")))
}

#[test]
fn without_limits_there_is_no_record_and_no_past() {
    let mut machine = shard(&map(0, 1), 0);
    put(&mut machine, 1, "a", b"1");
    assert_eq!(machine.records().count(), 3, "the root, the key and the machine");
    assert_eq!(value_at(&machine, "a", 1), Err(Unreadable::Off));
}

#[test]
fn an_idle_journal_is_trimmed_by_age_and_a_busy_one_reports_its_size() {
    let mut machine = recording(1_000, 64 << 10);
    put(&mut machine, 10, "a", b"old");
    put(&mut machine, 20, "a", b"new");
    take_step(&mut machine, at(1_020), None);
    assert_eq!([1_020, 1_021].map(|now_ms| needs_entry(&machine, now_ms)), [false, true]);
    take_step(&mut machine, at(1_021), None);
    let horizon = Point { index: 20, time_ms: 20 };
    assert_eq!(value_at(&machine, "a", 19), Err(Unreadable::BeforeHorizon(horizon)));
    assert_eq!(value_at(&machine, "a", 20), Ok(Some("new".into())));
    let status = |machine: &Machine| machine.tree.journal().status(1_200).unwrap();
    assert_eq!((status(&machine).used_bytes, status(&machine).is_cut_short), (0, false));
    (1_100..1_200).for_each(|index| put(&mut machine, index, "a", &[7; 2_000]));
    assert!(status(&machine).is_cut_short && (56 << 10..=64 << 10).contains(&status(&machine).used_bytes));
}

#[test]
fn turning_it_off_erases_it_and_a_late_entry_cannot_do_that() {
    let mut machine = recording(LONG_MS, 1 << 20);
    put(&mut machine, 2, "a", b"1");
    let late = JournalAction::Limits(NewLimits::default());
    take_step(&mut machine, at(3), Some(late));
    assert_eq!(value_at(&machine, "a", 1), Ok(None));
    set_limits(&mut machine, 4, 0, 0);
    assert_eq!((machine.tree.journal().bytes(), value_at(&machine, "a", 4)), (0, Err(Unreadable::Off)));
    put(&mut machine, 5, "a", b"2");
    set_limits(&mut machine, 6, LONG_MS, 1 << 20);
    assert!(matches!(value_at(&machine, "a", 4), Err(Unreadable::BeforeHorizon(Point { index: 6, .. }))));
}

#[test]
fn a_forgotten_value_is_in_no_record_and_is_refused_by_name() {
    for secret in [b"hunter2".to_vec(), b"hunter2".repeat(1_000)] {
        let mut machine = recording(LONG_MS, 1 << 20);
        for (index, key, value) in
            [(2, "db.pw", &secret[..]), (3, "db.url", b"1"), (4, "db.pw", b"x"), (5, "db.url", b"2")]
        {
            put(&mut machine, index, key, value);
        }
        forget(&mut machine, at(6), b"db.pw", false);
        assert!(machine.records().all(|(_, record)| memchr::memmem::find(&record, b"hunter2").is_none()));
        assert!(is_gap_of(value_at(&machine, "db.pw", 3), "db.pw"));
        assert_eq!(
            [value_at(&machine, "db.url", 3), value_at(&machine, "db.pw", 4)],
            ["1", "x"].map(|it| Ok(Some(it.into())))
        );
        let query = Query { key: "db".into(), ..Query::default() };
        assert!(is_gap_of(list_page(&machine, &query, At::Index(3)), "db.pw"));
        assert_eq!(
            list_page(&machine, &Query { keys_only: true, ..query }, At::Index(3)).unwrap().items.len(),
            2
        );
        let changes = changes_page(&machine, &Query { key: "db.pw".into(), ..Query::default() }).unwrap();
        assert_eq!(Vec::from_iter(changes.items.iter().map(|change| change.index)), [4, 2]);
    }
}

#[test]
fn a_removal_that_is_too_large_is_quick_and_costs_only_its_own_past() {
    let mut machine = recording(LONG_MS, 1 << 30);
    put(&mut machine, 2, "other", b"1");
    let keys = Vec::from_iter((0..=REMOVED_NODES_MAX).map(|number| format!("big.{number}")));
    let puts = keys.iter().map(|key| Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") });
    let puts = Vec::from_iter(puts);
    apply(&mut machine, 3, &frame(None, &puts[1..]));
    assert!(!machine.tree.is_removal_too_large(b"big"));
    apply(&mut machine, 4, &frame(None, &puts[..1]));
    assert!(machine.tree.is_removal_too_large(b"big"));
    machine.tree.limit_events(1 << 20);
    assert!(work::of(|| remove_all(&mut machine, 5, "big")) < 1_000);
    assert!(is_gap_of(value_at(&machine, "big.7", 4), "big.7"));
    assert!(is_gap_of(
        list_page(&machine, &Query { recursive: true, ..Query::default() }, At::Index(4)),
        "big"
    ));
    assert_eq!(list_page(&machine, &Query::default(), At::Index(4)).unwrap().items.len(), 2);
    assert_eq!((value_at(&machine, "other", 1), value_at(&machine, "big.7", 2)), (Ok(None), Ok(None)));
}

#[test]
fn what_removals_write_to_the_journal_is_known_in_advance() {
    let mut machine = recording(LONG_MS, 1 << 20);
    (2..32).for_each(|index| put(&mut machine, index, &format!("big.{index}"), &[0; 100_000]));
    assert_eq!(machine.tree.rewritable_bytes(), 1 << 20);
    machine.freeze_dirty();
    assert_eq!(machine.tree.rewritten_bytes(), 0);
    (2..29).for_each(|number| remove_all(&mut machine, 30 + number, &format!("big.{number}")));
    assert_eq!(machine.tree.rewritten_bytes() / 100_000, 10);
    assert_eq!(machine.tree.rewritable_bytes() / 100_000, 3);
    machine.freeze_dirty();
    remove_all(&mut machine, 60, "big");
    assert_eq!(machine.tree.rewritten_bytes() / 100_000, 3);
    set_limits(&mut machine, 61, 0, 0);
    assert_eq!((machine.tree.rewritten_bytes(), machine.tree.rewritable_bytes()), (0, 0));
}

/// Puts the keys `big.0` and so on, in one batch or as operations of their own.
fn put_many(machine: &mut Machine, index: u64, count: usize, value: &[u8], is_batch: bool) {
    let keys = Vec::from_iter((0..count).map(|number| format!("big.{number}")));
    let put = |key| Op { create_parents: true, ..Op::new(Kind::Put, String::as_bytes(key), value) };
    let puts = Vec::from_iter(keys.iter().map(put));
    let mut items = Vec::new();
    puts.iter().for_each(|put| put.pack(&mut items));
    let batch = [Op::new(Kind::Batch, b"", &items)];
    apply(machine, index, &frame(None, if is_batch { &batch } else { &puts }));
}

#[test]
fn one_large_batch_costs_only_its_own_past() {
    let mut machine = recording(LONG_MS, 64 << 10);
    put(&mut machine, 2, "other", b"1");
    put_many(&mut machine, 3, 100, &[1; 1_000], true);
    put_many(&mut machine, 4, 100, &[2; 1_000], true);
    assert_eq!(value_at(&machine, "other", 1), Ok(None));
    assert_eq!(value_at(&machine, "big.0", 3), Ok(Some(vec![1; 1_000].into())));
    assert!(is_gap_of(value_at(&machine, "big.99", 3), "big.99"));
}

#[test]
fn an_entry_of_many_blocks_leaves_it_within_its_size() {
    let mut machine = recording(LONG_MS, 64 << 10);
    for index in 2..4 {
        put_many(&mut machine, index, 1_000, &[1; 4 << 10], false);
        assert!(machine.tree.journal().bytes() <= 64 << 10);
    }
}

#[test]
fn the_next_generation_refuses_the_moments_that_it_has_lost() {
    let mut old = recording(LONG_MS, 1 << 20);
    put(&mut old, 10, "a", b"1");
    let mut inheritance = Inheritance::new(disk_format::FORMAT_VERSION, 0).complete_at(50);
    let mut pass_on = |(key, record): (Vec<u8>, Vec<u8>)| {
        let record = inheritance.convert(&key, &record).unwrap_or(record);
        (key, Bytes::from(record))
    };
    let mut machine = Disk(old.records().map(&mut pass_on).collect()).restore(Bounds::default());
    assert!(needs_entry(&machine, 60));
    put(&mut machine, 100, "a", b"2");
    let is_lost = |at| matches!(get_at(&machine, b"a", at), Err(Unreadable::Lost(_)));
    assert_eq!([50, 51, 99, 100].map(|time_ms| is_lost(At::TimeMs(time_ms))), [false, true, true, false]);
    assert_eq!([10, 11, 98, 99].map(|index| is_lost(At::Index(index))), [false, true, true, false]);
    assert_eq!(value_at(&machine, "a", 10), Ok(Some("1".into())));
    assert!(!needs_entry(&machine, 100));
}
