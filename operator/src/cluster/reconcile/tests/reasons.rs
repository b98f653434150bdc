//! What the status reports while a cluster cannot match its specification.

use super::*;
use dtkv_crds::DtKvClusterStatus;
use serde_json::{Value, json};

const LONG_AGO: &str = "2026-01-01T00:00:00Z";

fn status(server: &Server) -> DtKvClusterStatus {
    server.get::<DtKvCluster>("orders").expect("the cluster").status.unwrap_or_default()
}

/// Sets the status of a pod, as Kubernetes does.
fn report(server: &Server, pod: &str, since: &str, status: Value) {
    let mut object: Pod = server.get(pod).expect("a pod");
    object.metadata.creation_timestamp = Some(serde_json::from_value(json!(since)).expect("a time"));
    object.status = Some(serde_json::from_value(status).expect("a status"));
    server.put(&object);
}

fn unschedulable() -> Value {
    let message = "0/3 nodes are available: 3 Insufficient cpu. preemption: 0/3 nodes are available";
    let condition =
        json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message});
    json!({"phase": "Pending", "conditions": [condition]})
}

#[tokio::test]
async fn the_reason_of_a_pending_pod_is_in_the_status_of_its_node_and_of_the_cluster() {
    let (server, context) = made().await;
    let now = Timestamp::now().to_string();
    for pod in ["orders-1", "orders-2", "orders-3"] {
        report(&server, pod, &now, unschedulable());
    }
    once(&context).await.expect("a reconcile");
    let why = "Unschedulable: 0/3 nodes are available: 3 Insufficient cpu";
    let node: DtKvNode = server.get("orders-2").expect("a node");
    let conditions = node.status.expect("a status").conditions;
    let ready = condition::get(&conditions, condition::READY).expect("it is always there");
    assert_eq!(format!("{}: {}", ready.reason, ready.message), why);
    let waiting_for =
        status(&server).operation.and_then(|operation| operation.waiting_for).unwrap_or_default();
    let why = format!("nodes 1, 2, 3: {why}");
    assert!(waiting_for.ends_with(&why), "{waiting_for}");
    assert!(condition_of(&server, condition::PROGRESSING).2.ends_with(&why));
    let (is_ready, _, message) = condition_of(&server, condition::READY);
    assert!(is_ready == "False" && message.ends_with(&why), "{message}");
    // Every new pod waits briefly.
    assert_eq!(condition_of(&server, condition::DEGRADED).0, "False");

    for pod in ["orders-1", "orders-2", "orders-3"] {
        report(&server, pod, LONG_AGO, unschedulable());
    }
    once(&context).await.expect("a reconcile");
    let degraded = condition_of(&server, condition::DEGRADED);
    assert_eq!(degraded, ("True".to_owned(), "Unschedulable".to_owned(), why));

    let version = |server: &Server| server.get::<DtKvCluster>("orders").and_then(|it| it.resource_version());
    let before = version(&server);
    often(&context).await;
    assert_eq!(version(&server), before, "nothing is written while nothing changes");
}

#[tokio::test]
async fn a_status_is_written_although_the_definitions_are_older() {
    let server = Server::default();
    server.put(&cluster());
    server.lack("servingGroups");
    server.lack("volumeSize");
    let context = context(server.client());
    often(&context).await;
    assert_eq!(condition_of(&server, condition::READY).0, "False");
    assert_eq!(status(&server).serving_groups, None);
    server.asked();
    often(&context).await;
    let asked = server.asked();
    let writes: Vec<&String> = asked.iter().filter(|asked| !asked.starts_with("GET")).collect();
    assert!(writes.is_empty(), "{writes:?}");
    assert!(context.remembered("c-uid").refusals.is_empty());
    // A user installs the new CRDs.
    server.lack_nothing();
    context.remember("c-uid", |remembered| remembered.refusals.expire());
    often(&context).await;
    assert!(status(&server).serving_groups.is_some());
    assert_eq!(context.remembered("c-uid").refusals.next(Instant::now()), None);
}

#[tokio::test]
async fn a_size_that_was_not_reached_can_be_taken_back() {
    let (server, context) = made().await;
    bind_claims(&server);
    edit(&server, |spec| spec.storage.size = Quantity("20Gi".to_owned()));
    often(&context).await;
    let resize = |claim: &mut PersistentVolumeClaim| {
        let failed = json!({"type": "ControllerResizeError", "status": "True", "message": "no space"});
        let status = json!({"phase": "Bound", "capacity": {"storage": "10Gi"}, "conditions": [failed]});
        claim.status = Some(serde_json::from_value(status).expect("a status"));
    };
    for name in ["data-orders-1", "data-orders-2", "data-orders-3"] {
        let mut claim: PersistentVolumeClaim = server.get(name).expect("a claim");
        resize(&mut claim);
        server.put(&claim);
    }
    once(&context).await.expect("a reconcile");
    assert_eq!(condition_of(&server, condition::DEGRADED).1, "VolumeResizeFailed");
    assert_eq!(status(&server).volume_size.as_deref(), Some("10Gi"));

    edit(&server, |spec| spec.storage.size = Quantity("10Gi".to_owned()));
    often(&context).await;
    let claim: PersistentVolumeClaim = server.get("data-orders-1").expect("a claim");
    let asked = claim.spec.and_then(|spec| spec.resources?.requests).unwrap_or_default();
    assert_eq!(asked["storage"].0, "10241Mi");
    assert_eq!(condition_of(&server, condition::DEGRADED).0, "False");
}
