//! Certificates of the operator's own CA and of a given one, and changes between them.

use super::*;
use dtkv_credentials::inspect;
use dtkv_credentials::issue::{Authority, DAY};
use k8s_openapi::ByteString;
use std::time::SystemTime;

pub fn authority(days: u32) -> Authority {
    Authority::create("company", SystemTime::now(), days * DAY).expect("a CA")
}

pub fn put_secret(server: &Server, metadata: Value, files: &Files) {
    let data: BTreeMap<_, _> = files.present().map(|(key, text)| (key, ByteString(text.into()))).collect();
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/tls", "data": data});
    server.put(&serde_json::from_value::<Secret>(secret).expect("a Secret"));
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
        let (server, context) = prepared(json!({}));
        let ca = authority(days);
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
    let first = authority(10);
    let second = authority(900);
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
        tls.ca_secret_name = Some("company".to_owned());
        tls.omit_short_names = Some(true);
        tls.extra_names = vec!["kv.example".to_owned()];
    });
    often(&context).await;
    assert_eq!(loaded(&server, 1).certificate, old);
    while_nodes_load(&server, &context, 2).await;
    assert_ne!(loaded(&server, 1).certificate, old);
}

#[tokio::test]
async fn a_damaged_root_does_not_stop_a_ca_that_signs() {
    let (server, context) = prepared(json!({"tls": {"caSecretName": "company"}}));
    let ca = authority(900);
    for root in ["", "damaged"] {
        put_secret(&server, json!({"name": "company"}), &ca.pair().clone().with_ca(root));
        server.remove::<Secret>("orders-1-tls");
        often(&context).await;
        assert_eq!(loaded(&server, 1).issuer, ca.certificate().fingerprint);
    }
}
