//! Builds responses.

use super::problem::ProblemDetails;
use axum::http::HeaderValue;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Serialize;
use std::fmt::Display;

pub type HttpResult = Result<Response, ProblemDetails>;

pub const JSON: &str = "application/json";
pub const TEXT: &str = "text/plain; charset=utf-8";
pub const BYTES: &str = "application/octet-stream";
pub const EVENTS: &str = "text/event-stream";
pub const PROBLEM: &str = "application/problem+json";

/// A response with a content type. Its length is explicit, so that the answer to HEAD has it too.
pub fn typed(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let body = body.into();
    let length = body.len();
    body.into_response().with("content-type", content_type).with("content-length", length)
}

pub fn json(value: &impl Serialize) -> Response {
    typed(JSON, line(value))
}

pub fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("our maps have strings as keys") + "\n"
}

/// Sets headers.
pub trait Headers: Sized {
    fn with_optional(self, name: &'static str, value: Option<impl Display>) -> Self;

    fn with(self, name: &'static str, value: impl Display) -> Self {
        self.with_optional(name, Some(value))
    }
}

impl Headers for Response {
    fn with_optional(mut self, name: &'static str, value: Option<impl Display>) -> Response {
        if let Some(value) = value.and_then(|value| HeaderValue::try_from(value.to_string()).ok()) {
            self.headers_mut().insert(name, value);
        }
        self
    }
}
