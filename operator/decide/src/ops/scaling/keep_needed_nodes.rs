//! Cancels removals if the remaining nodes are not enough any more, for example after a change of the zone rule.
//! `scale_in` then chooses again.
//!
//! Disk space is not checked again, because old disks keep the data that was copied from them until they are compacted.

use crate::decision::OperationKind::Drain;
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::ops::shared::capacity::remaining;
use crate::ops::shared::{nodes, volumes, zones};
use crate::step::Step;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let rest: BTreeSet<NodeId> = remaining(draft).collect();
    if rest.len() >= draft.cluster().policy.replicas as usize && !zones::are_too_few(draft, &rest) {
        return OperationState::Idle;
    }
    let helps = |id: &NodeId| nodes::can_stay(draft, *id) && !volumes::is_redundant(draft, *id);
    let kept: Vec<NodeId> = draft.facts.nodes.keys().copied().filter(helps).collect();
    let mut state = OperationState::Idle;
    for node in kept {
        draft.announce(
            "DrainCancelled",
            format!("node {node} stays: the other nodes are not enough any more"),
        );
        let step = Step::SetOffline { node, offline: false };
        state = state.or(draft.begin(Drain, format!("keep node {node}"), step));
    }
    state
}
