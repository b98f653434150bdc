//! The fields of JSON that programs print.

use super::check;
use anyhow::Result;
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields that were seen, each as its path and type, like `dtkv nodes[].node_id number`.
#[derive(Debug, Default)]
pub struct Fields(BTreeSet<String>);

impl Fields {
    /// Adds the fields of what a command printed.
    pub fn add(&mut self, path: &str, value: &Value) {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        self.0.insert(format!("{path} {kind}"));
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.add(&format!("{path}[]"), item)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    // The ids of groups and nodes are keys of a map, not names of fields.
                    let is_id = name.bytes().all(|byte| byte.is_ascii_digit());
                    self.add(&format!("{path}.{}", if is_id { "*" } else { name }), field);
                }
            }
            _ => {}
        }
    }

    /// All fields, one line each.
    pub fn lines(&self) -> &BTreeSet<String> {
        &self.0
    }

    /// Whether a field that was not seen may still exist: it was null, or the output had no parent that could contain
    /// it.
    pub fn may_have(&self, line: &str) -> bool {
        let Some((path, kind)) = line.rsplit_once(' ') else { return false };
        let has = |path: &str, kind: &str| self.0.contains(&format!("{path} {kind}"));
        let is_there = self.0.iter().any(|seen| seen.rsplit_once(' ').is_some_and(|(seen, _)| seen == path));
        if is_there {
            return kind == "null" || has(path, "null");
        }
        match (path.strip_suffix("[]"), path.rsplit_once('.')) {
            (Some(_), _) => true,
            (None, Some((parent, _))) => !has(parent, "object"),
            (None, None) => false,
        }
    }
}

/// Checks what one of several commands printed. The released lines begin with the name of their command.
///
/// # Errors
/// When a field is missing.
pub fn check_output(interface: &str, command: &str, value: &Value) -> Result<()> {
    let mut fields = Fields::default();
    fields.add(command, value);
    let is_own = |line: &str| {
        let rest = line.strip_prefix(command).unwrap_or_default();
        rest.starts_with(['.', '[']) || rest.starts_with(' ') && rest.split(' ').count() == 2
    };
    check(interface, fields.lines(), |line| !is_own(line) || fields.may_have(line))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_fields_that_must_be_there_are_missed() {
        let mut fields = Fields::default();
        fields.add("nodes", &json!([{ "id": 1, "zone": null, "warnings": [], "groups": { "7": "same" } }]));
        let line = |line: &str| fields.lines().contains(line);
        assert!(
            line("nodes[].id number") && line("nodes[].groups.* string") && !line("nodes[].groups.7 string")
        );
        for kept in ["nodes[].zone string", "nodes[].warnings[] string", "nodes[].operation.kind string"] {
            assert!(fields.may_have(kept), "{kept}");
        }
        for missed in ["nodes[].id string", "nodes[].name string", "groups array"] {
            assert!(!fields.may_have(missed), "{missed}");
        }
    }

    #[test]
    fn the_output_of_one_command_is_checked_alone() {
        let check = |value| check_output("kubectl-dtkv-json", "kubectl dtkv undrain", &value);
        check(json!({ "node": "store-1", "drain": false })).expect("as released");
        let missing = check(json!({ "node": "store-1" })).expect_err("a field is missing");
        assert!(missing.to_string().ends_with("\nkubectl dtkv undrain.drain boolean"), "{missing}");
    }
}
