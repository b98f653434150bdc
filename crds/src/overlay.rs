//! Merges `spec.podTemplate.spec` into the pods that the operator creates, much like a strategic merge patch.

use crate::names::{CONTAINER_NODE, VOLUME_CONFIG, VOLUME_DATA};
use k8s_openapi::api::core::v1::PodSpec;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::fmt;
use std::path::Path;

/// Fields of a pod's specification that are reserved for the operator.
const POD_FIELDS: [&str; 6] =
    ["hostname", "subdomain", "nodeName", "restartPolicy", "setHostnameAsFQDN", "ephemeralContainers"];
/// Fields of the node's container that are reserved for the operator.
const CONTAINER_FIELDS: [&str; 5] = ["image", "imagePullPolicy", "command", "args", "ports"];
/// Fields that identify the items of a list; the first one that an item has counts. The path identifies a mount,
/// because one volume may be mounted more than once.
const KEYS: [&str; 4] = ["mountPath", "name", "containerPort", "topologyKey"];

/// The specification of a pod with the user's additions.
#[derive(Clone, Debug, PartialEq)]
pub struct Laid {
    /// The specification for the API server.
    pub spec: Value,
    /// The first field that [`PodSpec`] lacks. It is a typo or belongs to a newer Kubernetes version; only the API
    /// server knows.
    pub unknown: Option<String>,
}

/// Why the additions cannot be merged into a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverlayFault {
    /// The field is reserved for the operator, like `containers[node].image`.
    Forbidden(String),
    /// A value has the wrong type for its field.
    Invalid(String),
}

impl fmt::Display for OverlayFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OverlayFault::Forbidden(field) => {
                write!(f, "podTemplate.spec.{field} is reserved for the operator")
            }
            OverlayFault::Invalid(why) => write!(f, "podTemplate.spec does not fit into a pod: {why}"),
        }
    }
}

impl std::error::Error for OverlayFault {}

/// Merges `over` (`spec.podTemplate.spec`) into the specification of a pod. Lists are merged by the names of their
/// items, mounts by their paths; other lists and values are replaced.
///
/// # Errors
/// For the first field that is reserved for the operator, or a value that does not fit.
pub fn overlay(pod: &PodSpec, over: &Map<String, Value>) -> Result<Laid, OverlayFault> {
    check(over).map_err(OverlayFault::Forbidden)?;
    let invalid = |error: serde_json::Error| OverlayFault::Invalid(error.to_string());
    let over = Value::Object(over.clone());
    let mut merged = serde_json::to_value(pod).map_err(invalid)?;
    merge(&mut merged, &over);
    let known = PodSpec::deserialize(&merged).map_err(invalid)?;
    let unknown = missing(&over, &serde_json::to_value(&known).map_err(invalid)?);
    Ok(Laid { spec: merged, unknown })
}

/// The path of the first field of `over` that `laid`, the merged spec after a round trip through [`PodSpec`], has lost.
fn missing(over: &Value, laid: &Value) -> Option<String> {
    match (over, laid) {
        (Value::Object(over), Value::Object(laid)) => over.iter().find_map(|(name, value)| {
            let inner = match laid.get(name) {
                Some(found) => missing(value, found)?,
                None if is_empty(value) => return None,
                None => String::new(),
            };
            Some(if inner.is_empty() { name.clone() } else { format!("{name}.{inner}") })
        }),
        (Value::Array(over), Value::Array(laid)) => over.iter().find_map(|item| {
            let found = laid.iter().find(|other| key(item).is_some() && key(other) == key(item))?;
            missing(item, found)
        }),
        _ => None,
    }
}

/// Whether a value is left out when a pod is serialized.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

fn check(over: &Map<String, Value>) -> Result<(), String> {
    if let Some(field) = POD_FIELDS.iter().find(|field| over.contains_key(**field)) {
        return Err((*field).to_owned());
    }
    let is_ours = |name: &&str| [VOLUME_DATA.0, VOLUME_CONFIG.0].contains(name);
    if let Some(name) = texts(over.get("volumes"), "name").find(is_ours) {
        return Err(format!("volumes[{name}]"));
    }
    let containers = over.get("containers").and_then(Value::as_array).into_iter().flatten();
    let ours = containers.filter(|container| container.get("name") == Some(&Value::from(CONTAINER_NODE)));
    for container in ours {
        check_node(container)?;
    }
    Ok(())
}

fn check_node(container: &Value) -> Result<(), String> {
    let forbidden = |field: String| Err(format!("containers[{CONTAINER_NODE}].{field}"));
    if let Some(field) = CONTAINER_FIELDS.iter().find(|field| container.get(field).is_some()) {
        return forbidden((*field).to_owned());
    }
    if let Some(name) = texts(container.get("env"), "name").find(|name| name.starts_with("DTKV_")) {
        return forbidden(format!("env[{name}]"));
    }
    // A mount inside the data directory would hide a part of the data.
    let is_ours =
        |path: &&str| [VOLUME_DATA.1, VOLUME_CONFIG.1].iter().any(|own| Path::new(path).starts_with(own));
    match texts(container.get("volumeMounts"), "mountPath").find(is_ours) {
        Some(path) => forbidden(format!("volumeMounts[{path}]")),
        None => Ok(()),
    }
}

/// The string `field` of every item of a list.
fn texts<'a>(list: Option<&'a Value>, field: &str) -> impl Iterator<Item = &'a str> {
    let items = list.and_then(Value::as_array).into_iter().flatten();
    items.filter_map(move |item| item.get(field)?.as_str())
}

fn merge(base: &mut Value, over: &Value) {
    match (base, over) {
        (Value::Object(base), Value::Object(over)) => {
            for (key, value) in over {
                merge(base.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(base), Value::Array(over)) if over.iter().all(|item| key(item).is_some()) => {
            for item in over {
                match base.iter_mut().find(|old| key(old) == key(item)) {
                    Some(old) => merge(old, item),
                    None => base.push(item.clone()),
                }
            }
        }
        // An empty list in YAML (`volumes:`) adds nothing.
        (Value::Array(_), Value::Null) => {}
        (base, over) => *base = over.clone(),
    }
}

/// The field and value that identify an item of a list.
fn key(item: &Value) -> Option<(&'static str, &Value)> {
    KEYS.iter().find_map(|key| Some((*key, item.get(key)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn lay(over: Value) -> Result<Laid, OverlayFault> {
        let pod = json!({
            "hostname": "orders-1",
            "terminationGracePeriodSeconds": 120,
            "securityContext": { "runAsNonRoot": true, "fsGroup": 65532 },
            "containers": [{
                "name": "node",
                "image": "dtkv",
                "env": [{ "name": "DTKV_NODE_ID", "value": "1" }],
                "volumeMounts": [{ "name": "data", "mountPath": "/var/lib/dtkv" }],
            }],
            "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": "data-orders-1" } }],
        });
        let pod: PodSpec = serde_json::from_value(pod).expect("a pod");
        overlay(&pod, over.as_object().expect("object"))
    }

    fn laid(over: Value) -> Result<Value, OverlayFault> {
        lay(over).map(|laid| laid.spec)
    }

    #[test]
    fn objects_are_merged_and_lists_by_name() {
        let pod = laid(json!({
            "serviceAccountName": "store",
            "securityContext": { "fsGroup": 1000 },
            "containers": [
                {
                    "name": "node",
                    "env": [{ "name": "RUST_BACKTRACE", "value": "1" }],
                    "volumeMounts": [
                        { "name": "scratch", "mountPath": "/var/lib/dtkv-scratch" },
                        { "name": "scratch", "mountPath": "/tmp" },
                    ],
                },
                { "name": "shipper", "image": "shipper" },
            ],
            "volumes": [{ "name": "scratch", "emptyDir": {} }],
        }))
        .expect("allowed");
        assert_eq!(pod["serviceAccountName"], "store");
        assert_eq!(pod["securityContext"], json!({ "runAsNonRoot": true, "fsGroup": 1000 }));
        assert_eq!(pod["containers"][0]["image"], "dtkv");
        assert_eq!(pod["containers"][0]["env"].as_array().map(Vec::len), Some(2));
        let mounts = pod["containers"][0]["volumeMounts"].as_array().expect("mounts");
        let paths: Vec<&str> = mounts.iter().filter_map(|mount| mount["mountPath"].as_str()).collect();
        assert_eq!(paths, ["/var/lib/dtkv", "/var/lib/dtkv-scratch", "/tmp"]);
        assert_eq!(pod["containers"][1]["name"], "shipper");
        assert_eq!(pod["volumes"][1]["name"], "scratch");
    }

    #[test]
    fn a_list_that_is_left_empty_takes_nothing_away() {
        let over =
            json!({ "volumes": null, "containers": [{ "name": "node", "env": null, "volumeMounts": [] }] });
        assert_eq!(laid(over), laid(json!({})));
    }

    #[test]
    fn what_makes_the_node_is_refused_by_name() {
        let mount = |path: &str| {
            let mounts = json!([{ "name": "scratch", "mountPath": path }]);
            json!({ "containers": [{ "name": "node", "volumeMounts": mounts }] })
        };
        for (over, field) in [
            (json!({ "hostname": "x" }), "hostname"),
            (json!({ "restartPolicy": "Never" }), "restartPolicy"),
            (json!({ "containers": [{ "name": "node", "image": "x" }] }), "containers[node].image"),
            (
                json!({ "containers": [{ "name": "node", "env": [{ "name": "DTKV_NODE_ID", "value": "2" }] }] }),
                "containers[node].env[DTKV_NODE_ID]",
            ),
            (json!({ "volumes": [{ "name": "data", "emptyDir": {} }] }), "volumes[data]"),
            (json!({ "volumes": [{ "name": "config", "emptyDir": {} }] }), "volumes[config]"),
            (mount("/var/lib/dtkv"), "containers[node].volumeMounts[/var/lib/dtkv]"),
            (mount("/var/lib//dtkv/data"), "containers[node].volumeMounts[/var/lib//dtkv/data]"),
            (mount("/etc/dtkv/"), "containers[node].volumeMounts[/etc/dtkv/]"),
        ] {
            assert_eq!(laid(over), Err(OverlayFault::Forbidden(field.to_owned())));
        }
    }

    #[test]
    fn a_field_that_is_not_known_here_is_passed_through_and_named() {
        let unknown = |over| lay(over).expect("allowed").unknown;
        assert_eq!(unknown(json!({ "serviceAcountName": "x" })).as_deref(), Some("serviceAcountName"));
        let newer = json!({ "containers": [{ "name": "node", "securityContext": { "newer": { "a": 1 } } }] });
        assert_eq!(unknown(newer.clone()).as_deref(), Some("containers.securityContext.newer"));
        assert_eq!(laid(newer).expect("allowed")["containers"][0]["securityContext"]["newer"]["a"], 1);
        assert_eq!(unknown(json!({ "tolerations": [], "nodeSelector": {}, "volumes": null })), None);
        assert!(matches!(laid(json!({ "hostNetwork": "yes" })), Err(OverlayFault::Invalid(_))));
    }
}
