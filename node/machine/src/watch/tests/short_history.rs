//! Watches of a group whose history is too short for an entry.

use super::*;
use crate::watch::history::RESERVE_BYTES_MIN;

const HISTORY_BYTES: u64 = 100_000;
static LARGE: [u8; 1_000_000] = [b'v'; 1_000_000];

fn put_large(key: &str) -> Op<'_> {
    Op::new(Kind::Put, key.as_bytes(), &LARGE)
}

/// Groups that share a small history.
fn groups(count: u32) -> Vec<Fixture> {
    let metrics = WatchMetrics::default();
    let node = Arc::new(NodeHistory::new(HISTORY_BYTES, metrics.history_bytes.clone()));
    let options = WatchOptions { node, metrics, ..WatchOptions::default() };
    (1..=count)
        .map(|id| Fixture { hub: Arc::new(Hub::new(GroupId(id), 0, &options)), ..Fixture::new() })
        .collect()
}

#[test]
fn a_live_watch_gets_a_value_that_is_larger_than_the_history() {
    holds_unless(Mistake::DroppedBeforeDispatch, || {
        let mut fixture = groups(1).remove(0);
        let mut stream = Stream::new();
        fixture.watch_events(&stream, 1, "", None);
        stream.drain();
        fixture.apply(&[put_large("a")]);
        fixture.apply(&[put_large("b")]);
        fixture.dispatch();
        assert!(fixture.hub.history_bytes() < HISTORY_BYTES);
        stream.take(1).len() == 2 && stream.ended.is_empty() && stream.without_values.is_empty()
    });
}

#[test]
fn a_large_value_ends_only_the_resumed_watches_that_need_it() {
    holds_unless(Mistake::LargeEntryDropped, || {
        let mut fixture = groups(1).remove(0);
        let mut stream = Stream::new();
        fixture.apply(&[put("small")]);
        fixture.apply(&[put_large("large"), put("small")]);
        fixture.watch_events(&stream, 1, "small", Some(1));
        fixture.watch_events(&stream, 2, "large", Some(1));
        let keys =
            WatchRequest { keys_only: true, ..request(3, "large", v1::WatchMode::WatchEvents, Some(1)) };
        fixture.watch(&stream, keys).unwrap();
        let counts = [1, 2, 3].map(|id| stream.take(id).len());
        let ended: Vec<_> = stream.ended.iter().map(|e| (e.watch_ids[0], e.code(), e.oldest_index)).collect();
        counts == [2, 0, 1] && ended == [(2, v1::Code::Compacted, 3)] && stream.without_values == [3]
    });
}

#[test]
fn many_small_values_end_only_the_resumed_watches_that_need_them() {
    holds_unless(Mistake::LargeEntryDropped, || {
        let mut fixture = groups(1).remove(0);
        let mut stream = Stream::new();
        fixture.apply(&[put("other")]);
        fixture.apply(&[Op::new(Kind::Put, b"many", &LARGE[..4000]); 100]);
        fixture.apply(&[put("other")]);
        fixture.watch_events(&stream, 1, "other", Some(1));
        fixture.watch_events(&stream, 2, "many", Some(1));
        let counts = [1, 2].map(|id| stream.take(id).len());
        let ended: Vec<_> = stream.ended.iter().map(|e| (e.watch_ids[0], e.oldest_index)).collect();
        counts == [2, 0] && ended == [(2, 3)]
    });
}

#[test]
fn entries_wait_for_their_dispatch_while_the_reserve_has_room() {
    let mut fixture = Fixture::with_history(0);
    let mut stream = Stream::new();
    fixture.watch_events(&stream, 1, "", None);
    stream.drain();
    for _ in 0..10 {
        fixture.apply(&[put("a")]);
    }
    fixture.dispatch();
    assert_eq!((stream.take(1).len(), stream.ended.len()), (10, 0));
}

/// A forwarded watch does this after every response.
#[test]
fn a_watch_resumes_behind_a_large_value_that_its_client_has() {
    for has_entry in [true, false] {
        let mut fixture = groups(1).remove(0);
        let mut stream = Stream::new();
        let entry = [put("other"), put_large("a"), put("a")];
        if has_entry {
            fixture.apply(&entry);
        }
        stream.outbox.skip(v1::WatchCursor { index: 1, skip: 1, generation: 0 });
        fixture.watch_events(&stream, 1, "a", Some(1));
        if !has_entry {
            stream.drain();
            fixture.apply(&entry);
            fixture.dispatch();
        }
        assert_eq!(stream.take(1), [delivery(DeliveryKind::Put, "a", 1)]);
        assert!(stream.ended.is_empty() && stream.without_values.is_empty() && stream.dealt_with < 1000);
    }
}

#[test]
fn entries_that_wait_for_their_dispatch_are_bounded_and_cost_other_groups_no_history() {
    let mut all = groups(40);
    let mut quiet = all.remove(0);
    quiet.apply(&[put("a")]);
    // The second round finds the reserve free again.
    for _ in 0..2 {
        let streams: Vec<Stream> = all.iter().map(|_| Stream::new()).collect();
        for (fixture, stream) in all.iter_mut().zip(&streams) {
            fixture.watch_events(stream, 1, "", None);
            fixture.apply(&[put_large("a")]);
        }
        let held = |fixture: &Fixture| fixture.hub.read(fixture.index, 1).unwrap()[0].bytes();
        let bytes: u64 = all.iter().map(held).sum();
        assert!((RESERVE_BYTES_MIN / 2..RESERVE_BYTES_MIN + HISTORY_BYTES).contains(&bytes), "{bytes}");
        assert!(quiet.hub.metrics().history_bytes.get() as u64 > bytes, "the gauge counts the reserve");
        quiet.hub.trim();
        assert_eq!(quiet.hub.oldest(), 1);
        all.iter().for_each(Fixture::dispatch);
        assert!(all.iter().map(held).sum::<u64>() < HISTORY_BYTES);
        streams.iter().for_each(|stream| stream.outbox.close());
    }
}

#[test]
fn progress_waits_until_all_ended_watches_are_reported() {
    const WATCHES: u32 = 5_000;
    holds_unless(Mistake::ProgressBeforeEnd, || {
        let mut fixture = Fixture::with_history(0);
        let mut stream = Stream::new();
        fixture.apply(&[put("a")]);
        fixture.watch_state(&stream, 0, "a");
        (1..=WATCHES).for_each(|id| fixture.watch_events(&stream, id, "a", Some(1)));
        stream.outbox.progress_due();
        stream.poll();
        assert!((1..WATCHES as usize).contains(&stream.ended.len()), "one response reports only some");
        stream.progress.is_empty()
    });
}

#[test]
fn a_watch_of_new_events_needs_no_history_before_its_first_response() {
    let mut fixture = groups(1).remove(0);
    let mut stream = Stream::new();
    fixture.watch_events(&stream, 1, "", None);
    fixture.apply(&[put_large("a")]);
    fixture.dispatch();
    assert_eq!(stream.take(1).len(), 1);
    assert!(stream.ended.is_empty() && stream.without_values.is_empty());
}

#[test]
fn aligned_watches_begin_with_the_same_entry() {
    let mut fixture = groups(1).remove(0);
    let mut stream = Stream::new();
    fixture.watch_events(&stream, 1, "a", None);
    fixture.apply(&[put("a"), put("b")]);
    fixture.dispatch();
    fixture.watch_events(&stream, 2, "b", None);
    fixture.apply(&[put("a"), put("b")]);
    assert_eq!(stream.outbox.align(&fixture.hub), 3);
    fixture.apply(&[put_large("a"), put_large("b")]);
    fixture.dispatch();
    assert_eq!([1, 2].map(|id| stream.take(id).len()), [1, 1]);
    assert!(stream.ended.is_empty());
}
