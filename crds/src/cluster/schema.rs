//! Schemas that cannot be derived from a Rust type.

use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

/// The specification of a pod. The API server checks its fields when the pod is created; only those that validation
/// rules use are declared.
pub(super) fn pod_spec(_: &mut SchemaGenerator) -> Schema {
    let mounts = list("Mount points of volumes.", "mountPath", json!({}));
    let more = json!({ "volumeMounts": mounts });
    json_schema!({
        "type": "object",
        "properties": {
            "containers": list("More containers, and additions to the container node.", "name", more),
            "volumes": list("More volumes.", "name", json!({})),
        },
        "x-kubernetes-preserve-unknown-fields": true,
    })
}

/// A list of objects with any fields, identified by the string field `key`.
fn list(what: &str, key: &str, mut properties: Value) -> Value {
    properties[key] =
        json!({ "type": "string", "maxLength": 512, "description": "Identifies the item in the list." });
    json!({
        "type": "array",
        "maxItems": 32,
        "description": what,
        "items": {
            "type": "object",
            "required": [key],
            "properties": properties,
            "x-kubernetes-preserve-unknown-fields": true,
        },
    })
}

/// Settings by name. They are bounded because the API server limits the cost of rules that iterate over them.
pub(super) fn settings(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": { "type": "string", "maxLength": 1024 },
    })
}

/// Leader priorities by name.
pub(super) fn priorities(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 256,
        "additionalProperties": { "type": "integer", "minimum": 0, "maximum": 100 },
    })
}
