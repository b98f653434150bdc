//! The operator finishes what it begins, or says why not.

use crate::decide::decide;
use crate::decision::{Decision, Truth};
use crate::memory::Memory;
use crate::observed::{Cluster, GroupId, NodeId, Origin};
use crate::policy::RebalanceMode;
use crate::simulation::world::DiskReplica;
use crate::simulation::*;
use crate::step::Step;
use dtkv_client::keyspace::CATALOG_GROUP;

const MIB: u64 = 1 << 20;

fn says(decision: &Decision, kind: &str) -> (Truth, &'static str) {
    let found = decision.conditions.iter().find(|condition| condition.kind == kind).unwrap();
    (found.status, found.reason)
}

/// Reconciles every ten seconds.
fn wait(world: &mut World, operator: &mut Operator, seconds: u64) -> Decision {
    for _ in 0..seconds / 10 {
        operator.reconcile(world, usize::MAX);
        world.tick(10);
    }
    operator.decide(world)
}

fn most_elections(world: &mut World, operator: &mut Operator) -> u32 {
    world.groups.values_mut().for_each(|group| group.elections = 0);
    converge(world, operator);
    world.groups.values().map(|group| group.elections).max().unwrap()
}

#[test]
fn leaderships_do_not_circle_while_all_voters_of_a_group_are_drained() {
    let (mut world, mut operator) = lived(policy(6, 8, 3));
    for node in world.groups[&1].config.voters.clone() {
        world.objects.get_mut(&node).unwrap().remove_first = true;
    }
    world.policy.nodes = 3;
    world.policy.rebalance.moves = 1;
    for _ in 0..20 {
        events(&mut world, &mut operator, 1);
        let has_refuge =
            |id: &GroupId| world.live_voters(*id).iter().any(|node| !world.evicting.contains_key(node));
        assert!(world.groups.keys().all(has_refuge), "all voters of a group evict: {:?}", world.evicting);
    }
    assert!(most_elections(&mut world, &mut operator) <= 6);
    assert_wanted(&world, &mut operator);
}

#[test]
fn a_cordoned_machine_keeps_only_the_leaders_that_have_nowhere_to_go() {
    let (mut world, mut operator) = lived(policy(6, 8, 3));
    world.cordoned = world.groups[&1].config.voters.clone();
    assert!(most_elections(&mut world, &mut operator) <= 3);
    for (id, group) in &world.groups {
        let stays = world.cordoned.contains(&group.leader.unwrap());
        assert_eq!(stays, group.config.voters == world.cordoned, "group {id}");
    }
}

#[test]
fn a_leader_whose_followers_are_cordoned_hands_over_to_its_new_replica() {
    let (mut world, mut operator) = lived(policy(3, 8, 3));
    world.policy.nodes = 4;
    world.cordoned = [1, 2].into();
    let mut has_moved = false;
    for _ in 0..100 {
        for step in operator.reconcile(&mut world, usize::MAX).steps {
            assert!(
                !matches!(step, Step::TransferLeader { to, .. } if world.evicting.contains_key(&to)),
                "{step}"
            );
        }
        world.tick(3);
        has_moved |= world.groups.values().any(|group| !group.config.names(3));
    }
    assert!(has_moved, "no replica has left the only leader");
}

#[test]
fn only_a_blank_replica_is_destroyed_under_the_first_configuration() {
    for (matched, is_destroyed) in [(0, true), (7, false)] {
        let (mut world, mut operator) = converged(policy(4, 1, 3));
        let group = world.groups.get_mut(&1).unwrap();
        group.config.index = 0;
        let spare = (1..=4).find(|node| !group.config.names(*node)).unwrap();
        world.disk_mut(spare).unwrap().replicas.insert(1, DiskReplica { matched, ..DiskReplica::default() });
        events(&mut world, &mut operator, 2);
        assert_eq!(!world.has_replica(spare, 1), is_destroyed);
    }
}

/// Six nodes, each with four replicas of 100 MiB and with memory for no fifth.
fn nearly_full() -> (World, Operator) {
    let (mut world, operator) = converged(policy(6, 8, 3));
    world.groups.values_mut().for_each(|group| group.bytes = 100 * MIB);
    world.memory_limit = Some(640 * MIB);
    (world, operator)
}

#[test]
fn a_scale_in_or_drain_waits_for_enough_memory() {
    for is_drain in [false, true] {
        let (mut world, mut operator) = nearly_full();
        world.objects.get_mut(&6).unwrap().drain_requested = is_drain;
        world.policy.nodes = if is_drain { 6 } else { 5 };
        let decision = wait(&mut world, &mut operator, 100);
        assert!(message(&decision, "ScaleInBlocked").contains("memory"), "{:?}", decision.conditions);
        assert!(world.objects.values().all(|object| !object.offline));
        world.memory_limit = Some(1_024 * MIB);
        converge(&mut world, &mut operator);
        assert_eq!(world.objects.values().filter(|object| !object.offline).count(), 5);
        assert!((1..=6).all(|node| !world.lacks_memory(node)));
    }
}

#[test]
fn a_drain_stops_when_the_data_has_grown_and_lets_the_nodes_restart() {
    let (mut world, mut operator) = nearly_full();
    (world.policy.nodes, world.objects.get_mut(&6).unwrap().offline) = (5, true);
    world.policy.revision = "more memory".into();
    let decision = wait(&mut world, &mut operator, 450);
    assert!(message(&decision, "ScaleInBlocked").contains("memory"), "{:?}", decision.conditions);
    assert!((1..=5).all(|node| !world.lacks_memory(node) && world.pods[&node].revision == "more memory"));
}

#[test]
fn a_lost_replica_is_replaced_even_if_memory_gets_short() {
    let (mut world, mut operator) = converged(policy(3, 4, 3));
    world.groups.values_mut().for_each(|group| group.bytes = 100 * MIB);
    world.memory_limit = Some(570 * MIB);
    world.happen(&Event::LoseVolume(1));
    events(&mut world, &mut operator, 60);
    assert!(world.groups.keys().all(|id| world.live_voters(*id).len() == 3), "{:?}", world.groups);
}

#[test]
fn the_pod_of_an_empty_successor_does_not_open_the_budget() {
    let (mut world, mut operator) = lived(policy(3, 4, 3));
    world.happen(&Event::LoseVolume(1));
    for _ in 0..200 {
        operator.reconcile(&mut world, usize::MAX);
        world.tick(1);
        let mut drained = world.clone();
        drained.evict(0);
        assert_eq!(drained.history.violations, Vec::<String>::new());
    }
    assert!(world.groups.values().all(|group| !group.config.names(2)), "the node was not replaced");
}

#[test]
fn groups_with_too_few_voters_close_the_budget_and_those_with_keys_grow_first() {
    let (mut world, mut operator) = lived(policy(3, 4, 3));
    let ids: Vec<GroupId> = world.groups.keys().copied().collect();
    for &id in &ids {
        world.disks.values_mut().for_each(|disk| drop(disk.replicas.remove(&id)));
        world.seed(id, 1, 0, Origin::Backup("b".into()));
        world.groups.get_mut(&id).unwrap().bytes = if id >= CATALOG_GROUP { 9 * MIB } else { 0 };
    }
    world.tick(1);
    let decision = operator.decide(&mut world);
    assert_eq!((decision.groups.healthy, decision.groups.under_replicated), (0, ids.len() as u32));
    assert_eq!(says(&decision, "Degraded"), (Truth::True, "GroupsUnderReplicated"));
    assert!(message(&decision, "Degraded").contains("fewer than 3 voters"));
    let mut grown: Vec<GroupId> = Vec::new();
    for _ in 0..100 {
        let is_short = world.groups.values().any(|group| group.config.voters.len() < 3);
        let decision = operator.reconcile(&mut world, usize::MAX);
        assert!(!is_short || decision.min_available == Some(3));
        for step in decision.steps {
            grown.extend(if let Step::AddLearner { group, .. } = step { Some(group) } else { None });
        }
        world.tick(1);
    }
    assert!(grown[0] == CATALOG_GROUP && grown[..4].iter().all(|id| *id >= CATALOG_GROUP), "{grown:?}");
}

#[test]
fn a_learner_without_the_entry_that_added_it_has_not_caught_up_with_a_short_log() {
    let (mut world, mut operator) = converged(policy(3, 4, 3));
    world.policy.nodes = 4;
    let mut memory = Memory::default();
    while world.groups.values().all(|group| group.config.learners.is_empty()) {
        world.tick(3);
        memory = operator.reconcile(&mut world, usize::MAX).memory;
    }
    world.tick(3);
    let promotes = |matched: u64| {
        let mut cluster: Cluster = world.observe(operator.epoch, &memory);
        for leader in cluster.groups.values_mut().filter_map(|group| group.leader.as_mut()) {
            leader.commit = 12;
            leader.config.index = 12;
            let stored = |node: &NodeId| if *node == 4 { matched } else { 12 };
            leader.peers.iter_mut().for_each(|(node, peer)| peer.matched = stored(node));
        }
        let moves_on =
            |step: &Step| matches!(step, Step::ChangeMembership { .. } | Step::TransferLeader { .. });
        decide(&cluster).steps.iter().any(moves_on)
    };
    assert_eq!([0, 11, 12].map(promotes), [false, false, true]);
}

#[test]
fn work_without_progress_is_reported_with_its_cause_until_it_goes_on() {
    let (mut world, mut operator) = lived(policy(3, 4, 3));
    world.policy.revision = "bad".into();
    world.policy.upgrade.progress_deadline = 100_000;
    assert_eq!(says(&wait(&mut world, &mut operator, 550), "Progressing").0, Truth::True);
    let decision = wait(&mut world, &mut operator, 150);
    assert_eq!(says(&decision, "Progressing"), (Truth::False, "Stalled"));
    let event = decision.events.iter().find(|event| event.reason == "Stalled").expect("an event");
    assert!(event.warning && event.note.contains("waiting for"), "{event:?}");
    // A new operator knows only what the status says.
    let memory = Memory { progress: decision.memory.progress.clone(), ..Memory::default() };
    assert!(decide(&world.observe(operator.epoch, &memory)).events.contains(event));
    world.end_faults();
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn groups_that_look_unhealthy_before_every_move_stall_the_balancing() {
    let (mut world, mut operator) = lived(policy(3, 4, 3));
    world.policy.nodes = 6;
    world.policy.rebalance.mode = RebalanceMode::Manual;
    converge(&mut world, &mut operator);
    world.policy.rebalance.mode = RebalanceMode::Automatic;
    let mut decision = Decision::default();
    for _ in 0..62 {
        let mut cluster = world.observe(operator.epoch, &decision.memory);
        if !decide(&cluster).steps.is_empty() {
            let leaders = cluster.groups.values_mut().filter_map(|group| group.leader.as_mut());
            leaders.filter_map(|leader| leader.peers.values_mut().next()).for_each(|peer| peer.matched = 0);
        }
        decision = decide(&cluster);
        world.tick(10);
    }
    assert_eq!(says(&decision, "Progressing"), (Truth::False, "Stalled"));
    assert!(message(&decision, "Progressing").contains("to stay healthy"));
}

#[test]
fn slow_work_and_a_pause_are_no_stall() {
    let (mut world, mut operator) = lived(policy(3, 4, 3));
    world.policy.revision = "r2".into();
    world.policy.upgrade.min_ready = 400;
    for paused in [false, true] {
        world.policy.paused = paused;
        for _ in 0..8 {
            let decision = wait(&mut world, &mut operator, 100);
            assert!(decision.operation.is_some() && decision.events.iter().all(|it| it.reason != "Stalled"));
        }
    }
}
