//! Checks whether the nodes that have joined have enough capacity, for the condition `NodeNeeded` and for autoscaling.

use crate::draft::{Draft, Room};
use crate::ops::OperationState;
use crate::ops::shared::room::lack;

pub fn run(draft: &mut Draft) -> OperationState {
    draft.room = match lack(draft, &draft.facts.new_nodes()) {
        Some(lack) => Room::Short(lack.why),
        // Only its leader reports the size of a group.
        None if draft.facts.all_confirmed() => Room::Enough,
        None => Room::Unknown,
    };
    OperationState::Idle
}
