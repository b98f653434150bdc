//! Errors, as the problem details of RFC 9457.

use super::reply::{self, Headers};
use super::tree_node::KeyName;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use dtkv_contract::v1::Code;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_net::audit::shortened;
use schemars::JsonSchema;
use serde::Serialize;

/// Why a request has failed.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub struct ProblemDetails {
    /// The name of the status.
    title: &'static str,
    status: u16,
    /// Like `NOT_FOUND` or `TIMEOUT`. Later releases add codes.
    code: &'static str,
    /// What was wrong, and what to do.
    detail: Box<str>,
    outcome: Effect,
    /// Of a batch: the code of each item.
    #[serde(skip_serializing_if = "Option::is_none")]
    codes: Option<Box<[&'static str]>>,
    /// Of a rollback: the first 100 keys whose earlier state the history lacks. It passes without them; see `except`.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<Box<[KeyName]>>,
    #[serde(skip)]
    header: Option<(&'static str, Box<str>)>,
    /// See [`Failure::limit`].
    #[serde(skip)]
    pub limit: Option<Limit>,
}

/// Whether the request has changed anything. `partial`: some items of a batch or import, or some nodes of an owner, have.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Outcome")]
enum Effect {
    DidNotHappen,
    Unknown,
    Partial,
}

impl ProblemDetails {
    /// A definite failure.
    pub fn new(status: StatusCode, code: &'static str, detail: impl Into<Box<str>>) -> ProblemDetails {
        let header = (status == StatusCode::UNAUTHORIZED).then(|| ("www-authenticate", "Bearer".into()));
        let title = status.canonical_reason().unwrap_or_default();
        let outcome = Effect::DidNotHappen;
        ProblemDetails {
            title,
            status: status.as_u16(),
            code,
            detail: detail.into(),
            outcome,
            codes: None,
            missing: None,
            header,
            limit: None,
        }
    }

    pub fn invalid(detail: impl Into<String>) -> ProblemDetails {
        Failure::invalid(detail).into()
    }

    /// Says which part of the request has failed.
    pub fn at(self, place: impl AsRef<[u8]>) -> ProblemDetails {
        match place.as_ref() {
            [] => self,
            place => {
                ProblemDetails { detail: format!("{}: {}", shortened(place), self.detail).into(), ..self }
            }
        }
    }

    /// Replaces the detail with a more exact one.
    pub fn because(self, detail: impl Into<Box<str>>) -> ProblemDetails {
        ProblemDetails { detail: detail.into(), ..self }
    }

    pub fn with_hint(self, hint: Option<&str>) -> ProblemDetails {
        let Some(hint) = hint else { return self };
        ProblemDetails { detail: format!("{}. {hint}", self.detail).into(), ..self }
    }

    pub fn lacks_group_or_keyspace(&self) -> bool {
        [Reason::GroupNotFound, Reason::KeyspaceNotFound]
            .iter()
            .any(|reason| reason.as_str_name() == self.code)
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self.status, 429 | 500 | 503 | 504)
    }

    pub fn with_header(self, name: &'static str, value: String) -> ProblemDetails {
        ProblemDetails { header: Some((name, value.into())), ..self }
    }

    pub fn partial_if(self, is_partial: bool) -> ProblemDetails {
        if is_partial { ProblemDetails { outcome: Effect::Partial, ..self } } else { self }
    }

    pub fn with_missing(self, keys: Vec<KeyName>) -> ProblemDetails {
        if keys.is_empty() {
            return self;
        }
        ProblemDetails { missing: Some(keys.into()), ..self }
            .with_hint(Some("To leave such a key as it is, add ?except=KEY"))
    }

    pub fn in_batch(self, codes: &[Code]) -> ProblemDetails {
        ProblemDetails { codes: Some(codes.iter().map(Code::as_str_name).collect()), ..self }
            .partial_if(codes.iter().copied().any(is_success))
    }
}

pub fn is_success(code: Code) -> bool {
    matches!(code, Code::Success | Code::SuccessOverwrite | Code::LockBySelf)
}

/// Turns a refusal by the store into a problem.
pub fn accepted(code: Code, place: impl AsRef<[u8]>) -> Result<(), ProblemDetails> {
    if is_success(code) { Ok(()) } else { Err(ProblemDetails::from(code).at(place)) }
}

impl From<Code> for ProblemDetails {
    fn from(code: Code) -> ProblemDetails {
        let status = match code {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::InvalidKey
            | Code::KeyTooLong
            | Code::InvalidValue
            | Code::InvalidTtl
            | Code::ClientReqError
            | Code::CrossPartition
            | Code::AbovePartition
            | Code::IndexAhead => StatusCode::BAD_REQUEST,
            Code::ValueTooLong => StatusCode::PAYLOAD_TOO_LARGE,
            Code::CasMismatch => StatusCode::PRECONDITION_FAILED,
            Code::Forbidden => StatusCode::FORBIDDEN,
            Code::Compacted => StatusCode::GONE,
            _ => StatusCode::CONFLICT,
        };
        let detail = match code {
            Code::ParentDirNotExists => {
                "the parent directory is missing; create it first or, for a key, add ?parents"
            }
            Code::HasChildren => "the directory is not empty; remove its children first, or add ?recursive",
            Code::Unrecoverable => {
                "the history cannot hold these keys, so no rollback could bring them back; if that is meant, add ?unrecoverable, \
                 or in a transaction `\"unrecoverable\": true`"
            }
            Code::IsTempNode => "the node is temporary; add ?ttl, or remove it first",
            Code::InvalidValue => {
                "values have at least 1 byte unless you add ?allow_empty; send one as the body, or add ?dir for a directory"
            }
            code => dtkv_text::explain(code),
        };
        let outcome = if code == Code::SessionExpired { Effect::Unknown } else { Effect::DidNotHappen };
        ProblemDetails { outcome, ..ProblemDetails::new(status, code.as_str_name(), detail) }
    }
}

impl From<Failure> for ProblemDetails {
    fn from(failure: Failure) -> ProblemDetails {
        let status = match failure.reason {
            Reason::InvalidArgument | Reason::CrossPartition | Reason::AbovePartition => {
                StatusCode::BAD_REQUEST
            }
            Reason::Unauthenticated => StatusCode::UNAUTHORIZED,
            Reason::Forbidden => StatusCode::FORBIDDEN,
            Reason::GroupNotFound | Reason::GroupDestroyed | Reason::KeyspaceNotFound => {
                StatusCode::NOT_FOUND
            }
            Reason::NoHistory => StatusCode::GONE,
            Reason::QuotaExceeded => StatusCode::INSUFFICIENT_STORAGE,
            Reason::ClusterMismatch | Reason::WrongShard => StatusCode::MISDIRECTED_REQUEST,
            Reason::Overloaded => StatusCode::TOO_MANY_REQUESTS,
            Reason::Internal | Reason::Unspecified => StatusCode::INTERNAL_SERVER_ERROR,
            // For calls on keys, the only precondition is that the releases of the nodes know them.
            Reason::NotLeader | Reason::GroupNotReady | Reason::Stopping | Reason::Precondition => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Reason::Timeout => StatusCode::GATEWAY_TIMEOUT,
        };
        let outcome = if failure.outcome_unknown { Effect::Unknown } else { Effect::DidNotHappen };
        let problem = ProblemDetails {
            outcome,
            limit: failure.limit,
            ..ProblemDetails::new(status, failure.reason.as_str_name(), failure.message)
        };
        match failure.retry_after_ms {
            Some(ms) => problem.with_header("retry-after", ms.div_ceil(1_000).to_string()),
            None => problem,
        }
    }
}

impl IntoResponse for ProblemDetails {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).expect("it came from a status");
        let response = (status, reply::typed(reply::PROBLEM, reply::line(&self))).into_response();
        self.header.into_iter().fold(response, |response, (name, value)| response.with(name, value))
    }
}
