//! Watches as server-sent events. The id of an event is its cursor, which is valid on every node.

use crate::caller::Caller;
use crate::http::exchange::Exchange;
use crate::http::parameters::{
    AFTER, ALLOW_MISSING, CONSISTENCY, COUNT, CURSOR, FROM, KEYS_ONLY, LAST_EVENT_ID, LIMIT, SEARCH, SKIP,
    TEMPORARY, WATCH,
};
use crate::http::problem::ProblemDetails;
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::{self, Content, Place};
use crate::keyspace::{Address, WATCH_METHOD};
use crate::watch::plain::{Responses, StateWatch};
use axum::body::Body;
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::Response;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use dtkv_contract::keyspace::cursor::Cursor;
use dtkv_contract::v1::{self, Code, EventKind, WatchCursor};
use futures::{StreamExt, TryStreamExt, stream};
use schemars::JsonSchema;
use serde::Serialize;
use std::convert::Infallible;

/// The data of a server-sent event.
#[derive(Serialize, JsonSchema)]
pub struct Event {
    #[schemars(extend("enum" = ["put", "mkdir", "remove", "expire", "state"]))]
    event: &'static str,
    #[serde(flatten)]
    content: Content,
    /// `value`, `dir`, `lock` or `lock_entry`. Absent in the state of a key that does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    index: u64,
    /// Only in states.
    #[serde(skip_serializing_if = "Option::is_none")]
    exists: Option<bool>,
    /// Of a change: the update index before it; 0 if the node did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    prev_index: Option<u64>,
    /// Of a change: the leader's wall clock, in ms since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    /// Present if further events of the same write follow. To apply a write as a whole, wait for one without it.
    #[serde(skip_serializing_if = "Option::is_none")]
    more: Option<bool>,
    #[serde(flatten)]
    place: Place,
}

impl Event {
    fn of(change: &v1::WatchedEvent, keys_only: bool) -> Event {
        let has_value = change.kind() == EventKind::EventPut && !change.lock && !keys_only;
        Event {
            event: match change.kind() {
                EventKind::EventMkdir => "mkdir",
                EventKind::EventRemove => "remove",
                EventKind::EventExpire => "expire",
                EventKind::EventPut | EventKind::EventUnspecified => "put",
            },
            content: Content::new(&change.key, has_value.then_some(&change.value)),
            place: Place::of(change.lock, &change.value),
            kind: Some(tree_node::kind(change.lock, change.dir)),
            index: change.index,
            exists: None,
            prev_index: Some(change.prev_index),
            time_ms: Some(change.time_ms),
            more: change.more.then_some(true),
        }
    }
}

/// How long an `EventSource` waits before it connects again.
const RETRY_MS: u32 = 1_000;

pub fn is_watch(head: &Parts) -> bool {
    let mut pairs = head.uri.query().unwrap_or_default().split('&');
    head.method == Method::GET && pairs.any(|pair| pair.split('=').next() == Some(WATCH.name))
}

/// A request for `text/event-stream`, with the id that it has sent.
pub struct Source(Option<String>);

impl Source {
    pub fn of(head: &Parts) -> Option<Source> {
        let header = |name: &str| head.headers.get(name)?.to_str().ok();
        // Generated clients accept every type of the operation, also for reads.
        let is_source = is_watch(head) && header("accept")?.contains(reply::EVENTS);
        let is_ours = |id: &&str| read_id(id).is_ok() || read_cursor(id.as_bytes()).is_ok();
        is_source.then(|| Source(header(LAST_EVENT_ID.name).filter(is_ours).map(str::to_owned)))
    }
}

/// Makes an `EventSource` reconnect after a transient problem. It gives up at any status but 200, so it gets the
/// problem as a stream of one event.
pub fn make_reconnect(source: Option<Source>, problem: ProblemDetails) -> HttpResult {
    let Some(Source(id)) = source else { return Err(problem) };
    if !problem.is_transient() {
        return Err(problem);
    }
    let same_id = id.map(|id| block(&id, None)).unwrap_or_default();
    Ok(reply::typed(reply::EVENTS, format!("{same_id}retry: {RETRY_MS}\n{}", error_block(&problem))))
}

fn error_block(problem: &ProblemDetails) -> String {
    format!("event: error\ndata: {}\n", reply::line(problem))
}

pub async fn watch(exchange: &Exchange) -> HttpResult {
    let Exchange { group_id, ref key, ref query, .. } = *exchange;
    query.refuse(&[CONSISTENCY, LIMIT, AFTER, SKIP, SEARCH, TEMPORARY, COUNT], "with watch")?;
    let last = exchange.header(LAST_EVENT_ID).filter(|id| !id.is_empty());
    let is_state = query.text(WATCH).is_some_and(|mode| mode == "state");
    if !is_state && let Some(address) = exchange.above_partitions().await? {
        return watch_shards(exchange, address, last).await;
    }
    query.refuse(&[CURSOR], "within a partition, or with watch=state")?;
    let last = last.as_deref().map(read_id).transpose()?;
    let keys_only = query.flag(KEYS_ONLY);
    if is_state {
        query.refuse(&[FROM], "with watch=state")?;
        let keys = vec![v1::WatchedKey { key: key.clone(), index: last.map(|last| last.index) }];
        let request = v1::WatchStateRequest {
            group_id,
            keys,
            keys_only,
            generation: last.unwrap_or_default().generation,
        };
        return send(exchange, exchange.watch(StateWatch::new(request)).await?, move |response| {
            states(response, keys_only)
        })
        .await;
    }
    let cursor = last.or(query.number(FROM).map(|index| WatchCursor { index, ..Default::default() }));
    let request =
        v1::WatchEventsRequest { group_id, keys: vec![key.clone()], cursor, keys_only, kinds: Vec::new() };
    let mut cursor = cursor.unwrap_or_default();
    send(exchange, exchange.watch(request).await?, move |response| changes(&mut cursor, response, keys_only))
        .await
}

async fn watch_shards(exchange: &Exchange, address: &Address, last: Option<String>) -> HttpResult {
    let Exchange { service, auth, key, query, .. } = exchange;
    if query.number(FROM).is_some() {
        return Err(ProblemDetails::invalid(
            "this directory spans partitions, which have no common index; instead of from, send the cursor of its listing",
        ));
    }
    let cursor = last.map(Bytes::from).or(query.text(CURSOR)).as_deref().map(read_cursor).transpose()?;
    let keys_only = query.flag(KEYS_ONLY);
    let request = v1::WatchKeyspaceRequest {
        keys: vec![key.clone()],
        cursor: cursor.unwrap_or_default(),
        keys_only,
        kinds: Vec::new(),
    };
    let caller = Caller { allows_missing: query.flag(ALLOW_MISSING), ..exchange.caller() };
    let responses =
        service.watch_keyspace_events(address, caller, auth.for_call(WATCH_METHOD), request).await?;
    let mut last = Bytes::new();
    let mut missing = None;
    // Each id has a position for every shard, so the text of all events of a response could be very large.
    let parts =
        responses.map_ok(move |response| stream::iter(one_by_one(&mut last, response).map(Ok))).try_flatten();
    send(exchange, parts.boxed(), move |part: v1::WatchKeyspaceResponse| {
        check_end(part.end).map_err(|problem| problem.at(format!("shard {}", part.shard)))?;
        let event = part.events.first().map(|change| Event::of(change, keys_only));
        let mut text = block(&write_cursor(&part.cursor), event.as_ref());
        // A client that connects again may remember shards as missing.
        if caller.allows_missing && missing.as_ref() != Some(&part.missing_shards) {
            text +=
                &format!("event: missing\ndata: {}\n\n", serde_json::json!({"shards": part.missing_shards}));
            missing = Some(part.missing_shards);
        }
        Ok(text)
    })
    .await
}

/// Makes a response for each event. `last` is the cursor of the previous response.
fn one_by_one(
    last: &mut Bytes,
    mut response: v1::WatchKeyspaceResponse,
) -> impl Iterator<Item = v1::WatchKeyspaceResponse> + use<> {
    let mut cursor = Cursor::read(&std::mem::replace(last, response.cursor.clone())).unwrap_or_default();
    let shard = response.shard;
    let all_but_last = response.events.len().saturating_sub(1);
    let earlier = Vec::from_iter(response.events.drain(..all_but_last));
    let missing = response.missing_shards.clone();
    let alone = move |event: v1::WatchedEvent| {
        cursor.pass(shard, event.index);
        v1::WatchKeyspaceResponse {
            events: vec![event],
            cursor: cursor.to_bytes(),
            missing_shards: missing.clone(),
            ..Default::default()
        }
    };
    earlier.into_iter().map(alone).chain([response])
}

/// A problem in the first response becomes the HTTP status; a later problem becomes the last event.
async fn send<R: 'static>(
    exchange: &Exchange,
    responses: Responses<R>,
    mut show: impl FnMut(R) -> Result<String, ProblemDetails> + Send + 'static,
) -> HttpResult {
    let mut blocks = responses.map(move |response| show(response?));
    let first = blocks.next().await.transpose()?;
    let transport = exchange.service.0.transport.clone();
    let rest = blocks.inspect_err(move |problem| transport.count_refusal(problem.limit));
    let rest = rest.map(|block| block.unwrap_or_else(|problem| error_block(&problem)));
    let body = Body::from_stream(stream::iter(first).chain(rest).map(Ok::<_, Infallible>));
    // Turn off nginx's buffering, which would delay events.
    Ok(Response::new(body).with("content-type", reply::EVENTS).with("x-accel-buffering", "no"))
}

fn changes(
    cursor: &mut WatchCursor,
    response: v1::WatchEventsResponse,
    keys_only: bool,
) -> Result<String, ProblemDetails> {
    check_end(response.end)?;
    let next = response.cursor.unwrap_or_default();
    let mut text = String::new();
    for change in &response.events {
        let skip = if change.index == cursor.index { cursor.skip.saturating_add(1) } else { 1 };
        *cursor = WatchCursor { index: change.index, skip, ..next };
        text += &block(&write_id(*cursor), Some(&Event::of(change, keys_only)));
    }
    // Without events, send only a new id, so that the cursor of an idle watch does not fall out of the event history.
    Ok(if text.is_empty() { block(&write_id(next), None) } else { text })
}

fn states(response: v1::WatchStateResponse, keys_only: bool) -> Result<String, ProblemDetails> {
    check_end(response.end)?;
    let Some(state) = response.states.last() else { return Ok(":\n\n".to_owned()) };
    let has_value = state.exists && !state.dir && !state.lock && !keys_only;
    let event = Event {
        event: "state",
        content: Content::new(&state.key, has_value.then_some(&state.value)),
        place: Place::of(state.lock, &state.value),
        kind: state.exists.then_some(tree_node::kind(state.lock, state.dir)),
        index: state.index,
        exists: Some(state.exists),
        prev_index: None,
        time_ms: None,
        more: None,
    };
    Ok(block(
        &write_id(WatchCursor { index: state.index, skip: 0, generation: response.generation }),
        Some(&event),
    ))
}

fn check_end(end: Option<v1::WatchEnd>) -> Result<(), ProblemDetails> {
    let Some(end) = end else { return Ok(()) };
    Err(ProblemDetails::from(end.code()).at(match end.code() {
        Code::Compacted => format!("the event history begins at index {}", end.oldest_index),
        _ => format!("the group is at index {}", end.latest_index),
    }))
}

fn block(id: &str, event: Option<&Event>) -> String {
    let data = event.map_or_else(String::new, |event| format!("data: {}", reply::line(event)));
    format!("id: {id}\n{data}\n")
}

fn write_id(WatchCursor { index, skip, generation }: WatchCursor) -> String {
    format!("{index}-{skip}-{generation:x}")
}

/// The cursor of a watch across shards, as an id or a parameter.
pub fn write_cursor(cursor: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(cursor)
}

fn read_cursor(text: &[u8]) -> Result<Bytes, ProblemDetails> {
    let cursor = BASE64_URL_SAFE_NO_PAD.decode(text).ok().filter(|bytes| Cursor::read(bytes).is_some());
    cursor.map(Bytes::from).ok_or_else(|| {
        ProblemDetails::invalid(
            "the cursor must be that of a listing of this directory, or the id of an event",
        )
    })
}

fn read_id(id: &str) -> Result<WatchCursor, ProblemDetails> {
    let cursor = id.split_once('-').and_then(|(index, rest)| {
        let (skip, generation) = rest.split_once('-')?;
        Some(WatchCursor {
            index: index.parse().ok()?,
            skip: skip.parse().ok()?,
            generation: u64::from_str_radix(generation, 16).ok()?,
        })
    });
    cursor.ok_or_else(|| {
        ProblemDetails::invalid("Last-Event-ID must be the id of an event; to begin at an index, use ?from=")
    })
}
