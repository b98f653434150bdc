//! Converts failures into gRPC statuses.

use dtkv_contract::v1::failure::Reason;
use dtkv_contract::{details, v1};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use prost::Message;
use tonic::{Code, Status};

/// The gRPC code of a reason.
pub fn code(reason: Reason) -> Code {
    match reason {
        Reason::Unspecified => Code::Unknown,
        Reason::NotLeader
        | Reason::Precondition
        | Reason::GroupDestroyed
        | Reason::ClusterMismatch
        | Reason::WrongShard
        | Reason::NoHistory
        | Reason::QuotaExceeded => Code::FailedPrecondition,
        Reason::GroupNotFound | Reason::KeyspaceNotFound => Code::NotFound,
        Reason::GroupNotReady | Reason::Stopping => Code::Unavailable,
        Reason::Overloaded => Code::ResourceExhausted,
        Reason::Timeout => Code::DeadlineExceeded,
        Reason::InvalidArgument | Reason::CrossPartition | Reason::AbovePartition => Code::InvalidArgument,
        Reason::Internal => Code::Internal,
        Reason::Unauthenticated => Code::Unauthenticated,
        Reason::Forbidden => Code::PermissionDenied,
    }
}

/// The label under which a reason is counted.
pub fn label(reason: Reason) -> &'static str {
    match reason {
        Reason::Unspecified => "unspecified",
        Reason::NotLeader => "not_leader",
        Reason::GroupNotFound => "group_not_found",
        Reason::GroupNotReady => "group_not_ready",
        Reason::Overloaded => "overloaded",
        Reason::Stopping => "stopping",
        Reason::Timeout => "timeout",
        Reason::InvalidArgument => "invalid_argument",
        Reason::Internal => "internal",
        Reason::Precondition => "precondition",
        Reason::GroupDestroyed => "group_destroyed",
        Reason::Unauthenticated => "unauthenticated",
        Reason::Forbidden => "forbidden",
        Reason::ClusterMismatch => "cluster_mismatch",
        Reason::KeyspaceNotFound => "keyspace_not_found",
        Reason::WrongShard => "wrong_shard",
        Reason::QuotaExceeded => "quota_exceeded",
        Reason::CrossPartition => "cross_partition",
        Reason::AbovePartition => "above_partition",
        Reason::NoHistory => "no_history",
    }
}

/// The failure as clients get it, with the leader's address if it is known.
pub fn to_v1(failure: Failure, address: impl FnOnce(NodeId) -> Option<v1::NodeAddress>) -> v1::Failure {
    let leader = failure.leader.map(|id| match address(id) {
        // Clients do not need the peer address.
        Some(found) => v1::NodeAddress { peer_address: String::new(), ..found },
        None => v1::NodeAddress { node_id: id.0, ..Default::default() },
    });
    v1::Failure {
        reason: failure.reason.into(),
        message: failure.message,
        outcome_unknown: failure.outcome_unknown,
        leader,
        retry_after_ms: failure.retry_after_ms.unwrap_or(0),
        field: failure.field,
    }
}

/// The failure that a peer has returned.
pub fn from_v1(failure: v1::Failure) -> Failure {
    Failure {
        reason: failure.reason(),
        message: failure.message,
        outcome_unknown: failure.outcome_unknown,
        leader: failure.leader.map(|leader| NodeId(leader.node_id)),
        retry_after_ms: Some(failure.retry_after_ms).filter(|ms| *ms > 0),
        field: failure.field,
        limit: None,
    }
}

/// The format of the details in a status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DetailsFormat {
    /// A `google.rpc.Status`.
    #[default]
    Standard,
    /// The failure alone, which is all that Rust clients before 0.8.0 can read.
    FailureAlone,
}

/// Messages may quote the request. A status repeats them up to four times, and most clients accept 8 KiB of metadata.
const MESSAGE_BYTES_MAX: usize = 800;

/// The status of a call, with the failure in its details.
pub fn to_status(mut failure: v1::Failure, format: DetailsFormat) -> Status {
    if failure.message.len() > MESSAGE_BYTES_MAX {
        failure.message.replace_range(failure.message.floor_char_boundary(MESSAGE_BYTES_MAX).., "...");
    }
    let outcome = if failure.outcome_unknown { "outcome unknown" } else { "did not happen" };
    let code = code(failure.reason());
    let message = format!("{} ({outcome})", failure.message);
    match format {
        DetailsFormat::Standard => details::standard_status(code, message, &failure),
        DetailsFormat::FailureAlone => Status::with_details(code, message, failure.encode_to_vec().into()),
    }
}

/// How a call has ended, for the audit.
pub(crate) fn outcome<A>(result: &Result<A, Failure>) -> &'static str {
    match result {
        Ok(_) => "ok",
        Err(failure) if failure.outcome_unknown => "unknown",
        Err(failure) => label(failure.reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::ids::GroupId;

    const REASONS: [Reason; 20] = [
        Reason::Unspecified,
        Reason::NotLeader,
        Reason::GroupNotFound,
        Reason::GroupNotReady,
        Reason::Overloaded,
        Reason::Stopping,
        Reason::Timeout,
        Reason::InvalidArgument,
        Reason::Internal,
        Reason::Precondition,
        Reason::GroupDestroyed,
        Reason::Unauthenticated,
        Reason::Forbidden,
        Reason::ClusterMismatch,
        Reason::KeyspaceNotFound,
        Reason::WrongShard,
        Reason::QuotaExceeded,
        Reason::CrossPartition,
        Reason::AbovePartition,
        Reason::NoHistory,
    ];

    #[test]
    fn every_reason_has_a_code_and_a_label_of_its_own() {
        let mut labels: Vec<_> = REASONS.map(label).into();
        labels.sort_unstable();
        labels.dedup();
        assert_eq!(labels.len(), REASONS.len());
        assert!(REASONS.iter().all(|reason| code(*reason) != Code::Ok));
        let known = (0..100).filter(|number| Reason::try_from(*number).is_ok()).count();
        assert_eq!(known, REASONS.len(), "the list above is complete");
    }

    #[test]
    fn a_long_message_still_fits_into_the_metadata_of_clients() {
        let status = to_status(to_v1(Failure::invalid("€".repeat(9_000)), |_| None), DetailsFormat::Standard);
        let bytes: usize = status.into_http::<()>().headers().values().map(|value| value.len()).sum();
        assert!(bytes < 7 << 10, "{bytes}");
    }

    #[test]
    fn the_details_carry_the_whole_failure() {
        let failure = Failure::not_leader(GroupId(7), Some(NodeId(3)));
        let address = |id: NodeId| {
            let client_address = "c:1".to_owned();
            let peer_address = "p:2".to_owned();
            Some(v1::NodeAddress { node_id: id.0, client_address, peer_address })
        };
        let status = to_status(to_v1(failure, address), DetailsFormat::FailureAlone);
        assert_eq!(status.code(), Code::FailedPrecondition);
        let details = v1::Failure::decode(status.details()).expect("details");
        let leader = details.leader.clone().expect("a leader");
        assert_eq!((leader.node_id, leader.client_address.as_str()), (3, "c:1"));
        assert_eq!(leader.peer_address, "");
        assert!(!details.outcome_unknown && details.reason() == Reason::NotLeader);
        assert!(status.message().contains("n3 leads g7") && status.message().contains("did not happen"));
    }

    #[test]
    fn a_leader_without_address_is_named_by_its_id() {
        let failure = Failure::not_leader(GroupId(7), Some(NodeId(3))).unknown();
        let details = to_v1(failure, |_| None);
        assert_eq!(details.leader.as_ref().map(|leader| leader.node_id), Some(3));
        assert!(to_status(details, DetailsFormat::Standard).message().contains("outcome unknown"));
    }
}
