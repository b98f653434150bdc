use super::*;
use dtkv_crds::DtKvClusterSpec;
use serde_json::json;
use std::path::Path;

const CLUSTER_ID: &str = "5d1a4b0e-6f1c-4f0e-9a55-0d2b8c1f7e21";

fn cluster(spec: DtKvClusterSpec) -> DtKvCluster {
    let mut cluster = DtKvCluster::new("orders", spec);
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster.metadata.uid = Some("c-uid".to_owned());
    cluster
}

fn minimal() -> DtKvCluster {
    cluster(DtKvClusterSpec::new("0.1.0"))
}

/// A specification with every field that affects an object.
fn full() -> DtKvCluster {
    let spec = serde_json::from_value(json!({
        "version": "1.2.3",
        "image": "registry.example:5000/dtkv/node",
        "imagePullPolicy": "Always",
        "imagePullSecrets": [{"name": "pull"}],
        "nodes": 5,
        "groups": {"count": 64, "replicas": 3},
        "storage": {"size": "100Gi", "storageClassName": "fast", "whenScaled": "Delete", "whenDeleted": "Delete"},
        "resources": {"requests": {"cpu": "2", "memory": "8Gi"}, "limits": {"memory": "8Gi"}},
        "placement": {
            "topologyKey": "example.com/room",
            "nodeSelector": {"disk": "ssd"},
            "tolerations": [{"key": "dedicated", "operator": "Equal", "value": "dtkv", "effect": "NoSchedule"}],
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": "cpu", "operator": "In", "values": ["arm"]}]},
                {"matchExpressions": [{"key": "cpu", "operator": "In", "values": ["x86"]}]}
            ]}}},
            "priorityClassName": "important"
        },
        "settings": {"raft.park_after_ms": "0", "node.handover_timeout_ms": "30000", "log.format": "json"},
        "podTemplate": {"metadata": {"labels": {"team": "shop"}, "annotations": {"note": "hello"}},
            "spec": {"runtimeClassName": "gvisor"}}
    }));
    cluster(spec.expect("a specification"))
}

fn yaml(objects: &[&dyn erased::Object]) -> String {
    let texts: Vec<String> = objects.iter().map(|object| object.yaml()).collect();
    texts.join("---\n")
}

mod erased {
    pub(super) trait Object {
        fn yaml(&self) -> String;
    }

    impl<T: super::Serialize> Object for T {
        fn yaml(&self) -> String {
            serde_saphyr::to_string(&serde_json::to_value(self).expect("JSON")).expect("YAML")
        }
    }
}

/// All objects of the second node of a cluster.
fn objects(cluster: &DtKvCluster) -> String {
    let blueprint = Blueprint::new(cluster, "dtkv/node");
    let mut node = blueprint.node(2, Some("zone-b".to_owned()), Some(1));
    node.metadata.uid = Some("n-uid".to_owned());
    yaml(&[
        &blueprint.config_map(BTreeMap::new()),
        &blueprint.peers_service(),
        &blueprint.client_service(),
        &blueprint.disruption_budget(2),
        &node,
        &blueprint.volume(2, CLUSTER_ID),
        &blueprint.pod(&node),
    ])
}

/// Compares with the golden file; `DTKV_UPDATE_GOLDEN=1` writes it.
fn assert_golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("DTKV_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, text).expect("is written");
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(text, expected, "{} differs; DTKV_UPDATE_GOLDEN=1 writes it", path.display());
}

#[test]
fn objects_of_a_minimal_cluster_are_as_they_were() {
    assert_golden("minimal.yaml", &objects(&minimal()));
}

#[test]
fn objects_of_a_cluster_with_every_field_are_as_they_were() {
    assert_golden("full.yaml", &objects(&full()));
}

#[test]
fn a_pod_is_ready_only_when_its_node_has_joined() {
    let cluster = minimal();
    let blueprint = Blueprint::new(&cluster, "dtkv/node");
    let pod = blueprint.pod(&blueprint.node(1, None, None));
    assert_eq!(pod["spec"]["containers"][0]["readinessProbe"]["httpGet"]["path"], "/readyz?joined&serving");
}

/// If this hash changes, an upgrade of the operator restarts the nodes of every cluster.
#[test]
fn revisions_never_change_by_themselves() {
    assert_eq!(Blueprint::new(&minimal(), "dtkv/node").revision(), "2aea55388e3e8592");
    assert_eq!(Blueprint::new(&full(), "dtkv/node").revision(), "bc9831c28451cd4b");
}

#[test]
fn another_image_of_the_operator_reaches_new_pods_and_restarts_none() {
    let pod = |image| {
        let cluster = minimal();
        let blueprint = Blueprint::new(&cluster, image);
        let pod = blueprint.pod(&blueprint.node(1, None, None));
        (blueprint.revision(), pod["spec"]["containers"][0]["image"].clone())
    };
    let old = pod("dtkv/node");
    let new = pod("mirror.example/dtkv/node");
    assert_eq!(old.0, new.0);
    assert_eq!(new.1, "mirror.example/dtkv/node:0.1.0");
}

#[test]
fn what_does_not_reach_a_pod_does_not_change_its_revision() {
    let revision = |cluster: &DtKvCluster| Blueprint::new(cluster, "dtkv/node").revision();
    let mut other = minimal();
    other.spec.nodes = 9;
    other.spec.groups.count = 1_000;
    other.spec.storage.size = Quantity("1Ti".to_owned());
    other.spec.paused = true;
    other.metadata.uid = Some("another".to_owned());
    assert_eq!(revision(&other), revision(&minimal()));
    for change in [
        (|spec| spec.version = "0.1.1".to_owned()) as fn(&mut DtKvClusterSpec),
        |spec| spec.settings = BTreeMap::from([("log.format".to_owned(), "json".to_owned())]),
        |spec| spec.placement.priority_class_name = Some("important".to_owned()),
    ] {
        let mut other = minimal();
        change(&mut other.spec);
        assert_ne!(revision(&other), revision(&minimal()));
    }
}

#[test]
fn configurations_that_pods_were_made_with_stay() {
    let old = BTreeMap::from([("dtkv-old.toml".to_owned(), "old".to_owned())]);
    let cluster = minimal();
    let blueprint = Blueprint::new(&cluster, "dtkv/node");
    let data = blueprint.config_map(old).data.expect("has data");
    assert_eq!(data.len(), 3);
    assert!(data.contains_key(&blueprint.config_key()));
    let node = blueprint.node(1, None, None);
    let pod = serde_json::from_value(blueprint.pod(&node)).expect("a pod");
    assert_eq!(pod::config_key_of(&pod), Some(blueprint.config_key().as_str()));
}

#[test]
fn a_field_that_the_linked_types_lack_reaches_the_pod() {
    let mut cluster = minimal();
    cluster.spec.pod_template.spec = json!({"newer": {"a": 1}, "runtimeClassName": "x"}).as_object().cloned();
    let blueprint = Blueprint::new(&cluster, "dtkv/node");
    let pod = blueprint.pod(&blueprint.node(1, None, None));
    assert_eq!((&pod["spec"]["newer"], &pod["spec"]["runtimeClassName"]), (&json!({"a": 1}), &json!("x")));
    assert_eq!(blueprint.unknown_field().as_deref(), Some("newer"));
}

#[test]
fn where_addresses_are_ipv6_nodes_listen_there() {
    let cluster = minimal();
    let listen = |is_ipv6| {
        let table: toml::Table =
            Blueprint::new(&cluster, "dtkv/node").with_ipv6(is_ipv6).config().parse().expect("TOML");
        ["peer", "client", "http"].map(|port| table["listen"][port].as_str().expect("text").to_owned())
    };
    assert_eq!(listen(false), ["0.0.0.0:9331", "0.0.0.0:9332", "0.0.0.0:9333"]);
    assert_eq!(listen(true), ["[::]:9331", "[::]:9332", "[::]:9333"]);
}

/// A node that requires TLS does not start without one.
#[test]
fn pods_name_an_access_file_at_every_stage_of_tls() {
    let mut cluster = minimal();
    for stage in dtkv_crds::TlsStage::ALL {
        cluster.status.get_or_insert_default().tls_stage = Some(stage);
        let blueprint = Blueprint::new(&cluster, "dtkv/node");
        let pod = blueprint.pod(&blueprint.node(1, None, None));
        let variables = pod["spec"]["containers"][0]["env"].as_array().expect("a list");
        let has_file = variables.iter().any(|variable| variable["name"] == "DTKV_ACCESS_FILE");
        assert_eq!(has_file, stage != dtkv_crds::TlsStage::Plaintext, "{stage:?}");
    }
}

#[test]
fn pods_name_no_user_where_the_kubernetes_cluster_assigns_it() {
    let cluster = minimal();
    let security = |are_assigned| {
        let blueprint = Blueprint::new(&cluster, "dtkv/node").with_assigned_users(are_assigned);
        blueprint.pod(&blueprint.node(1, None, None))["spec"]["securityContext"].clone()
    };
    let mut fixed = security(false);
    let assigned = security(true);
    for field in ["runAsUser", "runAsGroup", "fsGroup"] {
        assert_eq!(fixed.as_object_mut().expect("object").remove(field), Some(json!(65_532)), "{field}");
    }
    assert_eq!(fixed, assigned);
}

#[test]
fn users_cannot_take_the_operators_settings_labels_and_addresses() {
    let mut cluster = minimal();
    cluster.spec.settings = BTreeMap::from([
        ("node.data_dir".to_owned(), "/tmp".to_owned()),
        ("log.level".to_owned(), "quote \" and\nline".to_owned()),
    ]);
    cluster.spec.pod_template.metadata.labels =
        BTreeMap::from([(names::LABEL_NODE_ID.to_owned(), "99".to_owned())]);
    let blueprint = Blueprint::new(&cluster, "dtkv/node");
    let table: toml::Table = blueprint.config().parse().expect("TOML");
    assert_eq!(table["node"]["data_dir"].as_str(), Some(pod::DATA_DIR));
    assert_eq!(table["log"]["level"].as_str(), Some("quote \" and\nline"));
    let pod = blueprint.pod(&blueprint.node(1, None, None));
    assert_eq!(pod["metadata"]["labels"][names::LABEL_NODE_ID], "1");
}
