//! Generates the CRD manifests, and the JSON schema of the Helm chart's values.

use crate::{
    DtKvAccess, DtKvBackup, DtKvBackupSchedule, DtKvCluster, DtKvKeyspace, DtKvNode, DtKvRebalance,
    DtKvUnsafeRecovery,
};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
use serde_json::{Map, Value, json};

/// A CRD and the name of its file.
pub struct Definition {
    /// The file name, like `dtkv.dev_dtkvclusters.yaml`.
    pub file: String,
    /// The CRD as it is sent to the API server.
    pub value: Value,
}

impl Definition {
    fn new(definition: CustomResourceDefinition) -> serde_json::Result<Definition> {
        let file = format!("{}_{}.yaml", definition.spec.group, definition.spec.names.plural);
        let mut value = serde_json::to_value(definition)?;
        tidy(&mut value);
        // Helm and Flux treat an object without a status as ready. This default makes them wait for the operator.
        let status = &mut value["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
        status["default"] = json!({"observedGeneration": -1});
        Ok(Definition { file, value })
    }

    /// The CRD as YAML.
    ///
    /// # Errors
    /// If a value cannot be written as YAML. A test checks that this does not happen.
    pub fn yaml(&self) -> Result<String, serde_saphyr::ser::Error> {
        serde_saphyr::to_string(&self.value)
    }
}

/// All CRDs, in the order of installation.
///
/// # Errors
/// If a definition cannot be written as JSON. A test checks that this does not happen.
pub fn definitions() -> serde_json::Result<Vec<Definition>> {
    [
        DtKvAccess::crd(),
        DtKvBackup::crd(),
        DtKvBackupSchedule::crd(),
        DtKvCluster::crd(),
        DtKvKeyspace::crd(),
        DtKvNode::crd(),
        DtKvRebalance::crd(),
        DtKvUnsafeRecovery::crd(),
    ]
    .into_iter()
    .map(Definition::new)
    .collect()
}

/// The schema of the values of the chart `dtkv-cluster`. Helm refuses what the API server would refuse, except for the
/// validation rules.
///
/// # Errors
/// As [`definitions`].
pub fn chart_values() -> serde_json::Result<Value> {
    let mut spec = plain_spec(DtKvCluster::crd())?;
    // An empty version means that of the chart.
    spec["properties"]["version"]["minLength"] = json!(0);
    if let Some(fields) = spec.as_object_mut() {
        fields.remove("required");
    }
    // An upgrade without these fields keeps their values. `null` removes a value that a parent chart sets.
    for field in [
        "nodes",
        "groups",
        "groups/properties/count",
        "groups/properties/replicas",
        "storage",
        "storage/properties/size",
        "leaders",
        "external",
        "tls",
        "access",
        "keyspaces",
        "bootstrap",
    ] {
        spec.pointer_mut(&format!("/properties/{field}/type")).into_iter().for_each(or_null);
    }
    let texts = json!({ "type": "object", "additionalProperties": { "type": "string" } });
    let peers = json!({ "type": "array", "items": { "type": "object" } });
    let secret = json!({
        "type": ["string", "object"],
        "minLength": 1,
        "required": ["name"],
        "properties": { "name": { "type": "string", "minLength": 1 } },
    });
    Ok(json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "type": "object",
        "additionalProperties": false,
        "properties": {
            "enabled": { "type": "boolean" },
            // Charts with a common parent share these values, so there may be others.
            "global": {
                "type": "object",
                "properties": {
                    "imageRegistry": { "type": ["string", "null"] },
                    "imagePullSecrets": { "type": ["array", "null"], "items": secret },
                },
            },
            "name": { "type": "string", "maxLength": 40, "pattern": "^([a-z]([-a-z0-9]*[a-z0-9])?)?$" },
            "labels": texts,
            "annotations": texts,
            "spec": spec,
            "backup": backup_values()?,
            "grantSecretsTo": {
                "type": "object",
                "additionalProperties": false,
                "properties": { "namespace": { "type": "string" }, "serviceAccount": { "type": "string" } },
            },
            "networkPolicy": {
                "type": "object",
                "additionalProperties": false,
                "properties": {
                    "enabled": { "type": "boolean" },
                    "operatorLabels": texts,
                    "clientsFrom": peers,
                    "externalFrom": peers,
                    "metricsFrom": peers,
                },
            },
            "extraObjects": { "type": "array", "items": { "type": ["object", "string"] } },
        },
    }))
}

/// The specification of a schedule, without the cluster, which the chart names. It may be empty.
fn backup_values() -> serde_json::Result<Value> {
    let mut properties = plain_spec(DtKvBackupSchedule::crd())?["properties"].take();
    if let Some(fields) = properties.as_object_mut() {
        fields.retain(|name, _| name != "clusterRef");
    }
    Ok(json!({ "type": ["object", "null"], "additionalProperties": false, "properties": properties }))
}

fn plain_spec(definition: CustomResourceDefinition) -> serde_json::Result<Value> {
    let mut definition = Definition::new(definition)?.value;
    let mut spec =
        definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].take();
    to_json_schema(&mut spec);
    Ok(spec)
}

/// Allows `null` beside a type or a list of types.
fn or_null(kind: &mut Value) {
    let mut kinds = kind.as_array().cloned().unwrap_or_else(|| vec![kind.clone()]);
    kinds.push(json!("null"));
    *kind = Value::Array(kinds);
}

/// Turns an OpenAPI schema of Kubernetes into a plain JSON schema.
fn to_json_schema(schema: &mut Value) {
    let Some(fields) = schema.as_object_mut() else {
        return;
    };
    if fields.get("x-kubernetes-int-or-string") == Some(&Value::Bool(true)) {
        fields.insert("type".to_owned(), json!(["integer", "string"]));
    }
    let is_open = fields.get("x-kubernetes-preserve-unknown-fields") == Some(&Value::Bool(true));
    if fields.contains_key("properties") && !is_open {
        fields.entry("additionalProperties").or_insert(Value::Bool(false));
    }
    fields.retain(|name, _| {
        !name.starts_with("x-kubernetes-") && !["default", "format", "description"].contains(&name.as_str())
    });
    for inner in ["items", "additionalProperties"] {
        fields.get_mut(inner).into_iter().for_each(to_json_schema);
    }
    let properties = fields.get_mut("properties").and_then(Value::as_object_mut);
    properties.into_iter().flat_map(Map::values_mut).for_each(to_json_schema);
}

/// Normalizes a schema as the API server does, and makes its descriptions readable: no nulls for absent fields, no
/// fractions in whole numbers, no line breaks within paragraphs.
fn tidy(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            tidy_fields(fields);
            fields.values_mut().for_each(tidy);
        }
        Value::Array(items) => items.iter_mut().for_each(tidy),
        Value::Number(number) => {
            if let Some(whole) = number.as_f64().filter(|n| n.fract() == 0.0 && n.abs() < 1e15) {
                *value = Value::from(whole as i64);
            }
        }
        _ => {}
    }
}

fn tidy_fields(fields: &mut Map<String, Value>) {
    if fields.get("nullable").is_some_and(Value::is_boolean) {
        fields.remove("nullable");
    }
    if let Some(Value::String(text)) = fields.get_mut("description") {
        let paragraphs: Vec<String> = text.split("\n\n").map(|part| part.replace('\n', " ")).collect();
        // The upstream description has 40 lines, and is repeated for every map of quantities.
        if text.starts_with("Quantity is a fixed-point") {
            *text = "An amount, like 500m, 2 or 4Gi.".to_owned();
            return;
        }
        *text = paragraphs
            .join("\n\n")
            .replace("\\[", "[")
            .replace("\\]", "]")
            .replace("\\<", "<")
            .replace("\\>", ">");
    }
}
