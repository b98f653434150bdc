//! Errors of calls, and whether the request can have taken effect.

use crate::explain;
use dtkv_contract::details;
use dtkv_contract::plan::Refusal;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Code, Failure, NodeAddress};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Kind of an [`Error`], which determines what to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The store refused the operation with this code, and changed nothing. [`explain`] describes the code.
    Refused(Code),
    /// The request breaks a rule or limit. Change it before you send it again.
    InvalidRequest,
    /// A definite failure: the request had no effect. It is safe to send it again.
    DidNotHappen,
    /// An unknown outcome: the request may have taken effect, or may still do so, even after a later read. Write again
    /// only under a condition, such as an expected index. A batch that was applied in part has this kind too; see
    /// [`Error::item_results`].
    OutcomeUnknown,
}

/// The error of a failed call. Cheap to clone.
#[derive(Clone)]
pub struct Error(Arc<Inner>);

#[derive(Clone, Debug)]
struct Inner {
    kind: ErrorKind,
    reason: Reason,
    message: String,
    leader: Option<NodeAddress>,
    retry_after: Option<Duration>,
    has_unusable_credentials: bool,
    batch_index: u64,
    item_results: Vec<Result<Code, Error>>,
}

impl Error {
    fn new(kind: ErrorKind, reason: Reason, message: impl Into<String>) -> Error {
        Error(Arc::new(Inner {
            kind,
            reason,
            message: message.into(),
            leader: None,
            retry_after: None,
            has_unusable_credentials: false,
            batch_index: 0,
            item_results: Vec::new(),
        }))
    }

    /// Creates an error for an operation that the store refused.
    pub fn refused(code: Code) -> Error {
        Error::refused_with(code, explain(code))
    }

    /// As [`Error::refused`], with the store's message in place of the explanation.
    #[doc(hidden)]
    pub fn refused_with(code: Code, message: &str) -> Error {
        let message = format!("{}: {message}", code.as_str_name());
        let reason = if code == Code::Forbidden { Reason::Forbidden } else { Reason::Unspecified };
        Error::new(ErrorKind::Refused(code), reason, message)
    }

    /// Creates an error for a request that breaks the rule in `message`.
    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::InvalidRequest, Reason::InvalidArgument, message)
    }

    /// Creates a definite failure.
    pub fn did_not_happen(reason: Reason, message: impl Into<String>) -> Error {
        Error::new(ErrorKind::DidNotHappen, reason, message)
    }

    /// Creates a failure with an unknown outcome.
    pub fn outcome_unknown(reason: Reason, message: impl Into<String>) -> Error {
        Error::new(ErrorKind::OutcomeUnknown, reason, message)
    }

    /// Returns the kind, which determines what to do next.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the code with which the store refused the operation, if it did.
    pub fn code(&self) -> Option<Code> {
        match self.0.kind {
            ErrorKind::Refused(code) => Some(code),
            _ => None,
        }
    }

    /// Returns the reason of a failure; `Unspecified` if the store refused the operation with a code. The exception is
    /// `Forbidden`, which is the reason wherever a right is missing.
    pub fn reason(&self) -> Reason {
        self.0.reason
    }

    /// Returns whether the request definitely had no effect.
    pub fn is_definite(&self) -> bool {
        self.0.kind != ErrorKind::OutcomeUnknown
    }

    /// Returns the message without the advice that `Display` appends.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the address of the leader, if the node named it.
    pub fn leader(&self) -> Option<&NodeAddress> {
        self.0.leader.as_ref()
    }

    /// Returns how long the store asks clients to wait before they try again.
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// Returns whether the client could not read or use its own credentials.
    pub fn has_unusable_credentials(&self) -> bool {
        self.0.has_unusable_credentials
    }

    #[doc(hidden)]
    pub fn unusable_credentials(message: String) -> Error {
        let inner = Arc::unwrap_or_clone(Error::invalid(message).0);
        Error(Arc::new(Inner { has_unusable_credentials: true, ..inner }))
    }

    /// Returns the result of each item of a batch of writes, in order: its code, or the failure of its shard. Empty for
    /// other calls, and for a batch that failed as a whole, so that this error applies to every item.
    pub fn item_results(&self) -> &[Result<Code, Error>] {
        &self.0.item_results
    }

    #[doc(hidden)]
    pub fn batch_index(&self) -> u64 {
        self.0.batch_index
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_item_results(self, batch_index: u64, item_results: Vec<Result<Code, Error>>) -> Error {
        Error(Arc::new(Inner { batch_index, item_results, ..Arc::unwrap_or_clone(self.0) }))
    }

    /// Returns the same error with `place` in front of its message.
    #[must_use]
    pub fn context(&self, place: impl fmt::Display) -> Error {
        let mut inner = (*self.0).clone();
        inner.message = format!("{place}: {}", inner.message);
        Error(Arc::new(inner))
    }

    /// Turns the failure of a later step of a change into an unknown outcome, because earlier steps have taken effect.
    /// `done` describes them.
    #[doc(hidden)]
    #[must_use]
    pub fn after(&self, done: impl fmt::Display) -> Error {
        let inner = Arc::unwrap_or_clone(self.context(done).0);
        Error(Arc::new(Inner { kind: ErrorKind::OutcomeUnknown, ..inner }))
    }

    /// The store no longer knows whether it applied a write.
    #[doc(hidden)]
    pub fn session_expired() -> Error {
        let message = "the store has forgotten the session of this write: it was idle for too long, was removed to \
                       make room for others, or was taken over by another client with the same id";
        Error::did_not_happen(Reason::Unspecified, message)
    }

    /// The store refused the number of a write that it had not seen before.
    #[doc(hidden)]
    pub fn number_refused() -> Error {
        let message = "the store refused the number of this write: another client with the same id has used higher \
                       numbers, or the group was created again; run only one client with this id at a time";
        Error::did_not_happen(Reason::Unspecified, message)
    }

    /// The error for a request that was routed by a stale shard map.
    #[doc(hidden)]
    pub fn wrong_shard() -> Error {
        Error::did_not_happen(Reason::WrongShard, "the shards of the keyspace have changed")
    }

    /// The failure of a repeated request whose first attempt had the unknown outcome `first`. A definite failure of
    /// the repetition does not determine the outcome of the first attempt.
    #[doc(hidden)]
    pub fn of_unknown(self, first: &Error) -> Error {
        if !self.is_definite() {
            return self;
        }
        let mut inner = (*self.0).clone();
        inner.kind = ErrorKind::OutcomeUnknown;
        inner.reason = first.reason();
        inner.message = format!("{}; sent again: {}", first.message(), inner.message);
        Error(Arc::new(inner))
    }

    /// Makes a failure definite, for a read: it has no effect, and so never an unknown outcome.
    #[doc(hidden)]
    pub fn of_read(self) -> Error {
        if self.is_definite() {
            return self;
        }
        let mut inner = (*self.0).clone();
        inner.kind = ErrorKind::DidNotHappen;
        Error(Arc::new(inner))
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        match refusal {
            Refusal::Keys(code, message) => Error::refused_with(code, &message),
            Refusal::NoHistory(message) => Error::did_not_happen(Reason::NoHistory, message),
            other => Error::invalid(other.to_string()),
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        let reason = failure.reason();
        let kind = match reason {
            _ if failure.outcome_unknown => ErrorKind::OutcomeUnknown,
            // Releases before 0.23.0 refuse the flag of an empty value with this message. The client sends nothing else
            // that causes it.
            Reason::InvalidArgument if failure.message.ends_with("does not take recursive") => {
                let message = "the node cannot store empty values; upgrade all nodes to 0.23.0 or later";
                return Error::did_not_happen(Reason::Precondition, message);
            }
            Reason::InvalidArgument => ErrorKind::InvalidRequest,
            Reason::CrossPartition => return Error::refused_with(Code::CrossPartition, &failure.message),
            Reason::AbovePartition => return Error::refused_with(Code::AbovePartition, &failure.message),
            _ => ErrorKind::DidNotHappen,
        };
        let retry_after =
            (failure.retry_after_ms > 0).then(|| Duration::from_millis(failure.retry_after_ms.into()));
        let message =
            if failure.message.is_empty() { reason.as_str_name().to_string() } else { failure.message };
        let inner = Arc::unwrap_or_clone(Error::new(kind, reason, message).0);
        Error(Arc::new(Inner { leader: failure.leader, retry_after, ..inner }))
    }
}

impl From<&tonic::Status> for Error {
    /// Uses the `Failure` in the details if there is one. Otherwise the status comes from the connection or a proxy,
    /// and is definite only for codes with which a proxy refuses a request without forwarding it.
    fn from(status: &tonic::Status) -> Error {
        details::failure_of(status).map_or_else(|| from_bare_status(status), Error::from)
    }
}

fn from_bare_status(status: &tonic::Status) -> Error {
    use tonic::Code as Grpc;
    let message = format!("gRPC {:?}: {}", status.code(), status.message());
    match status.code() {
        Grpc::InvalidArgument | Grpc::OutOfRange => Error::invalid(message),
        Grpc::Unimplemented => Error::did_not_happen(
            Reason::Unspecified,
            format!("{message}; if the node runs an earlier release, upgrade it"),
        ),
        Grpc::Unauthenticated | Grpc::PermissionDenied | Grpc::FailedPrecondition | Grpc::AlreadyExists => {
            Error::did_not_happen(Reason::Precondition, message)
        }
        Grpc::NotFound => Error::did_not_happen(Reason::GroupNotFound, message),
        // Proxies also return it for a response that is too large, after the request has happened.
        Grpc::ResourceExhausted => Error::outcome_unknown(Reason::Overloaded, message),
        Grpc::DeadlineExceeded => Error::outcome_unknown(Reason::Timeout, message),
        // How tonic reports that the deadline has passed on this side.
        Grpc::Cancelled if status.message() == tonic::TimeoutExpired(()).to_string() => {
            Error::outcome_unknown(Reason::Timeout, message)
        }
        // Only a status from the local transport has a source.
        Grpc::Unknown if std::error::Error::source(status).is_some() => Error::outcome_unknown(
            Reason::Unspecified,
            format!("the connection was lost: {}", status.message()),
        ),
        _ => Error::outcome_unknown(Reason::Unspecified, message),
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = match self.0.kind {
            ErrorKind::Refused(_) => return f.write_str(&self.0.message),
            ErrorKind::InvalidRequest => "change the request",
            ErrorKind::DidNotHappen
                if matches!(
                    self.0.reason,
                    Reason::Forbidden
                        | Reason::Unauthenticated
                        | Reason::QuotaExceeded
                        | Reason::KeyspaceNotFound
                        | Reason::NoHistory
                ) =>
            {
                "it did not happen"
            }
            ErrorKind::DidNotHappen => "it did not happen; it is safe to try again",
            ErrorKind::OutcomeUnknown if !self.0.item_results.is_empty() => {
                "the batch may be applied in part"
            }
            ErrorKind::OutcomeUnknown => {
                "the outcome is unknown, and the write can still arrive; write again only under a condition"
            }
        };
        write!(f, "{} ({advice})", self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{}: {}", self.0.kind, self.0.reason.as_str_name(), self.0.message)
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn every_code_is_explained_in_its_error_message() {
        for code in (0..=100).filter_map(|number| Code::try_from(number).ok()) {
            let error = Error::refused(code);
            assert_eq!(error.code(), Some(code));
            assert!(error.is_definite());
            assert!(error.to_string().starts_with(code.as_str_name()), "{error}");
            assert!(error.to_string().len() > code.as_str_name().len() + 3);
        }
    }

    #[test]
    fn details_of_a_status_decide_whether_it_happened() {
        let failure = Failure {
            reason: Reason::Timeout.into(),
            message: "late".into(),
            outcome_unknown: true,
            ..Failure::default()
        };
        let status = tonic::Status::with_details(
            tonic::Code::DeadlineExceeded,
            "late",
            failure.encode_to_vec().into(),
        );
        let error = Error::from(&status);
        assert_eq!(error.kind(), ErrorKind::OutcomeUnknown);
        assert_eq!(error.reason(), Reason::Timeout);
        assert_eq!(error.of_read().kind(), ErrorKind::DidNotHappen);
    }

    #[test]
    fn status_without_detail_is_unknown_unless_refused_up_front() {
        let broken = Error::from(&tonic::Status::unavailable("connection reset"));
        assert_eq!(broken.kind(), ErrorKind::OutcomeUnknown);
        let refused = Error::from(&tonic::Status::unimplemented("no such method"));
        assert_eq!(refused.kind(), ErrorKind::DidNotHappen);
    }

    #[test]
    fn exhaustion_is_definite_only_with_details() {
        let bare = Error::from(&tonic::Status::resource_exhausted("response too large"));
        assert_eq!(bare.kind(), ErrorKind::OutcomeUnknown);
        let failure = Failure { reason: Reason::Overloaded.into(), ..Failure::default() };
        let typed = details::standard_status(tonic::Code::ResourceExhausted, "busy".to_owned(), &failure);
        assert_eq!(Error::from(&typed).kind(), ErrorKind::DidNotHappen);
    }

    #[test]
    fn a_deadline_that_passes_in_the_client_is_a_timeout() {
        let error = Error::from(&tonic::Status::from_error(Box::new(tonic::TimeoutExpired(()))));
        assert_eq!((error.kind(), error.reason()), (ErrorKind::OutcomeUnknown, Reason::Timeout));
    }

    #[test]
    fn messages_end_with_advice() {
        let unknown = Error::outcome_unknown(Reason::Timeout, "no answer from n1 within 5 s");
        assert!(unknown.to_string().contains("write again only under a condition"));
        let definite = Error::did_not_happen(Reason::NotLeader, "g1 has no leader");
        assert!(definite.to_string().contains("safe to try again"));
        assert!(definite.context("put").message().starts_with("put: "));
    }
}
