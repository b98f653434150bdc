//! Compares the rendered charts with golden files. `DTKV_UPDATE_GOLDEN=1` rewrites them.

use super::helm::{chart, objects, of_kind, run, template, value_files};
use crate::schema::{definition, schema, store};
use dtkv_crds::definitions;
use serde_json::{Value, json};
use std::path::Path;

const CHARTS: [&str; 2] = ["dtkv-cluster", "dtkv-operator"];

/// The templates that end with a copy of a file, each with the line at which the copy begins.
const COPIES: [(&str, &str); 2] =
    [("templates/dashboard.yaml", "\ndata:\n"), ("templates/prometheusrule.yaml", "\nspec:\n")];

/// Removes the CRDs, the dashboard and the alerts, which have their own files and tests.
fn without_copies(rendered: &str) -> String {
    let documents =
        rendered.split("---\n").filter(|document| !document.contains("kind: CustomResourceDefinition"));
    let documents: Vec<&str> =
        documents.filter(|document| !document.trim().is_empty()).map(before_copy).collect();
    format!("---\n{}", documents.join("---\n"))
}

fn before_copy(document: &str) -> &str {
    let source = document.lines().next().unwrap_or_default();
    let copy = COPIES.iter().find(|(template, _)| source.ends_with(template));
    match copy.and_then(|(_, line)| document.find(line)) {
        Some(newline) => &document[..=newline],
        None => document,
    }
}

#[test]
fn what_is_rendered_is_as_it_was() {
    let mut differ = Vec::new();
    for name in CHARTS {
        for values in value_files(name) {
            let rendered =
                template(name, &values).unwrap_or_else(|why| panic!("{}: {why}", values.display()));
            let rendered = without_copies(&rendered);
            let golden = chart(name).join("tests/golden").join(values.file_name().expect("a file"));
            if std::env::var_os("DTKV_UPDATE_GOLDEN").is_some() {
                std::fs::write(&golden, &rendered).expect("is written");
            }
            if std::fs::read_to_string(&golden).unwrap_or_default() != rendered {
                differ.push(golden);
            }
        }
    }
    assert!(differ.is_empty(), "these differ, DTKV_UPDATE_GOLDEN=1 writes them: {differ:#?}");
}

#[test]
fn nothing_is_to_be_complained_of() {
    for name in CHARTS {
        for values in value_files(name) {
            let chart = chart(name);
            let values = values.to_str().expect("text").to_owned();
            let chart = chart.to_str().expect("text");
            run(&["lint", "--strict", chart, "--values", &values])
                .unwrap_or_else(|why| panic!("{values}: {why}"));
        }
    }
}

fn rendered(name: &str, values: &str) -> Vec<Value> {
    let path = chart(name).join("tests/values").join(values);
    objects(&template(name, &path).expect("is rendered"))
}

#[test]
fn the_definitions_are_updated_with_the_chart_and_outlive_it() {
    let expected: Vec<Value> =
        definitions().expect("definitions").into_iter().map(|found| found.value).collect();
    for (values, keep) in [("defaults.yaml", json!("keep")), ("everything.yaml", Value::Null)] {
        let mut found = of_kind(&rendered("dtkv-operator", values), "CustomResourceDefinition");
        for definition in &mut found {
            let metadata = definition["metadata"].as_object_mut().expect("metadata");
            let annotations = metadata.remove("annotations").unwrap_or_default();
            assert_eq!(annotations["helm.sh/resource-policy"], keep, "{values}");
            assert_eq!(metadata.remove("labels").unwrap_or_default()["app.kubernetes.io/managed-by"], "Helm");
        }
        assert_eq!(found, expected, "{values}");
    }
    assert_eq!(
        of_kind(&rendered("dtkv-operator", "least.yaml"), "CustomResourceDefinition"),
        Vec::<Value>::new()
    );
}

#[test]
fn clusters_of_the_chart_are_accepted() {
    let of_schedules = definition("DtKvBackupSchedule");
    let definition = definition("DtKvCluster");
    for values in value_files("dtkv-cluster") {
        let all = objects(&template("dtkv-cluster", &values).expect("is rendered"));
        let clusters = of_kind(&all, "DtKvCluster");
        assert_eq!(clusters.len(), 1);
        for schedule in of_kind(&all, "DtKvBackupSchedule") {
            store(schema(&of_schedules), None, &schedule).expect("a valid schedule");
        }
        store(schema(&definition), None, &clusters[0])
            .unwrap_or_else(|why| panic!("{}: {why}", values.display()));
    }
}

#[test]
fn the_operator_may_do_no_more_than_it_has_to() {
    let roles = |objects: &[Value]| [of_kind(objects, "Role"), of_kind(objects, "ClusterRole")].concat();
    for values in value_files("dtkv-operator") {
        for role in roles(&objects(&template("dtkv-operator", &values).expect("is rendered"))) {
            let text = role["rules"].to_string();
            for rule in role["rules"]
                .as_array()
                .expect("rules")
                .iter()
                .filter(|it| it.to_string().contains("secrets"))
            {
                assert_eq!(
                    (&role["kind"], &rule["verbs"]),
                    (&json!("Role"), &json!(["get", "create", "patch"]))
                );
                assert!(!values.ends_with("least.yaml"), "rbac.secrets is false");
            }
            for forbidden in ["\"*\"", "pods/exec", "pods/portforward", "escalate", "bind"] {
                assert!(!text.contains(forbidden), "{}: {text}", values.display());
            }
        }
    }
    let least = rendered("dtkv-operator", "least.yaml");
    assert_eq!(of_kind(&least, "ClusterRole"), Vec::<Value>::new());
    let everything = rendered("dtkv-operator", "everything.yaml");
    let mut namespaces: Vec<Value> =
        of_kind(&everything, "Role").into_iter().map(|role| role["metadata"]["namespace"].clone()).collect();
    namespaces.sort_by_key(Value::to_string);
    assert_eq!(namespaces, ["bank", "prod", "shop", "team"], "one for each namespace, and one for the lease");
    let reads_only = |role: &Value| {
        let rules = role["rules"].as_array().expect("rules");
        let verbs = rules.iter().flat_map(|rule| rule["verbs"].as_array().expect("verbs"));
        verbs.into_iter().all(|verb| ["get", "list", "watch"].map(Value::from).contains(verb))
    };
    let bound = of_kind(&everything, "ClusterRoleBinding");
    let role_of = |binding: &Value| {
        let mut all = of_kind(&everything, "ClusterRole").into_iter();
        all.find(|role| role["metadata"]["name"] == binding["roleRef"]["name"])
            .expect("the role that is bound")
    };
    let writes: Vec<Value> =
        bound.iter().map(role_of).filter(|it| !reads_only(it)).map(|it| it["rules"].clone()).collect();
    let verbs = ["get", "create", "patch", "delete"];
    let one_name = [dtkv_crds::names::CA_BUNDLES];
    assert_eq!(
        writes,
        [
            json!([
                {"apiGroups": ["dtkv.dev"], "resources": ["dtkvkeyspaces"], "verbs": ["list", "watch"]},
                {"apiGroups": ["dtkv.dev"], "resources": ["dtkvkeyspaces/status"], "verbs": ["patch"]},
            ]),
            json!([{"apiGroups": [""], "resources": ["configmaps"], "resourceNames": one_name, "verbs": verbs}]),
        ]
    );
}

#[test]
fn two_processes_keep_the_restricted_profile() {
    let all = rendered("dtkv-operator", "defaults.yaml");
    let deployment = &of_kind(&all, "Deployment")[0];
    assert_eq!(deployment["spec"]["replicas"], 2);
    assert_eq!(of_kind(&all, "PodDisruptionBudget").len(), 1);
    let pod = &deployment["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    for container in pod["containers"].as_array().expect("containers") {
        let context = &container["securityContext"];
        assert_eq!(context["allowPrivilegeEscalation"], false);
        assert_eq!(context["readOnlyRootFilesystem"], true);
        assert_eq!(context["capabilities"]["drop"], json!(["ALL"]));
    }
}

#[test]
fn the_version_of_the_charts_is_ours() {
    for name in CHARTS {
        let text = std::fs::read_to_string(chart(name).join("Chart.yaml")).expect("file");
        let found: Value = serde_saphyr::from_str(&text).expect("YAML");
        for field in ["version", "appVersion"] {
            assert_eq!(found[field], env!("CARGO_PKG_VERSION"), "{field} of {name}");
        }
    }
    assert!(Path::new(&chart("dtkv-operator")).join("templates/NOTES.txt").is_file());
}
