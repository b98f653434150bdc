//! The cost of watches grows with the bytes of events and the number of watches, whatever the keys look like
//! and however many watches share one.

use super::*;
use crate::tree::Event;
use crate::tree::tests::cost::deep_key;
use dtkv_node_base::work;

const MANY: u32 = 2_000;

fn bytes(events: &[Event]) -> usize {
    events.iter().map(Event::bytes).sum()
}

#[test]
fn events_of_deep_keys_cost_no_more_than_their_bytes() {
    let key = deep_key();
    let mut fixture = Fixture::with_history(64 << 20);
    let mut stream = Stream::new();
    fixture.watch_state(&stream, 1, &key);
    fixture.watch_events(&stream, 2, &key, None);
    stream.drain();
    for (change, kind) in [(put(&key), DeliveryKind::Put), (remove("k"), DeliveryKind::Remove)] {
        let bytes = bytes(&fixture.apply(&[change]));
        let live = work::of(|| fixture.dispatch());
        assert!(live < 2 * bytes, "{live} for {bytes} bytes of events, live");
        assert_eq!(stream.take(2), [delivery(kind, &key, fixture.index)]);
        fixture.watch_events(&stream, 3, &key, Some(fixture.index));
        let from_history = work::of(|| stream.drain());
        assert!(from_history < 4 * bytes, "{from_history} for {bytes} bytes of events, from the history");
        assert_eq!(stream.take(3), [delivery(kind, &key, fixture.index)]);
        stream.outbox.cancel(3);
    }
}

#[test]
fn the_state_of_a_deep_key_that_is_not_there_costs_a_few_looks_at_it() {
    let key = deep_key();
    let mut fixture = Fixture::new();
    fixture.apply(&[put("k.k.other")]);
    let tree = fixture.tree.0.read();
    let absent = KeyState { presence: Presence::NotExists, index: 1, lock: false };
    let looked_at = work::of(|| assert_eq!(KeyState::of(&tree, key.as_bytes()), absent));
    assert!(looked_at < 4 * key.len(), "{looked_at} for a key of {} bytes", key.len());
}

#[test]
fn each_of_many_watches_of_one_key_comes_and_goes_at_the_same_cost() {
    let fixture = Fixture::new();
    let stream = Stream::new();
    let on_one_stream = work::of(|| {
        (0..MANY).for_each(|id| fixture.watch_state(&stream, id, "a"));
        (0..MANY).for_each(|id| stream.outbox.cancel(id));
    });
    assert!(on_one_stream < 20 * MANY as usize, "{on_one_stream} on one stream");
    let on_as_many = work::of(|| {
        let streams: Vec<Stream> = (0..MANY).map(|_| Stream::new()).collect();
        streams.iter().for_each(|stream| fixture.watch_state(stream, 1, "a"));
        streams.iter().for_each(|stream| stream.outbox.close());
    });
    assert!(on_as_many < 20 * MANY as usize, "{on_as_many} on as many streams");
}

#[test]
fn an_entry_that_is_larger_than_a_response_is_told_in_several() {
    let mut fixture = Fixture::with_history(64 << 20);
    let mut stream = Stream::with(64 << 20, 0);
    let events = fixture.apply(&[put(&deep_key())]);
    fixture.watch_events(&stream, 1, "", Some(1));
    let mut largest = 0;
    while stream.delivered.len() < events.len() {
        let before = stream.dealt_with;
        stream.poll();
        largest = largest.max(stream.dealt_with - before);
    }
    assert!(largest < 256 << 10, "a response of {largest} bytes");
    let keys: Vec<&[u8]> = stream.delivered.iter().map(|(_, (_, key, _))| key.as_bytes()).collect();
    assert!(events.iter().map(|event| &event.key[..]).eq(keys), "each once and in order");
}

#[test]
fn a_value_is_sent_once_to_all_watches_of_a_stream() {
    let mut fixture = Fixture::new();
    let mut stream = Stream::new();
    for id in 0..100 {
        let keys_only = id % 2 == 0;
        let asked = WatchRequest { keys_only, ..request(id, "a", v1::WatchMode::WatchEvents, None) };
        fixture.watch(&stream, asked).unwrap();
    }
    stream.drain();
    let before = stream.dealt_with;
    let value = [b'v'; 10_000];
    fixture.apply(&[Op::new(Kind::Put, b"a", &value)]);
    fixture.dispatch();
    stream.drain();
    assert_eq!(stream.delivered.len(), 100);
    let sent = stream.dealt_with - before;
    assert!(sent < 2 * value.len() as u64, "{sent} bytes");
}
