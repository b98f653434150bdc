//! Adds fields that objects of earlier operators lack or that were removed from running pods, and the ServiceAccount of
//! `kubectl dtkv`. A cluster serves without them, so a refusal does not delay anything else.

use super::super::build::Blueprint;
use super::super::objects::Objects;
use super::metadata::{labels, of_metadata};
use super::{evictable, in_place};
use crate::api::Namespaced;
use crate::cluster::problems::api_server::{ApiRequest, Refusals};
use crate::failure::Failure;
use crate::machines::Machines;
use dtkv_crds::names;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, ServiceAccount};
use kube::ResourceExt;
use serde_json::{Value, json};

/// Adds to pods the labels that services and budgets select, the operator's tolerations, and the annotation for the
/// cluster autoscaler; and to volume claims the annotation that keeps Argo CD from deleting them. Refusals are added to
/// `refusals`.
pub async fn reconcile(
    api: &Namespaced,
    blueprint: &Blueprint<'_>,
    machines: &Machines,
    objects: &mut Objects,
    refusals: &mut Refusals,
) {
    let cluster = objects.cluster.name_any();
    let relabel =
        in_place::change(api, &mut objects.pods, |id, pod: &Pod| of_metadata(labels(pod, &cluster, id)));
    let _ = refusals.attempt(ApiRequest::PodLabels, relabel).await;
    let tolerate = in_place::change(api, &mut objects.pods, |_, pod: &Pod| {
        let live = pod.spec.as_ref()?.tolerations.as_deref().unwrap_or_default();
        blueprint.tolerations_added(live).map(|all| json!({"spec": {"tolerations": all}}))
    });
    let _ = refusals.attempt(ApiRequest::Tolerations, tolerate).await;
    evictable::reconcile(api, machines, objects, refusals).await;
    let protect = in_place::change(api, &mut objects.volumes, |_, claim| protect_from_pruning(claim, true));
    if refusals.attempt(ApiRequest::SyncOptions, protect).await.is_err() {
        // A policy may require the label. The annotation alone also protects the claim.
        let _ =
            in_place::change(api, &mut objects.volumes, |_, claim| protect_from_pruning(claim, false)).await;
    }
}

/// Creates the ServiceAccount of `kubectl dtkv`. Call it during a pause too, since the rules that name it still change.
pub async fn create_account(api: &Namespaced, blueprint: &Blueprint<'_>) -> Result<(), Failure> {
    let account = blueprint.operating_account();
    if api.get::<ServiceAccount>(&account.name_any()).await?.is_none() {
        api.create_from::<ServiceAccount>(&json!(account)).await?;
    }
    Ok(())
}

/// A patch that protects a claim from being pruned by Argo CD. Claims of earlier operators have Argo CD's tracking
/// label but no owner. The patch adds the sync options and removes that label, only once; if another tool adds the
/// label later, it stays.
fn protect_from_pruning(claim: &PersistentVolumeClaim, removes_label: bool) -> Option<Value> {
    let live = claim.annotations().get(names::ANNOTATION_SYNC_OPTIONS);
    let options = names::sync_options(live.map_or("", String::as_str))?;
    let mut change = json!({"metadata": {"annotations": {names::ANNOTATION_SYNC_OPTIONS: options}}});
    if removes_label && claim.labels().contains_key(names::LABEL_INSTANCE) {
        change["metadata"]["labels"] = json!({names::LABEL_INSTANCE: null});
    }
    Some(change)
}
