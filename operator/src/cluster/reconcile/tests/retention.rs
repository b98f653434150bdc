//! Volume claims outlive the cluster's object, and with them the record of its data.

use super::*;
use crate::cluster::identity::PermanentRecord;
use dtkv_crds::{Retention, names};
use dtkv_operator_decide::observed::{NodesNeeded, Restore};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

fn claims(server: &Server) -> Vec<PersistentVolumeClaim> {
    server.names::<PersistentVolumeClaim>().iter().filter_map(|name| server.get(name)).collect()
}

fn owned(server: &Server) -> usize {
    claims(server).iter().filter(|claim| !claim.owner_references().is_empty()).count()
}

fn kept(server: &Server) -> PermanentRecord {
    PermanentRecord::of(&server.get("orders").expect("the cluster"))
}

fn change_claims(server: &Server, change: impl Fn(&mut PersistentVolumeClaim)) {
    for mut claim in claims(server) {
        change(&mut claim);
        server.put(&claim);
    }
}

fn annotate_claims(server: &Server, name: &str, value: &str) {
    change_claims(server, |claim| drop(claim.annotations_mut().insert(name.to_owned(), value.to_owned())));
}

/// Deletes the cluster with its nodes and pods, and applies it again.
fn apply_again(server: &Server) -> Arc<Context> {
    for id in 1..=3 {
        server.remove::<DtKvNode>(&names::node("orders", id));
        server.remove::<Pod>(&names::node("orders", id));
    }
    server.put(&cluster());
    context(server.client())
}

#[tokio::test]
async fn claims_with_only_the_label_of_the_cluster_prevent_an_empty_one() {
    let (server, _) = made().await;
    change_claims(&server, |claim| {
        claim.labels_mut().retain(|label, _| label == names::LABEL_CLUSTER);
        claim.annotations_mut().clear();
    });
    often(&apply_again(&server)).await;
    assert_eq!(kept(&server).cluster_id, None);
    assert!(server.names::<Pod>().is_empty());
}

#[tokio::test]
async fn claims_without_any_label_prevent_an_empty_cluster_until_a_person_decides() {
    for annotation in [names::ANNOTATION_CLUSTER_ID, names::ANNOTATION_RETIRED] {
        let (server, _) = made().await;
        change_claims(&server, |claim| (claim.metadata.labels, claim.metadata.annotations) = (None, None));
        let before = claims(&server);
        let context = apply_again(&server);
        edit(&server, |spec| spec.storage.when_deleted = Retention::Delete);
        often(&context).await;
        assert_eq!(condition_of(&server, condition::DEGRADED).1, "ConflictingIdentities");
        assert_eq!(kept(&server).cluster_id, None);
        assert_eq!(claims(&server), before, "they may belong to another application");

        annotate_claims(&server, annotation, "given");
        often(&context).await;
        let is_used = annotation == names::ANNOTATION_CLUSTER_ID;
        assert_eq!(kept(&server).cluster_id.as_deref() == Some("given"), is_used);
        assert_eq!(server.names::<Pod>()[0], if is_used { "orders-1" } else { "orders-4" });
        assert_eq!(owned(&server), 3);
    }
}

#[tokio::test]
async fn claims_that_were_copied_from_another_namespace_get_no_pods() {
    let (server, _) = made().await;
    let original = kept(&server).cluster_id;
    annotate_claims(&server, names::ANNOTATION_HOME, "production/orders");
    let context = apply_again(&server);
    often(&context).await;
    let (_, reason, message) = condition_of(&server, condition::DEGRADED);
    assert!(reason == "ConflictingIdentities" && message.contains("production/orders"), "{message}");
    assert_eq!(kept(&server).cluster_id, None);
    assert!(server.names::<Pod>().is_empty());

    annotate_claims(&server, names::ANNOTATION_RETIRED, "true");
    often(&context).await;
    assert_eq!(server.names::<Pod>(), ["orders-4", "orders-5", "orders-6"]);
    assert_ne!(kept(&server).cluster_id, original);
}

#[tokio::test]
async fn claims_of_an_earlier_operator_are_used_and_get_their_home() {
    let (server, _) = made().await;
    let old = kept(&server).cluster_id;
    change_claims(&server, |claim| drop(claim.annotations_mut().remove(names::ANNOTATION_HOME)));
    often(&apply_again(&server)).await;
    assert_eq!((kept(&server).cluster_id, server.names::<Pod>().len()), (old, 3));
    assert!(claims(&server).iter().all(|claim| claim.annotations()[names::ANNOTATION_HOME] == "shop/orders"));
}

#[tokio::test]
async fn retain_holds_while_the_cluster_is_paused_or_invalid() {
    let obstacles: [fn(&mut DtKvClusterSpec); 2] =
        [|spec| spec.paused = true, |spec| spec.resources.requests = quantities("memory", "much")];
    for obstacle in obstacles {
        let (server, context) = made().await;
        edit(&server, |spec| spec.storage.when_deleted = Retention::Delete);
        once(&context).await.expect("a reconcile");
        assert_eq!(owned(&server), 3);
        edit(&server, obstacle);
        edit(&server, |spec| spec.storage.when_deleted = Retention::Retain);
        once(&context).await.expect("a reconcile");
        assert_eq!(owned(&server), 0);
    }
}

#[tokio::test]
async fn lost_claims_keep_a_new_object_from_starting_until_they_are_retired() {
    let (server, _) = made().await;
    let old = kept(&server).cluster_id;
    annotate_claims(&server, names::ANNOTATION_GROUPS, "16");
    change_claims(&server, |claim| claim.status.get_or_insert_default().phase = Some("Lost".to_owned()));
    let context = apply_again(&server);
    often(&context).await;
    assert_eq!(condition_of(&server, condition::READY).1, "AllVolumesLost");
    assert_eq!((kept(&server).cluster_id, claims(&server).len()), (None, 3));

    annotate_claims(&server, names::ANNOTATION_RETIRED, "false");
    often(&context).await;
    assert_eq!((kept(&server).cluster_id, claims(&server).len()), (None, 3));

    annotate_claims(&server, names::ANNOTATION_RETIRED, "true");
    edit(&server, |spec| spec.storage.when_deleted = Retention::Delete);
    often(&context).await;
    assert_eq!(server.names::<Pod>(), ["orders-4", "orders-5", "orders-6"]);
    assert_ne!(kept(&server).cluster_id, old);
    assert_eq!(owned(&server), 3, "the claims of the old store would go with the new one");
}

#[tokio::test]
async fn restored_objects_get_their_groups_from_the_claims() {
    let (server, _) = made().await;
    let old = kept(&server).cluster_id;
    annotate_claims(&server, names::ANNOTATION_GROUPS, "16");
    let mut node: DtKvNode = server.get("orders-1").expect("a node");
    node.status = None;
    node.metadata.owner_references = None;
    node.metadata.uid = None;
    let context = apply_again(&server);
    server.put(&node);
    often(&context).await;
    let kept = kept(&server);
    assert_eq!((kept.cluster_id, kept.groups_made, kept.bootstrapped_at), (old, Some(16), None));
    let node: DtKvNode = server.get("orders-1").expect("a node");
    assert!(node.annotations().contains_key(names::ANNOTATION_ADOPTED));
}

#[tokio::test]
async fn only_a_pod_that_has_read_an_empty_location_means_no_backup() {
    let server = Server::default();
    let mut cluster = cluster();
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    cluster.spec.bootstrap = Some(Default::default());
    let none = r#"{"no_backup": true}"#;
    for (code, result, expected) in [(0, none, true), (0, "", false), (0, "{}", false), (3, none, false)] {
        let state = json!({"terminated": {"exitCode": code, "message": result}});
        let status = json!({"containerStatuses": [{"name": "backup", "state": state}]});
        let pod = json!({"metadata": {"name": "orders-c-uid-restore"}, "status": status});
        server.put(&serde_json::from_value::<Pod>(pod).expect("a pod"));
        let read = crate::backup::restore::read(&api, &cluster).await.expect("an answer");
        assert_eq!(read == Some(Restore::NoBackup), expected, "{code} {result}");
    }
}

#[tokio::test]
async fn the_pod_of_a_restore_counts_only_for_the_bootstrap_that_it_was_made_for() {
    use crate::backup::restore::start;
    let server = Server::default();
    let mut cluster = cluster();
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    cluster.spec.bootstrap = Some(Default::default());
    start(&api, &context(server.client()), &cluster).await.expect("a pod");
    let mut pod: Pod = server.get("orders-c-uid-restore").expect("a pod");
    let state = json!({"terminated": {"exitCode": 0, "message": r#"{"no_backup": true}"#}});
    let status = json!({"containerStatuses": [{"name": "backup", "state": state}]});
    pod.status = Some(serde_json::from_value(status).expect("a status"));
    server.put(&pod);
    let read =
        async |cluster: &DtKvCluster| Objects::read(&api, cluster.clone()).await.expect("read").restore;
    assert_eq!(read(&cluster).await, Some(Restore::NoBackup));
    cluster.spec.bootstrap.get_or_insert_default().backup.from.url = "s3://corrected".to_owned();
    assert_eq!(read(&cluster).await, Some(Restore::Idle));
    cluster.spec.bootstrap = None;
    assert_eq!(read(&cluster).await, Some(Restore::Cancelled));
}

#[tokio::test]
async fn the_size_that_a_restore_asks_for_counts_until_the_specification_changes() {
    use crate::backup::restore::{read, start};
    let server = Server::default();
    let mut cluster = cluster();
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    cluster.spec.bootstrap = Some(Default::default());
    cluster.metadata.generation = Some(1);
    start(&api, &context(server.client()), &cluster).await.expect("a pod");
    let mut pod: Pod = server.get("orders-c-uid-restore").expect("a pod");
    let result = r#"{"nodes_needed": {"least": 9, "wanted": 12}}"#;
    let state = json!({"terminated": {"exitCode": 0, "message": result}});
    let status = json!({"containerStatuses": [{"name": "backup", "state": state}]});
    pod.status = Some(serde_json::from_value(status).expect("a status"));
    server.put(&pod);
    let needed = Restore::NeedsNodes(NodesNeeded { least: 9, wanted: 12 });
    assert_eq!(read(&api, &cluster).await.expect("an answer"), Some(needed));
    cluster.metadata.generation = Some(2);
    assert_eq!(read(&api, &cluster).await.expect("an answer"), Some(Restore::Idle));
}

#[tokio::test]
async fn a_backup_that_is_added_to_a_running_cluster_changes_no_setting() {
    let (server, context) = made().await;
    edit(&server, |spec| (spec.version, spec.bootstrap) = ("0.20.0".to_owned(), Some(Default::default())));
    let awaits_restore = async || {
        once(&context).await.expect("a reconcile");
        let config: ConfigMap = server.get(&names::config("orders")).expect("a configuration");
        config.data.into_iter().flatten().any(|(_, text)| text.contains("awaits_restore"))
    };
    assert!(awaits_restore().await);
    let mut live: DtKvCluster = server.get("orders").expect("the cluster");
    live.status.get_or_insert_default().bootstrapped_at = Some(Time(Timestamp::UNIX_EPOCH));
    server.put(&live);
    assert!(!awaits_restore().await);
}
