//! Watches for an index that their replica has not reached.

use super::*;

fn state(id: u32, known: u64) -> WatchRequest {
    request(id, "a", v1::WatchMode::WatchState, Some(known))
}

fn events(id: u32, from: u64) -> WatchRequest {
    request(id, "a", v1::WatchMode::WatchEvents, Some(from))
}

/// A group that is at index 5.
fn at_5() -> (Fixture, Stream) {
    let mut fixture = Fixture::new();
    (0..5).for_each(|_| drop(fixture.apply(&[put("a")])));
    (fixture, Stream::new())
}

fn end_if_unreached(ahead: &[Ahead], reached: u64) {
    ahead.iter().for_each(|watch| watch.end_if_unreached(reached));
}

#[test]
fn only_those_that_the_group_has_not_reached_either_end() {
    let (mut fixture, mut stream) = at_5();
    fixture.watch(&stream, state(1, 5)).unwrap();
    fixture.watch(&stream, events(2, 6)).unwrap();
    assert!(!fixture.hub.has_ahead(), "the last state, and the next event");
    for asked in [state(3, 6), events(4, 7), state(5, 7), events(6, 8)] {
        fixture.watch(&stream, asked).unwrap();
    }
    end_if_unreached(&fixture.hub.take_ahead(), 6);
    for _ in 0..2 {
        fixture.apply(&[put("a")]);
        fixture.dispatch();
    }
    assert_eq!(stream.take(3), [delivery(DeliveryKind::StateValue, "", 7)]);
    assert_eq!(stream.take(4), [delivery(DeliveryKind::Put, "a", 7)]);
    let ended: Vec<_> = stream.ended.iter().map(|ended| (ended.code(), ended.latest_index)).collect();
    assert_eq!(ended, [(v1::Code::IndexAhead, 6); 2]);
    let failure = stream.ended[1].failure.as_ref().unwrap();
    assert_eq!((&stream.ended[1].watch_ids[..], failure.reason()), (&[6][..], Reason::InvalidArgument));
    assert!(failure.message.contains("index 8, but g1 is only at 6"), "{}", failure.message);
    assert_eq!(fixture.hub.metrics().watches.get(), 4);
}

#[test]
fn what_is_reached_meanwhile_is_not_judged() {
    let (mut fixture, mut stream) = at_5();
    fixture.watch(&stream, events(1, 7)).unwrap();
    fixture.apply(&[put("a")]);
    assert!(fixture.hub.take_ahead().is_empty());
    fixture.watch(&stream, events(2, 9)).unwrap();
    let ahead = fixture.hub.take_ahead();
    stream.outbox.cancel(2);
    fixture.watch(&stream, events(2, 7)).unwrap();
    end_if_unreached(&ahead, 6);
    fixture.apply(&[put("a")]);
    fixture.dispatch();
    assert_eq!(stream.take(2), [delivery(DeliveryKind::Put, "a", 7)], "it only has the same id");
    assert_eq!(stream.ended.len(), 0);
}
