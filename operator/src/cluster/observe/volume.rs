//! Observes volume claims and the persistent volumes that they are bound to.

use super::super::identity;
use super::super::objects::Objects;
use super::super::storage::Claim;
use crate::context::Context;
use crate::machines::Machines;
use dtkv_crds::names;
use dtkv_operator_decide::observed::{Binding, NodeId, Process, Volume};
use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// The volumes of all nodes.
pub async fn volumes(context: &Context, objects: &Objects) -> BTreeMap<NodeId, Volume> {
    let topology_key = &objects.cluster.spec.placement.topology_key;
    let mut views = BTreeMap::new();
    let runs = |node: &NodeId| {
        let pod = objects.pods.get(node).map(|pod| super::pod::view(pod, &context.machines, topology_key));
        pod.is_some_and(|pod| pod.process == Process::Runs)
    };
    let home = identity::home(&objects.cluster);
    for (node, claim) in objects.volumes.iter().chain(&objects.unmarked_volumes) {
        let compared = Claim::of(claim, objects);
        views.insert(*node, view(claim, &compared, &home, runs(node), &context.machines, topology_key).await);
    }
    views
}

async fn view(
    claim: &PersistentVolumeClaim,
    compared: &Claim,
    home: &str,
    is_in_use: bool,
    machines: &Machines,
    topology_key: &str,
) -> Volume {
    let spec = claim.spec.clone().unwrap_or_default();
    let status = claim.status.clone().unwrap_or_default();
    let storage = |amounts: Option<&BTreeMap<String, Quantity>>| quantity::bytes(&amounts?.get("storage")?.0);
    let disk = spec.volume_name.as_deref().filter(|name| !name.is_empty());
    let known = match disk {
        Some(disk) => machines.affinity_of(disk).await,
        None => None,
    };
    let class = match spec.storage_class_name.as_deref() {
        Some(class) => machines.class(Some(class)).await,
        None => None,
    };
    let binding = match (disk, &known, &class) {
        (Some(_), Some(_), _) => Binding::Bound,
        (None, _, Some(class)) if class.binds_at_once => Binding::Awaited,
        _ => Binding::Open,
    };
    let affinity = known.flatten();
    let retired = identity::is_retired(claim);
    // A volume in use exists, even if the labels of its machine have changed. The machine of a retired volume does not
    // matter.
    let sought = if retired || is_in_use { None } else { affinity.as_ref() };
    let is_claim_lost = status.phase.as_deref() == Some("Lost");
    let (zone, zones) = match &affinity {
        Some(affinity) => zones(machines.zones_of(affinity, topology_key)),
        None => Default::default(),
    };
    Volume {
        uid: claim.uid().unwrap_or_default(),
        cluster_id: claim.annotations().get(names::ANNOTATION_CLUSTER_ID).cloned(),
        copied_from: identity::copied_from(claim, home),
        groups: identity::recorded_groups(claim),
        lacks_group_annotation: !claim.annotations().contains_key(names::ANNOTATION_GROUPS),
        retired,
        lost: is_claim_lost || sought.is_some_and(|affinity| machines.is_lost(affinity, topology_key)),
        terminating: claim.metadata.deletion_timestamp.is_some(),
        capacity: storage(status.capacity.as_ref()).unwrap_or_default(),
        requested: storage(spec.resources.as_ref().and_then(|all| all.requests.as_ref())).unwrap_or_default(),
        // If this is unknown, assume that it can grow; the API server refuses the change otherwise.
        expandable: spec.storage_class_name.is_some() && class.is_none_or(|class| class.is_expandable),
        zone,
        zones,
        binding,
        is_outdated: compared.is_outdated,
        is_unused: compared.is_unused,
        replaces: compared.record.replaces,
    }
}

/// The zone of a volume if it has exactly one, and all its zones if each of its machines has one.
fn zones(found: BTreeSet<Option<String>>) -> (Option<String>, BTreeSet<String>) {
    let all: BTreeSet<String> = found.iter().cloned().collect::<Option<_>>().unwrap_or_default();
    let only = if all.len() == 1 { all.first().cloned() } else { None };
    (only, all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_has_a_zone_when_all_its_machines_are_in_the_same() {
        let of = |found: &[Option<&str>]| {
            let (zone, all) = zones(found.iter().map(|zone| zone.map(str::to_owned)).collect());
            (zone, all.into_iter().collect::<String>())
        };
        assert_eq!(of(&[]), (None, String::new()));
        assert_eq!(of(&[Some("a")]), (Some("a".to_owned()), "a".to_owned()));
        assert_eq!(of(&[Some("a"), Some("b")]), (None, "ab".to_owned()));
        assert_eq!(of(&[Some("a"), None]), (None, String::new()));
    }
}
