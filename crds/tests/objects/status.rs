//! Checks the size of the largest possible statuses.

use crate::schema::{definition, schema};
use serde_json::{Map, Value, json};

/// Far below etcd's limit of 1.5 MiB per request, because a status is written often.
const STATUS_BYTES_MAX: usize = 64 * 1024;

/// The largest value that fits a schema. Maps and open objects are not expected in a status.
fn largest(schema: &Value) -> Value {
    if let Some(values) = schema["enum"].as_array() {
        let longest = values.iter().max_by_key(|value| value.to_string().len());
        return longest.cloned().unwrap_or_default();
    }
    match schema["type"].as_str() {
        Some("string") if schema["format"] == "date-time" => json!("2026-11-02T10:00:00Z"),
        // Conditions have the bounds that `condition::set` keeps.
        Some("string") => json!("x".repeat(schema["maxLength"].as_u64().unwrap_or(512) as usize)),
        Some("integer") if schema["format"] == "int32" => json!(i32::MAX),
        Some("integer") => json!(1_000_000_000_i64),
        Some("boolean") => json!(false),
        Some("array") => {
            let most = schema["maxItems"].as_u64().expect("a list of a status has an end");
            Value::Array(vec![largest(&schema["items"]); most as usize])
        }
        Some("object") => {
            let fields = schema["properties"].as_object().expect("fields");
            fields.iter().map(|(name, field)| (name.clone(), largest(field))).collect::<Map<_, _>>().into()
        }
        other => panic!("{other:?} is not expected in a status"),
    }
}

/// A condition of maximum size. Its type and reason are single words.
fn condition() -> Value {
    json!({
        "type": "PlacementSatisfied", "status": "Unknown", "reason": "x".repeat(40), "message": "x".repeat(512),
        "observedGeneration": 1_000_000_000, "lastTransitionTime": "2026-11-02T10:00:00Z",
    })
}

#[test]
fn a_status_stays_within_its_budget() {
    for kind in ["DtKvCluster", "DtKvNode", "DtKvRebalance"] {
        let definition = definition(kind);
        let mut status = largest(&schema(&definition)["properties"]["status"]);
        let most =
            schema(&definition)["properties"]["status"]["properties"]["conditions"]["maxItems"].as_u64();
        status["conditions"] = Value::Array(vec![condition(); most.expect("bounded") as usize]);
        let bytes = status.to_string().len();
        assert!(bytes <= STATUS_BYTES_MAX, "the status of a {kind} can have {bytes} bytes");
    }
}
