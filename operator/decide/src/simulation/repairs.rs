//! Repairs on nodes with little memory, and learners that fail.

use super::mistakes::assert_fails;
use super::*;
use crate::decide::decide;
use crate::decision::MoveStatus;
use crate::memory::MoveReason;
use crate::observed::{GroupId, NodeId};
use crate::planted::Mistake;
use crate::policy::RebalanceMode;
use crate::step::Step;

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 1_024 * MIB;

/// A cluster whose groups together take this percentage of the headroom of an empty node.
fn filled(nodes: u32, groups: u32, percent: u64) -> (World, Operator) {
    let (mut world, operator) = converged(policy(nodes, groups, 3));
    world.memory_limit = Some(LIMIT);
    world.policy.memory_limit = Some(LIMIT);
    world.policy.rebalance.back_off = 100_000;
    world.groups.values_mut().for_each(|group| group.bytes = 0);
    let bytes = world.headroom(1).memory_bytes.unwrap() / 100 * percent / u64::from(groups);
    world.groups.values_mut().for_each(|group| group.bytes = bytes);
    (world, operator)
}

/// Reconciles until this node has a pod.
fn await_pod(world: &mut World, operator: &mut Operator, node: NodeId) {
    while !world.pods.contains_key(&node) {
        events(world, operator, 1);
    }
}

fn set_limit(world: &mut World, node: NodeId, limit: u64) {
    world.pod_limits.insert(world.pods[&node].uid.clone(), limit);
}

fn voters(world: &World, id: GroupId) -> Vec<NodeId> {
    world.groups[&id].config.voters.iter().copied().collect()
}

/// Node 2 is lost, and its successor has too little memory for all groups.
fn with_small_successor() -> (World, Operator) {
    let (mut world, mut operator) = filled(3, 2, 60);
    world.happen(&Event::LoseVolume(1));
    await_pod(&mut world, &mut operator, 4);
    set_limit(&mut world, 4, LIMIT / 4);
    (world, operator)
}

#[test]
fn a_lost_node_is_replaced_by_one_of_the_same_size_that_is_nearly_full_afterwards() {
    for groups in [1, 4] {
        let (mut world, mut operator) = filled(3, groups, 90);
        world.happen(&Event::LoseVolume(1));
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        let data = world.data_bytes(4);
        let headroom = world.headroom(4).memory_bytes.unwrap();
        assert!(data >= 9 * headroom && !world.lacks_memory(4), "{data} {headroom}");
    }
}

#[test]
fn a_repair_that_fits_nowhere_says_what_is_missing_and_lets_the_successor_restart() {
    let (mut world, mut operator) = with_small_successor();
    assert!(events(&mut world, &mut operator, 300).contains(&"ReplicaFitsNowhere"));
    assert_eq!((world.identity.next_node_id, world.data_bytes(4)), (5, 0));
    let said = message(&operator.decide(&mut world), "Degraded");
    assert!(said.contains("n4 lacks") && said.contains("MiB of memory"), "{said}");

    let (mut world, mut operator) = with_small_successor();
    events(&mut world, &mut operator, 20);
    // A node that leads no group would be the first to restart.
    world.groups.values_mut().for_each(|group| group.leader = Some(3));
    world.policy.revision = "more memory".into();
    events(&mut world, &mut operator, 60);
    assert_eq!([1, 2].map(|id| voters(&world, id)), [[1, 3, 4]; 2]);
}

#[test]
fn a_node_is_added_for_a_repair_only_if_that_helps() {
    for is_enough in [false, true] {
        let (mut world, mut operator) = with_small_successor();
        world.policy.max_nodes = Some(9);
        world.policy.upgrade.automatic = false;
        if is_enough {
            world.policy.revision = "more memory".into();
        }
        events(&mut world, &mut operator, 200);
        let (next_node_id, third) = if is_enough { (6, 5) } else { (5, 2) };
        assert_eq!(world.identity.next_node_id, next_node_id);
        assert!(world.groups.values().all(|group| group.config.voters.contains(&third)));
    }
}

#[test]
fn groups_that_fit_nowhere_hold_up_no_other() {
    let (mut world, mut operator) = converged(policy(2, 12, 1));
    world.memory_limit = Some(64 * LIMIT);
    world.groups.iter_mut().for_each(|(id, group)| group.bytes = if *id < 12 { 200 * MIB } else { MIB });
    world.policy.nodes = 3;
    world.policy.rebalance.mode = RebalanceMode::Manual;
    await_pod(&mut world, &mut operator, 3);
    set_limit(&mut world, 3, LIMIT / 4);
    world.policy.replicas = 3;
    converge(&mut world, &mut operator);
    assert!((1..12).all(|id| voters(&world, id) == [1, 2]) && voters(&world, 12) == [1, 2, 3]);
}

#[test]
fn a_learner_that_cannot_load_is_removed_and_tried_again_with_more_headroom() {
    let (mut world, mut operator) = filled(3, 1, 50);
    world.happen(&Event::LoseVolume(1));
    await_pod(&mut world, &mut operator, 4);
    world.unload(4, 1);
    let reasons = events(&mut world, &mut operator, 100);
    assert_eq!(reasons.iter().filter(|reason| **reason == "ReplicaDidNotCatchUp").count(), 1);
    assert!(!world.groups[&1].config.names(4) && !world.has_replica(4, 1));
    assert!(message(&operator.decide(&mut world), "Degraded").contains("on n4 did not load"));

    world.unloaded.clear();
    world.volumes.get_mut(&4).unwrap().capacity *= 2;
    events(&mut world, &mut operator, 20);
    assert!(!world.groups[&1].config.names(4), "its node has no more memory than before");
    set_limit(&mut world, 4, 2 * LIMIT);
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn finds_a_learner_that_is_promoted_before_it_is_loaded() {
    let history = a_learner_that_cannot_load_is_removed_and_tried_again_with_more_headroom;
    assert_fails(Mistake::LoadingIgnored, "I1", history);
}

#[test]
fn a_group_does_not_grow_by_a_learner_that_cannot_load() {
    let (mut world, mut operator) = converged(policy(3, 1, 1));
    world.policy.rebalance.back_off = 100_000;
    let small = voters(&world, 1)[0] % 3 + 1;
    world.unload(small, 1);
    world.policy.replicas = 3;
    converge(&mut world, &mut operator);
    assert!(voters(&world, 1).len() == 2 && !world.groups[&1].config.names(small));
}

/// Node 4 has just become a learner of group 1, which it needs a snapshot of.
fn learning() -> (World, Operator) {
    let (mut world, mut operator) = filled(3, 1, 1);
    world.policy.rebalance.catch_up = 1_800;
    world.happen(&Event::LoseVolume(1));
    while !world.groups[&1].config.names(4) {
        world.tick(3);
        operator.reconcile(&mut world, usize::MAX);
    }
    world.fall_behind(4, 1);
    (world, operator)
}

#[test]
fn a_learner_is_removed_when_its_snapshot_stops_or_exceeds_the_limit() {
    let removed_after = |sent_per_second: u64| {
        let (mut world, mut operator) = learning();
        let memory = operator.decide(&mut world).memory;
        let mut cluster = world.observe(operator.epoch, &memory);
        (1..2_000).find(|second| {
            let leader = cluster.groups.get_mut(&1).unwrap().leader.as_mut().unwrap();
            let peer = leader.peers.get_mut(&4).unwrap();
            peer.gets_snapshot = true;
            peer.snapshot_sent = Some(second * sent_per_second);
            // The operator has no steady clock.
            cluster.now = if *second == 5 { cluster.now - 10 } else { cluster.now + 1 };
            let decision = decide(&cluster);
            cluster.memory = decision.memory;
            decision.steps.iter().any(|step| matches!(step, Step::ChangeMembership { .. }))
        })
    };
    assert!(matches!([0, 1].map(removed_after), [Some(60..80), Some(1_800..1_820)]));
}

#[test]
fn a_repair_goes_on_as_soon_as_its_node_is_back() {
    let (mut world, mut operator) = learning();
    world.sick.insert(4, world.now + 120);
    assert!(events(&mut world, &mut operator, 40).contains(&"ReplicaDidNotCatchUp"));
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn unloaded_voters_move_to_nodes_where_they_fit() {
    for count in [1, 2] {
        let (mut world, mut operator) = filled(5, 1, 85);
        world.policy.rebalance.mode = RebalanceMode::Manual;
        let small = voters(&world, 1)[..count].to_vec();
        for &node in &small {
            set_limit(&mut world, node, LIMIT / 2);
            world.unload(node, 1);
        }
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert!(small.iter().all(|node| !world.has_replica(*node, 1)));
    }
}

#[test]
fn an_unloaded_voter_waits_only_for_a_roll_out_that_will_load_it() {
    for (limit, is_automatic, moves) in
        [(LIMIT, true, false), (LIMIT, false, true), (LIMIT * 5 / 8, true, true)]
    {
        let (mut world, mut operator) = filled(4, 1, 85);
        let small = voters(&world, 1)[0];
        set_limit(&mut world, small, LIMIT / 2);
        world.unload(small, 1);
        world.policy.revision = "r2".into();
        world.policy.memory_limit = Some(limit);
        world.policy.upgrade.automatic = is_automatic;
        converge(&mut world, &mut operator);
        assert_eq!(!voters(&world, 1).contains(&small), moves, "{limit} {is_automatic}");
    }
}

#[test]
fn an_unloaded_voter_with_no_other_node_asks_for_one() {
    let (mut world, mut operator) = filled(3, 1, 50);
    set_limit(&mut world, 1, LIMIT / 4);
    world.unload(1, 1);
    converge(&mut world, &mut operator);
    let decision = operator.decide(&mut world);
    assert!(message(&decision, "Degraded").contains("no other node is left"), "{:?}", decision.conditions);
    assert!(
        message(&decision, "NodeNeeded").contains("group 1 lacks a replica"),
        "{:?}",
        decision.conditions
    );
    world.policy.max_nodes = Some(9);
    converge(&mut world, &mut operator);
    assert_eq!((voters(&world, 1), world.objects.len()), (vec![2, 3, 4], 4));
}

#[test]
fn an_unloaded_voter_that_fits_nowhere_does_not_stop_the_balancing() {
    let (mut world, mut operator) = filled(3, 6, 6);
    world.groups.get_mut(&1).unwrap().bytes = 400 * MIB;
    world.policy.nodes = 4;
    await_pod(&mut world, &mut operator, 4);
    set_limit(&mut world, 4, LIMIT / 2);
    world.unload(1, 1);
    converge(&mut world, &mut operator);
    assert!(voters(&world, 1) == [1, 2, 3] && world.disk(4).unwrap().replicas.len() >= 3);
}

#[test]
fn missing_voters_come_before_a_drain_and_before_balance() {
    for is_drain in [false, true] {
        let (mut world, mut operator) = converged(policy(6, 12, 3));
        world.objects.get_mut(&6).unwrap().drain_requested = is_drain;
        world.policy.nodes = 7;
        world.policy.rebalance.moves = 1;
        while world.groups.values().all(|group| group.config.learners.is_empty()) {
            events(&mut world, &mut operator, 1);
        }
        world.policy.replicas = 5;
        let start = world.now;
        while world.groups.values().any(|group| group.config.voters.len() < 5) {
            let moves = operator.reconcile(&mut world, usize::MAX).moves;
            let is_short = world.groups.values().any(|group| group.config.voters.len() < 4);
            let is_early = |it: &&MoveStatus| it.since > start && it.reason != MoveReason::Resize && is_short;
            assert_eq!(moves.iter().find(is_early), None);
            world.tick(3);
            assert!(world.now < start + 1_000);
        }
    }
}
