use super::*;
use crate::kubernetes::fake::{Fake, global, orders};
use crate::view::tests::{answers, now, objects};
use serde_json::json;

#[test]
fn every_cluster_has_a_line_with_its_namespace() {
    let none = json!({});
    let well = ClusterView::of(&objects(&none, &none, Some(&none)), &answers(&[1, 2, 3]), now());
    let paused = json!({ "metadata": { "namespace": "bank" }, "spec": { "paused": true } });
    let paused = ClusterView::of(&objects(&paused, &none, Some(&none)), &answers(&[1, 2, 3]), now());
    let overview = Overview { clusters: vec![paused, well], is_complete: true };
    let wanted = "\
NAMESPACE  CLUSTER  NODES  GROUPS  VERSION  DOING   WARNINGS  KEYSPACES
bank       orders   3/3    2/2     0.4.1    PAUSED         1  0/0
shop       orders   3/3    2/2     0.4.1    -              0  0/0

1 warning:
  bank/orders: the cluster is paused; to continue: kubectl dtkv resume orders
";
    assert_eq!(overview.text(), wanted);
    assert!(!overview.is_healthy());
}

#[test]
fn nodes_of_all_namespaces_show_their_namespace() {
    let none = json!({});
    let rows = node_rows(&objects(&none, &none, Some(&none)), &answers(&[1, 2, 3]), now());
    let page =
        NodesPage(rows.into_iter().map(|node| NamespacedNode { namespace: "shop".into(), node }).collect());
    let text = page.text();
    assert!(text.starts_with("NAMESPACE  NODE") && text.contains("\nshop       orders-1  Serving"), "{text}");
    let json = serde_json::to_value(&page).expect("JSON");
    assert_eq!((json[0]["namespace"].as_str(), json[0]["node_id"].as_u64()), (Some("shop"), Some(1)));
}

#[tokio::test]
async fn each_cluster_is_read_in_its_own_namespace() {
    let bank = orders(&json!({ "metadata": { "namespace": "bank" } }));
    let of =
        |namespace: &str, plural: &str| format!("/apis/dtkv.dev/v1alpha1/namespaces/{namespace}/{plural}");
    // Listing the nodes of "shop" fails.
    let fake = Fake::default()
        .with("/apis/dtkv.dev/v1alpha1/dtkvclusters", &[bank.clone(), orders(&json!({}))])
        .with(&of("bank", "dtkvclusters"), &[bank])
        .with(&of("bank", "dtkvnodes"), &[])
        .with("/api/v1/namespaces/bank/pods", &[])
        .with(&of("shop", "dtkvclusters"), &[orders(&json!({}))]);
    let overview = overview(&fake.connect(), &global()).await.expect("read");
    let namespaces: Vec<&str> = overview.clusters.iter().map(|cluster| cluster.namespace.as_str()).collect();
    assert_eq!((namespaces, overview.is_complete), (vec!["bank"], false));
}
