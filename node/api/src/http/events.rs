//! Watches as server-sent events. The id of an event is its cursor, which is valid on every node.

use super::exchange::Exchange;
use super::parameters::{
    AFTER, CONSISTENCY, COUNT, FROM, KEYS_ONLY, LAST_EVENT_ID, LIMIT, SEARCH, SKIP, TEMPORARY, WATCH,
};
use super::problem::ProblemDetails;
use super::reply::{self, Headers, HttpResult};
use super::tree_node::{self, Content, Place};
use crate::watch::plain::{Responses, StateWatch};
use axum::body::Body;
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::Response;
use dtkv_contract::v1::{self, Code, EventKind, WatchCursor};
use futures::{StreamExt, stream};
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
    #[serde(flatten)]
    place: Place,
}

/// How long an `EventSource` waits before it connects again.
const RETRY_MS: u32 = 1_000;

pub fn is_watch(head: &Parts) -> bool {
    let mut pairs = head.uri.query().unwrap_or_default().split('&');
    head.method == Method::GET && pairs.any(|pair| pair.split('=').next() == Some(WATCH.name))
}

/// A request for `text/event-stream`, with the cursor that it has sent.
pub struct Source(Option<WatchCursor>);

impl Source {
    pub fn of(head: &Parts) -> Option<Source> {
        let header = |name: &str| head.headers.get(name)?.to_str().ok();
        // Generated clients accept every type of the operation, also for reads.
        let is_source = is_watch(head) && header("accept")?.contains(reply::EVENTS);
        is_source.then(|| Source(header(LAST_EVENT_ID.name).and_then(|id| read_id(id).ok())))
    }
}

/// An `EventSource` gives up at any status but 200. So it gets a problem that may pass as a stream of one event.
pub fn keep_trying(source: Option<Source>, problem: ProblemDetails) -> HttpResult {
    let Some(Source(cursor)) = source.filter(|_| problem.may_pass()) else { return Err(problem) };
    let same_id = cursor.map(|cursor| block(cursor, None)).unwrap_or_default();
    Ok(reply::typed(reply::EVENTS, format!("{same_id}retry: {RETRY_MS}\n{}", error_block(&problem))))
}

fn error_block(problem: &ProblemDetails) -> String {
    format!("event: error\ndata: {}\n", reply::line(problem))
}

pub async fn watch(exchange: &Exchange) -> HttpResult {
    let Exchange { group_id, ref key, ref query, .. } = *exchange;
    query.refuse(&[CONSISTENCY, LIMIT, AFTER, SKIP, SEARCH, TEMPORARY, COUNT], "with watch")?;
    let last =
        exchange.header(LAST_EVENT_ID).filter(|id| !id.is_empty()).as_deref().map(read_id).transpose()?;
    let keys_only = query.flag(KEYS_ONLY);
    if query.text(WATCH).is_some_and(|mode| mode == "state") {
        query.refuse(&[FROM], "with watch=state")?;
        let keys = vec![v1::WatchedKey { key: key.clone(), index: last.map(|last| last.index) }];
        let request = v1::WatchStateRequest {
            group_id,
            keys,
            keys_only,
            generation: last.unwrap_or_default().generation,
        };
        return send(exchange.watch(StateWatch::new(request)).await?, states).await;
    }
    let cursor = last.or(query.number(FROM).map(|index| WatchCursor { index, ..Default::default() }));
    let request =
        v1::WatchEventsRequest { group_id, keys: vec![key.clone()], cursor, keys_only, kinds: Vec::new() };
    let mut cursor = cursor.unwrap_or_default();
    send(exchange.watch(request).await?, move |response| changes(&mut cursor, response)).await
}

/// A problem in the first response becomes the HTTP status; a later problem becomes the last event.
async fn send<R: 'static>(
    responses: Responses<R>,
    mut show: impl FnMut(R) -> Result<String, ProblemDetails> + Send + 'static,
) -> HttpResult {
    let mut blocks = responses.map(move |response| show(response?));
    let first = blocks.next().await.transpose()?;
    let rest = blocks.map(|block| block.unwrap_or_else(|problem| error_block(&problem)));
    let body = Body::from_stream(stream::iter(first).chain(rest).map(Ok::<_, Infallible>));
    // Otherwise nginx holds events back.
    Ok(Response::new(body).with("content-type", reply::EVENTS).with("x-accel-buffering", "no"))
}

fn changes(cursor: &mut WatchCursor, response: v1::WatchEventsResponse) -> Result<String, ProblemDetails> {
    check_end(response.end)?;
    let (next, mut text) = (response.cursor.unwrap_or_default(), String::new());
    for change in &response.events {
        let skip = if change.index == cursor.index { cursor.skip.saturating_add(1) } else { 1 };
        *cursor = WatchCursor { index: change.index, skip, ..next };
        let event = Event {
            event: match change.kind() {
                EventKind::EventMkdir => "mkdir",
                EventKind::EventRemove => "remove",
                EventKind::EventExpire => "expire",
                EventKind::EventPut | EventKind::EventUnspecified => "put",
            },
            content: Content::new(&change.key, if change.lock { &[] } else { &change.value }),
            place: Place::of(change.lock, &change.value),
            kind: Some(tree_node::kind(change.lock, change.dir)),
            index: change.index,
            exists: None,
            prev_index: Some(change.prev_index),
            time_ms: Some(change.time_ms),
        };
        text += &block(*cursor, Some(&event));
    }
    // The id of a quiet watch must keep up with the history.
    Ok(if text.is_empty() { block(next, None) } else { text })
}

fn states(response: v1::WatchStateResponse) -> Result<String, ProblemDetails> {
    check_end(response.end)?;
    let Some(state) = response.states.last() else { return Ok(":\n\n".to_owned()) };
    let event = Event {
        event: "state",
        content: Content::new(&state.key, if state.lock { &[] } else { &state.value }),
        place: Place::of(state.lock, &state.value),
        kind: state.exists.then_some(tree_node::kind(state.lock, state.dir)),
        index: state.index,
        exists: Some(state.exists),
        prev_index: None,
        time_ms: None,
    };
    Ok(block(WatchCursor { index: state.index, skip: 0, generation: response.generation }, Some(&event)))
}

fn check_end(end: Option<v1::WatchEnd>) -> Result<(), ProblemDetails> {
    let Some(end) = end else { return Ok(()) };
    Err(ProblemDetails::from(end.code()).at(match end.code() {
        Code::Compacted => format!("the history begins at index {}", end.oldest_index),
        _ => format!("the group is at index {}", end.latest_index),
    }))
}

fn block(WatchCursor { index, skip, generation }: WatchCursor, event: Option<&Event>) -> String {
    let data = event.map_or_else(String::new, |event| format!("data: {}", reply::line(event)));
    format!("id: {index}-{skip}-{generation:x}\n{data}\n")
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
