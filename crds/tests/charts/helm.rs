//! Helpers that run Helm.

use super::oldest::OLDEST;
use super::tools::find;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The source tree.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a parent").to_owned()
}

/// A chart's directory.
pub fn chart(name: &str) -> PathBuf {
    root().join("charts").join(name)
}

fn program() -> &'static Path {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    FOUND.get_or_init(|| {
        find("helm").unwrap_or_else(|| {
            panic!(
                "the tests of the charts need Helm: add it to PATH, or run e2e/test crds, which installs it"
            )
        })
    })
}

/// Runs Helm, and returns its output or its error message.
pub fn run(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program()).args(arguments).output().expect("Helm runs");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    if output.status.success() {
        Ok(text(output.stdout))
    } else {
        Err(text(output.stdout) + &text(output.stderr))
    }
}

/// A chart rendered as release "stores" in the namespace "prod".
pub fn template(name: &str, values: &Path) -> Result<String, String> {
    render(&chart(name), &["--values", values.to_str().expect("text")])
}

/// Renders the chart in any directory, with extra arguments.
pub fn render(chart: &Path, arguments: &[&str]) -> Result<String, String> {
    let version = format!("{OLDEST}.0");
    let chart = chart.to_str().expect("text");
    let all = ["template", "stores", chart, "--namespace", "prod", "--kube-version", &version];
    run(&[&all[..], arguments].concat())
}

/// Parses rendered YAML into objects.
pub fn objects(rendered: &str) -> Vec<Value> {
    let all: Vec<Value> = serde_saphyr::from_multiple(rendered).expect("YAML");
    all.into_iter().filter(|object| !object.is_null()).collect()
}

pub fn of_kind(objects: &[Value], kind: &str) -> Vec<Value> {
    objects.iter().filter(|object| object["kind"] == kind).cloned().collect()
}

/// The values files with which a chart is tested.
pub fn value_files(name: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(chart(name).join("tests/values")).expect("directory");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("entry").path()).collect();
    files.sort();
    assert!(files.len() > 1, "{files:?}");
    files
}
