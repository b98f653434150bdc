//! Finds the groups that the loss of one zone would stop, although a rebalance could prevent that.

use super::FindingKind::ZoneMajority;
use super::finding::Fault;
use super::{GroupInfo, KnownGroups, NodeReport, Reports};
use dtkv_planner::{NodeInput, avoidable_majority};
use std::collections::BTreeMap;

/// The zone of each node, and whether it is to have replicas.
pub(super) type NodeInputs = BTreeMap<u64, NodeInput>;

/// Collects the zones of the nodes. Empty under an operator, which has its own zones and rule, and reports a violation
/// in a condition.
pub(super) fn node_inputs(reports: &Reports) -> NodeInputs {
    if reports.nodes.values().filter_map(NodeReport::identity).any(|node| node.operator_epoch > 0) {
        return NodeInputs::new();
    }
    let node_input = |report: &NodeReport| match report.identity().filter(|node| !node.cluster_id.is_empty())
    {
        Some(node) => {
            NodeInput { zone: node.zone.clone(), keeps_replicas: !node.draining, ..NodeInput::default() }
        }
        None => NodeInput { is_zone_unknown: true, keeps_replicas: true, ..NodeInput::default() },
    };
    reports.nodes.iter().map(|(id, report)| (*id, node_input(report))).collect()
}

pub(super) fn fault(node_inputs: &NodeInputs, known: &KnownGroups, group: &GroupInfo) -> Option<Fault> {
    let replicas = known.replica_count(group).target(group.voters.len());
    let zone = match avoidable_majority(node_inputs, &group.voters.iter().copied().collect(), replicas)? {
        "" => "nodes without a zone".to_owned(),
        name => format!("zone {name}"),
    };
    Some(Fault::new(ZoneMajority, [], zone))
}
