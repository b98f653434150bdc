//! One stream of `WatchEvents` or `WatchKeyspace`. Any node serves these, and they mark the end of each write.

use super::position::{Scope, WatchCursor};
use super::registration::Spec;
use super::{Event, EventKind};
use crate::channel::{Address, StreamSlot, call_error};
use crate::error::Error;
use crate::group::Group;
use crate::retry;
use crate::route::Hop;
use crate::v1::failure::Reason;
use crate::v1::{self, WatchEventsRequest, WatchEventsResponse, WatchKeyspaceRequest, WatchKeyspaceResponse};
use bytes::Bytes;
use dtkv_contract::metadata::{MISSING_SHARDS, MISSING_SHARDS_ALLOW};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// The flags of an event that are not part of [`Event`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flags {
    /// Further events of the same write follow.
    pub has_more: bool,
    /// The node is a lock or an entry in one.
    pub is_lock: bool,
    /// See `WatchedEvent.temp`.
    pub is_temp: Option<bool>,
}

/// A response of either kind of stream.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub events: Vec<(Event, Flags)>,
    /// The shard of the events; 0 within a partition.
    pub shard: u32,
    /// The position after the events.
    pub cursor: WatchCursor,
    pub missing_shards: Vec<u32>,
    pub progress_interval: Duration,
    pub end: Option<v1::WatchEnd>,
}

/// Where a stream begins; without a cursor, with the next change.
#[derive(Clone)]
pub(super) enum Origin {
    Partition(Option<v1::WatchCursor>),
    Keyspace(Bytes),
}

pub(super) struct Stream {
    pub address: Address,
    responses: BoxStream<'static, Result<Response, Status>>,
    slot: StreamSlot,
}

impl Stream {
    /// Opens a stream, and reads its first response.
    pub async fn open(
        group: &Group,
        spec: &Spec,
        origin: Origin,
        hop: Hop,
    ) -> Result<(Stream, Response), Error> {
        let slot = group.handle.shared().channels.stream_slot(&hop.address)?;
        let keys = vec![spec.key.clone()];
        let keys_only = spec.keys_only;
        let kinds = spec.kinds.clone();
        let opened = match origin {
            Origin::Partition(cursor) => {
                let message = WatchEventsRequest { group_id: group.id(), keys, cursor, keys_only, kinds };
                let opened = slot.kv().watch_events(request(group, &hop, message)?).await;
                let convert = move |response| Response::of_partition(response, keys_only);
                opened.map(|opened| opened.into_inner().map_ok(convert).boxed())
            }
            Origin::Keyspace(cursor) => {
                let mut request =
                    request(group, &hop, WatchKeyspaceRequest { keys, cursor, keys_only, kinds })?;
                request
                    .metadata_mut()
                    .insert(MISSING_SHARDS, MetadataValue::from_static(MISSING_SHARDS_ALLOW));
                let opened = slot.kv().watch_keyspace(request).await;
                let convert = move |response| Response::of_keyspace(response, keys_only);
                opened.map(|opened| opened.into_inner().map_ok(convert).boxed())
            }
        };
        let responses = opened.map_err(|status| call_error(&hop.address, &status)).inspect_err(|error| {
            if retry::may_succeed_later(error) {
                slot.retire();
            }
        })?;
        let mut stream = Stream { address: hop.address, responses, slot };
        let first = stream.next().await?;
        Ok((stream, first))
    }

    /// Cancelled when the stream should move to a newer connection.
    pub fn replaced(&self) -> CancellationToken {
        self.slot.replaced().clone()
    }

    /// Ends the stream. Its connection stays open as long as the slot exists.
    pub fn close(self) -> StreamSlot {
        self.slot
    }

    pub async fn next(&mut self) -> Result<Response, Error> {
        match self.responses.next().await {
            Some(response) => response.map_err(|status| call_error(&self.address, &status).of_read()),
            None => Err(lost(&self.address)),
        }
    }
}

pub(super) fn lost(address: &str) -> Error {
    Error::did_not_happen(Reason::Unspecified, format!("{address} closed the stream or stopped responding"))
}

fn request<T>(group: &Group, hop: &Hop, message: T) -> Result<Request<T>, Error> {
    let mut request = hop.request(message);
    if let Some((name, value)) = group.keyspace_metadata()? {
        request.metadata_mut().insert(name, value);
    }
    Ok(request)
}

impl Response {
    fn of_partition(response: WatchEventsResponse, keys_only: bool) -> Response {
        Response {
            events: events(&response.events, keys_only),
            shard: 0,
            cursor: WatchCursor(Scope::Partition(response.cursor.unwrap_or_default())),
            missing_shards: Vec::new(),
            progress_interval: Duration::from_millis(response.progress_interval_ms.into()),
            end: response.end,
        }
    }

    fn of_keyspace(response: WatchKeyspaceResponse, keys_only: bool) -> Response {
        Response {
            events: events(&response.events, keys_only),
            shard: response.shard,
            cursor: WatchCursor(Scope::Keyspace(Bytes::copy_from_slice(&response.cursor))),
            missing_shards: response.missing_shards,
            progress_interval: Duration::from_millis(response.progress_interval_ms.into()),
            end: response.end,
        }
    }

    /// A response without events, at another position.
    pub(super) fn mark_at(&self, cursor: WatchCursor) -> Response {
        Response { events: Vec::new(), cursor, missing_shards: self.missing_shards.clone(), ..*self }
    }
}

fn events(events: &[v1::WatchedEvent], keys_only: bool) -> Vec<(Event, Flags)> {
    events.iter().filter_map(|watched| event(watched, keys_only)).collect()
}

/// Copies key and value, so that an event does not keep a whole response in memory.
fn event(watched: &v1::WatchedEvent, keys_only: bool) -> Option<(Event, Flags)> {
    let kinds = [EventKind::Put, EventKind::Remove, EventKind::Expire, EventKind::Mkdir];
    let kind = kinds.into_iter().find(|kind| watched.kind() == (*kind).into())?;
    let v1::WatchedEvent { dir, index, time_ms, prev_index, ref key, ref value, .. } = *watched;
    let key = Bytes::copy_from_slice(key);
    let value = (kind == EventKind::Put && !keys_only).then(|| Bytes::copy_from_slice(value));
    let flags = Flags { has_more: watched.more, is_lock: watched.lock, is_temp: watched.temp };
    Some((Event { kind, key, value, dir, index, time_ms, prev_index }, flags))
}
