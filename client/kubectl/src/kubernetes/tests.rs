use super::fake::{Fake, orders, path, shop};
use super::*;
use crate::args::{BackupArgs, BackupCommand, ClusterArg, ClusterOption, DrainArgs, NodeArg, RestartArgs};
use crate::error::Exit;
use crate::{backup, drain, paused, restart, status};
use serde_json::json;

#[tokio::test]
async fn the_only_cluster_needs_no_name() {
    let kubernetes = shop(&json!({})).connect();
    let objects = kubernetes.objects(None).await.expect("found");
    assert_eq!((objects.name(), objects.pod_ids()), ("orders", vec![1, 2, 3]));
    let node = "orders-9".parse().expect("a node");
    let error = objects.node_id(&node).expect_err("there is none");
    assert!(error.message.contains("its nodes are orders-1, orders-2, orders-3"), "{error}");
}

#[tokio::test]
async fn missing_and_wrong_names_are_answered_with_the_existing_ones() {
    let two = [orders(&json!({})), orders(&json!({ "metadata": { "name": "users" } }))];
    let kubernetes = Fake::default().with(&path("dtkvclusters"), &two).connect();
    for name in [None, Some("other")] {
        let error = kubernetes.cluster(name).await.expect_err("unclear");
        assert!(error.exit == Exit::Usage && error.message.contains("orders, users"), "{error}");
    }
    let empty = Fake::default().with(&path("dtkvclusters"), &[]).connect();
    let error = empty.cluster(None).await.expect_err("none");
    assert!(error.message.contains("namespace shop") && error.message.contains("-n"), "{error}");
}

#[tokio::test]
async fn missing_definitions_are_reported_with_advice() {
    let error = Fake::default().connect().cluster(None).await.expect_err("not installed");
    assert!(error.message.contains("helm install"), "{error}");
}

#[tokio::test]
async fn without_pods_the_store_is_not_asked() {
    let kubernetes = shop(&json!({})).with(&path("pods"), &[]).connect();
    let (_, answers) = status::read(&kubernetes, &fake::global(), None).await.expect("read");
    assert_eq!(answers.silence.as_deref(), Some("no node has a pod"));
}

#[tokio::test]
async fn pausing_changes_only_its_field_and_only_if_necessary() {
    let fake = shop(&json!({}));
    let kubernetes = fake.connect();
    paused::run(&kubernetes, &fake::global(), None, false).await.expect("nothing to do");
    assert!(fake.changes.lock().is_empty());
    paused::run(&kubernetes, &fake::global(), Some("orders"), true).await.expect("paused");
    let changes = fake.changes.lock().clone();
    let [(method, path, body)] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!(method, http::Method::PATCH);
    assert!(path.contains("dtkvclusters/orders?") && path.contains("fieldManager=dtkv-kubectl"), "{path}");
    assert_eq!(*body, json!({ "spec": { "paused": true } }));
}

#[tokio::test]
async fn a_pause_of_the_earlier_field_manager_can_be_resumed() {
    let fields = json!({ "f:spec": { "f:paused": {} } });
    let owner = json!({ "manager": "kubectl-dtkv", "operation": "Update", "fieldsV1": fields });
    let fake = shop(&json!({ "metadata": { "managedFields": [owner] }, "spec": { "paused": true } }));
    paused::run(&fake.connect(), &fake::global(), None, false).await.expect("resumed");
    let changes = fake.changes.lock().clone();
    let [(_, _, body)] = &changes[..] else { panic!("{changes:?}") };
    // Server-side apply would include the kind, and conflict with the other field manager.
    assert_eq!(*body, json!({ "spec": { "paused": false } }));
}

#[tokio::test]
async fn a_pause_counts_as_noticed_once_the_operator_has_seen_it() {
    let kubernetes = shop(&json!({})).connect();
    paused::wait_until_observed(&kubernetes, "orders").await.expect("seen");
}

fn of_node(node: &str) -> NodeArg {
    NodeArg { name: node.parse().expect("a node"), cluster: ClusterOption::default() }
}

fn draining(node: &str) -> DrainArgs {
    DrainArgs { node: of_node(node), wait: false, wait_timeout: std::time::Duration::ZERO }
}

#[tokio::test]
async fn draining_sets_the_annotation_and_undraining_removes_it() {
    // Two replicas of three nodes: one may go.
    let fake = shop(&json!({ "spec": { "groups": { "replicas": 1 } } }));
    let kubernetes = fake.connect();
    drain::drain(&kubernetes, &fake::global(), draining("orders-3")).await.expect("asked for");
    drain::undrain(&kubernetes, &fake::global(), &of_node("n3")).await.expect("taken back");
    let bodies: Vec<Value> = fake.changes.lock().iter().map(|(_, _, body)| body.clone()).collect();
    let annotation = |value: Value| json!({ "metadata": { "annotations": { "dtkv.dev/drain": value } } });
    assert_eq!(bodies, [annotation(json!("true")), annotation(Value::Null)]);
}

#[tokio::test]
async fn a_node_that_the_groups_need_is_not_drained() {
    let fake = shop(&json!({}));
    let error = drain::drain(&fake.connect(), &fake::global(), draining("3")).await.expect_err("refused");
    assert!(error.message.contains("2 nodes would be left for 3 replicas"), "{error}");
    assert!(error.message.contains("kubectl scale dtkv orders"), "{error}");
    assert!(fake.changes.lock().is_empty());
}

fn restarting(wait: bool) -> RestartArgs {
    RestartArgs { cluster: ClusterArg::default(), wait, wait_timeout: std::time::Duration::ZERO }
}

#[tokio::test]
async fn restarting_sets_the_annotation_that_kubectl_sets_and_waits_for_the_operator() {
    let done = json!({ "status": { "updatedNodes": 3, "readyNodes": 3 } });
    for (cluster, is_done) in
        [(done, true), (json!({ "status": { "updatedNodes": 3, "readyNodes": 2 } }), false)]
    {
        let fake = shop(&cluster);
        let result = restart::run(&fake.connect(), &fake::global(), restarting(true)).await;
        let changes = fake.changes.lock().clone();
        let [(_, path, body)] = &changes[..] else { panic!("{changes:?}") };
        assert!(path.contains("dtkvclusters/orders?"), "{path}");
        let annotations = &body["spec"]["podTemplate"]["metadata"]["annotations"];
        assert!(annotations["kubectl.kubernetes.io/restartedAt"].is_string(), "{body}");
        match result {
            Ok(exit) => assert!(is_done && exit == Exit::Done),
            Err(error) => {
                assert!(!is_done && error.message.contains("2 of 3 nodes restarted"), "{error}");
                assert_eq!(error.exit, Exit::Unknown);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_fails_does_not_deny_the_change_before_it() {
    let global = fake::global();
    let small = json!({ "spec": { "groups": { "replicas": 1 } } });
    let broken =
        || shop(&small).with(&path("dtkvbackupschedules"), &[]).failing(|_, changes| changes > 0).connect();
    let waiting = || DrainArgs { wait: true, ..draining("3") };
    let create =
        BackupCommand::Create(BackupArgs { to: Some("s3://b".into()), wait: true, ..BackupArgs::default() });
    for (result, words) in [
        (drain::drain(&shop(&small).connect(), &global, waiting()).await, "orders-3 still has 2 replicas"),
        (drain::drain(&broken(), &global, waiting()).await, "was asked to drain orders-3"),
        (restart::run(&broken(), &global, restarting(true)).await, "was asked to restart orders"),
        (backup::run(&broken(), &global, create).await, "made-up was created"),
    ] {
        let error = result.expect_err("it has not ended");
        assert!(error.exit == Exit::Unknown && error.message.contains(words), "{error}");
    }
}

#[tokio::test]
async fn restarts_that_the_operator_would_not_do_are_refused() {
    let invalid = json!({ "type": "Valid", "status": "False", "reason": "Refused", "message": "no such field",
        "lastTransitionTime": "2026-11-24T02:59:00Z" });
    let cases = [
        (json!({ "spec": { "upgrade": { "strategy": "OnDelete" } } }), "OnDelete"),
        (json!({ "spec": { "paused": true } }), "kubectl dtkv resume orders"),
        (json!({ "status": { "conditions": [invalid] } }), "no such field"),
    ];
    for (cluster, word) in cases {
        let fake = shop(&cluster);
        let error =
            restart::run(&fake.connect(), &fake::global(), restarting(true)).await.expect_err("refused");
        assert!(error.exit == Exit::Refused && error.message.contains(word), "{error}");
        assert!(fake.changes.lock().is_empty());
    }
}

#[test]
fn kubeconfig_in_a_legacy_encoding_is_refused_with_its_name() {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    std::io::Write::write_all(&mut file, b"apiVersion: v1\n# caf\xE9\n").expect("written");
    let problem = check_encoding(Some(file.path())).expect_err("not UTF-8");
    assert!(problem.contains(&file.path().display().to_string()) && problem.contains("line 2"), "{problem}");
    assert_eq!(check_encoding(Some(Path::new("/nowhere"))), Ok(()));
}
