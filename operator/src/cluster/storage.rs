//! Detects edits of `spec.storage`, by comparing it with a last-applied record on each volume claim.
//!
//! A claim's own storage class cannot show an edit: the default class may have changed, or the claim was adopted. So
//! each claim has an annotation with the storage that was specified when the operator created or first saw it. Unlike
//! the status, the annotation outlives the cluster's object.

use super::identity::recorded_groups;
use super::objects::Objects;
use dtkv_crds::{DtKvCluster, Placement, names};
use dtkv_operator_decide::observed::NodeId;
use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Kubernetes sets this annotation on a claim that has a volume.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

/// The content of the annotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// Uid of the cluster's object. If another object with another class adopts the claim, that is not an edit.
    owner: String,
    /// The class that was specified; empty for the default.
    class: String,
    /// The class that a later edit has asked for. If the cluster's object is recreated with this class, the migration
    /// continues.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The size that was specified, if the operator has made the claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    /// The id of the node that this claim's node replaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<NodeId>,
    /// The last placement that was specified together with `class`.
    #[serde(skip_serializing_if = "Option::is_none")]
    placement: Option<Placement>,
}

impl Record {
    /// The record of a claim that the operator makes now.
    pub fn new(cluster: &DtKvCluster) -> Record {
        let storage = &cluster.spec.storage;
        Record {
            owner: cluster.uid().unwrap_or_default(),
            class: storage.storage_class_name.clone().unwrap_or_default(),
            next: None,
            bytes: quantity::bytes(&storage.size.0),
            replaces: None,
            placement: Some(cluster.spec.placement.clone()),
        }
    }

    /// The value of the annotation.
    pub fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The record that a claim should have now. Decisions use this result, so they do not depend on whether the
    /// annotation could be written.
    fn updated(claim: &PersistentVolumeClaim, cluster: &DtKvCluster, default_class: Option<&str>) -> Record {
        let fresh = Record::new(cluster);
        let text = claim.annotations().get(names::ANNOTATION_STORAGE);
        let Some(stored) = text.and_then(|text| serde_json::from_str::<Record>(text).ok()) else {
            // Only the operator writes this number, on the claims that it makes.
            let is_own =
                claim.annotations().get(names::ANNOTATION_GROUPS).is_some_and(|groups| groups == "0");
            return Record { bytes: if is_own { fresh.bytes } else { None }, ..fresh };
        };
        let actual = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
        let wanted = cluster.spec.storage.storage_class_name.as_deref().or(default_class);
        let fits = stored.class == fresh.class || actual.is_some() && actual == wanted;
        let is_edit = stored.owner == fresh.owner
            || stored.next.as_ref() == Some(&fresh.class)
            || stored.is_unused(claim) && recorded_groups(claim) == 0;
        if is_edit && !fits {
            Record { owner: fresh.owner, next: Some(fresh.class), ..stored }
        } else {
            Record { bytes: stored.bytes, replaces: stored.replaces, ..fresh }
        }
    }

    fn is_unused(&self, claim: &PersistentVolumeClaim) -> bool {
        self.bytes.is_some() && !may_have_data(claim)
    }
}

/// A claim, compared with the specification.
pub struct Claim {
    /// The record that the claim should have.
    pub record: Record,
    /// Whether an edit asks for another class, or for another size while a new cluster's claim has no volume yet.
    pub is_outdated: bool,
    /// Whether the operator created the claim, and it never had a volume.
    pub is_unused: bool,
}

impl Claim {
    pub fn of(claim: &PersistentVolumeClaim, objects: &Objects) -> Claim {
        let record = Record::updated(claim, &objects.cluster, objects.default_class.as_deref());
        let is_unused = record.is_unused(claim);
        let is_resized = record.bytes != quantity::bytes(&objects.cluster.spec.storage.size.0);
        let is_outdated = record.next.is_some() || is_resized && is_unused && recorded_groups(claim) == 0;
        Claim { record, is_outdated, is_unused }
    }
}

/// The placements from before an edit of the class, for the nodes that await their replacement. A pod that is evicted
/// meanwhile has to return to its volume, which the machines of the new placement may be unable to use.
pub fn earlier_placements(objects: &Objects) -> BTreeMap<NodeId, Placement> {
    let earlier = |claim: &PersistentVolumeClaim| {
        let record = Claim::of(claim, objects).record;
        let awaits_replacement = record.next.is_some() && recorded_groups(claim) > 0;
        if awaits_replacement { record.placement } else { None }
    };
    objects.volumes.iter().filter_map(|(id, claim)| Some((*id, earlier(claim)?))).collect()
}

/// Whether a claim has or had a volume, or names a source of data.
fn may_have_data(claim: &PersistentVolumeClaim) -> bool {
    let names_data = claim.spec.as_ref().is_some_and(|spec| {
        spec.volume_name.as_ref().is_some_and(|name| !name.is_empty())
            || spec.data_source.is_some()
            || spec.data_source_ref.is_some()
            || spec.selector.is_some()
    });
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    names_data
        || phase.is_some_and(|phase| phase != "Pending")
        || claim.annotations().contains_key(BIND_COMPLETED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_crds::DtKvClusterSpec;
    use serde_json::json;

    /// Whether a bound claim of the class `standard` must be replaced, after these cluster objects have owned it in
    /// turn. Each entry has a uid, the specified class, and the default class at that time.
    fn is_replaced(history: &[(&str, Option<&str>, &str)]) -> bool {
        let claim = json!({"spec": {"storageClassName": "standard", "volumeName": "v"}});
        let mut claim: PersistentVolumeClaim = serde_json::from_value(claim).expect("a claim");
        let mut record = Record::default();
        for &(uid, class, default) in history {
            let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
            cluster.metadata.uid = Some(uid.to_owned());
            cluster.spec.storage.storage_class_name = class.map(str::to_owned);
            record = Record::updated(&claim, &cluster, Some(default));
            claim.annotations_mut().insert(names::ANNOTATION_STORAGE.to_owned(), record.text());
        }
        record.next.is_some()
    }

    #[test]
    fn only_an_edit_of_the_class_outdates_a_claim() {
        let named = |uid, class| (uid, Some(class), "standard");
        let first = named("a", "standard");
        let edited = named("a", "fast");
        let unnamed = ("a", None, "standard");
        assert!(is_replaced(&[first, edited]));
        assert!(is_replaced(&[unnamed, edited]));
        assert!(is_replaced(&[first, ("a", None, "fast")]));
        assert!(is_replaced(&[first, edited, named("b", "fast")]), "the status was lost");
        assert!(!is_replaced(&[edited, edited]), "an earlier operator has left it");
        assert!(!is_replaced(&[first, named("b", "fast"), named("b", "fast")]), "it was adopted");
        assert!(!is_replaced(&[unnamed, ("a", None, "fast")]), "the default has changed");
        assert!(!is_replaced(&[unnamed, first]), "the default is named");
        assert!(!is_replaced(&[first, unnamed, ("a", None, "fast")]), "the default is no longer named");
        assert!(!is_replaced(&[first, edited, first]), "the edit was taken back");
    }
}
