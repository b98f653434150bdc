//! The details of gRPC errors: a [`Failure`] inside a `google.rpc.Status`, or a bare one as before 0.8.0.

use crate::v1::Failure;
use crate::v1::failure::Reason;
use prost::Message;
use prost_types::Any;
use std::collections::HashMap;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::pb;

const DOMAIN: &str = "dtkv.dev";
const TYPE_PREFIX: &str = "type.googleapis.com/";
const FAILURE_TYPE: &str = "dtkv.v1.Failure";

/// Part of the message of `OVERLOADED` if a node refuses a connection beyond its limit. Clients then turn to another
/// node. They recognize this text in every release, so it never changes.
pub const CONNECTION_LIMIT: &str = "client connections, which is its limit";

/// A status whose details every gRPC library can read.
pub fn standard_status(code: Code, message: String, failure: &Failure) -> Status {
    let mut details = vec![any(FAILURE_TYPE, failure), any("google.rpc.ErrorInfo", &error_info(failure))];
    if failure.retry_after_ms > 0 {
        let retry_delay = Duration::from_millis(failure.retry_after_ms.into()).try_into().ok();
        details.push(any("google.rpc.RetryInfo", &pb::RetryInfo { retry_delay }));
    }
    if failure.reason() == Reason::InvalidArgument {
        let field = failure.field.clone();
        let description = failure.message.clone();
        let violation = pb::bad_request::FieldViolation { field, description, ..Default::default() };
        details.push(any("google.rpc.BadRequest", &pb::BadRequest { field_violations: vec![violation] }));
    }
    // Libraries reject details whose code or message differs from that of the status.
    let details = pb::Status { code: code.into(), message: message.clone(), details };
    Status::with_details(code, message, details.encode_to_vec().into())
}

/// The failure in a status, in either format. `None` if the status does not come from a node.
pub fn failure_of(status: &Status) -> Option<Failure> {
    match pb::Status::decode(status.details()) {
        _ if status.details().is_empty() => None,
        Ok(standard) if is_standard(&standard, status) => {
            let is_failure = |any: &&Any| any.type_url.strip_prefix(TYPE_PREFIX) == Some(FAILURE_TYPE);
            Failure::decode(&standard.details.iter().find(is_failure)?.value[..]).ok()
        }
        _ => Failure::decode(status.details()).ok(),
    }
}

/// Whether the details are a `google.rpc.Status` rather than a bare `Failure`. Both formats begin with a number and a
/// message, so a proxy's status could be mistaken for a definite failure. The number means the same in both only for
/// `FAILED_PRECONDITION`.
fn is_standard(details: &pb::Status, status: &Status) -> bool {
    let repeats_status = details.code == i32::from(status.code()) && details.message == status.message();
    !details.details.is_empty() || repeats_status && status.code() != Code::FailedPrecondition
}

fn any(name: &str, message: &impl Message) -> Any {
    Any { type_url: format!("{TYPE_PREFIX}{name}"), value: message.encode_to_vec() }
}

fn error_info(failure: &Failure) -> pb::ErrorInfo {
    let outcome = if failure.outcome_unknown { "unknown" } else { "did_not_happen" };
    let mut metadata = HashMap::from([("outcome".to_owned(), outcome.to_owned())]);
    if let Some(leader) = &failure.leader {
        metadata.insert("leader_id".to_owned(), leader.node_id.to_string());
        if !leader.client_address.is_empty() {
            metadata.insert("leader_address".to_owned(), leader.client_address.clone());
        }
    }
    pb::ErrorInfo { reason: failure.reason().as_str_name().to_owned(), domain: DOMAIN.to_owned(), metadata }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::NodeAddress;
    use tonic_types::{ErrorDetails, StatusExt};

    fn failure(reason: Reason) -> Failure {
        Failure { reason: reason.into(), message: "why".to_owned(), ..Failure::default() }
    }

    #[test]
    fn details_are_read_in_both_formats() {
        for reason in (0..100).filter_map(|number| Reason::try_from(number).ok()) {
            for outcome_unknown in [false, true] {
                let failure = Failure { outcome_unknown, ..failure(reason) };
                let alone =
                    Status::with_details(Code::Internal, "why (outcome)", failure.encode_to_vec().into());
                let standard = standard_status(Code::Internal, "why (outcome)".to_owned(), &failure);
                assert_eq!(failure_of(&alone).as_ref(), Some(&failure));
                assert_eq!(failure_of(&standard), Some(failure));
            }
        }
    }

    #[test]
    fn details_of_a_proxy_are_no_failure() {
        for details in [ErrorDetails::new(), ErrorDetails::with_retry_info(None)] {
            assert_eq!(
                failure_of(&Status::with_error_details(Code::DeadlineExceeded, "late", details)),
                None
            );
        }
        assert_eq!(failure_of(&Status::unavailable("reset")), None);
    }

    #[test]
    fn standard_details_are_added_where_they_fit() {
        let details = |failure| standard_status(Code::Unknown, String::new(), &failure).get_error_details();
        let leader = Some(NodeAddress { node_id: 3, client_address: "c:1".to_owned(), ..Default::default() });
        let moved = details(Failure { leader, outcome_unknown: true, ..failure(Reason::NotLeader) });
        let info = moved.error_info().unwrap();
        assert_eq!((&info.reason[..], &info.domain[..]), ("NOT_LEADER", "dtkv.dev"));
        let metadata = ["outcome", "leader_id", "leader_address"].map(|key| &info.metadata[key]);
        assert_eq!(metadata, ["unknown", "3", "c:1"]);
        assert!(moved.retry_info().is_none() && moved.bad_request().is_none());

        let busy = details(Failure { retry_after_ms: 1_050, ..failure(Reason::Overloaded) });
        assert_eq!(busy.retry_info().unwrap().retry_delay, Some(Duration::from_millis(1_050)));
        let invalid = details(Failure { field: "keys".to_owned(), ..failure(Reason::InvalidArgument) });
        let violation = &invalid.bad_request().unwrap().field_violations[0];
        assert_eq!((&violation.field[..], &violation.description[..]), ("keys", "why"));
    }
}
