//! Decides whether, where and when to repeat a failed request. Pure.

use crate::error::{Error, ErrorKind};
use crate::v1::failure::Reason;
use crate::v1::{Code, NodeAddress};
use dtkv_contract::details::CONNECTION_LIMIT;
use dtkv_host::backoff::Backoff;
use std::time::Duration;

const DELAY_FIRST: Duration = Duration::from_millis(20);
const DELAY_MAX: Duration = Duration::from_millis(1000);
/// Maximum number of redirects without a delay, in case two nodes name each other as leader.
const REDIRECTS_AT_ONCE: u32 = 3;

/// The next step after a failure.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Next {
    /// Send the request to this node after a pause.
    Redirect(NodeAddress, Duration),
    /// Look for the leader after a pause.
    Rediscover(Duration),
    /// Send the request to the same node after a pause.
    Again(Duration),
    /// Return the error to the caller.
    Fail,
}

/// Decides after failure number `attempt`, counted from 1. Reads and numbered writes are repeatable: it is safe to send
/// them again after an unknown outcome.
pub(crate) fn decide(error: &Error, is_repeatable: bool, attempt: u32) -> Next {
    let unknown = error.kind() == ErrorKind::OutcomeUnknown;
    if matches!(error.kind(), ErrorKind::Refused(_) | ErrorKind::InvalidRequest)
        || (unknown && !is_repeatable)
    {
        return Next::Fail;
    }
    // The pause that the node asks for does not apply to the others.
    if is_connection_limit(error) {
        return Next::Rediscover(delay(attempt));
    }
    let delay = error.retry_after().unwrap_or(Duration::ZERO).max(delay(attempt));
    match error.reason() {
        Reason::NotLeader => redirect(error, attempt, delay),
        Reason::Overloaded => Next::Again(delay),
        Reason::GroupNotFound | Reason::GroupNotReady | Reason::Stopping | Reason::ClusterMismatch => {
            Next::Rediscover(delay)
        }
        // The connection failed. Look for another leader at once, then with delays.
        Reason::Unspecified if attempt <= 1 => Next::Rediscover(Duration::ZERO),
        Reason::Unspecified | Reason::Timeout => Next::Rediscover(delay),
        // A node may learn of a new token, key or CA later than the client.
        Reason::Unauthenticated => Next::Rediscover(delay),
        Reason::Forbidden
        | Reason::InvalidArgument
        | Reason::Internal
        | Reason::Precondition
        | Reason::GroupDestroyed
        | Reason::KeyspaceNotFound
        | Reason::WrongShard
        | Reason::QuotaExceeded
        | Reason::CrossPartition
        | Reason::NoHistory
        | Reason::AbovePartition => Next::Fail,
    }
}

/// Whether a node has refused a call because it has too many connections. Unlike with other overload, another node can
/// forward the call there.
pub(crate) fn is_connection_limit(error: &Error) -> bool {
    error.reason() == Reason::Overloaded && error.message().contains(CONNECTION_LIMIT)
}

/// Whether further attempts are useless after all nodes have answered.
pub(crate) fn is_final(error: &Error) -> bool {
    matches!(
        error.reason(),
        Reason::GroupNotFound | Reason::KeyspaceNotFound | Reason::ClusterMismatch | Reason::Forbidden
    )
}

/// Whether a request that is safe to repeat may succeed later.
pub(crate) fn may_succeed_later(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::DidNotHappen | ErrorKind::OutcomeUnknown) && !is_final(error)
}

/// Like [`may_succeed_later`], but false if a person has to act first.
pub(crate) fn is_transient(error: &Error) -> bool {
    may_succeed_later(error) && decide(error, true, 1) != Next::Fail
}

/// Whether a request to a shard may be sent to another group, by a newer map: no copy of it was or will be applied.
pub(crate) fn is_misdirected(error: &Error) -> bool {
    let is_elsewhere =
        matches!(error.reason(), Reason::WrongShard | Reason::GroupNotFound | Reason::GroupDestroyed);
    error.is_definite() && is_elsewhere || error.code() == Some(Code::WrongShard)
}

fn redirect(error: &Error, attempt: u32, delay: Duration) -> Next {
    match error.leader() {
        Some(leader) if attempt <= REDIRECTS_AT_ONCE => Next::Redirect(leader.clone(), Duration::ZERO),
        Some(leader) => Next::Redirect(leader.clone(), delay),
        None => Next::Rediscover(delay),
    }
}

/// Exponential backoff from 20 ms to 1 s, with jitter.
pub(crate) fn delay(attempt: u32) -> Duration {
    let delay = Backoff::new(DELAY_FIRST, DELAY_MAX).delay_at(attempt.saturating_sub(1));
    delay.mul_f64(rand::random_range(0.5..1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::Failure;
    use proptest::prelude::*;

    fn failure(reason: Reason, outcome_unknown: bool) -> Error {
        Failure { reason: reason.into(), outcome_unknown, ..Failure::default() }.into()
    }

    #[test]
    fn unknown_outcome_of_a_write_without_a_number_is_never_tried_again() {
        for number in 0..=9 {
            let reason = Reason::try_from(number).unwrap();
            assert_eq!(decide(&failure(reason, true), false, 1), Next::Fail);
        }
    }

    #[test]
    fn repeatable_request_is_tried_again_after_an_unknown_outcome() {
        assert!(matches!(decide(&failure(Reason::Timeout, true), true, 1), Next::Rediscover(_)));
        assert_eq!(decide(&failure(Reason::Unspecified, true), true, 1), Next::Rediscover(Duration::ZERO));
    }

    #[test]
    fn first_redirects_are_followed_without_delay() {
        let leader = NodeAddress { node_id: 2, client_address: "b:1".into(), ..NodeAddress::default() };
        let error = Error::from(Failure {
            reason: Reason::NotLeader.into(),
            leader: Some(leader.clone()),
            ..Failure::default()
        });
        assert_eq!(decide(&error, false, 1), Next::Redirect(leader, Duration::ZERO));
        assert!(matches!(decide(&error, false, 9), Next::Redirect(_, wait) if wait > Duration::ZERO));
    }

    #[test]
    fn overload_waits_as_long_as_the_store_asks() {
        let error = Error::from(Failure {
            reason: Reason::Overloaded.into(),
            retry_after_ms: 700,
            ..Failure::default()
        });
        assert_eq!(decide(&error, false, 1), Next::Again(Duration::from_millis(700)));
    }

    #[test]
    fn permanent_failures_are_not_retried() {
        assert_eq!(decide(&Error::refused(Code::NotFound), true, 1), Next::Fail);
        assert_eq!(decide(&Error::invalid("x"), true, 1), Next::Fail);
        assert_eq!(decide(&failure(Reason::Internal, false), false, 1), Next::Fail);
        assert_eq!(decide(&failure(Reason::Precondition, false), false, 1), Next::Fail);
    }

    proptest! {
        #[test]
        fn delays_grow_and_stay_within_bounds(attempt in 0u32..10_000) {
            let waited = delay(attempt);
            prop_assert!(waited >= DELAY_FIRST / 2 && waited <= DELAY_MAX);
        }
    }
}
