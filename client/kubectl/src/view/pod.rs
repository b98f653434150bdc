//! Summarizes the status of a pod, much as `kubectl get pods` does.

use dtkv_crds::names;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};

/// `Running`, `CrashLoopBackOff`, `Unschedulable`, `Terminating` ...
pub fn state(pod: &Pod) -> String {
    if pod.metadata.deletion_timestamp.is_some() {
        return "Terminating".to_owned();
    }
    let Some(status) = &pod.status else { return "Unknown".to_owned() };
    if let Some(reason) = container(pod).and_then(waiting_reason) {
        return reason;
    }
    let conditions = status.conditions.iter().flatten();
    let unschedulable = conditions
        .filter(|condition| condition.type_ == "PodScheduled" && condition.status == "False")
        .find_map(|condition| condition.reason.clone());
    unschedulable
        .or_else(|| status.reason.clone())
        .or_else(|| status.phase.clone())
        .unwrap_or_else(|| "Unknown".to_owned())
}

/// Why the pod is not ready, as Kubernetes reports it.
pub fn problem(pod: &Pod) -> Option<String> {
    let conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let mut unscheduled =
        conditions.filter(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
    if let Some(condition) = unscheduled.next() {
        return condition.message.clone();
    }
    if let Some(problem) = container(pod).and_then(waiting_message) {
        return Some(problem);
    }
    let others = statuses(pod).filter(|container| container.name != names::CONTAINER_NODE);
    let mut waiting = others.filter_map(|container| Some((container, waiting_message(container)?)));
    waiting.next().map(|(container, why)| {
        let reason = waiting_reason(container).unwrap_or_default();
        format!("its container {} is waiting ({reason}): {why}", container.name)
    })
}

/// Why a container is not running, unless it is still being created.
fn waiting_message(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    if matches!(waiting.reason.as_deref(), Some("ContainerCreating" | "PodInitializing")) {
        return None;
    }
    let ended = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let how = ended.map(|ended| match ended.reason.as_deref() {
        Some("OOMKilled") => "was killed for memory; raise spec.resources.limits.memory".to_owned(),
        _ => format!("ended with exit code {}", ended.exit_code),
    });
    waiting.message.clone().into_iter().chain(how).reduce(|all, one| format!("{all}; {one}"))
}

pub fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
        && pod.metadata.deletion_timestamp.is_none()
}

/// How often the container of the node was restarted.
pub fn restarts(pod: &Pod) -> i32 {
    container(pod).map_or(0, |container| container.restart_count)
}

/// Why the container of the node was last restarted: `OOMKilled`, `Error` ...
pub fn restart_reason(pod: &Pod) -> Option<String> {
    container(pod)?.last_state.as_ref()?.terminated.as_ref()?.reason.clone()
}

/// The status of the node's own container, as opposed to sidecars.
fn container(pod: &Pod) -> Option<&ContainerStatus> {
    statuses(pod).find(|container| container.name == names::CONTAINER_NODE)
}

/// All containers that the kubelet reports, init containers first.
pub fn statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let status = pod.status.as_ref();
    let first = status.and_then(|status| status.init_container_statuses.as_ref());
    let others = status.and_then(|status| status.container_statuses.as_ref());
    first.into_iter().chain(others).flatten()
}

fn waiting_reason(container: &ContainerStatus) -> Option<String> {
    container.state.as_ref()?.waiting.as_ref()?.reason.clone()
}
