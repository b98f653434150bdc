//! What errors say, and what a program may do next.

use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, Failure, NodeAddress};
use dtkv_client::{Error, ErrorKind, explain};
use std::time::Duration;

/// The match is exhaustive, so `ErrorKind` must never gain a variant.
fn may_be_sent_again(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Refused(_code) => false,
        ErrorKind::InvalidRequest => false,
        ErrorKind::DidNotHappen => true,
        ErrorKind::OutcomeUnknown => false,
    }
}

#[test]
fn kinds_decide_what_to_do() {
    let refused = Error::refused(Code::NotFound);
    assert_eq!((refused.code(), refused.reason()), (Some(Code::NotFound), Reason::Unspecified));
    assert!(refused.message().contains("NOT_FOUND") && !explain(Code::NotFound).is_empty());
    let late = Error::did_not_happen(Reason::Timeout, "no leader");
    assert_eq!((late.code(), late.reason(), late.message()), (None, Reason::Timeout, "no leader"));
    let unknown = Error::outcome_unknown(Reason::Timeout, String::from("no answer"));
    assert!(unknown.to_string().starts_with("no answer") && format!("{unknown:?}").contains("no answer"));
    let invalid = Error::invalid("no such thing").context("item 3");
    assert_eq!(invalid.message(), "item 3: no such thing");

    let all = [refused, late, unknown, invalid];
    assert_eq!(all.each_ref().map(may_be_sent_again), [false, true, false, false]);
    assert_eq!(all.each_ref().map(Error::is_definite), [true, true, false, true]);
}

#[test]
fn failures_and_statuses_are_errors() {
    let leader = NodeAddress { node_id: 2, client_address: "b:1".into(), peer_address: String::new() };
    let failure = Failure {
        reason: Reason::NotLeader.into(),
        message: "n1 does not lead".to_owned(),
        leader: Some(leader.clone()),
        retry_after_ms: 20,
        ..Failure::default()
    };
    let error = Error::from(failure.clone());
    assert_eq!((error.reason(), error.leader()), (Reason::NotLeader, Some(&leader)));
    assert_eq!(error.retry_after(), Some(Duration::from_millis(20)));

    let details = prost::Message::encode_to_vec(&failure);
    let status = tonic::Status::with_details(tonic::Code::Unavailable, "n1 does not lead", details.into());
    assert_eq!(Error::from(&status).leader(), Some(&leader));
}

/// `?` turns an error into that of the program.
#[test]
fn errors_are_standard_errors() {
    let fail = || -> Result<(), Box<dyn std::error::Error + Send + Sync>> { Err(Error::invalid("no"))? };
    let error = fail().unwrap_err();
    assert!(error.downcast_ref::<Error>().is_some_and(|error| error.kind() == ErrorKind::InvalidRequest));
}
