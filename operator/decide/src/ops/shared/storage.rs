//! Nodes whose volume claims are from before an edit of `spec.storage`.

use crate::decision::OperationKind::Replace;
use crate::draft::Draft;
use crate::observed::{NodeId, Volume};
use crate::ops::OperationState;
use crate::step::Step;

/// Whether a node has never run, and its claim waits for storage that the user has corrected since.
pub fn is_mistaken(draft: &Draft, id: NodeId) -> bool {
    draft.facts.nodes[&id].blank
        && draft.cluster().nodes[&id].volume.as_ref().is_some_and(Volume::is_mistaken)
}

/// Begins to drain and remove a node.
pub fn begin_removal(draft: &mut Draft, id: NodeId) -> OperationState {
    draft.begin(Replace, format!("begin to remove node {id}"), Step::SetOffline { node: id, offline: true })
}
