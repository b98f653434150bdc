//! Watches through a node that forwards them, for a client that reaches no working replica.
//!
//! Nodes forward only `WatchState` and `WatchEvents`. So each watch gets a stream of its own, whose responses are
//! translated into those of the multiplexed `Watch` stream. The rest of the client treats it like any other stream.

use crate::error::Error;
use crate::group::unary::Kv;
use crate::metadata::SHARD_STAMP;
use crate::packed::delivery::{Delivery, DeliveryKind};
use crate::route::Hop;
use crate::v1::{self, EventKind, WatchCreate, WatchMode, WatchResponse};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tonic::{Request, Status};

/// Opens the stream for one watch. An error ends only this watch.
pub(super) fn open(
    mut kv: Kv,
    hop: Hop,
    create: WatchCreate,
) -> BoxStream<'static, Result<WatchResponse, Status>> {
    let WatchCreate { watch_id, group_id, keys_only, generation, index, .. } = create;
    let mut watch = Translator { watch_id, group_id, generation: None };
    let responses = async move {
        Ok::<_, Status>(if create.mode() == WatchMode::WatchState {
            let keys = vec![v1::WatchedKey { key: create.key, index }];
            let request = v1::WatchStateRequest { group_id, keys, keys_only, generation };
            let responses =
                kv.watch_state(stamped(hop.request(request), create.shard_stamp)).await?.into_inner();
            responses.map_ok(move |response| watch.states(&response)).boxed()
        } else {
            let cursor = index.map(|index| v1::WatchCursor { index, skip: 0, generation });
            let keys = vec![create.key];
            let kinds = create.kinds;
            let request = v1::WatchEventsRequest { group_id, keys, cursor, keys_only, kinds };
            let responses =
                kv.watch_events(stamped(hop.request(request), create.shard_stamp)).await?.into_inner();
            responses.map_ok(move |response| watch.events(&response)).boxed()
        })
    };
    stream::once(responses)
        .try_flatten()
        .map(move |next| next.or_else(|status| Ok(failed(watch_id, &status))))
        .boxed()
}

fn stamped<T>(mut request: Request<T>, stamp: u64) -> Request<T> {
    if stamp != 0 {
        request.metadata_mut().insert(SHARD_STAMP, stamp.into());
    }
    request
}

fn failed(watch_id: u32, status: &Status) -> WatchResponse {
    let error = Error::from(status);
    let failure = v1::Failure {
        reason: error.reason().into(),
        message: error.message().to_owned(),
        ..Default::default()
    };
    let ended = v1::WatchEnded { watch_ids: vec![watch_id], failure: Some(failure), ..Default::default() };
    WatchResponse { ended: vec![ended], ..Default::default() }
}

struct Translator {
    watch_id: u32,
    group_id: u32,
    /// The generation in the last response.
    generation: Option<u64>,
}

impl Translator {
    /// A response without deliveries. Every change after `index` is delivered.
    fn head(
        &mut self,
        index: u64,
        generation: u64,
        interval_ms: u32,
        end: Option<v1::WatchEnd>,
    ) -> WatchResponse {
        let watch_id = self.watch_id;
        let mut response = WatchResponse::default();
        if let Some(v1::WatchEnd { code, oldest_index, latest_index }) = end {
            let message = format!("group {} has only reached index {latest_index}", self.group_id);
            let failure = Some(v1::Failure { message, ..Default::default() });
            response.ended.push(v1::WatchEnded {
                watch_ids: vec![watch_id],
                code,
                oldest_index,
                latest_index,
                failure,
            });
        } else if self.generation.replace(generation) != Some(generation) {
            let opened =
                v1::WatchOpened { progress_interval_ms: interval_ms, window_bytes: u64::MAX, watches_max: 1 };
            response.opened = Some(opened);
            response.created.push(v1::WatchCreated { watch_id, index, generation });
        }
        response
    }

    fn states(&mut self, plain: &v1::WatchStateResponse) -> WatchResponse {
        let mut packed = Vec::new();
        for state in &plain.states {
            let kind = match (state.exists, state.dir) {
                (false, _) => DeliveryKind::StateNotExists,
                (true, true) => DeliveryKind::StateDirectory,
                (true, false) => DeliveryKind::StateValue,
            };
            let dir = state.dir;
            let index = state.index;
            let value = &state.value[..];
            Delivery { kind, dir, index, time_ms: 0, prev_index: 0, key: b"", value }
                .pack(&[self.watch_id], &mut packed);
        }
        let head = self.head(0, plain.generation, plain.progress_interval_ms, plain.end);
        WatchResponse { deliveries: packed.into(), ..head }
    }

    fn events(&mut self, plain: &v1::WatchEventsResponse) -> WatchResponse {
        let mut packed = Vec::new();
        for event in &plain.events {
            let kind = match event.kind() {
                EventKind::EventPut => DeliveryKind::Put,
                EventKind::EventRemove => DeliveryKind::Remove,
                EventKind::EventExpire => DeliveryKind::Expire,
                EventKind::EventMkdir => DeliveryKind::Mkdir,
                EventKind::EventUnspecified => continue,
            };
            let v1::WatchedEvent { dir, index, time_ms, prev_index, ref key, ref value, .. } = *event;
            Delivery { kind, dir, index, time_ms, prev_index, key, value }
                .pack(&[self.watch_id], &mut packed);
        }
        let cursor = plain.cursor.unwrap_or_default();
        let first = plain.events.first().map_or(cursor.index, |event| event.index);
        let head =
            self.head(first.saturating_sub(1), cursor.generation, plain.progress_interval_ms, plain.end);
        // More events may follow with the index of the cursor.
        let progress =
            v1::WatchProgress { group_id: self.group_id, index: cursor.index.saturating_sub(1), lag_ms: 0 };
        WatchResponse { deliveries: packed.into(), progress: vec![progress], ..head }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packed::delivery::deliveries;

    #[test]
    fn an_index_of_which_events_may_follow_is_not_reported_as_passed() {
        let mut watch = Translator { watch_id: 7, group_id: 1, generation: None };
        let event =
            |index| v1::WatchedEvent { kind: EventKind::EventPut.into(), index, ..Default::default() };
        let cursor = Some(v1::WatchCursor { index: 9, skip: 1, generation: 3 });
        let plain =
            v1::WatchEventsResponse { events: vec![event(5), event(9)], cursor, ..Default::default() };
        let first = watch.events(&plain);
        assert_eq!(first.created, [v1::WatchCreated { watch_id: 7, index: 4, generation: 3 }]);
        let indexes: Vec<u64> =
            deliveries(&first.deliveries).map(|delivery| delivery.unwrap().1.index).collect();
        assert_eq!((indexes, first.progress[0].index), (vec![5, 9], 8));
        assert!(watch.events(&plain).created.is_empty());
    }
}
