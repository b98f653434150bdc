use super::*;
use crate::keyspace::cursor::Cursor;
use crate::watch::Flags;
use std::time::Duration;

/// Shard, level, index and skip.
type At = (u32, u32, u64, u32);

fn positions(all: &[At]) -> Vec<Position> {
    all.iter()
        .map(|&(shard, level, index, skip)| Position { shard, level, generation: 1, index, skip })
        .collect()
}

/// Each put has a key, its index as the value, and says whether its write continues.
fn response(shard: u32, puts: &[(&'static str, u64, bool)], after: &[At]) -> Response {
    let event = |&(key, index, has_more): &(&'static str, u64, bool)| {
        let value = Some(index.to_string().into());
        let event = Event {
            kind: EventKind::Put,
            key: key.into(),
            value,
            dir: false,
            index,
            time_ms: 0,
            prev_index: 0,
        };
        (event, Flags { has_more, ..Flags::default() })
    };
    let cursor = Cursor { positions: positions(after) }.to_bytes();
    Response {
        events: puts.iter().map(event).collect(),
        shard,
        cursor: format!("k{cursor:x}").parse().unwrap(),
        missing_shards: Vec::new(),
        progress_interval: Duration::ZERO,
        end: None,
    }
}

fn value(key: &'static str, value: &'static str) -> Node {
    Node { key: key.into(), value: Some(value.into()), ..Node::default() }
}

fn set_goal(mirror: &mut Mirror, goal: &[At]) {
    mirror.set_goal(mirror.needs_goal().unwrap(), positions(goal));
}

fn shown(mirror: &mut Mirror) -> Option<String> {
    let text = |bytes| str::from_utf8(bytes).unwrap().to_owned();
    let snapshot = mirror.take_changed()?;
    let pairs = snapshot.iter().map(|(key, value)| format!("{}={}", text(key), text(value)));
    Some(pairs.collect::<Vec<_>>().join(" "))
}

/// An empty copy that is current at index 5 of both shards.
fn current() -> Mirror {
    let mut mirror = Mirror::new(Bytes::new());
    let start = [(0, 1, 5, 0), (1, 1, 5, 0)];
    mirror.replace(&[], 1);
    mirror.apply(response(0, &[], &start));
    set_goal(&mut mirror, &start);
    assert_eq!((shown(&mut mirror).as_deref(), mirror.is_current()), (Some(""), true));
    mirror
}

#[test]
fn a_listing_with_half_of_a_write_is_not_shown() {
    let mut mirror = Mirror::new(Bytes::new());
    mirror.replace(&[value("a", "4"), value("b", "7")], 0);
    mirror.apply(response(0, &[], &[(0, 0, 5, 0)]));
    set_goal(&mut mirror, &[(0, 0, 8, 0)]);
    mirror.apply(response(0, &[("a", 6, false)], &[(0, 0, 6, 1)]));
    mirror.apply(response(0, &[("a", 7, true)], &[(0, 0, 7, 1)]));
    assert_eq!(shown(&mut mirror), None);
    mirror.apply(response(0, &[("b", 7, false)], &[(0, 0, 7, 2)]));
    assert_eq!(shown(&mut mirror).as_deref(), Some("a=7 b=7"));
}

#[test]
fn an_incomplete_write_holds_up_only_its_own_shard() {
    let mut mirror = current();
    mirror.apply(response(0, &[("a.x", 6, true)], &[(0, 1, 6, 1), (1, 1, 5, 0)]));
    mirror.apply(response(1, &[("b.x", 9, false)], &[(0, 1, 6, 1), (1, 1, 9, 1)]));
    assert_eq!(shown(&mut mirror).as_deref(), Some("b.x=9"));
    mirror.apply(response(0, &[("a.y", 6, false)], &[(0, 1, 6, 2), (1, 1, 9, 1)]));
    assert_eq!(shown(&mut mirror).as_deref(), Some("a.x=6 a.y=6 b.x=9"));
}

#[test]
fn after_a_split_it_is_current_only_when_both_halves_have_caught_up() {
    let mut mirror = current();
    mirror.interrupt();
    mirror.apply(response(0, &[], &[(0, 1, 5, 0), (1, 1, 5, 0)]));
    set_goal(&mut mirror, &[(0, 2, 9, 0), (1, 1, 5, 0), (2, 2, 12, 0)]);
    for (positions, is_current) in [
        (&[(0, 1, 9, 0), (1, 1, 5, 0)][..], false),
        (&[(0, 2, 20, 0), (1, 1, 5, 0), (2, 2, 9, 0)], false),
        (&[(0, 2, 20, 0), (1, 1, 5, 0), (2, 2, 12, 0)], true),
    ] {
        mirror.apply(response(0, &[], positions));
        assert_eq!(mirror.is_current(), is_current, "{positions:?}");
    }
}

#[test]
fn a_goal_from_before_a_listing_or_a_missing_shard_does_not_count() {
    let mut mirror = current();
    let at = [(0, 1, 5, 0), (1, 1, 5, 0)];
    mirror.apply(Response { missing_shards: vec![1], ..response(0, &[], &at) });
    assert_eq!((mirror.is_current(), mirror.needs_goal()), (false, None));
    mirror.apply(response(0, &[], &at));
    let epoch = mirror.needs_goal().unwrap();
    mirror.replace(&[value("a.x", "7")], 1);
    mirror.apply(response(0, &[], &at));
    mirror.set_goal(epoch, positions(&at));
    assert_eq!((shown(&mut mirror), mirror.is_current()), (None, false));
}

#[test]
fn locks_are_left_out() {
    let mut mirror = Mirror::new(Bytes::new());
    let lock = Node { key: "lock".into(), dir: true, lock: true, ..Node::default() };
    mirror.replace(&[lock, value("lock.0a", "entry"), value("lock2", "1")], 0);
    let mut entry = response(0, &[("lock.0b", 5, false)], &[(0, 0, 5, 1)]);
    entry.events[0].1.is_lock = true;
    mirror.apply(entry);
    set_goal(&mut mirror, &[(0, 0, 6, 0)]);
    assert_eq!(shown(&mut mirror).as_deref(), Some("lock2=1"));
}
