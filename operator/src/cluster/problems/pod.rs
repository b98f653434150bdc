//! Finds out why the pod of a node does not run, from the pod's status. This is for users, not for decisions. The text
//! contains no times or counters, so it is stable as long as the problem is the same.

mod container;

use crate::cluster::events::cut;
use dtkv_operator_decide::observed::Cause;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodCondition, PodStatus};
use kube::ResourceExt;

/// The reason if no machine fits.
pub const UNSCHEDULABLE: &str = "Unschedulable";
/// Maximum length of a message quoted from another component, in bytes.
const QUOTED_MAX: usize = 240;
/// Volumes, images and network of a pod are usually ready within this time after scheduling.
const SET_UP_SECONDS: i64 = 60;
/// The scheduler's message is cut off at any of these phrases, because the rest does not explain the cause.
const SCHEDULER_NOISE: [&str; 2] = [" no new claims to deallocate", " preemption:"];

/// The problem of a pod, if it has one; `claim` is its volume claim.
pub fn of_pod(pod: &Pod, claim: Option<&PersistentVolumeClaim>, now: Timestamp) -> Option<Cause> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let status = pod.status.as_ref()?;
    if status.phase.as_deref() == Some("Failed") {
        let reason = if status.reason.as_deref() == Some("Evicted") { "Evicted" } else { "PodFailed" };
        let why = status.message.as_ref().or(status.reason.as_ref());
        return Some(Cause::new(reason, quoted(why.map_or("", String::as_str))));
    }
    if condition(status, "Ready").is_some_and(|ready| ready.status == "True") {
        return None;
    }
    match condition(status, "PodScheduled") {
        Some(scheduled) if scheduled.status == "False" => Some(unscheduled(scheduled, claim)),
        scheduled => container::problem(status, now).or_else(|| not_set_up(pod, status, scheduled?, now)),
    }
}

fn condition<'a>(status: &'a PodStatus, kind: &str) -> Option<&'a PodCondition> {
    status.conditions.iter().flatten().find(|condition| condition.type_ == kind)
}

/// The problem of a node that waits for its volume before it gets a pod.
pub fn of_claim(claim: &PersistentVolumeClaim) -> Option<Cause> {
    let message = || format!("{}; see: kubectl describe pvc {}", pending(claim), claim.name_any());
    is_pending(claim).then(|| Cause::new("VolumePending", message()))
}

fn is_pending(claim: &PersistentVolumeClaim) -> bool {
    claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Pending")
}

fn pending(claim: &PersistentVolumeClaim) -> String {
    let class = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
    let class = class.map_or("without a storage class".to_owned(), |class| format!("of class {class}"));
    format!("volume claim {} {class} is pending", claim.name_any())
}

/// The scheduler's message, with the volume claim if that is the reason. The details are only in the events of the
/// claim.
fn unscheduled(scheduled: &PodCondition, claim: Option<&PersistentVolumeClaim>) -> Cause {
    let said = scheduled.message.as_deref().unwrap_or_default();
    let end = SCHEDULER_NOISE.iter().filter_map(|aside| said.find(aside)).min().unwrap_or(said.len());
    let mut message = quoted(said[..end].trim_end_matches([' ', '.', ',']));
    let lower = said.to_lowercase();
    let is_about_volumes = lower.contains("persistentvolume") || lower.contains("storageclass");
    if let Some(claim) = claim.filter(|claim| is_about_volumes && is_pending(claim)) {
        message = format!("{message}; {}", pending(claim));
    }
    Cause::new(UNSCHEDULABLE, message)
}

/// Reports a pod that is stuck in setup. Kubernetes reports problems with volumes or the network only in events, so the
/// message points there.
fn not_set_up(pod: &Pod, status: &PodStatus, scheduled: &PodCondition, now: Timestamp) -> Option<Cause> {
    let since = scheduled.last_transition_time.as_ref()?.0.as_second();
    let mut containers = status.container_statuses.iter().flatten();
    let is_waiting =
        containers.any(|container| container.state.as_ref().is_some_and(|state| state.waiting.is_some()));
    (is_waiting && now.as_second() >= since + SET_UP_SECONDS).then(|| {
        let name = pod.name_any();
        let message = format!("volumes, images or network are not ready; see: kubectl describe pod {name}");
        Cause::new("ContainerCreating", message)
    })
}

/// A message of another component as one line of limited length.
fn quoted(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<&str>>().join(" ");
    match cut(&line, QUOTED_MAX) {
        short if short.len() < line.len() => format!("{short}…"),
        _ => line,
    }
}

#[cfg(test)]
mod tests;
