//! Clusters of a version with TLS. Their pods have no process, so the tests fake the nodes' reports of loaded files.

mod bundles;
mod cert_manager;
mod certificates;
mod defaults;
mod keyspaces;
mod people;
mod publication;
mod revocation;
mod rights;

use super::*;
use dtkv_crds::{DtKvAccess, TlsStage, names};
use dtkv_credentials::{CA, CERTIFICATE, Credentials, Files, KEY, TOKEN, fingerprint};
use dtkv_operator_decide::observed::Loaded;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::api::events::v1::Event;
use serde_json::{Value, json};

/// A server with a cluster that has these fields, and an operator that has not run yet.
fn prepared(mut spec: Value) -> (Server, Arc<Context>) {
    if spec["version"].is_null() {
        spec["version"] = json!("0.8.0");
    }
    let server = Server::default();
    server.put(&DtKvCluster { spec: serde_json::from_value(spec).expect("a specification"), ..cluster() });
    let context = context(server.client());
    (server, context)
}

async fn running(spec: Value) -> (Server, Arc<Context>) {
    let (server, context) = prepared(spec);
    often(&context).await;
    (server, context)
}

fn stages(server: &Server) -> Vec<TlsStage> {
    server.names::<Pod>().iter().map(|name| TlsStage::of_pod(&server.get(name).expect("a pod"))).collect()
}

fn file(server: &Server, map: &str, key: &str) -> String {
    server.get::<ConfigMap>(map).and_then(|map| map.data?.remove(key)).expect("a file")
}

fn secret(server: &Server, name: &str) -> Files {
    let data = server.get::<Secret>(name).and_then(|secret| secret.data).expect("a Secret");
    let text = |key| String::from_utf8(data.get(key)?.0.clone()).ok();
    Files { ca: text(CA), certificate: text(CERTIFICATE), key: text(KEY), token: text(TOKEN) }
}

fn of_node(server: &Server, id: u64) -> Credentials {
    let ca = Some(file(server, "orders-trust", CA));
    Credentials::new(Files { ca, ..secret(server, &names::node_secret("orders", id)) }).expect("usable")
}

/// What a node reports after it has read its files.
fn loaded(server: &Server, id: u64) -> Loaded {
    let own = of_node(server, id);
    Loaded {
        certificate: fingerprint(&own.chain()[0]),
        issuer: own.issuer_of(own.chain()).expect("trusted").to_owned(),
        authorities: own.authorities().to_vec(),
        access_file: fingerprint(file(server, "orders-access", names::ACCESS_FILE).as_bytes()),
        ..Loaded::default()
    }
}

/// Reconciles, each time after all nodes have read their files.
async fn while_nodes_load(server: &Server, context: &Arc<Context>, times: usize) {
    for _ in 0..times {
        context
            .remember("c-uid", |known| known.loaded = (1..=3).map(|id| (id, loaded(server, id))).collect());
        once(context).await.expect("a reconcile");
    }
}

fn annotate<K: crate::api::Kind + serde::Serialize>(server: &Server, name: &str, annotation: &str) {
    let mut live: K = server.get(name).expect("the object");
    live.annotations_mut().insert(annotation.to_owned(), "now".to_owned());
    server.put(&live);
}

#[track_caller]
fn assert_tls(server: &Server, reason: &str, part: &str) {
    let found = condition_of(server, condition::TLS_READY);
    assert!(found.1 == reason && found.2.contains(part), "{found:?}");
}

/// The notes of the events with this reason.
fn events(server: &Server, reason: &str) -> String {
    let all = server.names::<Event>().into_iter().filter_map(|name| server.get::<Event>(&name));
    all.filter(|it| it.reason.as_deref() == Some(reason)).filter_map(|it| it.note).collect()
}

/// Checks that a new operator writes no files.
async fn assert_at_rest(server: &Server) {
    server.asked();
    once(&context(server.client())).await.expect("a reconcile");
    let is_of_files = |call: &str| {
        ["/secrets", "/configmaps", "/certificates", "/dtkvaccesses"].iter().any(|it| call.contains(it))
    };
    let writes: Vec<_> =
        server.asked().into_iter().filter(|it| !it.starts_with("GET") && is_of_files(it)).collect();
    assert!(writes.is_empty(), "{writes:?}");
}
