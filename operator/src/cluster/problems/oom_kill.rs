//! Reports OOM kills, including those from which a node recovers at once. Kubernetes remembers only a container's last
//! termination, so the node's condition keeps the record.

use dtkv_crds::condition::{self, Condition, Status};
use dtkv_crds::{DtKvNode, DtKvNodeStatus};
use dtkv_operator_decide::observed::Node;
use jiff::Timestamp;

/// The message for an OOM kill that the node's status does not show yet.
pub fn unrecorded(object: &DtKvNode, node: &Node) -> Option<String> {
    let at = Timestamp::from_second(node.pod.as_ref()?.oom_killed_at?.try_into().ok()?).ok()?;
    let message = format!(
        "node {} was killed at {at} because it ran out of memory; raise spec.resources.limits.memory, or add nodes",
        object.spec.node_id
    );
    let known =
        object.status.as_ref().and_then(|status| condition::get(&status.conditions, condition::OOM_KILLED));
    known.is_none_or(|known| known.message != message).then_some(message)
}

/// Updates the condition `OOMKilled`, which is true until the pod is replaced.
pub fn record(all: &mut Vec<Condition>, object: &DtKvNode, node: &Node, now: Timestamp) {
    let is_same_pod =
        |status: &DtKvNodeStatus| status.pod_uid.as_ref() == node.pod.as_ref().map(|pod| &pod.uid);
    let (status, reason, message) =
        match (unrecorded(object, node), condition::get(all, condition::OOM_KILLED)) {
            (Some(message), _) => (Status::True, "OutOfMemory", message),
            (None, Some(known)) if !object.status.as_ref().is_some_and(is_same_pod) => {
                (Status::False, "PodReplaced", known.message.clone())
            }
            (None, _) => return,
        };
    condition::set(all, condition::OOM_KILLED, status, reason, &message, object.metadata.generation, now);
}
