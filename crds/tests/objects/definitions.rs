//! Checks the generated CRD files.

use dtkv_crds::{Definition, definitions};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Some tools keep a copy of a CRD in an annotation, which is limited to 256 KiB.
const FILE_BYTES_MAX: usize = 200_000;

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn all() -> Vec<Definition> {
    definitions().expect("definitions")
}

#[test]
fn the_files_are_what_the_types_say() {
    for definition in all() {
        let text = definition.yaml().expect("YAML");
        let path = directory().join(&definition.file);
        let file = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(file == text, "{} is not what the types say; write it again: e2e/generate", path.display());
        assert!(file.len() < FILE_BYTES_MAX, "{} has {} bytes", path.display(), file.len());
        let back: Value = serde_saphyr::from_str(&file).expect("YAML");
        assert_eq!(back, definition.value, "what is read back from {}", path.display());
    }
}

#[test]
fn there_is_no_other_file() {
    let found = std::fs::read_dir(directory()).expect("directory").filter_map(|entry| {
        let name = entry.expect("entry").file_name().into_string().expect("text");
        name.ends_with(".yaml").then_some(name)
    });
    let mut found: Vec<String> = found.collect();
    found.sort();
    let expected: Vec<String> = all().into_iter().map(|definition| definition.file).collect();
    assert_eq!(found, expected);
}

#[test]
fn every_field_is_explained() {
    fn walk(path: &str, schema: &Value, bare: &mut Vec<String>) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let inner = format!("{path}.{name}");
            if !field["description"].as_str().is_some_and(|text| text.len() > 5 && text.ends_with('.')) {
                bare.push(inner.clone());
            }
            walk(&inner, field, bare);
            walk(&format!("{inner}[]"), &field["items"], bare);
        }
    }
    let mut bare = Vec::new();
    for definition in all() {
        let schema = &definition.value["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let kind = definition.value["spec"]["names"]["kind"].as_str().expect("kind");
        walk(&format!("{kind}.spec"), &schema["properties"]["spec"], &mut bare);
        walk(&format!("{kind}.status"), &schema["properties"]["status"], &mut bare);
    }
    // Kubernetes documents its own types.
    let foreign = [".affinity.", ".resources.", ".imagePullSecrets[]"];
    bare.retain(|path| !foreign.iter().any(|part| path.contains(part)));
    assert!(bare.is_empty(), "{bare:#?}");
}

#[test]
fn no_status_field_is_required_and_every_list_has_an_end() {
    fn walk(path: &str, schema: &Value, endless: &mut Vec<String>) {
        if schema["type"] == "array" && schema["maxItems"].is_null() {
            endless.push(path.to_owned());
        }
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            walk(&format!("{path}.{name}"), field, endless);
        }
        if schema["items"].is_object() {
            walk(path, &schema["items"], endless);
        }
    }
    for definition in all() {
        let status =
            &definition.value["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
        assert!(status["required"].is_null(), "{}: {}", definition.file, status["required"]);
        // The only default makes tools wait for the operator. Any other could pass for an observation.
        assert_eq!(status["default"], json!({ "observedGeneration": -1 }), "{}", definition.file);
        assert!(status["properties"]["conditions"].is_object(), "{}", definition.file);
        let mut endless = Vec::new();
        walk("status", status, &mut endless);
        assert!(endless.is_empty(), "{}: {endless:?}", definition.file);
    }
}
