//! Derives the outcome of a pod that runs `dtkv backup` from its status. Pure.

use super::pod::CONTAINER;
use crate::cluster::problems::pod::of_pod;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use serde_json::Value;

/// After this many attempts, a transient failure is reported as a permanent one.
pub const ATTEMPTS: u32 = 4;
/// The exit code of a backup that is incomplete or could not prune. It counts as a success, because a retry would only
/// add another backup.
const EXIT_WITH_WARNING: i32 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The process has not started yet; with the reason, if one is known.
    Starting(Option<String>),
    Running,
    /// The process succeeded; with its result as JSON.
    Succeeded(String),
    /// The process failed. `is_final` means that there should be no further attempt.
    Failed {
        why: String,
        is_final: bool,
    },
    /// The pod was deleted or evicted.
    Gone(String),
}

impl Outcome {
    /// Evaluates the state of the backup container, not the pod's phase, because an injected sidecar keeps the pod
    /// running.
    pub fn of(pod: Option<&Pod>, now: Timestamp) -> Outcome {
        let deleted = || Outcome::Gone("its pod was deleted".to_owned());
        let Some(pod) = pod else { return deleted() };
        let status = pod.status.clone().unwrap_or_default();
        let ours = status.container_statuses.into_iter().flatten().find(|it| it.name == CONTAINER);
        let ContainerStatus { state, last_state, restart_count, .. } = ours.unwrap_or_default();
        let state = state.unwrap_or_default();
        let last = last_state.unwrap_or_default();
        let terminated = if state.running.is_none() { state.terminated.or(last.terminated) } else { None };
        match terminated {
            Some(end) if matches!(end.exit_code, 0 | EXIT_WITH_WARNING) => {
                Outcome::Succeeded(end.message.unwrap_or_default())
            }
            _ if pod.metadata.deletion_timestamp.is_some() => deleted(),
            end if status.phase.as_deref() == Some("Failed")
                && (end.is_none() || status.reason.is_some()) =>
            {
                Outcome::Gone(format!("Kubernetes has ended its pod: {}", status.message.unwrap_or_default()))
            }
            Some(end) => {
                let is_final = matches!(end.exit_code, 1 | 2) || restart_count.unsigned_abs() + 1 >= ATTEMPTS;
                Outcome::Failed { why: why(&end), is_final }
            }
            None if state.running.is_some() => Outcome::Running,
            None => Outcome::Starting(of_pod(pod, None, now).map(|problem| problem.message)),
        }
    }
}

fn why(end: &ContainerStateTerminated) -> String {
    let message = end.message.as_deref().unwrap_or_default();
    match serde_json::from_str::<Value>(message).unwrap_or_default()["error"].as_str() {
        Some(error) => error.to_owned(),
        None => {
            let reason = end.reason.as_deref().unwrap_or_default();
            let last = message.lines().last().unwrap_or_default();
            format!("its process exited with code {} ({reason}): {last}", end.exit_code)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of(mut status: Value, mut container: Value) -> Outcome {
        container["name"] = json!(CONTAINER);
        status["containerStatuses"] = json!([container]);
        Outcome::of(
            Some(&serde_json::from_value(json!({"status": status})).expect("a pod")),
            Timestamp::UNIX_EPOCH,
        )
    }

    #[test]
    fn exit_codes_and_restarts_decide_whether_a_failure_is_final() {
        let ended = |code| json!({"terminated": {"exitCode": code, "message": r#"{"error": "no"}"#}});
        let failed = |is_final| Outcome::Failed { why: "no".to_owned(), is_final };
        assert_eq!(of(json!({"phase": "Failed"}), json!({"state": ended(1)})), failed(true));
        assert_eq!(of(json!({"phase": "Failed"}), json!({"state": ended(3)})), failed(false));
        assert_eq!(of(json!({}), json!({"lastState": ended(3), "restartCount": 3})), failed(true));
        assert_eq!(of(json!({}), json!({"lastState": ended(1), "state": {"running": {}}})), Outcome::Running);
        assert!(matches!(of(json!({"phase": "Running"}), json!({"state": ended(0)})), Outcome::Succeeded(_)));
        assert!(matches!(of(json!({"phase": "Failed"}), json!({"state": ended(5)})), Outcome::Succeeded(_)));
        let evicted = json!({"phase": "Failed", "reason": "Evicted"});
        assert!(matches!(of(evicted, json!({"state": ended(137)})), Outcome::Gone(_)));
    }
}
