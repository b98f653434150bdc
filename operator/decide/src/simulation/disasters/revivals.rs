//! Groups without a quorum continue only as a user has approved.

use super::turmoil;
use crate::observed::{NodeId, Reach};
use crate::planted::{Mistake, plant};
use crate::policy::{Policy, ReplaceRule};
use crate::recovery::{Phase, Recovery};
use crate::simulation::mistakes::assert_fails;
use crate::simulation::*;

/// A cluster that has lost these volumes, with a recovery that names them.
fn struck(policy: Policy, lost: &[NodeId]) -> (World, Operator) {
    let (mut world, mut operator) = converged(policy);
    for node in lost {
        world.volumes.remove(node);
        world.pods.remove(node);
    }
    world.recoveries.insert("r".into(), Recovery { lost: lost.to_vec(), ..Recovery::default() });
    events(&mut world, &mut operator, 20);
    assert_eq!(revived(&world), 0);
    (world, operator)
}

fn recovery(world: &mut World) -> &mut Recovery {
    world.recoveries.get_mut("r").unwrap()
}

fn approve(world: &mut World) {
    let recovery = recovery(world);
    assert_eq!(recovery.status.phase, Phase::ProposalReady, "{recovery:?}");
    recovery.approved = Some(recovery.status.proposal.hash.clone());
}

fn revived(world: &World) -> usize {
    world.groups.values().map(|group| group.revivals as usize).sum()
}

fn assert_says(world: &mut World, operator: &mut Operator, phase: Phase, part: &str) {
    events(world, operator, 10);
    let status = &recovery(world).status;
    assert!(status.phase == phase && status.message.contains(part), "{status:?}");
}

fn append(world: &mut World, node: NodeId) {
    world.disk_mut(node).unwrap().replicas.get_mut(&1).unwrap().matched += 1;
}

#[test]
fn an_approved_recovery_revives_exactly_the_groups_without_a_quorum() {
    let shapes: [(u32, u32, &[NodeId]); 3] = [(5, 5, &[1, 3, 5]), (3, 3, &[2, 3]), (5, 3, &[1, 2])];
    for seed in 0..dtkv_checker::seeds::at_least(18) {
        let (nodes, replicas, lost) = shapes[seed as usize % 3];
        let (mut world, mut operator) = struck(policy(nodes, 10, replicas), lost);
        world.random = seed.into();
        world.policy.recovery.replace = ReplaceRule::Never;
        if seed % 2 == 1 {
            world.objects.remove(&lost[0]);
        }
        let without_quorum = world.groups.keys().filter(|id| !world.has_quorum(**id)).count();
        approve(&mut world);
        let faults = turmoil(&mut world);
        live_through(&mut world, &mut operator, &faults);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(revived(&world), without_quorum);
        assert_says(
            &mut world,
            &mut operator,
            Phase::Completed,
            &format!("{without_quorum} of {without_quorum}"),
        );
        assert!(lost.iter().all(|node| world.disks.values().any(|disk| disk.tombstones.contains(node))));
    }
}

#[test]
fn there_is_no_proposal_while_newer_data_may_exist() {
    let (mut world, mut operator) = struck(policy(3, 2, 3), &[3]);
    assert_says(&mut world, &mut operator, Phase::Pending, "no group to revive");
    recovery(&mut world).lost = vec![2, 3];
    assert_says(&mut world, &mut operator, Phase::Pending, "node 2 answers");
    world.sick.insert(2, u64::MAX);
    assert_says(&mut world, &mut operator, Phase::Pending, "delete the claim data-sample-2");
    recovery(&mut world).lost = vec![3];
    assert_says(&mut world, &mut operator, Phase::Pending, "node 2 does not answer");
}

#[test]
fn an_approval_is_void_once_a_log_has_moved() {
    let (mut world, mut operator) = struck(policy(3, 2, 3), &[2, 3]);
    approve(&mut world);
    append(&mut world, 1);
    assert_says(&mut world, &mut operator, Phase::ProposalReady, "another proposal");
    assert_eq!(revived(&world), 0);
}

#[test]
fn a_survivor_that_is_overtaken_after_the_approval_is_not_used() {
    let (mut world, mut operator) = struck(policy(5, 2, 5), &[3, 4, 5]);
    approve(&mut world);
    events(&mut world, &mut operator, 1);
    append(&mut world, 2);
    assert_says(
        &mut world,
        &mut operator,
        Phase::Running,
        "1 of 2 groups revived; groups 1 are not as approved",
    );
}

#[test]
fn a_group_without_a_survivor_is_named_and_not_made_empty() {
    let (mut world, mut operator) = struck(policy(4, 8, 3), &[1, 2, 3]);
    approve(&mut world);
    assert_says(&mut world, &mut operator, Phase::Completed, "restore them from a backup");
    assert_eq!(world.groups.keys().filter(|id| world.has_quorum(**id)).count(), 6);
}

#[test]
fn a_new_operator_takes_over_without_the_nodes_whose_claims_are_gone() {
    let (world, _) = struck(policy(3, 2, 3), &[2, 3]);
    assert_eq!(crate::epoch::next(Some(1), &world.observe(0, &Default::default())), Ok(2));
}

#[test]
#[should_panic(expected = "no user has approved it")]
fn finds_an_approval_of_something_else() {
    plant(Some(Mistake::AnyHashApproves));
    an_approval_is_void_once_a_log_has_moved();
}

#[test]
#[should_panic(expected = "a replica has newer data")]
fn finds_a_survivor_with_a_shorter_log() {
    plant(Some(Mistake::ShorterLogTaken));
    a_survivor_that_is_overtaken_after_the_approval_is_not_used();
}

#[test]
fn finds_an_old_generation_that_is_kept() {
    if !dtkv_checker::planted::are_wanted() {
        println!("left out: it only proves that a planted mistake is found; set DTKV_TEST_PLANTED");
        return;
    }
    let history = an_approved_recovery_revives_exactly_the_groups_without_a_quorum;
    assert_fails(Mistake::GenerationKept, "no rest", history);
}

#[test]
fn a_node_that_another_one_reaches_is_not_lost() {
    let (world, operator) = struck(policy(3, 2, 3), &[2, 3]);
    let mut seen = world.observe(operator.epoch, &Default::default());
    let Reach::Answered(store) = &mut seen.nodes.get_mut(&1).unwrap().store else { panic!() };
    store.reaches.insert(3);
    assert!(crate::decide::decide(&seen).recoveries["r"].message.contains("node 1 reaches node 3"));
}
