//! The tolerations of the pods of nodes.

use super::Blueprint;
use k8s_openapi::api::core::v1::Toleration;

/// Taints that pods tolerate forever. By default, Kubernetes evicts pods from an unreachable or unready machine after
/// five minutes. But those pods may still serve, and several would be deleted at once.
const TOLERATED_TAINTS: [&str; 2] = ["node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"];

/// The user's tolerations and the operator's.
pub(super) fn all(users: &[Toleration]) -> Vec<Toleration> {
    users.iter().cloned().chain(added(users)).collect()
}

/// The operator's tolerations, without keys that the user sets.
fn added(users: &[Toleration]) -> impl Iterator<Item = Toleration> {
    let is_free = |key: &&str| users.iter().all(|toleration| toleration.key.as_deref() != Some(*key));
    TOLERATED_TAINTS.into_iter().filter(is_free).map(|key| Toleration {
        key: Some(key.to_owned()),
        operator: Some("Exists".to_owned()),
        effect: Some("NoExecute".to_owned()),
        ..Toleration::default()
    })
}

impl Blueprint<'_> {
    /// The tolerations of a running pod with the operator's added; `None` if nothing changes. Kubernetes gives pods
    /// five-minute tolerations by default. An existing toleration cannot be removed, so its time limit is cleared
    /// instead.
    pub fn tolerations_added(&self, live: &[Toleration]) -> Option<Vec<Toleration>> {
        let spec = &self.cluster.spec;
        // The template's tolerations replace all others.
        if spec.pod_template.spec.as_ref().is_some_and(|over| over.contains_key("tolerations")) {
            return None;
        }
        let mut all = live.to_vec();
        for ours in added(&spec.placement.tolerations) {
            let is_same = |other: &&mut Toleration| {
                (&other.key, &other.operator, &other.effect) == (&ours.key, &ours.operator, &ours.effect)
            };
            let mut is_present = false;
            for same in all.iter_mut().filter(is_same) {
                same.toleration_seconds = None;
                is_present = true;
            }
            if !is_present {
                all.push(ours);
            }
        }
        (all != live).then_some(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_crds::{DtKvCluster, DtKvClusterSpec};
    use serde_json::{Value, json};

    fn tolerations(value: Value) -> Vec<Toleration> {
        serde_json::from_value(value).expect("tolerations")
    }

    /// The new tolerations of a pod that has Kubernetes' default of five minutes on an unready machine.
    fn added_with(placement: Value, template: Option<Value>) -> Option<Vec<Toleration>> {
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
        cluster.spec.placement.tolerations = tolerations(placement);
        cluster.spec.pod_template.spec =
            template.map(|template| [("tolerations".to_owned(), template)].into_iter().collect());
        let live = json!([
            {"key": TOLERATED_TAINTS[0], "operator": "Exists", "effect": "NoExecute"},
            {"key": TOLERATED_TAINTS[1], "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300},
        ]);
        Blueprint::new(&cluster, "dtkv/node").tolerations_added(&tolerations(live))
    }

    #[test]
    fn a_key_that_the_user_names_is_left_to_the_user() {
        let theirs = json!([{"key": TOLERATED_TAINTS[1], "operator": "Exists", "tolerationSeconds": 300}]);
        assert_eq!(added_with(json!([]), None), Some(all(&[])));
        assert_eq!(added_with(theirs.clone(), None), None);
        assert_eq!(added_with(json!([]), Some(theirs)), None);
        assert_eq!(added_with(json!([]), Some(json!([]))), None);
    }
}
