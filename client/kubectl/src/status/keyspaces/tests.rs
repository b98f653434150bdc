use super::*;
use crate::kubernetes::fake::shop;
use crate::store::shard_id;
use crate::view::tests::{answers_with_carts, carts};
use serde_json::json;

#[tokio::test]
async fn keyspaces_are_matched_with_the_objects_of_their_own_cluster() {
    let object = |name: &str, home: &str| {
        let spec = json!({ "clusterRef": { "name": "orders", "namespace": home } });
        json!({ "metadata": { "name": name, "namespace": "team" }, "spec": spec })
    };
    let views = || answers_with_carts(&[1, 2, 3]).keyspaces;
    for (home, wanted) in [("shop", "team/carts"), ("elsewhere", "none")] {
        let objects = [object("carts", home), object("new", "shop")];
        let kubernetes = shop(&json!({})).with("/apis/dtkv.dev/v1alpha1/dtkvkeyspaces", &objects).connect();
        let cluster = kubernetes.cluster(None).await.expect("one cluster");
        let page = KeyspacesPage::new(views(), Some(&kubernetes.keyspaces(&cluster).await.expect("a list")));
        assert_eq!(json!(page)["keyspaces"][0]["object"], wanted);
        assert_eq!(page.text().contains("keeps its data"), wanted == "none");
        assert!(page.find("team.carts").is_ok_and(|row| row.text().contains("1000001001  n1")));
        assert!(page.find("team.new").is_err_and(|error| error.message.contains("no operator has seen it")));
    }
    assert_eq!(KeyspacesPage::new(views(), None).keyspaces[0].object, "unknown");
}

#[test]
fn the_number_of_a_shard_never_leads_to_another_keyspace() {
    assert_eq!(shard_id(&carts(), 1).ok(), Some(1_000_001_001));
    for number in [2, 1_000, u32::MAX] {
        assert!(shard_id(&carts(), number).is_err_and(|error| error.message.contains("shards 0 to 1")));
    }
}
