//! Decides whether a move may begin or continue, from the status that a confirmed leader reports.

use crate::error::CommandError;
use dtkv_client::admin::membership::{Goal, is_heard};
use dtkv_client::text::nodes;
use dtkv_client::v1::{GroupStatus, Integrity};

/// The move of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub group: u32,
    pub from: u64,
    pub to: u64,
}

impl Move {
    /// The goal of the move, or why it is refused. `replicas` is the count in the specification of the cluster.
    pub fn goal(self, leader: &GroupStatus, replicas: u32) -> Result<Goal, CommandError> {
        let Move { group, from, to } = self;
        if from == to {
            return Err(CommandError::usage(format!("FROM and TO are both n{from}; nothing was done")));
        }
        if leader.integrity() == Integrity::Disputed {
            return Err(CommandError::refused(format!(
                "the replicas of group {group} differ, and a move could destroy the right one; choose a state with dtkv \
                 group repair first"
            )));
        }
        let goal = Goal { add: Some(to), remove: Some(from), voters: leader.voters.len() };
        // A sole voter leaves in a second step, so an interrupted move can leave FROM and TO as the two voters. Any
        // other group with these two voters would lose a copy that it needs.
        let was_only_voter = leader.voters.len() == 2 && (replicas == 1 || leader.outgoing_voters == [from]);
        let what = match (leader.voters.contains(&from), leader.voters.contains(&to)) {
            (true, false) => return self.check_others(leader).map(|()| goal).map_err(CommandError::refused),
            (true, true) if was_only_voter => return Ok(Goal { voters: 1, ..goal }),
            // Only the old replica is left to destroy.
            (false, true) if !leader.learners.contains(&from) => return Ok(goal),
            (true, true) => format!("n{to} is already a voter"),
            (false, _) => format!("n{from} is not a voter"),
        };
        Err(CommandError::refused(format!(
            "{what} of group {group}, whose voters are {}; this move was not begun",
            nodes(&leader.voters)
        )))
    }

    /// Checks that the leader hears from all voters except the one that moves. Passes once the target is a voter.
    pub fn check_others(self, leader: &GroupStatus) -> Result<(), String> {
        let is_faulty = |node: &u64| *node != self.from && !is_heard(leader, *node);
        let faulty: Vec<u64> = leader.voters.iter().copied().filter(is_faulty).collect();
        if faulty.is_empty() || leader.voters.contains(&self.to) {
            return Ok(());
        }
        Err(format!(
            "the leader of group {} does not hear from {}; a replica can only be moved while the others are healthy",
            self.group,
            nodes(&faulty)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::v1::PeerProgress;

    const PLAN: Move = Move { group: 7, from: 1, to: 4 };

    fn goal(voters: usize) -> Goal {
        Goal { add: Some(4), remove: Some(1), voters }
    }

    /// The last voter leads.
    fn leader(voters: &[u64], silent: &[u64]) -> GroupStatus {
        let peer = |node: &u64| PeerProgress {
            node_id: *node,
            last_contact_ms: if silent.contains(node) { 60_000 } else { 0 },
            ..PeerProgress::default()
        };
        let (node_id, others) = voters.split_last().expect("a voter");
        let peers = others.iter().map(peer).collect();
        GroupStatus { node_id: *node_id, voters: voters.to_vec(), peers, ..GroupStatus::default() }
    }

    #[test]
    fn no_replica_moves_while_another_one_is_missing() {
        let error = PLAN.goal(&leader(&[1, 3, 2], &[3]), 3).expect_err("refused");
        assert!(error.message.contains("does not hear from n3"), "{error}");
        let moving_one_is_missing = leader(&[1, 3, 2], &[1]);
        assert_eq!(PLAN.goal(&moving_one_is_missing, 3).expect("a goal"), goal(3));
        let has_moved = leader(&[2, 3, 4], &[3]);
        assert_eq!(
            (PLAN.goal(&has_moved, 3).expect("a goal"), PLAN.check_others(&has_moved)),
            (goal(3), Ok(()))
        );
    }

    #[test]
    fn no_replica_of_a_disputed_group_moves() {
        let mut status = leader(&[1, 3, 2], &[]);
        status.set_integrity(Integrity::Disputed);
        assert!(PLAN.goal(&status, 3).expect_err("refused").message.contains("dtkv group repair"));
    }

    #[test]
    fn impossible_moves_are_refused_with_the_list_of_voters() {
        for voters in [&[2, 3, 5][..], &[1, 3, 4], &[1, 4]] {
            let error = PLAN.goal(&leader(voters, &[]), 3).expect_err("refused");
            assert!(
                error.message.contains("whose voters are") && error.message.contains("was not begun"),
                "{error}"
            );
        }
        assert!(Move { to: 1, ..PLAN }.goal(&leader(&[1, 2, 3], &[]), 3).is_err());
    }

    #[test]
    fn the_move_of_an_only_voter_begins_and_continues() {
        let joint = GroupStatus { outgoing_voters: vec![1], ..leader(&[4, 1], &[]) };
        for (status, replicas) in [(leader(&[1], &[]), 3), (joint, 3), (leader(&[4, 1], &[]), 1)] {
            assert_eq!(PLAN.goal(&status, replicas).expect("a goal"), goal(1));
        }
    }
}
