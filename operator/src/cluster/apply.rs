//! Keeps Services, configuration, the disruption budget and the metadata of all other objects in their desired state,
//! independently of any operation. Each object is read and compared first, so that an unchanged one is not written.

mod evictable;
mod in_place;
mod metadata;
pub mod optional;
mod owned;
pub mod volume_requests;

pub use metadata::retain_volumes;

use super::build::Blueprint;
use super::objects::Objects;
use super::observe::configs_in_use;
use crate::api::{Kind, Namespaced};
use crate::failure::Failure;
use dtkv_crds::names;
use dtkv_operator_decide::decision::Decision;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::Value;

/// Applies services, configuration, and the labels and owners of nodes and volume claims.
///
/// # Errors
/// The first failure, after all have been tried: the API server refuses or does not answer, or an object with
/// one of our names belongs to someone else.
pub async fn apply(
    api: &Namespaced,
    blueprint: &Blueprint<'_>,
    objects: &mut Objects,
) -> Result<(), Failure> {
    let peers = ensure(api, objects, &blueprint.peers_service()).await;
    let service = objects.service.as_ref();
    let client = ensure_with(api, objects, &blueprint.client_service(), service, true).await;
    let client = client.map(|applied| objects.service = applied.or(objects.service.take()));
    // Kubernetes has assigned addresses to the service by now.
    let blueprint = &blueprint.clone().with_ipv6(objects.is_ipv6());
    let config = config(api, blueprint, objects).await;
    let metadata = metadata::reconcile(api, blueprint, objects).await;
    peers.and(client).and(config).and(metadata)
}

/// Applies the PodDisruptionBudget that the decision asks for, or deletes it if the decision has none.
pub async fn disruption_budget(
    api: &Namespaced,
    blueprint: &Blueprint<'_>,
    objects: &Objects,
    decision: &Decision,
) -> Result<(), Failure> {
    let name = names::disruption_budget(&objects.cluster.name_any());
    let live = api.get::<PodDisruptionBudget>(&name).await?;
    let is_whole = decision.groups.healthy == decision.groups.total;
    match (decision.min_available, live) {
        (Some(number), live) => {
            let number = if is_whole { number } else { number.max(counted_as_healthy(live.as_ref())) };
            let budget = blueprint.disruption_budget(number);
            ensure_with(api, objects, &budget, live.as_ref(), true).await.map(drop)
        }
        (None, Some(live)) if controller(&live) == Some(objects.uid()) => {
            api.delete::<PodDisruptionBudget>(&name, live.metadata.uid.as_deref()).await
        }
        (None, _) => Ok(()),
    }
}

/// How many pods Kubernetes considers healthy. Kubernetes may notice later than the operator that a pod is no longer
/// ready. So while a group is unhealthy, the budget must cover all these pods, or it would allow one eviction too many.
fn counted_as_healthy(live: Option<&PodDisruptionBudget>) -> u32 {
    let healthy = live.and_then(|live| live.status.as_ref()).map_or(0, |status| status.current_healthy);
    u32::try_from(healthy).unwrap_or(0)
}

async fn config(api: &Namespaced, blueprint: &Blueprint<'_>, objects: &Objects) -> Result<(), Failure> {
    let live = api.get::<ConfigMap>(&names::config(&objects.cluster.name_any())).await?;
    let data = live.as_ref().and_then(|live| live.data.clone()).unwrap_or_default();
    let wanted = blueprint.config_map(configs_in_use(objects, &data, blueprint));
    let is_equal = wanted.data.as_ref() == Some(&data);
    ensure_with(api, objects, &wanted, live.as_ref(), is_equal).await.map(drop)
}

async fn ensure<K: Kind + Serialize>(api: &Namespaced, objects: &Objects, wanted: &K) -> Result<(), Failure> {
    let live = api.get::<K>(&wanted.name_any()).await?;
    ensure_with(api, objects, wanted, live.as_ref(), true).await.map(drop)
}

/// Applies `wanted` if it differs from `live`, and returns the applied object. Fields that the operator no longer wants
/// are found through `managedFields`; if those are missing, the caller's `is_equal` is used instead.
pub(super) async fn ensure_with<K: Kind + Serialize>(
    api: &Namespaced,
    objects: &Objects,
    wanted: &K,
    live: Option<&K>,
    is_equal: bool,
) -> Result<Option<K>, Failure> {
    let Some(live) = live else { return api.apply(wanted).await.map(Some) };
    check_owner(live, objects)?;
    let wanted_json = json(wanted);
    let live_json = json(live);
    let has_stale_fields = owned::has_stale_fields(live.meta(), &wanted_json).unwrap_or(!is_equal);
    if !has_stale_fields && is_subset_of(&wanted_json, &live_json) {
        return Ok(None);
    }
    api.apply(wanted).await.map(Some)
}

/// Refuses to touch an object that has our name but another owner. If it belongs to a deleted cluster, it will soon be
/// garbage-collected; otherwise the user must decide.
fn check_owner<K: Resource<DynamicType = ()>>(live: &K, objects: &Objects) -> Result<(), Failure> {
    let owner = controller(live);
    let is_of_cluster = live.labels().get(names::LABEL_CLUSTER) == Some(&objects.cluster.name_any());
    match owner {
        Some(uid) if uid == objects.uid() => Ok(()),
        None if is_of_cluster => Ok(()),
        Some(_) if is_of_cluster => Err(Failure::Waiting(format!(
            "{} {} of a deleted cluster with the same name still exists",
            K::kind(&()),
            live.name_any()
        ))),
        _ => Err(Failure::Foreign(format!(
            "{} {} does not belong to this cluster; delete it, or give the cluster another name",
            K::kind(&()),
            live.name_any()
        ))),
    }
}

/// The uid of the controller that an object belongs to.
pub(crate) fn controller<K: Resource>(object: &K) -> Option<&str> {
    let owners = object.meta().owner_references.iter().flatten();
    owners.filter(|owner| owner.controller == Some(true)).map(|owner| owner.uid.as_str()).next()
}

pub(super) fn json(object: &impl Serialize) -> Value {
    serde_json::to_value(object).unwrap_or_default()
}

/// Whether `wanted` is a subset of `live`. `live` may have more fields, such as defaults and additions by other
/// controllers.
pub(super) fn is_subset_of(wanted: &Value, live: &Value) -> bool {
    match (wanted, live) {
        (Value::Object(wanted), Value::Object(live)) => {
            wanted.iter().all(|(name, value)| live.get(name).is_some_and(|live| is_subset_of(value, live)))
        }
        // A list keyed by name: other managers may add items, and the API server keeps them.
        (Value::Array(wanted), Value::Array(live)) if wanted.iter().all(|item| item["name"].is_string()) => {
            wanted.iter().all(|wanted| live.iter().any(|live| is_subset_of(wanted, live)))
        }
        (Value::Array(wanted), Value::Array(live)) => {
            wanted.len() == live.len()
                && wanted.iter().zip(live).all(|(wanted, live)| is_subset_of(wanted, live))
        }
        _ => wanted == live,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn defaults_and_additions_of_others_are_no_difference() {
        let wanted = json!({"a": 1, "list": [{"x": 1}], "map": {"k": "v"}});
        let live = json!({"a": 1, "b": 2, "list": [{"x": 1, "y": 2}], "map": {"k": "v", "other": "w"}});
        assert!(is_subset_of(&wanted, &live));
        let ports = |ports: &[(&str, u16)]| -> Value {
            ports.iter().map(|(name, port)| json!({"name": name, "port": port})).collect()
        };
        let ours = ports(&[("client", 9332)]);
        assert!(is_subset_of(&ours, &ports(&[("theirs", 80), ("client", 9332)])));
        assert!(!is_subset_of(&ours, &ports(&[("theirs", 80), ("client", 9333)])));
        for different in [
            json!({"a": 2, "list": [{"x": 1}], "map": {"k": "v"}}),
            json!({"a": 1, "list": [], "map": {"k": "v"}}),
            json!({"a": 1, "list": [{"x": 1}], "map": {"k": "w"}}),
            json!({"a": 1, "list": [{"x": 1}], "map": {}}),
            json!({"list": [{"x": 1}], "map": {"k": "v"}}),
        ] {
            assert!(!is_subset_of(&wanted, &different), "{different}");
        }
    }
}
