//! Errors in the format of the HTTP API.

use axum::response::{IntoResponse, Response};
use dtkv_client::Error;
use dtkv_client::v1::failure::Reason;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use serde::{Deserialize, Serialize};

pub const MEDIA_TYPE: &str = "application/problem+json";

/// An error of the relay or of a node.
#[derive(Debug, Deserialize, Serialize)]
pub struct RelayProblem {
    title: String,
    status: u16,
    code: String,
    detail: String,
    outcome: RelayEffect,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum RelayEffect {
    DidNotHappen,
    Unknown,
}

impl RelayProblem {
    /// A definite failure.
    pub fn new(status: StatusCode, code: &str, detail: &str) -> RelayProblem {
        RelayProblem {
            title: status.canonical_reason().unwrap_or_default().to_owned(),
            status: status.as_u16(),
            code: code.to_owned(),
            detail: detail.to_owned(),
            outcome: RelayEffect::DidNotHappen,
        }
    }

    pub fn into_error(self) -> Error {
        let reason = Reason::from_str_name(&self.code).unwrap_or_default();
        match self.outcome {
            RelayEffect::DidNotHappen => Error::did_not_happen(reason, self.detail),
            RelayEffect::Unknown => Error::outcome_unknown(reason, self.detail),
        }
    }
}

impl From<Error> for RelayProblem {
    fn from(error: Error) -> RelayProblem {
        let status = match error.reason() {
            Reason::Unauthenticated => StatusCode::UNAUTHORIZED,
            Reason::Timeout => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let outcome = if error.is_definite() { RelayEffect::DidNotHappen } else { RelayEffect::Unknown };
        RelayProblem { outcome, ..RelayProblem::new(status, error.reason().as_str_name(), error.message()) }
    }
}

impl IntoResponse for RelayProblem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let headers =
            [(CONTENT_TYPE, MEDIA_TYPE), (CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
        (status, headers, format!("{}\n", serde_json::json!(self))).into_response()
    }
}
