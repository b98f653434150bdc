//! Proposes to accept the loss that rolled-back disks have caused. Their replicas must not vote, so a group that needs
//! them for its majority has stopped. It is revived, because the old generation would issue its lost indexes and fencing
//! tokens again.

use super::{Cause, Proposal, Revival, Survivor, log_end};
use crate::admin::{Admin, GroupInfo};
use crate::error::Error;
use crate::v1::failure::Reason;
use crate::v1::{GroupStatus, Integrity};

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
            let is_ahead = log_end(replica) > (source.last_term, source.last_index)
                || replica.unloaded_bytes > 0 && replica.changed_at_ms > source.changed_at_ms;
            is_unopened || is_ahead && !is_intact(replica)
        };
        if let Some(replica) = group.replicas.iter().find(may_have_more) {
            return Err(refusal(&group, replica));
        }
    }
    resolve_divergence(&mut proposal, groups);
    Ok(proposal)
}

/// Whether a replica has a sound state, and all that it has acknowledged. It may have stopped, because the leader of the
/// rolled-back voters has contradicted it.
pub(super) fn is_intact(replica: &GroupStatus) -> bool {
    let is_loaded = !replica.voters.is_empty() && replica.unloaded_bytes == 0;
    is_loaded && !replica.gone_back && replica.integrity() != Integrity::Damaged
}

/// Rolled-back voters can elect a leader before they learn of the rollback. The logs then diverge, and the one with the
/// later term need not contain the other. So an intact replica that has more becomes the source. Neither terms nor
/// clocks prove that one log is a prefix of another, so every replica that is rolled back or differs is quarantined.
fn resolve_divergence(proposal: &mut Proposal, groups: &[GroupInfo]) {
    let is_intact = |survivor: &Survivor| {
        let is_it = |it: &&GroupStatus| (it.group_id, it.node_id) == (survivor.group_id, survivor.node_id);
        groups.iter().flat_map(|group| &group.replicas).filter(is_it).any(is_intact)
    };
    let end = |replica: &Survivor| (replica.last_term, replica.last_index, replica.changed_at_ms);
    for Revival { source, others } in &mut proposal.revivals {
        if let Some(other) = others.iter_mut().find(|other| is_intact(other) && has_more(other, source)) {
            std::mem::swap(source, other);
        }
        for other in others.iter_mut().filter(|other| other.is_usable || is_intact(other)) {
            other.is_quarantined = !is_intact(other) || end(other) != end(source);
        }
    }
}

/// Whether a replica has later changes than another one, or has committed more entries than that has.
fn has_more(replica: &Survivor, other: &Survivor) -> bool {
    replica.changed_at_ms > other.changed_at_ms || replica.last_index - replica.uncommitted > other.last_index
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
    use crate::v1::GroupOrigin;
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
        assert_eq!(proposal(&[], &with_learner).unwrap().former_hosts()[&7], [3, 2, 1]);
    }

    #[test]
    fn a_replica_that_may_have_diverged_from_the_source_is_quarantined_or_preferred() {
        let quarantined = |replicas: &[GroupStatus]| {
            let proposal = proposal(&[], replicas).unwrap();
            let destroyed = proposal.revivals.iter().flat_map(|it| &it.others);
            Vec::from_iter(destroyed.filter(|it| it.is_quarantined).map(|it| it.node_id))
        };
        let elected_again = |node| GroupStatus { last_term: 3, ..rolled_back(node, 6) };
        assert_eq!(quarantined(&[elected_again(1), elected_again(2), intact(3, 9)]), [2, 3]);
        let later = GroupStatus { changed_at_ms: 1, ..intact(3, 9) };
        assert_eq!(quarantined(&[elected_again(1), elected_again(2), later.clone()]), [2, 1]);
        assert_eq!(source(&[], &[elected_again(1), elected_again(2), later.clone()]), Some(3));
        let written = GroupStatus { changed_at_ms: 2, ..elected_again(1) };
        assert_eq!(source(&[], &[written, elected_again(2), later]), Some(1));
        let contradicted =
            |changed_at_ms| GroupStatus { failure: "contradicted".into(), changed_at_ms, ..intact(3, 9) };
        assert_eq!(source(&[], &[elected_again(1), elected_again(2), contradicted(1)]), Some(3));
        assert_eq!(quarantined(&[elected_again(1), elected_again(2), contradicted(0)]), [2, 3]);
        let written_since = GroupStatus { changed_at_ms: 1, ..rolled_back(1, 7) };
        assert_eq!(quarantined(&[written_since, rolled_back(2, 6), intact(3, 9)]), [1, 2]);
        assert_eq!(quarantined(&[rolled_back(1, 9), rolled_back(2, 6), intact(3, 9)]), [1, 2]);
        // The clocks went back with the disks, and the term was used again.
        let behind = |node| GroupStatus { changed_at_ms: 1, ..rolled_back(node, 7) };
        let ahead = GroupStatus { changed_at_ms: 2, ..intact(3, 9) };
        assert_eq!(quarantined(&[behind(1), behind(2), ahead]), [1, 2]);

        // An expiry under the rolled-back leader is the latest change.
        let expired = |node| GroupStatus { changed_at_ms: 2, ..elected_again(node) };
        let committed = GroupStatus { commit_index: 9, ..intact(3, 9) };
        assert_eq!(source(&[], &[expired(1), expired(2), committed]), Some(3));
        // n4 was added after the rollback.
        let added = GroupStatus { gone_back: false, ..elected_again(4) };
        assert_eq!(quarantined(&[elected_again(1), elected_again(2), intact(3, 9), added]), [1, 2, 3]);
        let equal = [rolled_back(1, 5), rolled_back(2, 6), intact(3, 9), intact(4, 9)];
        assert_eq!(quarantined(&equal), [2, 1]);
    }

    #[test]
    fn a_contradicted_replica_completes_no_majority() {
        let contradicted = GroupStatus { failure: "contradicted".into(), commit_index: 9, ..intact(1, 9) };
        let leader = GroupStatus { last_term: 3, ..intact(3, 6) };
        assert_eq!(source(&[], &[contradicted, rolled_back(2, 5), leader]), Some(1));
    }

    #[test]
    fn a_group_that_is_newer_than_the_copies_continues_too() {
        let newer = GroupStatus { group_id: 8, ..intact(3, 4) };
        let proposal = proposal(&[], &[rolled_back(1, 5), rolled_back(2, 6), intact(3, 9), newer]).unwrap();
        assert!(proposal.revivals.iter().map(|it| it.source.group_id).eq([7, 8]));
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
