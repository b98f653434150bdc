//! Groups as the store reports them, with the zones of their voters.

use crate::kubernetes::Objects;
use crate::store::Answers;
use dtkv_client::admin::GroupView;
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Clone, Debug, Serialize)]
pub struct GroupRow {
    pub group_id: u32,
    /// Like `carts/3` or `catalog`; absent for a numbered group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    pub outgoing_voters: Vec<u64>,
    pub has_quorum: bool,
    /// Number of entries that the slowest replica is behind.
    pub lag_entries: u64,
    /// Size of tree and log on the leader.
    pub bytes: u64,
    pub keys: u64,
    /// Zones of the voters.
    pub zones: Vec<String>,
    pub warnings: Vec<String>,
}

impl GroupRow {
    fn of(objects: &Objects, answers: &Answers, group: &GroupView) -> GroupRow {
        let wanted = objects.cluster.spec.groups.replicas as usize;
        let mut warnings = group.warnings.clone();
        if group.voters.len() < wanted {
            warnings.push(format!("{} of {wanted} voters", group.voters.len()));
        }
        let zone_of =
            |id: &u64| objects.nodes.iter().find(|node| node.spec.node_id == *id)?.spec.zone.clone();
        let zones: BTreeSet<String> = group.voters.iter().filter_map(zone_of).collect();
        GroupRow {
            group_id: group.group_id,
            shard: answers.shards.get(&group.group_id).cloned(),
            leader: group.leader,
            voters: group.voters.clone(),
            learners: group.learners.clone(),
            outgoing_voters: group.outgoing_voters.clone(),
            has_quorum: group.has_quorum,
            lag_entries: group.lag_entries,
            bytes: group.tree_bytes + group.log_bytes,
            keys: group.keys,
            zones: zones.into_iter().collect(),
            warnings,
        }
    }

    /// Whether a node is a member.
    pub fn names(&self, node: u64) -> bool {
        [&self.voters, &self.learners, &self.outgoing_voters].iter().any(|members| members.contains(&node))
    }
}

/// The label of a group in a table: its id, or `name (id)` for a shard.
pub fn label(group_id: u32, shard: Option<&String>) -> String {
    shard.map_or(group_id.to_string(), |name| format!("{name} ({group_id})"))
}

/// All groups that the store reported, with shards and the catalog.
pub fn rows(objects: &Objects, answers: &Answers) -> Vec<GroupRow> {
    answers.groups.iter().map(|group| GroupRow::of(objects, answers, group)).collect()
}

/// Totals over the numbered groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GroupTotals {
    /// `spec.groups.count`.
    pub wanted: usize,
    /// Number of groups that exist.
    pub total: usize,
    pub healthy: usize,
    pub without_leader: usize,
    pub without_quorum: usize,
    /// Size of trees and logs, counting one replica of each group.
    pub bytes: u64,
    pub keys: u64,
    /// Whether the numbers come from the store. Otherwise they are from the operator's last status.
    pub asked: bool,
}

impl GroupTotals {
    /// Counts the groups that the store reported, or takes the numbers from the operator's status.
    pub fn of(objects: &Objects, answers: &Answers, groups: &[GroupRow]) -> GroupTotals {
        let wanted = objects.cluster.spec.groups.count as usize;
        let status = objects.cluster.status.as_ref().and_then(|status| status.groups.as_ref());
        match status {
            _ if answers.silence.is_none() => GroupTotals {
                wanted,
                total: groups.len(),
                healthy: groups.iter().filter(|group| group.warnings.is_empty()).count(),
                without_leader: groups.iter().filter(|group| group.leader.is_none()).count(),
                without_quorum: groups.iter().filter(|group| !group.has_quorum).count(),
                bytes: groups.iter().map(|group| group.bytes).sum(),
                keys: groups.iter().map(|group| group.keys).sum(),
                asked: true,
            },
            Some(status) => GroupTotals {
                wanted,
                total: status.total as usize,
                healthy: status.healthy as usize,
                without_leader: status.without_quorum as usize,
                without_quorum: status.without_quorum as usize,
                ..GroupTotals::default()
            },
            None => GroupTotals { wanted, ..GroupTotals::default() },
        }
    }
}
