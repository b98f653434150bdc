//! The fields of the custom resources, from their CRDs.

use anyhow::Result;
use dtkv_e2e::checker::reference::{check, code, prose, table};
use serde_json::Value;

/// Fields whose types belong to Kubernetes, which documents what is in them.
const KUBERNETES_TYPES: [(&str, &str); 5] = [
    ("affinity", "Affinity"),
    ("conditions", "list of Condition"),
    ("imagePullSecrets", "list of LocalObjectReference"),
    ("resources", "ResourceRequirements"),
    ("tolerations", "list of Toleration"),
];

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A type, with the values that it allows.
fn type_of(schema: &Value) -> String {
    let values: Vec<String> = items(&schema["enum"]).filter_map(Value::as_str).map(code).collect();
    match (text(&schema["type"]), schema["minimum"].as_f64(), schema["maximum"].as_f64()) {
        _ if !values.is_empty() => values.join(", "),
        ("array", ..) => format!("list of {}", type_of(&schema["items"])),
        ("object", ..) if schema["additionalProperties"].is_object() => {
            format!("map of {}", type_of(&schema["additionalProperties"]))
        }
        ("", ..) => "integer or string".to_owned(),
        (kind, Some(min), Some(max)) => format!("{kind}, {min} to {max}"),
        (kind, Some(min), None) => format!("{kind}, at least {min}"),
        (kind, ..) => kind.to_owned(),
    }
}

/// A row for each field of an object, followed by those of the fields in it.
fn rows(object: &Value, path: &str) -> Vec<[String; 4]> {
    if object["items"].is_object() {
        return rows(&object["items"], &format!("{path}[]"));
    }
    let mut all = Vec::new();
    for (name, field) in object["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        let default = match &field["default"] {
            _ if items(&object["required"]).any(|required| required == name) => "required".to_owned(),
            // The defaults of an object are those of its fields.
            Value::Null | Value::Object(_) => String::new(),
            Value::String(text) => code(text),
            other => code(&other.to_string()),
        };
        let is_fixed =
            items(&field["x-kubernetes-validations"]).any(|rule| rule["rule"] == "self == oldSelf");
        let meaning = prose(text(&field["description"])) + if is_fixed { " Cannot be changed." } else { "" };
        let foreign = KUBERNETES_TYPES.iter().find(|(field, _)| field == name).map(|(_, kind)| *kind);
        all.push([code(&path), foreign.map_or_else(|| type_of(field), str::to_owned), default, meaning]);
        if foreign.is_none() {
            all.extend(rows(field, &path));
        }
    }
    all
}

fn section(definition: &Value) -> String {
    let names = &definition["names"];
    let version = &definition["versions"][0];
    let kind = text(&names["kind"]);
    let schema = &version["schema"]["openAPIV3Schema"];
    let called: Vec<String> =
        [&names["plural"]].into_iter().chain(items(&names["shortNames"])).map(text).map(code).collect();
    let mut page = format!(
        "## {kind}\n\n{}\n\nAPI version: `{}/{}`. Names for kubectl: {}.\n\n",
        prose(text(&schema["description"])),
        text(&definition["group"]),
        text(&version["name"]),
        called.join(", ")
    );
    for part in ["spec", "status"] {
        let object = &schema["properties"][part];
        let fields = table(["field", "type", "default", "meaning"], rows(object, part));
        page += &format!("### {kind} {part}\n\n{}\n\n{fields}", prose(text(&object["description"])));
    }
    page
}

#[test]
fn the_page_is_up_to_date() -> Result<()> {
    let mut all = dtkv_crds::definitions()?;
    all.sort_by_key(|definition| definition.value["spec"]["names"]["kind"] != "DtKvCluster");
    let page: String = all.iter().map(|definition| section(&definition.value["spec"])).collect();
    check("operator/docs/reference/resources.md", &page)
}
