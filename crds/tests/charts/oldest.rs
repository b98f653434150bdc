//! Checks compatibility with the oldest supported Kubernetes. The linked API types come from a newer version, so the
//! fields that were added since are listed here.

use super::helm::{chart, objects, root, template, value_files};
use dtkv_crds::definitions;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeSet;

/// The oldest supported version, which both charts also declare.
pub const OLDEST: &str = "1.30";

/// Fields added after `OLDEST`, up to the version of the linked types, each with the version that introduced it.
const LATER: [(&str, &str); 11] = [
    ("volumes[].image", "1.31"),
    ("claims[].request", "1.31"),
    ("resourceClaims[].resourceClaimName", "1.31"),
    ("resourceClaims[].resourceClaimTemplateName", "1.31"),
    ("securityContext.supplementalGroupsPolicy", "1.31"),
    ("securityContext.seLinuxChangePolicy", "1.32"),
    ("Deployment.spec.template.spec.resources", "1.32"),
    ("Pod.spec.resources", "1.32"),
    ("Lease.spec.preferredHolder", "1.32"),
    ("Lease.spec.strategy", "1.32"),
    ("lifecycle.stopSignal", "1.33"),
];

/// CEL functions that CRD rules may call on `OLDEST`. An API server accepts only functions that its previous version
/// knows too.
const FUNCTIONS: [&str; 12] = [
    "all",
    "compareTo",
    "endsWith",
    "has",
    "int",
    "isQuantity",
    "matches",
    "quantity",
    "size",
    "startsWith",
    "string",
    "substring",
];

/// Paths of all fields, like `Pod.spec.volumes[].name`.
fn fields(path: &str, value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(inner) => {
            for (name, value) in inner {
                let path = format!("{path}.{name}");
                fields(&path, value, found);
                found.insert(path);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| fields(&format!("{path}[]"), item, found)),
        _ => {}
    }
}

fn fields_of(object: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    fields(object["kind"].as_str().expect("a kind"), object, &mut found);
    found
}

/// All objects that the charts render and the operator creates, except third-party kinds.
fn shipped() -> Vec<Value> {
    let mut all = Vec::new();
    for name in ["dtkv-cluster", "dtkv-operator"] {
        for values in value_files(name) {
            all.extend(objects(&template(name, &values).expect("is rendered")));
        }
    }
    for entry in std::fs::read_dir(root().join("operator/tests/golden")).expect("directory") {
        let path = entry.expect("entry").path();
        all.extend(objects(&std::fs::read_to_string(path).expect("file")));
    }
    let group = |object: &Value| object["apiVersion"].as_str().expect("a version").to_owned();
    all.retain(|object| {
        !group(object).contains("dtkv.dev") && !group(object).contains("monitoring.coreos.com")
    });
    all
}

#[test]
fn the_charts_name_the_oldest_kubernetes() {
    for name in ["dtkv-cluster", "dtkv-operator"] {
        let text = std::fs::read_to_string(chart(name).join("Chart.yaml")).expect("file");
        let found: Value = serde_saphyr::from_str(&text).expect("YAML");
        assert_eq!(found["kubeVersion"], format!(">={OLDEST}.0-0"), "{name}");
    }
    for page in ["charts/dtkv-operator/README.md", "operator/docs/install.md"] {
        let text = std::fs::read_to_string(root().join(page)).expect("file");
        assert!(text.contains(&format!("Kubernetes {OLDEST} or newer")), "{page}");
    }
}

#[test]
fn the_oldest_kubernetes_knows_every_field() {
    let shipped = shipped();
    assert!(shipped.iter().any(|object| object["kind"] == "Pod"), "the operator's pods are not among them");
    for object in shipped {
        for (field, since) in LATER {
            let found = fields_of(&object)
                .into_iter()
                .find(|path| path == field || path.ends_with(&format!(".{field}")));
            assert!(found.is_none(), "{found:?} came with Kubernetes {since}, and {OLDEST} is the oldest");
        }
    }
}

/// Fields that a type does not have.
fn unknown<T: Serialize + DeserializeOwned>(object: &Value) -> Vec<String> {
    let typed: T = serde_json::from_value(object.clone()).unwrap_or_else(|why| panic!("{why}: {object}"));
    let known = fields_of(&serde_json::to_value(typed).expect("JSON"));
    fields_of(object).into_iter().filter(|field| !known.contains(field)).collect()
}

#[test]
fn no_field_is_misspelt() {
    for object in shipped() {
        let unknown = match object["kind"].as_str().expect("a kind") {
            "ClusterRole" => unknown::<ClusterRole>(&object),
            "ClusterRoleBinding" => unknown::<ClusterRoleBinding>(&object),
            "ConfigMap" => unknown::<ConfigMap>(&object),
            "Deployment" => unknown::<Deployment>(&object),
            "NetworkPolicy" => unknown::<NetworkPolicy>(&object),
            "PersistentVolumeClaim" => unknown::<PersistentVolumeClaim>(&object),
            "Pod" => unknown::<Pod>(&object),
            "PodDisruptionBudget" => unknown::<PodDisruptionBudget>(&object),
            "Role" => unknown::<Role>(&object),
            "RoleBinding" => unknown::<RoleBinding>(&object),
            "Service" => unknown::<Service>(&object),
            "ServiceAccount" => unknown::<ServiceAccount>(&object),
            // Generated from its Rust type.
            "CustomResourceDefinition" => continue,
            kind => panic!("{kind} is not expected"),
        };
        assert!(unknown.is_empty(), "Kubernetes has no {unknown:?}");
    }
}

/// Rules anywhere in a schema.
fn rules(part: &Value, found: &mut Vec<String>) {
    match part {
        Value::Object(fields) => {
            found.extend(fields.get("rule").and_then(Value::as_str).map(str::to_owned));
            fields.values().for_each(|field| rules(field, found));
        }
        Value::Array(items) => items.iter().for_each(|item| rules(item, found)),
        _ => {}
    }
}

#[test]
fn the_oldest_kubernetes_knows_every_function_of_the_rules() {
    let mut all = Vec::new();
    definitions().expect("definitions").iter().for_each(|definition| rules(&definition.value, &mut all));
    assert!(all.len() > 20, "{all:?}");
    for rule in all {
        let calls = rule.match_indices('(').map(|(at, _)| &rule[..at]);
        for before in calls {
            let name = before.rsplit(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
            assert!(
                name.is_empty() || name == "in" || FUNCTIONS.contains(&name),
                "{name} is not known: {rule}"
            );
        }
    }
}
