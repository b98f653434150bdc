//! A new CA waits until the namespaces of all clients have it.

use super::certificates::{authority, put_secret};
use super::rights::grant;
use super::*;
use dtkv_crds::DtKvKeyspace;

/// A cluster with a keyspace in `bank`, a ServiceAccount in `mail`, and two Secrets of clients. It begins with the CA
/// in `orders-ca` as a given one, because the operator would at once replace its own with so few days left.
async fn shared(ca_days: u32) -> (Server, Arc<Context>) {
    let (server, context) = prepared(json!({
        "tls": {"mode": "Required", "caSecretName": "orders-ca"},
        "access": {"mode": "Enforce"},
        "keyspaces": [{"namespace": "bank"}],
    }));
    edit(&server, |spec| spec.version = "0.22.0".to_owned());
    put_ca(&server, ca_days);
    let keyspace = json!({
        "metadata": {"name": "a", "namespace": "bank"},
        "spec": {"clusterRef": {"name": "orders", "namespace": "shop"}},
        // It has served before.
        "status": {"configMap": "a-dtkv"},
    });
    server.put(&serde_json::from_value::<DtKvKeyspace>(keyspace).expect("valid"));
    let who = json!([
        {"serviceAccount": {"namespace": "mail", "name": "app"}},
        {"certificate": {"secretName": "ci"}},
        {"token": {"secretName": "legacy"}},
    ]);
    grant(&server, "app", "orders", who, "");
    often(&context).await;
    assert_eq!(published(&server).0, "");
    (server, context)
}

fn put_ca(server: &Server, days: u32) {
    let metadata = json!({"name": "orders-ca", "labels": names::cluster_labels("orders")});
    put_secret(server, metadata, &authority(days).pair().clone().with_ca(""));
}

/// Makes the CA the operator's own, and asks for its replacement.
fn rotate_own_ca(server: &Server) {
    edit(server, |spec| spec.tls.get_or_insert_default().ca_secret_name = None);
    annotate::<DtKvCluster>(server, "orders", names::ANNOTATION_ROTATE_CA);
}

/// Reason and message of the cluster's `TrustPublished`.
fn published(server: &Server) -> (String, String) {
    let (_, reason, message) = condition_of(server, condition::TRUST_PUBLISHED);
    (reason, message)
}

#[tokio::test]
async fn a_new_ca_waits_for_everything_that_clients_mount_and_the_condition_names_the_namespace() {
    let (server, _) = shared(900).await;
    for (method, part, named) in [
        (Method::PATCH, "bank/configmaps", "in bank; bank: the operator may not write ConfigMaps"),
        (Method::GET, "bank/dtkvkeyspaces", "in bank; bank: see the condition KeyspacesObserved"),
        (Method::PATCH, "mail/configmaps", "kubectl -n mail create role dtkv-ca-bundles"),
        (Method::PATCH, "secrets/ci", "in shop; shop: a Secret of DtKvAccess app"),
        (Method::PATCH, "secrets/legacy", "in shop; shop: a Secret of DtKvAccess app"),
        (Method::GET, "/dtkvaccesses", "in shop; shop: "),
    ] {
        let old = loaded(&server, 1).issuer;
        server.refuse(method, part);
        put_ca(&server, 900);
        while_nodes_load(&server, &context(server.client()), 3).await;
        // The wait outlasts a restart of the operator.
        let context = context(server.client());
        while_nodes_load(&server, &context, 3).await;
        let (reason, message) = published(&server);
        assert_eq!(loaded(&server, 1).issuer, old, "{part}");
        assert!(reason == condition::NEW_CA_WAITS && message.contains(named), "{part}: {reason}: {message}");

        server.refuse_nothing();
        while_nodes_load(&server, &context, 5).await;
        let node = loaded(&server, 1);
        assert!(node.issuer != old && node.authorities.len() == 1, "{part}: {node:?}");
        assert_eq!(file(&server, "bank/a-dtkv", CA), file(&server, "orders-trust", CA));
        assert_eq!(published(&server).0, "", "{part}");
    }
}

#[tokio::test]
async fn the_own_ca_waits_unless_it_is_expiring() {
    for (days, waits, reason) in [(4, true, condition::NEW_CA_WAITS), (2, false, "NotPublished")] {
        let (server, context) = shared(days).await;
        let old = loaded(&server, 1).issuer;
        server.refuse(Method::PATCH, "bank/configmaps");
        rotate_own_ca(&server);
        while_nodes_load(&server, &context, 4).await;
        assert_eq!((loaded(&server, 1).issuer == old, published(&server).0.as_str()), (waits, reason));
        assert!(events(&server, "TrustNotPublished").contains("in bank"));
        // The old key still signs for a node that needs a certificate meanwhile.
        server.remove::<Secret>("orders-1-tls");
        once(&context).await.expect("a reconcile");
        assert_eq!(loaded(&server, 1).issuer == old, waits);
    }
}

#[tokio::test]
async fn a_stolen_ca_waits_for_no_namespace() {
    let (server, context) = shared(900).await;
    let stolen = loaded(&server, 1).issuer;
    server.refuse(Method::PATCH, "bank/configmaps");
    rotate_own_ca(&server);
    while_nodes_load(&server, &context, 2).await;
    server.remove::<Secret>("orders-ca");
    server.remove::<ConfigMap>("orders-trust");
    once(&context).await.expect("a reconcile");
    assert!(!loaded(&server, 1).authorities.contains(&stolen));
    let (reason, message) = published(&server);
    assert!(reason == "NotPublished" && message.contains("in bank"), "{reason}: {message}");
}

#[tokio::test]
async fn a_namespace_that_does_not_exist_delays_nothing() {
    let (server, context) = shared(900).await;
    let old = loaded(&server, 1).issuer;
    server.lack_namespace("bank");
    server.lack_namespace("mail");
    rotate_own_ca(&server);
    while_nodes_load(&server, &context, 2).await;
    assert!(loaded(&server, 1).issuer != old && published(&server).0.is_empty());
}
