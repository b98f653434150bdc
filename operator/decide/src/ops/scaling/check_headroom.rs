//! Checks whether the nodes that have joined have enough capacity, for the condition `NodeNeeded` and for autoscaling.

use crate::draft::{Draft, HeadroomCheck};
use crate::ops::OperationState;
use crate::ops::shared::headroom::node_demand;

pub fn run(draft: &mut Draft) -> OperationState {
    draft.headroom = match node_demand(draft, &draft.facts.new_nodes()) {
        Some(node_demand) => HeadroomCheck::Short(node_demand.why),
        // Only its leader reports the size of a group.
        None if draft.facts.all_confirmed() => HeadroomCheck::Enough,
        None => HeadroomCheck::Unknown,
    };
    OperationState::Idle
}
