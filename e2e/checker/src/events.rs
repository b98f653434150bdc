//! Compares the events of watches with the writes: no event may be lost, repeated or out of order, unless the watch
//! reported a gap.

use crate::promise;
use anyhow::Result;
use std::collections::{BTreeMap, BTreeSet};

/// All acknowledged writes: keys and values by index.
pub type Log = BTreeMap<u64, Vec<(String, String)>>;

/// The event of a put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub key: String,
    pub value: String,
    /// The index of the write.
    pub index: u64,
    /// The index of the previous write to the key; 0 if there was none.
    pub prev_index: u64,
}

/// Everything that an event watch reported, in order.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Events in the order in which they arrived.
    pub events: Vec<Event>,
    /// First and last index of each range in which events may be missing, according to the watch.
    pub gaps: Vec<(u64, u64)>,
}

impl Seen {
    /// Compares the events below an index with the log, which must contain all writes below that index.
    ///
    /// # Errors
    /// When an event is lost, repeated, invented or out of order.
    pub fn verify(&self, log: &Log, below: u64) -> Result<()> {
        let mut reported = Log::new();
        let mut latest: BTreeMap<&str, u64> = BTreeMap::new();
        let mut before = 0;
        for event in self.events.iter().filter(|event| event.index < below) {
            let Event { key, value, index, prev_index } = event;
            promise!(*index >= before, "{key} at {index} was reported after an event at {before}");
            before = *index;
            let known = latest.insert(key, *index).unwrap_or(0);
            promise!(known < *index, "{key} was reported at {index} after {known}");
            let is_next = known == *prev_index || self.is_missing(*prev_index);
            promise!(is_next, "{key} went from {known} to {index}, not from {prev_index}");
            reported.entry(*index).or_default().push((key.clone(), value.clone()));
        }
        let indexes: BTreeSet<u64> =
            log.range(..below).map(|(index, _)| *index).chain(reported.keys().copied()).collect();
        for index in indexes {
            let sorted = |log: &Log| {
                let mut entries = log.get(&index).cloned().unwrap_or_default();
                entries.sort();
                entries
            };
            let written = sorted(log);
            let reported = sorted(&reported);
            let is_complete = written.iter().all(|one| reported.contains(one)) || self.is_missing(index);
            let is_correct =
                reported.iter().all(|one| written.contains(one)) && reported.len() <= written.len();
            promise!(
                is_complete && is_correct,
                "{written:?} was written at {index}, but the watch reported {reported:?}"
            );
        }
        Ok(())
    }

    fn is_missing(&self, index: u64) -> bool {
        self.gaps.iter().any(|(from, to)| (*from..=*to).contains(&index))
    }
}

/// Checks the states of one key that a state watch reported: indexes and values, in order.
///
/// # Errors
/// When the indexes do not increase, a state was never written, or the last state is missing.
pub fn verify_states(key: &str, states: &[(u64, String)], log: &Log) -> Result<()> {
    for pair in states.windows(2) {
        promise!(pair[0].0 < pair[1].0, "{key} went from {} to {}", pair[0].0, pair[1].0);
    }
    let written = |index: &u64| {
        let entries = log.get(index).into_iter().flatten();
        entries.filter(|(other, _)| other == key).map(|(_, value)| value).next_back()
    };
    for (index, value) in states {
        let actual = written(index);
        promise!(actual == Some(value), "{key} was reported as {value} at {index}, but was {actual:?}");
    }
    let last = log.keys().rev().find(|index| written(index).is_some());
    promise!(
        last == states.last().map(|(index, _)| index),
        "the watch did not report the last state of {key}, at {last:?}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(key: &str, value: &str, index: u64, prev_index: u64) -> Event {
        Event { key: key.to_owned(), value: value.to_owned(), index, prev_index }
    }

    fn written(entries: &[(u64, &str, &str)]) -> Log {
        let mut log = Log::new();
        for (index, key, value) in entries {
            log.entry(*index).or_default().push(((*key).to_owned(), (*value).to_owned()));
        }
        log
    }

    /// Writes to two keys. The entry at index 3 writes both.
    fn log() -> Log {
        written(&[(1, "a", "1"), (3, "a", "2"), (3, "b", "1"), (4, "b", "2"), (9, "a", "3")])
    }

    fn right() -> Seen {
        let events = vec![
            event("a", "1", 1, 0),
            event("a", "2", 3, 1),
            event("b", "1", 3, 0),
            event("b", "2", 4, 3),
            event("a", "3", 9, 3),
        ];
        Seen { events, gaps: Vec::new() }
    }

    fn complaint(change: impl FnOnce(&mut Seen)) -> String {
        let mut seen = right();
        change(&mut seen);
        seen.verify(&log(), 100).expect_err("a bad history").to_string()
    }

    #[test]
    fn events_of_all_writes_are_accepted() {
        right().verify(&log(), 100).unwrap();
        let mut early = right();
        early.events.truncate(4);
        early.verify(&log(), 9).unwrap();
    }

    #[test]
    fn lost_event_is_found() {
        assert!(complaint(|seen| drop(seen.events.remove(1))).contains("not from"));
        assert!(complaint(|seen| drop(seen.events.remove(4))).contains("written at 9"));
        let half = complaint(|seen| {
            seen.events.remove(2);
            seen.events.remove(2);
        });
        assert!(half.contains("written at 3"), "{half}");
    }

    #[test]
    fn repeated_event_is_found() {
        assert!(complaint(|seen| seen.events.insert(1, event("a", "1", 1, 0))).contains("after 1"));
    }

    #[test]
    fn events_out_of_order_are_found() {
        assert!(complaint(|seen| seen.events.swap(0, 1)).contains("not from 1"));
        assert!(complaint(|seen| seen.events.swap(3, 4)).contains("after an event at 9"));
    }

    #[test]
    fn invented_and_wrong_events_are_found() {
        assert!(complaint(|seen| seen.events.push(event("c", "x", 10, 0))).contains("written at 10"));
        assert!(complaint(|seen| seen.events[3].value = "other".to_owned()).contains("written at 4"));
        assert!(complaint(|seen| seen.events[4].prev_index = 1).contains("not from 1"));
    }

    #[test]
    fn events_may_be_missing_only_in_reported_gaps() {
        let without = |range: std::ops::Range<usize>, gap: (u64, u64)| {
            let mut seen = right();
            seen.events.drain(range);
            seen.gaps.push(gap);
            seen.verify(&log(), 100)
        };
        without(1..4, (2, 4)).unwrap();
        assert!(without(1..4, (4, 5)).is_err());
        assert!(without(1..5, (2, 4)).is_err());
        let mut invented = right();
        invented.gaps.push((2, 5));
        invented.events[3].value = "other".to_owned();
        assert!(invented.verify(&log(), 100).is_err());
    }

    #[test]
    fn states_must_be_written_in_order_and_complete_at_the_end() {
        let states = |all: &[(u64, &str)]| {
            let states: Vec<(u64, String)> =
                all.iter().map(|(index, value)| (*index, (*value).to_owned())).collect();
            verify_states("a", &states, &log())
        };
        states(&[(1, "1"), (3, "2"), (9, "3")]).unwrap();
        states(&[(1, "1"), (9, "3")]).unwrap();
        assert!(states(&[(3, "2"), (1, "1"), (9, "3")]).is_err(), "out of order");
        assert!(states(&[(1, "1"), (1, "1"), (9, "3")]).is_err(), "repeated");
        assert!(states(&[(1, "1"), (3, "2")]).is_err(), "the last one is lost");
        assert!(states(&[(4, "2"), (9, "3")]).is_err(), "of another key");
    }
}
