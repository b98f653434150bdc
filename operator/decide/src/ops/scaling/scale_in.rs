//! Begins to remove nodes while there are more than specified, if the remaining ones are enough.

use crate::decision::OperationKind::Drain;
use crate::decision::ProblemKind;
use crate::draft::{Draft, nodes};
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::ops::shared::capacity::{remaining, shortage};
use crate::ops::shared::nodes::object;
use crate::ops::shared::{volumes, zones};
use crate::planted::{Mistake, has};
use crate::policy::ZoneRule;
use crate::step::Step;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub fn run(draft: &mut Draft) -> OperationState {
    let staying: Vec<NodeId> = draft.facts.staying().collect();
    let surplus = staying.len().saturating_sub(draft.facts.wanted_nodes());
    if surplus == 0 {
        return OperationState::Idle;
    }
    if zones::lacks_one(draft, &staying) {
        return give_back(draft, &staying);
    }
    if volumes::may_bring_zone(draft, &staying) {
        return OperationState::Idle;
    }
    shrink(draft, &staying, surplus)
}

/// Removes a surplus node that shares its zone with another, so that a new volume may be created in the missing zone.
fn give_back(draft: &mut Draft, staying: &[NodeId]) -> OperationState {
    let redundant = staying.iter().rev().copied().find(|id| volumes::is_redundant(draft, *id));
    let Some(node) = redundant else { return OperationState::Idle };
    let why = "its volume was created in a zone that has a node, and another zone has none";
    volumes::give_up(draft, node, why)
}

fn shrink(draft: &mut Draft, staying: &[NodeId], surplus: usize) -> OperationState {
    let chosen = choose(draft, staying, surplus);
    let rest: BTreeSet<NodeId> = remaining(draft).filter(|id| !chosen.contains(id)).collect();
    if let Some(why) = shortage(draft, &rest) {
        return OperationState::NeedsUser(
            ProblemKind::ScaleInBlocked,
            format!("{} cannot be removed: {why}", nodes(chosen)),
        );
    }
    let mut state = OperationState::Idle;
    for node in chosen {
        if !draft.facts.nodes[&node].offline && draft.facts.most_answer(node) {
            draft.announce("Draining", format!("node {node} is drained and removed"));
            let step = Step::SetOffline { node, offline: true };
            state = state.or(draft.begin(Drain, format!("begin to drain node {node}"), step));
        }
    }
    state
}

/// Chooses the nodes to remove. The only node of a zone that `Required` needs comes last. Otherwise in this order:
/// 1. named by a person
/// 2. drained on request
/// 3. lost, or new and no successor of another node
/// 4. not the only node of a zone that the groups use to survive the loss of another
/// 5. not serving
/// 6. on a cordoned machine
/// 7. in the zone with the most nodes
/// 8. with the least data
/// 9. with the highest id
fn choose(draft: &Draft, staying: &[NodeId], surplus: usize) -> Vec<NodeId> {
    let planner = draft.planner();
    let policy = &draft.cluster().policy;
    let needed = policy.replicas as usize;
    let mut left: BTreeSet<NodeId> = staying.iter().copied().collect();
    let mut chosen = Vec::new();
    while chosen.len() < surplus {
        let mut zones: BTreeMap<Option<String>, usize> = BTreeMap::new();
        for id in &left {
            *zones.entry(draft.facts.zone_of(*id)).or_default() += 1;
        }
        let known = zones.keys().flatten().count();
        let rank = |id: &NodeId| {
            let node = &draft.facts.nodes[id];
            // A node whose zone is not known may be the only one there.
            let is_needed = match draft.facts.zone_of(*id) {
                None => known < needed,
                zone => zones[&zone] == 1 && known <= needed,
            };
            (
                is_needed && policy.zones == ZoneRule::Required,
                Reverse(object(draft, *id).is_some_and(|object| object.remove_first)),
                Reverse(node.offline),
                Reverse(
                    node.new && object(draft, *id).is_none_or(|object| object.replaces.is_none())
                        || node.lost,
                ),
                is_needed && !has(Mistake::RestartCostsZone),
                Reverse(!node.serving),
                Reverse(node.cordoned),
                Reverse(zones[&draft.facts.zone_of(*id)]),
                planner.bytes(*id),
                Reverse(*id),
            )
        };
        let Some(next) = left.iter().copied().min_by_key(rank) else { break };
        left.remove(&next);
        chosen.push(next);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use crate::decision::Truth;
    use crate::policy::ZoneRule;
    use crate::simulation::{
        Disks, Operator, World, assert_wanted, converge, converged, events, message, policy, with_zones,
        zones,
    };

    /// Six groups of 50 MiB on five nodes that have room for them on three, and for little else.
    fn crowded(node_bytes: u64) -> (World, Operator) {
        let mut policy = policy(5, 6, 3);
        policy.volume_bytes = node_bytes;
        let (mut world, mut operator) = converged(policy);
        world.groups.values_mut().for_each(|group| group.bytes = 50 << 20);
        converge(&mut world, &mut operator);
        world.policy.nodes = 3;
        (world, operator)
    }

    #[test]
    fn copies_on_old_disks_do_not_cancel_a_scale_in() {
        let (mut world, mut operator) = crowded(430 << 20);
        let reasons = events(&mut world, &mut operator, 100);
        assert!(reasons.contains(&"Draining") && !reasons.contains(&"DrainCancelled"), "{reasons:?}");
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }

    #[test]
    fn the_reason_against_a_scale_in_does_not_change_with_writes() {
        let (mut world, mut operator) = crowded(330 << 20);
        converge(&mut world, &mut operator);
        let decision = operator.decide(&mut world);
        let blocked =
            decision.conditions.iter().find(|condition| condition.kind == "ScaleInBlocked").unwrap();
        assert_eq!(blocked.status, Truth::True);
    }

    #[test]
    fn misplaced_volumes_limit_the_number_of_new_nodes() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::Together);
        for _ in 0..200 {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(3);
        }
        assert_eq!(world.history.violations, Vec::<String>::new());
        assert_eq!(world.identity.next_node_id, 7, "three nodes and three more tries");
        let said = message(&operator.decide(&mut world), "Degraded");
        assert!(said.contains("creates no more nodes"), "{said}");
        // The driver is repaired, and the specification changes.
        world.places.disks = Disks::ByNumber;
        world.change_specification();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(zones(&world).len(), 3);
    }

    #[test]
    fn an_unreachable_zone_limits_the_number_of_new_nodes() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::InTwoZones);
        for _ in 0..200 {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(3);
        }
        assert_eq!(world.history.violations, Vec::<String>::new());
        assert!(world.identity.next_node_id <= 7, "node {} would be next", world.identity.next_node_id);
    }

    #[test]
    fn nodes_without_volumes_can_be_removed() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::ByNumber);
        converge(&mut world, &mut operator);
        world.policy.nodes = 5;
        world.places.exhausted = u64::MAX;
        for _ in 0..20 {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(3);
        }
        assert_eq!(world.objects.len(), 5);
        world.policy.nodes = 3;
        converge(&mut world, &mut operator);
        assert_eq!(world.objects.len(), 3);
    }
}
