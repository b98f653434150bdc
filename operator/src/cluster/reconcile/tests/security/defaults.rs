//! Which clusters get TLS by default.

use super::*;
use dtkv_crds::TlsStage::{Mixed, Peers, Plaintext, Required};
use dtkv_crds::{Tls, TlsMode};

/// Creates the cluster again, with only its volumes left.
async fn made_again(old: &Server) -> Server {
    let (server, context) = prepared(json!({}));
    for name in old.names::<PersistentVolumeClaim>() {
        server.put(&old.get::<PersistentVolumeClaim>(&name).expect("a claim"));
    }
    often(&context).await;
    server
}

#[tokio::test]
async fn a_new_cluster_is_encrypted_from_its_first_pod_and_again_over_its_volumes() {
    let (server, context) = prepared(json!({}));
    server.lack_kind::<DtKvAccess>();
    often(&context).await;
    assert_eq!(stages(&server), [Peers; 3]);
    assert_at_rest(&server).await;
    assert_eq!(stages(&made_again(&server).await), [Peers; 3]);
}

#[tokio::test]
async fn an_older_cluster_stays_plaintext_with_a_warning_until_it_asks() {
    let (server, context) = made().await;
    edit(&server, |spec| spec.version = "0.8.0".to_owned());
    server.remove::<Pod>("orders-1");
    often(&context).await;
    for server in [&server, &made_again(&server).await] {
        assert_eq!((stages(server), server.names::<Secret>()), (vec![Plaintext; 3], vec![]));
        assert_tls(server, "Disabled", "; set spec.tls.mode");
    }
    edit(&server, |spec| spec.tls = Some(Tls::new(TlsMode::Required)));
    server.remove::<Pod>("orders-1");
    once(&context).await.expect("a reconcile");
    assert_eq!(stages(&server).first(), Some(&Mixed));
    assert_tls(&server, "Migrating", "Required");
}

#[tokio::test]
async fn older_images_and_definitions_get_no_tls() {
    assert_eq!(stages(&running(json!({"image": "node:0.7.0"})).await.0), [Plaintext; 3]);
    let (server, context) = prepared(json!({}));
    server.lack("tlsDefault");
    server.lack("tlsStage");
    often(&context).await;
    assert_eq!(stages(&server), [Plaintext; 3]);
}

#[tokio::test]
async fn without_rights_on_secrets_only_a_cluster_that_did_not_ask_for_tls_starts() {
    for (spec, before, after) in [
        (json!({}), vec![Plaintext; 3], Mixed),
        (json!({"tls": {"mode": "Required"}}), vec![], Required),
        (json!({"access": {"mode": "Enforce"}}), vec![], Peers),
    ] {
        let (server, context) = prepared(spec);
        server.refuse(Method::GET, "/secrets");
        often(&context).await;
        assert_eq!(stages(&server), before);
        assert_tls(
            &server,
            "SecretsForbidden",
            "-n shop create rolebinding dtkv-secrets --role=dtkv-secrets --user=me",
        );
        assert_eq!(
            condition_of(&server, condition::TLS_READY).2.starts_with("NOTHING IS"),
            !before.is_empty()
        );
        server.refuse_nothing();
        often(&context).await;
        assert_eq!(server.get::<DtKvCluster>("orders").expect("the cluster").tls_stage(), after);
    }
}

#[tokio::test]
async fn pods_of_the_first_version_keep_their_configuration_beside_those_of_the_newest() {
    let (server, context) = made().await;
    let config = |pod| {
        let pod = server.get(pod).expect("a pod");
        file(&server, "orders-config", crate::cluster::build::pod::config_key_of(&pod).expect("a key"))
    };
    let before = config("orders-3");
    let mut live = server.get::<DtKvCluster>("orders").expect("the cluster");
    live.status.get_or_insert_default().version = Some("0.1.0".to_owned());
    live.spec.version = env!("CARGO_PKG_VERSION").to_owned();
    live.spec.tls = Some(Tls::default());
    server.put(&live);
    server.remove::<Pod>("orders-1");
    once(&context).await.expect("a reconcile");
    assert_eq!(condition_of(&server, condition::VALID).0, "True");
    assert!(config("orders-3") == before && !before.contains("[access]") && config("orders-1") != before);
}
