//! Clears the record of nodes that never served, once a newer one serves.

use crate::draft::Draft;
use crate::ops::Outcome;
use crate::ops::shared::failures;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> Outcome {
    if failures::are_over(draft, &draft.cluster().identity.failed) {
        draft.take(Step::ForgetFailedNodes);
    }
    Outcome::Idle
}
