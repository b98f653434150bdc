use crate::decision::Truth;
use crate::observed::{GroupRecord, Identity, NodeId, Restore, Volume};
use crate::planted::Mistake;
use crate::policy::ReplaceRule;
use crate::simulation::mistakes::assert_fails;
use crate::simulation::world::Disk;
use crate::simulation::*;
use crate::step::Step;

const FOREVER: u64 = u64::MAX;

/// The status and reason of a condition.
fn state(world: &mut World, operator: &mut Operator, kind: &str) -> (Truth, &'static str) {
    let conditions = operator.decide(world).conditions;
    conditions.iter().find(|it| it.kind == kind).map(|it| (it.status, it.reason)).unwrap()
}

/// The status is lost `seconds` after these machines have disappeared. Then they return, and the cluster must be the
/// old one.
fn lose_status(machines: u8, seconds: u64, event: &Event, is_noted: bool) {
    let (mut world, mut operator) = converged(policy(5, 1, 3));
    let id = world.identity.cluster_id.clone();
    world.policy.delete_scaled_volumes = true;
    world.take_away(machines, FOREVER);
    world.tick(seconds);
    live_through(&mut world, &mut operator, std::slice::from_ref(event));
    assert_eq!(world.identity, Identity::default());
    world.volumes.values_mut().filter(|_| !is_noted).for_each(|volume| volume.groups = 0);
    events(&mut world, &mut operator, 70);
    assert_ne!(state(&mut world, &mut operator, "Available").0, Truth::True);
    assert_eq!(world.volumes.len(), 5);
    world.bring_back();
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    assert_eq!(world.identity.cluster_id, id);
}

#[test]
fn a_cluster_without_its_status_waits_for_the_machines_that_have_its_groups() {
    let (world, _) = converged(policy(5, 1, 3));
    let holders = world.groups[&1].config.voters.iter().fold(1, |bits, node| bits | 1 << *node);
    for machines in [0, holders] {
        // The loss of the volumes is noticed after the status, or before.
        for seconds in [1, 60] {
            for event in [Event::Recreate, Event::Reimport] {
                lose_status(machines, seconds, &event, true);
                lose_status(machines, seconds, &event, false);
            }
        }
    }
}

#[test]
fn finds_lost_volumes_that_are_forgotten() {
    assert_fails(Mistake::LostVolumesForgotten, "I21", || lose_status(0, 60, &Event::Recreate, true));
}

#[test]
fn volumes_that_a_person_gives_up_leave_no_id_behind() {
    let ways: [fn(&mut Volume); 2] = [|volume| volume.retired = true, |volume| volume.terminating = true];
    for give_up in ways {
        let (mut world, mut operator) = converged(policy(3, 2, 3));
        let id = world.identity.cluster_id.clone();
        world.take_away(0, FOREVER);
        live_through(&mut world, &mut operator, &[Event::Wait(30), Event::Recreate, Event::Wait(10)]);
        assert_eq!(state(&mut world, &mut operator, "Ready"), (Truth::False, "AllVolumesLost"));
        world.volumes.values_mut().for_each(give_up);
        // The model knows one store at a time.
        let stores = std::mem::take(&mut world.history).stores;
        world.history.stores = stores;
        (world.groups, world.disks, world.away, world.sick) = Default::default();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_ne!(world.identity.cluster_id, id);
    }
}

#[test]
fn claims_that_are_deleted_after_their_id_was_taken_cause_no_empty_groups() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    live_through(&mut world, &mut operator, &[Event::Recreate, Event::Wait(1)]);
    world.volumes.values_mut().for_each(|volume| volume.terminating = true);
    world.tick(1);
    events(&mut world, &mut operator, 30);
    assert_eq!(state(&mut world, &mut operator, "Ready"), (Truth::False, "AllVolumesLost"));
    assert!(world.volumes.is_empty());
}

#[test]
fn claims_that_were_made_by_hand_cause_no_empty_groups() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    let id = world.identity.cluster_id.clone();
    live_through(&mut world, &mut operator, &[Event::Recreate]);
    world.volumes.values_mut().for_each(|volume| (volume.cluster_id, volume.groups) = (None, 0));
    events(&mut world, &mut operator, 30);
    assert_eq!(state(&mut world, &mut operator, "Degraded"), (Truth::True, "ConflictingIdentities"));
    assert_eq!((world.identity.cluster_id.as_ref(), world.volumes.len()), (None, 3));
    // As the message advises.
    world.volumes.values_mut().for_each(|volume| volume.cluster_id.clone_from(&id));
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    assert_eq!(world.identity.cluster_id, id);
}

/// A store on the nodes from 4, and the volume of node 1 with another generation of its group.
fn two_stores() -> (World, Operator) {
    let mut world = World::new(policy(3, 1, 3), 0, 7);
    let mut operator = Operator::new();
    world.identity.next_node_id = 4;
    converge(&mut world, &mut operator);
    let mut disk = world.disk(4).unwrap().clone();
    disk.incarnation = "old".into();
    disk.knows = [2, 3].into();
    let replica = disk.replicas.get_mut(&1).unwrap();
    replica.revivals = 7;
    replica.config.voters = [1, 2, 3].into();
    replica.config.index = 0;
    world.disks.insert("old".into(), disk);
    world.volumes.insert(1, Volume { uid: "old".into(), ..world.volumes[&4].clone() });
    (world, operator)
}

#[test]
fn the_volume_of_an_earlier_store_gets_no_pod() {
    let (mut world, mut operator) = two_stores();
    events(&mut world, &mut operator, 30);
    assert_eq!(world.pods.keys().copied().collect::<Vec<NodeId>>(), [4, 5, 6]);
    assert_eq!(state(&mut world, &mut operator, "Degraded"), (Truth::True, "ForeignVolumes"));
    world.volumes.get_mut(&1).unwrap().retired = true;
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn a_replica_of_another_generation_is_no_leftover() {
    let (mut world, mut operator) = two_stores();
    world.execute(&[Step::AdoptNode { node: 1, zone: None }], operator.epoch, 1);
    events(&mut world, &mut operator, 100);
    assert!(world.has_replica(1, 1) && !world.volumes[&1].retired);
    assert_eq!(state(&mut world, &mut operator, "Intact"), (Truth::False, "RivalReplicas"));
    // As the message advises.
    world.volumes.get_mut(&1).unwrap().terminating = true;
    world.end_pod(1);
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn finds_generations_that_are_mixed() {
    assert_fails(Mistake::GenerationsMixed, "I21", a_replica_of_another_generation_is_no_leftover);
}

#[test]
fn the_volume_of_a_node_that_never_reported_being_empty_is_kept() {
    for event in [Event::Away(0b11, 255), Event::Dead(0)] {
        let (mut world, mut operator) = converged(policy(3, 2, 3));
        world.policy.delete_scaled_volumes = true;
        world.policy.recovery.replace = ReplaceRule::WhenDown;
        world.happen(&event);
        converge(&mut world, &mut operator);
        assert!(!world.objects.contains_key(&1) && world.volumes[&1].retired, "{event:?}");
    }
}

#[test]
fn a_new_operator_keeps_the_volume_of_a_node_that_was_down() {
    let (mut world, mut operator) = converged(policy(4, 2, 3));
    world.policy.nodes = 3;
    world.policy.delete_scaled_volumes = true;
    world.objects.get_mut(&4).unwrap().remove_first = true;
    world.sick.insert(4, FOREVER);
    world.pods.remove(&4);
    let is_next = |step: &Step| matches!(step, Step::DeletePod { node: 4, .. });
    let reached = (0..1_000).any(|_| {
        world.tick(3);
        operator.reconcile(&mut world, usize::MAX).steps.iter().any(is_next)
    });
    assert!(reached);
    events(&mut world, &mut Operator::new(), 20);
    assert!(!world.objects.contains_key(&4) && world.volumes[&4].retired);
}

#[test]
fn the_volume_of_a_node_that_reports_being_empty_is_deleted_although_operators_die() {
    let (mut world, _) = converged(policy(4, 2, 3));
    world.policy.nodes = 3;
    world.policy.delete_scaled_volumes = true;
    let mut operator = Operator::new();
    for _ in 0..300 {
        if operator.reconcile(&mut world, usize::MAX).steps.iter().any(|it| {
            matches!(it, Step::Tombstone { .. } | Step::DeletePod { .. } | Step::DeleteVolume { .. })
        }) {
            operator = Operator::new();
        }
        world.tick(3);
    }
    assert_eq!((world.objects.len(), world.volumes.len()), (3, 3));
}

#[test]
fn a_node_that_may_have_a_tombstone_keeps_its_volume_although_it_looks_empty() {
    for is_heard in [true, false] {
        let (mut world, mut operator) = converged(policy(4, 2, 3));
        world.policy.nodes = 3;
        world.policy.delete_scaled_volumes = true;
        world.objects.get_mut(&4).unwrap().remove_first = true;
        let is_drained = (0..1_000).any(|_| {
            world.tick(3);
            operator.reconcile(&mut world, usize::MAX);
            world.disk(4).is_some_and(|disk| disk.draining && disk.replicas.is_empty())
        });
        assert!(is_drained);
        // As if it had been down meanwhile, and hid a group that has no record.
        let holder = (1..=3).find(|node| world.groups.values().all(|it| it.leader != Some(*node))).unwrap();
        world.disk_mut(holder).unwrap().tombstones.insert(4);
        world.unreachable.extend((!is_heard).then_some((holder, FOREVER)));
        events(&mut world, &mut operator, 600);
        assert!(!world.objects.contains_key(&4) && world.volumes[&4].retired);
    }
}

#[test]
fn the_volume_of_a_node_that_never_had_a_replica_is_deleted_after_a_short_silence() {
    for silence in [0, 30] {
        let (mut world, mut operator) = converged(policy(4, 1, 1));
        let spare: Vec<NodeId> = (1..=4).filter(|node| !world.has_replica(*node, 1)).collect();
        world.policy.nodes = 3;
        world.policy.delete_scaled_volumes = true;
        world.objects.get_mut(&spare[0]).unwrap().remove_first = true;
        world.unreachable.extend((silence > 0).then_some((spare[1], world.now + silence)));
        events(&mut world, &mut operator, 100);
        assert_eq!((world.objects.len(), world.volumes.len()), (3, 3));
    }
}

/// Gives all nodes the record of a group that was made or destroyed by hand.
fn record(world: &mut World, group: u32, exists: bool) {
    let record = GroupRecord { revision: u32::from(!exists), exists };
    world.disks.values_mut().for_each(|disk| _ = disk.records.insert(group, record));
}

#[test]
fn a_node_that_is_down_stays_until_a_person_gives_up_the_groups_that_no_other_has() {
    let ways: [fn(&mut World); 2] = [
        |world| record(world, 14, false),
        |world| {
            world.volumes.get_mut(&4).unwrap().terminating = true;
            world.end_pod(4);
        },
    ];
    for give_up in ways {
        let (mut world, mut operator) = converged(policy(4, 2, 3));
        record(&mut world, 14, true);
        world.policy.nodes = 3;
        world.objects.get_mut(&4).unwrap().remove_first = true;
        world.sick.insert(4, FOREVER);
        world.pods.remove(&4);
        events(&mut world, &mut operator, 600);
        assert!(world.disks.values().all(|disk| disk.tombstones.is_empty()));
        assert!(message(&operator.decide(&mut world), "ScaleInBlocked").contains("(14)"));
        give_up(&mut world);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}

#[test]
fn no_empty_group_takes_the_place_of_one_that_was_made_by_hand() {
    let (mut world, mut operator) = converged(policy(3, 1, 1));
    let spare = (1..=3).find(|node| !world.has_replica(*node, 1)).unwrap();
    world.unreachable.insert(spare, FOREVER);
    record(&mut world, 3, true);
    // One silent node prevents no other group.
    world.policy.groups = 2;
    events(&mut world, &mut operator, 30);
    assert_eq!(world.identity.groups, 2);
    world.policy.groups = 3;
    assert!(events(&mut world, &mut operator, 30).contains(&"CannotPlaceGroups"));
    record(&mut world, 3, false);
    events(&mut world, &mut operator, 30);
    assert!(!world.groups.contains_key(&3));
    world.end_faults();
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn a_minority_creates_no_group_and_no_keyspace() {
    let (mut world, mut operator) = converged(policy(5, 1, 1));
    live_through(&mut world, &mut operator, &[Event::Keyspace(0, 0)]);
    converge(&mut world, &mut operator);
    let spare = (1..=5).filter(|node| world.disk(*node).unwrap().replicas.is_empty());
    let others: Vec<NodeId> = spare.collect();
    assert!(others.len() >= 2);
    world.unreachable.extend(others.into_iter().map(|node| (node, FOREVER)));
    // With two more, the silent nodes outnumber the others.
    for node in 6..=7 {
        world.volumes.insert(node, Volume { uid: format!("silent-{node}"), ..Volume::default() });
    }
    let groups = world.groups.len();
    world.policy.groups = 2;
    live_through(&mut world, &mut operator, &[Event::Keyspace(1, 1)]);
    assert_eq!(world.keyspaces.wanted.len(), 2);
    events(&mut world, &mut operator, 30);
    assert_eq!(world.groups.len(), groups);
    world.volumes.retain(|node, _| *node < 6);
    world.end_faults();
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

/// Creates the cluster again while these nodes have empty disks, and returns the real ones.
fn hide_disks(world: &mut World, operator: &mut Operator, nodes: &[NodeId]) -> Vec<(String, Disk)> {
    live_through(world, operator, &[Event::Recreate]);
    let hide = |node: &NodeId| {
        let uid = world.volumes[node].uid.clone();
        let empty = Disk { incarnation: format!("empty-{node}"), ..Disk::default() };
        (uid.clone(), world.disks.insert(uid, empty).unwrap())
    };
    nodes.iter().map(hide).collect()
}

#[test]
fn claims_with_an_id_and_empty_disks_give_no_empty_cluster() {
    for (is_by_hand, has_backup) in [(true, false), (true, true), (false, false)] {
        let (mut world, mut operator) = converged(policy(3, 2, 3));
        let real = hide_disks(&mut world, &mut operator, &[1, 2, 3]);
        for volume in world.volumes.values_mut().filter(|_| is_by_hand) {
            volume.groups = 0;
            volume.lacks_group_annotation = true;
        }
        events(&mut world, &mut operator, 30);
        let mut cluster = world.observe(operator.epoch, &Default::default());
        cluster.restore = has_backup.then_some(Restore::Idle);
        let decision = crate::decide::decide(&cluster);
        assert!(decision.steps.is_empty() && message(&decision, "Ready").contains("nodes 1, 2, 3 are empty"));
        // As the message advises.
        world.disks.extend(real);
        world.pods.clear();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}

#[test]
fn a_cluster_that_was_deleted_before_any_node_joined_starts_on_its_claims() {
    let mut world = World::new(policy(3, 2, 3), 0, 7);
    let mut operator = Operator::new();
    while world.volumes.len() < 3 {
        operator.reconcile(&mut world, usize::MAX);
    }
    (world.identity, world.objects, world.pods) = Default::default();
    converge(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    assert!(world.objects.keys().eq(&[1, 2, 3]));
}

#[test]
fn empty_disks_do_not_take_the_place_of_adopted_ones() {
    for (hidden, do_return) in [(&[1, 2][..], true), (&[1], false)] {
        let (mut world, mut operator) = converged(policy(3, 2, 3));
        let real = hide_disks(&mut world, &mut operator, hidden);
        world
            .unreachable
            .extend([(2, FOREVER), (3, FOREVER)].into_iter().filter(|it| !hidden.contains(&it.0)));
        events(&mut world, &mut operator, 30);
        assert_eq!(
            (&world.objects[&1].recorded.incarnation, &world.disk(1).unwrap().cluster_id),
            (&None, &None)
        );
        world.disks.extend(real.into_iter().filter(|_| do_return));
        world.end_faults();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.objects.contains_key(&1), do_return);
    }
}

#[test]
fn no_history_of_absences_and_lost_statuses_costs_a_copy() {
    for seed in 0..dtkv_checker::seeds::at_least(20) {
        let mut rng = World::new(policy(1, 1, 1), 0, seed.into());
        let mut policy = policy(3 + rng.random_below(3) as u32, 3, [1, 3, 3][rng.random_below(3) as usize]);
        policy.delete_scaled_volumes = rng.random_below(2) == 0;
        let event = |_| match (rng.random_below(8), rng.random_below(256) as u8) {
            (0..=1, choice) => Event::Away(choice, rng.random_below(100) as u8),
            (2, _) => Event::Recreate,
            (3, _) => Event::Reimport,
            (4, choice) => Event::OperatorDies(choice),
            (_, choice) => Event::Wait(1 + choice % 25),
        };
        let start = [Event::Keyspace(0, 1), Event::Wait(39)];
        let history: Vec<Event> = start.into_iter().chain((0..16).map(event)).collect();
        println!("seed {seed}: {history:?}");
        run(policy, 0, seed.into(), &history);
    }
}
