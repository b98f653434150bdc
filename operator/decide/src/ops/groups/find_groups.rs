//! Records the groups of a cluster whose record was lost: they are those that its nodes report.

use crate::decision::OperationKind::Bootstrap;
use crate::draft::{Draft, nodes};
use crate::observed::GroupId;
use crate::ops::OperationState;
use crate::ops::shared::groups::{await_restore, is_layout_interrupted, last_reported, silent_nodes};
use crate::step::Step;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let silent = silent_nodes(draft.facts);
    let last = last_reported(draft.cluster());
    if !silent.is_empty() && !is_last(draft, last, silent.len()) {
        let waiting_for = format!("an answer from {}", nodes(silent));
        return OperationState::waiting(Bootstrap, "find out which groups exist", waiting_for);
    }
    if last == 0 || await_restore(draft.cluster()) || is_layout_interrupted(draft.facts) {
        return OperationState::Idle;
    }
    // Groups that may have been lost with all their replicas must be missed, not created empty.
    let groups = if may_have_lost_groups(draft) { last.max(draft.cluster().policy.groups) } else { last };
    draft.begin(Bootstrap, "record the groups that were found", Step::RecordGroups { groups })
}

fn may_have_lost_groups(draft: &Draft) -> bool {
    let (facts, cluster) = (draft.facts, draft.cluster());
    let known = cluster.nodes.values().filter_map(|node| node.store.answer()).flat_map(|store| &store.knows);
    let gone =
        known.filter(|id| !facts.has_tombstone(**id) && facts.nodes.get(id).is_none_or(|node| node.lost));
    gone.collect::<BTreeSet<_>>().len() >= cluster.policy.replicas as usize
}

/// Whether silent nodes cannot have a later group for themselves: every group so far has a leader, and more voters than
/// nodes are silent.
fn is_last(draft: &Draft, last: GroupId, silent: usize) -> bool {
    let leader = |id: GroupId| draft.cluster().groups.get(&id).and_then(|group| group.leader.as_ref());
    last > 0 && (1..=last).all(|id| leader(id).is_some_and(|leader| leader.config.voters.len() > silent))
}

#[cfg(test)]
mod tests {
    use crate::simulation::{Event, assert_wanted, events, live_through, policy, settle, settled};

    #[test]
    fn the_last_group_is_recorded_although_all_its_volumes_are_gone() {
        let (mut world, mut operator) = settled(policy(5, 6, 3));
        let holders: Vec<_> =
            (1..=5).filter(|node| world.disk_mut(*node).unwrap().replicas.contains_key(&6)).collect();
        for node in holders {
            world.volumes.remove(&node);
            world.pods.remove(&node);
        }
        live_through(&mut world, &mut operator, &[Event::Recreate]);
        events(&mut world, &mut operator, 40);
        assert_eq!((world.identity.groups, world.identity.bootstrapped), (6, true));
    }

    #[test]
    fn one_silent_node_hides_no_groups() {
        let (mut world, mut operator) = settled(policy(4, 6, 3));
        world.part(2, world.now + 1_000, false);
        world.tick(3);
        live_through(&mut world, &mut operator, &[Event::Recreate]);
        events(&mut world, &mut operator, 20);
        assert_eq!((world.identity.groups, world.identity.bootstrapped), (6, true));
        world.end_faults();
        settle(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}
