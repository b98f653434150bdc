//! Measures how long a plan takes, and how far it is from the fewest moves possible. Prints a table.

use dtkv_operator_decide::observed::{LayoutNode, NodeId};
use dtkv_operator_decide::placement::{
    GroupInput, MoveScope, NodeInput, PlacementInput, initial_layout, layout_record, plan_leaders,
    plan_replicas,
};
use dtkv_operator_decide::policy::ZoneRule;
use std::time::Instant;

fn main() {
    println!("| nodes | groups | case | time | moves | at least |");
    println!("|---|---|---|---|---|---|");
    for (old, nodes, groups) in [(3, 5, 64), (27, 30, 1_000), (90, 100, 10_000), (50, 100, 10_000)] {
        for (zones, by_bytes) in [(0, false), (3, false), (0, true), (3, true)] {
            scale_out(old, nodes, groups, zones, by_bytes);
        }
    }
    leaders(100, 10_000);
    for (nodes, shards) in [(6, 4), (6, 64), (100, 4), (100, 64)] {
        keyspaces(nodes, shards);
    }
}

/// Plans for a cluster with the maximum number of shards, after its nodes have doubled.
fn keyspaces(nodes: u64, shards: u32) {
    let mut placement_input = placement_input(nodes / 2, nodes, 4_096, 3);
    placement_input.groups.iter_mut().for_each(|(id, group)| group.keyspace = Some((id - 1) / shards));
    let begin = Instant::now();
    let moves = plan_replicas(&placement_input, &MoveScope::default(), usize::MAX).moves.len();
    std::hint::black_box(plan_leaders(&placement_input, usize::MAX));
    let time = begin.elapsed();
    let least = fewest(&placement_input);
    println!(
        "| {nodes} | 4096 | keyspaces of {shards} shards, with leaders | {time:.1?} | {moves} | {least} |"
    );
}

fn scale_out(old: u64, nodes: u64, groups: u32, zones: u64, by_bytes: bool) {
    let placement_input = PlacementInput { by_bytes, ..placement_input(old, nodes, groups, zones) };
    let begin = Instant::now();
    let plan = plan_replicas(&placement_input, &MoveScope::default(), usize::MAX);
    let time = begin.elapsed();
    let least = fewest(&placement_input);
    let moves = plan.moves.len();
    let what = if by_bytes { "bytes" } else { "replicas" };
    println!(
        "| {nodes} | {groups} | from {old} nodes, {zones} zones, by {what} | {time:.1?} | {moves} | {least} |"
    );
}

fn leaders(nodes: u64, groups: u32) {
    let mut placement_input = placement_input(nodes, nodes, groups, 3);
    for group in placement_input.groups.values_mut() {
        group.leader = group.voters.first().copied();
    }
    let led = |node| placement_input.groups.values().filter(|group| group.leader == Some(node)).count();
    let share = groups as usize / nodes as usize + 1;
    let least: usize = placement_input.nodes.keys().map(|node| led(*node).saturating_sub(share)).sum();
    let begin = Instant::now();
    let transfers = plan_leaders(&placement_input, usize::MAX).len();
    let time = begin.elapsed();
    println!("| {nodes} | {groups} | leaders, all with the lowest id | {time:.1?} | {transfers} | {least} |");
}

/// A lower bound for the moves of any plan: the replicas that nodes have beyond the mean.
fn fewest(placement_input: &PlacementInput) -> usize {
    let total: usize = placement_input.groups.values().map(|group| group.voters.len()).sum();
    let mean = total.div_ceil(placement_input.nodes.len());
    let count =
        |node: &NodeId| placement_input.groups.values().filter(|group| group.voters.contains(node)).count();
    placement_input.nodes.keys().map(|node| count(node).saturating_sub(mean)).sum()
}

fn placement_input(old: u64, nodes: u64, groups: u32, zones: u64) -> PlacementInput {
    let zone = |node: NodeId| (zones > 0).then(|| format!("zone-{}", node % zones));
    let at = |node| LayoutNode { node, zone: zone(node), replicas: 0, leaders: 0 };
    let record = layout_record((1, groups), 3, (1..=old).map(at).collect(), ZoneRule::Preferred);
    let layout = record.and_then(|record| initial_layout(&record)).unwrap_or_default();
    let placed = layout.into_iter().map(|group| {
        let bytes = u64::from(group.group_id % 97) << 20;
        let voters = group.members.into_iter().collect();
        (
            group.group_id,
            GroupInput {
                voters,
                leader: Some(group.preferred_leader),
                bytes,
                memory: bytes,
                movable: true,
                replicas: 3,
                ..GroupInput::default()
            },
        )
    });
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
        groups: placed.collect(),
        rule: ZoneRule::Preferred,
        tolerance_percent: 0,
        by_bytes: false,
    }
}
