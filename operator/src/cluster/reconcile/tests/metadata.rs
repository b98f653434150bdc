//! Labels that were removed, and fields that objects of earlier versions lack.

use super::*;
use crate::api::Kind;
use dtkv_crds::names;
use k8s_openapi::api::core::v1::Toleration;
use serde::Serialize;
use serde_json::{Value, json};

type Labels = BTreeMap<String, String>;

fn relabel<K: Kind + Serialize>(server: &Server, name: &str, change: impl FnOnce(&mut Labels)) {
    let mut object: K = server.get(name).expect("an object");
    change(object.labels_mut());
    server.put(&object);
}

fn labels<K: Kind>(server: &Server, name: &str) -> Labels {
    server.get::<K>(name).expect("an object").labels().clone()
}

/// The existing objects, and the conditions of the cluster.
fn all(server: &Server) -> Value {
    fn uids<K: Kind>(server: &Server) -> Vec<Option<String>> {
        server.names::<K>().iter().map(|name| server.get::<K>(name).expect("an object").uid()).collect()
    }
    let status = server.get::<DtKvCluster>("orders").expect("the cluster").status;
    let uids = [uids::<DtKvNode>(server), uids::<Pod>(server), uids::<PersistentVolumeClaim>(server)];
    json!({"uids": uids, "status": status})
}

/// The changes of pods since the last call.
fn changes_of_pods(server: &Server) -> usize {
    let is_change = |asked: &String| asked.starts_with("PATCH") && asked.contains("/pods/");
    server.asked().iter().filter(|asked| is_change(asked)).count()
}

/// Checks that one reconcile restores an object's labels and does nothing else.
async fn come_back<K: Kind + Serialize>(name: &str) {
    let changes: [fn(&mut Labels); 4] = [
        |labels| drop(labels.remove(names::LABEL_CLUSTER)),
        |labels| drop(labels.remove(names::LABEL_NODE_ID)),
        |labels| labels.extend([(names::LABEL_CLUSTER.to_owned(), "shop".to_owned())]),
        |labels| labels.extend([(names::LABEL_NODE_ID.to_owned(), "2".to_owned())]),
    ];
    let (server, context) = made().await;
    let wanted = labels::<K>(&server, name);
    let before = all(&server);
    for (number, change) in changes.into_iter().enumerate() {
        relabel::<K>(&server, name, change);
        once(&context).await.expect("a reconcile");
        assert_eq!(labels::<K>(&server, name), wanted, "{name}, change {number}");
        assert_eq!(all(&server), before, "{name}, change {number}");
    }
    often(&context).await;
    assert_eq!(all(&server), before, "{name}");
}

#[tokio::test]
async fn labels_of_a_pod_come_back() {
    come_back::<Pod>("orders-1").await;
    let (server, context) = made().await;
    relabel::<Pod>(&server, "orders-1", |labels| drop(labels.remove("app.kubernetes.io/component")));
    once(&context).await.expect("a reconcile");
    let labels = labels::<Pod>(&server, "orders-1");
    let wanted = names::node_selector("orders");
    assert!(wanted.iter().all(|(name, value)| labels.get(name) == Some(value)), "{labels:?}");
}

#[tokio::test]
async fn labels_of_a_volume_come_back() {
    come_back::<PersistentVolumeClaim>("data-orders-1").await;
}

#[tokio::test]
async fn labels_of_a_node_come_back() {
    come_back::<DtKvNode>("orders-1").await;
}

#[tokio::test]
async fn all_labels_of_a_cluster_come_back_to_an_operator_that_never_saw_them() {
    let (server, _) = made().await;
    let before = all(&server);
    for id in 1..=3 {
        relabel::<Pod>(&server, &names::node("orders", id), Labels::clear);
        relabel::<DtKvNode>(&server, &names::node("orders", id), Labels::clear);
        relabel::<PersistentVolumeClaim>(&server, &names::volume("orders", id), Labels::clear);
    }
    let context = context(server.client());
    once(&context).await.expect("a reconcile");
    assert_eq!(all(&server)["uids"], before["uids"]);
    for id in 1..=3 {
        let name = names::node("orders", id);
        let wanted = names::selected_labels("orders", id);
        assert_eq!(labels::<Pod>(&server, &name), wanted);
        assert_eq!(labels::<DtKvNode>(&server, &name), wanted);
        assert_eq!(labels::<PersistentVolumeClaim>(&server, &names::volume("orders", id)), wanted);
    }
    often(&context).await;
    assert_eq!(all(&server)["uids"], before["uids"]);
}

#[tokio::test]
async fn a_foreign_pod_with_one_of_our_names_is_not_changed() {
    let server = Server::default();
    server.put(&cluster());
    let mut foreign = Pod::default();
    foreign.metadata.name = Some("orders-1".to_owned());
    server.put(&foreign);
    let before: Pod = server.get("orders-1").expect("a pod");
    often(&context(server.client())).await;
    assert_eq!(server.get::<Pod>("orders-1"), Some(before));
    assert_eq!(server.names::<Pod>(), ["orders-1", "orders-2", "orders-3"]);
}

#[tokio::test]
async fn nothing_is_asked_for_by_name_that_the_lists_have_and_nothing_is_written_without_need() {
    let (server, context) = made().await;
    server.asked();
    once(&context).await.expect("a reconcile");
    let asked = server.asked();
    let of_nodes = |asked: &&String| {
        ["/pods", "/persistentvolumeclaims", "/dtkvnodes"].iter().any(|kind| asked.contains(kind))
    };
    assert_eq!(asked.iter().filter(of_nodes).count(), 3, "{asked:?}");
    assert!(asked.iter().all(|asked| asked.starts_with("GET")), "{asked:?}");
}

#[tokio::test]
async fn argo_cd_does_not_take_volumes_of_earlier_versions_for_leftovers() {
    let (server, context) = made().await;
    let name = "data-orders-1";
    let options = |server: &Server| {
        let claim: PersistentVolumeClaim = server.get(name).expect("a claim");
        claim.annotations().get(names::ANNOTATION_SYNC_OPTIONS).cloned()
    };
    assert_eq!(options(&server).as_deref(), Some("Prune=false,Delete=false"));
    assert!(!labels::<PersistentVolumeClaim>(&server, name).contains_key(names::LABEL_INSTANCE));

    let mut old: PersistentVolumeClaim = server.get(name).expect("a claim");
    let theirs = BTreeMap::from([(names::ANNOTATION_SYNC_OPTIONS.to_owned(), "Validate=false".to_owned())]);
    old.labels_mut().insert(names::LABEL_INSTANCE.to_owned(), "orders".to_owned());
    old.annotations_mut().extend(theirs);
    server.put(&old);
    once(&context).await.expect("a reconcile");
    assert_eq!(options(&server).as_deref(), Some("Validate=false,Prune=false,Delete=false"));
    assert_eq!(labels::<PersistentVolumeClaim>(&server, name), names::volume_labels("orders", 1));

    // The operator does not fight another tool that labels all objects.
    relabel::<PersistentVolumeClaim>(&server, name, |labels| {
        labels.insert(names::LABEL_INSTANCE.to_owned(), "all".to_owned());
    });
    once(&context).await.expect("a reconcile");
    assert_eq!(labels::<PersistentVolumeClaim>(&server, name)[names::LABEL_INSTANCE], "all");
}

/// The toleration that Kubernetes adds to pods without one for this key.
fn for_five_minutes(key: &str) -> Toleration {
    let value = json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300});
    serde_json::from_value(value).expect("a toleration")
}

fn tolerate(server: &Server, pod: &str, tolerations: Vec<Toleration>) {
    let mut object: Pod = server.get(pod).expect("a pod");
    object.spec.as_mut().expect("a specification").tolerations = Some(tolerations);
    server.put(&object);
}

#[tokio::test]
async fn a_running_pod_learns_to_stay_on_a_machine_that_is_not_ready() {
    let (server, context) = made().await;
    let before: Pod = server.get("orders-1").expect("a pod");
    tolerate(&server, "orders-1", vec![for_five_minutes("node.kubernetes.io/not-ready")]);
    once(&context).await.expect("a reconcile");
    let after: Pod = server.get("orders-1").expect("a pod");
    assert_eq!((after.uid(), after.annotations()), (before.uid(), before.annotations()));
    let tolerations = after.spec.and_then(|spec| spec.tolerations).expect("tolerations");
    let keys: Vec<&str> = tolerations.iter().filter_map(|toleration| toleration.key.as_deref()).collect();
    assert_eq!(keys, ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"]);
    assert!(tolerations.iter().all(|toleration| toleration.toleration_seconds.is_none()), "{tolerations:?}");
}

#[tokio::test]
async fn an_operator_that_may_not_change_pods_works_as_before_and_asks_seldom() {
    let (server, context) = made().await;
    let before = all(&server);
    server.refuse(Method::PATCH, "/pods/");
    tolerate(&server, "orders-2", Vec::new());
    server.asked();
    often(&context).await;
    assert_eq!(changes_of_pods(&server), 1);
    assert_eq!(all(&server), before);
    context.remember("c-uid", |remembered| assert!(remembered.refusals.is_empty()));
    again_at_once(&context);
    often(&context).await;
    assert_eq!(changes_of_pods(&server), 1);
    assert_eq!(all(&server), before);
    // Without its labels, the Service and the budget do not select the pod, so this has to be reported.
    relabel::<Pod>(&server, "orders-1", |labels| drop(labels.remove(names::LABEL_CLUSTER)));
    for _ in 0..3 {
        again_at_once(&context);
        often(&context).await;
    }
    let cluster: DtKvCluster = server.get("orders").expect("the cluster");
    let status = serde_json::to_string(&cluster.status).expect("JSON");
    assert!(status.contains("labels of pods: "), "{status}");
    assert_eq!(all(&server)["uids"], before["uids"]);
}

#[tokio::test]
async fn what_a_policy_changes_back_is_not_changed_for_ever() {
    let (server, context) = made().await;
    let before = all(&server);
    server.undo_changes::<Pod>();
    tolerate(&server, "orders-2", Vec::new());
    server.asked();
    often(&context).await;
    assert_eq!(changes_of_pods(&server), 1);
    assert_eq!(all(&server), before);
}
