//! Emulates the API server's defaulting and structural validation, as far as our CRDs use them.

use dtkv_crds::{Definition, definitions};
use kube_cel::{Validator, apply_defaults};
use serde_json::{Map, Value};

/// The definition of `kind`.
pub fn definition(kind: &str) -> Definition {
    let all = definitions().expect("definitions");
    all.into_iter()
        .find(|found| found.value["spec"]["names"]["kind"] == kind)
        .expect("a definition of the kind")
}

/// The schema of a definition.
pub fn schema(definition: &Definition) -> &Value {
    &definition.value["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
}

/// The object that the API server would store if `new` were written over `old`.
pub fn store(schema: &Value, old: Option<&Value>, new: &Value) -> Result<Value, String> {
    let complete = apply_defaults(schema, new);
    let mut faults = Vec::new();
    check("", schema, &complete, &mut faults);
    // Rules are not evaluated when the structure is wrong.
    if faults.is_empty()
        && let Err(errors) = Validator::new().validate(schema, &complete, old)
    {
        faults.extend(errors.as_slice().iter().map(ToString::to_string));
    }
    if faults.is_empty() { Ok(complete) } else { Err(faults.join("\n")) }
}

fn check(path: &str, schema: &Value, value: &Value, faults: &mut Vec<String>) {
    let mut fault = |what: String| faults.push(format!("{path}: {what}"));
    if schema["x-kubernetes-int-or-string"] == true {
        if !value.is_string() && !value.is_i64() {
            fault(format!("{value} is neither a number nor text"));
        }
        return;
    }
    let fits = match schema["type"].as_str() {
        Some("string") => value.is_string(),
        Some("integer") => value.is_i64(),
        Some("boolean") => value.is_boolean(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        other => panic!("{path}: the type {other:?} is not expected"),
    };
    if !fits {
        return fault(format!("{value} is no {}", schema["type"]));
    }
    if let Some(values) = schema["enum"].as_array().filter(|values| !values.contains(value)) {
        fault(format!("{value} is none of {values:?}"));
    }
    let size = match value {
        Value::String(text) => Some(("Length", text.chars().count() as i64)),
        Value::Array(items) => Some(("Items", items.len() as i64)),
        Value::Object(fields) => Some(("Properties", fields.len() as i64)),
        _ => None,
    };
    let bounds = [size.map(|(what, n)| (format!("min{what}"), format!("max{what}"), n))]
        .into_iter()
        .flatten()
        .chain(value.as_i64().map(|n| ("minimum".to_owned(), "maximum".to_owned(), n)));
    for (least, most, n) in bounds {
        if schema[&least].as_i64().is_some_and(|least| n < least)
            || schema[&most].as_i64().is_some_and(|most| n > most)
        {
            fault(format!("{n} is not within {least} {} and {most} {}", schema[&least], schema[&most]));
        }
    }
    match value {
        Value::Object(fields) => check_fields(path, schema, fields, faults),
        Value::Array(items) => check_items(path, schema, items, faults),
        _ => {}
    }
}

fn check_fields(path: &str, schema: &Value, fields: &Map<String, Value>, faults: &mut Vec<String>) {
    for name in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        if !fields.contains_key(name) {
            faults.push(format!("{path}.{name}: required"));
        }
    }
    // The parts that the API server itself knows.
    let is_root = path.is_empty();
    for (name, value) in fields {
        let inner = format!("{path}.{name}");
        let of_field = &schema["properties"][name];
        let of_values = &schema["additionalProperties"];
        if of_field.is_object() {
            check(&inner, of_field, value, faults);
        } else if of_values.is_object() {
            check(&inner, of_values, value, faults);
        } else if schema["x-kubernetes-preserve-unknown-fields"] != true
            && !(is_root && ["apiVersion", "kind", "metadata"].contains(&name.as_str()))
        {
            faults.push(format!("{inner}: unknown field"));
        }
    }
}

fn check_items(path: &str, schema: &Value, items: &[Value], faults: &mut Vec<String>) {
    for (n, item) in items.iter().enumerate() {
        check(&format!("{path}[{n}]"), &schema["items"], item, faults);
    }
    let keys: Option<Vec<&Value>> = match schema["x-kubernetes-list-type"].as_str() {
        Some("map") => {
            let key = schema["x-kubernetes-list-map-keys"][0].as_str().expect("a key");
            Some(items.iter().map(|item| &item[key]).collect())
        }
        Some("set") => Some(items.iter().collect()),
        _ => None,
    };
    for (n, key) in keys.iter().flatten().enumerate() {
        if keys.iter().flatten().take(n).any(|earlier| earlier == key) {
            faults.push(format!("{path}[{n}]: Duplicate value: {key}"));
        }
    }
}
