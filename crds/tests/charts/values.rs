//! Checks that Helm rejects invalid values before anything reaches a Kubernetes cluster.

use super::helm::template;
use std::io::Write;

fn refusal(chart: &str, values: &str) -> String {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(values.as_bytes()).expect("is written");
    template(chart, file.path()).err().unwrap_or_else(|| panic!("{chart} accepts {values}"))
}

#[test]
fn bad_values_are_refused_and_named() {
    let cases = [
        ("dtkv-operator", "watchNamespace: shop", "watchNamespace"),
        ("dtkv-operator", "watchNamespaces: shop", "/watchNamespaces"),
        ("dtkv-operator", "watchNamespaces: [Shop]", "/watchNamespaces/0"),
        ("dtkv-operator", "{watchNamespaces: [shop], watchAllNamespaces: true}", "cannot be combined"),
        ("dtkv-operator", "replicaCount: -1", "/replicaCount"),
        ("dtkv-operator", "image: {tags: x}", "tags"),
        ("dtkv-operator", "nodeImage: dtkv/node:latest", "/nodeImage"),
        ("dtkv-operator", "logFormat: xml", "/logFormat"),
        ("dtkv-operator", "enabled: 1", "/enabled"),
        ("dtkv-operator", "image: {digest: latest}", "/image/digest"),
        ("dtkv-operator", "global: {imagePullSecrets: registry}", "/global/imagePullSecrets"),
        ("dtkv-operator", "extraArgs: [run]", "/extraArgs/0"),
        ("dtkv-operator", "userIds: 1000", "/userIds"),
        ("dtkv-cluster", "enabled: 'no'", "/enabled"),
        ("dtkv-cluster", "global: {imagePullSecrets: [{secret: x}]}", "/global/imagePullSecrets/0"),
        ("dtkv-operator", "serviceAccount: {create: false}", "serviceAccount.name is needed"),
        ("dtkv-operator", "monitoring: {podMonitor: {interval: soon}}", "/monitoring/podMonitor/interval"),
        ("dtkv-cluster", "nodes: 3", "nodes"),
        ("dtkv-cluster", "name: Orders", "/name"),
        ("dtkv-cluster", "spec: {replicas: 3}", "replicas"),
        ("dtkv-cluster", "spec: {nodes: 0}", "/spec/nodes"),
        ("dtkv-cluster", "spec: {groups: {count: many}}", "/spec/groups/count"),
        ("dtkv-cluster", "spec: {storage: {whenDeleted: Keep}}", "/spec/storage/whenDeleted"),
        ("dtkv-cluster", "spec: {settings: {a.b: 1}}", "/spec/settings/a.b"),
    ];
    for (chart, values, expected) in cases {
        let refusal = refusal(chart, values);
        assert!(
            refusal.contains(expected),
            "{chart} with {values} is refused, but without {expected:?}: {refusal}"
        );
    }
}
