//! Compares the reported groups with those that the nodes have recorded: some may be missing, or have another number of
//! voters than they should.

mod counts;

use super::FindingKind::*;
use super::finding::Fault;
use super::survey::newest_config;
use super::{GroupInfo, NodeReport, Reports};
use counts::KnownKeyspace;
use dtkv_contract::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_contract::known_groups;
use dtkv_contract::v1::{IdentityResponse, KnownGroup};
use dtkv_planner::ReplicaCount;
use std::collections::{BTreeMap, BTreeSet};

/// The groups that a cluster should have, and their replica counts.
#[doc(hidden)]
pub struct KnownGroups {
    /// The newest record of each group, by id.
    pub records: BTreeMap<u32, KnownGroup>,
    /// By keyspace number.
    keyspaces: BTreeMap<u32, KnownKeyspace>,
    /// The nodes that could have a replica. Silent ones count, so that an outage hides no lack of voters.
    eligible_nodes: BTreeSet<u64>,
}

impl KnownGroups {
    /// Collects the records from the reports of the nodes. Without the catalog, the replica counts of keyspaces are
    /// derived from the records of their shards.
    pub fn new(reports: &Reports) -> KnownGroups {
        let records = known_groups::newest(identities(reports).flat_map(|node| &node.known_groups).copied());
        let is_eligible = |node: &IdentityResponse| !node.draining && !node.cluster_id.is_empty();
        let eligible_nodes =
            reports.nodes.iter().filter(|(_, report)| report.identity().is_none_or(is_eligible));
        KnownGroups {
            keyspaces: counts::keyspaces(reports, &records),
            records,
            eligible_nodes: eligible_nodes.map(|(id, _)| *id).collect(),
        }
    }

    /// Whether the group was recorded, and not destroyed since.
    pub fn exists(&self, id: u32) -> bool {
        self.records.get(&id).is_some_and(|record| !record.destroyed)
    }

    /// Builds a record that a group exists. It supersedes a record of destruction, but not a later request for a number
    /// of voters.
    pub fn first_record(&self, group_id: u32, voters: u32) -> KnownGroup {
        let revision = match self.records.get(&group_id) {
            Some(end) if end.destroyed => end.revision.saturating_add(1),
            // A node may have recorded the new group first.
            Some(record) if record.voters == 0 => record.revision,
            _ => 0,
        };
        KnownGroup { group_id, voters, revision, destroyed: false }
    }

    /// Builds a record of a request for this many voters, which supersedes all earlier records.
    pub fn request_record(&self, group_id: u32, voters: u32) -> KnownGroup {
        let revision = match self.records.get(&group_id) {
            Some(same) if same.voters == voters => same.revision,
            last => last.map_or(0, |last| last.revision).saturating_add(1),
        };
        KnownGroup { group_id, voters, revision, destroyed: false }
    }

    /// The numbered groups that are recorded as existing, but are not in `groups`.
    pub fn missing(&self, groups: &[GroupInfo]) -> Vec<u32> {
        let reported: BTreeSet<u32> = groups.iter().map(|group| group.group_id).collect();
        let numbered = self.records.range(..CATALOG_GROUP).map(|(id, _)| *id);
        numbered.filter(|id| self.exists(*id) && !reported.contains(id)).collect()
    }

    /// The number of voters that a group should have, even if there are fewer nodes. All shards of a keyspace have the
    /// same count. Unless a user has requested one, the count is the default, or more if the group had more voters
    /// before a restore or a revival.
    pub fn replica_count(&self, group: &GroupInfo) -> ReplicaCount {
        match self.replica_count_by_id(group.group_id) {
            count if count.is_requested || self.keyspace_of(group.group_id).is_some() => count,
            count => ReplicaCount { count: count.count.max(counts::former_voters(group)), ..count },
        }
    }

    /// As [`KnownGroups::replica_count`], for a group that no node may have reported.
    pub fn replica_count_by_id(&self, id: u32) -> ReplicaCount {
        match (self.keyspace_of(id), self.records.get(&id)) {
            (Some(keyspace), _) => keyspace.count,
            (None, Some(record)) if record.voters > 0 => ReplicaCount::requested(record.voters as usize),
            (None, _) => ReplicaCount::default(),
        }
    }

    /// The ids of the shards of all keyspaces, also of those that no node reports.
    pub fn shard_ids(&self) -> impl Iterator<Item = u32> {
        self.keyspaces.values().flat_map(|keyspace| keyspace.shards.clone())
    }

    /// The numbers of the keyspaces of which all shards are among these ids.
    pub fn whole_keyspaces(&self, ids: &BTreeSet<u32>) -> BTreeSet<u32> {
        let is_whole = |keyspace: &KnownKeyspace| keyspace.shards.clone().all(|id| ids.contains(&id));
        self.keyspaces.iter().filter(|(_, keyspace)| is_whole(keyspace)).map(|(number, _)| *number).collect()
    }

    fn keyspace_of(&self, id: u32) -> Option<&KnownKeyspace> {
        self.keyspaces.get(&numbers_of(id)?.0)
    }
}

fn identities(reports: &Reports) -> impl Iterator<Item = &IdentityResponse> {
    reports.nodes.values().filter_map(NodeReport::identity)
}

pub(super) fn missing_groups(known: &KnownGroups, reports: &Reports) -> Vec<Fault> {
    let fault = |id| Fault { group: Some(id), ..Fault::new(GroupMissing, [], "") };
    known.missing(&reports.groups).into_iter().map(fault).collect()
}

/// Reports a group with fewer voters than its replica count, which is capped at the number of eligible nodes.
pub(super) fn too_few_voters(known: &KnownGroups, group: &GroupInfo, reports: &Reports) -> Option<Fault> {
    let possible = known.eligible_nodes.len()
        + group.voters.iter().filter(|id| !known.eligible_nodes.contains(id)).count();
    let voters = group.voters.len();
    let wanted = known.replica_count(group).count.min(possible);
    ((1..wanted).contains(&voters) && has_no_operator(reports))
        .then(|| Fault::new(TooFewVoters, [], format!("{voters} of {wanted} voters")))
}

/// Reports a group with more voters than its replica count. Skips groups with a move in progress, because a move may
/// add the new voter before it removes the old one.
pub(super) fn too_many_voters(known: &KnownGroups, group: &GroupInfo, reports: &Reports) -> Option<Fault> {
    let voters = group.voters.len();
    let wanted = known.replica_count(group).count;
    let is_joint = newest_config(&group.replicas).is_some_and(|status| !status.outgoing_voters.is_empty());
    let is_draining = |id: &u64| reports.identity(*id).is_some_and(|node| node.draining);
    let is_moving = is_joint || group.voters.iter().any(is_draining);
    (voters > wanted && !is_moving && has_no_operator(reports))
        .then(|| Fault::new(TooManyVoters, [], format!("{voters} of {wanted} voters")))
}

/// Whether no operator manages the cluster. An operator takes the replica count from its specification, and reports a
/// difference itself, in a condition.
pub(super) fn has_no_operator(reports: &Reports) -> bool {
    identities(reports).map(|node| node.operator_epoch).max() == Some(0)
}
