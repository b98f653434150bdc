//! Hands leaderships over until they are with the voters of the highest priority, and spread evenly among those.

use crate::decision::OperationKind::Leaders;
use crate::draft::Draft;
use crate::observed::{GroupId, NodeId, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::pods::pod;
use crate::placement::{Transfer, plan_leaders};
use crate::step::Step;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of transfers that begin in one reconcile.
pub const AT_ONCE: usize = 4;
/// The cooldown after a transfer: a group keeps its new leader for this long.
const COOLDOWN: Seconds = 60;

pub fn run(draft: &mut Draft) -> OperationState {
    let now = draft.cluster().now;
    draft.memory.transfers.retain(|_, at| now < *at + COOLDOWN);
    warn_of_unknown_zones(draft);
    let mut transfers = by_priority(draft);
    if transfers.is_empty() && draft.cluster().policy.rebalance.leaders && draft.is_calm() {
        transfers = plan(draft, AT_ONCE);
    }
    carry_out(draft, &transfers)
}

/// Warns of priorities for zones without a node. A misspelled zone would otherwise have no effect and go unnoticed.
fn warn_of_unknown_zones(draft: &mut Draft) {
    let nodes = draft.facts.placement_input.nodes.values();
    for zone in draft.cluster().policy.priorities.zones.keys() {
        if !nodes.clone().any(|node_input| node_input.zone == *zone || node_input.is_zone_unknown) {
            draft.warn(
                "UnknownZone",
                format!("spec.leaders.zonePriorities names {zone:?}, but no node is in this zone"),
            );
        }
    }
}

/// Whether a group keeps its leader, because the leader is new or pinned.
fn stays(draft: &Draft, group: GroupId) -> bool {
    draft.memory.transfers.contains_key(&group)
        || draft.facts.groups[&group].leader.is_some_and(|leader| leader.is_pinned)
}

/// Plans transfers to voters with a higher priority, and off cordoned machines. These do not wait until the whole
/// cluster has been healthy for `rebalance.calm`, only until the new leader has been ready for that long.
fn by_priority(draft: &Draft) -> Vec<Transfer> {
    let facts = draft.facts;
    let policy = &draft.cluster().policy;
    let nodes = &facts.placement_input.nodes;
    let is_steady = |node: NodeId| {
        let ready_since = pod(draft, node).and_then(|pod| pod.ready_since);
        ready_since.is_some_and(|since| draft.cluster().now >= since + policy.grace(policy.rebalance.calm))
    };
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for leader in facts.groups.values().filter_map(|group| group.leader) {
        *counts.entry(leader.node).or_default() += 1;
    }
    let mut transfers = Vec::new();
    for (&id, group) in facts.groups.iter().filter(|(id, _)| !stays(draft, **id)) {
        let Some(from) = group.leader.map(|leader| leader.node) else { continue };
        let Some(own) = nodes.get(&from) else { continue };
        // A cordoned node that has to keep leading some groups is not evicting, so the operator must transfer its other
        // groups.
        let leaves = facts.nodes[&from].cordoned && !draft.memory.evicting_since.contains_key(&from);
        let is_better = |to: &NodeId| {
            let node_input = nodes.get(to).filter(|node_input| node_input.leads);
            node_input.is_some_and(|node_input| leaves || node_input.priority > own.priority)
                && is_steady(*to)
        };
        let better = group.healthy.iter().copied().filter(is_better);
        if let Some(to) = better.min_by_key(|to| (Reverse(nodes[to].priority), counts.get(to).copied())) {
            *counts.entry(to).or_default() += 1;
            transfers.push(Transfer { group: id, from, to });
        }
    }
    transfers
}

/// Plans transfers for balance, except for groups that keep their leader or whose members change.
pub fn plan(draft: &Draft, limit: usize) -> Vec<Transfer> {
    let mut placement_input = draft.facts.after_moves(&draft.memory);
    for (id, group) in &mut placement_input.groups {
        group.movable &= !stays(draft, *id);
    }
    plan_leaders(&placement_input, limit)
}

/// Begins the first transfers of a plan.
pub fn carry_out(draft: &mut Draft, plan: &[Transfer]) -> OperationState {
    for one in plan.iter().take(AT_ONCE) {
        let step = Step::TransferLeader { group: one.group, leader: one.from, to: one.to };
        if draft.take(step) {
            draft.memory.transfers.insert(one.group, draft.cluster().now);
        }
    }
    match plan.len() {
        0 => OperationState::Idle,
        transfers => {
            OperationState::working(Leaders, format!("transfer the leadership of {transfers} groups"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::ZoneRule;
    use crate::simulation::{Disks, World, converge, converged, events, policy, with_zones};

    fn led(world: &World) -> [usize; 3] {
        [1, 2, 3].map(|node| world.groups.values().filter(|group| group.leader == Some(node)).count())
    }

    #[test]
    fn leaders_go_to_the_highest_priority_and_to_any_other_when_they_must() {
        let (mut world, mut operator) = converged(policy(3, 8, 3));
        world.policy.priorities.nodes = [(3, 0)].into();
        converge(&mut world, &mut operator);
        assert_eq!(led(&world), [4, 4, 0]);

        world.policy.rebalance.leaders = false;
        world.policy.priorities.nodes = [(1, 2), (3, 0)].into();
        events(&mut world, &mut operator, 40);
        assert_eq!(led(&world), [8, 0, 0], "priorities do not depend on balancing");

        world.sick.insert(1, u64::MAX);
        events(&mut world, &mut operator, 40);
        assert_eq!(led(&world), [0, 8, 0], "priorities count while a node is down");
    }

    #[test]
    fn a_zone_has_a_priority_unless_its_node_has_its_own() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::default());
        converge(&mut world, &mut operator);
        world.policy.priorities.zones = [(world.objects[&2].zone.clone().unwrap(), 2)].into();
        assert_eq!(events(&mut world, &mut operator, 40), Vec::<&str>::new());
        assert_eq!(led(&world), [0, 4, 0]);
        world.policy.priorities.nodes = [(2, 0)].into();
        world.policy.priorities.zones.insert("misspelled".into(), 2);
        assert!(events(&mut world, &mut operator, 60).contains(&"UnknownZone"));
        assert_eq!(led(&world), [2, 0, 2]);
    }

    #[test]
    fn a_pinned_leader_stays_until_its_pin_ends_or_its_node_restarts() {
        let (mut world, mut operator) = converged(policy(3, 6, 3));
        for (id, group) in &mut world.groups {
            group.leader = Some(3);
            world.pins.insert(*id, 3);
        }
        converge(&mut world, &mut operator);
        assert_eq!(led(&world), [0, 0, 6], "not for balance");
        world.policy.priorities.nodes = [(3, 0)].into();
        world.pins.remove(&1);
        converge(&mut world, &mut operator);
        assert_eq!(led(&world)[2], 5, "not for priorities");
        world.policy.revision = "r2".into();
        converge(&mut world, &mut operator);
        assert_eq!(led(&world)[2], 0);
    }

    #[test]
    fn a_node_that_receives_a_snapshot_gets_no_leaders() {
        let (mut world, operator) = converged(policy(3, 6, 3));
        world.policy.priorities.nodes = [(3, 2)].into();
        let mut seen = world.observe(operator.epoch, &Default::default());
        let transfers = |seen: &_| {
            let steps = crate::decide::decide(seen).steps;
            steps.iter().filter(|step| matches!(step, Step::TransferLeader { to: 3, .. })).count()
        };
        assert_eq!(transfers(&seen), 4);
        let mut peers = seen.groups.values_mut().filter_map(|group| group.leader.as_mut()?.peers.get_mut(&3));
        peers.next().unwrap().gets_snapshot = true;
        assert_eq!(transfers(&seen), 0);
    }
}
