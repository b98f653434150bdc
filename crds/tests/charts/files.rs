//! Checks the charts' copies of other files, and their references to names that are defined elsewhere.

use super::helm::{chart, root};
use dtkv_crds::{chart_values, definitions};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

const WRITE: &str = "write it again: e2e/generate";

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

#[test]
fn the_copies_are_up_to_date() {
    let directory = chart("dtkv-operator").join("files/crds");
    let all = definitions().expect("definitions");
    for definition in &all {
        let copy = read(&directory.join(&definition.file));
        assert!(copy == definition.yaml().expect("YAML"), "{} is not up to date; {WRITE}", definition.file);
    }
    assert_eq!(std::fs::read_dir(directory).expect("directory").count(), all.len());
    let schema: Value =
        serde_json::from_str(&read(&chart("dtkv-cluster").join("values.schema.json"))).expect("JSON");
    assert!(schema == chart_values().expect("a schema"), "values.schema.json is not up to date; {WRITE}");
}

fn sources(directory: &Path, all: &mut String) {
    for entry in std::fs::read_dir(directory).expect("directory") {
        let path = entry.expect("entry").path();
        if path.is_dir() {
            sources(&path, all);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            all.push_str(&read(&path));
        }
    }
}

/// The metric names in `text`, without the suffixes that Prometheus adds for histograms.
fn metrics(text: &str) -> BTreeSet<String> {
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let words =
        text.split(|c: char| !is_part(c)).filter(|word| word.starts_with("dtkv_") && word.contains('_'));
    let plain = words.map(|word| word.strip_suffix("_bucket").unwrap_or(word).to_owned());
    // Labels of pods as Prometheus writes them.
    plain.filter(|word| !word.starts_with("dtkv_dev_")).collect()
}

#[test]
fn alerts_and_dashboard_name_metrics_that_there_are() {
    let mut code = String::new();
    for directory in ["node", "operator"] {
        sources(&root().join(directory), &mut code);
    }
    for file in ["files/alerts.yaml", "files/dashboards/dtkv.json"] {
        let found = metrics(&read(&chart("dtkv-operator").join(file)));
        assert!(found.len() > 10, "{found:?}");
        let unknown: Vec<&String> =
            found.iter().filter(|name| !code.contains(&format!("\"{name}\""))).collect();
        assert!(unknown.is_empty(), "{file} names metrics that nobody has: {unknown:?}");
    }
}
