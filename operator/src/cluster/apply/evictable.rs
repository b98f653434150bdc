//! Lets the cluster autoscaler remove machines that run nodes. By default it does not evict pods with an unknown
//! controller. It evicts like `kubectl drain`, so it respects the disruption budget.

use super::super::objects::Objects;
use super::in_place;
use crate::api::Namespaced;
use crate::cluster::problems::api_server::{ApiRequest, Refusals};
use crate::machines::Machines;
use dtkv_operator_decide::observed::NodeId;
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::json;
use std::collections::BTreeSet;

/// Volumes to read at the same time.
const CONCURRENCY_MAX: usize = 16;
const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// Annotates as safe to evict the pods whose volume can attach to another machine. An existing value stays.
pub(super) async fn reconcile(
    api: &Namespaced,
    machines: &Machines,
    objects: &mut Objects,
    refusals: &mut Refusals,
) {
    let is_open = |pod: &Pod| !pod.annotations().contains_key(SAFE_TO_EVICT);
    let volume = |id: &NodeId| {
        objects.volumes.get(id)?.spec.as_ref()?.volume_name.clone().filter(|name| !name.is_empty())
    };
    let ask = |(id, volume): (NodeId, String)| async move {
        (machines.is_portable(&volume).await == Some(true)).then_some(id)
    };
    let open = objects.pods.iter().filter(|(_, pod)| is_open(pod));
    let asked: Vec<_> = open.filter_map(|(id, _)| Some(ask((*id, volume(id)?)))).collect();
    let answers: Vec<Option<NodeId>> = stream::iter(asked).buffer_unordered(CONCURRENCY_MAX).collect().await;
    let portable: BTreeSet<NodeId> = answers.into_iter().flatten().collect();
    let annotate = in_place::change(api, &mut objects.pods, |id, pod| {
        let change = || json!({"metadata": {"annotations": {SAFE_TO_EVICT: "true"}}});
        (portable.contains(&id) && is_open(pod)).then(change)
    });
    let _ = refusals.attempt(ApiRequest::Evictable, annotate).await;
}
