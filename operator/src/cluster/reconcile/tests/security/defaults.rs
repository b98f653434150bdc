//! The modes of clusters whose specifications omit them.

use super::rights::rules;
use super::*;
use crate::cluster::build::SPECIFICATION;
use dtkv_crds::TlsStage::{Mixed, Peers, Plaintext, Required};
use dtkv_crds::{Access, AccessMode, Tls, TlsMode};
use dtkv_credentials::access_file::Mode;
use k8s_openapi::api::core::v1::ServiceAccount;

/// Creates the cluster again, with only its volumes left.
async fn made_again(old: &Server) -> Server {
    made_again_as(old, "0.8.0").await
}

async fn made_again_as(old: &Server, version: &str) -> Server {
    let (server, context) = prepared(json!({"version": version}));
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
async fn without_rights_on_secrets_only_an_earlier_version_that_did_not_ask_for_tls_starts() {
    for (spec, before, after) in [
        (json!({}), vec![Plaintext; 3], Mixed),
        (json!({"tls": {"mode": "Required"}}), vec![], Required),
        (json!({"access": {"mode": "Enforce"}}), vec![], Peers),
        (json!({"version": "0.27.0"}), vec![], Required),
        (json!({"version": "0.27.0", "access": {"mode": "Off"}}), vec![], Required),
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
    live.spec.tls = Some(Tls::new(TlsMode::Optional));
    live.spec.access = Some(Access::new(AccessMode::Off));
    live.spec.settings.insert("access.loopback_operates".to_owned(), "false".to_owned());
    server.put(&live);
    server.remove::<Pod>("orders-1");
    once(&context).await.expect("a reconcile");
    assert_eq!(condition_of(&server, condition::VALID).0, "True");
    assert!(config("orders-3") == before && !before.contains("[access]") && config("orders-1") != before);
}

fn secure(version: &str) -> Value {
    json!({"version": version, "tls": {"mode": "Required"}, "access": {"mode": "Enforce"}})
}

#[track_caller]
fn assert_secure(server: &Server) {
    assert_eq!(condition_of(server, condition::VALID).0, "True");
    assert_eq!(server.get::<DtKvCluster>("orders").expect("the cluster").tls_mode(), TlsMode::Required);
    assert_eq!((stages(server), rules(server).mode), (vec![Required; 3], Mode::Enforce));
}

/// Removes the record of the modes, which operators up to 0.26.0 did not write.
fn forget_modes(server: &Server) {
    let mut live: DtKvCluster = server.get("orders").expect("the cluster");
    let status = live.status.get_or_insert_default();
    status.tls_default = Some(TlsMode::Optional);
    status.access_default = None;
    server.put(&live);
    for name in server.names::<PersistentVolumeClaim>() {
        let mut claim: PersistentVolumeClaim = server.get(&name).expect("a claim");
        claim.annotations_mut().retain(|name, _| !name.ends_with("-mode"));
        claim.annotations_mut().insert(names::ANNOTATION_TLS_DEFAULT.to_owned(), "Optional".to_owned());
        server.put(&claim);
    }
}

#[tokio::test]
async fn a_new_cluster_enforces_rules_before_its_first_pod_and_gives_no_right_to_an_address() {
    let (server, context) = prepared(json!({"version": "0.27.0"}));
    for _ in 0..20 {
        once(&context).await.expect("a reconcile");
        if !stages(&server).is_empty() {
            assert_eq!(rules(&server).mode, Mode::Enforce);
        }
    }
    assert_secure(&server);
    assert_at_rest(&server).await;
    let pod = server.get("orders-1").expect("a pod");
    let key = crate::cluster::build::pod::config_key_of(&pod).expect("a key");
    assert!(!file(&server, "orders-config", key).contains("loopback"));
    assert_eq!(server.names::<ServiceAccount>(), ["orders-dtkv-operate"]);

    server.refuse(Method::GET, "/dtkvaccesses");
    once(&context).await.expect("a reconcile");
    let allowed = rules(&server).allow;
    let [only] = &allowed[..] else { panic!("{allowed:?}") };
    assert_eq!(
        (json!(only.who), json!(only.verbs)),
        (json!(["sa:shop/orders-dtkv-operate"]), json!(["operate"]))
    );
    assert_eq!(dtkv_credentials::access_file::wildcard_of(&only.who[0]), None);
}

#[tokio::test]
async fn omitted_modes_open_no_secure_cluster_of_any_version() {
    for (version, is_recorded) in [("0.26.0", false), ("0.26.0", true), ("0.27.0", true)] {
        let (server, context) = running(secure(version)).await;
        if !is_recorded {
            forget_modes(&server);
        }
        edit(&server, |spec| {
            spec.tls = None;
            spec.access = None;
        });
        often(&context).await;
        assert_secure(&server);
        assert_secure(&made_again_as(&server, version).await);
    }
}

#[tokio::test]
async fn an_open_cluster_is_upgraded_only_with_its_modes() {
    let (server, context) = running(json!({"version": "0.26.0"})).await;
    forget_modes(&server);
    let revision = || server.get::<DtKvCluster>("orders").and_then(|it| it.status?.update_revision);
    let before = revision();
    edit(&server, |spec| spec.version = "0.27.0".to_owned());
    often(&context).await;
    let (status, _, message) = condition_of(&server, condition::VALID);
    let choices = ["tls: {mode: Optional} and access: {mode: \"Off\"}", "access: {mode: Log}"];
    assert!(status == "False" && choices.iter().all(|choice| message.contains(choice)), "{message}");
    assert_eq!((revision(), rules(&server).mode), (before.clone(), Mode::Off));

    edit(&server, |spec| {
        spec.tls = Some(Tls::new(TlsMode::Optional));
        spec.access = Some(Access::new(AccessMode::Log));
    });
    once(&context).await.expect("a reconcile");
    assert_eq!(condition_of(&server, condition::VALID).0, "True");
    assert!(revision() != before && rules(&server).mode == Mode::Log);
    let claim: PersistentVolumeClaim = server.get("data-orders-1").expect("a claim");
    assert_eq!(claim.annotations()[names::ANNOTATION_ACCESS_MODE], "Log");
}

#[tokio::test]
async fn retained_claims_that_were_open_or_have_no_record_need_the_modes() {
    let (open, _) = running(json!({"version": "0.26.0"})).await;
    let (unrecorded, _) = running(secure("0.26.0")).await;
    forget_modes(&unrecorded);
    for old in [open, unrecorded] {
        let server = made_again_as(&old, "0.27.0").await;
        let (status, _, message) = condition_of(&server, condition::VALID);
        assert!(status == "False" && message.contains("must name tls.mode and access.mode"), "{message}");
        assert!(stages(&server).is_empty());
    }
}

#[tokio::test]
async fn a_version_that_was_raised_under_the_earlier_operator_leaves_the_cluster_managed() {
    let (server, context) = running(json!({"version": "0.26.0"})).await;
    forget_modes(&server);
    edit(&server, |spec| spec.version = "0.27.0".to_owned());
    let spec = server.get::<DtKvCluster>("orders").expect("the cluster").spec;
    let mut config: ConfigMap = server.get("orders-config").expect("the ConfigMap");
    config.data.get_or_insert_default().insert(SPECIFICATION.to_owned(), json!(spec).to_string());
    server.put(&config);
    server.remove::<Pod>("orders-1");
    often(&context).await;
    assert_eq!(condition_of(&server, condition::VALID).0, "False");
    assert_eq!((stages(&server), rules(&server).mode), (vec![Peers; 3], Mode::Off));
}

#[tokio::test]
async fn a_mistake_does_not_open_a_cluster_that_was_closed_during_a_pause() {
    let open = json!({"version": "0.27.0", "tls": {"mode": "Required"}, "access": {"mode": "Off"}});
    let (server, context) = running(open).await;
    edit(&server, |spec| {
        spec.paused = true;
        spec.access = Some(Access::new(AccessMode::Enforce));
    });
    often(&context).await;
    assert_eq!(server.names::<ServiceAccount>(), ["orders-dtkv-operate"]);
    edit(&server, |spec| spec.storage.size.0 = "large".to_owned());
    often(&context).await;
    assert_eq!(
        (condition_of(&server, condition::VALID).0.as_str(), rules(&server).mode),
        ("False", Mode::Enforce)
    );
}

#[tokio::test]
async fn pods_that_let_loopback_operate_are_outdated_even_with_a_pinned_image() {
    let mut spec = secure("0.26.0");
    spec["image"] = json!("node:0.27.0");
    let (server, context) = running(spec).await;
    let revision = || server.get::<DtKvCluster>("orders").and_then(|it| it.status?.update_revision);
    let before = revision();
    edit(&server, |spec| spec.version = "0.27.0".to_owned());
    once(&context).await.expect("a reconcile");
    assert_ne!(revision(), before);
}
