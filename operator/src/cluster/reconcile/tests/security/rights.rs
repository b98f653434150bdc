//! From `DtKvAccess` objects to the access file and the Secrets of clients.

use super::*;
use dtkv_credentials::access_file::{AccessFile, Mode};
use dtkv_credentials::token::hash;

pub fn grant(server: &Server, name: &str, cluster: &str, who: Value, prefix: &str) {
    let spec = json!({"clusterRef": {"name": cluster}, "who": who, "allow": [{"prefix": prefix, "verbs": ["read"]}]});
    server.put(&DtKvAccess::new(name, serde_json::from_value(spec).expect("a specification")));
}

pub fn rules(server: &Server) -> AccessFile {
    AccessFile::parse(&file(server, "orders-access", names::ACCESS_FILE)).expect("nodes accept it")
}

pub async fn enforced() -> (Server, Arc<Context>) {
    let (server, context) = prepared(json!({"access": {"mode": "Enforce"}}));
    server.serve("/.well-known/openid-configuration", json!({"issuer": "https://issuer.example"}));
    server.serve("/openid/v1/jwks", json!({"keys": [{"kid": "first"}]}));
    let who = json!([{"serviceAccount": {"name": "cart"}}, {"certificate": {"secretName": "ci"}}, {"token": {"secretName": "legacy"}}]);
    grant(&server, "good", "orders", who, "order");
    often(&context).await;
    (server, context)
}

#[tokio::test]
async fn secrets_are_directories_for_the_identities_in_the_file() {
    let (server, context) = enforced().await;
    let [ci, legacy] = ["ci", "legacy"].map(|name| {
        let credentials = Credentials::new(secret(&server, name)).expect("usable");
        assert_eq!(credentials.authorities(), loaded(&server, 1).authorities);
        credentials.identity().expect("an identity")
    });
    let found = rules(&server);
    assert_eq!(found.allow[0].who, ["sa:shop/cart", &ci, &legacy]);
    assert_eq!((found.mode, found.issuer[0].audience.as_str()), (Mode::Enforce, "orders.shop.dtkv"));
    assert_at_rest(&server).await;

    server.remove::<DtKvAccess>("good");
    server.serve("/openid/v1/jwks", json!({"keys": [{"kid": "second"}]}));
    context.remember("c-uid", |known| known.token_issuer.as_mut().expect("read").0 -= 60);
    once(&context).await.expect("a reconcile");
    let found = rules(&server);
    assert!(
        found.allow.is_empty() && found.tokens.is_empty() && found.issuer[0].keys.contains("second"),
        "{found:?}"
    );
}

#[tokio::test]
async fn bad_objects_say_why_and_change_nothing() {
    let (server, context) = enforced().await;
    let before = rules(&server);
    server.put(
        &serde_json::from_value::<Secret>(json!({"metadata": {"name": "theirs"}, "type": "Opaque"}))
            .expect("valid"),
    );
    grant(&server, "elsewhere", "others", json!([{"anyone": true}]), "");
    for (who, prefix, expected) in [
        (json!({"anyone": true}), "a.*", "spec.allow[0]: prefix"),
        (json!({"token": {"secretName": "a/b"}}), "", "not a valid name"),
        (json!({"certificate": {"secretName": "orders-9-tls"}}), "", "the cluster itself needs"),
        (json!({"token": {"secretName": "theirs"}}), "", "does not belong to DtKvAccess bad"),
        (json!({"token": {"secretName": "legacy"}}), "", "does not belong to DtKvAccess bad"),
    ] {
        grant(&server, "bad", "orders", json!([who]), prefix);
        once(&context).await.expect("a reconcile");
        let status = server.get::<DtKvAccess>("bad").and_then(|it| it.status).expect("a status");
        assert!(status.conditions[0].message.contains(expected), "{status:?}");
        assert_eq!(rules(&server), before);
    }
}

#[tokio::test]
async fn what_cannot_be_read_takes_no_rights_away() {
    let (server, _) = enforced().await;
    let before = rules(&server);
    for part in ["/secrets", "/openid", "/dtkvaccesses"] {
        server.refuse(Method::GET, part);
        once(&context(server.client())).await.expect("a reconcile");
        assert_eq!(rules(&server), before, "{part}");
    }
    assert_eq!(condition_of(&server, condition::ACCESS_READY).1, "NotWritten");
}

#[tokio::test]
async fn clients_get_a_new_token_only_after_the_nodes_accept_it() {
    let (server, context) = enforced().await;
    let token = || hash(&secret(&server, "legacy").token.expect("a token"));
    let accepted = || rules(&server).tokens["legacy"].all().to_vec();
    let old = token();
    annotate::<DtKvAccess>(&server, "good", names::ANNOTATION_ROTATE_TOKENS);
    often(&context).await;
    let both = accepted();
    assert_eq!((&token(), both.len()), (&old, 2));
    while_nodes_load(&server, &context, 1).await;
    assert!(token() != old && accepted() == both);
    while_nodes_load(&server, &context, 1).await;
    assert_eq!(accepted(), [token()]);
}

#[tokio::test]
async fn a_bad_item_leaves_the_others_of_its_object_in_force() {
    let (server, context) = enforced().await;
    let before = rules(&server);
    let good = json!(server.get::<DtKvAccess>("good"));
    server.put(&serde_json::from_value::<Secret>(json!({"metadata": {"name": "theirs"}})).expect("valid"));
    for (list, item, expected) in [
        ("who", json!({"token": {"secretName": "theirs"}}), "spec.who[3]: Secret theirs"),
        ("who", json!({"certificate": {"secretName": "theirs"}}), "spec.who[3]: Secret theirs"),
        ("who", json!({"serviceAccount": {"namespace": "..", "name": "a"}}), "spec.who[3]: ../a"),
        ("allow", json!({"prefix": "a.*", "verbs": ["read"]}), "spec.allow[1]: prefix"),
    ] {
        let mut changed = good.clone();
        changed["spec"][list].as_array_mut().expect("a list").push(item);
        server.put(&serde_json::from_value::<DtKvAccess>(changed).expect("valid"));
        once(&context).await.expect("a reconcile");
        assert_eq!(rules(&server), before);
        let status = server.get::<DtKvAccess>("good").and_then(|it| it.status).expect("a status");
        assert!(status.conditions[0].message.contains(&format!("partly left out: {expected}")), "{status:?}");
    }
    assert!(events(&server, "RulesLeftOut").contains("DtKvAccess good"));
}

#[tokio::test]
async fn a_token_is_replaced_when_it_returns_to_the_rules_but_not_when_the_file_is_lost() {
    let (server, context) = enforced().await;
    let token = || hash(&secret(&server, "legacy").token.expect("a token"));
    let old = token();
    let with = server.get::<DtKvAccess>("good").expect("the object");
    server.remove::<ConfigMap>("orders-access");
    once(&context).await.expect("a reconcile");
    assert_eq!(token(), old);

    let mut without = with.clone();
    without.spec.who.pop();
    server.put(&without);
    once(&context).await.expect("a reconcile");
    server.put(&with);
    server.refuse(Method::PATCH, "/secrets/legacy");
    once(&context).await.expect("a reconcile");
    assert!(rules(&server).tokens.is_empty());
    server.refuse_nothing();
    once(&context).await.expect("a reconcile");
    assert!(token() != old && rules(&server).tokens["legacy"].all() == [token()]);
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn the_previous_issuer_outlasts_a_restart_of_the_operator() {
    let (server, _) = enforced().await;
    server.serve("/.well-known/openid-configuration", json!({"issuer": "https://new.example"}));
    for ca_overlap in [3_600, 0] {
        let fresh = Arc::into_inner(context(server.client())).expect("not shared");
        once(&Arc::new(Context { ca_overlap, ..fresh })).await.expect("a reconcile");
        let urls: Vec<String> = rules(&server).issuer.into_iter().map(|it| it.url).collect();
        assert_eq!(urls, ["https://issuer.example", "https://new.example"]);
    }
}

#[tokio::test]
async fn rules_are_enforced_once_every_pod_has_them_and_then_no_plaintext_client_is_awaited() {
    let (server, context) = running(json!({"tls": {"mode": "Disabled"}})).await;
    grant(&server, "public", "orders", json!([{"anyone": true}]), "");
    edit(&server, |spec| {
        spec.tls = Some(dtkv_crds::Tls::new(dtkv_crds::TlsMode::Required));
        spec.access = Some(dtkv_crds::Access::new(dtkv_crds::AccessMode::Enforce));
    });
    for (pod, mode) in [("orders-1", Mode::Log), ("orders-2", Mode::Log), ("orders-3", Mode::Enforce)] {
        server.remove::<Pod>(pod);
        once(&context).await.expect("a reconcile");
        assert_eq!(rules(&server).mode, mode, "{pod}");
    }
    for stage in [TlsStage::Mixed, TlsStage::Required] {
        while_nodes_load(&server, &context, 2).await;
        assert_eq!(server.get::<DtKvCluster>("orders").expect("the cluster").tls_stage(), stage);
        server.remove::<DtKvAccess>("public");
    }
}

#[tokio::test]
async fn loopback_operates_in_pods_unless_the_user_forbids_it() {
    for (settings, expected) in [(json!({}), "true"), (json!({"access.loopback_operates": "false"}), "false")]
    {
        let (server, _) = running(json!({"settings": settings})).await;
        let pod = server.get("orders-1").expect("a pod");
        let config =
            file(&server, "orders-config", crate::cluster::build::pod::config_key_of(&pod).expect("a key"));
        assert!(config.contains(&format!("loopback_operates = \"{expected}\"")), "{config}");
    }
}

#[tokio::test]
async fn a_damaged_secret_holds_up_no_other_rule() {
    let (server, context) = enforced().await;
    let mut damaged: Secret = server.get("legacy").expect("a Secret");
    let previous = k8s_openapi::ByteString(br#"["x",99999999999]"#.to_vec());
    damaged.data.get_or_insert_default().insert("previous-hash".to_owned(), previous);
    server.put(&damaged);
    grant(&server, "public", "orders", json!([{"anyone": true}]), "");
    once(&context).await.expect("a reconcile");
    assert_eq!(rules(&server).allow.len(), 2);
}
