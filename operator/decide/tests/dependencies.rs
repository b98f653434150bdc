//! The decisions must not depend on Kubernetes, not even through another crate.

use dtkv_checker::layers::needed_by;

#[test]
fn the_decisions_depend_on_no_kubernetes_crate() {
    let of_kubernetes = |package| {
        let needed = needed_by(package, include_str!("../../../Cargo.lock")).into_iter();
        needed.filter(|name| name.starts_with("kube") || name.starts_with("k8s")).collect::<Vec<_>>()
    };
    assert_eq!(of_kubernetes("dtkv-operator-decide"), [""; 0]);
    assert!(of_kubernetes("dtkv-operator").contains(&"kube-core"), "indirect dependencies are not found");
}
