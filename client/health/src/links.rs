//! Links between running nodes that do not work. A link has a direction: it is the connections that one node opens.

use super::FindingKind::{CallsUnanswered, CannotConnect};
use super::finding::Fault;
use super::{Reports, WAIT_MS_MAX, is_one_way};
use dtkv_contract::v1::PeerLink;
use std::collections::BTreeMap;

/// By the node that calls, and the one that is called.
pub(super) type BrokenLinks<'a> = BTreeMap<(u64, u64), &'a PeerLink>;

pub(super) fn broken(reports: &Reports) -> BrokenLinks<'_> {
    // The links to a node that is down, or has just come back, are no fault of their own.
    let is_broken = |link: &&PeerLink| match reports.identity(link.node_id) {
        Some(peer) => link.unanswered_ms.min(peer.uptime_ms) > WAIT_MS_MAX && !peer.cluster_id.is_empty(),
        None => is_one_way(link) || link.unanswered_ms > WAIT_MS_MAX && reports.is_heard(link.node_id),
    };
    let callers = reports.nodes.iter().filter_map(|(id, report)| Some((*id, report.health()?)));
    callers
        .flat_map(|(from, health)| {
            health.links.iter().filter(is_broken).map(move |link| ((from, link.node_id), link))
        })
        .collect()
}

/// One fault for all links of a node that fail in the same way.
pub(super) fn faults(broken: &BrokenLinks) -> Vec<Fault> {
    let mut faults = BTreeMap::new();
    for ((from, to), link) in broken {
        let kind = if link.connected { CallsUnanswered } else { CannotConnect };
        faults
            .entry((*from, kind))
            .or_insert_with(|| Fault::new(kind, [*from], &link.failure))
            .nodes
            .push(*to);
    }
    faults.into_values().collect()
}
