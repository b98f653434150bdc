//! From `spec.access.oidc`, users and groups to the access file.

use super::rights::{enforced, grant, rules};
use super::*;

const PEOPLE: [&str; 2] = ["user:oidc/ann@example.com", "group:oidc/Domain Admins"];

fn set_url(server: &Server, url: Option<&str>) {
    let oidc = url.map(|url| json!({"url": url, "audiences": ["dtkv"]}));
    let access = serde_json::from_value(json!({"mode": "Enforce", "oidc": oidc})).expect("valid");
    edit(server, |spec| spec.access = Some(access));
}

async fn with_people() -> (Server, Arc<Context>) {
    let (server, context) = enforced().await;
    let who =
        json!([{"serviceAccount": {"name": "app"}}, {"user": "ann@example.com"}, {"group": "Domain Admins"}]);
    grant(&server, "staff", "orders", who, "order");
    set_url(&server, Some("https://login.example"));
    (server, context)
}

/// Reconciles after the nodes have reported whether they support OpenID Connect; `None` for a silent one. Returns whether
/// the file has the provider and the people.
async fn are_written(server: &Server, context: &Arc<Context>, support: [Option<bool>; 3]) -> bool {
    let answer = |(id, support): (u64, Option<bool>)| {
        Some((id, Loaded { supports_oidc: support?, ..loaded(server, id) }))
    };
    context.remember("c-uid", |known| known.loaded = (1..).zip(support).filter_map(answer).collect());
    once(context).await.expect("a reconcile");
    let text = file(server, "orders-access", names::ACCESS_FILE);
    assert!(text.contains("sa:shop/app"), "{text}");
    let is_written = text.contains("oidc");
    assert!(PEOPLE.iter().chain(&["[[oidc]]"]).all(|it| text.contains(it) == is_written), "{text}");
    is_written
}

fn reason(server: &Server) -> String {
    server.get::<DtKvAccess>("staff").and_then(|it| it.status).expect("a status").conditions.remove(0).reason
}

#[tokio::test]
async fn people_wait_until_every_node_knows_them_and_then_outlast_silent_nodes() {
    let (server, context) = with_people().await;
    let new = Some(true);
    let old = Some(false);
    assert!(!are_written(&server, &context, [new, old, new]).await);
    assert_eq!(reason(&server), "NodesTooOld");
    let (_, cause, message) = condition_of(&server, condition::ACCESS_READY);
    assert!(message.contains("0.26.0 or later on node 2"), "{cause}: {message}");
    assert!(!are_written(&server, &context, [new, None, new]).await);
    assert!(are_written(&server, &context, [new; 3]).await);
    assert!(are_written(&server, &context, [None; 3]).await);
    assert_at_rest(&server).await;

    server.refuse(Method::GET, "/dtkvaccesses");
    assert!(are_written(&server, &context, [new; 3]).await);
    assert!(!are_written(&server, &context, [new, new, old]).await);
}

#[tokio::test]
async fn a_mistake_keeps_the_provider_and_removing_the_field_withdraws_it() {
    let (server, context) = with_people().await;
    let all = [Some(true); 3];
    assert!(are_written(&server, &context, all).await);
    grant(&server, "bad", "orders", json!([{"user": "ann b"}, {"group": "a\u{2028}b"}]), "order");
    set_url(&server, Some("https://login.example?realm=a"));
    assert!(are_written(&server, &context, all).await);
    assert_eq!(
        (rules(&server).oidc[0].url.as_str(), rules(&server).allow.len()),
        ("https://login.example", 2)
    );
    assert!(condition_of(&server, condition::VALID).2.contains("access.oidc: url must"));
    set_url(&server, None);
    assert!(!are_written(&server, &context, all).await);
    assert_eq!(reason(&server), "NoProvider");
}

#[tokio::test]
async fn keys_that_nodes_would_refuse_stay_out_of_the_file() {
    let (server, context) = with_people().await;
    let oidc =
        json!({"url": "https://login.example", "audiences": ["dtkv"], "keys": r#"{"keys": [], "keys": []}"#});
    let access = serde_json::from_value(json!({"mode": "Enforce", "oidc": oidc})).expect("valid");
    edit(&server, |spec| spec.access = Some(access));
    assert!(!are_written(&server, &context, [Some(true); 3]).await);
    assert!(condition_of(&server, condition::VALID).2.contains("keys must be a JSON Web Key Set"));
}
