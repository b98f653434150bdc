//! Begins to drain a node when its annotation asks for it, if the other nodes are enough. The node stays in the
//! cluster.

use crate::decision::OperationKind::Drain;
use crate::decision::ProblemKind;
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::ops::shared::capacity::{remaining, shortage};
use crate::ops::shared::nodes::object;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let is_next = |id: &NodeId| {
        let is_requested = object(draft, *id).is_some_and(|object| object.drain_requested);
        is_requested && !draft.facts.nodes[id].offline && draft.facts.most_answer(*id)
    };
    let Some(node) = draft.facts.nodes.keys().copied().find(is_next) else { return OperationState::Idle };
    let rest = remaining(draft).filter(|id| *id != node).collect();
    if let Some(why) = shortage(draft, &rest) {
        return OperationState::NeedsUser(
            ProblemKind::ScaleInBlocked,
            format!("node {node} cannot be drained: {why}"),
        );
    }
    draft.begin(Drain, format!("begin to drain node {node}"), Step::SetOffline { node, offline: true })
}
