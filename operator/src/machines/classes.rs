//! The properties of a storage class's volumes.

use k8s_openapi::api::core::v1::{
    NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, TopologySelectorTerm,
};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use std::cmp::Reverse;

const IS_DEFAULT: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// A storage class.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Class {
    /// The name of the class, if it exists.
    pub name: Option<String>,
    /// Whether its volumes can grow.
    pub is_expandable: bool,
    /// Whether the binding mode is `Immediate`: a volume is created with its claim, in a place that the storage driver
    /// chooses. Otherwise it is created where its pod can run.
    pub binds_at_once: bool,
    /// Machines that can use its volumes; `None` means all. The scheduler checks this only if volumes wait for their
    /// pods.
    pub machines: Option<NodeSelector>,
}

impl Class {
    pub fn of(class: StorageClass) -> Class {
        let binds_at_once = class.volume_binding_mode.as_deref() != Some("WaitForFirstConsumer");
        let terms = class.allowed_topologies.filter(|terms| !terms.is_empty() && !binds_at_once);
        let machines =
            terms.map(|terms| NodeSelector { node_selector_terms: terms.into_iter().map(term).collect() });
        Class {
            name: class.metadata.name,
            is_expandable: class.allow_volume_expansion.unwrap_or(false),
            binds_at_once,
            machines,
        }
    }
}

fn term(term: TopologySelectorTerm) -> NodeSelectorTerm {
    let expressions = term.match_label_expressions.into_iter().flatten();
    let expressions = expressions.map(|wanted| NodeSelectorRequirement {
        key: wanted.key,
        operator: "In".to_owned(),
        values: Some(wanted.values),
    });
    NodeSelectorTerm { match_expressions: Some(expressions.collect()), match_fields: None }
}

/// The default class; the newest of several, as in Kubernetes.
pub fn default_of(classes: Vec<StorageClass>) -> Option<StorageClass> {
    let is_default = |class: &StorageClass| {
        IS_DEFAULT.iter().any(|key| class.annotations().get(*key).is_some_and(|value| value == "true"))
    };
    let rank =
        |class: &StorageClass| (Reverse(class.creation_timestamp().map(|made| made.0)), class.name_any());
    classes.into_iter().filter(is_default).min_by_key(rank)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn class(value: Value) -> StorageClass {
        serde_json::from_value(value).expect("a storage class")
    }

    #[test]
    fn volumes_are_bound_at_once_unless_their_class_waits_for_a_pod() {
        let binds = |mode: Value| {
            Class::of(class(json!({"provisioner": "x", "volumeBindingMode": mode}))).binds_at_once
        };
        assert!(binds(Value::Null) && binds(json!("Immediate")) && !binds(json!("WaitForFirstConsumer")));
    }

    #[test]
    fn a_class_that_waits_for_pods_names_the_machines_that_it_serves() {
        let allowed = json!([{"matchLabelExpressions": [{"key": "zone", "values": ["a", "b"]}]}]);
        let machines = |mode: &str, allowed: &Value| {
            let of = json!({"provisioner": "x", "volumeBindingMode": mode, "allowedTopologies": allowed});
            Class::of(class(of)).machines
        };
        let terms = json!([{"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a", "b"]}]}]);
        let expected = serde_json::from_value(json!({"nodeSelectorTerms": terms})).expect("a selector");
        assert_eq!(machines("WaitForFirstConsumer", &allowed), Some(expected));
        assert_eq!(machines("WaitForFirstConsumer", &json!([])), None);
        assert_eq!(machines("Immediate", &allowed), None);
    }

    #[test]
    fn of_several_default_classes_the_newest_counts() {
        let made = |name: &str, second: u32, default: &str| {
            let annotations = json!({IS_DEFAULT[0]: default});
            let made = format!("2026-01-01T00:00:{second:02}Z");
            class(json!({"provisioner": "x", "metadata": {"name": name, "creationTimestamp": made,
                "annotations": annotations}}))
        };
        let all = vec![made("a", 1, "true"), made("b", 2, "true"), made("c", 3, "false")];
        assert_eq!(default_of(all).map(|class| class.name_any()).as_deref(), Some("b"));
        assert_eq!(default_of(vec![made("c", 3, "false")]), None);
    }
}
