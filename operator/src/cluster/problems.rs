//! Collects problems that only Kubernetes knows about, for the cluster's conditions: requests that the API server
//! refuses (`api_server`), pods that do not run (`pod`, aggregated by `nodes`), and volumes that do not grow.

pub mod api_server;
pub mod nodes;
pub mod oom_kill;
pub mod pod;

use super::apply::volume_requests::capacity;
use super::objects::Objects;
use api_server::{ApiRequest, Refusals};
use dtkv_operator_decide::observed::{Cause, Cluster, Obstacles};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use nodes::NodeProblems;

/// The obstacles of an observed cluster, updated with the problems that Kubernetes reports now.
pub fn obstacles(
    objects: &Objects,
    observed: &Cluster,
    refusals: &Refusals,
    of_nodes: &NodeProblems,
) -> Obstacles {
    let small = objects.volumes.iter().filter_map(|(node, claim)| {
        let why = resize_error(claim)?;
        // The error does not matter once the volume has the specified size.
        if capacity(claim).is_some_and(|has| has >= observed.policy.volume_bytes) {
            return None;
        }
        Some(Cause::new("VolumeResizeFailed", format!("the volume of node {node} does not grow: {why}")))
    });
    Obstacles {
        are_objects_refused: refusals.persistent_of(&ApiRequest::Objects).is_some(),
        refusals: refusals.persistent().collect(),
        faults: small.chain(of_nodes.persistent()).collect(),
        pods: of_nodes.text(),
        ..observed.obstacles.clone()
    }
}

/// The storage driver's error for a volume that it could not expand.
pub(super) fn resize_error(claim: &PersistentVolumeClaim) -> Option<String> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    let is_error = |kind: &str| matches!(kind, "ControllerResizeError" | "NodeResizeError");
    let error = conditions.find(|condition| is_error(&condition.type_) && condition.status == "True")?;
    Some(error.message.clone().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_resize_that_the_driver_fails_is_noticed() {
        let claim = |kind: &str, status: &str| {
            let condition = json!({"type": kind, "status": status, "message": "no space"});
            serde_json::from_value(json!({"status": {"conditions": [condition]}})).expect("a claim")
        };
        assert_eq!(resize_error(&claim("ControllerResizeError", "True")).as_deref(), Some("no space"));
        assert_eq!(resize_error(&claim("NodeResizeError", "True")).as_deref(), Some("no space"));
        assert_eq!(resize_error(&claim("NodeResizeError", "False")), None);
        assert_eq!(resize_error(&claim("Resizing", "True")), None);
    }
}
