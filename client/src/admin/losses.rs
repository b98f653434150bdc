//! Finds the data that would be lost by removing nodes for good. A tombstone cannot be undone, so a person must name
//! each loss first.

use super::known::ClusterSurvey;
use super::revival::{Proposal, has_majority};
use super::{Admin, GroupInfo};
use crate::error::Error;
use crate::keyspace::CATALOG_GROUP;
use crate::text;
use crate::v1::keyspace::State;
use std::fmt;
use std::str::FromStr;

/// The most groups that a message names.
const NAMED_MAX: usize = 8;

/// A loss that a person accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GiveUp {
    /// The group, shard or catalog with this id.
    Group(u32),
    /// The groups of which the remaining nodes have no record.
    Unknown,
}

impl FromStr for GiveUp {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<GiveUp, &'static str> {
        match text {
            "unknown" => Ok(GiveUp::Unknown),
            id => id.parse().map(GiveUp::Group).map_err(|_| "expected the id of a group, or unknown"),
        }
    }
}

impl fmt::Display for GiveUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GiveUp::Group(id) => write!(f, "{id}"),
            GiveUp::Unknown => f.write_str("unknown"),
        }
    }
}

/// The groups that the removal of some nodes may destroy. Created by [`Admin::endangered_by`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Endangered {
    /// The id and name of each group, shard or catalog of which no other node reports a replica.
    pub missing: Vec<(u32, String)>,
    /// The groups that have replicas on other nodes, but no majority or no leader there. These replicas may be
    /// outdated.
    pub leaderless: Vec<(u32, String)>,
    /// Whether there may be more, because the nodes that answer are no majority, lack records of groups, or may have
    /// an outdated list of keyspaces.
    pub is_partial: bool,
    /// A refusal for each id that has rival generations on these nodes. No [`GiveUp`] accepts that, because it names no
    /// generation; see [`Admin::give_up_generation`].
    pub rivals: Vec<String>,
}

impl Endangered {
    /// Adds a group that the loss of these nodes endangers. A replica counts only for its own generation.
    fn add(&mut self, group: &GroupInfo, lost: &[u64]) {
        if lost.iter().any(|node| group.involves(*node)) {
            self.rivals.extend(group.check_one_generation().err());
        }
        let current = group.current();
        if current.replicas.iter().all(|replica| lost.contains(&replica.node_id)) {
            self.missing.push((group.group_id, group.name()));
        } else if !continues_without(&current, lost) {
            self.leaderless.push((group.group_id, group.name()));
        }
    }

    fn losses(&self) -> impl Iterator<Item = GiveUp> {
        let ids = self.missing.iter().chain(&self.leaderless).map(|(id, _)| GiveUp::Group(*id));
        ids.chain(self.is_partial.then_some(GiveUp::Unknown))
    }

    /// The option of the command line that accepts all these losses, if there are any.
    #[doc(hidden)]
    pub fn option(&self) -> Option<String> {
        let all: Vec<String> = self.losses().map(|loss| loss.to_string()).collect();
        (!all.is_empty()).then(|| format!("--give-up {}", all.join(",")))
    }

    /// Checks that `given_up` names every loss that the removal of these nodes may cause.
    ///
    /// # Errors
    /// A message that names the losses and how to accept them.
    pub fn check(&self, lost: &[u64], given_up: &[GiveUp]) -> Result<(), String> {
        if !self.rivals.is_empty() {
            let head =
                format!("{} may have the last copy of some data; nothing was changed", text::nodes(lost));
            let more = self.rivals.len().saturating_sub(NAMED_MAX);
            let more = (more > 0).then(|| format!("dtkv status names {more} more."));
            let named = self.rivals.iter().take(NAMED_MAX).cloned();
            return Err(Vec::from_iter(std::iter::once(head).chain(named).chain(more)).join("\n"));
        }
        let is_accepted = self.losses().all(|loss| given_up.contains(&loss));
        if is_accepted {
            return Ok(());
        }
        let Some(option) = self.option() else { return Ok(()) };
        let lost = text::nodes(lost);
        let mut lines = vec![format!("{lost} may have the last copy of some data; nothing was changed")];
        if !self.missing.is_empty() {
            lines.push(format!("No other node reports a replica of {}.", names(&self.missing)));
        }
        if !self.leaderless.is_empty() {
            lines.push(format!(
                "No other node can lead {}; the replicas that are left may be outdated. To continue from them, see \
                 dtkv group revive --help.",
                names(&self.leaderless)
            ));
        }
        if self.is_partial {
            lines.push("Nodes that do not answer may have groups that the others have no record of.".into());
        }
        lines.push(format!(
            "Start the nodes that are away, and move what dtkv node drain lists for {lost}. If the data is gone for \
             good, add {option}"
        ));
        Err(lines.join("\n"))
    }
}

fn names(groups: &[(u32, String)]) -> String {
    let named: Vec<&str> = groups.iter().take(NAMED_MAX).map(|(_, name)| name.as_str()).collect();
    match groups.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Whether the remaining nodes are sure to have all writes of the group. A group that has just lost a voter may still
/// be electing.
fn continues_without(group: &GroupInfo, lost: &[u64]) -> bool {
    let left: Vec<_> = group.replicas.iter().filter(|replica| !lost.contains(&replica.node_id)).collect();
    has_majority(&left) && (group.leader.is_some() || group.voters.iter().any(|voter| lost.contains(voter)))
}

impl Admin {
    /// Returns the groups whose last copy may be on these nodes, whether they answer or not.
    ///
    /// # Errors
    /// `DidNotHappen` if no node answers, or none returns its copy of the catalog.
    pub async fn endangered_by(&self, lost: &[u64]) -> Result<Endangered, Error> {
        self.endangered_except(lost, &[]).await
    }

    /// Like [`Admin::endangered_by`], if a person has accepted the loss of these groups' latest writes.
    async fn endangered_except(&self, lost: &[u64], revived: &[u32]) -> Result<Endangered, Error> {
        let survey = self.survey_cluster().await?;
        let listed = self.keyspaces(false).await?;
        let ClusterSurvey { nodes, report, known, .. } = &survey;
        let mut expected: Vec<(u32, String)> =
            known.missing(&report.groups).into_iter().map(|id| (id, format!("g{id}"))).collect();
        if known.exists(CATALOG_GROUP) || nodes.iter().any(|node| node.knows_catalog) {
            expected.push((CATALOG_GROUP, format!("the catalog (g{CATALOG_GROUP})")));
        }
        for entry in listed.keyspaces.iter().filter(|entry| entry.state() == State::Ready) {
            let name = |(id, shard): (u32, u32)| (id, format!("shard {shard} of {} (g{id})", entry.name));
            expected.extend(entry.group_ids().zip(0..).map(name));
        }
        expected.retain(|(id, _)| survey.group(*id).is_none());
        let is_partial = survey.may_miss_groups();
        let mut endangered = Endangered { missing: expected, is_partial, ..Endangered::default() };
        for group in report.groups.iter().filter(|group| !revived.contains(&group.group_id)) {
            endangered.add(group, lost);
        }
        // The copies of the catalog may lack keyspaces that only silent nodes have.
        let lacks_catalog = endangered.losses().any(|loss| loss == GiveUp::Group(CATALOG_GROUP));
        endangered.is_partial |= lacks_catalog && !survey.silent.is_empty();
        Ok(endangered)
    }

    /// Returns the groups that [`Admin::remove_lost`] may destroy. There are none if all these nodes have a tombstone
    /// already.
    ///
    /// # Errors
    /// Those of [`Admin::remove_lost`], but nothing is changed.
    pub async fn endangered_by_removal(&self, lost: &[u64]) -> Result<Endangered, Error> {
        self.endangered_by_removal_except(lost, &[]).await
    }

    /// Like [`Admin::endangered_by_removal`] for the lost nodes of a proposal, without the groups that it revives.
    ///
    /// # Errors
    /// Those of [`Admin::remove_lost`], but nothing is changed.
    pub async fn endangered_by_proposal(&self, proposal: &Proposal) -> Result<Endangered, Error> {
        let revived: Vec<u32> = proposal.revivals.iter().map(|revival| revival.source.group_id).collect();
        self.endangered_by_removal_except(&proposal.lost_nodes, &revived).await
    }

    async fn endangered_by_removal_except(&self, lost: &[u64], revived: &[u32]) -> Result<Endangered, Error> {
        let nodes = self.nodes().await?;
        self.missing_tombstones(&nodes, lost).await?;
        if nodes.iter().all(|node| node.tombstone || !lost.contains(&node.address.node_id)) {
            Ok(Endangered::default())
        } else {
            self.endangered_except(lost, revived).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{GroupOrigin, GroupStatus, Role};
    use std::collections::BTreeSet;

    #[test]
    fn every_loss_must_be_named_and_the_advice_names_all() {
        let named = |id: u32| vec![(id, format!("g{id}"))];
        let endangered =
            Endangered { missing: named(9), leaderless: named(2), is_partial: true, rivals: Vec::new() };
        let refusal = endangered.check(&[2, 3], &[]).unwrap_err();
        let (_, advice) = refusal.split_once("--give-up ").unwrap();
        let all: Vec<GiveUp> = advice.split(',').map(|loss| loss.parse().unwrap()).collect();
        assert_eq!((all.len(), endangered.check(&[2, 3], &all)), (3, Ok(())));
        for left_out in 0..all.len() {
            let others = [&all[..left_out], &all[left_out + 1..]].concat();
            assert_eq!(endangered.check(&[2, 3], &others), Err(refusal.clone()));
        }
    }

    /// The only voter of a generation of g9.
    fn sole_voter(node_id: u64, generation: u64) -> GroupStatus {
        let role = Role::Leader.into();
        let voters = vec![node_id];
        GroupStatus { group_id: 9, node_id, generation, role, voters, ..GroupStatus::default() }
    }

    fn endangered(replicas: &[GroupStatus], lost: u64) -> Endangered {
        let mut endangered = Endangered::default();
        endangered.add(&dtkv_health::merge_groups(replicas.to_vec(), &BTreeSet::new())[0], &[lost]);
        endangered
    }

    #[test]
    fn no_option_accepts_the_loss_of_a_rival_generation() {
        let rivals = [sole_voter(1, 70), sole_voter(2, 80)];
        let all = [GiveUp::Group(9), GiveUp::Unknown];
        for lost in [1, 2] {
            let refusal = endangered(&rivals, lost).check(&[lost], &all).unwrap_err();
            for part in ["generation 70 on n1", "generation 80 on n2", "dtkv group destroy 9 --generation"] {
                assert!(refusal.contains(part), "{refusal}");
            }
        }
        assert_eq!(endangered(&rivals, 3).check(&[3], &[]), Ok(()));
    }

    #[test]
    fn a_replaced_replica_is_no_copy_of_its_successor() {
        let origin = Some(GroupOrigin { replaced_generation: 70, ..GroupOrigin::default() });
        let replicas = [sole_voter(1, 70), GroupStatus { origin, ..sole_voter(2, 80) }];
        assert_eq!(endangered(&replicas, 1).check(&[1], &[]), Ok(()));
        assert_eq!(endangered(&replicas, 2).missing, [(9, "g9".to_owned())]);
    }

    #[test]
    fn a_group_continues_with_a_majority_whether_or_not_it_has_noticed_the_loss() {
        let group = |leader, answering: &[u64]| {
            let voters = vec![1, 2, 3];
            let replica =
                |id: &u64| GroupStatus { node_id: *id, voters: voters.clone(), ..GroupStatus::default() };
            let replicas = answering.iter().map(replica).collect();
            GroupInfo { group_id: 1, leader, term: 3, voters, learners: vec![], replicas, missing: vec![] }
        };
        assert!(continues_without(&group(None, &[1, 2]), &[3]));
        assert!(!continues_without(&group(Some(1), &[1]), &[2, 3]));
        assert!(!continues_without(&group(None, &[1, 2]), &[4]));
    }
}
