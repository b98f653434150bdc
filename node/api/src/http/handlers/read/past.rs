//! Reads a value, or a page of a directory, as it was at an earlier moment.

use super::{Found, Page, listing_limit, must_be_whole, page_as_text, value_as_body};
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::moment::{self, PastRead};
use crate::http::parameters::{
    ALLOW_MISSING, AT, COUNT, CURSOR, FROM, KEYS_ONLY, LIMIT_MAX, RECURSIVE, SEARCH, SKIP, TEMPORARY, WATCH,
};
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::{self, Node};
use dtkv_contract::limits::LIST_BYTES_MAX;
use dtkv_contract::v1;
use prost::Message;

pub async fn get(exchange: &Exchange) -> HttpResult {
    let Exchange { group_id, ref key, ref query, .. } = *exchange;
    query.refuse(&[WATCH, FROM, CURSOR, ALLOW_MISSING, SKIP, SEARCH, TEMPORARY, COUNT], "with at")?;
    let past = PastRead::of(exchange)?;
    let moment = past.moment(AT)?;
    let consistency = query.consistency();
    let request = v1::GetAtRequest { group_id, key: key.clone(), consistency, moment };
    let found = exchange.call::<calls::GetAt>(&request).await?;
    let code = found.code();
    let v1::GetResponse { node, index, lag_ms, .. } = found;
    let at = moment::exact(moment);
    let missing = || {
        ProblemDetails::from(code)
            .at([&key[..], b" at ", at.as_deref().unwrap_or_default().as_bytes()].concat())
    };
    let mut node = node.ok_or_else(missing)?;
    let listed = if node.dir { list(exchange, &past, moment).await? } else { v1::ListResponse::default() };
    let next = past.next_token(&listed.continuation);

    let response = if exchange.wants_json() {
        if query.flag(KEYS_ONLY) {
            node.value = None;
        }
        let page = node.dir.then(|| page_of(&listed.nodes, next.clone()));
        let mut shown = Node::from(&node);
        shown.child_count = None;
        reply::json(&Found { node: shown, index, lag_ms, at: at.clone(), page })
    } else if node.dir {
        page_as_text(exchange, &listed.nodes, next.as_deref(), 0)?
    } else {
        value_as_body(&mut node)
    };
    // A past state has no ETag, so that nobody bases a conditional write on it.
    let response = response
        .with("vary", "accept")
        .with("dtkv-index", index)
        .with("dtkv-kind", tree_node::kind(false, node.dir))
        .with_optional("dtkv-at", at)
        .with_optional("dtkv-lag-ms", lag_ms);
    Ok(exchange.with_next_link(next.as_deref(), response))
}

async fn list(
    exchange: &Exchange,
    past: &PastRead<'_>,
    moment: Option<v1::Moment>,
) -> Result<v1::ListResponse, ProblemDetails> {
    let mut request = v1::ListAtRequest {
        group_id: exchange.group_id,
        key: exchange.key.clone(),
        consistency: exchange.query.consistency(),
        limit: listing_limit(exchange),
        continuation: past.continuation.clone(),
        keys_only: exchange.query.flag(KEYS_ONLY),
        recursive: exchange.query.flag(RECURSIVE),
        moment,
    };
    let mut listed = v1::ListResponse::default();
    // A page of the past may be short although more follow.
    loop {
        let page = exchange.call::<calls::ListAt>(&request).await?;
        accepted(page.code(), &exchange.key)?;
        listed.nodes.extend(page.nodes);
        listed.continuation = page.continuation;
        let is_full = listed.nodes.len() >= LIMIT_MAX as usize || listed.encoded_len() >= LIST_BYTES_MAX;
        if listed.continuation.is_empty() || is_full || !must_be_whole(exchange) {
            return Ok(listed);
        }
        request.limit = LIMIT_MAX - listed.nodes.len() as u32;
        request.continuation = listed.continuation.clone();
    }
}

fn page_of(nodes: &[v1::Node], next: Option<String>) -> Page {
    let scanned = nodes.len() as u64;
    let matched = nodes.len() as u32;
    Page {
        nodes: nodes.iter().map(Node::from).collect(),
        next,
        scanned,
        discovered: 0,
        matched,
        cursor: None,
    }
}
