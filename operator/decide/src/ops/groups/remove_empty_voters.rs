//! Removes a voter whose node has no replica, so that `repair_groups` can add a real one, on that node or another.
//!
//! A new group does not wait for a first member that is being drained. If that drain is cancelled, the node stays a
//! voter without a replica. Nothing else would give it one, because only a learner can be added to a running group.

use crate::decision::OperationKind::Repair;
use crate::draft::Draft;
use crate::facts::GroupFacts;
use crate::observed::{GroupId, NodeId};
use crate::ops::OperationState;
use crate::ops::shared::members;
use crate::placement::membership::Goal;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    let mut state = OperationState::Idle;
    for (&id, group) in &facts.groups {
        let Some(leader) = group.leader else { continue };
        if !group.is_at_rest() || is_changing(draft, id) {
            continue;
        }
        let voters = &leader.config.voters;
        let Some(node) = voters.iter().copied().find(|node| is_empty_voter(draft, group, *node)) else {
            continue;
        };
        let goal = Goal { add: None, remove: Some(node), voters: voters.len() - 1 };
        if members::advance(draft, id, group, goal) {
            let text = format!("remove node {node} from group {id}, because it is a voter without a replica");
            draft.warn("VoterWithoutReplica", text.clone());
            state = state.or(OperationState::working(Repair, text));
        }
    }
    state
}

/// Whether a replica of the group is moving, or this decision creates one or changes the members.
fn is_changing(draft: &Draft, id: GroupId) -> bool {
    let changes_group = |step: &Step| match step {
        Step::Bootstrap { group, .. } | Step::ChangeMembership { group, .. } => *group == id,
        _ => false,
    };
    draft.memory.moves.contains_key(&id) || draft.steps.iter().any(changes_group)
}

/// Whether a node that stays has no replica. The leader must agree, because the node may have answered just before it
/// got one, as in a split.
fn is_empty_voter(draft: &Draft, group: &GroupFacts, node: NodeId) -> bool {
    let stays = draft.facts.nodes.get(&node).is_some_and(|facts| facts.serving && !facts.offline);
    let has_replica = group.group.is_some_and(|group| group.replicas.contains_key(&node));
    let peer = group.leader.and_then(|leader| leader.peers.get(&node));
    let has_entries = peer.is_some_and(|peer| peer.matched > 0);
    stays && !has_replica && !has_entries
}

#[cfg(test)]
mod tests {
    use crate::decide::decide;
    use crate::memory::Memory;
    use crate::observed::{GroupId, NodeId};
    use crate::simulation::{Operator, World, assert_wanted, converge, converged, events, policy};
    use crate::step::Step;

    /// The voters whose nodes have no replica.
    fn empty_voters(world: &World) -> Vec<(GroupId, NodeId)> {
        let voters =
            world.in_use().flat_map(|(id, group)| group.config.voters.iter().map(|node| (*id, *node)));
        voters.filter(|(id, node)| !world.has_replica(*node, *id)).collect()
    }

    #[test]
    fn a_shard_gets_all_its_replicas_after_a_cancelled_drain() {
        let (mut world, mut operator) = converged(policy(5, 8, 3));
        world.want("orders", 1, 0);
        converge(&mut world, &mut operator);
        // While a node is silent, a new keyspace keeps its first members.
        world.cut.insert(5, u64::MAX);
        world.unreachable.insert(5, u64::MAX);
        events(&mut world, &mut operator, 5);
        world.want("carts", 4, 0);
        world.objects.get_mut(&4).unwrap().drain_requested = true;
        events(&mut world, &mut operator, 4);
        assert_ne!(empty_voters(&world), []);

        world.end_faults();
        assert!(events(&mut world, &mut operator, 30).contains(&"VoterWithoutReplica"));
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }

    /// Three nodes, of which node 3 has no replica of group 1.
    fn with_empty_voter() -> (World, Operator) {
        let (mut world, operator) = converged(policy(3, 1, 3));
        world.groups.get_mut(&1).unwrap().leader = Some(1);
        world.disk_mut(3).unwrap().replicas.remove(&1);
        (world, operator)
    }

    #[test]
    fn without_a_spare_node_the_same_node_gets_the_replica() {
        let (mut world, mut operator) = with_empty_voter();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }

    #[test]
    fn a_voter_stays_if_the_leader_knows_of_its_entries() {
        let (world, operator) = with_empty_voter();
        let removes = |matched: u64| {
            let mut seen = world.clone().observe(operator.epoch, &Memory::default());
            let leader = seen.groups.get_mut(&1).unwrap().leader.as_mut().unwrap();
            leader.peers.get_mut(&3).unwrap().matched = matched;
            decide(&seen).steps.iter().any(|step| matches!(step, Step::ChangeMembership { .. }))
        };
        assert!(removes(0));
        assert!(!removes(1));
    }
}
