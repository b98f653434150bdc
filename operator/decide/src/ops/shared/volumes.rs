//! Volumes that are bound before their pods are scheduled: the storage driver chooses their zone, and nodes follow. A
//! new node is removed if its volume is in a useless zone; `failures` limits how often.

use super::zones;
use crate::decision::OperationKind;
use crate::draft::Draft;
use crate::observed::{Binding, NodeId};
use crate::ops::OperationState;
use crate::policy::ZoneRule;
use crate::step::Step;
use std::collections::BTreeSet;

/// Whether the pod of a new node has to wait for its volume, which determines the zone.
pub fn is_awaiting_zone(draft: &Draft, id: NodeId) -> bool {
    let cluster = draft.cluster();
    let node = &cluster.nodes[&id];
    let lacks_zone = node.object.as_ref().is_some_and(|object| object.zone.is_none());
    let is_new = draft.facts.nodes.get(&id).is_some_and(|facts| facts.blank) && node.pod.is_none();
    // CRDs older than the operator do not allow a zone to be set later. Then the pod runs without one.
    let is_refused = draft.memory.zones.contains_key(&id);
    if !lacks_zone || !is_new || is_refused || cluster.zones.is_empty() {
        return false;
    }
    match node.volume.as_ref().map(|volume| volume.binding) {
        Some(Binding::Awaited) => true,
        Some(Binding::Bound) => zones::are_zones_the_same(cluster),
        Some(Binding::Open) | None => false,
    }
}

/// Whether volumes that are still being created may be in a zone that is needed. The choice of a surplus node depends
/// on it.
pub fn may_bring_zone(draft: &Draft, staying: &[NodeId]) -> bool {
    let policy = &draft.cluster().policy;
    let (coming, there): (Vec<NodeId>, Vec<NodeId>) =
        staying.iter().copied().partition(|id| is_awaiting_zone(draft, *id));
    let zones: BTreeSet<String> = there.into_iter().filter_map(|id| draft.facts.zone_of(id)).collect();
    !coming.is_empty() && policy.zones == ZoneRule::Required && zones.len() < policy.replicas as usize
}

/// Whether a node never had a replica, and its volume is in a zone where its pod can never run.
pub fn is_stranded(draft: &Draft, id: NodeId) -> bool {
    let cluster = draft.cluster();
    let node = &cluster.nodes[&id];
    let is_waiting = node.pod.as_ref().is_none_or(|pod| pod.terminating || pod.unplaced_since.is_some());
    let is_elsewhere = node.volume.as_ref().is_some_and(|volume| {
        !volume.zones.is_empty() && !cluster.zones.is_empty() && volume.zones.is_disjoint(&cluster.zones)
    });
    draft.facts.nodes[&id].blank && is_waiting && is_elsewhere
}

/// Whether a node never had a replica and shares its zone with another, although each replica needs its own zone.
pub fn is_redundant(draft: &Draft, id: NodeId) -> bool {
    let cluster = draft.cluster();
    let bound = cluster.nodes[&id].volume.as_ref().and_then(|volume| volume.zone.clone());
    let chosen = || if cluster.scheduling.do_volumes_choose { draft.facts.zone_of(id) } else { None };
    let Some(zone) = bound.or_else(chosen) else { return false };
    let is_required = cluster.policy.zones == ZoneRule::Required;
    let mut others = draft.facts.staying().filter(|other| *other != id);
    is_required
        && draft.facts.nodes[&id].blank
        && others.any(|other| draft.facts.zone_of(other).as_ref() == Some(&zone))
}

/// Begins to remove an empty node because of its volume.
pub fn give_up(draft: &mut Draft, node: NodeId, why: &str) -> OperationState {
    if !draft.facts.most_answer(node) {
        return OperationState::Idle;
    }
    let remedy = "a storage class with volumeBindingMode: WaitForFirstConsumer avoids this";
    draft.warn("VolumeMisplaced", format!("node {node} is empty and is removed: {why}; {remedy}"));
    let step = Step::SetOffline { node, offline: true };
    draft.begin(OperationKind::ScaleOut, format!("give up node {node}"), step)
}
