//! Errors of a reconcile or one of its steps.

use futures::FutureExt;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

/// An error, prefixed with the action that failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The API server refused, or could not be reached.
    #[error("{doing}: {}", message(error))]
    Api {
        /// The action that failed.
        doing: String,
        /// Error of the client library.
        error: Box<kube::Error>,
    },
    /// The API server did not answer in time; the outcome of a write is unknown.
    #[error("{doing}: the API server did not answer within {limit:?}; the outcome is unknown")]
    TimedOut {
        /// The action that failed.
        doing: String,
        /// Timeout of the call.
        limit: Duration,
    },
    /// A store node refused, or could not be reached.
    #[error("{doing}: {error}")]
    Store {
        /// The action that failed.
        doing: String,
        /// Error of the client library.
        error: dtkv_client::Error,
    },
    /// One of the operator's own objects cannot be parsed. Nothing is done, because its content is unknown.
    #[error("cannot parse {object}: {problem}")]
    Unreadable {
        /// Kind and name of the object.
        object: String,
        /// Message of the parser.
        problem: String,
    },
    /// An object with a name that the operator needs belongs to someone else. Nothing was changed.
    #[error("{0}")]
    Foreign(String),
    /// A quota would refuse an object. Nothing was changed.
    #[error("{0}")]
    OverQuota(String),
    /// A certificate or key is missing or cannot be used.
    #[error("{0}")]
    Unusable(String),
    /// The object has changed since the decision. Nothing was changed.
    #[error("{0}; reconciling again")]
    Outdated(String),
    /// Something else has to happen first. Nothing was changed.
    #[error("waiting: {0}")]
    Waiting(String),
    /// The reconcile panicked, perhaps in the middle of a step.
    #[error("the operator panicked: {0}; this is a bug: report it with the operator's log")]
    Panicked(String),
}

impl From<dtkv_credentials::Problem> for Failure {
    fn from(problem: dtkv_credentials::Problem) -> Failure {
        Failure::Unusable(problem.0)
    }
}

impl Failure {
    /// An error of a call to the API server.
    pub fn api(doing: impl fmt::Display, error: kube::Error) -> Failure {
        Failure::Api { doing: doing.to_string(), error: Box::new(error) }
    }

    /// An error of a call to a store node.
    pub fn store(doing: impl fmt::Display, error: dtkv_client::Error) -> Failure {
        Failure::Store { doing: doing.to_string(), error }
    }

    /// All values of [`Failure::reason`].
    pub const REASONS: [&str; 10] = [
        "conflict",
        "api_refused",
        "api_unreachable",
        "api_timeout",
        "store",
        "unreadable",
        "foreign",
        "outdated",
        "waiting",
        "panic",
    ];

    /// The label value for metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Failure::Api { error, .. } if is_conflict(error) => "conflict",
            Failure::Api { error, .. } => match **error {
                kube::Error::Api(_) => "api_refused",
                _ => "api_unreachable",
            },
            Failure::OverQuota(_) => "api_refused",
            Failure::TimedOut { .. } => "api_timeout",
            Failure::Store { .. } => "store",
            Failure::Unreadable { .. } | Failure::Unusable(_) => "unreadable",
            Failure::Foreign(_) => "foreign",
            Failure::Outdated(_) => "outdated",
            Failure::Waiting(_) => "waiting",
            Failure::Panicked(_) => "panic",
        }
    }

    /// Whether the API server refused or failed, so that an immediate retry is useless.
    pub fn is_refusal(&self) -> bool {
        let is_of_server =
            matches!(self, Failure::Api { .. } | Failure::TimedOut { .. } | Failure::Foreign(_));
        is_of_server && !self.is_harmless()
    }

    /// Whether retries will fail too, until a user changes an RBAC role, a policy or the CRDs.
    pub fn is_denial(&self) -> bool {
        match self {
            Failure::Api { error, .. } => matches!(code(error), Some(403 | 422)),
            Failure::Foreign(_) | Failure::OverQuota(_) => true,
            _ => false,
        }
    }

    /// Whether the operator's role lacks the permission. Refusals by a policy have the same code (403) but other
    /// messages.
    pub fn is_not_permitted(&self) -> bool {
        let Failure::Api { error, .. } = self else { return false };
        let is_of_role = |message: &str| message.contains("\" cannot ") && message.contains(" in API group ");
        matches!(&**error, kube::Error::Api(status) if status.code == 403 && is_of_role(&status.message))
    }

    /// The `kubectl` commands that create a role with these options, and bind it to the user that this failure names.
    pub fn granting(&self, namespace: &str, role: &str, options: &str) -> String {
        let text = self.to_string();
        let user =
            text.split_once("User \"").and_then(|(_, rest)| rest.split('"').next()).unwrap_or("OPERATOR");
        let create = format!("kubectl -n {namespace} create");
        format!("{create} role {role} {options} && {create} rolebinding {role} --role={role} --user={user}")
    }

    /// Whether this failure is expected: another writer was faster, or something else has to happen first.
    pub fn is_harmless(&self) -> bool {
        matches!(self.reason(), "conflict" | "outdated" | "waiting")
    }
}

/// Catches a panic in a reconcile, so that it fails only its own object, which is retried as after any other failure.
///
/// # Errors
/// The failure of the reconcile, or [`Failure::Panicked`].
pub fn catch_panic<T>(
    reconcile: impl Future<Output = Result<T, Failure>>,
) -> impl Future<Output = Result<T, Failure>> {
    AssertUnwindSafe(reconcile).catch_unwind().map(|outcome| {
        outcome.unwrap_or_else(|panic| {
            let formatted = panic.downcast_ref::<String>().map(String::as_str);
            let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
            Err(Failure::Panicked(message.unwrap_or("no message").to_owned()))
        })
    })
}

/// The message of the API server alone; the library would add the whole response.
fn message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}

/// Whether the object has changed since the caller read it.
pub fn is_conflict(error: &kube::Error) -> bool {
    code(error) == Some(409)
}

/// Whether the object does not exist.
pub fn is_not_found(error: &kube::Error) -> bool {
    code(error) == Some(404)
}

/// Whether an object with this name already exists.
pub fn already_exists(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.reason == "AlreadyExists")
}

fn code(error: &kube::Error) -> Option<u16> {
    match error {
        kube::Error::Api(status) => Some(status.code),
        _ => None,
    }
}
