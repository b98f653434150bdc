//! Measures how long a plan takes, and how far it is from the fewest moves possible. Prints a table.

use dtkv_operator_decide::observed::{LayoutNode, NodeId};
use dtkv_operator_decide::placement::{
    Between, Picture, Placed, Site, initial_layout, layout_record, plan_leaders, plan_replicas,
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
    let mut picture = picture(nodes / 2, nodes, 4_096, 3);
    picture.groups.iter_mut().for_each(|(id, group)| group.keyspace = Some((id - 1) / shards));
    let begin = Instant::now();
    let moves = plan_replicas(&picture, &Between::default(), usize::MAX).moves.len();
    std::hint::black_box(plan_leaders(&picture, usize::MAX));
    let time = begin.elapsed();
    let least = fewest(&picture);
    println!(
        "| {nodes} | 4096 | keyspaces of {shards} shards, with leaders | {time:.1?} | {moves} | {least} |"
    );
}

fn scale_out(old: u64, nodes: u64, groups: u32, zones: u64, by_bytes: bool) {
    let picture = Picture { by_bytes, ..picture(old, nodes, groups, zones) };
    let begin = Instant::now();
    let plan = plan_replicas(&picture, &Between::default(), usize::MAX);
    let time = begin.elapsed();
    let least = fewest(&picture);
    let moves = plan.moves.len();
    let what = if by_bytes { "bytes" } else { "replicas" };
    println!(
        "| {nodes} | {groups} | from {old} nodes, {zones} zones, by {what} | {time:.1?} | {moves} | {least} |"
    );
}

fn leaders(nodes: u64, groups: u32) {
    let mut picture = picture(nodes, nodes, groups, 3);
    for group in picture.groups.values_mut() {
        group.leader = group.voters.first().copied();
    }
    let led = |node| picture.groups.values().filter(|group| group.leader == Some(node)).count();
    let share = groups as usize / nodes as usize + 1;
    let least: usize = picture.sites.keys().map(|node| led(*node).saturating_sub(share)).sum();
    let begin = Instant::now();
    let transfers = plan_leaders(&picture, usize::MAX).len();
    let time = begin.elapsed();
    println!("| {nodes} | {groups} | leaders, all with the lowest id | {time:.1?} | {transfers} | {least} |");
}

/// A lower bound for the moves of any plan: the replicas that nodes have beyond the mean.
fn fewest(picture: &Picture) -> usize {
    let total: usize = picture.groups.values().map(|group| group.voters.len()).sum();
    let mean = total.div_ceil(picture.sites.len());
    let count = |node: &NodeId| picture.groups.values().filter(|group| group.voters.contains(node)).count();
    picture.sites.keys().map(|node| count(node).saturating_sub(mean)).sum()
}

fn picture(old: u64, nodes: u64, groups: u32, zones: u64) -> Picture {
    let zone = |node: NodeId| (zones > 0).then(|| format!("zone-{}", node % zones));
    let at = |node| LayoutNode { node, zone: zone(node), replicas: 0, leaders: 0 };
    let record = layout_record((1, groups), 3, (1..=old).map(at).collect(), ZoneRule::Preferred);
    let layout = record.and_then(|record| initial_layout(&record)).unwrap_or_default();
    let placed = layout.into_iter().map(|group| {
        let bytes = u64::from(group.group_id % 97) << 20;
        let voters = group.members.into_iter().collect();
        (
            group.group_id,
            Placed {
                voters,
                leader: Some(group.preferred_leader),
                bytes,
                memory: bytes,
                movable: true,
                replicas: 3,
                ..Placed::default()
            },
        )
    });
    let site = |node| Site {
        zone: zone(node).unwrap_or_default(),
        keeps: true,
        open: true,
        leads: true,
        is_full: false,
        priority: 1,
        ..Site::default()
    };
    Picture {
        sites: (1..=nodes).map(|node| (node, site(node))).collect(),
        groups: placed.collect(),
        rule: ZoneRule::Preferred,
        tolerance_percent: 0,
        by_bytes: false,
    }
}
