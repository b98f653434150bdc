//! Lists of changes: they stay within the key that was asked for, and fold large writes.

use super::*;
use crate::journal::Paged;
use dtkv_contract::history::continuation_until;
use dtkv_contract::v1::FoldedWrite;
use dtkv_contract::v1::key_state::Kind as StateKind;
use dtkv_node_base::peer_v1::{Author, Authorship};
use prost::Message;

const FOLDING: ChangeFilter =
    ChangeFilter { removals_only: false, fold_above: 3, index_min: 0, index_max: 0 };

fn below(key: &'static str) -> Query {
    Query { key: key.into(), recursive: true, ..Query::default() }
}

fn put_op(key: &str) -> Op<'_> {
    Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") }
}

fn remove_op(key: &str) -> Op<'_> {
    Op { recursive: true, ..Op::new(Kind::Remove, key.as_bytes(), b"") }
}

/// The rows of all pages, which must be the same for any size of a page.
fn rows(machine: &Machine, query: &Query, filter: ChangeFilter) -> Vec<String> {
    let [one_by_one, at_once] = [1, 0].map(|limit| {
        let mut query = Query { limit, ..query.clone() };
        let mut all = Vec::new();
        loop {
            let Page { items, next } = filtered_page(machine, &query, filter).unwrap();
            all.extend(items.iter().map(describe));
            if next.is_empty() {
                break all;
            }
            query.after = next;
        }
    });
    assert_eq!(one_by_one, at_once);
    at_once
}

fn describe(change: &KeyChange) -> String {
    let what = match &change.folded {
        Some(FoldedWrite { directory, created, changed, removed }) => {
            format!("{} +{created} ~{changed} -{removed}", directory.escape_ascii())
        }
        None => change.key.escape_ascii().to_string(),
    };
    format!("{}{} {what}", change.index, change.reason)
}

#[test]
fn the_removal_of_an_oversized_directory_is_listed_as_that_of_the_key_below_it() {
    let mut machine = recording(LONG_MS, 64 << 10);
    put(&mut machine, 2, "app.team.x", b"1");
    put(&mut machine, 3, "app.other", &[7; 40_000]);
    apply(
        &mut machine,
        4,
        &frame(
            None,
            &[remove_op("app").allow_unrecoverable(true), Op::new(Kind::Put, b"app", b"not-for-the-team")],
        ),
    );
    for (recursive, removals_only) in [(false, false), (true, false), (true, true)] {
        let query = Query { recursive, limit: 1, ..below("app.team") };
        let page = filtered_page(&machine, &query, ChangeFilter { removals_only, ..FOLDING }).unwrap();
        let KeyChange { key, before, after, index, .. } = &page.items[0];
        let kinds = [before, after].map(|state| state.as_ref().unwrap().kind());
        assert_eq!((&key[..], *index, kinds), (&b"app.team"[..], 4, [StateKind::Unknown, StateKind::Absent]));
    }
    assert_eq!(rows(&machine, &below("app.team"), FOLDING), ["4 app.team", "2 app.team", "2 app.team.x"]);
}

#[test]
fn a_continuation_at_the_bound_of_the_indexes_ignores_its_time() {
    // After a split, the key of a continuation can belong to the other half.
    let mut machine = shard(&map(1, 2), 0);
    set_limits(&mut machine, 1, LONG_MS, 64 << 10);
    let keys = Vec::from_iter((b'a'..=b'z').map(|key| char::from(key).to_string()));
    let (own, foreign): (Vec<_>, Vec<_>) =
        keys.iter().partition(|key| !map(1, 2).shard(0).excludes(key.as_bytes()));
    apply(&mut machine, 2, &frame(None, &Vec::from_iter(own.iter().map(|key| put_op(key)))));
    let last = foreign[foreign.len() / 2];
    let expected = Vec::from_iter(own.iter().filter(|key| **key > last).map(|key| format!("2 {key}")));
    for time_ms in [0, u64::MAX] {
        let after =
            KeyChange { key: last.clone().into(), index: 2, time_ms, ..KeyChange::default() }.position();
        let filter = ChangeFilter { index_max: 2, ..ChangeFilter::default() };
        assert_eq!(rows(&machine, &Query { after, ..below("") }, filter), expected);
    }
}

#[test]
fn a_large_write_is_one_row_that_counts_only_the_selected_keys() {
    let mut machine = recording(LONG_MS, 64 << 10);
    put_many(&mut machine, 2, 1_000, b"v", true);
    let mut ops = Vec::from(["big.0", "big.0", "big.new", "big.brief", "other.k"].map(put_op));
    ops.extend(["big.1", "big.2", "big.3", "big.brief"].map(remove_op));
    ops.push(put_op("big.3"));
    apply(&mut machine, 3, &frame(None, &ops));
    put(&mut machine, 4, "big.0", b"w");

    assert_eq!(rows(&machine, &below("big"), FOLDING), ["4 big.0", "3 big +1 ~2 -2", "2 big +1001 ~0 -0"]);
    assert_eq!(rows(&machine, &below(""), FOLDING)[1], "3  +3 ~2 -2");
    assert_eq!(rows(&machine, &below("other"), FOLDING), ["3 other", "3 other.k"]);
    let removals = ChangeFilter { removals_only: true, ..FOLDING };
    assert_eq!(rows(&machine, &below(""), removals), ["3 big.1", "3 big.2"]);
    assert_eq!(rows(&machine, &below(""), ChangeFilter { fold_above: 1, ..removals }), ["3 big +0 ~0 -2"]);
    let unfolded = ChangeFilter { index_min: 3, index_max: 3, ..ChangeFilter::default() };
    assert_eq!(
        rows(&machine, &below("big"), unfolded),
        ["3 big.0", "3 big.1", "3 big.2", "3 big.3", "3 big.new"]
    );
    let until = Query { after: continuation_until(2), ..below("big") };
    assert_eq!(until.after, KeyChange { time_ms: 2, index: u64::MAX, ..KeyChange::default() }.position());
    assert_eq!(rows(&machine, &until, FOLDING), ["2 big +1001 ~0 -0"]);
}

#[test]
fn the_writes_of_one_entry_are_folded_apart() {
    let mut machine = recording(LONG_MS, 1 << 20);
    let first = frame(None, &["a", "c", "d", "e"].map(put_op));
    let second = frame(None, &[put_op("b")]);
    let author = |offset: usize, reason: &str| Authorship {
        offset: offset as u32,
        author: Author { reason: reason.into(), ..Author::default() }.encode_to_vec().into(),
    };
    let authors = vec![author(0, "x"), author(first.len(), "y")];
    machine.set_shard_note(Some(&ShardNote { authors, ..ShardNote::default() }));
    apply(&mut machine, 2, &[first, second].concat());
    assert_eq!(rows(&machine, &below(""), FOLDING), ["2x  +4 ~0 -0", "2y b"]);
    assert_eq!(rows(&machine, &below("b"), FOLDING), ["2y b"]);
}

#[test]
fn a_page_ends_after_many_folded_changes() {
    let mut machine = recording(LONG_MS, 1 << 30);
    (2..14).for_each(|index| put_many(&mut machine, index, 10_000, b"v", false));
    let first = filtered_page(&machine, &below(""), FOLDING).unwrap();
    let second = filtered_page(&machine, &Query { after: first.next, ..below("") }, FOLDING).unwrap();
    assert_eq!((first.items.len(), second.items.len(), second.next.is_empty()), (10, 2, true));
}
