use super::*;
use crate::args::DeleteArgs;
use crate::kubernetes::fake::{Fake, global, merge, path, shop};
use serde_json::{Value, json};

fn claim(name: &str, cluster: &str, changes: &Value) -> Value {
    let id = name.rsplit('-').next();
    let mut claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": name, "namespace": "shop", "uid": format!("uid-of-{name}"), "resourceVersion": "7",
            "creationTimestamp": "2026-11-24T01:00:00Z", "annotations": {},
            "labels": { "dtkv.dev/cluster": cluster, "dtkv.dev/node-id": id },
        },
        "spec": { "storageClassName": "fast", "resources": { "requests": { "storage": "10Gi" } } },
        "status": { "capacity": { "storage": "12Gi" } },
    });
    merge(&mut claim, changes);
    claim
}

/// Three volumes in use, one of a node that was removed, and one of a cluster that was deleted.
fn volumes() -> Fake {
    let retired = json!({ "metadata": { "annotations": { "dtkv.dev/retired": "true" }, "managedFields": [
        { "manager": "kubelet", "time": "2026-11-24T01:30:00Z", "fieldsV1": { "f:status": {} } },
        { "manager": "dtkv-operator", "time": "2026-11-24T02:00:00Z",
          "fieldsV1": { "f:metadata": { "f:annotations": { "f:dtkv.dev/retired": {} } } } },
    ] } });
    let none = json!({});
    let mut claims: Vec<Value> =
        (1..=3).map(|id| claim(&format!("data-orders-{id}"), "orders", &none)).collect();
    claims.push(claim("data-orders-4", "orders", &retired));
    let kept = json!({ "metadata": { "annotations": { "dtkv.dev/retired": "false" } } });
    claims.push(claim("data-users-1", "users", &kept));
    shop(&none).with(&path("persistentvolumeclaims"), &claims)
}

fn deleting(names: &[&str], yes: bool) -> VolumesArgs {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let command = Some(VolumesCommand::Delete(DeleteArgs { names, yes }));
    VolumesArgs { all_namespaces: false, command }
}

#[tokio::test]
async fn volumes_are_listed_with_their_state() {
    let inventory = Inventory::read(&volumes().connect(), false).await.expect("read");
    let now = Timestamp::from_second(1_795_489_200).expect("a time");
    let text = VolumesPage { rows: inventory.rows(now), all_namespaces: false }.text();
    let wanted = "\
CLAIM          CLUSTER  NODE  STATE           SIZE  CLASS  RETIRED FOR       AGE
data-orders-1  orders      1  InUse           12Gi  fast             -  2 h 00 m
data-orders-2  orders      2  InUse           12Gi  fast             -  2 h 00 m
data-orders-3  orders      3  InUse           12Gi  fast             -  2 h 00 m
data-orders-4  orders      4  Retired         12Gi  fast      1 h 00 m  2 h 00 m
data-users-1   users       1  ClusterDeleted  12Gi  fast             -  2 h 00 m

No node will use the retired volumes (1) again. To delete one with its data:
  kubectl dtkv volumes delete data-orders-4 -n shop

A new cluster of the same name would take over the volumes of a deleted cluster (1), with their data.
";
    assert_eq!(text, wanted);
}

#[tokio::test]
async fn named_claims_are_deleted_only_if_unchanged() {
    let fake = volumes();
    let args = deleting(&["data-orders-4", "data-users-1", "data-orders-4"], true);
    assert_eq!(run(&fake.connect(), &global(), args).await.expect("deleted"), Exit::Done);
    let changes = fake.changes.lock().clone();
    let names: Vec<&str> = changes.iter().filter_map(|(_, path, _)| path.split(['/', '?']).nth(6)).collect();
    assert_eq!(names, ["data-orders-4", "data-users-1"], "{changes:?}");
    assert_eq!(changes[0].0, http::Method::DELETE);
    let seen = json!({ "uid": "uid-of-data-orders-4", "resourceVersion": "7" });
    assert_eq!(changes[0].2["preconditions"], seen);
}

#[tokio::test]
async fn nothing_is_deleted_when_one_is_in_use_or_unknown() {
    // A pod that a user has started to read an old volume.
    let volume = json!({ "name": "old", "persistentVolumeClaim": { "claimName": "data-users-1" } });
    let reader = json!({ "metadata": { "name": "reader", "namespace": "shop" },
        "spec": { "containers": [], "volumes": [volume] } });
    let fake = volumes().with(&path("pods"), &[reader]);
    let cases = [
        (vec!["data-orders-4", "data-orders-1"], Exit::Refused, "data-orders-1 is used by the node orders-1"),
        (vec!["data-orders-4", "data-users-1"], Exit::Refused, "used by the pod reader"),
        (vec!["data-orders-4", "orders-1"], Exit::Usage, "orders-1 is not a volume claim of a node"),
    ];
    for (names, exit, words) in cases {
        let error =
            run(&fake.connect(), &global(), deleting(&names, true)).await.expect_err("not to be deleted");
        assert!(error.exit == exit && error.message.contains(words), "{error}");
    }
    assert!(fake.changes.lock().is_empty());
}

#[tokio::test]
async fn a_failed_deletion_is_definite_only_if_it_is_the_first() {
    let first = volumes().failing(|method, _| method == http::Method::DELETE);
    let second = volumes().failing(|_, changes| changes == 1);
    for (fake, exit, before) in [(first, Exit::Failed, "none"), (second, Exit::Unknown, "data-orders-4")] {
        let args = deleting(&["data-orders-4", "data-users-1"], true);
        let error = run(&fake.connect(), &global(), args).await.expect_err("the API server fails");
        assert!(error.exit == exit && error.message.ends_with(&format!("before it: {before}.")), "{error}");
    }
}
