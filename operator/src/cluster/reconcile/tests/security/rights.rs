//! From `DtKvAccess` objects to the access file and the Secrets of clients.

use super::*;
use dtkv_credentials::access_file::{AccessFile, Mode};
use dtkv_credentials::token::hash;

fn grant(server: &Server, name: &str, cluster: &str, who: Value, prefix: &str) {
    let spec = json!({"clusterRef": {"name": cluster}, "who": who, "allow": [{"prefix": prefix, "verbs": ["read"]}]});
    server.put(&DtKvAccess::new(name, serde_json::from_value(spec).expect("a specification")));
}

fn rules(server: &Server) -> AccessFile {
    AccessFile::parse(&file(server, "orders-access", names::ACCESS_FILE)).expect("nodes accept it")
}

async fn enforced() -> (Server, Arc<Context>) {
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
    let (accepted, old) = (|| rules(&server).tokens["legacy"].all().to_vec(), token());
    annotate::<DtKvAccess>(&server, "good", names::ANNOTATION_ROTATE_TOKENS);
    often(&context).await;
    let both = accepted();
    assert_eq!((&token(), both.len()), (&old, 2));
    while_nodes_load(&server, &context, 1).await;
    assert!(token() != old && accepted() == both);
    while_nodes_load(&server, &context, 1).await;
    assert_eq!(accepted(), [token()]);
}
