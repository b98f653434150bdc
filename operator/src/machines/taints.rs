//! Taints that keep pods away from a machine permanently.

use super::known::MachineInfo;
use k8s_openapi::api::core::v1::{Taint, Toleration};

/// Prefixes of temporary taints: the machine is cordoned, not ready, starting, or about to be removed by an autoscaler.
const TEMPORARY_PREFIXES: [&str; 4] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "ToBeDeletedByClusterAutoscaler",
    "karpenter.sh/",
];

/// Whether pods with these tolerations may run on a machine. Temporary taints are ignored, so that maintenance of
/// machines does not change the set of zones.
pub fn tolerates_all(tolerations: &[Toleration], machine: &MachineInfo) -> bool {
    let mut binding =
        machine.taints.iter().filter(|taint| taint.effect != "PreferNoSchedule" && !is_temporary(taint));
    binding.all(|taint| tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

fn is_temporary(taint: &Taint) -> bool {
    TEMPORARY_PREFIXES.iter().any(|beginning| taint.key.starts_with(beginning))
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let key = toleration.key.as_deref().unwrap_or_default();
    let is_effect =
        toleration.effect.as_deref().is_none_or(|effect| effect.is_empty() || effect == taint.effect);
    let exists = toleration.operator.as_deref() == Some("Exists");
    let is_value = exists
        || toleration.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default();
    is_effect && is_value && (key == taint.key || (key.is_empty() && exists))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn machine(taint: Value) -> MachineInfo {
        let node = json!({"metadata": {"name": "m"}, "spec": {"unschedulable": true, "taints": [taint]}});
        MachineInfo::of(serde_json::from_value(node).expect("a node"))
    }

    fn toleration(key: &str) -> Toleration {
        let key = Some(key.to_owned()).filter(|key| !key.is_empty());
        Toleration { key, operator: Some("Exists".to_owned()), ..Toleration::default() }
    }

    #[test]
    fn machines_that_keep_pods_away_for_good_take_those_that_tolerate_it() {
        for key in
            ["node.kubernetes.io/unschedulable", "ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"]
        {
            assert!(tolerates_all(&[], &machine(json!({"key": key, "effect": "NoSchedule"}))), "{key}");
        }
        let control =
            machine(json!({"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}));
        assert!(!tolerates_all(&[], &control));
        assert!(!tolerates_all(&[toleration("other")], &control));
        assert!(tolerates_all(&[toleration("")], &control));
    }
}
