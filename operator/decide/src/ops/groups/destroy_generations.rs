//! Destroys the old replicas of a revived group once it serves. Until then, their nodes refuse the new generation.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::planted::{Mistake, has};
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    if has(Mistake::GenerationKept) {
        return OperationState::Idle;
    }
    for (&group, observed) in &draft.cluster().groups {
        for (&node, &generation) in observed.replaced.iter().filter(|(_, it)| observed.has_superseded(**it)) {
            draft.take(Step::DestroyGeneration { node, group, generation });
        }
    }
    OperationState::Idle
}

#[cfg(test)]
mod tests {
    use crate::decide::decide;
    use crate::memory::Memory;
    use crate::observed::{NodeId, Origin};
    use crate::simulation::{converged, policy};
    use crate::step::Step;

    #[test]
    fn a_generation_stays_unless_the_one_that_serves_has_replaced_it() {
        let (world, operator) = converged(policy(3, 1, 3));
        // The generations of the leader and of a follower, each with the one that it has replaced. The third has 1.
        let destroys = |generations: [(u64, u64); 2]| {
            let mut cluster = world.observe(operator.epoch, &Memory::default());
            let group = cluster.groups.get_mut(&1).unwrap();
            let leader: NodeId = group.leader.as_ref().unwrap().node;
            for (node, (generation, replaced)) in [leader, leader % 3 + 1].into_iter().zip(generations) {
                let replica = group.replicas.get_mut(&node).unwrap();
                replica.end.generation = generation;
                replica.origin = Origin::Revival(replaced);
            }
            group.set_replaced_apart();
            let decision = decide(&cluster);
            assert_eq!(decision.refused, []);
            decision.steps.iter().any(|step| matches!(step, Step::DestroyGeneration { .. }))
        };
        assert!(destroys([(2, 1), (2, 1)]));
        assert!(!destroys([(2, 9), (3, 1)]), "only a rival has replaced it");
        assert!(!destroys([(2, 1), (3, 1)]), "two rivals have replaced it");
    }
}
