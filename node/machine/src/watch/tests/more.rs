//! A stream that keeps the order knows whether the entry of its last event has further ones for it.

use super::*;
use crate::tree::{Event, EventKind};
use dtkv_checker::seeds;
use dtkv_contract::key::covers;
use proptest::prelude::*;
use std::collections::BTreeSet;

const WATCHED: [&str; 2] = ["a", "b.x"];

#[derive(Clone, Debug)]
enum Step {
    /// Keys, and whether they are put or removed.
    Apply(Vec<(&'static str, bool)>),
    Dispatch,
    Poll,
    /// Continues on a new stream, as a client does after an error, and a forwarding node after each response.
    Resume,
}

fn step() -> impl Strategy<Value = Step> {
    let key = prop::sample::select(vec!["a.x", "a.y", "a", "b.x", "b.y", "b", "c", "ab"]);
    prop_oneof![
        3 => prop::collection::vec((key, prop::bool::weighted(0.7)), 1..9).prop_map(Step::Apply),
        2 => Just(Step::Dispatch),
        5 => Just(Step::Poll),
        1 => Just(Step::Resume),
    ]
}

/// Watches of the keys [`WATCHED`], and what they have got.
struct Reader {
    stream: Stream,
    only_puts: bool,
    /// The index of each received event.
    got: Vec<u64>,
}

impl Reader {
    fn new(only_puts: bool) -> Reader {
        Reader { stream: Stream::new(), only_puts, got: Vec::new() }
    }

    fn resume(&mut self, fixture: &Fixture, window: u64, queue: u64) {
        let index = self.got.last().copied().unwrap_or(1);
        let skip = self.got.iter().filter(|got| **got == index).count() as u32;
        self.stream.outbox.close();
        self.stream = Stream::with(window, queue);
        self.stream.outbox.keep_order();
        self.stream.outbox.skip(v1::WatchCursor { index, skip, generation: 0 });
        for (id, key) in (0..).zip(WATCHED) {
            let kinds = Vec::from_iter(self.only_puts.then_some(v1::EventKind::EventPut));
            let request = WatchRequest { kinds, ..request(id, key, v1::WatchMode::WatchEvents, Some(index)) };
            fixture.watch(&self.stream, request).unwrap();
        }
    }

    /// Polls once. If the response has events, returns whether more events of the last entry follow.
    fn poll(&mut self) -> Option<bool> {
        self.stream.poll();
        self.stream.outbox.acknowledge(u64::MAX);
        let delivered = std::mem::take(&mut self.stream.delivered);
        self.got.extend(delivered.iter().map(|(_, (_, _, index))| *index));
        (!delivered.is_empty()).then(|| self.stream.outbox.has_more_of_entry())
    }

    fn wants(&self, event: &Event) -> bool {
        WATCHED.iter().any(|key| covers(key.as_bytes(), &event.key))
            && (event.kind == EventKind::Put || !self.only_puts)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(seeds::at_least(512)))]

    #[test]
    fn more_is_announced_if_and_only_if_it_follows(
        steps in prop::collection::vec(step(), 1..60),
        window in prop::sample::select(vec![1u64, 100, 1 << 20]),
        queue in prop::sample::select(vec![0u64, 200, 1 << 20]),
        only_puts in any::<bool>(),
    ) {
        let (mut fixture, mut reader, mut wanted) = (Fixture::new(), Reader::new(only_puts), Vec::new());
        reader.resume(&fixture, window, queue);
        for step in steps {
            match step {
                Step::Apply(changes) => {
                    let op = |(key, is_put)| if is_put { put(key) } else { remove(key) };
                    let events = fixture.apply(&Vec::from_iter(changes.into_iter().map(op)));
                    wanted.extend(events.iter().filter(|event| reader.wants(event)).map(|_| fixture.index));
                }
                Step::Dispatch => fixture.dispatch(),
                Step::Resume => reader.resume(&fixture, window, queue),
                Step::Poll => {
                    let Some(has_more) = reader.poll() else { continue };
                    prop_assert!(wanted.starts_with(&reader.got));
                    prop_assert_eq!(has_more, wanted.get(reader.got.len()) == reader.got.last());
                }
            }
        }
    }
}

#[test]
fn the_answer_does_not_wait_for_the_hub_to_finish_the_entry() {
    for (later, follows) in [(put("b.x"), true), (put("b.y"), false), (remove("a"), false)] {
        let mut fixture = Fixture::new();
        let mut reader = Reader::new(true);
        reader.resume(&fixture, 1 << 20, 1 << 20);
        assert_eq!(reader.poll(), None);
        fixture.apply(&[put("a"), put("c"), later]);
        let batch = fixture.hub.read(1, 1).unwrap().remove(0);
        reader.stream.outbox.offer(&batch, 0, &BTreeSet::from([0]));
        assert_eq!(reader.poll(), Some(follows));
    }
}
