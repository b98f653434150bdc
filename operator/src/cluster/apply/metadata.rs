//! Maintains the labels and owners of nodes and volume claims. Also maintains the claims' annotations: the number of
//! groups, the cluster's namespace, name and modes, and the specified storage.

use super::super::build::Blueprint;
use super::super::identity::{self, recorded_groups};
use super::super::objects::Objects;
use super::super::specification::modes;
use super::super::storage::Claim;
use super::{controller, in_place};
use crate::api::Namespaced;
use crate::failure::Failure;
use dtkv_crds::{Retention, names};
use dtkv_operator_decide::observed::{Identity, NodeId};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Corrects labels and owners that differ.
///
/// # Errors
/// The first failure, after all have been tried.
pub(super) async fn reconcile(
    api: &Namespaced,
    blueprint: &Blueprint<'_>,
    objects: &mut Objects,
) -> Result<(), Failure> {
    let cluster = objects.cluster.name_any();
    let uid = objects.uid().to_owned();
    let owner = objects.cluster.controller_owner_ref(&()).map(|owner| vec![owner]);
    let has_volumes = objects.has_volumes();
    let claims: BTreeMap<NodeId, Claim> =
        objects.volumes.iter().map(|(id, claim)| (*id, Claim::of(claim, objects))).collect();
    let nodes = in_place::change(api, &mut objects.nodes, |id, node| {
        let mut change = labels(node, &cluster, id);
        // Do not mark a node without a volume as adopted: the operator would wait forever for its answer.
        let is_empty = claims.get(&id).is_some_and(|claim| claim.is_outdated && claim.is_unused)
            && objects.volumes.get(&id).is_some_and(|claim| recorded_groups(claim) == 0);
        if is_empty && node.annotations().contains_key(names::ANNOTATION_ADOPTED) {
            change.insert("annotations".to_owned(), json!({names::ANNOTATION_ADOPTED: null}));
        }
        if controller(node).is_none() {
            change.insert("ownerReferences".to_owned(), json!(owner));
            if has_volumes && !is_empty {
                change.insert("annotations".to_owned(), json!({names::ANNOTATION_ADOPTED: "true"}));
            }
        }
        of_metadata(change)
    });
    let nodes = nodes.await;
    let Identity { cluster_id, groups, .. } = identity::recorded(&objects.cluster);
    let home = identity::home(&objects.cluster);
    let modes = modes::annotations(&objects.cluster);
    let volumes = in_place::change(api, &mut objects.volumes, |id, claim| {
        let mut change = labels(claim, &cluster, id);
        // The claim of another store keeps its annotations, and must not be deleted with this cluster.
        let recorded_id = claim.annotations().get(names::ANNOTATION_CLUSTER_ID);
        let is_ours = recorded_id.is_none_or(|id| cluster_id.as_ref() == Some(id))
            && identity::copied_from(claim, &home).is_none();
        let mut annotations = Map::new();
        if recorded_groups(claim) < groups {
            annotations.insert(names::ANNOTATION_GROUPS.to_owned(), json!(groups.to_string()));
        }
        if recorded_id.is_some() && !claim.annotations().contains_key(names::ANNOTATION_HOME) {
            annotations.insert(names::ANNOTATION_HOME.to_owned(), json!(home));
        }
        // Until the cluster has adopted a claim, the claim's modes are the only record.
        if cluster_id.is_some() && !identity::is_retired(claim) {
            let outdated = modes.iter().filter(|(name, mode)| claim.annotations().get(*name) != Some(mode));
            annotations.extend(outdated.map(|(name, mode)| ((*name).to_owned(), json!(mode))));
        }
        let record = claims[&id].record.text();
        if !identity::is_retired(claim) && claim.annotations().get(names::ANNOTATION_STORAGE) != Some(&record)
        {
            annotations.insert(names::ANNOTATION_STORAGE.to_owned(), json!(record));
        }
        if is_ours && !annotations.is_empty() {
            change.insert("annotations".to_owned(), Value::Object(annotations));
        }
        let wanted_owners = if is_ours { blueprint.volume_owners() } else { None };
        if let Some(owners) = owners(claim, &uid, wanted_owners) {
            change.insert("ownerReferences".to_owned(), json!(owners));
        }
        of_metadata(change)
    });
    nodes.and(volumes.await)
}

/// With `whenDeleted: Retain`, removes the cluster from the owners of its volume claims. That is always safe, so it
/// also happens while the cluster is paused.
///
/// # Errors
/// The first failure, after all have been tried.
pub async fn retain_volumes(api: &Namespaced, objects: &mut Objects) -> Result<(), Failure> {
    if objects.cluster.spec.storage.when_deleted != Retention::Retain {
        return Ok(());
    }
    let uid = objects.uid().to_owned();
    let volumes = in_place::change(api, &mut objects.volumes, |_, claim| {
        owners(claim, &uid, None).map(|owners| json!({"metadata": {"ownerReferences": owners}}))
    });
    volumes.await
}

/// A metadata patch that adds the selector labels that an object lacks.
pub(super) fn labels<K: Resource>(object: &K, cluster: &str, id: NodeId) -> Map<String, Value> {
    let mut wanted = names::selected_labels(cluster, id);
    wanted.retain(|name, value| object.labels().get(name) != Some(value));
    if wanted.is_empty() { Map::new() } else { Map::from_iter([("labels".to_owned(), json!(wanted))]) }
}

/// Wraps a metadata patch into a patch of the whole object; `None` if it is empty.
pub(super) fn of_metadata(change: Map<String, Value>) -> Option<Value> {
    (!change.is_empty()).then(|| json!({"metadata": change}))
}

/// The corrected owners of a volume claim; `None` if they are right. `uid` is that of the cluster, and `wanted` has the
/// cluster as owner if the claim should have it. Other owners stay.
fn owners(
    claim: &PersistentVolumeClaim,
    uid: &str,
    wanted: Option<Vec<OwnerReference>>,
) -> Option<Vec<OwnerReference>> {
    let (ours, others): (Vec<_>, Vec<_>) =
        claim.owner_references().iter().cloned().partition(|owner| owner.uid == uid);
    (ours.is_empty() == wanted.is_some())
        .then(|| others.into_iter().chain(wanted.into_iter().flatten()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_claim_keeps_the_owners_that_others_gave_it() {
        let owner = |uid: &str| OwnerReference { uid: uid.to_owned(), ..OwnerReference::default() };
        let claim = |uids: &[&str]| {
            let mut claim = PersistentVolumeClaim::default();
            claim.metadata.owner_references = Some(uids.iter().map(|uid| owner(uid)).collect());
            claim
        };
        let (ours, all) = (Some(vec![owner("ours")]), Some(vec![owner("backup"), owner("ours")]));
        assert_eq!(owners(&claim(&["backup"]), "ours", ours.clone()), all);
        assert_eq!(owners(&claim(&["ours", "backup"]), "ours", None), Some(vec![owner("backup")]));
        assert_eq!(owners(&claim(&["backup", "ours"]), "ours", ours), None);
        assert_eq!(owners(&claim(&["backup"]), "ours", None), None);
    }
}
