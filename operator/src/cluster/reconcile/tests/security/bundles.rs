//! The CAs in the namespaces of applications.

use super::rights::{enforced, grant};
use super::*;

fn published(server: &Server) -> condition::Condition {
    let status = server.get::<DtKvAccess>("app").and_then(|it| it.status).expect("a status");
    condition::get(&status.conditions, condition::TRUST_PUBLISHED).expect("the condition").clone()
}

fn grant_in_bank(server: &Server) {
    grant(server, "app", "orders", json!([{"serviceAccount": {"namespace": "bank", "name": "app"}}]), "");
}

#[tokio::test]
async fn only_the_key_of_the_cluster_is_changed_and_only_in_a_config_map_of_the_operator() {
    const MAP: &str = "bank/dtkv-ca-bundles";
    for (manager, reason, keys) in [("Helm", "NotWritten", 1), ("dtkv-operator", "Published", 3)] {
        let (server, context) = enforced().await;
        let metadata = json!({"name": MAP, "labels": {"app.kubernetes.io/managed-by": manager}});
        let before: ConfigMap =
            serde_json::from_value(json!({"metadata": metadata, "data": {"other": "x"}})).expect("valid");
        let data = || server.get::<ConfigMap>(MAP).and_then(|map| map.data).expect("data");
        server.put(&before);
        grant_in_bank(&server);
        once(&context).await.expect("a reconcile");
        assert_eq!((published(&server).reason.as_str(), data().len()), (reason, keys));
        assert_at_rest(&server).await;
        server.remove::<DtKvAccess>("app");
        once(&super::context(server.client())).await.expect("a reconcile");
        assert_eq!(Some(data()), before.data);
    }
}

#[tokio::test]
async fn a_missing_permission_is_named_and_holds_up_no_rule() {
    let (server, context) = enforced().await;
    server.refuse(Method::GET, "/bank/");
    grant_in_bank(&server);
    once(&context).await.expect("a reconcile");
    assert!(published(&server).message.contains("kubectl -n bank create role dtkv-ca-bundles"));
    assert!(file(&server, "orders-access", names::ACCESS_FILE).contains("sa:bank/app"));
}
