//! Creates and restarts the pods of nodes.

use super::Executor;
use crate::api::Namespaced;
use crate::cluster::build::Blueprint;
use crate::failure::Failure;
use crate::machines::Machines;
use dtkv_crds::names;
use dtkv_operator_decide::observed::NodeId;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::Value;

impl Executor<'_> {
    /// Creates the pod of a node whose object exists.
    pub(super) async fn create_pod(&self, node: NodeId) -> Result<(), Failure> {
        let object = self.node(node)?;
        let pod = match self.earlier_placements.get(&node) {
            Some(placement) => self.blueprint.pod_with_placement(&object, placement),
            None => self.blueprint.pod(&object),
        };
        let pod =
            drop_requests_if_pinned(&self.context.machines, self.blueprint, pod, self.volumes.get(&node))
                .await;
        match create(self.api, self.blueprint, pod).await? {
            Some(_) => Ok(()),
            None => Err(Failure::Outdated(format!("the pod of node {node} already exists"))),
        }
    }

    /// Deletes a pod so that it is created again. A claim that was deleted since the observation, seconds ago, would go
    /// with the pod, and no precondition can name another object. So this reads the claim once more.
    pub(super) async fn restart_pod(&self, cluster: &str, node: NodeId, uid: &str) -> Result<(), Failure> {
        let claim = self.api.get::<PersistentVolumeClaim>(&names::volume(cluster, node)).await?;
        if claim.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some()) {
            return Err(Failure::Outdated(format!("the volume claim of node {node} is being deleted")));
        }
        self.api.delete::<Pod>(&names::node(cluster, node), Some(uid)).await
    }
}

/// Removes the default requests from a pod if its volume may pin it to one machine. If that machine lacked the capacity
/// for them, the node could not return.
pub(super) async fn drop_requests_if_pinned(
    machines: &Machines,
    blueprint: &Blueprint<'_>,
    pod: Value,
    claim: Option<&PersistentVolumeClaim>,
) -> Value {
    let volume = claim.and_then(|claim| claim.spec.as_ref()?.volume_name.as_deref());
    let Some(volume) = volume.filter(|name| !name.is_empty()) else { return pod };
    if machines.is_portable(volume).await == Some(true) {
        return pod;
    }
    blueprint.without_default_requests(pod.clone()).unwrap_or(pod)
}

/// Creates a pod, without the default requests if a quota or limit of the namespace forbids them.
async fn create(api: &Namespaced, blueprint: &Blueprint<'_>, pod: Value) -> Result<Option<Pod>, Failure> {
    let refusal = match api.create_from(&pod).await {
        Err(failure) if failure.is_denial() => failure,
        answer => return answer,
    };
    match blueprint.without_default_requests(pod) {
        Some(plain) => api.create_from(&plain).await.map_err(|_| refusal),
        None => Err(refusal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Metrics;
    use dtkv_crds::{DtKvCluster, DtKvClusterSpec};
    use http::{Request, Response};
    use k8s_openapi::api::core::v1::ResourceRequirements;
    use kube::Client;
    use kube::client::Body;
    use serde_json::json;

    /// An API server whose quota admits only pods without requests.
    fn full() -> Namespaced {
        let service = tower::service_fn(|request: Request<Body>| async {
            let body = request.into_body().collect_bytes().await.map_err(std::io::Error::other)?;
            let pod: Value = serde_json::from_slice(&body)?;
            let is_refused = !pod["spec"]["containers"][0]["resources"].is_null();
            let refusal =
                json!({"status": "Failure", "message": "exceeded quota", "reason": "Forbidden", "code": 403});
            let (code, answer) = if is_refused { (403, refusal) } else { (201, pod) };
            let mut response = Response::new(Body::from(answer.to_string().into_bytes()));
            *response.status_mut() = code.try_into().map_err(std::io::Error::other)?;
            Ok::<_, std::io::Error>(response)
        });
        Namespaced::new(Client::new(service, "shop"), "shop", Metrics::default())
    }

    #[tokio::test]
    async fn a_quota_that_has_no_room_for_the_operators_requests_keeps_no_pod_from_being_made() {
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
        let make = async |cluster: &DtKvCluster| {
            let blueprint = Blueprint::new(cluster, "dtkv/node");
            create(&full(), &blueprint, blueprint.pod(&blueprint.node(1, None, None))).await
        };
        let made = make(&cluster).await.expect("made").expect("a new one");
        assert_eq!(made.spec.expect("a specification").containers[0].resources, None);
        // The user's own requests are never removed.
        let requests = json!({"requests": {"memory": "1Gi"}});
        cluster.spec.resources = serde_json::from_value::<ResourceRequirements>(requests).expect("resources");
        let refusal = make(&cluster).await.expect_err("refused");
        assert!(refusal.to_string().contains("exceeded quota"), "{refusal}");
    }
}
