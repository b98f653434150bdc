//! Kubernetes cannot take the deletion of a volume claim back, but keeps the claim as long as its pod. So this begins to
//! remove every node whose claim was deleted: `scale_out` creates successors, `repair_groups` copies the groups to them,
//! and `remove_nodes` deletes the pod last.
//!
//! The limits of `spec.recovery` do not apply. They guard against giving up a node that may return, and this one will not.

use crate::decision::OperationKind::Replace;
use crate::draft::Draft;
use crate::ops::OperationState;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let due = draft.facts.nodes.iter().filter(|(_, node)| node.claim_deleted && !node.offline);
    let mut state = OperationState::Idle;
    for (&node, _) in due {
        draft.announce(
            "Draining",
            format!("node {node} is drained and removed: its volume claim was deleted"),
        );
        let step = Step::SetOffline { node, offline: true };
        state = state.or(draft.begin(Replace, format!("begin to drain node {node}"), step));
    }
    state
}
