//! Tests the charts as subcharts of a parent chart, and under the policies of restricted Kubernetes clusters.

use super::helm::{chart, objects, of_kind, render, template};
use serde_json::{Value, json};
use std::os::unix::fs::symlink;
use std::path::Path;

const CHARTS: [&str; 2] = ["dtkv-cluster", "dtkv-operator"];

/// A chart that has both as dependencies, each with a condition.
fn parent(directory: &Path) {
    let dependency =
        |name: &str| json!({ "name": name, "version": ">=0.0.0-0", "condition": format!("{name}.enabled") });
    let parent = json!({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": CHARTS.map(dependency),
    });
    std::fs::write(directory.join("Chart.yaml"), parent.to_string()).expect("is written");
    std::fs::create_dir(directory.join("charts")).expect("is made");
    for name in CHARTS {
        symlink(chart(name), directory.join("charts").join(name)).expect("is linked");
    }
}

fn kinds(rendered: &str) -> Vec<Value> {
    objects(rendered).iter().map(|object| object["kind"].clone()).collect()
}

#[test]
fn a_parent_chart_decides_which_parts_there_are() {
    let directory = tempfile::tempdir().expect("a directory");
    parent(directory.path());
    let all = kinds(&render(directory.path(), &["--set", "global.imageRegistry=mirror"]).expect("both"));
    assert!(all.contains(&json!("DtKvCluster")) && all.contains(&json!("Deployment")), "{all:?}");
    for (name, kind) in [("dtkv-cluster", "DtKvCluster"), ("dtkv-operator", "Deployment")] {
        let rest = render(directory.path(), &["--set", &format!("{name}.enabled=false")]).expect("one");
        assert!(!kinds(&rest).contains(&json!(kind)), "{name} is there although it is not enabled");
    }
}

#[test]
fn nothing_is_rendered_when_not_enabled() {
    for name in CHARTS {
        for values in super::helm::value_files(name) {
            let values = values.to_str().expect("text");
            let rendered = render(&chart(name), &["--values", values, "--set", "enabled=false"]);
            assert_eq!(kinds(&rendered.expect("is rendered")), Vec::<Value>::new(), "{name} with {values}");
        }
    }
}

/// The operator's pod.
fn pod(arguments: &[&str]) -> Value {
    let rendered = render(&chart("dtkv-operator"), arguments).expect("is rendered");
    of_kind(&objects(&rendered), "Deployment")[0]["spec"]["template"]["spec"].clone()
}

#[test]
fn openshift_assigns_the_ids_unless_others_are_asked_for() {
    let openshift = ["--api-versions", "security.openshift.io/v1"];
    let context = |more: &[&str]| pod(&[&openshift[..], more].concat())["securityContext"].clone();
    let without_ids = json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
    assert_eq!(context(&[]), without_ids);
    assert_eq!(context(&["--set", "podSecurityContext.runAsUser=1000"])["runAsUser"], 1000);
    assert_eq!(context(&["--set", "userIds=fixed"])["runAsUser"], 65532);
    assert_eq!(pod(&["--set", "userIds=assigned"])["securityContext"], without_ids);
    assert_eq!(pod(&[])["securityContext"]["runAsUser"], 65532);
}

#[test]
fn values_of_the_earlier_charts_mean_the_same() {
    let rendered = |name: &str, values: &str| {
        let all = template(name, &chart(name).join("tests/values").join(values)).expect("is rendered");
        objects(&all)
    };
    let reused = rendered("dtkv-operator", "reused.yaml");
    let mut defaults = rendered("dtkv-operator", "defaults.yaml");
    // The earlier values lack the node selector, which keeps the operator off Windows machines.
    for object in &mut defaults {
        if let Some(pod) = object.pointer_mut("/spec/template/spec").and_then(Value::as_object_mut) {
            assert_eq!(pod.remove("nodeSelector"), Some(json!({ "kubernetes.io/os": "linux" })));
        }
    }
    assert_eq!(reused, defaults);
    let cluster = &of_kind(&rendered("dtkv-cluster", "reused.yaml"), "DtKvCluster")[0]["spec"];
    let sent = json!({ "nodes": 3, "groups": { "count": 16, "replicas": 3 }, "storage": { "size": "10Gi" } });
    assert!(
        sent.as_object().expect("fields").iter().all(|(name, value)| cluster[name] == *value),
        "{cluster}"
    );
}
