//! The memory that watches may use, and that none is left when their stream ends.

use super::*;
use crate::tree::{Event, EventKind};
use futures::FutureExt;
use std::ops::Range;
use std::sync::Barrier;
use std::thread;

const ENTRY_BYTES: usize = 50_000;
const NODE_BYTES: u64 = 1 << 20;

#[test]
fn events_that_wait_keep_no_more_of_their_entries_than_the_queue_may_hold() {
    let mut fixture = Fixture::with_history(2 * ENTRY_BYTES as u64);
    let mut stream = Stream::with(100, 4 * ENTRY_BYTES as u64);
    fixture.watch_events(&stream, 1, "small", None);
    stream.drain();
    let value = vec![b'v'; ENTRY_BYTES];
    let mut entries = Vec::new();
    for _ in 0..100 {
        fixture.apply(&[put("small"), Op::new(Kind::Put, b"large", &value)]);
        entries.extend(fixture.hub.read(fixture.index, 1).unwrap().iter().map(Arc::downgrade));
        fixture.dispatch();
    }
    let kept = entries.iter().filter(|entry| entry.strong_count() > 0).count();
    assert!((4..8).contains(&kept), "{kept} of {}", entries.len());
    assert_eq!(stream.take(1).len(), 4, "what was queued is sent");
    assert_eq!(stream.ended.len(), 1, "and then that more was missed");
}

#[test]
fn streams_that_stall_at_different_times_keep_no_more_entries_than_the_node_allows() {
    const STREAMS: usize = 20;
    let kept = || {
        let options = WatchOptions {
            node: Arc::new(NodeHistory::new(NODE_BYTES, WatchMetrics::default().history_bytes)),
            ..WatchOptions::default()
        };
        let mut fixture = Fixture { hub: Arc::new(Hub::new(GroupId(1), 0, &options)), ..Fixture::new() };
        let value = vec![b'v'; 1 << 20];
        let mut entries = Vec::new();
        let mut streams = Vec::new();
        for _ in 0..STREAMS {
            let mut stream = Stream::with(100, 100);
            fixture.watch_events(&stream, 1, "small", None);
            stream.drain();
            streams.push(stream);
            fixture.apply(&[put("small"), Op::new(Kind::Put, b"large", &value)]);
            entries.extend(fixture.hub.read(fixture.index, 1).unwrap().iter().map(Arc::downgrade));
            fixture.dispatch();
        }
        let kept = entries.iter().filter(|entry| entry.strong_count() > 0).count();
        assert!(streams.iter_mut().all(|stream| !stream.take(1).is_empty()), "the history serves the others");
        kept
    };
    assert!((4..10).contains(&kept()), "{}", kept());
    let _planted = dtkv_node_base::planted::Mistake::QueuedEventsNotCounted.plant();
    assert_eq!(kept(), STREAMS);
}

fn publish(hub: &Hub, entries: Range<u64>) {
    for index in entries {
        let value = Some(vec![b'v'; 1000].into());
        let event = Event {
            kind: EventKind::Put,
            dir: false,
            lock: false,
            temp: Some(false),
            key: Arc::from(&b"k"[..]),
            value,
            prev_index: 0,
        };
        hub.publish(index, 0, vec![event]);
    }
}

#[test]
fn a_group_that_comes_late_gets_as_much_history_as_the_others_keep() {
    let metrics = WatchMetrics::default();
    let node = Arc::new(NodeHistory::new(NODE_BYTES, metrics.history_bytes.clone()));
    let options = WatchOptions { node, metrics, ..WatchOptions::default() };
    let quiet = Hub::new(GroupId(1), 0, &options);
    let busy: Vec<Hub> = (2..5).map(|id| Hub::new(GroupId(id), 0, &options)).collect();
    publish(&quiet, 1..2000);
    assert!(quiet.history_bytes() > NODE_BYTES * 4 / 10);
    for index in 1..2000 {
        busy.iter().for_each(|hub| publish(hub, index..index + 1));
        quiet.trim();
        assert!(options.metrics.history_bytes.get() as u64 <= NODE_BYTES);
    }
    let kept: Vec<u64> = busy.iter().chain([&quiet]).map(Hub::history_bytes).collect();
    assert!(kept.iter().all(|bytes| (NODE_BYTES / 6..NODE_BYTES / 4).contains(bytes)), "{kept:?}");
}

#[test]
fn a_stream_that_ends_while_it_takes_a_watch_leaves_nothing_behind() {
    let fixture = Fixture::new();
    let asked = request(1, "a", v1::WatchMode::WatchState, None);
    let closed = Stream::new();
    closed.outbox.close();
    assert!(fixture.watch(&closed, asked.clone()).is_err());
    for _ in 0..1000 {
        let stream = Stream::new();
        let both = Barrier::new(2);
        thread::scope(|scope| {
            scope.spawn(|| {
                both.wait();
                stream.outbox.close();
            });
            both.wait();
            // This may succeed or fail.
            let _ = fixture.watch(&stream, asked.clone());
        });
        assert_eq!(Arc::strong_count(&stream.outbox), 1, "nothing else refers to it");
    }
    assert_eq!(fixture.hub.metrics().watches.get(), 0);
}

#[test]
fn requests_wait_while_their_client_does_not_read_the_answers() {
    let mut stream = Stream::new();
    assert!(stream.outbox.wait_for_control_capacity().now_or_never().is_some());
    (0..50_000).for_each(|id| stream.outbox.refuse(id, v1::Failure::default()));
    assert!(stream.outbox.wait_for_control_capacity().now_or_never().is_none());
    stream.drain();
    assert!(stream.outbox.wait_for_control_capacity().now_or_never().is_some());
    assert_eq!(stream.ended.len(), 50_000);
}

#[test]
fn an_entry_that_very_many_watches_wait_for_is_read_from_the_history() {
    const WATCHES: u32 = 1000;
    let mut fixture = Fixture::new();
    let mut stream = Stream::with(1 << 30, 0);
    (0..WATCHES).for_each(|id| fixture.watch_events(&stream, id, "", None));
    stream.drain();
    let keys: Vec<String> = (0..50).map(|number| format!("k{number}")).collect();
    fixture.apply(&keys.iter().map(|key| put(key)).collect::<Vec<_>>());
    fixture.dispatch();
    assert_eq!(fixture.hub.metrics().fallbacks.get(), u64::from(WATCHES), "in the middle of the entry");
    stream.drain();
    let all: Vec<Delivered> = keys.iter().map(|key| delivery(DeliveryKind::Put, key, 1)).collect();
    (0..WATCHES).step_by(99).for_each(|id| assert_eq!(stream.of(id), all));
}
