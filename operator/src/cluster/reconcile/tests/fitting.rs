//! Objects that depend on the kind of Kubernetes cluster, and changes that others make to them.

use super::*;
use crate::cluster::build::pod::USER;
use crate::cluster::build::users::PodUsers;
use dtkv_crds::names;
use k8s_openapi::api::core::v1::{ConfigMap, ServicePort};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use serde_json::json;

/// The configuration that a pod uses.
fn config_of(server: &Server, pod: &str) -> String {
    let pod: Pod = server.get(pod).expect("a pod");
    let key = crate::cluster::build::pod::config_key_of(&pod).expect("a key").to_owned();
    let config: ConfigMap = server.get(&names::config("orders")).expect("a configuration");
    config.data.and_then(|mut data| data.remove(&key)).expect("the configuration of the pod")
}

#[tokio::test]
async fn pods_listen_where_the_addresses_of_the_kubernetes_cluster_are() {
    let (server, context) = made().await;
    let before: ConfigMap = server.get(&names::config("orders")).expect("a configuration");
    let mut service: Service = server.get("orders").expect("a service");
    service.spec.as_mut().expect("a specification").ip_families = Some(vec!["IPv6".to_owned()]);
    server.put(&service);
    server.remove::<Pod>("orders-1");
    often(&context).await;
    assert!(config_of(&server, "orders-1").contains("client = \"[::]:9332\""));
    assert!(config_of(&server, "orders-2").contains("client = \"0.0.0.0:9332\""));

    service.spec.as_mut().expect("a specification").ip_families = Some(vec!["IPv4".to_owned()]);
    server.put(&service);
    server.remove::<Pod>("orders-1");
    often(&context).await;
    assert_eq!(config_of(&server, "orders-1"), config_of(&server, "orders-2"));
    let key = |config: &ConfigMap| config.data.clone().unwrap_or_default().into_keys().next();
    assert_eq!(key(&server.get(&names::config("orders")).expect("a configuration")), key(&before));
}

#[tokio::test]
async fn a_foreign_port_in_our_service_causes_no_write() {
    let (server, context) = made().await;
    let mut service: Service = server.get("orders").expect("a service");
    let theirs = ServicePort { name: Some("theirs".to_owned()), port: 80, ..ServicePort::default() };
    let ports = service.spec.as_mut().and_then(|spec| spec.ports.as_mut()).expect("ports");
    ports.insert(0, theirs);
    server.put(&service);
    server.asked();
    once(&context).await.expect("a reconcile");
    assert!(server.asked().iter().all(|asked| asked.starts_with("GET")));
}

#[tokio::test]
async fn the_api_server_is_asked_once_for_fields_that_are_not_known_here() {
    let (server, context) = made().await;
    let questions = |server: &Server| {
        let asked = server.asked();
        asked.iter().filter(|asked| asked.starts_with("POST") && asked.ends_with("/pods")).count()
    };
    edit(&server, |spec| {
        spec.paused = true;
        spec.pod_template.spec = json!({"newer": {"a": 1}}).as_object().cloned();
    });
    server.refuse(Method::POST, "/pods");
    questions(&server);
    once(&context).await.expect("a reconcile");
    let (status, _, message) = condition_of(&server, condition::VALID);
    assert!(status == "False" && message.contains("podTemplate.spec.newer is unknown"), "{message}");
    server.refuse_nothing();
    questions(&server);
    often(&context).await;
    assert_eq!(questions(&server), 1);
    assert_eq!(condition_of(&server, condition::VALID).0, "True");
}

#[tokio::test]
async fn volumes_that_go_with_a_deleted_cluster_are_not_used_and_not_kept() {
    let (server, context) = made().await;
    let owner = |uid: &str| {
        let owner =
            json!({"apiVersion": "dtkv.dev/v1alpha1", "kind": "DtKvCluster", "name": "orders", "uid": uid});
        serde_json::from_value::<OwnerReference>(owner).expect("an owner")
    };
    let mut claim: PersistentVolumeClaim = server.get("data-orders-1").expect("a claim");
    claim.metadata.owner_references = Some(vec![owner("of-before")]);
    server.put(&claim);
    server.remove::<Pod>("orders-1");
    let failure = once(&context).await.expect_err("it has to wait");
    assert!(failure.is_harmless() && failure.to_string().contains("data-orders-1"), "{failure}");
    let after: PersistentVolumeClaim = server.get("data-orders-1").expect("a claim");
    assert_eq!(after.metadata.owner_references, claim.metadata.owner_references);
    assert_eq!(server.get::<Pod>("orders-1"), None);
}

#[tokio::test]
async fn assigned_user_ids_replace_the_fixed_one_only_if_the_user_asks_for_them() {
    let (server, context) = made().await;
    for (pod_users, expected) in [
        (PodUsers::Fixed, Some(USER)),
        (PodUsers::AssignedUnlessFixed, Some(USER)),
        (PodUsers::Assigned, None),
    ] {
        *context.pod_users.lock() = pod_users;
        server.remove::<Pod>("orders-1");
        often(&context).await;
        let pod: Pod = server.get("orders-1").expect("a new pod");
        let security = pod.spec.and_then(|spec| spec.security_context).expect("a security context");
        let ids = [security.run_as_user, security.run_as_group, security.fs_group];
        assert_eq!(ids, [expected; 3], "{pod_users:?}");
    }
}
