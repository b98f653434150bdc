//! Tests every validation rule with accepted and refused creations and updates. The cases are in files, so that they
//! can also run against a real API server.

use crate::schema::{definition, schema, store};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cases {
    kind: String,
    base: Value,
    cases: Vec<Case>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    old: Option<Value>,
    new: Value,
    refused: Option<String>,
}

/// A JSON merge patch.
fn patched(base: &Value, patch: &Value) -> Value {
    let Value::Object(patch) = patch else {
        return patch.clone();
    };
    let mut fields = base.as_object().cloned().unwrap_or_default();
    for (name, value) in patch {
        match value {
            Value::Null => fields.remove(name),
            _ => {
                let inner = patched(fields.get(name).unwrap_or(&Value::Null), value);
                fields.insert(name.clone(), inner)
            }
        };
    }
    Value::Object(fields)
}

/// Runs a case, and returns the refusal if there was one. Fails if the outcome is not the expected one.
fn run(case: &Case, base: &Value, schema: &Value) -> Result<Option<String>, String> {
    let written = case.old.as_ref().map(|old| patched(base, old));
    let stored = written.as_ref().map(|old| store(schema, None, old)).transpose();
    let stored = stored.map_err(|why| format!("the old object is refused: {why}"))?;
    let new = patched(written.as_ref().unwrap_or(base), &case.new);
    match (store(schema, stored.as_ref(), &new), &case.refused) {
        (Ok(_), None) => Ok(None),
        (Ok(_), Some(expected)) => Err(format!("accepted, not refused with {expected:?}")),
        (Err(why), None) => Err(format!("refused: {why}")),
        (Err(why), Some(expected)) if why.contains(expected) => Ok(Some(why)),
        (Err(why), Some(expected)) => Err(format!("refused, but not with {expected:?}: {why}")),
    }
}

fn messages(schema: &Value, found: &mut BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            let rules = fields.get("x-kubernetes-validations").and_then(Value::as_array);
            for rule in rules.into_iter().flatten() {
                found.insert(rule["message"].as_str().expect("every rule has a message").to_owned());
            }
            fields.values().for_each(|value| messages(value, found));
        }
        Value::Array(items) => items.iter().for_each(|item| messages(item, found)),
        _ => {}
    }
}

fn check(file: &str) {
    let cases: Cases = serde_saphyr::from_str(file).expect("cases");
    let definition = definition(&cases.kind);
    let schema = schema(&definition);
    let mut unused = BTreeSet::new();
    messages(schema, &mut unused);
    let mut wrong = Vec::new();
    for case in &cases.cases {
        match run(case, &cases.base, schema) {
            Ok(refusal) => {
                unused.retain(|message| !refusal.as_ref().is_some_and(|why| why.contains(message)))
            }
            Err(why) => wrong.push(format!("{}: {why}", case.name)),
        }
    }
    assert!(wrong.is_empty(), "{} of {} cases:\n{}", wrong.len(), cases.cases.len(), wrong.join("\n"));
    assert!(unused.is_empty(), "no case is refused by the rules that say\n{unused:#?}");
}

#[test]
fn clusters_keep_their_rules() {
    check(include_str!("../cases/cluster.yaml"));
}

#[test]
fn nodes_keep_their_rules() {
    check(include_str!("../cases/node.yaml"));
}

#[test]
fn rebalances_keep_their_rules() {
    check(include_str!("../cases/rebalance.yaml"));
}

#[test]
fn accesses_keep_their_rules() {
    check(include_str!("../cases/access.yaml"));
}

#[test]
fn backups_keep_their_rules() {
    check(include_str!("../cases/backup.yaml"));
}

#[test]
fn schedules_keep_their_rules() {
    check(include_str!("../cases/schedule.yaml"));
}

#[test]
fn recoveries_keep_their_rules() {
    check(include_str!("../cases/recovery.yaml"));
}

#[test]
fn keyspaces_keep_their_rules() {
    check(include_str!("../cases/keyspace.yaml"));
}
