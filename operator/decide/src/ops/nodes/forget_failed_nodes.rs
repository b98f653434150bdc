//! Clears the record of nodes that never served, once a newer one serves.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::ops::shared::failures;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    if failures::are_over(draft, &draft.cluster().identity.failed) {
        draft.take(Step::ForgetFailedNodes);
    }
    OperationState::Idle
}
