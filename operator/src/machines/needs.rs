//! The requirements of a pod for its machine, evaluated as the scheduler does. Other pods are ignored: the question is
//! where a pod can ever run, not where capacity is free now.

use super::affinity;
use super::known::MachineInfo;
use super::taints::tolerates_all;
use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::{Container, NodeSelector, PodSpec, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeMap;

/// The label with the operating system of a machine.
const SYSTEM: &str = "kubernetes.io/os";

/// Amounts by resource name.
pub type Amounts = BTreeMap<String, f64>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Needs {
    selector: BTreeMap<String, String>,
    affinity: Option<NodeSelector>,
    tolerations: Vec<Toleration>,
    requests: Amounts,
    /// Machines that can use volumes of the storage class; `None` means all.
    volumes: Option<NodeSelector>,
}

impl Needs {
    /// The requirements of a pod and of its volume, whose storage class serves these machines.
    pub fn of(pod: &PodSpec, volumes: Option<NodeSelector>) -> Needs {
        let of_nodes = pod.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
        Needs {
            selector: pod.node_selector.clone().unwrap_or_default(),
            affinity: of_nodes
                .and_then(|nodes| nodes.required_during_scheduling_ignored_during_execution.clone()),
            tolerations: pod.tolerations.clone().unwrap_or_default(),
            requests: requests(pod),
            volumes,
        }
    }

    /// Whether a machine accepts such pods, regardless of its size.
    pub fn allow(&self, machine: &MachineInfo) -> bool {
        let has = |(key, value): (&String, &String)| machine.labels.get(key) == Some(value);
        let is_match = |required: &NodeSelector| affinity::matches(required, &machine.name, &machine.labels);
        let runs_linux = machine.labels.get(SYSTEM).is_none_or(|system| system == "linux");
        (runs_linux || self.selector.contains_key(SYSTEM))
            && self.selector.iter().all(has)
            && self.affinity.iter().chain(&self.volumes).all(is_match)
            && tolerates_all(&self.tolerations, machine)
    }

    /// Whether such a pod would fit on the machine if it were empty. A machine that has not reported its size may be
    /// large enough.
    pub fn fit(&self, machine: &MachineInfo) -> bool {
        let has = |(name, asked): (&String, &f64)| {
            *asked <= machine.allocatable.get(name).copied().unwrap_or_default()
        };
        machine.allocatable.is_empty() || self.requests.iter().filter(|(_, asked)| **asked > 0.0).all(has)
    }
}

/// The effective requests of a pod, never more than the scheduler counts. Containers and sidecars run together; other
/// init containers run before them, one at a time.
fn requests(pod: &PodSpec) -> Amounts {
    let is_sidecar = |container: &&Container| container.restart_policy.as_deref() == Some("Always");
    let (sidecars, first): (Vec<&Container>, Vec<&Container>) =
        pod.init_containers.iter().flatten().partition(is_sidecar);
    let mut all = amounts(pod.overhead.as_ref());
    for container in pod.containers.iter().chain(sidecars) {
        for (name, amount) in asked_by(container) {
            *all.entry(name).or_default() += amount;
        }
    }
    for (name, amount) in first.into_iter().flat_map(asked_by) {
        let most = all.entry(name).or_default();
        *most = most.max(amount);
    }
    all
}

/// The requests of a container. Kubernetes uses the limit as the request if there is none.
fn asked_by(container: &Container) -> Amounts {
    let resources = container.resources.clone().unwrap_or_default();
    let mut all = amounts(resources.limits.as_ref());
    all.extend(amounts(resources.requests.as_ref()));
    all
}

/// Parses quantities, and skips invalid ones.
pub fn amounts(quantities: Option<&BTreeMap<String, Quantity>>) -> Amounts {
    let amount = |(name, amount): (&String, &Quantity)| Some((name.clone(), quantity::parse(&amount.0)?));
    quantities.into_iter().flatten().filter_map(amount).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn machine(labels: Value, allocatable: Value) -> MachineInfo {
        let node =
            json!({"metadata": {"name": "m", "labels": labels}, "status": {"allocatable": allocatable}});
        MachineInfo::of(serde_json::from_value(node).expect("a node"))
    }

    fn needs(mut pod: Value) -> Needs {
        if pod["containers"].is_null() {
            pod["containers"] = json!([]);
        }
        Needs::of(&serde_json::from_value(pod).expect("a pod"), None)
    }

    fn container(requests: Value) -> Value {
        json!({"name": "c", "resources": {"requests": requests}})
    }

    #[test]
    fn selector_affinity_and_system_are_held_against_labels() {
        let required = |key: &str, operator: &str, value: &str| {
            let terms =
                json!([{"matchExpressions": [{"key": key, "operator": operator, "values": [value]}]}]);
            let required =
                json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
            json!({"affinity": {"nodeAffinity": required}})
        };
        let ssd = machine(json!({"disk": "ssd", SYSTEM: "linux"}), json!({}));
        for (pod, expected) in [
            (json!({}), true),
            (json!({"nodeSelector": {"disk": "ssd"}}), true),
            (json!({"nodeSelector": {"disk": "hdd"}}), false),
            (required("disk", "In", "ssd"), true),
            (required("disk", "NotIn", "ssd"), false),
        ] {
            assert_eq!(needs(pod.clone()).allow(&ssd), expected, "{pod}");
        }
        let windows = machine(json!({SYSTEM: "windows"}), json!({}));
        assert!(!needs(json!({})).allow(&windows) && needs(json!({})).allow(&machine(json!({}), json!({}))));
        let only_hdd = json!({"nodeSelectorTerms": [{"matchExpressions": [
            {"key": "disk", "operator": "In", "values": ["hdd"]}]}]});
        let volumes = serde_json::from_value(only_hdd).expect("a selector");
        assert!(!Needs { volumes, ..Needs::default() }.allow(&ssd), "the class makes no volume there");
    }

    #[test]
    fn a_pod_fits_where_an_empty_machine_has_all_that_it_asks_for() {
        let small = machine(json!({}), json!({"cpu": "3920m", "memory": "8Gi"}));
        let sidecar = json!({"name": "s", "restartPolicy": "Always", "resources": {"limits": {"cpu": "1"}}});
        let two = |cpu: &str| json!([container(json!({"cpu": "2"})), container(json!({"cpu": cpu}))]);
        for (pod, expected) in [
            (json!({}), true),
            (json!({"containers": two("1900m")}), true),
            (json!({"containers": two("2")}), false),
            (json!({"containers": two("1"), "initContainers": [container(json!({"cpu": "3"}))]}), true),
            (json!({"containers": two("1"), "initContainers": [container(json!({"cpu": "4"}))]}), false),
            (json!({"containers": two("1"), "initContainers": [sidecar]}), false),
            (json!({"containers": [container(json!({"memory": "9Gi"}))]}), false),
            (json!({"containers": [container(json!({"example.com/gpu": "1"}))]}), false),
            (json!({"containers": [container(json!({"example.com/gpu": "0"}))]}), true),
        ] {
            assert_eq!(needs(pod.clone()).fit(&small), expected, "{pod}");
        }
        let silent = machine(json!({}), json!({}));
        assert!(needs(json!({"containers": two("64")})).fit(&silent), "it has not reported its size");
    }
}
