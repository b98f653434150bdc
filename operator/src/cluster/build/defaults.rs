//! Defaults for pods. They are not part of the revision, so a change of them reaches a pod when it is next created.

use super::Blueprint;
use crate::cluster::specification::validate::is_qualified;
use dtkv_crds::names;
use k8s_openapi::api::core::v1::{ResourceRequirements, TopologySpreadConstraint};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The node image exists for Linux only.
const LINUX: (&str, &str) = ("kubernetes.io/os", "linux");
/// Enough for a node with little load. Pods without requests are the first to be evicted.
const REQUESTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "256Mi")];

impl Blueprint<'_> {
    /// The user's node selector, restricted to Linux.
    pub(crate) fn node_selector(&self) -> BTreeMap<String, String> {
        let mut all = BTreeMap::from([(LINUX.0.to_owned(), LINUX.1.to_owned())]);
        all.extend(self.cluster.spec.placement.node_selector.clone());
        all
    }

    /// The user's resources, or else the operator's default requests.
    pub(super) fn resources(&self) -> Option<ResourceRequirements> {
        let users = &self.cluster.spec.resources;
        if !self.uses_default_requests() {
            return Some(users.clone()).filter(|users| *users != ResourceRequirements::default());
        }
        let requests = REQUESTS.map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned())));
        Some(ResourceRequirements { requests: Some(requests.into()), ..ResourceRequirements::default() })
    }

    /// Whether pods get the default requests: the user sets no resources for the container or for the whole pod.
    fn uses_default_requests(&self) -> bool {
        let names_resources = |of: &Value| of.get("resources").is_some();
        let template = self.template();
        let containers = template.and_then(|over| over.get("containers")?.as_array()).into_iter().flatten();
        self.cluster.spec.resources == ResourceRequirements::default()
            && !template.is_some_and(|over| over.contains_key("resources"))
            && !containers.filter(|container| is_node(container)).any(names_resources)
    }

    /// Removes the default requests from a pod, because a quota or LimitRange of the namespace may forbid them. Returns
    /// `None` if the pod has no default requests.
    pub fn without_default_requests(&self, mut pod: Value) -> Option<Value> {
        let containers = pod["spec"]["containers"].as_array_mut()?;
        if !self.uses_default_requests() {
            return None;
        }
        let node = containers.iter_mut().find(|container| is_node(container))?;
        node.as_object_mut()?.remove("resources")?;
        Some(pod)
    }

    /// Spreads the pods of nodes without a zone over zones if possible. This needs no permission to read machines.
    /// Omitted if the user sets constraints, because they would be merged with this one.
    pub(super) fn spread(&self, zone: Option<&str>) -> Option<Vec<TopologySpreadConstraint>> {
        let topology_key = self.cluster.spec.placement.topology_key.clone();
        let is_users = self.template().is_some_and(|over| over.contains_key("topologySpreadConstraints"));
        if zone.is_some() || is_users || !is_label(&topology_key) {
            return None;
        }
        let selector = LabelSelector {
            match_labels: Some(names::node_selector(&self.name)),
            ..LabelSelector::default()
        };
        Some(vec![TopologySpreadConstraint {
            max_skew: 1,
            topology_key,
            when_unsatisfiable: "ScheduleAnyway".to_owned(),
            label_selector: Some(selector),
            ..TopologySpreadConstraint::default()
        }])
    }
}

fn is_node(container: &Value) -> bool {
    container.get("name") == Some(&json!(names::CONTAINER_NODE))
}

/// Whether this is a valid label key. The API server refuses pods with an invalid one.
fn is_label(key: &str) -> bool {
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '.');
    match key.rsplit_once('/') {
        Some((domain, name)) => !domain.is_empty() && domain.chars().all(fits) && is_qualified(name),
        None => is_qualified(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_crds::{DtKvCluster, DtKvClusterSpec};

    /// The specification of a pod, and whether it has requests that the operator may leave out.
    fn pod(zone: Option<&str>, spec: Value) -> (Value, bool) {
        let mut all = json!(DtKvClusterSpec::new("0.1.0"));
        all.as_object_mut().expect("object").extend(spec.as_object().expect("object").clone());
        let cluster = DtKvCluster::new("orders", serde_json::from_value(all).expect("a specification"));
        let blueprint = Blueprint::new(&cluster, "dtkv/node");
        let pod = blueprint.pod(&blueprint.node(1, zone.map(str::to_owned), None));
        (pod["spec"].clone(), blueprint.without_default_requests(pod).is_some())
    }

    #[test]
    fn users_may_name_another_system() {
        let placement = json!({"nodeSelector": {"disk": "ssd"}});
        let selector = |spec| pod(None, spec).0["nodeSelector"].clone();
        let both = json!({"kubernetes.io/os": "linux", "disk": "ssd"});
        assert_eq!(selector(json!({ "placement": placement })), both);
        let other = json!({"nodeSelector": {"kubernetes.io/os": "other"}});
        assert_eq!(selector(json!({ "placement": other })), other["nodeSelector"]);
        assert_eq!(selector(json!({"podTemplate": {"spec": other}})), other["nodeSelector"]);
    }

    #[test]
    fn requests_are_the_operators_only_where_the_user_names_no_resources() {
        let resources = |spec| {
            let (pod, is_own) = pod(None, spec);
            (pod["containers"][0]["resources"].clone(), is_own)
        };
        let own = json!({"requests": {"cpu": "100m", "memory": "256Mi"}});
        assert_eq!(resources(json!({})), (own, true));
        for users in [
            json!({"requests": {"cpu": "0"}}),
            json!({"limits": {"memory": "128Mi"}}),
            json!({"requests": {}}),
        ] {
            assert_eq!(resources(json!({"resources": users})), (users.clone(), false));
            let node = json!({"containers": [{"name": "node", "resources": users}]});
            assert_eq!(resources(json!({"podTemplate": {"spec": node}})), (users, false));
        }
        let whole = json!({"resources": {"limits": {"memory": "128Mi"}}});
        assert_eq!(resources(json!({"podTemplate": {"spec": whole}})), (Value::Null, false));
        let beside = json!({"containers": [{"name": "shipper", "resources": {"limits": {"cpu": "1"}}}]});
        assert!(resources(json!({"podTemplate": {"spec": beside}})).1);
    }

    #[test]
    fn pods_without_a_zone_are_spread_unless_the_user_says_how() {
        let spread = |zone, spec| pod(zone, spec).0["topologySpreadConstraints"].clone();
        let own = spread(None, json!({}));
        assert_eq!(own[0]["topologyKey"], "topology.kubernetes.io/zone");
        assert_eq!(own[0]["whenUnsatisfiable"], "ScheduleAnyway");
        assert_eq!(spread(Some("a"), json!({})), Value::Null);
        for key in ["my zone", "/zone", "Example.com/zone", "example.com/"] {
            assert_eq!(spread(None, json!({"placement": {"topologyKey": key}})), Value::Null, "{key}");
        }
        let theirs = json!([{"maxSkew": 2, "topologyKey": "topology.kubernetes.io/zone",
            "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"team": "shop"}}}]);
        let template = json!({"spec": {"topologySpreadConstraints": theirs}});
        assert_eq!(spread(None, json!({ "podTemplate": template })), theirs);
    }
}
