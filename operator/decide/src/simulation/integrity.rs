//! Tests the operator while replicas are damaged or disputed, and while nodes have quarantined states.

use super::{Operator, World, assert_wanted, converge, converged, events, message, policy};
use crate::decision::{Decision, Truth};
use crate::observed::{Doubt, NodeId};

fn doubt(world: &mut World, nodes: &[NodeId], doubt: Option<&Doubt>) {
    for node in nodes {
        let replica = world.disk_mut(*node).unwrap().replicas.get_mut(&1).unwrap();
        replica.doubt = doubt.cloned();
    }
}

fn voters(world: &World) -> Vec<NodeId> {
    world.groups[&1].config.voters.iter().copied().collect()
}

fn state(decision: &Decision, kind: &str) -> (Truth, &'static str) {
    let found = decision.conditions.iter().find(|condition| condition.kind == kind).unwrap();
    (found.status, found.reason)
}

fn ends_as_wanted(world: &mut World, operator: &mut Operator) {
    converge(world, operator);
    assert_wanted(world, operator);
}

#[test]
fn a_damaged_replica_is_neither_healthy_nor_lost() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    let damaged = Doubt::Damaged("it lacks keys".into());
    doubt(&mut world, &[3], Some(&damaged));
    let before = world.pods.clone();
    world.policy.revision = "next".into();
    events(&mut world, &mut operator, 400);
    assert_eq!(
        (&world.pods[&1], &world.pods[&2]),
        (&before[&1], &before[&2]),
        "sound replicas have restarted"
    );
    assert_eq!(voters(&world), [1, 2, 3]);

    let decision = operator.decide(&mut world);
    assert_eq!(state(&decision, "Intact"), (Truth::False, "ReplicasDamaged"));
    assert_eq!(state(&decision, "Degraded"), (Truth::True, "ReplicasDamaged"));
    assert!(message(&decision, "Intact").ends_with("node 3 reports: it lacks keys"));
    assert_eq!((decision.groups.under_replicated, decision.min_available), (1, Some(3)));

    doubt(&mut world, &[1, 2], Some(&damaged));
    assert_eq!(state(&operator.decide(&mut world), "Intact"), (Truth::False, "NoSoundReplica"));
    doubt(&mut world, &[1, 2, 3], None);
    ends_as_wanted(&mut world, &mut operator);
}

#[test]
fn a_disputed_group_keeps_its_replicas_at_every_point_of_a_move() {
    for rounds in 0..8 {
        let (mut world, mut operator) = converged(policy(4, 1, 3));
        let leaving = voters(&world)[0];
        world.objects.get_mut(&leaving).unwrap().remove_first = true;
        world.policy.nodes = 3;
        events(&mut world, &mut operator, rounds);

        let hosts = |world: &World| -> Vec<NodeId> {
            (1..=4)
                .filter(|node| world.disk(*node).is_some_and(|disk| disk.replicas.contains_key(&1)))
                .collect()
        };
        let before = (voters(&world), hosts(&world));
        // The others may not have learned of it yet.
        doubt(&mut world, &before.0[..1], Some(&Doubt::Disputed));
        events(&mut world, &mut operator, 50);
        assert_eq!((voters(&world), hosts(&world)), before, "after {rounds} rounds");
        let decision = operator.decide(&mut world);
        assert_eq!(state(&decision, "Intact"), (Truth::False, "ReplicasDisputed"));
        assert!(message(&decision, "Intact").contains("dtkv group repair"));

        doubt(&mut world, &before.0, None);
        ends_as_wanted(&mut world, &mut operator);
    }
}

#[test]
fn a_node_stays_while_it_keeps_a_state_set_aside() {
    let (mut world, mut operator) = converged(policy(4, 4, 3));
    world.disk_mut(4).unwrap().states_set_aside = 1;
    world.objects.get_mut(&4).unwrap().remove_first = true;
    world.policy.nodes = 3;
    world.policy.delete_scaled_volumes = true;
    events(&mut world, &mut operator, 200);
    assert!(world.runs(4) && world.disk(4).unwrap().replicas.is_empty());
    let decision = operator.decide(&mut world);
    assert_eq!(state(&decision, "Intact"), (Truth::False, "StatesSetAside"));
    assert!(message(&decision, "ScaleInBlocked").contains("node 4 is not removed while it keeps states"));

    world.disk_mut(4).unwrap().states_set_aside = 0;
    ends_as_wanted(&mut world, &mut operator);
}
