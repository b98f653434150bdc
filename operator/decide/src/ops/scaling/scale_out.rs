//! Adds nodes while there are fewer than specified. It first keeps nodes that are being removed and could stay, and
//! then creates new ones in the emptiest zones. With `spec.autoscale`, it also adds one when headroom is short.

use crate::decision::OperationKind::{Replace, ScaleOut};
use crate::decision::ProblemKind;
use crate::draft::{Draft, HeadroomCheck};
use crate::facts::NodeFacts;
use crate::observed::{AddedFor, NodeId};
use crate::ops::OperationState;
use crate::ops::shared::nodes::{can_stay, is_gone, object};
use crate::ops::shared::{failures, headroom, new_nodes, volumes, zones};
use crate::planted::{Mistake, has};
use crate::step::Step;
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let staying: Vec<NodeId> = draft.facts.staying().collect();
    let specified = draft.facts.wanted_nodes();
    if staying.len() < specified {
        let missing = specified - staying.len();
        let leaving = reusable(draft, missing);
        let kept = cancel_drains(draft, &leaving);
        let is_for_restore = draft.facts.nodes_for_restore() > draft.cluster().policy.nodes as usize;
        let reason = if is_for_restore { AddedFor::Restore } else { AddedFor::Specification };
        let made = create_nodes(draft, &staying, missing - leaving.len(), reason, None);
        if is_for_restore && matches!(made, OperationState::Working(_)) {
            draft.announce("NodeAdded", format!("the cluster grows to {specified} nodes for its backup"));
        }
        return kept.or(made);
    }
    // There are enough nodes, but not in enough zones: the only node of one was lost. Another one is created there,
    // and then `scale_in` removes one elsewhere.
    let can_swap = staying.len() > specified && staying.iter().any(|id| volumes::is_redundant(draft, *id));
    if zones::lacks_one(draft, &staying) && !can_swap {
        create_nodes(draft, &staying, 1, AddedFor::Zone, None)
    } else {
        add_for_headroom(draft, &staying)
    }
}

/// Autoscaling. Adds one node at a time, while all staying nodes serve and none is drained for a scale-in. A node that
/// finds no machine blocks only further nodes that it would make unnecessary.
fn add_for_headroom(draft: &mut Draft, staying: &[NodeId]) -> OperationState {
    let is_at_rest = |(id, node): (&NodeId, &NodeFacts)| {
        node.is_sound() != node.departing || new_nodes::lacks_machine(draft, *id)
    };
    let may_add = draft.cluster().policy.max_nodes.is_some_and(|most| staying.len() < most as usize)
        && staying.len() == draft.facts.wanted_nodes()
        && draft.facts.class_swap().is_none()
        && matches!(draft.headroom, HeadroomCheck::Short(_))
        && draft.facts.nodes.iter().all(is_at_rest);
    if !may_add {
        return OperationState::Idle;
    }
    let Some(node_demand) = headroom::node_demand(draft, &[]) else { return OperationState::Idle };
    let state = create_nodes(draft, staying, 1, AddedFor::Headroom, node_demand.zone);
    if matches!(state, OperationState::Working(_)) {
        draft.announce(
            "NodeAdded",
            format!("the cluster grows to {} nodes: {}", staying.len() + 1, node_demand.why),
        );
    }
    state
}

/// Nodes that are being removed and could stay: first those that still have the most replicas.
fn reusable(draft: &Draft, missing: usize) -> Vec<NodeId> {
    let nodes = draft.facts.nodes.keys().copied();
    let mut leaving: Vec<NodeId> = nodes.filter(|id| can_stay(draft, *id)).collect();
    leaving.sort_by_key(|id| Reverse(draft.facts.hosted.get(id).map_or(0, BTreeSet::len)));
    leaving.truncate(missing);
    leaving
}

fn cancel_drains(draft: &mut Draft, leaving: &[NodeId]) -> OperationState {
    let mut state = OperationState::Idle;
    for &node in leaving {
        draft.announce("DrainCancelled", format!("node {node} stays"));
        let step = Step::SetOffline { node, offline: false };
        state = state.or(draft.begin(ScaleOut, format!("keep node {node}"), step));
    }
    state
}

/// Creates nodes in the `needed_zone`, or else in the emptiest ones.
fn create_nodes(
    draft: &mut Draft,
    staying: &[NodeId],
    count: usize,
    reason: AddedFor,
    needed_zone: Option<String>,
) -> OperationState {
    if count == 0 {
        return OperationState::Idle;
    }
    if let Some(why) = failures::limit(draft) {
        return OperationState::NeedsUser(ProblemKind::NodesNeverServed, why);
    }
    let mut loads = zones::loads(draft, staying);
    let is_unsure = staying.iter().any(|id| draft.facts.is_zone_unknown(*id));
    // If volumes are bound immediately, the storage driver chooses the zone, and the node follows its volume.
    let chooses = !draft.cluster().scheduling.do_volumes_choose || has(Mistake::VolumesIgnored);
    let replaced = unreplaced(draft);
    let first = if has(Mistake::IdsReused) { 1 } else { draft.cluster().identity.next_node_id };
    let mut state = OperationState::Idle;
    for offset in 0..count {
        let node = first + offset as NodeId;
        let replaces = replaced.get(offset).copied();
        let lost = replaces.and_then(|node| draft.facts.zone_of(node));
        let emptiest = || zones::emptiest(&loads, lost.as_ref(), is_unsure);
        let zone = if chooses { needed_zone.clone().or_else(emptiest) } else { None };
        if let Some(load) = zone.as_ref().and_then(|zone| loads.get_mut(zone)) {
            load.0 += 1;
        }
        let (kind, reason) =
            if replaces.is_some() { (Replace, AddedFor::Replacement) } else { (ScaleOut, reason) };
        let mut addition = draft.facts.addition_for(reason);
        if reason == AddedFor::Headroom {
            addition.autoscaled_nodes = staying.len() as u32 + 1;
        }
        let step = Step::CreateNode { node, zone, replaces, addition };
        state = state.or(draft.begin(kind, format!("create node {node}"), step));
    }
    state
}

/// Nodes that have no successor yet, although they are lost or their claims were deleted.
fn unreplaced(draft: &Draft) -> Vec<NodeId> {
    let nodes = &draft.facts.nodes;
    let objects = nodes.keys().filter_map(|id| object(draft, *id));
    let taken: BTreeSet<NodeId> = objects.filter_map(|object| object.replaces).collect();
    let is_lost = |id: &NodeId| nodes[id].lost || nodes[id].claim_deleted || is_gone(draft, *id);
    nodes.keys().copied().filter(|id| nodes[id].departing && is_lost(id) && !taken.contains(id)).collect()
}

#[cfg(test)]
mod tests {
    use crate::decision::Truth;
    use crate::policy::{ReplaceRule, ZoneRule};
    use crate::simulation::{
        Event, Operator, World, assert_wanted, converge, converged, events, found_again, live_through, policy,
    };

    #[test]
    fn a_silent_node_stays_when_its_drain_is_cancelled() {
        let (mut world, mut operator) = converged(policy(4, 6, 3));
        let drain = |world: &mut World, on| world.objects.get_mut(&4).unwrap().drain_requested = on;
        drain(&mut world, true);
        converge(&mut world, &mut operator);
        world.part(4, world.now + 60, false);
        world.tick(3);
        drain(&mut world, false);
        events(&mut world, &mut operator, 10);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.objects.keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4]);
    }

    #[test]
    fn a_drained_node_stays_when_its_drain_is_cancelled() {
        let mut world = World::new(policy(4, 6, 3), 0, 7);
        let mut operator = Operator::new();
        live_through(&mut world, &mut operator, &[Event::Wait(30)]);
        world.objects.get_mut(&4).unwrap().drain_requested = true;
        converge(&mut world, &mut operator);
        assert_eq!(world.disk(4).unwrap().replicas.len(), 0);
        world.objects.get_mut(&4).unwrap().drain_requested = false;
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.objects.keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4]);
    }

    /// The only node of a zone loses its disk while the cluster shrinks: the remaining ones are enough by number, but
    /// not by zones.
    #[test]
    fn a_zone_that_lost_its_only_node_while_the_cluster_shrinks_gets_another() {
        let mut policy = policy(5, 4, 3);
        policy.zones = ZoneRule::Required;
        let mut world = World::new(policy, 3, 7);
        let mut operator = Operator::new();
        live_through(&mut world, &mut operator, &[Event::Wait(30)]);
        converge(&mut world, &mut operator);
        let zone = |id: u64| world.objects[&id].zone.clone();
        let alone = (1..=5).find(|id| (1..=5).filter(|other| zone(*other) == zone(*id)).count() == 1);
        let position = world.volumes.keys().position(|id| Some(*id) == alone).unwrap() as u8;
        let events = [Event::LoseVolume(position), Event::Nodes(3), Event::Wait(30)];
        live_through(&mut world, &mut operator, &events);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }

    #[test]
    fn a_successor_gets_another_zone_than_the_lost_node() {
        let mut world = World::new(policy(3, 4, 3), 4, 8);
        let mut operator = Operator::new();
        converge(&mut world, &mut operator);
        let zone = world.objects[&3].zone.clone();
        // Its machine is out of contact and takes no pods, but it still exists.
        world.policy.recovery.replace = ReplaceRule::WhenDown;
        world.policy.recovery.node_down = 30;
        live_through(&mut world, &mut operator, &[Event::Dead(2), Event::Wait(39)]);
        assert!(world.objects.contains_key(&4), "{:?}", world.objects.keys());
        assert_ne!(world.objects[&4].zone, zone);
    }

    #[test]
    fn a_waiting_pod_does_not_cause_another_node() {
        let (mut world, mut operator) = found_again(8);
        // Its nodes serve before the operator may read machines, ...
        live_through(&mut world, &mut operator, &[Event::Unreadable(200), Event::Wait(39)]);
        assert!(world.identity.bootstrapped && world.objects.values().all(|object| object.zone.is_none()));
        // ... and once it may, one of them waits for a machine.
        live_through(&mut world, &mut operator, &[Event::KillPod(0), Event::Full(250), Event::Wait(39)]);
        let zones: Vec<bool> = world.objects.values().map(|object| object.zone.is_some()).collect();
        assert_eq!(zones, [false, true, true]);
        world.places.full = 0;
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.volumes.keys().copied().collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn no_more_nodes_are_created_after_three_that_never_served() {
        let (mut world, mut operator) = converged(policy(3, 4, 3));
        world.places.vanishing = u64::MAX;
        world.policy.nodes = 4;
        let events_seen = events(&mut world, &mut operator, 200);
        assert!(events_seen.contains(&"NodesNeverServed"), "{events_seen:?}");
        assert_eq!((world.identity.next_node_id, world.objects.len()), (7, 3));
        // Another operator, which remembers nothing, creates no more either, and reports why.
        let mut operator = Operator::new();
        operator.epoch = 2;
        events(&mut world, &mut operator, 50);
        assert_eq!(world.identity.next_node_id, 7);
        let decision = operator.decide(&mut world);
        let degraded = decision.conditions.iter().find(|condition| condition.kind == "Degraded").unwrap();
        assert_eq!((degraded.status, degraded.reason), (Truth::True, "NodesNeverServed"));
        assert!(degraded.message.ends_with("back to false"), "{}", degraded.message);
        assert!(degraded.message.starts_with("nodes 4, 5, 6 were"), "{}", degraded.message);
        assert_eq!((decision.steps, decision.operation), (vec![], None), "it rests");
        world.places.vanishing = 0;
        events(&mut world, &mut operator, 50);
        assert_eq!(world.identity.next_node_id, 7);
        world.change_specification();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.identity.failed.len(), 0);
    }
}
