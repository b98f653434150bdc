use super::*;
use crate::kubernetes::fake::{Fake, path, pod, shop};

/// A cluster of this version that requires TLS and enforces rules.
fn enforcing(version: &str) -> Fake {
    let node = json!({"name": "node", "env": [{"name": names::VARIABLE_TLS_MODE, "value": "required"}]});
    let trust = json!({"metadata": {"name": "orders-trust"}, "data": {CA: "the CA"}});
    shop(&json!({"spec": {"version": version}, "status": {"accessDefault": "Enforce"}}))
        .with(&path("pods"), &[pod(1, &json!({"spec": {"containers": [node]}}))])
        .with("/api/v1/namespaces/shop/configmaps", &[trust])
}

async fn found(fake: &Fake, account: Option<&str>) -> Result<Found, CommandError> {
    let kubernetes = fake.connect();
    let objects = kubernetes.objects(None).await?;
    let login = Login { secret: None, service_account: account.map(str::to_owned) };
    Ok(find(&kubernetes, &objects, &login).await?.expect("TLS is required"))
}

#[tokio::test(start_paused = true)]
async fn tokens_are_short_lived_for_one_cluster_and_renewed_in_time() {
    for (account, expected) in [
        (None, "/namespaces/shop/serviceaccounts/orders-dtkv-operate/token"),
        (Some("default"), "/namespaces/shop/serviceaccounts/default/token"),
        (Some("bank/app"), "/namespaces/bank/serviceaccounts/app/token"),
    ] {
        let fake = enforcing("0.27.0");
        let mut found = found(&fake, account).await.expect("credentials");
        assert_eq!(found.files.token.as_deref(), Some("issued"));
        let (_, address, request) = fake.changes.lock()[0].clone();
        assert!(address.contains(expected), "{address}");
        assert_eq!(request["spec"], json!({"audiences": ["orders.shop.dtkv"], "expirationSeconds": 600}));
        for requests in [1, 2] {
            tokio::time::advance(TOKEN_LIFETIME / 3).await;
            found.refresh().await.expect("refreshed");
            assert_eq!(fake.changes.lock().len(), requests);
        }
    }
}

#[tokio::test]
async fn an_earlier_version_needs_no_token_and_only_a_named_account_must_get_one() {
    let earlier = enforcing("0.26.0");
    let refusing = enforcing("0.27.0").failing(|method, _| *method == http::Method::POST);
    for fake in [&earlier, &refusing] {
        let files = found(fake, None).await.expect("the CA").files;
        assert_eq!((files.ca.as_deref(), files.token.as_deref()), (Some("the CA"), None));
    }
    assert!(found(&refusing, Some("default")).await.is_err());
}

#[test]
fn a_refused_specification_does_not_hide_that_the_nodes_need_a_token() {
    for (spec, mode, expected) in [
        (json!({"version": "0.26.0"}), "Enforce", true),
        (json!({"version": "0.27.0", "access": {"mode": "Off"}}), "Enforce", true),
        (json!({"version": "0.27.0"}), "Log", false),
    ] {
        let status = json!({"version": "0.27.0", "accessDefault": mode});
        let cluster = serde_json::from_value(json!({"metadata": {}, "spec": spec, "status": status}));
        assert_eq!(needs_token(&cluster.expect("valid")), expected, "{spec} {mode}");
    }
}
