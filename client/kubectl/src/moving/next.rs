//! Decides the next step of a move from the status that a confirmed leader reports. It depends on nothing
//! else, so that a repeated command continues an interrupted move.

use crate::error::CommandError;
use dtkv_client::admin::health::{LAG_ENTRIES_MAX, WAIT_MS_MAX};
use dtkv_client::text::nodes;
use dtkv_client::v1::{GroupStatus, Integrity};

/// The move of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub group: u32,
    pub from: u64,
    pub to: u64,
}

/// A step of a move. Steps that change the configuration name the one that they expect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    WaitForCommit,
    CompleteChange,
    AddLearner { config_index: u64 },
    CatchUp { behind: u64 },
    TransferLeader { to: u64 },
    Change { config_index: u64, voters: Vec<u64>, learners: Vec<u64> },
    Destroy { config_index: u64 },
}

/// The next step, or why the move is refused.
pub fn next(plan: Move, leader: &GroupStatus) -> Result<Next, CommandError> {
    let Move { group, from, to } = plan;
    let (gives, takes) = (leader.voters.contains(&from), leader.voters.contains(&to));
    if from == to {
        return Err(CommandError::usage(format!("FROM and TO are both n{from}; nothing was done")));
    }
    if leader.integrity() == Integrity::Disputed {
        return Err(CommandError::refused(format!(
            "the replicas of group {group} differ, and a move could destroy the right one; choose a state with dtkv \
             group repair first"
        )));
    }
    if !leader.config_committed {
        return Ok(Next::WaitForCommit);
    }
    if !leader.outgoing_voters.is_empty() {
        return Ok(Next::CompleteChange);
    }
    if takes && !gives && !leader.learners.contains(&from) {
        return Ok(Next::Destroy { config_index: leader.config_index });
    }
    if !gives || takes {
        let what = if takes && gives {
            format!("n{to} is already a voter")
        } else {
            format!("n{from} is not a voter")
        };
        let voters = nodes(&leader.voters);
        return Err(CommandError::refused(format!(
            "{what} of group {group}, whose voters are {voters}; this move was not begun"
        )));
    }
    let faulty: Vec<u64> =
        leader.voters.iter().copied().filter(|node| *node != from && !is_heard(leader, *node)).collect();
    if !faulty.is_empty() {
        return Err(CommandError::refused(format!(
            "the leader of group {group} does not hear from {}; a replica can only be moved while the others are healthy",
            nodes(&faulty)
        )));
    }
    if !leader.learners.contains(&to) {
        return Ok(Next::AddLearner { config_index: leader.config_index });
    }
    let matched = leader.peers.iter().find(|peer| peer.node_id == to).map_or(0, |peer| peer.match_index);
    let behind = leader.commit_index.saturating_sub(matched);
    // A short log can hold much data. The learner has it once it has the entry that added it.
    if behind > LAG_ENTRIES_MAX || matched < leader.config_index || !is_heard(leader, to) {
        return Ok(Next::CatchUp { behind });
    }
    if leader.node_id == from {
        return Ok(match successor(leader, from) {
            Some(to) => Next::TransferLeader { to },
            // FROM is the only voter. The change itself moves the leadership.
            None => change(plan, leader),
        });
    }
    Ok(change(plan, leader))
}

fn change(plan: Move, leader: &GroupStatus) -> Next {
    let mut voters: Vec<u64> =
        leader.voters.iter().copied().filter(|node| *node != plan.from).chain([plan.to]).collect();
    voters.sort_unstable();
    let learners = leader.learners.iter().copied().filter(|node| *node != plan.to).collect();
    Next::Change { config_index: leader.config_index, voters, learners }
}

/// Of the voters that stay, the most up to date.
fn successor(leader: &GroupStatus, from: u64) -> Option<u64> {
    let peers =
        leader.peers.iter().filter(|peer| peer.node_id != from && leader.voters.contains(&peer.node_id));
    peers.max_by_key(|peer| peer.match_index).map(|peer| peer.node_id)
}

fn is_heard(leader: &GroupStatus, node: u64) -> bool {
    let contact = leader.peers.iter().find(|peer| peer.node_id == node).map(|peer| peer.last_contact_ms);
    node == leader.node_id || contact.is_some_and(|ms| ms <= WAIT_MS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::v1::PeerProgress;

    const PLAN: Move = Move { group: 7, from: 1, to: 4 };

    fn leader(node_id: u64, voters: &[u64], learners: &[u64]) -> GroupStatus {
        let peer =
            |node_id: u64| PeerProgress { node_id, match_index: 90 + node_id, ..PeerProgress::default() };
        let others = voters.iter().chain(learners).copied().filter(|node| *node != node_id);
        GroupStatus {
            group_id: 7,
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

    fn step(status: &GroupStatus) -> Next {
        next(PLAN, status).expect("a step")
    }

    #[test]
    fn a_move_adds_a_learner_transfers_the_leader_and_changes_the_voters() {
        assert_eq!(step(&leader(1, &[1, 2, 3], &[])), Next::AddLearner { config_index: 40 });
        assert_eq!(step(&leader(1, &[1, 2, 3], &[4])), Next::TransferLeader { to: 3 });
        let change = Next::Change { config_index: 40, voters: vec![2, 3, 4], learners: vec![9] };
        assert_eq!(step(&leader(3, &[1, 2, 3], &[4, 9])), change);
        assert_eq!(step(&leader(3, &[2, 3, 4], &[])), Next::Destroy { config_index: 40 });
    }

    #[test]
    fn a_learner_that_is_behind_or_silent_is_waited_for() {
        let mut status = leader(2, &[1, 2, 3], &[4]);
        status.commit_index = 5_000;
        assert_eq!(step(&status), Next::CatchUp { behind: 5_000 - 94 });
        (status.commit_index, status.config_index) = (100, 100);
        assert_eq!(step(&status), Next::CatchUp { behind: 6 }, "it lacks what the group had before the move");
        status.config_index = 40;
        status
            .peers
            .iter_mut()
            .filter(|peer| peer.node_id == 4)
            .for_each(|peer| peer.last_contact_ms = u64::MAX);
        assert_eq!(step(&status), Next::CatchUp { behind: 6 });
    }

    #[test]
    fn a_change_under_way_is_waited_for_and_completed() {
        let mut status = leader(2, &[1, 2, 3], &[4]);
        status.config_committed = false;
        assert_eq!(step(&status), Next::WaitForCommit);
        let mut status = leader(2, &[2, 3, 4], &[]);
        status.outgoing_voters = vec![1, 2, 3];
        assert_eq!(step(&status), Next::CompleteChange);
    }

    #[test]
    fn no_replica_moves_while_another_one_is_missing() {
        let mut status = leader(2, &[1, 2, 3], &[]);
        status
            .peers
            .iter_mut()
            .filter(|peer| peer.node_id == 3)
            .for_each(|peer| peer.last_contact_ms = 60_000);
        let error = next(PLAN, &status).expect_err("refused");
        assert!(error.message.contains("does not hear from n3"), "{error}");
        // The replica that moves may itself be the missing one.
        let mut status = leader(2, &[1, 2, 3], &[]);
        status
            .peers
            .iter_mut()
            .filter(|peer| peer.node_id == 1)
            .for_each(|peer| peer.last_contact_ms = 60_000);
        assert_eq!(step(&status), Next::AddLearner { config_index: 40 });
    }

    #[test]
    fn no_replica_of_a_disputed_group_moves() {
        let mut status = leader(2, &[1, 2, 3], &[]);
        status.set_integrity(Integrity::Disputed);
        assert!(next(PLAN, &status).expect_err("refused").message.contains("dtkv group repair"));
    }

    #[test]
    fn impossible_moves_are_refused_with_the_list_of_voters() {
        for voters in [&[2, 3, 5][..], &[1, 3, 4]] {
            let error = next(PLAN, &leader(3, voters, &[])).expect_err("refused");
            assert!(
                error.message.contains("whose voters are") && error.message.contains("was not begun"),
                "{error}"
            );
        }
        assert!(next(Move { to: 1, ..PLAN }, &leader(3, &[1, 2, 3], &[])).is_err());
    }

    #[test]
    fn a_group_with_one_voter_changes_its_leader_with_the_membership() {
        let change = Next::Change { config_index: 40, voters: vec![4], learners: vec![] };
        assert_eq!(step(&leader(1, &[1], &[4])), change);
    }
}
