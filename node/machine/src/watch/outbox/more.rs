//! Determines whether more events of the last sent entry will follow, for a stream that keeps their order.
//!
//! The hub offers events one by one, so the queue may not have all of them yet. But each event refers to its whole
//! entry, so the question can be answered without waiting.

use super::{Mode, State, bit};
use crate::tree::Event;
use crate::watch::by_key::ByKey;
use crate::watch::history::EntryEvents;

impl State {
    /// Whether a watch wants a later event of the entry than this one, which was the last to be packed.
    pub(super) fn wants_more_of(&self, batch: &EntryEvents, at: u32) -> bool {
        let rest = &batch.events[at as usize + 1..];
        match self.queue.first_index(|_| true) {
            Some(next) => next == batch.index,
            // Search only if the hub is not done yet: a search for each of many streams costs far more than the hub's
            // one pass.
            None => !rest.is_empty() && !self.has_passed(batch.index) && self.wants_any(rest),
        }
    }

    /// Whether this entry was fully read by the catch-up scan or, without a scan, dispatched by the hub.
    fn has_passed(&self, index: u64) -> bool {
        match self.catching_up.values().next() {
            Some(catch_up) => catch_up.read_through() >= index,
            None => self.watches.values().next().is_none_or(|watch| watch.hub.has_dispatched(index)),
        }
    }

    fn wants_any(&self, events: &[Event]) -> bool {
        let mut wanted = ByKey::<u8>::default();
        for watch in self.watches.values() {
            if let Mode::Events { kinds, .. } = watch.mode {
                *wanted.or_default(&watch.key) |= kinds;
            }
        }
        let is_wanted =
            |event: &Event| wanted.at_and_above(&event.key).any(|kinds| kinds & bit(event.kind as i32) != 0);
        events.iter().any(is_wanted)
    }
}
