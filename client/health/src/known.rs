//! Compares the reported groups with those that the nodes have recorded: some may be missing, or have too few voters.

use super::FindingKind::*;
use super::finding::Fault;
use super::{GroupInfo, NodeReport, Reports};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::{IdentityResponse, KnownGroup};
use std::collections::{BTreeMap, BTreeSet};

/// A group has so many voters by default, if the cluster has enough nodes.
const VOTERS_DEFAULT: usize = 3;

/// The groups that a cluster should have, and their voters.
#[doc(hidden)]
pub struct KnownGroups {
    /// The newest record of each group, by id.
    pub records: BTreeMap<u32, KnownGroup>,
    /// The nodes that could have a replica. Silent ones count, so that an outage hides no lack of voters.
    takers: BTreeSet<u64>,
}

impl KnownGroups {
    /// From the reports of the nodes.
    pub fn new(reports: &Reports) -> KnownGroups {
        let mut all: Vec<&KnownGroup> = identities(reports).flat_map(|node| &node.known_groups).collect();
        all.sort_by_key(|group| (group.revision, group.voters));
        let takes = |node: &IdentityResponse| !node.draining && !node.cluster_id.is_empty();
        let takers = reports.nodes.iter().filter(|(_, report)| report.identity().is_none_or(takes));
        KnownGroups {
            records: all.into_iter().map(|group| (group.group_id, *group)).collect(),
            takers: takers.map(|(id, _)| *id).collect(),
        }
    }

    /// Whether the group was recorded, and not destroyed since.
    pub fn exists(&self, id: u32) -> bool {
        self.records.get(&id).is_some_and(|record| !record.destroyed)
    }

    /// A record that a group exists. It overrules a destroy, but not a number of voters that was asked for later.
    pub fn first_record(&self, group_id: u32, voters: u32) -> KnownGroup {
        let revision = match self.records.get(&group_id) {
            Some(end) if end.destroyed => end.revision.saturating_add(1),
            // A node may have recorded the new group first.
            Some(record) if record.voters == 0 => record.revision,
            _ => 0,
        };
        KnownGroup { group_id, voters, revision, destroyed: false }
    }

    /// The numbered groups that exist, but are not among these.
    pub fn missing(&self, groups: &[GroupInfo]) -> Vec<u32> {
        let reported: BTreeSet<u32> = groups.iter().map(|group| group.group_id).collect();
        let numbered = self.records.range(..CATALOG_GROUP).map(|(id, _)| *id);
        numbered.filter(|id| self.exists(*id) && !reported.contains(id)).collect()
    }

    /// The number that was asked for. A shard that a split has created has that of the first shard.
    pub fn asked_voters(&self, group: &GroupInfo) -> Option<usize> {
        let first_shard = group.shard().map(|shard| group.group_id - shard.number);
        let records =
            std::iter::once(group.group_id).chain(first_shard).filter_map(|id| self.records.get(&id));
        records.map(|record| record.voters as usize).find(|voters| *voters > 0)
    }

    /// As many as were asked for. Otherwise the default, or more if the group had more before a restore or a revival.
    pub fn wanted_voters(&self, group: &GroupInfo) -> usize {
        if let Some(voters) = self.asked_voters(group) {
            return voters;
        }
        let before = group.replicas.iter().filter_map(|it| Some(it.origin.as_ref()?.voters as usize)).max();
        let possible = self.takers.len() + group.voters.iter().filter(|id| !self.takers.contains(id)).count();
        possible.min(VOTERS_DEFAULT).max(before.unwrap_or(0))
    }
}

fn identities(reports: &Reports) -> impl Iterator<Item = &IdentityResponse> {
    reports.nodes.values().filter_map(NodeReport::identity)
}

pub(super) fn missing_groups(known: &KnownGroups, reports: &Reports) -> Vec<Fault> {
    let fault = |id| Fault { group: Some(id), ..Fault::new(GroupMissing, [], "") };
    known.missing(&reports.groups).into_iter().map(fault).collect()
}

pub(super) fn too_few_voters(known: &KnownGroups, group: &GroupInfo, reports: &Reports) -> Option<Fault> {
    let (voters, wanted) = (group.voters.len(), known.wanted_voters(group));
    // An operator takes the number from its specification, and reports a lack in a condition.
    let is_judged = || identities(reports).map(|node| node.operator_epoch).max() == Some(0);
    ((1..wanted).contains(&voters) && is_judged())
        .then(|| Fault::new(TooFewVoters, [], format!("{voters} of {wanted} voters")))
}
