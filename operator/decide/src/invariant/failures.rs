//! The check that limits new nodes that never serve.

use super::nodes::is_on_deleted_claim;
use super::{Invariant, Violation, ensure};
use crate::observed::{Cluster, FAILED_NODES_MAX, Node, NodeId};
use crate::step::Step;
use std::collections::BTreeSet;

/// I16: the operator does not keep creating nodes that never serve.
pub fn failing_nodes_are_limited(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let Step::CreateNode { .. } = step else { return Ok(()) };
    let is_given_up = |node: &Node| {
        !is_on_deleted_claim(node) && node.object.as_ref().is_some_and(|it| it.offline && it.never_served)
    };
    let given_up = cluster.nodes.iter().filter(|(_, node)| is_given_up(node)).map(|(id, _)| *id);
    let failed: BTreeSet<NodeId> = cluster.identity.failed.iter().copied().chain(given_up).collect();
    let has_replicas = |node: &Node| node.store.answer().is_some_and(|store| store.replicas > 0);
    let mut newer = cluster.nodes.iter().filter(|(id, _)| failed.last().is_some_and(|last| *id > last));
    let is_over = newer.any(|(_, node)| has_replicas(node));
    ensure(failed.len() < FAILED_NODES_MAX || is_over, Invariant::I16, || {
        format!("{step}: {} nodes were made and given up without ever having served", failed.len())
    })
}
