//! The messages of `WatchEvents`.

use super::{Changes, PlainWatch, check_keys};
use crate::watch::packed::check_kinds;
use bytes::Bytes;
use dtkv_contract::v1::{self, WatchCursor, WatchEventsRequest, WatchEventsResponse};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;

impl PlainWatch for WatchEventsRequest {
    const METHOD: &str = "WatchEvents";
    type Response = WatchEventsResponse;

    fn group(&self) -> GroupId {
        GroupId(self.group_id)
    }

    fn set_group(&mut self, id: u32) {
        self.group_id = id;
    }

    fn keys(&self) -> Vec<Bytes> {
        self.keys.clone()
    }

    /// Drops the keys that others cover, so that each event is delivered once.
    fn prepare(&mut self) -> Result<(), Failure> {
        check_keys(self.keys.iter())?;
        let is_dot = |byte: &u8| *byte == b'.';
        self.keys.sort_by(|a, b| a.split(is_dot).cmp(b.split(is_dot)));
        self.keys.dedup_by(|key, above| {
            above.is_empty()
                || key.strip_prefix(&above[..]).is_some_and(|rest| rest.first().is_none_or(is_dot))
        });
        // Each key gets a copy of the kinds, so there must be few.
        check_kinds(&self.kinds)?;
        self.kinds.sort_unstable();
        self.kinds.dedup();
        Ok(())
    }

    fn watches(&self) -> Vec<v1::WatchCreate> {
        let create = |key: &Bytes| v1::WatchCreate {
            key: key.clone(),
            mode: v1::WatchMode::WatchEvents.into(),
            index: self.cursor.map(|cursor| cursor.index),
            keys_only: self.keys_only,
            kinds: self.kinds.clone(),
            generation: self.cursor.map_or(0, |cursor| cursor.generation),
            ..Default::default()
        };
        self.keys.iter().map(create).collect()
    }

    fn resumes_at(&self) -> Option<WatchCursor> {
        self.cursor
    }

    fn response(&self, changes: Changes<'_>) -> WatchEventsResponse {
        let mut cursor = self.cursor.unwrap_or(changes.start);
        let mut events = Vec::with_capacity(changes.deliveries.len());
        let mut deliveries = changes.deliveries.into_iter().peekable();
        while let Some((_, event, marks)) = deliveries.next() {
            debug_assert!(
                event.index >= cursor.index,
                "a cursor must not go back: an event of entry {} follows {cursor:?}",
                event.index
            );
            cursor.skip = if event.index == cursor.index { cursor.skip + 1 } else { 1 };
            cursor.index = event.index;
            events.push(v1::WatchedEvent {
                // The packed layout has the same numbers.
                kind: event.kind as i32,
                key: changes.packed.slice_ref(event.key),
                value: changes.packed.slice_ref(event.value),
                dir: event.dir,
                lock: marks.lock,
                temp: marks.temp,
                index: event.index,
                prev_index: event.prev_index,
                time_ms: event.time_ms,
                more: deliveries.peek().map_or(changes.has_more, |(_, next, _)| next.index == event.index),
            });
        }
        if let Some(through) = changes.progress.filter(|through| *through >= cursor.index) {
            cursor.index = through + 1;
            cursor.skip = 0;
        }
        if cursor.generation == 0 {
            cursor.generation = changes.generation;
        }
        WatchEventsResponse { events, cursor: Some(cursor), end: changes.end, ..Default::default() }
    }

    fn advance(&mut self, response: &mut WatchEventsResponse, progress_interval_ms: u32) {
        self.cursor = response.cursor;
        response.progress_interval_ms = progress_interval_ms;
    }

    fn can_wait(&self, response: &WatchEventsResponse) -> bool {
        response.events.is_empty()
    }

    fn join(_: WatchEventsResponse, next: WatchEventsResponse) -> WatchEventsResponse {
        next
    }

    fn end(response: &WatchEventsResponse) -> Option<v1::WatchEnd> {
        response.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_below_other_keys_are_dropped() {
        let prepared = |keys: &[&'static str]| {
            let keys = keys.iter().map(|key| Bytes::from(*key)).collect();
            let mut request = WatchEventsRequest { keys, ..Default::default() };
            request.prepare().unwrap();
            request.keys
        };
        assert_eq!(prepared(&["a.b", "a-b", "ab", "a", "a", "c.d.e", "c.d"]), ["a", "a-b", "ab", "c.d"]);
        assert_eq!(prepared(&["a", "", "b"]), [""]);
    }
}
