//! Events for watchers.

use super::steps::{Step, steps};
use super::*;
use bytes::Bytes;
use dtkv_contract::key::covers;
use dtkv_contract::packed;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// Kind, key, value and previous index of the events since the last call.
fn events(fixture: &mut Fixture) -> Vec<(EventKind, String, Option<String>, u64)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let events = fixture.tree.take_events().into_iter();
    events.map(|e| (e.kind, text(&e.key), e.value.as_deref().map(text), e.prev_index)).collect()
}

#[test]
fn every_change_of_a_node_is_told_once_in_order() {
    let mut fixture = Fixture::new();
    let deep = Op { create_parents: true, ..op(Kind::Put, "a.b.c", "1") };
    fixture.apply_all(&[deep, op(Kind::Put, "a.b.c", "2"), op(Kind::Mkdir, "a.b", "")]);
    let some = |text: &str| Some(text.to_owned());
    let expected = [
        (EventKind::Mkdir, "a".to_owned(), None, 0),
        (EventKind::Mkdir, "a.b".to_owned(), None, 0),
        (EventKind::Put, "a.b.c".to_owned(), some("1"), 0),
        (EventKind::Put, "a.b.c".to_owned(), some("2"), 101),
    ];
    assert_eq!(events(&mut fixture), expected);
    fixture.put("a.b.c", "3");
    assert_eq!(events(&mut fixture), [(EventKind::Put, "a.b.c".to_owned(), some("3"), 101)]);
    fixture.put("none.x", "1");
    fixture.mkdir("a");
    fixture.remove("a");
    assert_eq!(events(&mut fixture), [], "what is refused changes nothing");
}

#[test]
fn a_subtree_goes_leaves_first_and_comes_back_as_new() {
    let mut fixture = Fixture::new();
    fixture.mkdir("d");
    fixture.mkdir("d.e");
    fixture.put("d.a", "1");
    fixture.put("d.e.b", "2");
    fixture.tree.take_events();
    fixture.remove_all("d");
    let expected = [("d.e.b", 104), ("d.e", 104), ("d.a", 103), ("d", 104)]
        .map(|(key, prev)| (EventKind::Remove, key.to_owned(), None, prev));
    assert_eq!(events(&mut fixture), expected);
    fixture.put("d", "3");
    assert_eq!(events(&mut fixture), [(EventKind::Put, "d".to_owned(), Some("3".to_owned()), 0)]);
}

#[test]
fn events_of_what_was_undone_can_be_taken_back() {
    let mut fixture = Fixture::new();
    fixture.put("a", "1");
    let before = fixture.tree.event_count();
    fixture.put("b", "1");
    fixture.tree.truncate_events(before);
    assert_eq!(events(&mut fixture).len(), 1);
    assert_eq!(fixture.tree.event_count(), 0);
}

/// Applies packed operations as the state machine does, and returns the events.
fn apply_entry(fixture: &mut Fixture, ops: &Bytes) -> Vec<Event> {
    fixture.index += 1;
    let at = fixture.tree.begin_entry(context(fixture.index), ops);
    for op in packed::ops(ops) {
        fixture.tree.apply_op(at, &op.unwrap(), &mut Vec::new());
    }
    fixture.tree.take_events()
}

fn pack_all(ops: &[Op<'_>]) -> Bytes {
    let mut bytes = Vec::new();
    ops.iter().for_each(|op| op.pack(&mut bytes));
    bytes.into()
}

#[test]
fn values_are_shared_with_the_entry_and_stay_what_they_were() {
    let mut fixture = Fixture::new();
    let ops = pack_all(&[op(Kind::Put, "a", "first"), op(Kind::Put, "a", "other")]);
    let events = apply_entry(&mut fixture, &ops);
    let later = apply_entry(&mut fixture, &pack_all(&[op(Kind::Put, "a", "third")]));
    let values: Vec<&[u8]> = events.iter().chain(&later).filter_map(|event| event.value.as_deref()).collect();
    assert_eq!(values, [&b"first"[..], b"other", b"third"]);
    let inside = ops.as_ptr_range();
    assert!(values[..2].iter().all(|value| inside.contains(&value.as_ptr())));
}

#[test]
fn a_small_event_does_not_keep_a_large_entry() {
    let mut fixture = Fixture::new();
    let large = "v".repeat(10_000);
    let ops = pack_all(&[op(Kind::Put, "a", "1"), op(Kind::Put, "none.x", &large)]);
    let events = apply_entry(&mut fixture, &ops);
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].value.as_deref(), Some(&b"1"[..]));
    assert!(ops.is_unique(), "nobody else keeps the entry");
}

/// A copy of the tree built from events alone: key to value (`None` for a directory) and update index.
/// The update index of a directory changes without an event.
#[derive(Default)]
struct Mirror(BTreeMap<Arc<[u8]>, Seen>);

type Seen = (Option<Bytes>, u64);

impl Mirror {
    fn apply(&mut self, event: Event, index: u64) {
        let before = self.0.get(&event.key).map(|(value, index)| (value.is_none(), *index));
        match event.kind {
            EventKind::Put | EventKind::Mkdir => {
                assert_eq!(event.prev_index, before.map_or(0, |(_, index)| index));
                assert_eq!(event.dir, event.value.is_none());
                let parent = event.key.iter().rposition(|byte| *byte == b'.').map(|dot| &event.key[..dot]);
                assert!(parent.is_none_or(|parent| self.0.contains_key(parent)), "parents come first");
                self.0.insert(event.key, (event.value, index));
            }
            EventKind::Remove | EventKind::Expire => {
                let (dir, index) = before.expect("what is removed was there");
                assert!(event.prev_index == index || (dir && event.prev_index > index));
                assert_eq!(event.dir, dir);
                let below = [&event.key[..], b"."].concat();
                assert!(!self.0.keys().any(|key| key.starts_with(&below)), "children go first");
                self.0.remove(&event.key);
            }
        }
    }
}

proptest! {
    #[test]
    fn events_without_the_mark_temp_build_the_permanent_part_of_the_tree(steps in steps()) {
        let mut fixture = Fixture::new();
        let mut mirror = Mirror::default();
        for step in steps {
            let packed = Step::pack(&step, &fixture.tree);
            fixture.index += 1;
            fixture.tree.apply(context(fixture.index), &packed, &mut Vec::new()).unwrap();
            for event in fixture.tree.take_events().into_iter().filter(|event| !event.temp.unwrap()) {
                mirror.apply(event, fixture.index);
            }
            let query = ListQuery { recursive: true, ..ListQuery::default() };
            let listed = fixture.tree.list(&query).unwrap().nodes;
            let temp = Vec::from_iter(listed.iter().filter(|node| node.lock || node.ttl.is_some()));
            let is_permanent = |key: &&Arc<[u8]>| !temp.iter().any(|temp| covers(&temp.key, key));
            let permanent = BTreeSet::from_iter(listed.iter().map(|node| &node.key).filter(is_permanent));
            prop_assert_eq!(permanent, BTreeSet::from_iter(mirror.0.keys()));
        }
    }

    #[test]
    fn a_mirror_fed_by_events_equals_the_tree(steps in steps()) {
        let mut fixture = Fixture::new();
        let mut mirror = Mirror::default();
        for step in steps {
            let packed = Step::pack(&step, &fixture.tree);
            fixture.index += 1;
            fixture.tree.apply(context(fixture.index), &packed, &mut Vec::new()).unwrap();
            for event in fixture.tree.take_events() {
                mirror.apply(event, fixture.index);
            }
        }
        let query = ListQuery { recursive: true, ..ListQuery::default() };
        let listed = fixture.tree.list(&query).unwrap().nodes.into_iter();
        let listed: BTreeMap<_, _> = listed.map(|node| (node.key, node.value.map(Bytes::from_owner))).collect();
        let mirrored: BTreeMap<_, _> = mirror.0.into_iter().map(|(key, (value, _))| (key, value)).collect();
        prop_assert_eq!(listed, mirrored);
    }
}
