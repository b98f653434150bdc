//! Edits of `spec.storage`, for claims with and without a volume, and claims that are deleted.

use super::*;
use dtkv_crds::names;
use dtkv_operator_decide::step::PodDeletion;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

const FIRST: [&str; 3] = ["data-orders-1", "data-orders-2", "data-orders-3"];
const SECOND: [&str; 3] = ["data-orders-4", "data-orders-5", "data-orders-6"];

fn correct_class(spec: &mut DtKvClusterSpec) {
    spec.storage.storage_class_name = Some("standard".to_owned());
}

fn correct_size(spec: &mut DtKvClusterSpec) {
    spec.storage.size = Quantity("1Gi".to_owned());
}

async fn claims_at_rest(server: &Server, context: &Arc<Context>) -> Vec<String> {
    often(context).await;
    often(context).await;
    server.names::<PersistentVolumeClaim>()
}

fn remove_annotation(server: &Server, annotation: &str) {
    for name in FIRST {
        let mut claim: PersistentVolumeClaim = server.get(name).expect("a claim");
        claim.annotations_mut().remove(annotation);
        server.put(&claim);
    }
}

#[tokio::test]
async fn a_correction_replaces_only_claims_that_never_had_a_volume() {
    let corrections: [fn(&mut DtKvClusterSpec); 2] = [correct_class, correct_size];
    for correction in corrections {
        for is_bound in [false, true] {
            let (server, context) = made().await;
            if is_bound {
                bind_claims(&server);
            }
            edit(&server, correction);
            assert_eq!(claims_at_rest(&server, &context).await, if is_bound { FIRST } else { SECOND });
            assert_eq!(server.names::<Pod>().len(), 3);
        }
    }
}

#[tokio::test]
async fn a_cluster_that_is_applied_again_with_another_class_does_not_wait_for_empty_claims() {
    let (server, _) = made().await;
    for id in 1..=3 {
        server.remove::<DtKvNode>(&names::node("orders", id));
        server.remove::<Pod>(&names::node("orders", id));
    }
    server.put(&cluster());
    edit(&server, correct_class);
    assert_eq!(claims_at_rest(&server, &context(server.client())).await, SECOND);
}

#[tokio::test]
async fn an_upgrade_of_the_operator_replaces_no_claim_until_the_next_edit() {
    let (server, _) = made().await;
    remove_annotation(&server, names::ANNOTATION_STORAGE);
    edit(&server, |spec| spec.storage.size = Quantity("20Gi".to_owned()));
    let context = context(server.client());
    assert_eq!(claims_at_rest(&server, &context).await, FIRST);
    edit(&server, correct_class);
    assert_eq!(claims_at_rest(&server, &context).await, SECOND);
}

#[tokio::test]
async fn a_claim_that_a_person_has_made_is_not_replaced() {
    let (server, context) = made().await;
    remove_annotation(&server, names::ANNOTATION_STORAGE);
    remove_annotation(&server, names::ANNOTATION_GROUPS);
    often(&context).await;
    edit(&server, correct_class);
    assert_eq!(claims_at_rest(&server, &context).await, FIRST);
}

#[tokio::test]
async fn an_evicted_pod_of_the_old_class_returns_to_the_old_machines() {
    let (server, context) = made().await;
    bind_claims(&server);
    let mut claim: PersistentVolumeClaim = server.get(FIRST[0]).expect("a claim");
    claim.annotations_mut().insert(names::ANNOTATION_GROUPS.to_owned(), "16".to_owned());
    server.put(&claim);
    let before: Pod = server.get("orders-1").expect("a pod");
    edit(&server, correct_class);
    edit(&server, |spec| drop(spec.placement.node_selector.insert("pool".to_owned(), "new".to_owned())));
    server.remove::<Pod>("orders-1");
    once(&context).await.expect("a reconcile");
    let after: Pod = server.get("orders-1").expect("a pod");
    assert_eq!(after.spec, before.spec);
}

#[tokio::test]
async fn a_restart_is_dropped_if_the_claim_was_deleted_since_the_decision() {
    let (server, context) = made().await;
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    let live: DtKvCluster = server.get("orders").expect("the cluster");
    let objects = Objects::read(&api, live.clone()).await.expect("the objects");
    let steps = [1, 2].map(|node| {
        let uid = objects.pods[&node].uid().expect("a uid");
        Step::DeletePod { node, uid, why: PodDeletion::Restart }
    });
    let mut claim = objects.volumes[&1].clone();
    claim.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
    server.put(&claim);

    let blueprint = Blueprint::new(&live, "dtkv/node");
    Executor::new(&context, &api, &blueprint, &objects, Ok(1)).run(&steps, &mut live.clone()).await;
    assert_eq!(server.names::<Pod>(), ["orders-1", "orders-3"]);
}
