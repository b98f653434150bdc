//! Proposes to accept the loss that rolled-back disks have caused. Their replicas must not vote, so a group that needs
//! them for its majority has stopped. It is revived, because the old generation would issue its lost indexes and fencing
//! tokens again.

use super::{Cause, Proposal, Revival, log_end};
use crate::admin::{Admin, GroupInfo};
use crate::error::Error;
use crate::v1::GroupStatus;
use crate::v1::failure::Reason;

impl Admin {
    /// Asks all nodes, and proposes to revive the groups that have no majority without their rolled-back replicas: among
    /// these groups, or among all if none is named. `without` are the nodes that will not come back. Carry the proposal
    /// out like any other; see [the module](crate::admin::revival).
    ///
    /// # Errors
    /// Those of [`Admin::propose_revival`]. Also `Precondition` if another node has an empty disk, or if a replica
    /// cannot be used but may have more than the usable ones.
    pub async fn propose_accepted_loss(&self, without: &[u64], groups: &[u32]) -> Result<Proposal, Error> {
        let (proposal, groups) = self.survey_and_propose(Cause::Rollback, without, groups).await?;
        check_sources(proposal, &groups).map_err(|why| Error::did_not_happen(Reason::Precondition, why))
    }
}

/// Refuses to lose more than the rollbacks have, and leaves out the groups that have nothing to continue from.
fn check_sources(mut proposal: Proposal, groups: &[GroupInfo]) -> Result<Proposal, String> {
    for group in groups.iter().map(GroupInfo::current) {
        let is_of_group = |revival: &Revival| revival.source.group_id == group.group_id;
        let Some(at) = proposal.revivals.iter().position(is_of_group) else { continue };
        if group.has_lost_all_data() {
            proposal.revivals.remove(at);
            proposal.unusable.push(group.group_id);
            continue;
        }
        let source = proposal.revivals[at].source;
        let may_have_more = |replica: &&GroupStatus| {
            let is_unopened = !replica.failure.is_empty() && replica.voters.is_empty();
            is_unopened || log_end(replica) > (source.last_term, source.last_index)
        };
        if let Some(replica) = group.replicas.iter().find(may_have_more) {
            return Err(refusal(&group, replica));
        }
    }
    Ok(proposal)
}

fn refusal(group: &GroupInfo, unusable: &GroupStatus) -> String {
    let node = unusable.node_id;
    let (why, remedy) = match unusable.failure.as_str() {
        "" => (
            "it is damaged",
            format!("keep its state with dtkv group repair {} --from {node}", group.group_id),
        ),
        failure => (failure, "remove that cause".to_owned()),
    };
    format!(
        "the replica of {} on n{node} may have writes that the others have lost, but cannot be used: {why}; {remedy}, \
         or stop n{node} for good and give it up with --without {node}, or leave the group out with --only",
        group.name()
    )
}

#[cfg(test)]
mod tests {
    use super::super::propose_for;
    use super::*;
    use crate::v1::{GroupOrigin, Integrity};
    use std::collections::BTreeSet;

    fn intact(node_id: u64, last_index: u64) -> GroupStatus {
        let voters = vec![1, 2, 3];
        GroupStatus {
            group_id: 7,
            generation: 9,
            node_id,
            voters,
            last_term: 2,
            last_index,
            ..Default::default()
        }
    }

    fn rolled_back(node_id: u64, last_index: u64) -> GroupStatus {
        GroupStatus { gone_back: true, ..intact(node_id, last_index) }
    }

    fn proposal(without: &[u64], replicas: &[GroupStatus]) -> Result<Proposal, String> {
        let groups = dtkv_health::merge_groups(replicas.to_vec(), &BTreeSet::new());
        check_sources(propose_for(Cause::Rollback, "c", without, replicas), &groups)
    }

    fn source(without: &[u64], replicas: &[GroupStatus]) -> Option<u64> {
        proposal(without, replicas).unwrap().revivals.first().map(|revival| revival.source.node_id)
    }

    #[test]
    fn only_a_group_that_needs_rolled_back_replicas_continues_from_its_newest_log() {
        assert_eq!(source(&[], &[rolled_back(1, 5), intact(2, 9), intact(3, 9)]), None);
        assert_eq!(source(&[], &[rolled_back(1, 5), rolled_back(2, 6), intact(3, 9)]), Some(3));
        assert_eq!(source(&[3], &[rolled_back(1, 5), rolled_back(2, 6)]), Some(2));
        assert_eq!(source(&[2, 3], &[intact(1, 5)]), None, "that needs an approved revival");
        let with_learner = [rolled_back(1, 5), rolled_back(2, 6), intact(3, 6), intact(4, 7)];
        assert_eq!(source(&[], &with_learner), Some(4));
        assert_eq!(proposal(&[], &with_learner).unwrap().former_hosts()[&7], [2, 3, 1]);
    }

    #[test]
    fn copies_from_before_an_earlier_acceptance_cost_the_majority_again() {
        let origin = Some(GroupOrigin { replaced_generation: 9, ..GroupOrigin::default() });
        let revived = GroupStatus { generation: 10, origin, ..intact(3, 1 << 50) };
        let proposal = proposal(&[], &[rolled_back(1, 5), rolled_back(2, 6), revived]).unwrap();
        assert_eq!((proposal.revivals[0].source.node_id, proposal.replaced.len()), (3, 2));
    }

    #[test]
    fn an_unusable_replica_that_may_have_more_is_not_destroyed() {
        let beside = |third| proposal(&[], &[rolled_back(1, 5), rolled_back(2, 6), third]);
        let damaged =
            |last_index| GroupStatus { integrity: Integrity::Damaged.into(), ..intact(3, last_index) };
        let unloaded = GroupStatus { failure: "no memory".into(), unloaded_bytes: 1, ..intact(3, 9) };
        let unopened = GroupStatus { group_id: 7, node_id: 3, failure: "bad".into(), ..Default::default() };
        assert!(beside(damaged(9)).unwrap_err().contains("group repair 7 --from 3"));
        assert!(beside(unloaded).unwrap_err().contains("no memory"));
        assert!(beside(unopened).unwrap_err().contains("--without 3"));
        assert_eq!(beside(damaged(6)).unwrap().revivals[0].source.node_id, 2);
    }

    #[test]
    fn a_group_from_before_its_first_leader_has_nothing_to_continue_from() {
        let empty = |node| GroupStatus { last_term: 0, ..rolled_back(node, 0) };
        let proposal = proposal(&[], &[1, 2, 3].map(empty)).unwrap();
        assert_eq!((proposal.revivals, proposal.unusable), (vec![], vec![7]));
    }

    #[test]
    fn a_second_run_finds_its_groups_whichever_nodes_it_names() {
        let loss_id = |without: &[u64]| proposal(without, &[]).unwrap().loss_id();
        assert_eq!(loss_id(&[3]), loss_id(&[]));
    }
}
