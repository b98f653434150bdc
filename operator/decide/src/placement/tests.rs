use super::*;
use crate::observed::{GroupId, LayoutNode, NodeId};
use crate::policy::ZoneRule;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// Nodes spread over zones, with groups on those in `used`.
fn placement_input(
    nodes: u64,
    used: &[NodeId],
    groups: u32,
    replicas: u32,
    zones: u64,
    rule: ZoneRule,
) -> PlacementInput {
    let zone = |node: NodeId| (zones > 0).then(|| format!("zone-{}", node % zones));
    let at = |node: &NodeId| LayoutNode { node: *node, zone: zone(*node), replicas: 0, leaders: 0 };
    let record = layout_record((1, groups), replicas, used.iter().map(at).collect(), rule).unwrap();
    let placed = |group: &dtkv_client::placement::GroupPlacement| GroupInput {
        voters: group.members.iter().copied().collect(),
        leader: Some(group.preferred_leader),
        bytes: 1 << 20,
        memory: 1 << 20,
        replicas: replicas as usize,
        movable: true,
        ..GroupInput::default()
    };
    let node_input = |node| NodeInput {
        zone: zone(node).unwrap_or_default(),
        keeps_replicas: true,
        open: true,
        leads: true,
        is_full: false,
        priority: 1,
        ..NodeInput::default()
    };
    PlacementInput {
        nodes: (1..=nodes).map(|node| (node, node_input(node))).collect(),
        groups: initial_layout(&record)
            .unwrap()
            .iter()
            .map(|group| (group.group_id, placed(group)))
            .collect(),
        rule,
        tolerance_percent: 0,
        by_bytes: true,
    }
}

fn counts(placement_input: &PlacementInput) -> BTreeMap<NodeId, usize> {
    let mut counts: BTreeMap<NodeId, usize> = placement_input.nodes.keys().map(|node| (*node, 0)).collect();
    for node in placement_input.groups.values().flat_map(|group| &group.voters) {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

fn apply(placement_input: &mut PlacementInput, moves: &[Move]) {
    for one in moves {
        let group = placement_input.groups.get_mut(&one.group).unwrap();
        assert!(group.voters.remove(&one.from), "{one:?} leaves a node that it is not on");
        assert!(group.voters.insert(one.to), "{one:?} goes where it is");
        if group.leader == Some(one.from) {
            group.leader = group.voters.first().copied();
        }
    }
}

fn all(nodes: u64) -> Vec<NodeId> {
    (1..=nodes).collect()
}

#[test]
fn new_nodes_get_their_share_with_the_fewest_moves() {
    let mut placement_input = placement_input(5, &all(3), 40, 3, 0, ZoneRule::Preferred);
    let plan = plan_replicas(&placement_input, &MoveScope::default(), usize::MAX);
    assert_eq!(plan.moves.len(), 48, "24 for each of the two new nodes");
    apply(&mut placement_input, &plan.moves);
    assert_eq!(counts(&placement_input).into_values().collect::<BTreeSet<_>>(), BTreeSet::from([24]));
    assert!(plan.after < plan.before);
}

#[test]
fn a_scale_out_takes_few_unnecessary_moves() {
    for (zones, by_bytes) in [(0, false), (3, false), (0, true), (3, true)] {
        let mut placement_input = placement_input(30, &all(27), 1_000, 3, zones, ZoneRule::Preferred);
        placement_input.by_bytes = by_bytes;
        placement_input.groups.iter_mut().for_each(|(id, group)| group.bytes = u64::from(id % 97) << 20);
        let moves = plan_replicas(&placement_input, &MoveScope::default(), usize::MAX).moves.len();
        assert!((280..=315).contains(&moves), "{moves} moves give 100 replicas to each of three new nodes");
    }
}

#[test]
fn a_drained_node_is_replaced_in_another_zone_than_the_rest() {
    let mut placement_input = placement_input(6, &all(6), 12, 3, 3, ZoneRule::Required);
    placement_input.nodes.get_mut(&1).unwrap().keeps_replicas = false;
    let planner = Planner::new(&placement_input);
    for (id, group) in placement_input.groups.iter().filter(|(_, group)| group.voters.contains(&1)) {
        let to = planner.best_target(*id, Some(1), |_| false).unwrap();
        assert_eq!(to, 4, "the other node of the zone, for group {id} on {:?}", group.voters);
    }
}

#[test]
fn two_zones_are_refused_where_three_are_required() {
    let nodes = [(1, "a"), (2, "a"), (3, "b")];
    let at =
        |(node, zone): (u64, &str)| LayoutNode { node, zone: Some(zone.into()), replicas: 0, leaders: 0 };
    let nodes: Vec<LayoutNode> = nodes.into_iter().map(at).collect();
    assert!(layout_record((1, 4), 3, nodes.clone(), ZoneRule::Required).is_err());
    assert!(layout_record((1, 4), 3, nodes, ZoneRule::Preferred).is_ok());
}

#[test]
fn a_layout_that_differs_from_its_record_is_refused() {
    let at = |node| LayoutNode { node, zone: None, replicas: 0, leaders: 0 };
    let mut record = layout_record((1, 4), 3, (1..=4).map(at).collect(), ZoneRule::Preferred).unwrap();
    record.nodes[0].replicas = 7;
    assert!(matches!(initial_layout(&record), Err(InitialError::Differs { .. })));
}

#[test]
fn a_full_disk_takes_nothing() {
    let mut placement_input = placement_input(4, &all(3), 9, 3, 0, ZoneRule::Preferred);
    let new = placement_input.nodes.get_mut(&4).unwrap();
    new.capacity = 100 << 20;
    new.headroom.disk_bytes = Some(1 << 20);
    assert_eq!(plan_replicas(&placement_input, &MoveScope::default(), usize::MAX).moves, []);
}

#[test]
fn leaders_are_handed_along_a_chain() {
    let group = |voters: [NodeId; 2], leader| GroupInput {
        voters: voters.into(),
        leader: Some(leader),
        replicas: 2,
        movable: true,
        ..GroupInput::default()
    };
    let groups = [group([1, 2], 1), group([1, 2], 1), group([1, 2], 1), group([2, 3], 2), group([2, 3], 2)];
    let node_input = || NodeInput { keeps_replicas: true, open: true, leads: true, ..NodeInput::default() };
    let placement_input = PlacementInput {
        nodes: (1..=3).map(|node| (node, node_input())).collect(),
        groups: (1..).zip(groups).collect(),
        ..PlacementInput::default()
    };
    let transfers = plan_leaders(&placement_input, 8);
    let mut led = BTreeMap::from([(1, 3), (2, 2), (3, 0)]);
    for one in &transfers {
        *led.get_mut(&one.from).unwrap() -= 1;
        *led.get_mut(&one.to).unwrap() += 1;
    }
    assert!(led.values().all(|count| (1..=2).contains(count)), "{led:?} after {transfers:?}");
}

proptest! {
    #[test]
    fn keyspaces_end_evenly_without_undoing_each_other(new in 0u64..6, groups in 1u32..60, shards in 1u32..17) {
        let mut placement_input = placement_input(3 + new, &all(3), groups, 3, 0, ZoneRule::Preferred);
        placement_input.groups.iter_mut().skip(3).for_each(|(id, group)| group.keyspace = Some(id / shards));
        let rests = (0..8 * groups).any(|_| {
            let moves = plan_replicas(&placement_input, &MoveScope::default(), 1).moves;
            apply(&mut placement_input, &moves);
            let transfer = plan_leaders(&placement_input, 1).first().copied().filter(|_| moves.is_empty());
            transfer.inspect(|one| placement_input.groups.get_mut(&one.group).unwrap().leader = Some(one.to));
            moves.is_empty() && transfer.is_none()
        });
        prop_assert!(rests);
        for keyspace in (0..=groups / shards).map(Some).chain([None]) {
            let mut part = placement_input.clone();
            part.groups.retain(|_, group| keyspace.is_none() || group.keyspace == keyspace);
            let counts = counts(&part);
            prop_assert!(counts.values().max().unwrap() - counts.values().min().unwrap() <= 1, "{:?}", counts);
        }
    }

    #[test]
    fn a_plan_ends_evenly_and_is_not_followed_by_another(
        old in 3u64..9, new in 0u64..4, groups in 1u32..60, zones in 0u64..4, required in any::<bool>(),
        tolerance in prop_oneof![Just(0u32), Just(10)],
    ) {
        let rule = if required && zones == 3 { ZoneRule::Required } else { ZoneRule::Preferred };
        let mut placement_input = placement_input(old + new, &all(old), groups, 3, zones, rule);
        placement_input.tolerance_percent = tolerance;
        let before: Vec<GroupId> = Planner::new(&placement_input).misplaced().collect();
        let plan = plan_replicas(&placement_input, &MoveScope::default(), usize::MAX);
        prop_assert_eq!(&plan, &plan_replicas(&placement_input, &MoveScope::default(), usize::MAX));
        prop_assert!(plan.after <= plan.before + 1e-9);
        apply(&mut placement_input, &plan.moves);
        let after: Vec<GroupId> = Planner::new(&placement_input).misplaced().collect();
        prop_assert!(after.len() <= before.len(), "zones got worse: {:?}", after);
        prop_assert_eq!(plan_replicas(&placement_input, &MoveScope::default(), usize::MAX).moves, vec![]);
        if zones < 2 && tolerance == 0 {
            let counts = counts(&placement_input);
            let (least, most) = (counts.values().min().unwrap(), counts.values().max().unwrap());
            prop_assert!(most - least <= 1, "{:?}", counts);
        }
    }

    #[test]
    fn planning_again_after_each_move_makes_as_many(groups in 1u32..40, new in 1u64..3) {
        let mut placement_input = placement_input(4 + new, &all(4), groups, 3, 0, ZoneRule::Preferred);
        let at_once = plan_replicas(&placement_input, &MoveScope::default(), usize::MAX).moves.len();
        let mut one_by_one = 0;
        while let Some(next) = plan_replicas(&placement_input, &MoveScope::default(), 1).moves.first().copied() {
            apply(&mut placement_input, &[next]);
            one_by_one += 1;
            prop_assert!(one_by_one <= at_once + 2);
        }
        prop_assert!(one_by_one + 2 >= at_once);
    }

    #[test]
    fn leaders_end_evenly(nodes in 3u64..8, groups in 1u32..50) {
        let mut placement_input = placement_input(nodes, &all(nodes), groups, 3, 0, ZoneRule::Preferred);
        for group in placement_input.groups.values_mut() {
            group.leader = group.voters.first().copied();
        }
        // A plan hands each group over once, so a second plan may find more transfers.
        for _ in 0..8 {
            for one in plan_leaders(&placement_input, usize::MAX) {
                let group = placement_input.groups.get_mut(&one.group).unwrap();
                prop_assert_eq!(group.leader, Some(one.from));
                prop_assert!(group.voters.contains(&one.to));
                group.leader = Some(one.to);
            }
        }
        prop_assert_eq!(plan_leaders(&placement_input, usize::MAX), vec![]);
        let led = |node| placement_input.groups.values().filter(|group| group.leader == Some(node)).count();
        let led: Vec<usize> = (1..=nodes).map(led).collect();
        prop_assert!(led.iter().max().unwrap() - led.iter().min().unwrap() <= 2, "{:?}", led);
    }
}

#[test]
fn groups_are_not_misplaced_by_unknown_zones() {
    let mut placement_input = placement_input(4, &[1, 2, 3], 4, 3, 3, ZoneRule::Required);
    for node_input in placement_input.nodes.values_mut().take(2) {
        node_input.zone = String::new();
        node_input.is_zone_unknown = true;
    }
    assert_eq!(Planner::new(&placement_input).misplaced().count(), 0);
    assert!(plan_zones(&placement_input, 9).moves.is_empty());
    placement_input.nodes.values_mut().for_each(|node_input| node_input.is_zone_unknown = false);
    assert_eq!(Planner::new(&placement_input).misplaced().count(), 4);
}
