//! The decisions must not depend on Kubernetes, not even through another crate.

use std::collections::{BTreeMap, BTreeSet};

/// The names of all packages that `package` needs, directly or not, tests included.
fn needed_by(package: &'static str) -> BTreeSet<&'static str> {
    let mut direct: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for entry in include_str!("../../../Cargo.lock").split("[[package]]").skip(1) {
        let first_word = |line: &'static str| line.split('"').nth(1)?.split(' ').next();
        let name = entry.lines().find_map(first_word).expect("a name");
        let dependencies = entry.lines().filter(|line| line.starts_with(" \""));
        direct.entry(name).or_default().extend(dependencies.filter_map(first_word));
    }
    let (mut needed, mut next) = (BTreeSet::new(), vec![package]);
    while let Some(name) = next.pop() {
        next.extend(direct[name].iter().filter(|dependency| needed.insert(**dependency)));
    }
    needed
}

#[test]
fn the_decisions_depend_on_no_kubernetes_crate() {
    let of_kubernetes = |package| {
        let needed = needed_by(package).into_iter();
        needed.filter(|name| name.starts_with("kube") || name.starts_with("k8s")).collect::<Vec<_>>()
    };
    assert_eq!(of_kubernetes("dtkv-operator-decide"), [""; 0]);
    assert!(of_kubernetes("dtkv-operator").contains(&"kube-core"), "indirect dependencies are not found");
}
