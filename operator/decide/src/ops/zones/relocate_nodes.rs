//! Moves empty nodes to another zone when no machine takes their pods, with exponential back-off. A node that was added
//! for the headroom of its zone stays there. Also deletes pending pods that are pinned to another zone than their node
//! has now, so that new ones are created.

use crate::draft::Draft;
use crate::memory::Tries;
use crate::observed::{Binding, NodeId, Pod, Process, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::zones;
use crate::planted::{Mistake, has};
use crate::policy::ZoneRule;
use crate::step::{PodDeletion, Step};
use std::collections::{BTreeMap, BTreeSet};

/// How long a pod waits for a machine in its zone, which an autoscaler may add.
const MACHINE_WAIT: Seconds = 300;
/// How long a pod waits in a zone where it can never run.
const UNUSABLE_ZONE_WAIT: Seconds = 15;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let is_waiting = |id: &NodeId| cluster.nodes.get(id).is_some_and(|node| !has_machine(node.pod.as_ref()));
    draft.memory.unplaced.retain(|id, _| is_waiting(id));
    if !cluster.scheduling.are_pods_pinned {
        return OperationState::Idle;
    }
    for &id in draft.facts.nodes.keys() {
        renew(draft, id);
    }
    // Move one node at a time, because the best zone for the next one depends on this move.
    draft.facts.nodes.keys().any(|id| relocate(draft, *id));
    OperationState::Idle
}

fn has_machine(pod: Option<&Pod>) -> bool {
    pod.is_some_and(|pod| !pod.terminating && pod.unplaced_since.is_none() && pod.zone.is_some())
}

/// The pod of a node, if it waits for a machine, and since when.
fn waiting<'a>(draft: &Draft<'a>, id: NodeId) -> Option<(&'a Pod, Seconds)> {
    if draft.memory.withdrawn.contains_key(&id) {
        return None;
    }
    let pod = draft.cluster().nodes[&id].pod.as_ref();
    let pod = pod.filter(|pod| !pod.terminating && pod.process == Process::Absent)?;
    Some((pod, pod.unplaced_since?))
}

fn given<'a>(draft: &Draft<'a>, id: NodeId) -> Option<&'a String> {
    let object = draft.cluster().nodes[&id].object.as_ref().filter(|object| !object.deleting)?;
    object.zone.as_ref()
}

/// Deletes a waiting pod that is pinned to the wrong zone.
fn renew(draft: &mut Draft, id: NodeId) {
    let (Some((pod, _)), Some(zone)) = (waiting(draft, id), given(draft, id)) else { return };
    // Waits first, because a webhook may pin every new pod, which would cause a loop.
    let is_due = draft.cluster().now >= pod.created + UNUSABLE_ZONE_WAIT;
    if is_due && pod.pinned_to.as_ref().is_some_and(|pinned| pinned != zone) {
        draft.take(Step::DeletePod { node: id, uid: pod.uid.clone(), why: PodDeletion::Misplaced });
    }
}

/// Moves an empty node to another zone once its pod has waited long enough.
fn relocate(draft: &mut Draft, id: NodeId) -> bool {
    let cluster = draft.cluster();
    let facts = &draft.facts.nodes[&id];
    let (Some((pod, since)), Some(current)) = (waiting(draft, id), given(draft, id)) else { return false };
    // Another zone helps neither a volume that is bound to one nor a volume that cannot be created.
    let is_free = cluster.nodes[&id]
        .volume
        .as_ref()
        .is_none_or(|volume| volume.zone.is_none() && volume.binding != Binding::Awaited);
    let helps_only_here = draft.facts.is_for_headroom(id)
        && cluster.zones.contains(current)
        && !has(Mistake::AddedNodesRelocated);
    if !facts.blank
        || helps_only_here
        || facts.departing
        || !is_free
        // The successor in a change of the storage class has to take over the replicas of its zone.
        || draft.facts.class_swap().is_some_and(|(_, new)| new == id)
        || pod.pinned_to.as_ref().is_some_and(|zone| zone != current)
    {
        return false;
    }
    let tries = draft.memory.unplaced.get(&id).cloned().unwrap_or_default();
    let first = if cluster.zones.contains(current) { MACHINE_WAIT } else { UNUSABLE_ZONE_WAIT };
    if cluster.now < since.max(tries.last) + zones::back_off(first, tries.count) {
        return false;
    }
    let mut tried = tries.zones;
    tried.insert(current.clone());
    let mut others = elsewhere(draft, id, current);
    if others.keys().all(|zone| tried.contains(zone)) {
        tried = BTreeSet::from([current.clone()]);
    }
    others.retain(|zone, _| !tried.contains(zone));
    let Some(zone) = zones::emptiest(&others, None, false) else { return false };
    let news = format!(
        "no machine in zone {current} takes the pod of node {id}, which is empty; the node moves to zone {zone}"
    );
    if !draft.take(Step::SetZone { node: id, zone }) {
        return false;
    }
    draft.take(Step::DeletePod { node: id, uid: pod.uid.clone(), why: PodDeletion::Misplaced });
    draft.announce("NodeMoved", news);
    let tries = Tries { count: tries.count + 1, last: cluster.now, zones: tried };
    draft.memory.unplaced.insert(id, tries);
    true
}

/// The other zones that a node may be in under the rule, with their loads.
fn elsewhere(draft: &Draft, id: NodeId, current: &String) -> BTreeMap<String, (usize, u64)> {
    let cluster = draft.cluster();
    let nodes = draft.facts.nodes.iter().filter(|(other, node)| **other != id && !node.departing);
    let others: Vec<NodeId> = nodes.map(|(other, _)| *other).collect();
    let taken: BTreeSet<String> = others.iter().filter_map(|other| draft.facts.zone_of(*other)).collect();
    let needed =
        if cluster.policy.zones == ZoneRule::Required { cluster.policy.replicas as usize } else { 0 };
    let volume = cluster.nodes[&id].volume.as_ref();
    let mut loads = zones::loads(draft, &others);
    loads.retain(|zone, _| {
        let is_usable = volume.is_none_or(|volume| volume.zones.is_empty() || volume.zones.contains(zone));
        let zones = taken.len() + usize::from(!taken.contains(zone));
        zone != current && is_usable && zones >= needed
    });
    loads
}

#[cfg(test)]
mod tests {
    use crate::decide::progress::STALLED_AFTER;
    use crate::policy::ZoneRule;
    use crate::simulation::{Disks, assert_wanted, converge, with_zones, zones};
    use crate::step::Step;
    use std::collections::BTreeSet;

    #[test]
    fn an_empty_node_without_a_machine_moves_to_another_zone() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::WithPods);
        world.places.closed.insert("zone-1".into(), u64::MAX);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert!(!zones(&world).contains("zone-1"), "{:?}", zones(&world));
        assert_eq!(world.identity.next_node_id, 4, "no volume is left behind");
    }

    #[test]
    fn an_empty_node_without_a_machine_moves_after_longer_pauses() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::WithPods);
        converge(&mut world, &mut operator);
        world.policy.nodes = 4;
        world.places.full = u64::MAX;
        let mut moves = Vec::new();
        for _ in 0..5_000 {
            let decision = operator.reconcile(&mut world, usize::MAX);
            let to = decision.steps.into_iter().filter_map(|step| match step {
                Step::SetZone { zone, .. } => Some(zone),
                _ => None,
            });
            moves.extend(to);
            world.tick(6);
        }
        assert!((8..=12).contains(&moves.len()), "{} moves in 500 minutes", moves.len());
        assert_eq!(moves[..3].iter().collect::<BTreeSet<_>>().len(), 3, "every zone is tried: {moves:?}");
        world.places.full = 0;
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }

    #[test]
    fn a_move_to_another_zone_without_a_machine_is_no_progress() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::WithPods);
        converge(&mut world, &mut operator);
        world.policy.nodes = 4;
        world.places.full = u64::MAX;
        let deadline = world.now + STALLED_AFTER + 60;
        while world.now < deadline {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(6);
        }
        assert!(operator.decide(&mut world).conditions.iter().any(|condition| condition.kind == "Stalled"));
    }

    #[test]
    fn a_node_without_a_machine_stays_in_a_required_zone() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::WithPods);
        world.places.closed.insert("zone-1".into(), u64::MAX);
        for _ in 0..1_000 {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(6);
        }
        assert_eq!((zones(&world).len(), world.identity.next_node_id), (3, 4));
        world.places.closed.clear();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}
