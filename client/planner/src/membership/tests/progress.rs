//! Slow learners and failed ones. The learner is on n4.

use super::leader;
use crate::membership::{Learner, Progress};
use dtkv_contract::v1::GroupStatus;

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;

/// The statuses of the leader and of the learner, which has applied all that it has stored.
fn at(commit_index: u64, match_index: u64) -> (GroupStatus, GroupStatus) {
    let mut status = GroupStatus { commit_index, ..leader(1, &[1], &[4]) };
    status.peers[0].match_index = match_index;
    (status, GroupStatus { applied_index: match_index, ..GroupStatus::default() })
}

fn in_snapshot(commit_index: u64, sent_bytes: Option<u64>) -> (GroupStatus, GroupStatus) {
    let (mut status, own) = at(commit_index, 0);
    status.peers[0].snapshot_in_flight = true;
    status.peers[0].snapshot_sent_bytes = sent_bytes;
    (status, own)
}

/// Observes once a minute for an hour, and returns the first minute at which the learner has stalled.
fn stalls_at(statuses: impl Fn(u64) -> (GroupStatus, GroupStatus)) -> Option<u64> {
    let mut progress = Progress::new(0);
    (0..60).find(|minute| {
        let (status, own) = statuses(*minute);
        progress.observe(minute * MINUTE, &status, 4, Some(&own)) == Learner::Stalled
    })
}

#[test]
fn a_slow_copy_goes_on_and_one_without_progress_stalls() {
    assert_eq!(stalls_at(|minute| at(1_000_000, minute)), None);
    assert_eq!(stalls_at(|minute| in_snapshot(100, Some(minute))), None);
    assert_eq!(stalls_at(|_| at(1_000_000, 5)), Some(2));
    assert_eq!(stalls_at(|minute| at(5_000 + 20 * minute, 10 * minute)), Some(2), "it falls behind");
}

#[test]
fn a_snapshot_may_begin_again_twice() {
    let restarts_every = |minutes: u64| stalls_at(|minute| in_snapshot(100, Some(1 + minute % minutes)));
    assert_eq!(restarts_every(20), None);
    assert_eq!(restarts_every(5), Some(16));
}

#[test]
fn a_learner_catches_up_with_the_writes_during_its_snapshot() {
    let statuses = |minute: u64| match minute {
        0..10 => in_snapshot(100 + minute * 10_000, Some(minute)),
        _ => at(100_000, 20_000 + minute * 100),
    };
    assert_eq!(stalls_at(statuses), None);
}

#[test]
fn a_new_leader_may_send_its_snapshot_from_the_start() {
    let statuses = |minute: u64| {
        let (status, own) = in_snapshot(100, Some(minute % 30));
        (GroupStatus { term: minute / 30, ..status }, own)
    };
    assert_eq!(stalls_at(statuses), None);
}

#[test]
fn a_large_group_gets_time_to_be_installed_or_to_be_sent_by_an_older_node() {
    let sized = |tree_bytes: u64, (status, own): (GroupStatus, GroupStatus)| {
        (GroupStatus { tree_bytes, ..status }, own)
    };
    assert_eq!(stalls_at(|_| sized(6_000_000_000, at(100, 0))), Some(12));
    assert_eq!(stalls_at(|_| sized(6_000_000, in_snapshot(100, None))), Some(13));
}

#[test]
fn a_learner_that_does_not_answer_stalls() {
    let mut progress = Progress::new(0);
    let (status, _) = at(100, 100);
    assert_eq!(progress.observe(0, &status, 4, None), Learner::Loading);
    assert_eq!(progress.observe(2 * MINUTE, &status, 4, None), Learner::Stalled);
}

#[test]
fn a_learner_that_has_waited_for_its_vote_may_fall_behind_for_a_moment() {
    assert_eq!(stalls_at(|minute| if minute == 30 { at(5_000, 100) } else { at(100, 100) }), None);
}

#[test]
fn an_unloaded_learner_fails_even_if_it_is_loaded_in_between() {
    let mut progress = Progress::new(0);
    let (status, loaded) = at(100, 100);
    let unloaded = GroupStatus { unloaded_bytes: 1, ..loaded.clone() };
    assert_eq!(progress.observe(5 * SECOND, &status, 4, Some(&unloaded)), Learner::Loading);
    assert_eq!(progress.observe(14 * SECOND, &status, 4, Some(&unloaded)), Learner::Loading);
    assert_eq!(progress.observe(14 * SECOND, &status, 4, Some(&loaded)), Learner::Loaded);
    assert_eq!(progress.observe(15 * SECOND, &status, 4, Some(&unloaded)), Learner::CannotLoad);
}

#[test]
fn a_learner_that_keeps_its_node_full_does_not_fit() {
    let mut progress = Progress::new(0);
    let mut at = |second: u64, is_full| progress.check_reserve(second * SECOND, Learner::Loaded, is_full);
    assert_eq!([at(0, true), at(20, false)], [Learner::Loading, Learner::Loaded]);
    assert_eq!(
        [at(30, true), at(59, true), at(60, true)],
        [Learner::Loading, Learner::Loading, Learner::CannotLoad]
    );
}
