//! Determines whether the process of a pod is running. That is unknown while its machine does not report.

use crate::machines::Machine;
use dtkv_crds::names;
use dtkv_operator_decide::observed::Process;
use k8s_openapi::api::core::v1::Pod;

pub fn process(pod: &Pod, is_ready: bool, machine: &Machine) -> Process {
    let is_placed =
        pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).is_some_and(|at| !at.is_empty());
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    let ours = statuses.into_iter().flatten().find(|status| status.name == names::CONTAINER_NODE);
    let runs = ours.map(|ours| ours.state.as_ref().is_some_and(|state| state.running.is_some()));
    match (machine, runs) {
        _ if !is_placed => Process::Absent,
        (Machine::Present { is_reachable: false, .. } | Machine::Missing { .. } | Machine::Gone, _)
        | (Machine::Unknown, None) => Process::Unknown,
        // If a machine is silent, Kubernetes marks its pods as not ready but does not update the state of their
        // containers.
        (Machine::Unknown, _) if ours.is_some_and(|ours| ours.ready) && !is_ready => Process::Unknown,
        (_, Some(true)) => Process::Runs,
        _ => Process::Absent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(ready: bool, state: &str) -> Pod {
        let status = json!({"name": names::CONTAINER_NODE, "ready": ready, "restartCount": 0, "image": "", "imageID": "",
            "state": {state: {}}});
        serde_json::from_value(json!({"spec": {"containers": [], "nodeName": "m"},
            "status": {"containerStatuses": [status]}}))
        .expect("a pod")
    }

    #[test]
    fn a_process_is_absent_only_when_its_machine_says_so() {
        let machine = |is_reachable| Machine::Present { cordoned: false, is_reachable, zone: None };
        assert_eq!(process(&pod(true, "running"), true, &machine(true)), Process::Runs);
        assert_eq!(process(&pod(false, "running"), false, &machine(true)), Process::Runs);
        assert_eq!(process(&pod(false, "waiting"), false, &machine(true)), Process::Absent);
        assert_eq!(process(&pod(false, "waiting"), false, &machine(false)), Process::Unknown);
        assert_eq!(process(&pod(true, "running"), false, &machine(false)), Process::Unknown);
        assert_eq!(process(&Pod::default(), false, &Machine::Unknown), Process::Absent, "it has no machine");
        let missing = Machine::Missing { cordoned: false, zone: None };
        assert_eq!(process(&pod(true, "running"), true, &missing), Process::Unknown);
        assert_eq!(process(&pod(false, "waiting"), false, &missing), Process::Unknown);
    }

    #[test]
    fn without_machines_a_pod_that_lost_its_readiness_alone_is_not_known() {
        assert_eq!(process(&pod(true, "running"), false, &Machine::Unknown), Process::Unknown);
        assert_eq!(process(&pod(true, "running"), true, &Machine::Unknown), Process::Runs);
        assert_eq!(process(&pod(false, "waiting"), false, &Machine::Unknown), Process::Absent);
    }
}
