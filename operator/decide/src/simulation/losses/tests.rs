use crate::decision::Truth;
use crate::observed::{Identity, NodeId, Volume};
use crate::planted::Mistake;
use crate::policy::ReplaceRule;
use crate::simulation::mistakes::assert_fails;
use crate::simulation::*;

const FOREVER: u64 = u64::MAX;

/// The status and reason of a condition.
fn state(world: &mut World, operator: &mut Operator, kind: &str) -> (Truth, &'static str) {
    let conditions = operator.decide(world).conditions;
    conditions.iter().find(|it| it.kind == kind).map(|it| (it.status, it.reason)).unwrap()
}

/// The status goes `seconds` after these machines. Then they return, and the cluster is the old one.
fn lose_status(machines: u8, seconds: u64, event: &Event, is_noted: bool) {
    let (mut world, mut operator) = settled(policy(5, 1, 3));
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
    settle(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    assert_eq!(world.identity.cluster_id, id);
}

#[test]
fn a_cluster_without_its_status_waits_for_the_machines_that_have_its_groups() {
    let (world, _) = settled(policy(5, 1, 3));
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
        let (mut world, mut operator) = settled(policy(3, 2, 3));
        let id = world.identity.cluster_id.clone();
        world.take_away(0, FOREVER);
        live_through(&mut world, &mut operator, &[Event::Wait(30), Event::Recreate, Event::Wait(10)]);
        assert_eq!(state(&mut world, &mut operator, "Ready"), (Truth::False, "AllVolumesLost"));
        world.volumes.values_mut().for_each(give_up);
        // The model knows one store at a time.
        let stores = std::mem::take(&mut world.history).stores;
        world.history.stores = stores;
        (world.groups, world.disks, world.away, world.sick) = Default::default();
        settle(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_ne!(world.identity.cluster_id, id);
    }
}

#[test]
fn claims_that_are_deleted_after_their_id_was_taken_cause_no_empty_groups() {
    let (mut world, mut operator) = settled(policy(3, 2, 3));
    live_through(&mut world, &mut operator, &[Event::Recreate, Event::Wait(1)]);
    world.volumes.values_mut().for_each(|volume| volume.terminating = true);
    world.tick(1);
    events(&mut world, &mut operator, 30);
    assert_eq!(state(&mut world, &mut operator, "Ready"), (Truth::False, "AllVolumesLost"));
    assert!(world.volumes.is_empty());
}

#[test]
fn claims_that_were_made_by_hand_cause_no_empty_groups() {
    let (mut world, mut operator) = settled(policy(3, 2, 3));
    let id = world.identity.cluster_id.clone();
    live_through(&mut world, &mut operator, &[Event::Recreate]);
    world.volumes.values_mut().for_each(|volume| (volume.cluster_id, volume.groups) = (None, 0));
    events(&mut world, &mut operator, 30);
    assert_eq!(state(&mut world, &mut operator, "Degraded"), (Truth::True, "ConflictingIdentities"));
    assert_eq!((world.identity.cluster_id.as_ref(), world.volumes.len()), (None, 3));
    // As the message advises.
    world.volumes.values_mut().for_each(|volume| volume.cluster_id.clone_from(&id));
    settle(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
    assert_eq!(world.identity.cluster_id, id);
}

#[test]
fn deleted_claims_that_still_serve_call_for_a_backup() {
    let (mut world, mut operator) = settled(policy(3, 2, 3));
    world.volumes.values_mut().for_each(|volume| volume.terminating = true);
    assert!(!events(&mut world, &mut operator, 30).contains(&"AllVolumesLost"));
    assert_eq!(state(&mut world, &mut operator, "Available").0, Truth::True);
    assert_eq!(state(&mut world, &mut operator, "Degraded"), (Truth::True, "VolumesDeleted"));
    assert!(message(&operator.decide(&mut world), "Ready").contains("back up now"));
}

/// A store on the nodes from 4, and the volume of node 1 with another generation of its group.
fn two_stores() -> (World, Operator) {
    let (mut world, mut operator) = (World::new(policy(3, 1, 3), 0, 7), Operator::new());
    world.identity.next_node_id = 4;
    settle(&mut world, &mut operator);
    let mut disk = world.disk(4).unwrap().clone();
    (disk.incarnation, disk.knows) = ("old".into(), [2, 3].into());
    let replica = disk.replicas.get_mut(&1).unwrap();
    (replica.revivals, replica.config.voters, replica.config.index) = (7, [1, 2, 3].into(), 0);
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
    settle(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn a_replica_of_another_generation_is_no_leftover() {
    let (mut world, mut operator) = two_stores();
    world.execute(&[crate::step::Step::AdoptNode { node: 1, zone: None }], operator.epoch, 1);
    events(&mut world, &mut operator, 100);
    assert!(world.has_replica(1, 1) && !world.volumes[&1].retired);
    assert_eq!(state(&mut world, &mut operator, "Intact"), (Truth::False, "RivalReplicas"));
    // As the message advises.
    world.volumes.get_mut(&1).unwrap().terminating = true;
    world.end_pod(1);
    settle(&mut world, &mut operator);
    assert_wanted(&world, &mut operator);
}

#[test]
fn finds_generations_that_are_mixed() {
    assert_fails(Mistake::GenerationsMixed, "I21", a_replica_of_another_generation_is_no_leftover);
}

#[test]
fn the_volume_of_a_node_that_never_reported_being_empty_is_kept() {
    for event in [Event::Away(0b11, 255), Event::Dead(0)] {
        let (mut world, mut operator) = settled(policy(3, 2, 3));
        (world.policy.delete_scaled_volumes, world.policy.recovery.replace) = (true, ReplaceRule::WhenDown);
        world.happen(&event);
        settle(&mut world, &mut operator);
        assert!(!world.objects.contains_key(&1) && world.volumes[&1].retired, "{event:?}");
    }
}

#[test]
fn no_history_of_absences_and_lost_statuses_costs_a_copy() {
    for seed in 0..dtkv_checker::seeds::at_least(20) {
        let mut dice = World::new(policy(1, 1, 1), 0, seed.into());
        let mut policy = policy(3 + dice.dice(3) as u32, 3, [1, 3, 3][dice.dice(3) as usize]);
        policy.delete_scaled_volumes = dice.dice(2) == 0;
        let event = |_| match (dice.dice(8), dice.dice(256) as u8) {
            (0..=1, choice) => Event::Away(choice, dice.dice(100) as u8),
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
