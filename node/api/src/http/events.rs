//! Watches as server-sent events. The id of an event is its cursor, which is valid on every node.

use super::exchange::Exchange;
use super::parameters::{
    AFTER, CONSISTENCY, COUNT, FROM, KEYS_ONLY, LAST_EVENT_ID, LIMIT, SEARCH, SKIP, TEMPORARY, WATCH,
};
use super::problem::ProblemDetails;
use super::reply::{self, Headers, HttpResult};
use super::tree_node::Content;
use crate::watch::plain::{Responses, StateWatch};
use axum::body::Body;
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
    /// `value` or `dir`. Absent in the state of a key that does not exist.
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
    let rest = blocks.map(|block| {
        block.unwrap_or_else(|problem| format!("event: error\ndata: {}\n", reply::line(&problem)))
    });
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
            content: Content::new(&change.key, &change.value),
            kind: Some(kind(change.dir)),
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
        content: Content::new(&state.key, &state.value),
        kind: state.exists.then_some(kind(state.dir)),
        index: state.index,
        exists: Some(state.exists),
        prev_index: None,
        time_ms: None,
    };
    Ok(block(WatchCursor { index: state.index, skip: 0, generation: response.generation }, Some(&event)))
}

fn kind(is_dir: bool) -> &'static str {
    if is_dir { "dir" } else { "value" }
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
