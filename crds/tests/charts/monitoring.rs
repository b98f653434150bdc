//! The monitoring objects of the charts: PodMonitors, and the alerts and the dashboard, which `promtool` checks.

use super::helm::{chart, objects, of_kind, template};
use super::tools::find;
use dtkv_crds::names;
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::process::Command;

/// Runs `promtool` on a file. Skips the check if Prometheus is not installed.
fn promtool(command: &str, file: &Path) {
    let Some(program) = find("promtool") else {
        let why = "there is no promtool here; e2e/kubernetes/install.sh has it";
        // Write directly: the test harness captures `eprintln!` and hides it for passing tests.
        writeln!(std::io::stderr(), "skipped: {command} rules {}: {why}", file.display()).expect("written");
        return;
    };
    let output = Command::new(program).args([command, "rules"]).arg(file).output().expect("promtool runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
}

#[test]
fn alerts_tell_of_what_is_wrong_and_of_nothing_else() {
    for file in ["tests/alerts.yaml", "tests/alerts-over-days.yaml"] {
        promtool("test", &chart("dtkv-operator").join(file));
    }
}

/// Every query in a part of the dashboard.
fn queries(part: &Value, found: &mut Vec<String>) {
    match part {
        Value::Object(fields) => {
            found.extend(fields.get("expr").and_then(Value::as_str).map(str::to_owned));
            fields.values().for_each(|field| queries(field, found));
        }
        Value::Array(items) => items.iter().for_each(|item| queries(item, found)),
        _ => {}
    }
}

#[test]
fn prometheus_understands_every_query_of_the_dashboard() {
    let path = chart("dtkv-operator").join("files/dashboards/dtkv.json");
    let dashboard = serde_json::from_str(&std::fs::read_to_string(path).expect("file")).expect("JSON");
    let mut found = Vec::new();
    queries(&dashboard, &mut found);
    assert!(found.len() > 20, "{found:?}");
    let rule = |(n, query): (usize, &String)| {
        // Grafana would replace `$__rate_interval` with a duration.
        json!({ "record": format!("query_{n}"), "expr": query.replace("$__rate_interval", "5m") })
    };
    let rules: Vec<Value> = found.iter().enumerate().map(rule).collect();
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    let groups = json!({ "groups": [{ "name": "dashboard", "rules": rules }] });
    file.write_all(groups.to_string().as_bytes()).expect("is written");
    promtool("check", file.path());
}

#[test]
fn the_chart_renders_the_dashboard_and_the_alerts_from_their_files() {
    let directory = chart("dtkv-operator");
    let read = |file: &str| std::fs::read_to_string(directory.join(file)).expect("file");
    let values = directory.join("tests/values/everything.yaml");
    let all = objects(&template("dtkv-operator", &values).expect("is rendered"));

    let alerts: Value = serde_saphyr::from_str(&read("files/alerts.yaml")).expect("YAML");
    assert_eq!(of_kind(&all, "PrometheusRule")[0]["spec"], alerts);

    let dashboard: Value = serde_json::from_str(&read("files/dashboards/dtkv.json")).expect("JSON");
    let config_maps = of_kind(&all, "ConfigMap");
    let rendered = config_maps.iter().find_map(|map| map["data"]["dtkv.json"].as_str()).expect("a dashboard");
    assert_eq!(serde_json::from_str::<Value>(rendered).expect("JSON"), dashboard);
}

#[test]
fn metrics_are_collected_from_the_pods_that_there_are() {
    let values = chart("dtkv-operator").join("tests/values/everything.yaml");
    let all = objects(&template("dtkv-operator", &values).expect("is rendered"));
    let operator = &of_kind(&all, "Deployment")[0]["spec"]["template"];
    let node = json!(names::node_labels("orders", 1));
    let monitors = of_kind(&all, "PodMonitor");
    assert_eq!(monitors.len(), 2);
    for (monitor, labels) in monitors.iter().zip([&operator["metadata"]["labels"], &node]) {
        let wanted = monitor["spec"]["selector"]["matchLabels"].as_object().expect("labels");
        assert!(wanted.iter().all(|(name, value)| labels[name] == *value), "{wanted:?}, but {labels}");
        assert_eq!(monitor["spec"]["podMetricsEndpoints"][0]["port"], "http");
    }
    assert_eq!(operator["spec"]["containers"][0]["ports"][0]["name"], "http");
    // The alerts and the dashboard identify clusters and nodes by these labels.
    let relabelings = monitors[1]["spec"]["podMetricsEndpoints"][0]["relabelings"].to_string();
    for label in [names::LABEL_CLUSTER, names::LABEL_NODE_ID] {
        let source = format!("__meta_kubernetes_pod_label_{}", label.replace(['.', '/', '-'], "_"));
        assert!(relabelings.contains(&source), "{source} is not in {relabelings}");
    }
}
