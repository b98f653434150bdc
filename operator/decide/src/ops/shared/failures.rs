//! A circuit breaker for node creation. After a few nodes were created and removed without ever having served, the
//! operator creates no more, because each may leave a volume behind.

use crate::draft::{Draft, nodes};
use crate::observed::{FAILED_NODES_MAX, NodeId};
use crate::planted::{Mistake, has};
use std::collections::BTreeSet;

/// Whether the failures are over: a node that is newer than all failed ones has replicas and serves.
pub fn are_over(draft: &Draft, failed: &BTreeSet<NodeId>) -> bool {
    let Some(last) = failed.last() else { return false };
    let serves = |id: &NodeId| {
        let node = &draft.facts.nodes[id];
        let store = draft.cluster().nodes[id].store.answer();
        node.serving && !node.offline && store.is_some_and(|store| store.replicas > 0)
    };
    draft.facts.nodes.keys().filter(|id| *id > last).any(serves)
}

/// The reason why the operator creates no more nodes, if there is one.
pub fn limit(draft: &Draft) -> Option<String> {
    let leaving =
        draft.cluster().nodes.iter().filter(|(_, node)| {
            node.object.as_ref().is_some_and(|object| object.never_served && object.offline)
        });
    // Nodes without replicas whose claims were deleted have not failed, and must not prevent successors for the others.
    let has_failed = |id: &NodeId| draft.facts.nodes.get(id).is_none_or(|node| !node.claim_deleted);
    let mut failed = draft.cluster().identity.failed.clone();
    failed.extend(leaving.map(|(id, _)| *id).filter(has_failed));
    if failed.len() < FAILED_NODES_MAX || are_over(draft, &failed) || has(Mistake::FailuresIgnored) {
        return None;
    }
    Some(format!(
        "{} were created and removed without ever having served, so the operator creates no more nodes. \
         \"kubectl get events\" shows why their pods or volumes failed. Fix that, then change the specification to let \
         the operator try again; any change will do, such as setting spec.paused to true and back to false",
        nodes(failed)
    ))
}
