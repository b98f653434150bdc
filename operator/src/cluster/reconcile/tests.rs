mod access;
mod backups;
mod external;
mod fitting;
mod memory;
mod metadata;
mod reasons;
mod restores;
mod retention;
mod security;
mod storage;

use super::server::Server;
use super::*;
use crate::backoff::Backoff;
use crate::cluster::events::Events;
use crate::cluster::status;
use crate::machines::Machines;
use crate::metrics::Metrics;
use crate::store::Stores;
use dtkv_crds::{DtKvClusterSpec, DtKvNode, condition};
use http::Method;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Client;
use std::collections::BTreeMap;
use tokio_util::sync::CancellationToken;

fn context(client: Client) -> Arc<Context> {
    let metrics = Metrics::default();
    let stop = CancellationToken::new();
    Arc::new(Context {
        stores: Stores::new(metrics.clone()),
        events: Events::new(client.clone(), "me", metrics.clone()),
        machines: Machines::watch(client.clone(), stop.clone()),
        backoff: Backoff::default(),
        failpoints: Default::default(),
        node_image: "dtkv/node".to_owned(),
        ca_overlap: 0,
        cluster_domain: "k8s.corp".to_owned(),
        grace_limit: None,
        pod_users: Default::default(),
        step_down: stop,
        clusters: Default::default(),
        readiness: Default::default(),
        client,
        metrics,
    })
}

/// A cluster whose pods never get an address, so that the operator does not connect to them.
fn cluster() -> DtKvCluster {
    let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster.metadata.uid = Some("c-uid".to_owned());
    cluster.spec.storage.storage_class_name = Some("fast".to_owned());
    cluster
}

async fn once(context: &Arc<Context>) -> Result<Action, Failure> {
    let watched = serde_json::from_value(serde_json::json!(cluster())).expect("a cluster");
    reconcile(Arc::new(watched), context.clone()).await
}

async fn often(context: &Arc<Context>) {
    for _ in 0..20 {
        once(context).await.expect("a reconcile");
    }
}

/// A server and an operator that has created everything that does not need a store.
async fn made() -> (Server, Arc<Context>) {
    let server = Server::default();
    server.put(&cluster());
    let context = context(server.client());
    often(&context).await;
    assert_eq!(server.names::<Pod>(), ["orders-1", "orders-2", "orders-3"]);
    (server, context)
}

/// Gives every claim a volume.
fn bind_claims(server: &Server) {
    for name in server.names::<PersistentVolumeClaim>() {
        let mut claim: PersistentVolumeClaim = server.get(&name).expect("a claim");
        claim.status.get_or_insert_default().phase = Some("Bound".to_owned());
        server.put(&claim);
    }
}

fn edit(server: &Server, change: impl FnOnce(&mut DtKvClusterSpec)) {
    let mut live: DtKvCluster = server.get("orders").expect("the cluster");
    change(&mut live.spec);
    server.put(&live);
}

/// Status, reason and message of a condition.
fn condition_of(server: &Server, kind: &str) -> (String, String, String) {
    let live: DtKvCluster = server.get("orders").expect("the cluster");
    let conditions = live.status.unwrap_or_default().conditions;
    let found = condition::get(&conditions, kind).cloned();
    found.map(|found| (found.status, found.reason, found.message)).unwrap_or_default()
}

fn quantities(name: &str, amount: &str) -> Option<BTreeMap<String, Quantity>> {
    Some(BTreeMap::from([(name.to_owned(), Quantity(amount.to_owned()))]))
}

#[tokio::test]
async fn a_pod_that_is_gone_is_made_again_while_the_specification_is_not_valid() {
    let (server, _) = made().await;
    let before: Pod = server.get("orders-1").expect("a pod");
    edit(&server, |spec| {
        spec.nodes = 5;
        spec.resources.requests = quantities("memory", "2Gi");
        spec.resources.limits = quantities("memory", "1Gi");
    });
    server.remove::<Pod>("orders-1");
    // A new operator, which has never seen the valid specification.
    let context = context(server.client());
    often(&context).await;
    let after: Pod = server.get("orders-1").expect("a pod");
    assert_eq!((after.annotations(), &after.spec), (before.annotations(), &before.spec));
    assert_eq!(server.names::<DtKvNode>().len(), 3);
    let (status, _, message) = condition_of(&server, condition::VALID);
    assert!(status == "False" && message.contains("the memory request exceeds the limit"), "{message}");
    let metrics = String::from_utf8(context.metrics.render()).expect("text");
    assert!(metrics.contains("type=\"Valid\"} 0"), "{metrics}");

    edit(&server, |spec| spec.resources.requests = None);
    often(&context).await;
    assert_eq!(condition_of(&server, condition::VALID).0, "True");
}

#[tokio::test]
async fn a_cluster_that_never_was_valid_says_so_and_nothing_is_made() {
    let server = Server::default();
    server.put(&cluster());
    edit(&server, |spec| spec.resources.requests = quantities("memory", "much"));
    let context = context(server.client());
    often(&context).await;
    let (status, _, message) = condition_of(&server, condition::VALID);
    assert!(status == "False" && message.contains("nothing is changed"), "{message}");
    assert_eq!(condition_of(&server, condition::AVAILABLE).0, "False");
    assert!(condition_of(&server, condition::PROGRESSING).2.contains("a valid specification"));
    assert!(server.names::<Service>().is_empty() && server.names::<DtKvNode>().is_empty());
}

#[tokio::test]
async fn a_foreign_object_with_one_of_our_names_is_reported() {
    let server = Server::default();
    server.put(&cluster());
    let mut foreign = Service::default();
    foreign.metadata.name = Some("orders".to_owned());
    server.put(&foreign);
    let context = context(server.client());
    once(&context).await.expect("a reconcile");
    again_at_once(&context);
    once(&context).await.expect("a reconcile");
    let (status, reason, message) = condition_of(&server, condition::DEGRADED);
    assert_eq!((status.as_str(), reason.as_str()), ("True", "Refused"), "{message}");
    assert!(message.contains("Service orders does not belong to this cluster"), "{message}");
    assert!(server.names::<DtKvNode>().is_empty());
    assert_eq!(server.get::<Service>("orders").expect("stays").spec, None);
}

/// Ends the backoff of refused requests.
fn again_at_once(context: &Context) {
    context.remember("c-uid", |remembered| remembered.refusals.expire());
}

#[tokio::test]
async fn a_refused_step_is_reported_and_delays_nothing_else() {
    let server = Server::default();
    server.put(&cluster());
    server.refuse(Method::POST, "/pods");
    let context = context(server.client());
    often(&context).await;
    assert_eq!(server.names::<PersistentVolumeClaim>().len(), 3);
    again_at_once(&context);
    once(&context).await.expect("a reconcile");
    let (status, _, message) = condition_of(&server, condition::DEGRADED);
    assert!(status == "True" && message.contains("CreatePod node 1"), "{message}");
    server.refuse_nothing();
    again_at_once(&context);
    often(&context).await;
    assert_eq!(server.names::<Pod>().len(), 3);
    assert_ne!(condition_of(&server, condition::DEGRADED).1, "Refused");
}

#[tokio::test]
async fn volumes_grow_although_storage_classes_cannot_be_read() {
    let (server, context) = made().await;
    bind_claims(&server);
    edit(&server, |spec| spec.storage.size = Quantity("20Gi".to_owned()));
    often(&context).await;
    let claim: PersistentVolumeClaim = server.get("data-orders-1").expect("a claim");
    let asked = claim.spec.and_then(|spec| spec.resources?.requests).unwrap_or_default();
    assert_eq!(asked["storage"].0, "20Gi");
}

#[tokio::test]
async fn what_was_begun_is_remembered_although_the_status_cannot_be_written() {
    let server = Server::default();
    server.put(&cluster());
    server.refuse(Method::PATCH, "fieldManager=dtkv-operator-status");
    let context = context(server.client());
    once(&context).await.expect_err("the status is refused");
    assert!(context.remembered("c-uid").is_busy);
}

#[tokio::test]
async fn the_status_of_what_was_deleted_meanwhile_is_no_failure() {
    let server = Server::default();
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    let status = status::unobserved_status(&cluster(), "x", Timestamp::now());
    status::write_cluster(&api, &cluster(), &status, &mut Refusals::default()).await.expect("nothing to do");
}

#[tokio::test]
async fn a_cluster_that_cannot_be_looked_at_is_unknown_and_counted_as_late() {
    let (server, _) = made().await;
    server.refuse(Method::GET, "/pods");
    let context = context(server.client());
    once(&context).await.expect_err("pods cannot be listed");
    let metrics = String::from_utf8(context.metrics.render()).expect("text");
    assert!(metrics.contains("dtkv_operator_last_success_timestamp_seconds{cluster=\"orders\""), "{metrics}");
    once(&context).await.expect_err("pods cannot be listed");
    let (status, reason, message) = condition_of(&server, condition::AVAILABLE);
    assert_eq!((status.as_str(), reason.as_str()), ("Unknown", "NotObserved"), "{message}");
    server.refuse_nothing();
    once(&context).await.expect("a reconcile");
    assert_ne!(condition_of(&server, condition::AVAILABLE).1, "NotObserved");
}

#[tokio::test]
async fn a_reconcile_that_panics_fails_like_any_other_and_is_counted() {
    let broken = tower::service_fn(|_: http::Request<kube::client::Body>| async {
        Ok::<http::Response<kube::client::Body>, std::io::Error>(panic_now())
    });
    fn panic_now<T>() -> T {
        panic!("a test wants it")
    }
    let context = context(Client::new(broken, "shop"));
    let failure = once(&context).await.expect_err("the reconcile has panicked");
    assert!(matches!(&failure, Failure::Panicked(message) if message == "a test wants it"), "{failure}");
    let metrics = String::from_utf8(context.metrics.render()).expect("text");
    assert!(metrics.contains("dtkv_operator_reconcile_failures_total{reason=\"panic\"} 1"), "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_deleted_is_forgotten() {
    let (server, context) = made().await;
    let metrics = context.metrics.clone();
    let stop = CancellationToken::new();
    let is_known = || String::from_utf8(metrics.render()).expect("text").contains("cluster=\"orders\"");
    assert!(is_known());
    let controller =
        tokio::spawn(crate::controller::run(context.clone(), Some("shop".to_owned()), 1, stop.clone()));
    server.remove::<DtKvCluster>("orders");
    // Its pods still exist and trigger reconciles for it.
    let forgotten = async {
        while is_known() || !context.clusters.lock().is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), forgotten).await.expect("is forgotten");
    stop.cancel();
    controller.await.expect("ends");
}

#[tokio::test]
async fn no_pod_that_kubernetes_considers_healthy_may_be_evicted_while_groups_are_incomplete() {
    let (server, context) = made().await;
    for (healthy, wanted) in [(3, 3), (2, 2), (0, 2)] {
        let mut budget: PodDisruptionBudget = server.get("orders").expect("a budget");
        budget.status = Some(PodDisruptionBudgetStatus { current_healthy: healthy, ..Default::default() });
        server.put(&budget);
        once(&context).await.expect("a reconcile");
        let budget: PodDisruptionBudget = server.get("orders").expect("a budget");
        let asked = budget.spec.and_then(|spec| spec.min_available);
        assert_eq!(asked, Some(IntOrString::Int(wanted)), "{healthy} pods count as healthy");
    }
}
