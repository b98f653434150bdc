//! Memory-bounded parsing of objects. No CRD limits the size of metadata: an object can have a megabyte of labels,
//! which take many times as much memory once parsed. The types here skip such parts without parsing them.

use dtkv_crds::GROUP;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use kube::Resource;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::marker::PhantomData;

/// Maximum number of annotations that are kept.
const ANNOTATIONS_MAX: usize = 16;
/// Annotations with longer values are dropped.
const ANNOTATION_BYTES_MAX: usize = 1_024;

/// An object of kind `K` with reduced metadata: no labels, only DtKV's own annotations, and only the controller among
/// its owners.
#[derive(Clone, Debug, Deserialize)]
#[serde(bound = "Spec: DeserializeOwned + Default, Status: DeserializeOwned + Default")]
pub struct Lean<K, Spec = Value, Status = Value> {
    #[serde(deserialize_with = "metadata")]
    metadata: ObjectMeta,
    #[serde(default)]
    pub spec: Spec,
    #[serde(default)]
    status: Status,
    #[serde(skip)]
    kind: PhantomData<K>,
}

/// An object reduced to the parts that a watch needs: its name, and its references to a cluster.
pub type Named<K> = Lean<K, Relations, IgnoredAny>;

/// The fields of any specification that relate objects to clusters.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Relations {
    /// The cluster of the object.
    pub cluster_ref: Reference,
    /// The namespaces that may have keyspaces in a cluster.
    pub keyspaces: Vec<Reference>,
}

/// A name, a namespace, or both.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Reference {
    pub name: Option<String>,
    pub namespace: Option<String>,
}

impl<K: DeserializeOwned> Lean<K> {
    /// Converts to the full type; `None` if this is not a valid `K`.
    pub fn parse(self) -> Option<K> {
        let object = json!({"metadata": self.metadata, "spec": self.spec, "status": self.status});
        serde_json::from_value(object).ok()
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    name: Option<String>,
    namespace: Option<String>,
    uid: Option<String>,
    generation: Option<i64>,
    resource_version: Option<String>,
    creation_timestamp: Option<Time>,
    deletion_timestamp: Option<Time>,
    owner_references: Option<Vec<OwnerReference>>,
    /// The API server limits these to 256 KiB.
    annotations: Option<BTreeMap<String, String>>,
}

fn metadata<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<ObjectMeta, D::Error> {
    let all = Metadata::deserialize(deserializer)?;
    let controller = all.owner_references.into_iter().flatten().find(|owner| owner.controller == Some(true));
    let is_ours = |(key, value): &(String, String)| {
        key.split_once('/').is_some_and(|(domain, _)| domain == GROUP) && value.len() <= ANNOTATION_BYTES_MAX
    };
    let ours = |all: BTreeMap<_, _>| all.into_iter().filter(is_ours).take(ANNOTATIONS_MAX).collect();
    Ok(ObjectMeta {
        name: all.name,
        namespace: all.namespace,
        uid: all.uid,
        generation: all.generation,
        resource_version: all.resource_version,
        creation_timestamp: all.creation_timestamp,
        deletion_timestamp: all.deletion_timestamp,
        owner_references: controller.map(|owner| vec![owner]),
        annotations: all.annotations.map(ours),
        ..ObjectMeta::default()
    })
}

impl<K: Resource, Spec, Status> Resource for Lean<K, Spec, Status> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(kind: &K::DynamicType) -> Cow<'_, str> {
        K::kind(kind)
    }

    fn group(kind: &K::DynamicType) -> Cow<'_, str> {
        K::group(kind)
    }

    fn version(kind: &K::DynamicType) -> Cow<'_, str> {
        K::version(kind)
    }

    fn plural(kind: &K::DynamicType) -> Cow<'_, str> {
        K::plural(kind)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_crds::DtKvKeyspace;
    use kube::ResourceExt;

    #[test]
    fn what_has_no_limit_is_not_parsed() {
        let owner = |uid: &str| json!({"apiVersion": "v1", "kind": "A", "name": "a", "uid": uid, "controller": uid == "c"});
        // These labels and fields are invalid, so parsing them would fail.
        let metadata = json!({
            "name": "carts", "labels": {"a": 1}, "managedFields": 2, "finalizers": 3,
            "ownerReferences": [owner("b"), owner("c")],
            "annotations": {"dtkv.dev/a": "kept", "dtkv.dev/b": "x".repeat(2_000), "example.com/c": "foreign"},
        });
        let text = json!({"metadata": metadata, "spec": {"clusterRef": {"name": "orders"}}}).to_string();
        let object = serde_json::from_str::<Lean<DtKvKeyspace>>(&text).expect("JSON").parse().expect("valid");
        assert_eq!(object.annotations().keys().collect::<Vec<_>>(), ["dtkv.dev/a"]);
        assert_eq!(object.owner_references().iter().map(|owner| &owner.uid).collect::<Vec<_>>(), ["c"]);
        let named: Named<DtKvKeyspace> = serde_json::from_str(&text).expect("JSON");
        assert_eq!(named.spec.cluster_ref.name.as_deref(), Some("orders"));
    }

    #[test]
    fn an_invalid_object_does_not_fail_its_list() {
        let object: Lean<DtKvKeyspace> =
            serde_json::from_value(json!({"metadata": {"name": "carts"}, "spec": {"shards": -1}}))
                .expect("JSON");
        assert_eq!(object.name_any(), "carts");
        assert!(object.parse().is_none());
    }
}
