//! Deletes the objects of nodes, and records their disks and zones.

use super::Executor;
use crate::cluster::{addition, identity, never_served};
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, DtKvNode, names};
use dtkv_operator_decide::observed::NodeId;
use kube::ResourceExt;
use serde_json::json;

impl Executor<'_> {
    /// Deletes a `DtKvNode`. A node that never served is first recorded as failed, so that the operator does not keep
    /// creating such nodes forever.
    pub(super) async fn delete_node(&self, node: NodeId, cluster: &mut DtKvCluster) -> Result<(), Failure> {
        let object = self.node(node)?;
        if let Some(generation) = never_served::failed_for(&object, cluster) {
            let record = |kept: &mut identity::PermanentRecord| {
                kept.record_failed(node, generation);
                Ok(())
            };
            // This fails if an older CRD lacks the field. The node then stays, and counts as failed by its presence.
            identity::change(self.api, cluster, record).await?;
        }
        self.api.delete::<DtKvNode>(&object.name_any(), object.metadata.uid.as_deref()).await
    }

    /// Records the incarnation of a node's disk. The `joined` annotation is set first, so a node whose annotation is
    /// still `false` has certainly never joined.
    pub(super) async fn record_incarnation(&self, node: NodeId, incarnation: &str) -> Result<(), Failure> {
        let object = self.node(node)?;
        if addition::read(&object).is_some_and(|addition| !addition.has_joined) {
            let annotations = json!({names::ANNOTATION_JOINED: "true"});
            let change = json!({"metadata": {"resourceVersion": object.resource_version(), "annotations": annotations}});
            let changed = self.api.merge::<DtKvNode>(&object.name_any(), &change).await?;
            self.nodes.lock().insert(node, changed);
        }
        self.record_in_node(node, None, Some(incarnation)).await
    }

    /// Sets or changes the zone of a node. Older CRDs forbid one or the other; the node then stays unchanged.
    pub(super) async fn set_zone(&self, node: NodeId, zone: &str) -> Result<(), Failure> {
        self.set(node, json!({"zone": zone})).await.map_err(|failure| forbidden_by_crd(node, zone, failure))
    }
}

/// Turns a validation error into a harmless failure, because nothing depends on the zone.
fn forbidden_by_crd(node: NodeId, zone: &str, failure: Failure) -> Failure {
    match &failure {
        Failure::Api { error, .. } if matches!(&**error, kube::Error::Api(status) if status.code == 422) => {
            Failure::Waiting(format!(
                "node {node} gets zone {zone} once the definitions (CRDs) of this version are installed"
            ))
        }
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::core::Status;

    #[test]
    fn a_zone_that_older_definitions_forbid_is_not_reported_as_a_refusal() {
        let answer = |code| {
            let answer = Status::failure("spec.zone cannot be changed", "Invalid").with_code(code);
            forbidden_by_crd(4, "a", Failure::api("patch", kube::Error::Api(answer.boxed())))
        };
        assert!(answer(422).is_harmless() && !answer(422).is_refusal());
        assert!(answer(403).is_refusal());
    }
}
