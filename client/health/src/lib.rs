//! Assesses the health of a DtKV cluster. [`assess`] turns the [`Reports`] of its nodes into [`Finding`]s, and the
//! views prepare both for output. Nothing here calls a node or reads a clock.
//!
//! Rust programs use `dtkv-client`, which re-exports all of this in `admin` and `admin::health`. The crate is separate so
//! that the node does not depend on the client library.

#![warn(missing_docs)]

mod clocks;
mod deduplication;
mod finding;
mod generations;
mod groups;
mod keyspaces;
mod known;
mod links;
mod nodes;
mod restores;
mod shards;
mod splits;
mod survey;
#[cfg(test)]
mod tests;
mod view;
mod wording;
mod zones;

pub use finding::{Finding, FindingKind, Severity};
pub use generations::Generation;
pub use known::KnownGroups;
pub use restores::restore_state;
pub use shards::{is_outdated_shard, shards_of, unlisted};
pub use survey::{GroupInfo, GroupsReport, NodeInfo, can_hide, merge_groups};
pub use view::{
    BackupsView, GroupView, HistoryView, KeyspaceView, NodeView, RateLimitsView, ReplicaView, ShardView,
    backup_history, widest_limits,
};

use dtkv_contract::v1::{
    GroupStatus, IdentityResponse, Keyspace, KeyspaceActivity, ListKeyspacesResponse, NodeHealth, PeerLink,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

/// A replica that lacks more committed entries is behind. Under load, a healthy one lacks a few dozen.
pub const LAG_ENTRIES_MAX: u64 = dtkv_planner::membership::LAG_ENTRIES_MAX;
/// A peer, a disk or a commit that takes longer than this, in ms, is a fault. Nodes ping each other several times a
/// second, also for parked (quiesced) groups.
pub const WAIT_MS_MAX: u64 = 5_000;
/// A disk whose syncs usually take this long, in ms, is slow. Elections then take several seconds.
pub const SLOW_SYNC_MS: u64 = 500;
/// Wall clocks that differ by more than this, in ms, are a fault.
pub const CLOCK_OFFSET_MS_MAX: u64 = 1_000;
/// A node that has this much of its client connections open is close to its limit.
pub const CONNECTIONS_WARNING_PERCENT: u64 = 80;
/// A keyspace that uses this much of its quota is nearly full.
pub const QUOTA_WARNING_PERCENT: u64 = 80;

/// What is known about one node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum NodeReport {
    /// The node has answered with its identity and state.
    Answered(Box<IdentityResponse>),
    /// The node does not answer. The cause may be empty.
    Silent(String),
    /// The node runs, but its release makes no reports.
    Outdated,
    /// The node runs, but the node that collects the reports cannot call it; see [`is_one_way`].
    OutOfReach,
}

/// What the nodes of a cluster report.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Reports {
    /// By id, without tombstones. A member that is missing here counts as silent.
    pub nodes: BTreeMap<u64, NodeReport>,
    /// The groups that any node has reported.
    pub groups: Vec<GroupInfo>,
    /// Whether groups may be missing, because all their voters can be on nodes that have not reported.
    pub is_partial: bool,
    /// The current time. Without it, the expiry of certificates is not checked.
    pub now: Option<SystemTime>,
    /// The catalog. Without it, keyspaces are not checked.
    pub keyspaces: Option<ListKeyspacesResponse>,
}

/// The result of [`assess`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Health {
    /// One for each cause, however many groups it affects; the worst first. Empty if the cluster is healthy.
    pub findings: Vec<Finding>,
    /// Every group, by id.
    pub groups: BTreeMap<u32, GroupHealth>,
    /// The findings about each node, in short. Each text continues a sentence that starts with the name of the node.
    pub node_warnings: BTreeMap<u64, Vec<String>>,
    /// The findings that are about no single node or group, in short.
    pub cluster_warnings: Vec<String>,
    /// The cluster warnings that concern a keyspace, by keyspace name. The texts omit the name.
    pub keyspace_warnings: BTreeMap<String, Vec<String>>,
}

/// The health of one group.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct GroupHealth {
    /// The leader, unless it has lost its quorum or has not finished loading.
    pub leader: Option<u64>,
    /// Whether a majority of the voters answers and can vote, and of the outgoing voters.
    pub has_quorum: bool,
    /// Whether the group can commit writes.
    pub can_commit: bool,
    /// The replica of each member, by node.
    pub members: BTreeMap<u64, ReplicaHealth>,
    /// The findings about the group, in short.
    pub warnings: Vec<String>,
}

/// The health of one replica.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ReplicaHealth {
    /// What is wrong with the replica.
    pub fault: Option<FindingKind>,
    /// Number of committed entries that the replica lacks, or has not applied.
    pub lag_entries: u64,
}

/// Finds what is wrong with a cluster.
pub fn assess(reports: &Reports) -> Health {
    let broken = links::broken(reports);
    let mut faults: Vec<_> =
        reports.nodes.iter().flat_map(|(id, report)| nodes::faults(*id, report, reports.now)).collect();
    faults.extend(links::faults(reports, &broken));
    faults.extend(links::lookup_faults(reports, &broken));
    faults.extend(clocks::faults(reports));
    faults.extend(nodes::duplicates(reports));
    faults.extend(nodes::with_other_rules(reports));
    let known = KnownGroups::new(reports);
    // A cluster without groups must not get the advice to create them while they are being restored, or are missing.
    let mut absent = Vec::from_iter(restores::fault(reports));
    absent.extend(known::missing_groups(&known, reports));
    faults.extend(
        nodes::of_cluster(reports).filter(|it| it.kind != FindingKind::NoGroups || absent.is_empty()),
    );
    faults.extend(absent);
    faults.extend(keyspaces::faults(reports));
    faults.extend(deduplication::faults(reports));
    keyspaces::name_largest(&mut faults, reports);
    let mut health = Health::default();
    for fault in &faults {
        let Some(warning) = wording::words(fault, "").of_subject else { continue };
        match (fault.nodes.first(), &fault.keyspace) {
            (Some(node), _) => health.node_warnings.entry(*node).or_default().push(warning),
            (_, Some(name)) => {
                health.cluster_warnings.push(format!("keyspace {name}: {warning}"));
                health.keyspace_warnings.entry(name.clone()).or_default().push(warning);
            }
            _ => health.cluster_warnings.push(warning),
        }
    }
    health.cluster_warnings.dedup();
    let first_of_groups = faults.len();
    let node_inputs = zones::node_inputs(reports);
    for group in &reports.groups {
        let (group_health, found) = groups::assess_group(group, reports, &broken, &known, &node_inputs);
        health.groups.insert(group.group_id, group_health);
        // The advice for such a shard would bring its destroyed keyspace back, or revive one that never had a key.
        let is_misleading =
            |listed| is_outdated_shard(listed, group) || shards::is_unfinished_shard(listed, group);
        if !reports.keyspaces.as_ref().is_some_and(is_misleading) {
            faults.extend(found);
        }
    }
    keyspaces::name_largest(&mut faults[first_of_groups..], reports);
    health.findings = finding::merge(&faults, &reports.groups);
    health
}

/// Whether a link is asymmetric: the node hears from the peer, but its own calls to the peer go unanswered.
pub fn is_one_way(link: &PeerLink) -> bool {
    // Use half the timeout, because even for a peer that has just died, the last contact is a little more recent than
    // the last answer.
    link.unanswered_ms > WAIT_MS_MAX && link.last_contact_ms < WAIT_MS_MAX / 2
}

/// The sentences for `IdentityResponse::problems`, which clients before 0.11.0 show.
#[doc(hidden)]
pub fn problems(health: &NodeHealth) -> Vec<String> {
    nodes::of_health(0, health).iter().filter_map(|fault| wording::words(fault, "").of_subject).collect()
}

impl Reports {
    /// From the results of `Admin::nodes` and `Admin::groups`.
    pub fn new(nodes: &[NodeInfo], groups: &GroupsReport) -> Reports {
        let report = |node: &NodeInfo| {
            let silence =
                groups.unreachable.iter().find(|(address, _)| *address == node.address.client_address);
            let report = match (&node.identity, silence) {
                (Err(error), _) | (_, Some((_, error))) => NodeReport::Silent(error.message().to_owned()),
                (Ok(identity), None) => NodeReport::Answered(Box::new(identity.clone())),
            };
            (node.address.node_id, report)
        };
        Reports {
            nodes: nodes.iter().filter(|node| !node.tombstone).map(report).collect(),
            groups: groups.groups.clone(),
            is_partial: groups.is_partial,
            ..Reports::default()
        }
    }

    /// From the nodes, and the replicas of those that have answered.
    pub fn from_replicas(nodes: BTreeMap<u64, NodeReport>, replicas: Vec<GroupStatus>) -> Reports {
        let answered = nodes.iter().filter(|(_, report)| report.identity().is_some());
        let hosts: BTreeSet<u64> = answered.map(|(id, _)| *id).collect();
        let groups = merge_groups(replicas, &hosts);
        Reports {
            is_partial: can_hide(&groups, nodes.len() - hosts.len()),
            nodes,
            groups,
            ..Reports::default()
        }
    }

    /// Sets the current time, so that the expiry of certificates is checked too.
    #[must_use]
    pub fn at(self, now: SystemTime) -> Reports {
        Reports { now: Some(now), ..self }
    }

    /// Sets the catalog, so that keyspaces are checked too. The groups must include their shards; see
    /// `Admin::with_shards`.
    #[must_use]
    pub fn with_keyspaces(self, mut listed: ListKeyspacesResponse) -> Reports {
        listed.keyspaces.retain(Keyspace::is_valid);
        Reports { keyspaces: Some(listed), ..self }
    }

    fn identity(&self, node: u64) -> Option<&IdentityResponse> {
        self.nodes.get(&node)?.identity()
    }

    fn health(&self, node: u64) -> Option<&NodeHealth> {
        self.nodes.get(&node)?.health()
    }

    /// Whether a node answers the calls of another one, so that it runs even if its own report is missing.
    fn is_heard(&self, node: u64) -> bool {
        let mut links = self.links().map(|(_, link)| link);
        links.any(|link| link.node_id == node && link.connected && link.unanswered_ms < WAIT_MS_MAX / 2)
    }

    /// Every reported link, with the node that opens it.
    fn links(&self) -> impl Iterator<Item = (u64, &PeerLink)> {
        let callers = self.nodes.iter().filter_map(|(id, report)| Some((*id, report.health()?)));
        callers.flat_map(|(from, health)| health.links.iter().map(move |link| (from, link)))
    }
}

impl NodeReport {
    /// The identity and state of the node, if it has answered.
    pub fn identity(&self) -> Option<&IdentityResponse> {
        if let NodeReport::Answered(identity) = self { Some(identity) } else { None }
    }

    fn activity_of(&self, keyspace: u32) -> Option<&KeyspaceActivity> {
        self.health()?.keyspaces.iter().find(|activity| activity.number == keyspace)
    }

    fn health(&self) -> Option<&NodeHealth> {
        self.identity()?.health.as_ref()
    }
}
