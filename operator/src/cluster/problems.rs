//! Problems that the decisions do not know: requests that the API server refuses (`api_server`), pods that do not run
//! (`pod`, collected by `nodes`) and volumes that do not grow. This file adds them to the conditions of a finished
//! decision, so that decisions stay pure.

pub mod api_server;
pub mod nodes;
pub mod oom_kill;
pub mod pod;

use super::apply::volume_requests::capacity;
use super::objects::Objects;
use api_server::{ApiRequest, Refusals};
use dtkv_crds::condition;
use dtkv_operator_decide::decision::{Condition, Decision, Operation, OperationKind, Truth};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use nodes::NodeProblems;

/// A problem, as conditions and events report it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterProblem {
    /// Reason as one word, the same as in Kubernetes if possible.
    pub reason: &'static str,
    /// Explanation for users, in one line.
    pub message: String,
}

impl ClusterProblem {
    fn new(reason: &'static str, message: impl Into<String>) -> ClusterProblem {
        ClusterProblem { reason, message: message.into() }
    }
}

/// All problems of a cluster; `volume_bytes` is the specified size of volumes.
pub fn all(
    objects: &Objects,
    refusals: &Refusals,
    of_nodes: &NodeProblems,
    volume_bytes: u64,
) -> Vec<ClusterProblem> {
    let refused = refusals.lasting().map(|message| ClusterProblem { reason: "Refused", message });
    let small = objects.volumes.iter().filter_map(|(node, claim)| {
        // The error does not matter once the volume has the specified size.
        let why = resize_error(claim).filter(|_| capacity(claim).is_none_or(|has| has < volume_bytes))?;
        let message = format!("the volume of node {node} does not grow: {why}");
        Some(ClusterProblem { reason: "VolumeResizeFailed", message })
    });
    refused.chain(small).chain(of_nodes.lasting()).collect()
}

/// The storage driver's error for a volume that it could not expand.
pub(super) fn resize_error(claim: &PersistentVolumeClaim) -> Option<String> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    let is_error = |kind: &str| matches!(kind, "ControllerResizeError" | "NodeResizeError");
    let error = conditions.find(|condition| is_error(&condition.type_) && condition.status == "True")?;
    Some(error.message.clone().unwrap_or_default())
}

/// Adds the problems to the condition `Degraded`.
pub fn degrade(decision: &mut Decision, problems: &[ClusterProblem]) {
    let Some(first) = problems.first() else { return };
    let messages: Vec<&str> = problems.iter().map(|problem| problem.message.as_str()).collect();
    let said = messages.join("; ");
    for degraded in of_kind(decision, condition::DEGRADED) {
        if degraded.status == Truth::True {
            degraded.message = format!("{}; {said}", degraded.message);
        } else {
            (degraded.reason, degraded.message) = (first.reason, said.clone());
        }
        degraded.status = Truth::True;
    }
}

/// Adds the problems of pods to the operation that waits for them and to the condition `Ready`; only to the latter
/// while the cluster is paused.
pub fn explain(decision: &mut Decision, of_nodes: &NodeProblems, is_paused: bool) {
    let Some(text) = of_nodes.text() else { return };
    let waits = |operation: &&mut Operation| !operation.waiting_for.is_empty() && !is_paused;
    let waiting = decision.operation.as_mut().filter(waits);
    if let Some(operation) = waiting {
        operation.waiting_for = format!("{}; {text}", operation.waiting_for);
        for progressing in of_kind(decision, condition::PROGRESSING) {
            progressing.message = format!("{}; {text}", progressing.message);
        }
    }
    for ready in of_kind(decision, condition::READY).filter(|ready| ready.status != Truth::True) {
        ready.message = format!("{}; {text}", ready.message);
    }
}

/// Sets `Ready` to false while the specification is invalid (`spec_error`) or the API server refuses services and
/// configuration. If the cluster is not ready for another reason, these come first in the message.
pub fn hold_ready(decision: &mut Decision, refusals: &Refusals, spec_error: Option<&str>) {
    let refused = refusals.lasting_of(&ApiRequest::Objects).map(|why| ("Refused", why));
    let invalid = spec_error.map(|spec_error| ("InvalidSpecification", spec_error.to_owned()));
    for ready in of_kind(decision, condition::READY) {
        if ready.status == Truth::True {
            if let Some((reason, message)) = invalid.clone().or(refused.clone()) {
                (ready.status, ready.reason, ready.message) = (Truth::False, reason, message);
            }
            continue;
        }
        if let Some((reason, _)) = invalid.as_ref().filter(|_| ready.status == Truth::False) {
            ready.reason = reason;
        }
        let all = spec_error.map(str::to_owned).into_iter().chain(refusals.lasting());
        ready.message = all.chain([ready.message.clone()]).collect::<Vec<_>>().join("; ");
    }
}

/// Drops all steps of the decision, and reports what it waits for.
pub fn hold_back(decision: &mut Decision, waits_for: &str) {
    decision.steps.clear();
    if let Some(operation) = &mut decision.operation {
        operation.kind = OperationKind::Frozen;
        operation.step = "leave everything as it is".to_owned();
        operation.waiting_for = waits_for.to_owned();
    }
    for progressing in of_kind(decision, condition::PROGRESSING) {
        progressing.status = Truth::False;
        progressing.reason = OperationKind::Frozen.reason();
        progressing.message = format!("waiting for {waits_for}");
    }
}

fn of_kind<'a>(decision: &'a mut Decision, kind: &'a str) -> impl Iterator<Item = &'a mut Condition> {
    decision.conditions.iter_mut().filter(move |condition| condition.kind == kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn decision(status: Truth) -> Decision {
        let message = "node 1 away".to_owned();
        let degraded = Condition { kind: condition::DEGRADED, status, reason: "NodeDown", message };
        Decision { conditions: vec![degraded], ..Decision::default() }
    }

    #[test]
    fn problems_are_added_to_existing_ones() {
        let quota = ClusterProblem { reason: "Refused", message: "exceeded quota".to_owned() };
        for (status, reason, message) in [
            (Truth::True, "NodeDown", "node 1 away; exceeded quota"),
            (Truth::False, "Refused", "exceeded quota"),
            (Truth::Unknown, "Refused", "exceeded quota"),
        ] {
            let mut decision = decision(status);
            degrade(&mut decision, std::slice::from_ref(&quota));
            let degraded = &decision.conditions[0];
            assert_eq!((degraded.status, degraded.reason), (Truth::True, reason));
            assert_eq!(degraded.message, message);
        }
        let mut fine = decision(Truth::False);
        degrade(&mut fine, &[]);
        assert_eq!(fine, decision(Truth::False));
    }

    #[test]
    fn a_cluster_is_not_ready_while_its_specification_is_not_valid() {
        let ready = |status| {
            let (kind, reason, message) = (condition::READY, "R", "m".to_owned());
            Decision { conditions: vec![Condition { kind, status, reason, message }], ..Decision::default() }
        };
        let mut decision = ready(Truth::True);
        hold_ready(&mut decision, &Refusals::default(), None);
        assert_eq!(decision, ready(Truth::True));
        hold_ready(&mut decision, &Refusals::default(), Some("too much"));
        let held = &decision.conditions[0];
        assert_eq!((held.status, held.reason), (Truth::False, "InvalidSpecification"));
        let mut unknown = ready(Truth::Unknown);
        hold_ready(&mut unknown, &Refusals::default(), Some("too much"));
        let held = &unknown.conditions[0];
        assert_eq!((held.status, held.reason, held.message.as_str()), (Truth::Unknown, "R", "too much; m"));
    }

    #[test]
    fn a_resize_that_the_driver_fails_is_noticed() {
        let claim = |kind: &str, status: &str| {
            let condition = json!({"type": kind, "status": status, "message": "no space"});
            serde_json::from_value(json!({"status": {"conditions": [condition]}})).expect("a claim")
        };
        assert_eq!(resize_error(&claim("ControllerResizeError", "True")).as_deref(), Some("no space"));
        assert_eq!(resize_error(&claim("NodeResizeError", "True")).as_deref(), Some("no space"));
        assert_eq!(resize_error(&claim("NodeResizeError", "False")), None);
        assert_eq!(resize_error(&claim("Resizing", "True")), None);
    }
}
