//! Handles HTTP/1 callers that half-close their connection. Some, like `nc`, still read the answer. Most have given up,
//! and their request must not keep waiting for a leader.

use super::handlers::events;
use super::problem::ProblemDetails;
use super::routes;
use axum::http::request::Parts;
use axum::http::{Method, Version};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_net::accept::Origin;
use std::time::Duration;

/// How long a request may still take after the half-close.
const GRACE: Duration = Duration::from_millis(500);

/// Completes when a request should be abandoned. Watches and requests for a lock get no grace period, because the
/// caller might never learn of the grant.
pub fn detect<'o>(
    head: &Parts,
    origin: Option<&'o Origin>,
) -> impl Future<Output = ProblemDetails> + use<'o> {
    let presence = if head.version < Version::HTTP_2 { origin.map(|origin| &origin.presence) } else { None };
    let acquires = || {
        head.method == Method::POST
            && routes::find(&head.method, head.uri.path()).is_ok_and(|route| route.name == "Lock")
    };
    presence.inspect(|presence| presence.set_ends_with_input(events::is_watch(head) || acquires()));
    let outcome_unknown = !head.method.is_safe();
    async move {
        let Some(presence) = presence else { return std::future::pending().await };
        presence.input_ended().await;
        tokio::time::sleep(GRACE).await;
        let message = format!(
            "no answer was ready {GRACE:?} after you closed your side of the connection; keep it open"
        );
        Failure { outcome_unknown, ..Failure::new(Reason::Timeout, message) }.into()
    }
}
