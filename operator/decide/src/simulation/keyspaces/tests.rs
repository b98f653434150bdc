use super::*;
use crate::observed::{Reach, Restore};
use crate::planted::{Mistake, plant};
use crate::recovery::Recovery;
use crate::simulation::disasters::{Backup, turmoil};
use crate::simulation::*;

fn with_carts(nodes: u32, shards: u32) -> (World, Operator) {
    let (mut world, mut operator) = converged(policy(nodes, 1, 3));
    world.want("carts", shards, 0);
    ends_as_wanted(&mut world, &mut operator);
    (world, operator)
}

fn ends_as_wanted(world: &mut World, operator: &mut Operator) {
    world.end_faults();
    converge(world, operator);
    assert_wanted(world, operator);
}

fn assert_says(world: &mut World, operator: &mut Operator, name: &str, part: &str) {
    events(world, operator, 20);
    let said = &operator.decide(world).keyspaces[name];
    assert!(said.contains(part), "{said}");
}

#[test]
fn replicas_and_leaders_of_each_keyspace_spread_over_new_nodes() {
    for (seed, (groups, zones)) in (0..).zip([(1, 0), (16, 0), (4, 3), (16, 3)]) {
        let mut world = World::new(policy(3, groups, 3), zones, seed);
        let mut operator = Operator::new();
        world.want("carts", 16, 0);
        world.want("orders", 16, 0);
        converge(&mut world, &mut operator);
        world.policy.nodes = 6;
        ends_as_wanted(&mut world, &mut operator);
        for (entry, node) in
            world.keyspaces.entries.values().flat_map(|entry| (1..=6).map(move |node| (entry, node)))
        {
            let shards = || entry.group_ids().map(|id| &world.groups[&id]);
            let replicas = shards().filter(|shard| shard.config.names(node)).count();
            let leaders = shards().filter(|shard| shard.leader == Some(node)).count();
            assert!(
                matches!((replicas, leaders), (8, 2..=3)),
                "seed {seed}, node {node}: {replicas}, {leaders}"
            );
        }
    }
}

#[test]
fn the_first_keyspace_outlives_its_operator_and_a_node_at_every_step() {
    let start = converged(policy(4, 1, 3)).0;
    let mut renumbered = 0;
    for (rounds, steps) in (0..6).flat_map(|rounds| (0..5).map(move |steps| (rounds, steps))) {
        for fault in [Event::LoseVolume(steps), Event::Nodes(2), Event::Recreate] {
            let mut world = start.clone();
            let mut operator = Operator::new();
            world.want("carts", 2, 0);
            let history = [
                Event::Wait(rounds),
                Event::OperatorDies(steps),
                fault,
                Event::Wait(2),
                Event::StaleOperator,
            ];
            live_through(&mut world, &mut operator, &history);
            ends_as_wanted(&mut world, &mut operator);
            renumbered += world.keyspaces.last_number - 1;
        }
    }
    assert!(renumbered > 0);
}

#[test]
fn no_node_is_removed_while_the_catalog_is_unreadable() {
    let (mut world, mut operator) = with_carts(4, 4);
    world.keyspaces.unreadable = u64::MAX;
    world.policy.nodes = 3;
    events(&mut world, &mut operator, 60);
    assert_eq!(world.objects.len(), 4);
    assert!(message(&operator.decide(&mut world), "Available").contains("catalog"));
    ends_as_wanted(&mut world, &mut operator);
}

#[test]
#[should_panic(expected = "I4")]
fn finds_an_unreadable_catalog_that_counts_as_empty() {
    plant(Some(Mistake::UnreadableCatalogIsEmpty));
    no_node_is_removed_while_the_catalog_is_unreadable();
}

#[test]
fn a_name_is_taken_until_the_last_replica_is_destroyed() {
    let (mut world, mut operator) = with_carts(3, 2);
    world.sick.insert(3, u64::MAX);
    world.condemn("carts");
    assert_says(&mut world, &mut operator, "carts", "an answer from node 3");
    // Its machine may register again.
    let mut seen = world.observe(operator.epoch, &Default::default());
    seen.nodes.get_mut(&3).and_then(|node| node.volume.as_mut()).unwrap().lost = true;
    let decision = crate::decide::decide(&seen);
    assert!(decision.keyspaces["carts"].contains("an answer from node 3"), "{decision:?}");
    world.want("carts", 4, 9);
    assert_says(&mut world, &mut operator, "carts", "an answer from node 3");
    ends_as_wanted(&mut world, &mut operator);
    assert_eq!(world.keyspaces.entries["carts"].number, 2);
}

#[test]
fn a_destroy_says_how_to_give_up_a_lost_node_without_an_object() {
    let (mut world, mut operator) = with_carts(4, 2);
    live_through(&mut world, &mut operator, &[Event::DeleteObject(3), Event::LoseVolume(3)]);
    world.condemn("carts");
    assert_says(&mut world, &mut operator, "carts", "dtkv node tombstone --despite-operator 4");
    ends_as_wanted(&mut world, &mut operator);
    assert!(!world.keyspaces.entries.contains_key("carts"));
}

#[test]
#[should_panic(expected = "a node may still have a replica")]
fn finds_a_name_that_is_freed_early() {
    plant(Some(Mistake::NameFreedEarly));
    a_name_is_taken_until_the_last_replica_is_destroyed();
}

#[test]
fn a_keyspace_outlives_its_object_and_that_of_its_cluster() {
    let (mut world, mut operator) = with_carts(3, 2);
    world.keyspaces.wanted.clear();
    live_through(&mut world, &mut operator, &[Event::Recreate, Event::Wait(30)]);
    world.want("carts", 2, 7);
    ends_as_wanted(&mut world, &mut operator);
    assert_eq!((world.identity.groups, world.keyspaces.last_number), (1, 1));
}

#[test]
#[should_panic(expected = "no user has asked for it")]
fn finds_a_keyspace_that_is_destroyed_with_its_object() {
    plant(Some(Mistake::DestroyedWithItsObject));
    a_keyspace_outlives_its_object_and_that_of_its_cluster();
}

#[test]
fn the_catalog_waits_for_every_node_and_its_data_format() {
    let (mut world, mut operator) = converged(policy(4, 1, 3));
    world.want("carts", 1, 0);
    let mut seen = world.observe(operator.epoch, &Default::default());
    let Reach::Answered(store) = &mut seen.nodes.get_mut(&4).unwrap().store else { panic!() };
    store.data_format = 6;
    let decision = crate::decide::decide(&seen);
    assert!(
        decision.steps.is_empty() && decision.keyspaces["carts"].contains("spec.version"),
        "{decision:?}"
    );
    world.unreachable.insert(4, u64::MAX);
    assert_says(&mut world, &mut operator, "carts", "an answer from node 4");
    assert_eq!(world.groups.len(), 1);
}

#[test]
fn a_lost_catalog_is_not_created_empty() {
    let (mut world, mut operator) = with_carts(3, 1);
    world.disks.values_mut().for_each(|disk| disk.replicas.retain(|id, _| *id < CATALOG_GROUP));
    assert_says(&mut world, &mut operator, "carts", "the catalog");
    assert!(world.disks.values().all(|disk| disk.replicas.len() == 1));
}

#[test]
fn catalog_and_shards_are_revived_and_a_forgotten_keyspace_is_kept() {
    let (mut world, mut operator) = with_carts(3, 2);
    world.volumes.retain(|node, _| *node == 1);
    world.pods.retain(|node, _| *node == 1);
    // The survivor lacks the last write to the catalog.
    let forgotten = world.keyspaces.entries.remove("carts").unwrap();
    world.keyspaces.last_number = 0;
    world.want("orders", 1, 0);
    world.recoveries.insert("r".into(), Recovery { lost: vec![2, 3], ..Recovery::default() });
    events(&mut world, &mut operator, 20);
    world.recoveries.values_mut().for_each(|it| it.approved = Some(it.status.proposal.hash.clone()));
    converge(&mut world, &mut operator);
    assert_says(&mut world, &mut operator, "carts", "no empty one");
    assert!(forgotten.group_ids().all(|id| world.live_voters(id).len() == 3));
    world.condemn("carts");
    ends_as_wanted(&mut world, &mut operator);
}

#[test]
fn a_keyspace_of_the_backup_is_restored_and_grows() {
    for seed in 0..dtkv_checker::seeds::at_least(9) {
        let mut world = World::new(policy(3, 2, 3), 0, seed.into());
        let mut operator = Operator::new();
        world.backup =
            Some(Backup { groups: seed % 3, shards: 4, damaged: None, needs: None, pod: Restore::Idle });
        world.want("restored", 4, 5);
        world.want("new", 1, 0);
        let faults = turmoil(&mut world);
        live_through(&mut world, &mut operator, &faults);
        ends_as_wanted(&mut world, &mut operator);
        assert_eq!(world.keyspaces.entries["restored"].number, 1);
        assert!(world.keyspaces.entries["restored"].keeps_history());
    }
}

#[test]
fn an_interrupted_restore_of_a_keyspace_is_not_completed_empty_and_blocks_nothing() {
    let (mut world, mut operator) = converged(policy(4, 1, 3));
    assert!((0..3).all(|_| world.restore_keyspace(2, &[4])));
    world.want("restored", 2, 0);
    world.policy.nodes = 3;
    world.policy.revision = "r2".into();
    converge(&mut world, &mut operator);
    assert_says(&mut world, &mut operator, "restored", "from the backup c/b");
    assert_eq!((world.groups.len(), world.objects.len()), (3, 3));
    world.condemn("restored");
    ends_as_wanted(&mut world, &mut operator);
}

#[test]
fn a_cluster_takes_no_shard_beyond_its_limit() {
    let (mut world, mut operator) = with_carts(3, 1);
    (0..64).for_each(|number| world.want(&format!("k{number:02}"), 64, 0));
    assert_says(&mut world, &mut operator, "k63", "4096 shards");
    assert_eq!(world.keyspaces.entries.len(), 64);
}

#[test]
fn a_history_changes_only_as_its_object_specifies() {
    let (mut world, mut operator) = with_carts(3, 2);
    for (quota, specified, kept) in
        [(0, None, None), (5, Some(9_000), Some(9_000)), (7, None, Some(9_000)), (7, Some(0), Some(0))]
    {
        world.want("carts", 2, quota);
        world.want_history("carts", specified);
        ends_as_wanted(&mut world, &mut operator);
        assert_eq!(world.keyspaces.entries["carts"].history.map(|history| history.age_ms), kept);
    }
}

#[test]
fn a_history_waits_for_the_data_format_of_every_node_and_a_quota_does_not() {
    let (mut world, operator) = with_carts(3, 1);
    world.want("carts", 1, 7);
    world.want_history("carts", Some(9_000));
    let mut seen = world.observe(operator.epoch, &Default::default());
    let Reach::Answered(store) = &mut seen.nodes.get_mut(&3).unwrap().store else { panic!() };
    store.usage.data_format = 8;
    let decision = crate::decide::decide(&seen);
    let [crate::step::Step::ChangeCatalog { change, .. }] = &decision.steps[..] else {
        panic!("{decision:?}")
    };
    assert_eq!(change.after.as_ref().map(|entry| (entry.quota_bytes, entry.history)), Some((7, None)));
    assert!(decision.keyspaces["carts"].contains("spec.version"), "{decision:?}");
}

#[test]
fn the_setting_for_unrecoverable_removes_stays_until_the_object_or_its_history_changes_it() {
    let (mut world, mut operator) = with_carts(3, 1);
    for (age_ms, specified, kept) in
        [(9_000, Some(false), Some(false)), (8_000, None, Some(false)), (0, None, None)]
    {
        world.want_history("carts", Some(age_ms));
        world.keyspaces.wanted.get_mut("carts").unwrap().refuses_unrecoverable = specified;
        ends_as_wanted(&mut world, &mut operator);
        assert_eq!(world.keyspaces.entries["carts"].refuses_unrecoverable, kept);
    }
}

fn rates_of_carts(world: &World) -> (u64, u64) {
    world.rate_limits_of("carts").map_or((0, 0), |it| (it.operations_per_second, it.bytes_per_second))
}

#[test]
fn rate_limits_are_set_changed_and_removed_without_a_change_of_the_entry() {
    let (mut world, mut operator) = with_carts(3, 2);
    let entries = world.keyspaces.entries.clone();
    for (operations, bytes) in [(100, 0), (50, 4_096), (0, 4_096), (0, 0)] {
        world.want_rates("carts", operations, bytes);
        ends_as_wanted(&mut world, &mut operator);
        assert_eq!(rates_of_carts(&world), (operations, bytes));
    }
    assert_eq!(world.keyspaces.entries, entries);
}

#[test]
fn a_keyspace_without_rate_limits_gets_no_record() {
    let (mut world, mut operator) = with_carts(3, 1);
    world.want_rates("carts", 0, 0);
    ends_as_wanted(&mut world, &mut operator);
    assert!(world.keyspaces.rate_limits.is_empty());
}

#[test]
fn rate_limits_that_were_set_by_hand_stay_only_while_none_are_specified() {
    let (mut world, mut operator) = with_carts(3, 1);
    let by_hand = RateLimits { number: 1, operations_per_second: 7, bytes_per_second: 0 };
    world.keyspaces.rate_limits.insert("carts".into(), by_hand);
    ends_as_wanted(&mut world, &mut operator);
    assert_eq!(rates_of_carts(&world), (7, 0));
    world.want_rates("carts", 100, 0);
    ends_as_wanted(&mut world, &mut operator);
    assert_eq!(rates_of_carts(&world), (100, 0));
}

#[test]
fn a_later_keyspace_of_the_same_name_gets_its_own_rate_limits() {
    let (mut world, mut operator) = with_carts(3, 1);
    world.want_rates("carts", 100, 0);
    ends_as_wanted(&mut world, &mut operator);
    world.condemn("carts");
    ends_as_wanted(&mut world, &mut operator);
    world.want("carts", 1, 0);
    ends_as_wanted(&mut world, &mut operator);
    assert_eq!((world.keyspaces.entries["carts"].number, rates_of_carts(&world)), (2, (100, 0)));
}

#[test]
fn rate_limits_wait_for_older_nodes_and_a_quota_does_not() {
    let (mut world, mut operator) = with_carts(3, 1);
    world.want("carts", 1, 7);
    world.want_rates("carts", 100, 0);
    for older in [vec![1, 2, 3], vec![3]] {
        world.keyspaces.without_rate_limits = older.into_iter().collect();
        converge(&mut world, &mut operator);
        assert_eq!((world.keyspaces.entries["carts"].quota_bytes, rates_of_carts(&world)), (7, (0, 0)));
    }
    world.keyspaces.without_rate_limits.clear();
    ends_as_wanted(&mut world, &mut operator);
    assert_eq!(rates_of_carts(&world), (100, 0));
}
