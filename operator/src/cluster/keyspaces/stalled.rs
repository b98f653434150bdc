//! The condition `Stalled` of a `DtKvKeyspace`. Pure.
//!
//! Deployment tools may roll back or uninstall when `Stalled` is true, and GitOps may deliver a missing cluster or
//! allowance a moment later. So only an invalid specification stalls at once, and any other cause after a timeout. The
//! timeout starts at the condition's `lastTransitionTime`, so it survives a restart of the operator.

use super::Finding;
use super::status::{DESTROYED, INVALID, SERVING, UNKNOWN};
use dtkv_crds::DtKvKeyspaceStatus;
use dtkv_crds::condition::{self, STALLED};
use dtkv_operator_decide::decide::progress::STALLED_AFTER;
use dtkv_operator_decide::decision::{Decision, Truth};
use jiff::Timestamp;

/// The reason while the timeout is suspended, because the cluster is expected to be busy.
const WAITING_FOR_CLUSTER: &str = "WaitingForCluster";
/// The reason if the object exceeds its allowance. That resolves by itself only if the same GitOps sync raises the
/// allowance, so its timeout is short.
const EXCEEDED: &str = "AllowanceExceeded";
const EXCEEDED_SECONDS_MAX: i64 = 10;
/// The reasons of `Ready` that the cluster's own work may resolve. A restore, an upgrade or a split can take hours.
const ENDED_BY_CLUSTER: [&str; 11] = [
    UNKNOWN,
    "ChangingHistory",
    "ChangingQuota",
    "ChangingRateLimits",
    "Creating",
    "Destroying",
    "NodesTooOld",
    "RulesNotLoaded",
    "SplitPending",
    "Splitting",
    "Unavailable",
];

/// Whether the keyspaces of a cluster have to expect a wait: it is paused, or has work that has not stalled.
pub fn is_wait_expected(decision: &Decision, is_paused: bool) -> bool {
    let is_stalled = decision.conditions.iter().any(|it| it.kind == STALLED && it.status == Truth::True);
    is_paused || (decision.operation.is_some() && !is_stalled)
}

/// Sets the condition from the reason and message of `Ready`.
pub(super) fn set(status: &mut DtKvKeyspaceStatus, ready: &Finding, is_wait_expected: bool, now: Timestamp) {
    let reason = ready.0;
    let message = &ready.1;
    let reason =
        if is_wait_expected && ENDED_BY_CLUSTER.contains(&reason) { WAITING_FOR_CLUSTER } else { reason };
    let generation = status.observed_generation;
    // Another cause or another specification counts as progress.
    status
        .conditions
        .retain(|it| it.type_ != STALLED || (it.reason == reason && it.observed_generation == generation));
    let since = condition::get(&status.conditions, STALLED).map_or(now, |it| it.last_transition_time.0);
    let timeout = if reason == EXCEEDED { EXCEEDED_SECONDS_MAX } else { STALLED_AFTER as i64 };
    let has_timed_out = now.as_second() - since.as_second() >= timeout;
    let is_overdue = has_timed_out || condition::is_true(&status.conditions, STALLED);
    let cause = match reason {
        SERVING | DESTROYED | WAITING_FOR_CLUSTER => None,
        INVALID => Some(message.clone()),
        EXCEEDED => is_overdue.then(|| message.clone()),
        _ => is_overdue.then(|| format!("no progress for {} minutes: {message}", STALLED_AFTER / 60)),
    };
    let holds = cause.is_some().into();
    condition::set(
        &mut status.conditions,
        STALLED,
        holds,
        reason,
        cause.unwrap_or_default(),
        generation,
        now,
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::at;

    const TIMEOUT: i64 = STALLED_AFTER as i64;

    fn stalls(status: &mut DtKvKeyspaceStatus, reason: &'static str, is_expected: bool, second: i64) -> bool {
        set(status, &(reason, "why".to_owned()), is_expected, at(second));
        condition::is_true(&status.conditions, STALLED)
    }

    #[test]
    fn only_an_invalid_specification_stalls_at_once() {
        assert!(stalls(&mut DtKvKeyspaceStatus::default(), INVALID, true, 0));
        for reason in ["NoCluster", "NoAllowance", "QuotaRequired", "KeyspaceLost"] {
            let mut status = DtKvKeyspaceStatus::default();
            let seconds = [0, TIMEOUT - 1, TIMEOUT, TIMEOUT + 1];
            assert_eq!(seconds.map(|it| stalls(&mut status, reason, true, it)), [false, false, true, true]);
            assert!(!stalls(&mut status, "Creating", false, TIMEOUT + 2), "{reason} does not clear");
        }
    }

    #[test]
    fn an_exceeded_allowance_stalls_after_ten_seconds() {
        let mut status = DtKvKeyspaceStatus::default();
        assert_eq!([0, 9, 10].map(|it| stalls(&mut status, EXCEEDED, true, it)), [false, false, true]);
    }

    #[test]
    fn a_new_specification_gets_the_whole_timeout() {
        let mut status = DtKvKeyspaceStatus::default();
        assert_eq!([0, TIMEOUT].map(|it| stalls(&mut status, "NoAllowance", false, it)), [false, true]);
        status.observed_generation = Some(2);
        let seconds = [2 * TIMEOUT, 3 * TIMEOUT - 1, 3 * TIMEOUT];
        assert_eq!(seconds.map(|it| stalls(&mut status, "NoAllowance", false, it)), [false, false, true]);
    }

    #[test]
    fn the_timeout_begins_when_the_work_of_the_cluster_ends_or_stalls() {
        for reason in ENDED_BY_CLUSTER {
            let mut status = DtKvKeyspaceStatus::default();
            let history = [(true, 0), (true, 9 * TIMEOUT), (false, 10 * TIMEOUT), (false, 11 * TIMEOUT)];
            let stalled =
                history.map(|(is_expected, second)| stalls(&mut status, reason, is_expected, second));
            assert_eq!(stalled, [false, false, false, true], "{reason}");
        }
    }

    #[test]
    fn an_object_that_has_what_it_specifies_never_changes() {
        for reason in [SERVING, DESTROYED] {
            let mut status = DtKvKeyspaceStatus::default();
            assert!(!stalls(&mut status, reason, true, 0));
            let before = status.clone();
            assert!(!stalls(&mut status, reason, false, 9 * TIMEOUT));
            assert_eq!(status, before);
        }
    }
}
