//! Too few machines, quotas and full zones. No operation ends with fewer replicas or zones for a group than before.

use super::mistakes::assert_fails;
use super::*;
use crate::decision::{Condition, Decision, Truth};
use crate::observed::{AddedFor, GroupId, NodeId};
use crate::planted::Mistake;
use crate::step::Step;
use dtkv_checker::seeds;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};

const MIB: u64 = 1 << 20;

/// A change that a user or the growth of the data causes.
#[derive(Clone, Debug)]
enum Change {
    Restart,
    KillPod(u8),
    Evict(u8),
    Scale(u32),
    /// A pod restarts just as the cluster shrinks.
    ShrinkDuringRestart(u8),
    /// The nodes get tight.
    Fill,
    AddMachine(u8),
    OperatorDies(u8),
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        2 => Just(Change::Restart),
        1 => any::<u8>().prop_map(Change::KillPod),
        1 => any::<u8>().prop_map(Change::Evict),
        2 => (3..8_u32).prop_map(Change::Scale),
        1 => any::<u8>().prop_map(Change::ShrinkDuringRestart),
        2 => Just(Change::Fill),
        1 => any::<u8>().prop_map(Change::AddMachine),
        1 => any::<u8>().prop_map(Change::OperatorDies),
    ]
}

/// A cluster in three zones, which have no machine to spare.
fn crowded(nodes: u32, max_nodes: Option<u32>) -> (World, Operator) {
    let mut world = World::new(policy(nodes, 6, 3), 3, 1);
    let mut operator = Operator::new();
    world.memory_limit = Some(1024 * MIB);
    world.policy.max_nodes = max_nodes;
    converge(&mut world, &mut operator);
    world.groups.values_mut().for_each(|group| group.bytes = MIB);
    for pod in world.pods.values() {
        *world.places.machines.entry(pod.zone.clone().unwrap()).or_default() += 1;
    }
    (world, operator)
}

fn fill(world: &mut World) {
    world.groups.values_mut().for_each(|group| group.bytes = 95 * MIB);
}

/// The number of running voters of each group, and of their zones.
fn redundancy(world: &World) -> BTreeMap<GroupId, (usize, usize)> {
    let of = |id: GroupId| {
        let voters = world.live_voters(id);
        let zones: BTreeSet<_> = voters.iter().map(|node| &world.pods[node].zone).collect();
        (id, (voters.len(), zones.len()))
    };
    world.groups.keys().copied().map(of).collect()
}

/// Reconciles for this long. Half of the reconciles end after one step, so the conditions are checked between steps too.
fn work(world: &mut World, operator: &mut Operator, seconds: u64) -> Decision {
    let end = world.now + seconds;
    while world.now < end {
        let most = if world.random_below(2) == 0 { 1 } else { usize::MAX };
        let decision = operator.reconcile(world, most);
        let is_idle = decision.steps.is_empty() && decision.operation.is_none();
        world.tick(if is_idle { 10 } else { 2 });
    }
    assert_eq!(world.history.violations, Vec::<String>::new());
    operator.decide(world)
}

fn undergo(world: &mut World, operator: &mut Operator, changes: &[Change]) {
    for change in changes {
        let before = redundancy(world);
        match *change {
            Change::Restart => world.happen(&Event::Revision(true)),
            Change::KillPod(node) => world.happen(&Event::KillPod(node)),
            Change::Evict(first) => world.happen(&Event::Evict(first)),
            Change::Scale(nodes) => world.policy.nodes = nodes,
            Change::ShrinkDuringRestart(node) => {
                world.happen(&Event::KillPod(node));
                world.policy.nodes = 3;
            }
            Change::Fill => fill(world),
            Change::AddMachine(zone) => {
                *world.places.machines.get_mut(&format!("zone-{}", zone % 3)).unwrap() += 1
            }
            Change::OperatorDies(choice) => live_through(world, operator, &[Event::OperatorDies(choice)]),
        }
        work(world, operator, 450);
        assert_eq!(redundancy(world), before, "{change:?} has cost replicas or zones");
        let is_outdated =
            |node: &NodeId| world.runs(*node) && world.pods[node].revision != world.policy.revision;
        assert!(!world.pods.keys().any(is_outdated), "the rollout has not ended after {change:?}");
    }
}

fn find<'a>(decision: &'a Decision, kind: &str) -> Option<&'a Condition> {
    decision.conditions.iter().find(|condition| condition.kind == kind)
}

fn status_and_reason(decision: &Decision, kind: &str) -> (Truth, &'static str) {
    find(decision, kind).map(|condition| (condition.status, condition.reason)).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: seeds::at_least(32), max_shrink_iters: 60, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_operation_costs_a_replica_or_a_zone(
        nodes in 3..6_u32,
        max_nodes in prop::option::of(4..9_u32),
        spare_pods in prop::option::of(0..2_usize),
        changes in prop::collection::vec(change(), 1..7),
    ) {
        let (mut world, mut operator) = crowded(nodes, max_nodes);
        world.places.quota = spare_pods.map(|spare| nodes as usize + spare);
        undergo(&mut world, &mut operator, &changes);
    }
}

fn restart_beside_a_waiting_node(quota: Option<usize>) {
    let (mut world, mut operator) = crowded(3, Some(4));
    world.places.quota = quota;
    undergo(&mut world, &mut operator, &[Change::Fill]);
    assert!(world.objects.contains_key(&4) && !world.runs(4));
    assert_eq!(operator.decide(&mut world).min_available, Some(2), "evictions pass");
    let changes = [Change::Restart, Change::KillPod(0), Change::KillPod(1), Change::KillPod(2)];
    undergo(&mut world, &mut operator, &changes);
}

#[test]
fn a_waiting_node_takes_neither_the_machine_nor_the_quota_of_a_voter() {
    for quota in [None, Some(3), Some(4)] {
        restart_beside_a_waiting_node(quota);
    }
    assert_fails(Mistake::NewNodesCompete, "has cost replicas", || restart_beside_a_waiting_node(None));
}

#[test]
fn the_successor_of_a_lost_node_gets_its_place_before_a_node_of_another_zone() {
    let (mut world, mut operator) = crowded(3, None);
    world.places.machines.clear();
    world.places.quota = Some(3);
    world.policy.nodes = 4;
    work(&mut world, &mut operator, 60);
    let before = redundancy(&world);
    let lost = (1..=3).find(|node| world.objects[node].zone != world.objects[&4].zone).unwrap();
    world.volumes.get_mut(&lost).unwrap().terminating = true;
    world.end_pod(lost);
    for nodes in [4, 3] {
        world.policy.nodes = nodes;
        work(&mut world, &mut operator, 400);
        assert_eq!(redundancy(&world), before);
    }
    assert_wanted(&world, &mut operator);
}

fn shrink_while_each_pod_restarts() {
    for node in 0..4 {
        let (mut world, mut operator) = crowded(4, None);
        undergo(&mut world, &mut operator, &[Change::ShrinkDuringRestart(node)]);
        assert_wanted(&world, &mut operator);
    }
}

#[test]
fn a_scale_in_keeps_the_zone_of_a_pod_that_restarts() {
    shrink_while_each_pod_restarts();
    assert_fails(Mistake::RestartCostsZone, "has cost replicas or zones", shrink_while_each_pod_restarts);
}

#[test]
fn a_scale_in_does_not_begin_if_the_data_fits_only_into_another_zone() {
    let (mut world, mut operator) = crowded(6, None);
    world.groups.values_mut().for_each(|group| group.bytes = 140 * MIB);
    undergo(&mut world, &mut operator, &[Change::Scale(5)]);
    assert_eq!(status_and_reason(&operator.decide(&mut world), "ScaleInBlocked").0, Truth::True);
}

/// Only the last zone has no further machine.
fn grow_beside_a_full_zone() -> (World, Operator) {
    let (mut world, mut operator) = crowded(3, Some(9));
    world.places.machines.retain(|zone, _| zone == "zone-2");
    fill(&mut world);
    work(&mut world, &mut operator, 850);
    let mut zones: Vec<_> =
        world.objects.values().skip(3).filter_map(|object| object.zone.as_deref()).collect();
    zones.sort_unstable();
    assert_eq!(zones, ["zone-0", "zone-1", "zone-2"], "useless nodes were added");
    (world, operator)
}

#[test]
fn a_node_without_a_machine_stays_in_its_zone_and_is_tried_again() {
    assert_fails(Mistake::AddedNodesRelocated, "useless nodes", || drop(grow_beside_a_full_zone()));
    let (mut world, mut operator) = grow_beside_a_full_zone();
    let waiting = world.objects.keys().copied().find(|node| !world.runs(*node)).unwrap();
    assert_eq!(world.objects[&waiting].addition.unwrap().reason, AddedFor::Headroom);
    let decision = operator.decide(&mut world);
    assert!(message(&decision, "NodeNeeded").contains("waits for a machine in zone zone-2"));

    for has_pod in [false, true, false] {
        let decision = work(&mut world, &mut operator, 900);
        assert_eq!((world.pods.contains_key(&waiting), world.objects.len()), (has_pod, 6));
        assert_eq!(status_and_reason(&decision, "NodeNeeded"), (Truth::True, "AddingNode"));
        assert_eq!(
            (status_and_reason(&decision, "Ready").0, find(&decision, "Stalled")),
            (Truth::True, None)
        );
    }
    world.places.machines.clear();
    let decision = work(&mut world, &mut operator, 1_000);
    assert!(world.runs(waiting));
    assert_eq!(status_and_reason(&decision, "NodeNeeded").0, Truth::False);
}

#[test]
fn a_withdrawn_node_returns_only_if_it_is_needed() {
    let (mut world, mut operator) = crowded(3, Some(4));
    fill(&mut world);
    work(&mut world, &mut operator, 1_000);
    world.groups.values_mut().for_each(|group| group.bytes = MIB);
    world.places.machines.clear();
    work(&mut world, &mut operator, 2_000);
    assert!(world.objects.contains_key(&4) && !world.pods.contains_key(&4));
    world.policy.nodes = 4;
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn a_mistyped_number_of_nodes_can_be_taken_back() {
    for (is_full, kept) in [(false, 3), (true, 6)] {
        let (mut world, mut operator) = crowded(3, Some(12));
        world.places.machines.values_mut().for_each(|machines| *machines = 3);
        if is_full {
            fill(&mut world);
        }
        work(&mut world, &mut operator, 400);
        for (nodes, seconds) in [(12, 200), (3, 600)] {
            world.policy.nodes = nodes;
            work(&mut world, &mut operator, seconds);
            live_through(&mut world, &mut operator, &[Event::OperatorDies(0)]);
        }
        let ready = message(&operator.decide(&mut world), "Ready");
        assert_eq!((world.objects.len(), ready.contains("lower maxNodes")), (kept, is_full), "{ready}");
    }
}

#[test]
fn a_node_that_never_had_a_volume_leaves_no_claim() {
    let (mut world, mut operator) = crowded(3, None);
    world.places.disks = Disks::WithPods;
    for (nodes, claims) in [(9, 9), (3, 3)] {
        world.policy.nodes = nodes;
        work(&mut world, &mut operator, 200);
        assert_eq!(world.volumes.len(), claims);
    }
    assert_wanted(&world, &mut operator);
}

#[test]
fn nodes_without_a_record_stay() {
    let (mut world, mut operator) = crowded(5, Some(9));
    world.objects.values_mut().for_each(|object| object.addition = None);
    for nodes in [3, 7, 3] {
        world.policy.nodes = nodes;
        work(&mut world, &mut operator, 200);
    }
    assert_eq!(Vec::from_iter(world.objects.keys().copied()), [1, 2, 3, 4, 5]);
}

#[test]
fn a_cluster_stalls_only_after_ten_minutes_and_recovers_with_the_next_edit() {
    let (mut world, mut operator) = crowded(3, None);
    world.places.quota = Some(3);
    world.policy.nodes = 4;
    let decision = work(&mut world, &mut operator, 550);
    assert_eq!(
        (status_and_reason(&decision, "Progressing"), find(&decision, "Stalled")),
        ((Truth::False, "Waiting"), None)
    );
    let decision = work(&mut world, &mut operator, 100);
    assert!(message(&decision, "Stalled").contains("exceeded quota"), "{:?}", decision.conditions);
    world.change_specification();
    assert_eq!(find(&operator.decide(&mut world), "Stalled"), None);
    assert!(find(&work(&mut world, &mut operator, 650), "Stalled").is_some());
    world.places.quota = None;
    world.places.machines.clear();
    let created = operator.reconcile(&mut world, usize::MAX).steps;
    assert!(created.contains(&Step::CreatePod { node: 4 }));
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}
