//! Finds the groups that the loss of one zone would stop, although a rebalance could prevent that.

use super::FindingKind::ZoneMajority;
use super::finding::Fault;
use super::{GroupInfo, KnownGroups, NodeReport, Reports};
use dtkv_planner::{Site, avoidable_majority};
use std::collections::BTreeMap;

/// The zone of each node, and whether it is to have replicas.
pub(super) type Sites = BTreeMap<u64, Site>;

/// Collects the zones of the nodes. Empty under an operator, which has its own zones and rule, and reports a violation
/// in a condition.
pub(super) fn sites(reports: &Reports) -> Sites {
    if reports.nodes.values().filter_map(NodeReport::identity).any(|node| node.operator_epoch > 0) {
        return Sites::new();
    }
    let site = |report: &NodeReport| match report.identity().filter(|node| !node.cluster_id.is_empty()) {
        Some(node) => Site { zone: node.zone.clone(), keeps: !node.draining, ..Site::default() },
        None => Site { is_place_unknown: true, keeps: true, ..Site::default() },
    };
    reports.nodes.iter().map(|(id, report)| (*id, site(report))).collect()
}

pub(super) fn fault(sites: &Sites, known: &KnownGroups, group: &GroupInfo) -> Option<Fault> {
    let replicas = known.replica_count(group).target(group.voters.len());
    let zone = match avoidable_majority(sites, &group.voters.iter().copied().collect(), replicas)? {
        "" => "nodes without a zone".to_owned(),
        name => format!("zone {name}"),
    };
    Some(Fault::new(ZoneMajority, [], zone))
}
