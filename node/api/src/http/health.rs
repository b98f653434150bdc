//! The health check for load balancers. It needs no credentials, so its answer reveals nothing about the cluster.

use super::problem::ProblemDetails;
use super::reply::{self, HttpResult};
use crate::service::Service;
use axum::http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

pub const PATH: &str = "/v1/health";
pub const ABOUT: &str =
    "Returns 200 while this node can serve, and else 503. For load balancers; needs no credentials.";

#[derive(Serialize, JsonSchema)]
pub struct Serving {
    /// Always true.
    serving: bool,
}

/// Answers a health check. `is_late` means that the connection is beyond the node's limit.
pub fn check(service: &Service, method: &Method, is_late: bool) -> HttpResult {
    // HAProxy sends OPTIONS by default.
    if ![Method::GET, Method::HEAD, Method::OPTIONS].contains(method) {
        let allowed = "GET, HEAD, OPTIONS";
        let detail = format!("this path takes {allowed}");
        let problem = ProblemDetails::new(StatusCode::METHOD_NOT_ALLOWED, "NO_SUCH_CALL", detail);
        return Err(problem.with_header("allow", allowed.to_owned()));
    }
    // A node without a cluster is ready, so that an operator can reach it, but it has nothing for clients.
    if is_late || service.0.store.cluster_id().is_empty() || !service.is_serving() {
        let detail = "this node cannot serve now; use another one. dtkv status shows why";
        return Err(ProblemDetails::new(StatusCode::SERVICE_UNAVAILABLE, "NOT_SERVING", detail));
    }
    Ok(reply::json(&Serving { serving: true }))
}
