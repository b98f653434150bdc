//! Selections on the real workspace, and checks that keep the rules up to date.

use super::rules::{BY_PACKAGE, BY_PATH, SMOKE};
use super::*;
use crate::workspace::Workspace;
use std::fs;
use std::path::PathBuf;

/// Calls whose first argument names a file that the code reads, and whether it is relative to the source file.
const READERS: [(&str, bool); 4] =
    [("include_str!", true), ("include_bytes!", true), ("workspace", false), ("reference::check", false)];

fn packages() -> Vec<Package> {
    Workspace::read().expect("this workspace").packages
}

fn select(path: &str) -> Selection {
    Selection::new(&packages(), &[path])
}

fn prefixes(selection: &Selection) -> Vec<&str> {
    selection.tests.keys().map(String::as_str).collect()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the workspace")
}

#[test]
fn a_change_in_the_node_selects_its_dependents_clusters_seeds_and_one_test_on_kubernetes() {
    let selection = select("node/raft/src/group.rs");
    for prefix in ["dtkv-node-raft ", "dtkv-node-api ", "dtkv-node ", "dtkv-simulation ", CLUSTERS, SMOKE] {
        assert!(selection.contains(prefix), "{prefix}");
    }
    for prefix in ["dtkv-node-machine ", "dtkv-client ", "dtkv ", "dtkv-operator "] {
        assert!(!selection.overlaps(prefix), "{prefix}");
    }
    assert!(!selection.contains(KUBERNETES));
    assert_eq!(selection.needs(), ["rust", "simulation", "clusters", "libraries", "kubernetes"]);
}

#[test]
fn a_dev_dependency_selects_the_tests_that_use_it_but_not_their_dependents() {
    let selection = select("client/fake-node/src/lib.rs");
    assert!(selection.contains("dtkv-client ") && selection.contains("dtkv "));
    assert!(!selection.overlaps("dtkv-operator "));
    assert_eq!(selection.needs(), ["rust"]);
}

#[test]
fn a_changed_test_selects_only_its_program() {
    for path in ["node/tests/service.rs", "node/tests/service/watch.rs"] {
        assert_eq!(prefixes(&select(path)), ["dtkv-e2e docs::", "dtkv-node service::"]);
    }
    assert_eq!(prefixes(&select("e2e/tests/cluster/console.rs")), [CLUSTERS, "dtkv-e2e docs::"]);
    assert_eq!(prefixes(&select("node/machine/benches/tree.rs")), ["dtkv-e2e docs::", "dtkv-node-machine "]);
}

#[test]
fn only_what_runs_on_kubernetes_selects_all_its_tests() {
    let packages = packages();
    let selects_all = |path| Selection::new(&packages, &[path]).contains(KUBERNETES);
    for path in [
        "operator/src/lib.rs",
        "operator/decide/src/lib.rs",
        "charts/dtkv-cluster/values.yaml",
        "crds/src/lib.rs",
        "client/kubectl/src/main.rs",
        "client/planner/src/lib.rs",
        "client/contract/proto/dtkv/v1/kv.proto",
        "e2e/tests/kubernetes/store.rs",
        "e2e/src/kubernetes/managed.rs",
    ] {
        assert!(selects_all(path), "{path}");
    }
    for path in [
        "client/src/lib.rs",
        "e2e/src/cluster.rs",
        "e2e/tests/data/format-1.tar.gz",
        "operator/ARCHITECTURE.md",
    ] {
        assert!(!selects_all(path), "{path}");
    }
}

#[test]
fn a_library_in_the_directory_of_a_crate_is_not_a_part_of_that_crate() {
    let selection = select("client/python/src/dtkv/aio.py");
    assert_eq!(prefixes(&selection), [LIBRARIES, "dtkv-e2e docs::"]);
    assert_eq!(selection.needs(), ["clusters", "libraries"]);
}

#[test]
fn a_page_that_no_test_runs_needs_no_cluster() {
    let selection = select("node/ARCHITECTURE.md");
    assert_eq!(prefixes(&selection), ["dtkv-e2e docs::"]);
    assert!(selection.needs().is_empty());
}

#[test]
fn an_unknown_path_or_a_manifest_selects_everything() {
    let packages = packages();
    for path in
        ["new/file", "node/new.rs", "e2e/upload", "Cargo.lock", "crds/Cargo.toml", "e2e/tools/build.sh"]
    {
        let selection = Selection::new(&packages, &["node/ARCHITECTURE.md", path]);
        assert_eq!(prefixes(&selection), [""], "{path}");
        assert_eq!(
            selection.needs(),
            ["rust", "console", "simulation", "clusters", "libraries", "kubernetes"]
        );
        let text = Explanation { selection: &selection, packages: &packages }.to_string();
        assert!(text.starts_with("All tests") && text.contains(path), "{text}");
    }
}

#[test]
fn the_explanation_names_the_causes_and_all_that_is_left_out() {
    let packages = packages();
    let selection = Selection::new(&packages, &["client/go/call.go", "client/go/lock.go"]);
    let text = Explanation { selection: &selection, packages: &packages }.to_string();
    let (selected, left_out) = text.split_once("Left out:").expect("two lists");
    assert!(selected.lines().any(|line| line.contains(LIBRARIES) && line.ends_with("call.go")), "{text}");
    for part in
        ["dtkv-node-raft", "the other tests on clusters", "all tests on Kubernetes", "seeds", "clippy"]
    {
        assert!(left_out.contains(part) && !selected.contains(part), "{part}: {text}");
    }
}

#[test]
fn the_rules_name_only_paths_packages_and_tests_that_exist() {
    let packages = packages();
    let package = |name: &str| packages.iter().find(|package| package.name == name);
    for pattern in BY_PATH.iter().flat_map(|(patterns, _)| *patterns) {
        assert!(pattern.starts_with('*') || root().join(pattern).exists(), "{pattern}");
    }
    for name in BY_PACKAGE.iter().flat_map(|(names, _)| *names) {
        assert!(package(name).is_some(), "{name}");
    }
    for effect in BY_PATH.iter().chain(BY_PACKAGE).flat_map(|(_, effects)| *effects).chain([&rules::ALWAYS]) {
        let Effect::Tests(prefix) = effect else { continue };
        let (name, tests) = prefix.split_once(' ').expect(prefix);
        let package = package(name).expect(prefix);
        let Some((module, function)) = tests.rsplit_once("::") else { continue };
        if module.contains("::") {
            let path = root().join(&package.directory).join("tests").join(module.replace("::", "/"));
            let source = fs::read_to_string(path.with_extension("rs")).unwrap_or_default();
            let is_directory = function.is_empty() && path.is_dir();
            assert!(is_directory || source.contains(&format!("fn {function}")), "{prefix}");
        } else {
            assert!(test_program(package, &Path::new("tests").join(module)).is_some(), "{prefix}");
        }
    }
}

#[test]
fn a_file_that_a_test_reads_selects_that_test() {
    let packages = packages();
    let mut count = 0;
    for package in &packages {
        let directories = ["src", "tests"].map(|name| root().join(&package.directory).join(name));
        for source in directories.iter().flat_map(|directory| rust_files(directory)) {
            let reader = prefix_of_tests_in(package, &source);
            // No rule selects the tests of `--long`.
            if reader.contains("::long::") {
                continue;
            }
            for path in files_read_by(&source) {
                count += 1;
                let is_selected = Selection::new(&packages, &[&path]).overlaps(&reader);
                assert!(is_selected, "{} reads {path}: add a rule to changes/rules.rs", source.display());
            }
        }
    }
    assert!(count > 40, "found only {count} files that tests read");
}

fn rust_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// The tests on clusters and Kubernetes are selected by module, and all others by package.
fn prefix_of_tests_in(package: &Package, source: &Path) -> String {
    match source.with_extension("").strip_prefix(root().join("e2e/tests")) {
        Ok(module) => format!("{END_TO_END} {}::", module.to_string_lossy().replace('/', "::")),
        Err(_) => format!("{} ", package.name),
    }
}

/// Paths relative to the workspace. A directory is represented by a file in it.
fn files_read_by(source: &Path) -> Vec<String> {
    let text = fs::read_to_string(source).expect("a source file");
    let root = root();
    let mut paths = Vec::new();
    for (call, is_relative) in READERS {
        let base = if is_relative { source.parent().expect("a directory") } else { &root };
        for rest in text.split(&format!("{call}(\"")).skip(1) {
            let (literal, _) = rest.split_once('"').expect("the end of a string");
            let Ok(mut path) = base.join(literal).canonicalize() else { continue };
            if path.is_dir() {
                path.push("file");
            }
            paths.push(path.strip_prefix(&root).expect("a file of the workspace").display().to_string());
        }
    }
    paths
}
