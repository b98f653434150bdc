//! Resumes the removal of a node that has a tombstone and so cannot return: its object was deleted in the meantime and
//! created again, or a recovery has given it up.

use crate::decision::OperationKind::Drain;
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    let is_next =
        |id: &NodeId| !facts.nodes[id].offline && facts.has_tombstone(*id) && facts.most_answer(*id);
    let Some(node) = facts.nodes.keys().copied().find(is_next) else { return OperationState::Idle };
    let text = format!("resume the removal of node {node}");
    draft.begin(Drain, text, Step::SetOffline { node, offline: true })
}
