//! The features of dependencies in each build.
//!
//! `e2e/up` builds programs, `e2e/test` builds programs and tests. They can share dependencies only if the tests
//! enable no additional features of them. Otherwise cargo builds most of the workspace twice.

use std::collections::BTreeSet;
use std::process::Command;

/// All packages with the features that cargo enables for these kinds of dependencies.
fn packages(selection: &[&str], edges: &str) -> BTreeSet<String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.arg("tree").args(selection).args(["--locked", "--offline", "--prefix=none"]);
    command.args(["--format={p} {f}", "--edges", edges]);
    let output = command.output().expect("cargo tree");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout)
        .expect("text")
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn tests_enable_no_additional_features_of_dependencies() {
    let programs = packages(&["--workspace"], "normal");
    let tests = packages(&["--workspace"], "normal,dev");
    assert!(programs.len() > 100, "{programs:?}");
    let other: Vec<&String> = programs.difference(&tests).collect();
    assert!(other.is_empty(), "tests enable other features of these packages: {other:#?}");
}

/// Otherwise the tests of a single crate would build its dependencies again.
#[test]
fn the_tests_of_this_crate_enable_the_features_of_all() {
    let all = packages(&["--workspace"], "normal,dev");
    let own = packages(&["--package=dtkv-test-runner"], "normal,dev");
    let other: Vec<&String> = own.difference(&all).collect();
    assert!(
        other.is_empty(),
        "add the missing features to the dev-dependencies of dtkv-test-runner: {other:#?}"
    );
}

#[test]
fn the_shipped_programs_lack_the_features_of_the_simulation() {
    let has = |packages: &BTreeSet<String>, package: &str, feature: &str| {
        let is_enabled = |line: &&String| line.split([' ', ',']).any(|word| word == feature);
        packages.iter().filter(is_enabled).any(|line| line.split(' ').next() == Some(package))
    };
    let shipped = packages(&["--package=dtkv-node", "--package=dtkv", "--package=dtkv-operator"], "normal");
    assert!(has(&packages(&["--workspace"], "normal"), "tokio", "test-util"), "the simulation has it");
    assert!(!has(&shipped, "tokio", "test-util"));
    assert!(has(&shipped, "kube", "http-proxy"), "a kubeconfig of the operator may name a proxy");
}
