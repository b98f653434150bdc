//! Neither the class nor the size of a claim can change while it waits for a volume. So after a correction of
//! `spec.storage`, this removes the nodes whose claims never had one, and `scale_out` creates others.

use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::ops::shared::storage::{begin_removal, is_mistaken};

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    let is_due = |id: &NodeId| !facts.nodes[id].offline && is_mistaken(draft, *id) && facts.most_answer(*id);
    let due: Vec<NodeId> = facts.nodes.keys().copied().filter(is_due).collect();
    let mut state = OperationState::Idle;
    for node in due {
        let news =
            format!("node {node} is removed: spec.storage has changed, and its claim never had a volume");
        draft.announce("StorageCorrected", news);
        state = state.or(begin_removal(draft, node));
    }
    state
}

#[cfg(test)]
mod tests {
    use crate::policy::ZoneRule;
    use crate::simulation::{Disks, assert_wanted, converge, events, with_zones};

    #[test]
    fn claims_that_never_had_a_volume_follow_a_corrected_class() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::WithPods);
        world.places.full = u64::MAX;
        events(&mut world, &mut operator, 20);
        world.change_class("corrected");
        assert!(events(&mut world, &mut operator, 30).contains(&"StorageCorrected"));
        world.places.full = 0;
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!(world.volumes.keys().copied().collect::<Vec<_>>(), [4, 5, 6]);
    }
}
