//! Recovers the number of groups after the cluster's status was lost, from the replicas that nodes report and from the
//! annotations of their volume claims.

use crate::decision::OperationKind::Bootstrap;
use crate::draft::{Draft, nodes};
use crate::observed::GroupId;
use crate::ops::OperationState;
use crate::ops::shared::found;
use crate::ops::shared::groups::{
    await_restore, is_layout_interrupted, last_recorded, last_reported, silent_nodes,
};
use crate::step::Step;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let silent = silent_nodes(draft.facts);
    let last = last_reported(draft.cluster()).max(last_recorded(draft.facts));
    if !silent.is_empty() && !is_last(draft, last, silent.len()) {
        let waiting_for = format!("an answer from {}", nodes(silent));
        return OperationState::waiting(Bootstrap, "find out which groups exist", waiting_for);
    }
    if await_restore(draft.cluster()) || is_layout_interrupted(draft.facts) {
        return OperationState::Idle;
    }
    // A group that may have been lost with all its replicas must be reported as missing, not created empty.
    let groups = if may_have_lost_groups(draft) { last.max(draft.cluster().policy.groups) } else { last };
    let mut away = found::lost(draft.facts);
    // Only volumes that may come back can show whether those groups exist.
    away.retain(|id| last == 0 || groups > last && draft.cluster().nodes[id].volume.is_some());
    if !away.is_empty() {
        let waiting_for = format!(
            "the lost volumes of {}, which may have groups; to give them up, {}",
            nodes(away),
            found::HOW_TO_GIVE_UP
        );
        return OperationState::waiting(Bootstrap, "find out which groups exist", waiting_for);
    }
    if last == 0 {
        return OperationState::Idle;
    }
    draft.begin(Bootstrap, "record the groups that were found", Step::RecordGroups { groups })
}

/// Whether lost nodes may have had all replicas of a group that no claim records. Such groups are new, and have the
/// specified number of voters. Claims of operators before 0.21.0 record no groups, so with those, any lost node may
/// have had a group on its own.
fn may_have_lost_groups(draft: &Draft) -> bool {
    let facts = draft.facts;
    let cluster = draft.cluster();
    let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
    let known: BTreeSet<_> = stores.flat_map(|store| store.knows.union(&store.tombstones)).copied().collect();
    let mut gone = known.into_iter().filter(|id| facts.nodes.get(id).is_none_or(|node| node.lost));
    match last_recorded(facts) {
        0 => gone.next().is_some(),
        _ => gone.filter(|id| !facts.has_tombstone(*id)).count() >= cluster.policy.replicas as usize,
    }
}

/// Whether `last` must be the last group, because the silent nodes cannot hold all replicas of a later one: every group
/// so far has a leader, and more voters than there are silent nodes.
fn is_last(draft: &Draft, last: GroupId, silent: usize) -> bool {
    let leader = |id: GroupId| draft.cluster().groups.get(&id).and_then(|group| group.leader.as_ref());
    last > 0 && (1..=last).all(|id| leader(id).is_some_and(|leader| leader.config.voters.len() > silent))
}

#[cfg(test)]
mod tests {
    use crate::simulation::{Event, assert_wanted, converge, converged, events, live_through, policy};

    #[test]
    fn the_last_group_is_recorded_although_all_its_volumes_are_gone() {
        // Groups and voters before, groups in the new object, tombstones, notes on the volumes.
        for case @ (groups, voters, specified, has_tombstones, is_noted) in [
            (6, 3, 6, false, false),
            (6, 3, 6, true, false),
            (6, 1, 6, false, false),
            (6, 3, 2, true, true),
            (6, 1, 6, false, true),
            (1, 1, 1, true, true),
        ] {
            let (mut world, mut operator) = converged(policy(5, groups, voters));
            let (holders, others): (Vec<_>, Vec<_>) =
                (1..=5).partition(|node| world.has_replica(*node, groups));
            for node in &holders {
                world.volumes.remove(node);
                world.pods.remove(node);
            }
            for node in others.into_iter().filter(|_| has_tombstones) {
                let disk = world.disk_mut(node).unwrap();
                disk.tombstones.extend(&holders);
                disk.knows.retain(|id| !holders.contains(id));
            }
            world.policy.groups = specified;
            world.policy.replicas = 3;
            live_through(&mut world, &mut operator, &[Event::Recreate]);
            world.volumes.values_mut().filter(|_| !is_noted).for_each(|volume| volume.groups = 0);
            events(&mut world, &mut operator, 40);
            assert_eq!(world.identity.groups, groups, "{case:?}");
            assert!(!world.volumes.keys().any(|node| world.has_replica(*node, groups)), "{case:?}");
        }
    }

    #[test]
    fn a_cluster_that_has_shrunk_can_be_created_again_with_more_groups() {
        let (mut world, mut operator) = converged(policy(4, 2, 3));
        world.policy.nodes = 3;
        converge(&mut world, &mut operator);
        world.policy.groups = 4;
        live_through(&mut world, &mut operator, &[Event::Recreate]);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }

    #[test]
    fn one_silent_node_hides_no_groups() {
        let (mut world, mut operator) = converged(policy(4, 6, 3));
        world.part(2, world.now + 1_000, false);
        world.tick(3);
        live_through(&mut world, &mut operator, &[Event::Recreate]);
        events(&mut world, &mut operator, 20);
        assert_eq!((world.identity.groups, world.identity.bootstrapped), (6, true));
        world.end_faults();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}
