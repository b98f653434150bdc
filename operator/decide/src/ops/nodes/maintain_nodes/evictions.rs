//! Chooses the nodes that hand their leaderships over.

use crate::facts::Facts;
use crate::observed::{GroupId, NodeId};
use std::collections::BTreeSet;

/// Chooses the node that is about to restart, drained nodes, and nodes on cordoned machines, in this order, as long as
/// every group keeps a voter that may lead. Without such a voter, nodes up to 0.24.0 would pass the leadership around
/// forever.
pub fn choose(facts: &Facts) -> BTreeSet<NodeId> {
    let restarts = |id: &NodeId| facts.cluster.nodes[id].object.as_ref().is_some_and(|it| it.evict_leaders);
    let mut chosen: BTreeSet<NodeId> = facts.nodes.keys().copied().filter(restarts).collect();
    let can_any_lead = facts.placement_input.nodes.values().any(|node_input| node_input.leads);
    let drained = facts.nodes.iter().filter(|(_, node)| node.offline);
    let cordoned = facts.nodes.iter().filter(|(_, node)| node.cordoned && can_any_lead);
    for (&id, _) in drained.chain(cordoned) {
        let mut hosted = facts.hosted.get(&id).into_iter().flatten();
        if !hosted.any(|group| is_last_resort(facts, *group, id, &chosen)) {
            chosen.insert(id);
        }
    }
    chosen
}

/// Whether a group has other voters that run, and all of them evict their leaders.
fn is_last_resort(facts: &Facts, group: GroupId, node: NodeId, evicting: &BTreeSet<NodeId>) -> bool {
    let Some(config) = facts.groups[&group].known_config() else { return false };
    let runs = |id: &&NodeId| **id != node && facts.nodes.get(id).is_some_and(|other| other.joined);
    let mut others = config.voters.iter().filter(runs).peekable();
    config.voters.contains(&node) && others.peek().is_some() && others.all(|other| evicting.contains(other))
}
