//! The simulation finds each planted mistake, and the same history without it ends as specified.

use super::faults::Event;
use super::operator::{Operator, live_through, run};
use super::world::policy;
use crate::planted::{Mistake, plant};
use crate::policy::{Policy, ZoneRule};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Asserts that a history fails with the mistake, and with a message that contains `how`.
pub(super) fn assert_fails(mistake: Mistake, how: &str, history: impl FnOnce()) {
    plant(Some(mistake));
    let outcome = catch_unwind(AssertUnwindSafe(history));
    plant(None);
    let panic = outcome.expect_err("it was not found");
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let found = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    assert!(found.contains(how), "found otherwise: {found}");
}

fn assert_finds(mistake: Mistake, policy: Policy, events: &[Event], how: &str) {
    assert_finds_in(0, 7, mistake, policy, events, how);
}

fn assert_finds_in(zones: usize, seed: u64, mistake: Mistake, policy: Policy, events: &[Event], how: &str) {
    let all: Vec<Event> = [Event::Wait(30)].iter().chain(events).cloned().collect();
    run(policy.clone(), zones, seed, &all);
    // A mistake that never lets the cluster rest takes thousands of reconciles.
    if dtkv_checker::planted::are_wanted() {
        assert_fails(mistake, how, || run(policy, zones, seed, &all));
    }
}

#[test]
fn finds_a_removal_without_proof() {
    assert_finds(Mistake::RemovedWithoutProof, policy(4, 6, 3), &[Event::Nodes(2)], "I4");
}

#[test]
fn finds_ids_that_are_used_again() {
    assert_finds(Mistake::IdsReused, policy(3, 4, 3), &[Event::Nodes(4)], "I5");
}

#[test]
fn finds_a_restart_without_checks() {
    let events = [Event::Apart(0, 60, false), Event::Wait(2), Event::Revision(true), Event::Wait(30)];
    assert_finds(Mistake::RestartedRegardless, policy(3, 6, 3), &events, "I");
}

#[test]
fn finds_groups_that_are_laid_out_anew() {
    assert_finds(Mistake::GroupsLaidOutAnew, policy(3, 4, 3), &[Event::MoreGroups(2)], "I6");
}

#[test]
fn finds_an_operator_that_is_not_in_charge() {
    assert_fails(Mistake::EpochIgnored, "I13", || {
        let mut world = super::world::World::new(policy(3, 4, 3), 0, 7);
        let mut operator = Operator::new();
        live_through(&mut world, &mut operator, &[Event::Wait(30), Event::OperatorDies(0), Event::Wait(1)]);
        operator.epoch = 0;
        live_through(&mut world, &mut operator, &[Event::Nodes(4), Event::Wait(5)]);
    });
}

#[test]
fn finds_an_eviction_that_never_ends() {
    assert_finds(Mistake::EvictionNeverEnds, policy(3, 4, 3), &[Event::Revision(true)], "no rest");
}

#[test]
fn finds_moves_that_improve_nothing() {
    assert_finds(Mistake::BalancedForEver, policy(4, 6, 3), &[Event::Wait(5)], "no rest");
}

#[test]
fn finds_a_change_without_its_guard() {
    assert_finds(Mistake::GuardMissing, policy(4, 6, 3), &[Event::Nodes(2)], "I1");
}

#[test]
fn finds_members_that_are_destroyed() {
    assert_finds(Mistake::CountingReplicasDestroyed, policy(3, 4, 3), &[Event::Wait(5)], "I9");
}

#[test]
fn finds_an_unfinished_joint_change() {
    let events = [Event::Nodes(4), Event::Wait(39), Event::Nodes(2), Event::Wait(39)];
    assert_finds(Mistake::JointChangeLeft, policy(5, 20, 3), &events, "no rest");
}

#[test]
fn finds_nodes_that_are_created_on_a_guess() {
    let mut policy = policy(3, 4, 3);
    policy.zones = ZoneRule::Required;
    let events = [
        Event::Recreate,
        Event::Unreadable(200),
        Event::Wait(39),
        Event::KillPod(0),
        Event::Full(250),
        Event::Wait(39),
    ];
    assert_finds_in(3, 8, Mistake::PlacesGuessed, policy, &events, "in vain");
}

#[test]
fn finds_endless_new_nodes() {
    let events = [Event::Vanish(250), Event::Nodes(3), Event::Wait(39), Event::Wait(39)];
    assert_finds(Mistake::FailuresIgnored, policy(3, 4, 3), &events, "I16");
}

#[test]
fn finds_nodes_that_do_not_follow_their_volumes() {
    assert_finds_in(3, 2, Mistake::VolumesIgnored, policy(3, 4, 3), &[Event::Wait(5)], "no rest");
}

#[test]
fn finds_evictions_that_take_a_quorum() {
    let events = [Event::Cut(0, 250), Event::Wait(2), Event::Evict(1), Event::Wait(30)];
    assert_finds(Mistake::BudgetRegardless, policy(3, 6, 3), &events, "took the quorum");
}
