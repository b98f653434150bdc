//! Destroys the old replicas of a revived group once it serves. Until then, their nodes refuse the new generation.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::planted::{Mistake, has};
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let serving = draft.cluster().groups.iter().filter(|(_, group)| group.leader.is_some());
    for (&group, observed) in serving.filter(|_| !has(Mistake::GenerationKept)) {
        for (&node, &generation) in &observed.replaced {
            draft.take(Step::DestroyGeneration { node, group, generation });
        }
    }
    OperationState::Idle
}
