//! The three sources of certificates, and changes between them.

use super::*;
use crate::cluster::security::Certificate;
use dtkv_credentials::inspect;
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::Name;
use k8s_openapi::ByteString;
use std::time::SystemTime;

fn authority(days: u32) -> Authority {
    Authority::create("company", SystemTime::now(), days * DAY).expect("a CA")
}

fn put_secret(server: &Server, metadata: Value, files: &Files) {
    let data: BTreeMap<_, _> = files.present().map(|(key, text)| (key, ByteString(text.into()))).collect();
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/tls", "data": data});
    server.put(&serde_json::from_value::<Secret>(secret).expect("a Secret"));
}

/// Does what cert-manager does with each `Certificate`.
fn issue_all(server: &Server, ca: &Authority) {
    for name in server.names::<Certificate>() {
        let mut request: Certificate = server.get(&name).expect("a Certificate");
        let spec = &request.spec;
        let hosts: Vec<String> = serde_json::from_value(spec["dnsNames"].clone()).expect("names");
        let pair =
            ca.issue(&Name::parse(&hosts[0]).expect("an identity"), &hosts[1..], SystemTime::now(), 30 * DAY);
        let annotations = json!({"cert-manager.io/certificate-name": name});
        let metadata = json!({"name": spec["secretName"], "labels": spec["secretTemplate"]["labels"], "annotations": annotations});
        put_secret(server, metadata, &pair.expect("issued").with_ca(&ca.certificate().pem()));
        request.status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        server.put(&request);
    }
}

#[tokio::test]
async fn certificates_follow_the_names_of_their_nodes_even_during_a_pause() {
    let external = json!({"type": "LoadBalancer", "hostTemplate": "{node}.example.com"});
    let (server, context) = running(json!({"external": external})).await;
    edit(&server, |spec| {
        spec.paused = true;
        spec.tls.get_or_insert_default().extra_names = vec!["KV.example.com".into(), "fd00:0::1".into()];
    });
    once(&context).await.expect("a reconcile");
    let names = inspect::Certificate::from_der(&of_node(&server, 2).chain()[0]).expect("valid").names;
    let expected = "orders orders.shop.svc.cluster.local orders-2.orders-peers.shop.svc localhost 127.0.0.1 \
                    orders.shop.svc.k8s.corp orders.example.com orders-2.example.com kv.example.com fd00::1";
    assert!(expected.split(' ').all(|name| names.contains(&name.to_owned())), "{names:?}");
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn a_new_ca_signs_only_after_the_nodes_have_loaded_it() {
    let (server, context) = running(json!({})).await;
    let old = loaded(&server, 1).issuer;
    annotate::<DtKvCluster>(&server, "orders", names::ANNOTATION_ROTATE_CA);
    server.remove::<Secret>("orders-1-tls");
    often(&context).await;
    let waiting = loaded(&server, 1);
    assert_eq!((&waiting.issuer, waiting.authorities.len()), (&old, 2));
    while_nodes_load(&server, &super::context(server.client()), 4).await;
    let new = loaded(&server, 1);
    assert!(new.issuer != old && new.authorities == waiting.authorities[..1], "{new:?}");
    let keys = server.get::<Secret>("orders-ca").and_then(|secret| secret.data).expect("a CA");
    assert_eq!(keys.len(), 2, "the old key is gone");
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn an_own_ca_is_replaced_a_year_before_its_end() {
    for (days, is_kept) in [(366, true), (364, false)] {
        let ((server, context), ca) = (prepared(json!({})), authority(days));
        put_secret(
            &server,
            json!({"name": "orders-ca", "labels": names::cluster_labels("orders")}),
            &ca.pair().clone().with_ca(""),
        );
        often(&context).await;
        assert_eq!(loaded(&server, 1).issuer == ca.certificate().fingerprint, is_kept);
    }
}

#[tokio::test]
async fn a_given_ca_is_awaited_and_can_be_replaced_in_place() {
    let (server, context) = running(json!({"tls": {"caSecretName": "company"}})).await;
    assert_tls(&server, "CertificatesFailed", "Secret company of spec.tls.caSecretName: it does not exist");
    assert_eq!(stages(&server), []);
    let (first, second) = (authority(10), authority(900));
    for ca in [&first, &second] {
        put_secret(&server, json!({"name": "company"}), &ca.pair().clone().with_ca(""));
        often(&context).await;
        assert_eq!(loaded(&server, 1).issuer, first.certificate().fingerprint);
        assert_at_rest(&server).await;
    }
    while_nodes_load(&server, &context, 4).await;
    assert_eq!(loaded(&server, 1).authorities, [second.certificate().fingerprint.clone()]);
}

#[tokio::test]
async fn cert_manager_issues_all_certificates_until_the_operator_takes_them_back() {
    let (server, context) = running(json!({"tls": {"issuerRef": {"name": "company"}}})).await;
    assert_tls(&server, "CertificatesPending", "has not issued Certificate orders-operator-tls");
    let ca = authority(900);
    for _ in 0..2 {
        issue_all(&server, &ca);
        often(&context).await;
    }
    assert_eq!(loaded(&server, 3).authorities, [ca.certificate().fingerprint.clone()]);
    let spec = server.get::<Certificate>("orders-3-tls").expect("a Certificate").spec;
    assert_eq!(spec["usages"], json!(["digital signature", "client auth", "server auth"]));
    assert_eq!(spec["ipAddresses"], json!(["127.0.0.1", "::1"]));
    let mut earlier: Certificate = server.get("orders-3-tls").expect("a Certificate");
    (earlier.spec["commonName"], earlier.status["notAfter"]) = (Value::Null, json!("2099-01-01T00:00:00Z"));
    server.put(&earlier);
    assert_at_rest(&server).await;
    edit(&server, |spec| spec.tls.get_or_insert_default().extra_names = vec!["kv.example".to_owned()]);
    often(&context).await;
    let spec = server.get::<Certificate>("orders-3-tls").expect("a Certificate").spec;
    assert!(spec["commonName"].is_null() && spec.to_string().contains("kv.example"), "{spec}");

    edit(&server, |spec| spec.tls = None);
    while_nodes_load(&server, &context, 5).await;
    assert!(server.names::<Certificate>().is_empty());
    assert!(!loaded(&server, 3).authorities.contains(&ca.certificate().fingerprint));
}

#[tokio::test]
async fn a_missing_cert_manager_and_an_acme_issuer_are_named() {
    let (server, context) =
        prepared(json!({"tls": {"issuerRef": {"name": "public", "kind": "ClusterIssuer"}}}));
    server.lack_kind::<Certificate>();
    often(&context).await;
    assert_tls(&server, "CertificatesFailed", "needs cert-manager");
    server.serve("/apis/cert-manager.io/v1/clusterissuers/public", json!({"spec": {"acme": {}}}));
    once(&context).await.expect("a reconcile");
    assert!(condition_of(&server, condition::VALID).2.contains("public is an ACME issuer"));
}

#[tokio::test]
async fn requests_to_cert_manager_can_satisfy_a_strict_issuer() {
    let tls = json!({"issuerRef": {"name": "vault"}, "keyType": "Rsa3072", "omitShortNames": true});
    let ((server, context), long) = (prepared(json!({"tls": tls})), "a-client-with-a-long-name");
    rights::grant(&server, "app", "orders", json!([{"certificate": {"secretName": long}}]), "");
    for _ in 0..2 {
        issue_all(&server, &authority(900));
        often(&context).await;
    }
    let [node, client] =
        ["orders-1-tls", long].map(|it| server.get::<Certificate>(it).expect("requested").spec);
    assert!(node["privateKey"]["algorithm"] == "RSA" && node["privateKey"]["size"] == 3072, "{node}");
    assert!(node["commonName"] == node["dnsNames"][0] && node["ipAddresses"].is_null(), "{node}");
    assert!(
        node["dnsNames"].as_array().expect("names")[1..].iter().all(|it| it.to_string().contains(".svc")),
        "{node}"
    );
    let shortened = client["commonName"].as_str().expect("a common name");
    assert!(shortened.len() <= 64 && Name::parse(shortened).is_none(), "{shortened}");
}

#[tokio::test]
async fn a_deleted_ca_is_replaced_with_a_warning() {
    let (server, context) = running(json!({})).await;
    assert_eq!(events(&server, "CaReplaced"), "");
    server.remove::<Secret>("orders-ca");
    once(&context).await.expect("a reconcile");
    assert!(events(&server, "CaReplaced").contains("Secret orders-ca"));
}

#[tokio::test]
async fn other_names_wait_until_a_new_ca_is_trusted() {
    let (server, context) = running(json!({})).await;
    let old = loaded(&server, 1).certificate;
    put_secret(&server, json!({"name": "company"}), &authority(900).pair().clone().with_ca(""));
    edit(&server, |spec| {
        let tls = spec.tls.get_or_insert_default();
        (tls.ca_secret_name, tls.omit_short_names) = (Some("company".to_owned()), Some(true));
        tls.extra_names = vec!["kv.example".to_owned()];
    });
    often(&context).await;
    assert_eq!(loaded(&server, 1).certificate, old);
    while_nodes_load(&server, &context, 2).await;
    assert_ne!(loaded(&server, 1).certificate, old);
}

#[tokio::test]
async fn a_damaged_root_does_not_stop_a_ca_that_signs() {
    let ((server, context), ca) = (prepared(json!({"tls": {"caSecretName": "company"}})), authority(900));
    for root in ["", "damaged"] {
        put_secret(&server, json!({"name": "company"}), &ca.pair().clone().with_ca(root));
        server.remove::<Secret>("orders-1-tls");
        often(&context).await;
        assert_eq!(loaded(&server, 1).issuer, ca.certificate().fingerprint);
    }
}
