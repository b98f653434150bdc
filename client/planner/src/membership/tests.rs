//! The steps of a membership change.

mod progress;
mod two_drivers;

use super::*;

const MOVE: Goal = Goal { add: Some(4), remove: Some(1), voters: 3 };
const ADD: Goal = Goal { add: Some(4), remove: None, voters: 3 };
const REMOVE: Goal = Goal { add: None, remove: Some(1), voters: 3 };

/// All members have caught up, and those with higher ids further.
fn leader(node_id: NodeId, voters: &[NodeId], learners: &[NodeId]) -> GroupStatus {
    let peer = |node_id| PeerProgress { node_id, match_index: 90 + node_id, ..PeerProgress::default() };
    let others = voters.iter().chain(learners).copied().filter(|node| *node != node_id);
    GroupStatus {
        node_id,
        voters: voters.to_vec(),
        learners: learners.to_vec(),
        config_index: 40,
        config_committed: true,
        commit_index: 100,
        peers: others.map(peer).collect(),
        ..GroupStatus::default()
    }
}

fn without_contact(mut status: GroupStatus, nodes: &[NodeId]) -> GroupStatus {
    let silent = status.peers.iter_mut().filter(|peer| nodes.contains(&peer.node_id));
    silent.for_each(|peer| peer.last_contact_ms = CONTACT_MS_MAX + 1);
    status
}

fn step(goal: Goal, status: &GroupStatus) -> Next {
    next_step(goal, status, Learner::Loaded, successor(status))
}

fn members(voters: &[NodeId], learners: &[NodeId]) -> Next {
    Next::ChangeMembership { voters: voters.to_vec(), learners: learners.to_vec() }
}

#[test]
fn a_move_adds_a_learner_transfers_the_leader_and_changes_the_voters() {
    assert_eq!(step(MOVE, &leader(1, &[1, 2, 3], &[])), Next::AddLearner { node: 4 });
    assert_eq!(step(MOVE, &leader(1, &[1, 2, 3], &[4])), Next::TransferLeader { to: 3 });
    assert_eq!(step(MOVE, &leader(3, &[1, 2, 3], &[4, 9])), members(&[2, 3, 4], &[9]));
    assert_eq!(step(MOVE, &leader(3, &[2, 3, 4], &[])), Next::Done);
}

#[test]
fn a_learner_without_a_replica_is_added_again() {
    let status = leader(1, &[1, 2], &[4]);
    assert_eq!(next_step(ADD, &status, Learner::Missing, None), Next::AddLearner { node: 4 });
}

#[test]
fn an_only_voter_hands_over_to_its_replacement_before_it_leaves() {
    let goal = Goal { voters: 1, ..MOVE };
    assert_eq!(step(goal, &leader(1, &[1], &[])), Next::AddLearner { node: 4 });
    assert_eq!(step(goal, &leader(1, &[1], &[4])), members(&[1, 4], &[]));
    assert_eq!(step(goal, &without_contact(leader(1, &[1, 4], &[]), &[4])), Next::Wait(Wait::Successor));
    assert_eq!(step(goal, &leader(1, &[1, 4], &[])), Next::TransferLeader { to: 4 });
    assert_eq!(step(goal, &leader(4, &[1, 4], &[])), members(&[4], &[]));
    assert_eq!(step(goal, &leader(4, &[4], &[])), Next::Done);
}

#[test]
fn a_voter_is_added_up_to_the_count_and_removed_down_to_it() {
    assert_eq!(step(ADD, &leader(1, &[1, 2], &[])), Next::AddLearner { node: 4 });
    assert_eq!(step(ADD, &leader(1, &[1, 2], &[4])), members(&[1, 2, 4], &[]));
    assert_eq!(step(ADD, &leader(1, &[1, 2, 4], &[])), Next::Done);
    assert_eq!(step(REMOVE, &leader(1, &[1, 2, 3, 4], &[])), Next::TransferLeader { to: 4 });
    assert_eq!(step(REMOVE, &leader(4, &[1, 2, 3, 4], &[9])), members(&[2, 3, 4], &[9]));
    assert_eq!(step(REMOVE, &leader(4, &[2, 3, 4], &[])), Next::Done);
}

#[test]
fn a_goal_is_outdated_if_the_voters_have_changed() {
    let last_voter = Goal { voters: 0, ..REMOVE };
    for (goal, voters) in [
        (MOVE, &[2, 3, 5][..]),
        (MOVE, &[1, 3, 4]),
        (MOVE, &[1, 2, 3, 5]),
        (Goal { add: Some(1), ..MOVE }, &[1, 2, 3]),
        (ADD, &[1, 2, 3]),
        (REMOVE, &[1, 2, 3]),
        (last_voter, &[1]),
        (Goal::remove_learner(3), &[1, 2, 3, 4, 5]),
    ] {
        assert_eq!(step(goal, &leader(voters[0], voters, &[])), Next::Abort(Abort::Outdated), "{goal:?}");
    }
}

#[test]
fn a_learner_that_is_behind_or_silent_is_waited_for() {
    let mut status = leader(2, &[1, 2, 3], &[4]);
    status.commit_index = 5_000;
    assert_eq!(step(MOVE, &status), Next::Wait(Wait::CatchUp { behind: 5_000 - 94 }));
    let almost = Next::Wait(Wait::CatchUp { behind: 6 });
    status.commit_index = 100;
    status.config_index = 100;
    assert_eq!(step(MOVE, &status), almost, "it lacks what the group had before the move");
    status.config_index = 40;
    assert_eq!(next_step(MOVE, &status, Learner::Loading, None), almost, "it has only stored the log");
    assert_eq!(step(MOVE, &without_contact(status, &[4])), almost);
}

#[test]
fn a_learner_that_has_failed_is_given_up_and_removed() {
    let status = leader(2, &[1, 2], &[4, 9]);
    for goal in [MOVE, ADD] {
        assert_eq!(next_step(goal, &status, Learner::CannotLoad, None), Next::Abort(Abort::CannotLoad));
        assert_eq!(next_step(goal, &status, Learner::Stalled, None), Next::Abort(Abort::Stalled));
    }
    assert_eq!(step(Goal::remove_learner(4), &status), members(&[1, 2], &[9]));
    assert_eq!(step(Goal::remove_learner(4), &leader(2, &[1, 2], &[9])), Next::Done);
}

#[test]
fn a_learner_is_loaded_once_it_has_applied_its_own_addition() {
    let status = GroupStatus { generation: 7, ..leader(2, &[1, 2], &[4]) };
    let loaded = GroupStatus { applied_index: 40, generation: 7, ..GroupStatus::default() };
    assert_eq!(Learner::of(&status, Some(&loaded)), Learner::Loaded);
    assert_eq!(Learner::of(&status, None), Learner::Loading);
    for own in [
        GroupStatus { applied_index: 39, ..loaded.clone() },
        GroupStatus { generation: 8, ..loaded.clone() },
        GroupStatus { failure: "does not fit".into(), ..loaded.clone() },
        GroupStatus { integrity: Integrity::Damaged.into(), ..loaded },
    ] {
        assert_eq!(Learner::of(&status, Some(&own)), Learner::Loading, "{own:?}");
    }
}

#[test]
fn a_change_under_way_is_waited_for_and_completed() {
    let uncommitted = GroupStatus { config_committed: false, ..leader(2, &[1, 2, 3], &[4]) };
    assert_eq!(step(MOVE, &uncommitted), Next::Wait(Wait::Commit));
    let joint = GroupStatus { outgoing_voters: vec![1, 2, 3], ..leader(2, &[2, 3, 4], &[]) };
    assert_eq!(step(MOVE, &joint), members(&[2, 3, 4], &[]));
    assert_eq!(step(Goal::default(), &joint), members(&[2, 3, 4], &[]));
    let returning = Goal { add: Some(1), remove: None, voters: 4 };
    assert_eq!(step(returning, &joint), members(&[2, 3, 4], &[1]), "it keeps its data");
    assert_eq!(step(Goal::default(), &leader(2, &[2, 3, 4], &[9])), Next::Done);
}

#[test]
fn a_silent_voter_is_replaced_but_never_needed_for_a_change() {
    let moving_one_is_silent = without_contact(leader(2, &[1, 2, 3], &[]), &[1]);
    assert_eq!(step(MOVE, &moving_one_is_silent), Next::AddLearner { node: 4 });
    let successor_is_silent = without_contact(leader(1, &[1, 2, 3], &[4]), &[3]);
    assert_eq!(step(MOVE, &successor_is_silent), Next::TransferLeader { to: 2 });
    let no_new_majority = without_contact(leader(2, &[1, 2, 3, 5], &[4]), &[3, 5]);
    assert_eq!(step(Goal { voters: 4, ..MOVE }, &no_new_majority), Next::Wait(Wait::Voter { node: 3 }));
}

#[test]
fn a_voter_that_answers_stays_while_another_one_is_silent() {
    let status = without_contact(leader(2, &[1, 2, 3, 4], &[]), &[3]);
    assert_eq!(step(REMOVE, &status), Next::Wait(Wait::Voter { node: 3 }));
    assert_eq!(step(Goal { remove: Some(3), ..REMOVE }, &status), members(&[1, 2, 4], &[]));
}

#[test]
fn no_member_of_a_disputed_group_changes() {
    let mut status = leader(2, &[1, 2, 3], &[4]);
    status.set_integrity(Integrity::Disputed);
    for goal in [MOVE, ADD, REMOVE, Goal::remove_learner(4), Goal::default()] {
        assert_eq!(step(goal, &status), Next::Abort(Abort::Disputed));
    }
}
