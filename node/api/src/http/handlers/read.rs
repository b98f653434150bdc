//! Reads a value, or a page of a directory.

mod past;

use super::events;
use crate::calls;
use crate::calls::scan::{ScanRequest, ScanResponse};
use crate::http::conditions::Conditions;
use crate::http::exchange::Exchange;
use crate::http::parameters::{
    AFTER, ALLOW_MISSING, AT, COUNT, CURSOR, FROM, KEYS_ONLY, LIMIT, LIMIT_MAX, RECURSIVE, SEARCH, SKIP,
    TEMPORARY, WATCH,
};
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::{self, Node};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::clock;
use dtkv_text::text::slash_hint;
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;

/// A search in JSON returns a page after this time, even an empty one, so that its caller can show progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// A node and, for a directory, one page of what is below it.
#[derive(Serialize, JsonSchema)]
pub struct Found {
    #[serde(flatten)]
    node: Node,
    /// The index that the read saw.
    index: u64,
    /// Of a stale read: the highest possible age of its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_ms: Option<u64>,
    /// The moment of a read with `at`, as an index or a time in UTC. The indexes and times of its nodes are 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<String>,
    #[serde(flatten)]
    page: Option<Page>,
}

#[derive(Serialize, JsonSchema)]
struct Page {
    nodes: Vec<Node>,
    /// The `after` of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// Number of nodes that were examined for this page.
    scanned: u64,
    /// Number of their children, with `recursive`.
    discovered: u64,
    /// Number of those that passed the filters.
    matched: u32,
    /// First page of a directory above the partitions of a keyspace: for the parameter of this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

pub async fn get(exchange: Exchange) -> HttpResult {
    let Exchange { group_id, ref key, ref query, .. } = exchange;
    if query.text(AT).is_some() {
        return past::get(&exchange).await;
    }
    if query.text(WATCH).is_some() {
        return events::watch(&exchange).await;
    }
    query.refuse(&[FROM, CURSOR, ALLOW_MISSING], "without watch")?;
    if exchange.above_partitions().await?.is_some() {
        return list(&exchange).await;
    }
    let request = v1::GetRequest { group_id, key: key.clone(), consistency: query.consistency() };
    let found = exchange.call::<calls::Get>(&request).await?;
    let code = found.code();
    let v1::GetResponse { node, index, lag_ms, .. } = found;
    // With the index, the caller can watch for the key from here on.
    let missing = || {
        ProblemDetails::from(code)
            .at(key)
            .with_hint(slash_hint(key))
            .with_header("dtkv-index", index.to_string())
    };
    let mut node = node.ok_or_else(missing)?;
    let response = if Conditions::of(&exchange).is_unchanged(&node)? {
        StatusCode::NOT_MODIFIED.into_response()
    } else if node.dir {
        return list(&exchange).await;
    } else {
        value(&exchange, &mut node, index, lag_ms)?
    };
    Ok(with_node_headers(response, &node, index, lag_ms))
}

fn value(exchange: &Exchange, node: &mut v1::Node, index: u64, lag_ms: Option<u64>) -> HttpResult {
    // Refuse these parameters, or the caller would mistake the value for a count or a match.
    if exchange.query.flag(COUNT) || exchange.query.text(SEARCH).is_some_and(|text| !text.is_empty()) {
        return Err(
            ProblemDetails::invalid("this is a value; count and search need a directory").at(&node.key)
        );
    }
    if exchange.wants_json() {
        if exchange.query.flag(KEYS_ONLY) && !node.lock {
            node.value = None;
        }
        return Ok(reply::json(&Found { node: Node::from(&*node), index, lag_ms, at: None, page: None }));
    }
    Ok(value_as_body(node))
}

fn value_as_body(node: &mut v1::Node) -> Response {
    let value = node.value.take().unwrap_or_default();
    reply::typed(if tree_node::as_text(&value).is_some() { reply::TEXT } else { reply::BYTES }, value)
}

fn page_as_text(
    exchange: &Exchange,
    nodes: &[v1::Node],
    next: Option<&str>,
    cursor_bytes: usize,
) -> HttpResult {
    if next.is_some() && must_be_whole(exchange) {
        let detail = format!(
            "the listing has more than one page of {LIMIT_MAX} nodes or about 1 MiB; add ?limit={LIMIT_MAX} and follow the \
             header Link until there is none"
        );
        return Err(
            ProblemDetails::new(StatusCode::PAYLOAD_TOO_LARGE, "INVALID_ARGUMENT", detail).at(&exchange.key)
        );
    }
    let unlinked = next.filter(|next| exchange.link(next, cursor_bytes).is_none());
    let last_line = unlinked.map_or_else(String::new, |next| format!(".next\t{next}\n"));
    Ok(reply::typed(reply::TEXT, tree_node::lines(nodes) + &last_line))
}

fn with_node_headers(response: Response, node: &v1::Node, index: u64, lag_ms: Option<u64>) -> Response {
    response
        .with("etag", format_args!("\"{}\"", node.update_index))
        .with("vary", "accept")
        .with("dtkv-index", index)
        .with("dtkv-kind", tree_node::kind(node.lock, node.dir))
        .with_optional("dtkv-ttl-ms", node.ttl_remaining_ms)
        .with_optional("dtkv-owner", node.owner.as_deref().map(tree_node::hex))
        .with_optional("dtkv-lag-ms", lag_ms)
}

async fn list(exchange: &Exchange) -> HttpResult {
    let ScanResponse { directory, index, lag_ms, nodes, next, scanned, discovered, matched, cursor, .. } =
        scan(exchange).await?;
    let mut directory = directory.ok_or(Code::NotFound)?;
    let next = exchange.next_token(&next);
    let is_merged = !cursor.is_empty();
    let cursor = (is_merged && exchange.query.text(AFTER).is_none_or(|after| after.is_empty()))
        .then(|| events::write_cursor(&cursor));
    // The directory may have changed since the get.
    let is_unchanged =
        if is_merged { Conditions::is_unchanged_without_tag } else { Conditions::is_unchanged };
    let response = if is_unchanged(&Conditions::of(exchange), &directory)? {
        StatusCode::NOT_MODIFIED.into_response()
    } else if !directory.dir {
        value(exchange, &mut directory, index, lag_ms)?
    } else if exchange.wants_json() {
        let page = Page {
            nodes: nodes.iter().map(Node::from).collect(),
            next: next.clone(),
            scanned,
            discovered,
            matched,
            cursor: cursor.clone(),
        };
        let mut node = Node::from(&directory);
        if is_merged {
            node.child_count = None;
        }
        reply::json(&Found { node, index, lag_ms, at: None, page: Some(page) })
    } else if exchange.query.flag(COUNT) {
        reply::typed(reply::TEXT, format!("{matched}\n"))
    } else {
        page_as_text(exchange, &nodes, next.as_deref(), cursor.as_ref().map_or(0, String::len))?
    };
    let mut response =
        with_node_headers(response, &directory, index, lag_ms).with_optional("dtkv-cursor", cursor);
    if is_merged {
        response.headers_mut().remove("etag");
    }
    Ok(exchange.with_next_link(next.as_deref(), response))
}

pub fn limit(exchange: &Exchange) -> u32 {
    exchange.query.number(LIMIT).unwrap_or(1_000) as u32
}

/// Only a header says that a listing as text goes on. So a caller that has not asked for pages gets all, or an error.
fn must_be_whole(exchange: &Exchange) -> bool {
    !exchange.wants_json() && exchange.query.number(LIMIT).is_none() && exchange.head.method != Method::HEAD
}

fn listing_limit(exchange: &Exchange) -> u32 {
    if must_be_whole(exchange) { LIMIT_MAX } else { limit(exchange) }
}

async fn scan(exchange: &Exchange) -> Result<ScanResponse, ProblemDetails> {
    let query = &exchange.query;
    let mut request = ScanRequest {
        group_id: exchange.group_id,
        consistency: query.consistency(),
        key: exchange.key.clone(),
        after: exchange.after()?,
        recursive: query.flag(RECURSIVE),
        search: query.text(SEARCH).unwrap_or_default(),
        temporary: query.flag(TEMPORARY),
        limit: if query.flag(COUNT) { u32::MAX } else { listing_limit(exchange) },
        keys_only: query.flag(KEYS_ONLY),
        count_only: query.flag(COUNT),
        bytes_before: 0,
    };
    if !request.after.is_empty() && request.query().path(&request.after).is_none() {
        return Err(ProblemDetails::invalid(
            "after must be a whole key below the directory, or `next` of the previous page",
        ));
    }
    if let Some(skip @ 1..) = query.number(SKIP) {
        let skipped =
            steps(exchange, ScanRequest { limit: skip as u32, count_only: true, ..request.clone() }, None)
                .await?;
        if skipped.next.is_empty() {
            return Ok(ScanResponse { scanned: 0, discovered: 0, matched: 0, ..skipped });
        }
        request.after = skipped.next;
    }
    steps(exchange, request, exchange.wants_json().then_some(PROGRESS_INTERVAL)).await
}

/// Scans in steps until the page is full. The page has the index of its first step, so a watch from there misses
/// nothing.
async fn steps(
    exchange: &Exchange,
    mut request: ScanRequest,
    time_max: Option<Duration>,
) -> Result<ScanResponse, ProblemDetails> {
    let began = clock::now();
    let limit = request.limit;
    let mut page = exchange.call::<calls::Scan>(&request).await?;
    accepted(page.code(), &request.key)?;
    while !page.next.is_empty() && !page.is_full && time_max.is_none_or(|time| began.elapsed() < time) {
        // Yield, because a stale read never waits and this loop would starve other tasks.
        tokio::task::yield_now().await;
        request.after = page.next;
        request.limit = limit.saturating_sub(page.matched);
        request.bytes_before = page.bytes;
        let step = exchange.call::<calls::Scan>(&request).await?;
        accepted(step.code(), &request.key)?;
        page.nodes.extend(step.nodes);
        page.scanned += step.scanned;
        page.discovered += step.discovered;
        page.matched += step.matched;
        page.next = step.next;
        page.is_full = step.is_full;
        page.bytes = step.bytes;
    }
    Ok(page)
}
