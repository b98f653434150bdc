//! Finds broken links between running nodes. A link is directed: it consists of the connections that one node opens to
//! another.

use super::FindingKind::{CallsUnanswered, CannotConnect, DnsProblem, DuplicateNode};
use super::finding::Fault;
use super::{Reports, WAIT_MS_MAX, is_one_way};
use dtkv_contract::v1::PeerLink;
use std::collections::BTreeMap;

/// The DNS of Kubernetes caches for this long that the name of a pod did not exist.
const NEGATIVE_CACHE_MS: u64 = 30_000;

/// Keyed by (calling node, called node).
pub(super) type BrokenLinks<'a> = BTreeMap<(u64, u64), &'a PeerLink>;

pub(super) fn broken(reports: &Reports) -> BrokenLinks<'_> {
    // The links to a node that is down, or has just come back, are no fault of their own.
    let is_broken = |link: &PeerLink| match reports.identity(link.node_id) {
        Some(peer) => link.unanswered_ms.min(peer.uptime_ms) > WAIT_MS_MAX && !peer.cluster_id.is_empty(),
        None => is_one_way(link) || link.unanswered_ms > WAIT_MS_MAX && reports.is_heard(link.node_id),
    };
    let broken = reports.links().filter(|(_, link)| is_broken(link));
    broken.map(|(from, link)| ((from, link.node_id), link)).collect()
}

/// One fault for all links of a node that fail in the same way.
pub(super) fn faults(reports: &Reports, broken: &BrokenLinks) -> Vec<Fault> {
    let mut faults = BTreeMap::new();
    for ((from, to), link) in broken {
        let kind = if link.connected { CallsUnanswered } else { CannotConnect };
        let is_fenced = reports.health(*from).is_some_and(|health| health.fenced);
        let (cause, detail) = match kind {
            _ if is_fenced => (Some(DuplicateNode), &link.failure),
            CannotConnect if !link.lookup_problem.is_empty() => (Some(DnsProblem), &link.lookup_problem),
            _ => (None, &link.failure),
        };
        let fault = || Fault::new(kind, [*from], detail).caused_by(cause);
        faults.entry((*from, kind, cause)).or_insert_with(fault).nodes.push(*to);
    }
    faults.into_values().collect()
}

/// One fault for each node whose lookups fail or are slow, although its links work. The name of a node that is down or
/// has just started often does not resolve, which is no fault of DNS.
pub(super) fn lookup_faults(reports: &Reports, broken: &BrokenLinks) -> Vec<Fault> {
    let mut faults = BTreeMap::new();
    for (from, link) in reports.links() {
        let to = link.node_id;
        let has_run = reports.identity(to).is_some_and(|peer| peer.uptime_ms > NEGATIVE_CACHE_MS);
        if has_run && !link.lookup_problem.is_empty() && !broken.contains_key(&(from, to)) {
            let fault = || Fault::new(DnsProblem, [from], &link.lookup_problem);
            faults.entry(from).or_insert_with(fault).nodes.push(to);
        }
    }
    faults.into_values().collect()
}
