//! Observes a pod and its machine.

use super::process::process;
use super::seconds;
use crate::machines::{self, Machine, Machines};
use dtkv_crds::names;
use dtkv_operator_decide::observed::{Pod, Seconds};
use k8s_openapi::api::core::v1::{Pod as KubePod, PodCondition};
use kube::ResourceExt;

/// Whether the pod has ended and will not restart.
pub fn is_finished(pod: &KubePod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// The pod as input for the decisions.
pub fn view(pod: &KubePod, machines: &Machines, topology_key: &str) -> Pod {
    let created = pod.metadata.creation_timestamp.as_ref().map(seconds).unwrap_or_default();
    let ready = condition(pod, "Ready");
    let since = ready.and_then(|ready| ready.last_transition_time.as_ref().map(seconds)).unwrap_or(created);
    let is_ready = ready.is_some_and(|ready| ready.status == "True") && !is_finished(pod);
    let machine = machine_of(pod).map_or(Machine::Unknown, |name| machines.get(name, topology_key));
    let (cordoned, zone) = match &machine {
        Machine::Present { cordoned, zone, .. } | Machine::Missing { cordoned, zone } => {
            (*cordoned, zone.clone())
        }
        Machine::Gone | Machine::Unknown => (false, None),
    };
    Pod {
        uid: pod.uid().unwrap_or_default(),
        revision: pod.annotations().get(names::ANNOTATION_REVISION).cloned().unwrap_or_default(),
        created,
        ready_since: is_ready.then_some(since),
        unready_since: (!is_ready).then_some(since),
        process: process(pod, is_ready, &machine),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        finished: is_finished(pod),
        cordoned,
        machine_gone: machine == Machine::Gone,
        zone,
        pinned_to: pinned_to(pod, topology_key),
        unplaced_since: unplaced_since(pod, created),
        oom_killed_at: oom_killed_at(pod),
        successor_refusal: None,
    }
}

/// When the node's process last ended, if it was killed for memory.
fn oom_killed_at(pod: &KubePod) -> Option<Seconds> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let node = containers.find(|container| container.name == names::CONTAINER_NODE)?;
    let ended =
        [&node.state, &node.last_state].into_iter().flatten().find_map(|state| state.terminated.as_ref())?;
    if ended.reason.as_deref() != Some("OOMKilled") {
        return None;
    }
    ended.finished_at.as_ref().map(seconds)
}

fn condition<'a>(pod: &'a KubePod, kind: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.find(|condition| condition.type_ == kind)
}

fn machine_of(pod: &KubePod) -> Option<&str> {
    pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).filter(|name| !name.is_empty())
}

fn pinned_to(pod: &KubePod, topology_key: &str) -> Option<String> {
    let affinity = pod.spec.as_ref()?.affinity.as_ref()?.node_affinity.as_ref()?;
    let required = affinity.required_during_scheduling_ignored_during_execution.as_ref()?;
    let zones = machines::allowed(required, topology_key);
    if zones.len() == 1 { zones.first().cloned() } else { None }
}

/// Since when the scheduler has found no machine for the pod. Excludes pods that it has not tried yet or that
/// scheduling gates hold back.
fn unplaced_since(pod: &KubePod, created: Seconds) -> Option<Seconds> {
    let scheduled = condition(pod, "PodScheduled")?;
    let is_refused = scheduled.status == "False" && scheduled.reason.as_deref() == Some("Unschedulable");
    let since = scheduled.last_transition_time.as_ref().map_or(created, seconds);
    (machine_of(pod).is_none() && is_refused).then_some(since)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const ZONE: &str = "topology.kubernetes.io/zone";

    fn pod(mut spec: Value, reason: &str) -> KubePod {
        spec["containers"] = json!([]);
        let scheduled = json!({"type": "PodScheduled", "status": "False", "reason": reason,
            "lastTransitionTime": "1970-01-01T00:00:07Z"});
        serde_json::from_value(json!({"spec": spec, "status": {"conditions": [scheduled]}})).expect("a pod")
    }

    #[test]
    fn a_pod_is_unplaced_when_the_scheduler_says_so_and_it_has_no_machine() {
        assert_eq!(unplaced_since(&pod(json!({}), "Unschedulable"), 1), Some(7));
        assert_eq!(unplaced_since(&pod(json!({}), "SchedulingGated"), 1), None);
        assert_eq!(unplaced_since(&pod(json!({"nodeName": "m"}), "Unschedulable"), 1), None);
        assert_eq!(unplaced_since(&KubePod::default(), 1), None);
    }

    #[test]
    fn a_pod_is_pinned_when_its_affinity_leaves_one_zone() {
        let pinned = |terms: &[&[&str]]| {
            let term = |zones: &&[&str]| {
                json!({"matchExpressions": [
                {"key": ZONE, "operator": "In", "values": zones}]})
            };
            let terms: Vec<Value> = terms.iter().map(term).collect();
            let required =
                json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
            pinned_to(&pod(json!({"affinity": {"nodeAffinity": required}}), ""), ZONE)
        };
        assert_eq!(pinned(&[&["a"], &["a"]]).as_deref(), Some("a"));
        assert_eq!([pinned(&[&["a", "b"]]), pinned(&[&["a"], &["b"]]), pinned(&[])], [None, None, None]);
    }
}
