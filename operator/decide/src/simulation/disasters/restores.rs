//! A cluster begins with all of its backup, or not at all.

use super::{Backup, turmoil};
use crate::observed::{AddedFor, NodesNeeded, Origin, Restore};
use crate::planted::{Mistake, plant};
use crate::simulation::*;
use crate::step::Step;

fn restoring(seed: u64, damaged: Option<u32>) -> (World, Operator) {
    let mut world = World::new(policy(3, 7, 3), 0, seed);
    world.backup = Some(Backup { groups: 5, shards: 0, damaged, needs: None, pod: Restore::Idle });
    (world, Operator::new())
}

fn assert_fails(world: &mut World, operator: &mut Operator, groups: usize, why: &str) {
    assert!(events(world, operator, 80).contains(&"RestoreFailed"));
    let said = message(&operator.decide(world), "Bootstrapped");
    assert!(said.contains(why), "{said}");
    assert_eq!((world.groups.len(), world.identity.bootstrapped), (groups, false));
}

#[test]
fn a_restore_outlives_pods_operators_and_its_own_object() {
    for seed in 0..dtkv_checker::seeds::at_least(20) {
        let (mut world, mut operator) = restoring(seed.into(), None);
        for event in turmoil(&mut world) {
            live_through(&mut world, &mut operator, &[event]);
            match world.random_below(30) {
                0 if !world.identity.bootstrapped => {
                    live_through(&mut world, &mut operator, &[Event::Recreate])
                }
                1..=3 => world.backup.as_mut().unwrap().pod = Restore::Idle,
                _ => {}
            }
        }
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}

/// Three nodes in three zones are to restore a backup that fits on five nodes, and leaves headroom on eight.
fn restoring_grown(max_nodes: Option<u32>) -> (World, Operator) {
    let mut world = World::new(policy(3, 7, 3), 3, 1);
    let needs = Some(NodesNeeded { least: 5, wanted: 8 });
    world.backup = Some(Backup { groups: 5, shards: 0, damaged: None, needs, pod: Restore::Idle });
    world.policy.max_nodes = max_nodes;
    (world, Operator::new())
}

fn assert_restored_on(world: &mut World, operator: &mut Operator, nodes: usize) {
    converge(world, operator);
    assert_eq!((world.objects.len(), world.identity.bootstrapped), (nodes, true));
    assert!(world.disks.values().any(|disk| disk.is_restored));
}

#[test]
fn a_grown_cluster_gets_its_nodes_before_its_first_group_and_keeps_them() {
    for (max_nodes, nodes) in [(12, 8), (6, 6)] {
        let (mut world, mut operator) = restoring_grown(Some(max_nodes));
        for round in 0..200 {
            live_through(&mut world, &mut operator, &[Event::OperatorDies(round), Event::Wait(1)]);
            assert!(world.groups.is_empty() || world.objects.len() == nodes, "{:?}", world.objects.keys());
        }
        assert_restored_on(&mut world, &mut operator, nodes);
        assert_eq!(world.identity.next_node_id, nodes as u64 + 1);
        let mut added = world.objects.values().skip(3);
        assert!(added.all(|object| object.addition.unwrap().reason == AddedFor::Restore));
    }
}

#[test]
fn the_advice_for_a_backup_that_needs_more_nodes_can_be_followed() {
    let (mut world, mut operator) = restoring_grown(None);
    assert_fails(&mut world, &mut operator, 0, "raise spec.nodes to 8");
    world.policy.nodes = 8;
    assert_restored_on(&mut world, &mut operator, 8);

    let (mut world, mut operator) = restoring_grown(Some(4));
    assert_fails(&mut world, &mut operator, 0, "raise spec.autoscale.maxNodes to 8");
    assert_eq!(world.objects.len(), 3, "a node was added in vain");
    world.policy.max_nodes = Some(8);
    assert_restored_on(&mut world, &mut operator, 8);
}

#[test]
fn a_restore_that_lacks_machines_stalls_until_max_nodes_is_lowered() {
    let (mut world, mut operator) = restoring_grown(Some(12));
    world.places.machines.extend((0..3).map(|zone| (format!("zone-{zone}"), 2)));
    live_through(&mut world, &mut operator, &[Event::Wait(150), Event::Wait(150)]);
    let decision = operator.decide(&mut world);
    let said = message(&decision, "Bootstrapped");
    assert!(said.contains("no machine takes") && said.contains("lower spec.autoscale.maxNodes"), "{said}");
    assert!(decision.conditions.iter().any(|condition| condition.kind == "Stalled"));
    assert!(world.groups.is_empty());
    world.policy.max_nodes = Some(6);
    assert_restored_on(&mut world, &mut operator, 6);
}

#[test]
fn no_empty_group_is_created_beside_the_pod_of_a_cancelled_restore() {
    let (mut world, mut operator) = restoring(1, Some(1));
    assert_fails(&mut world, &mut operator, 0, "damaged");
    world.backup.as_mut().unwrap().pod = Restore::Cancelled;
    assert_eq!(operator.decide(&mut world).steps, [Step::EndRestore]);
    world.backup = None;
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn no_cluster_begins_with_parts_of_two_backups() {
    let (mut world, mut operator) = restoring(1, Some(2));
    assert_fails(&mut world, &mut operator, 1, "damaged");
    world.seed(2, 1, 0, Origin::Backup("c/other".into()));
    world.backup.as_mut().unwrap().damaged = None;
    assert_fails(&mut world, &mut operator, 5, "several backups");
}

#[test]
fn no_empty_group_takes_the_place_of_a_damaged_one() {
    for damaged in [1, 4] {
        let (mut world, mut operator) = restoring(1, Some(damaged));
        assert_fails(&mut world, &mut operator, damaged as usize - 1, "damaged");
    }
}

#[test]
fn a_cluster_starts_empty_only_once_it_has_read_that_there_is_no_backup() {
    for seed in 0..dtkv_checker::seeds::at_least(5) {
        let (mut world, mut operator) = restoring(seed.into(), Some(1));
        world.backup.as_mut().unwrap().groups = 0;
        assert_fails(&mut world, &mut operator, 0, "damaged");
        world.backup.as_mut().unwrap().damaged = None;
        let turmoil = turmoil(&mut world);
        live_through(&mut world, &mut operator, &turmoil);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.backup.unwrap().pod, Restore::Idle, "the pod and its rights are left");
    }
}

#[test]
fn half_a_backup_is_not_adopted_by_a_cluster_that_names_none() {
    let (mut world, mut operator) = restoring(1, Some(4));
    live_through(&mut world, &mut operator, &[Event::Wait(40), Event::Recreate]);
    world.backup = None;
    assert_fails(&mut world, &mut operator, 3, "a part of a backup");
}

#[test]
fn the_last_group_is_missed_if_its_volume_is_lost_after_the_restore() {
    let (mut world, mut operator) = restoring(1, None);
    while !world.disks.values().any(|disk| disk.is_restored) {
        events(&mut world, &mut operator, 1);
    }
    world.volumes.get_mut(&world.groups[&5].leader.unwrap()).unwrap().lost = true;
    assert_fails(&mut world, &mut operator, 5, "has lost its volume");
}

#[test]
fn volumes_with_data_are_not_restored_over() {
    let (mut world, mut operator) = converged(policy(3, 7, 3));
    live_through(&mut world, &mut operator, &[Event::Recreate]);
    world.backup = restoring(1, None).0.backup;
    assert!(events(&mut world, &mut operator, 40).contains(&"BackupIgnored"));
    assert_wanted(&world, &mut operator);
    assert!(world.disks.values().all(|disk| !disk.is_restored));
}

#[test]
#[should_panic(expected = "I17")]
fn finds_half_a_restore() {
    plant(Some(Mistake::HalfRestored));
    no_empty_group_takes_the_place_of_a_damaged_one();
}

#[test]
fn restored_groups_grow_side_by_side() {
    let (mut world, mut operator) = restoring(1, None);
    let moves = |_| {
        world.tick(3);
        operator.reconcile(&mut world, usize::MAX).moves.len()
    };
    assert_eq!((0..60).map(moves).max(), Some(2));
}
