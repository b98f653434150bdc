use crate::decision::Truth;
use crate::observed::NodeId;
use crate::planted::Mistake;
use crate::policy::{ReplaceRule, ZoneRule};
use crate::simulation::faults::event;
use crate::simulation::mistakes::assert_fails;
use crate::simulation::*;
use crate::step::Step;
use dtkv_checker::seeds;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const ALL: Event = Event::DeleteClaims(0);
const FOREVER: u64 = u64::MAX;

/// Reconciles until the deleted claims are gone, while evictions are requested all the time. Asserts that the cluster is
/// available and calls no node down meanwhile, and is as specified in the end.
fn evacuate(world: &mut World, operator: &mut Operator) {
    let deleted = world.voters_on_deleted_claims();
    assert_ne!(deleted, [] as [NodeId; 0]);
    for _ in 0..500 {
        let decision = operator.reconcile(world, usize::MAX);
        assert_eq!(world.history.violations, Vec::<String>::new());
        if world.voters_on_deleted_claims().is_empty() {
            break;
        }
        let available = decision.conditions.iter().find(|it| it.kind == "Available").unwrap();
        assert_eq!(available.status, Truth::True, "{available:?}");
        assert!(!message(&decision, "Degraded").contains("down"), "{:?}", decision.conditions);
        world.evict(0);
        world.tick(3);
    }
    converge(world, operator);
    assert_wanted(world, operator);
    assert!(deleted.iter().all(|node| !world.volumes.contains_key(node)), "{:?}", world.volumes);
}

fn delete_and_evacuate(nodes: u32, replicas: u32, deletion: &Event) {
    let (mut world, mut operator) = converged(policy(nodes, 2, replicas));
    world.happen(deletion);
    evacuate(&mut world, &mut operator);
}

#[test]
fn groups_are_copied_off_any_number_of_deleted_claims() {
    delete_and_evacuate(3, 3, &Event::DeleteClaims(0b11));
    delete_and_evacuate(3, 3, &Event::DeleteClaims(0b111));
    delete_and_evacuate(3, 3, &ALL);
    delete_and_evacuate(1, 1, &ALL);
    // Most of these nodes have never had a replica.
    delete_and_evacuate(6, 1, &ALL);
}

#[test]
fn finds_deleted_claims_that_count_as_lost() {
    for deletion in [Event::DeleteClaims(0b111), ALL] {
        assert_fails(Mistake::DeletedClaimIsLost, "is not reported", || delete_and_evacuate(3, 3, &deletion));
    }
}

#[test]
fn the_successors_keep_the_zones_and_the_autoscaled_size() {
    let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::WithPods);
    converge(&mut world, &mut operator);
    world.happen(&ALL);
    evacuate(&mut world, &mut operator);
    assert_eq!(zones(&world).len(), 3);

    let (mut world, mut operator) = converged(policy(4, 4, 3));
    world.policy.nodes = 3;
    world.policy.max_nodes = Some(5);
    world.objects.values_mut().for_each(|object| object.addition = None);
    world.happen(&ALL);
    converge(&mut world, &mut operator);
    assert!(world.objects.keys().eq(&[5, 6, 7, 8]), "{:?}", world.objects);
}

#[test]
fn groups_are_copied_although_lost_nodes_are_never_replaced() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    world.policy.recovery.replace = ReplaceRule::Never;
    world.happen(&ALL);
    evacuate(&mut world, &mut operator);
}

#[test]
fn groups_are_copied_while_another_node_is_down() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    world.sick.insert(3, FOREVER);
    live_through(&mut world, &mut operator, &[Event::Wait(3), ALL]);
    events(&mut world, &mut operator, 100);
    assert!(
        world.groups.values().all(|group| group.config.voters.iter().eq(&[3, 4, 5])),
        "{:?}",
        world.groups
    );
}

/// The claims are deleted after each number of reconciles of a rollout, while no successor finds a machine.
fn delete_during_a_rollout() {
    for (nodes, rounds) in [(1, 0), (1, 1), (3, 0), (3, 1), (3, 4), (3, 9)] {
        let (mut world, mut operator) = converged(policy(nodes, 2, nodes));
        live_through(&mut world, &mut operator, &[Event::Revision(true), Event::Wait(rounds), ALL]);
        let deleted = world.voters_on_deleted_claims();
        assert_ne!(deleted, [] as [NodeId; 0]);
        world.places.full = FOREVER;
        // A process that crashes starts again in its pod, with the same disk.
        world.sick.insert(deleted[0], world.now + 120);
        events(&mut world, &mut operator, 260);
        assert_eq!(world.voters_on_deleted_claims(), deleted);
        world.end_faults();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}

#[test]
fn no_rollout_restarts_a_pod_whose_claim_was_deleted() {
    delete_during_a_rollout();
    assert_fails(Mistake::DeletedClaimRestarted, "I21", delete_during_a_rollout);
}

#[test]
fn a_pod_that_has_ended_keeps_the_last_copy() {
    let (mut world, operator) = converged(policy(1, 1, 1));
    world.happen(&ALL);
    world.sick.insert(1, FOREVER);
    world.pods.get_mut(&1).unwrap().finished = true;
    world.tick(1);
    let cluster = world.observe(operator.epoch, &Default::default());
    assert_eq!(crate::decide::decide(&cluster).steps, [] as [Step; 0]);
}

#[test]
fn a_broken_node_whose_claim_is_deleted_is_removed_without_waiting_for_it() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    world.policy.recovery.node_down = 100_000;
    world.sick.insert(1, FOREVER);
    live_through(&mut world, &mut operator, &[Event::Wait(3), Event::DeleteClaim(0)]);
    events(&mut world, &mut operator, 60);
    assert_wanted(&world, &mut operator);
}

#[test]
fn a_cluster_that_is_paused_or_being_deleted_gets_no_successors() {
    let (mut world, mut operator) = converged(policy(3, 2, 3));
    world.policy.paused = true;
    world.happen(&ALL);
    assert!(events(&mut world, &mut operator, 10).contains(&"VolumesDeleted"));
    assert_eq!(world.objects.len(), 3);

    world.policy.paused = false;
    world.deleting = true;
    let cluster = world.observe(operator.epoch, &Default::default());
    assert_eq!(crate::decide::decide(&cluster).steps, [] as [Step; 0]);
}

#[test]
fn claims_that_the_operator_deletes_are_no_fault() {
    let (mut world, mut operator) = converged(policy(4, 2, 3));
    world.policy.nodes = 3;
    world.policy.delete_scaled_volumes = true;
    assert!(!events(&mut world, &mut operator, 100).contains(&"VolumesDeleted"));
    assert_eq!(world.volumes.len(), 3);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: seeds::at_least(64), max_shrink_iters: 60, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_history_with_deleted_claims_ends_as_specified(
        nodes in 1u32..6,
        replicas in prop_oneof![1 => Just(1u32), 3 => Just(3)],
        zones in 0usize..4,
        seed in any::<u64>(),
        before in proptest::collection::vec(event(), 0..10),
        claims in any::<u8>(),
        after in proptest::collection::vec(event(), 0..15),
    ) {
        let history = [vec![Event::Wait(30), Event::Age], before, vec![Event::DeleteClaims(claims)], after].concat();
        run(policy(nodes.max(replicas), 3, replicas), zones, seed, &history);
    }
}
