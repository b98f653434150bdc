//! Opaque tokens that a caller gets and sends back: for pagination, and the guard of a lock.

use crate::http::exchange::Exchange;
use crate::http::parameters::{AFTER, GUARD, SKIP};
use crate::http::problem::ProblemDetails;
use crate::http::query::encode;
use crate::http::reply::Headers;
use axum::response::Response;
use bytes::Bytes;
use dtkv_contract::v1;
use dtkv_node_base::disk_format::FORMAT_ANNOTATIONS;
use dtkv_node_base::ids::NodeId;
use dtkv_node_net::transport::Feature;
use dtkv_text::url_token;
use percent_encoding::{CONTROLS, utf8_percent_encode};

/// By default, nginx has 4 KiB for all headers of a response, and answers 502 beyond that.
const HEADER_BYTES_MAX: usize = 3_000;

pub fn fits_header(value: &str) -> bool {
    value.len() <= HEADER_BYTES_MAX
}

/// A link with the same query, but for the position. Callers may send UTF-8 unencoded, and a header takes only ASCII.
fn next_link(query: &str, next: &str) -> String {
    let is_kept =
        |pair: &&str| !["", AFTER.name, SKIP.name].contains(&pair.split('=').next().unwrap_or_default());
    let kept: String = query.split('&').filter(is_kept).flat_map(|pair| [pair, "&"]).collect();
    format!("<?{}after={next}>; rel=\"next\"", utf8_percent_encode(&kept, CONTROLS))
}

impl Exchange {
    /// The token of the page after this key or continuation; None if that is empty.
    pub fn next_token(&self, after: &[u8]) -> Option<String> {
        (!after.is_empty()).then(|| if self.is_upgrading() { encode(after) } else { url_token::write(after) })
    }

    pub fn guard_token(&self, fencing_token: u64) -> String {
        if self.is_upgrading() {
            format!("{}:{fencing_token}", encode(&self.key))
        } else {
            url_token::write_guard(&self.key, fencing_token)
        }
    }

    /// Whether the next request may reach a node before 0.21.0, which reads only percent-encoded keys.
    fn is_upgrading(&self) -> bool {
        let node = &self.service.0;
        let is_earlier =
            |id: NodeId| id != node.store.node_id() && !node.transport.supports(id, Feature::UrlTokens);
        node.engine.format() < FORMAT_ANNOTATIONS
            && self.service.0.peers.nodes().iter().any(|other| is_earlier(NodeId(other.node_id)))
    }

    /// The position in the parameter `after`. Empty for the first page.
    pub fn after(&self) -> Result<Bytes, ProblemDetails> {
        let after = url_token::read(&self.query.text(AFTER).unwrap_or_default());
        after.map(Bytes::from).ok_or_else(|| {
            ProblemDetails::invalid(
                "after is damaged, or was too long for Link; send `next` from the body of the previous page",
            )
        })
    }

    pub fn guard(&self) -> Result<Option<v1::Guard>, ProblemDetails> {
        let Some(text) = self.query.text(GUARD) else { return Ok(None) };
        let (lock, fencing_token) = url_token::read_guard(&text).ok_or_else(|| {
            ProblemDetails::invalid(
                "guard must be that of a grant, or LOCK:TOKEN with the key of a lock and its fencing token",
            )
        })?;
        Ok(Some(v1::Guard { lock: lock.into(), fencing_token }))
    }

    /// The `Link` header for the next page, unless it is too long together with the header of a cursor.
    pub fn link(&self, next: &str, cursor_bytes: usize) -> Option<String> {
        let link = next_link(self.head.uri.query().unwrap_or_default(), next);
        (link.len() + cursor_bytes <= HEADER_BYTES_MAX).then_some(link)
    }

    /// Adds `Link` if another page follows. If the token does not fit, the link leads to an error: without one, callers
    /// would take this page for the last.
    pub fn with_next_link(&self, next: Option<&str>, page: Response) -> Response {
        let to_error = || "<?after=.see.body>; rel=\"next\"".to_owned();
        let cursor_bytes = page.headers().get("dtkv-cursor").map_or(0, |cursor| cursor.len());
        page.with_optional("link", next.map(|next| self.link(next, cursor_bytes).unwrap_or_else(to_error)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_with_unencoded_utf_8_keeps_its_link() {
        let page = Response::default().with("link", next_link("search=é%20a&after=old&limit=2", "new"));
        assert_eq!(page.headers()["link"], "<?search=%C3%A9%20a&limit=2&after=new>; rel=\"next\"");
    }
}
