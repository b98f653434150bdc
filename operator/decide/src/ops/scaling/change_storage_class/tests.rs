use crate::policy::ZoneRule;
use crate::simulation::{
    Disks, Event, Operator, World, assert_wanted, converge, events, live_through, message, with_zones, zones,
};
use std::collections::BTreeSet;

/// Three nodes in three zones, whose class has just been edited.
fn edited() -> (World, Operator) {
    let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::WithPods);
    converge(&mut world, &mut operator);
    world.change_class("fast");
    (world, operator)
}

fn ids(world: &World) -> Vec<u64> {
    world.objects.keys().copied().collect()
}

/// Runs until the first nodes are gone. At every step, each group has three voters that run, in three zones.
fn replace_all(world: &mut World, operator: &mut Operator) {
    for _ in 0..1_000 {
        events(world, operator, 1);
        assert!(world.objects.values().filter(|object| !object.offline).count() <= 4, "{:?}", ids(world));
        for id in world.groups.keys() {
            let zones: BTreeSet<_> =
                world.live_voters(*id).iter().map(|node| &world.pods[node].zone).collect();
            assert_eq!(zones.len(), 3, "group {id}");
        }
        if world.objects.keys().all(|id| *id > 3) {
            break;
        }
    }
    converge(world, operator);
    assert_wanted(world, operator);
    assert_eq!(ids(world), [4, 5, 6]);
}

#[test]
fn nodes_are_replaced_one_at_a_time_in_their_zones() {
    for max_nodes in [None, Some(3), Some(6)] {
        let (mut world, mut operator) = edited();
        world.policy.max_nodes = max_nodes;
        world.policy.delete_scaled_volumes = true;
        replace_all(&mut world, &mut operator);
        assert_eq!(world.volumes.len(), 3);
    }
}

#[test]
fn without_a_machine_nothing_is_removed_or_restarted_and_the_edit_can_be_taken_back() {
    for is_taken_back in [false, true] {
        let (mut world, mut operator) = edited();
        world.policy.revision = "other machines".into();
        world.places.full = u64::MAX;
        events(&mut world, &mut operator, 400);
        assert_eq!(ids(&world), [1, 2, 3, 4]);
        assert!((1..=3).all(|id| world.pods[&id].revision == "r1" && !world.objects[&id].offline));
        assert_eq!(world.objects[&4].zone, world.objects[&1].zone);
        let said = message(&operator.decide(&mut world), "Progressing");
        assert!(said.contains("node 4 to get a volume and a machine"), "{said}");
        if is_taken_back {
            world.policy.revision = "r1".into();
            world.change_class("");
            converge(&mut world, &mut operator);
            assert_eq!((ids(&world), world.volumes.len()), (vec![1, 2, 3], 3));
        } else {
            world.places.full = 0;
            replace_all(&mut world, &mut operator);
        }
    }
}

#[test]
fn an_old_pod_that_is_down_for_a_while_is_not_restarted() {
    let (mut world, mut operator) = edited();
    world.policy.revision = "other machines".into();
    world.places.full = u64::MAX;
    world.sick.insert(2, world.now + 120);
    events(&mut world, &mut operator, 60);
    assert!(world.runs(2) && world.pods[&2].revision == "r1");
}

#[test]
fn an_edit_that_is_taken_back_cancels_the_drain() {
    let (mut world, mut operator) = edited();
    for _ in 0..100 {
        if !world.objects[&1].offline {
            events(&mut world, &mut operator, 1);
        }
    }
    assert!(world.objects[&1].offline);
    world.change_class("");
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    assert_eq!(ids(&world), [1, 2, 3]);
}

#[test]
fn the_change_outlives_the_operator_and_the_status() {
    for rounds in [2, 5, 9, 14, 20, 30] {
        for event in [Event::OperatorDies(1), Event::Recreate] {
            let (mut world, mut operator) = edited();
            live_through(&mut world, &mut operator, &[Event::Wait(rounds), event]);
            converge(&mut world, &mut operator);
            assert_wanted(&world, &mut operator);
            assert!(ids(&world).iter().all(|id| *id > 3), "{rounds}: {:?}", ids(&world));
            assert_eq!(zones(&world).len(), 3);
        }
    }
}

#[test]
fn a_zone_is_given_up_only_if_the_specification_excludes_it() {
    let (mut world, mut operator) = edited();
    let first = world.objects[&1].zone.clone().unwrap();
    world.zones.remove(&first);
    events(&mut world, &mut operator, 200);
    assert_eq!((ids(&world), world.objects[&4].zone.clone()), (vec![1, 2, 3, 4], Some(first)));
    world.policy.allowed_zones = world.zones.clone();
    converge(&mut world, &mut operator);
    assert_eq!((ids(&world), zones(&world)), (vec![5, 6, 7], world.zones.clone()));
}

#[test]
fn an_edit_that_is_taken_back_at_any_moment_leaves_no_claim() {
    for rounds in 1..40 {
        let (mut world, mut operator) = edited();
        world.policy.delete_scaled_volumes = true;
        events(&mut world, &mut operator, rounds);
        world.change_class("");
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(Vec::from_iter(world.volumes.keys().copied()), ids(&world), "after {rounds} rounds");
    }
}
