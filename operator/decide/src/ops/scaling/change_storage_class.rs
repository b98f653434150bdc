//! Moves a cluster to another storage class, node by node. It adds a node that `replaces` an old one, and begins to drain
//! the old one only when the new one serves. `drain_nodes` and `remove_nodes` do the rest, so no group has fewer voters at
//! any time.

#[cfg(test)]
mod tests;

use crate::decision::OperationKind::Replace;
use crate::decision::ProblemKind;
use crate::draft::Draft;
use crate::observed::{AddedFor, NodeId};
use crate::ops::OperationState;
use crate::ops::shared::capacity::{remaining, shortage};
use crate::ops::shared::nodes::is_gone;
use crate::ops::shared::storage::begin_removal;
use crate::ops::shared::{failures, zones};
use crate::step::Step;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    if let Some(node) = drained_in_vain(draft) {
        draft.announce(
            "DrainCancelled",
            format!("node {node} stays: it has the specified storage class again"),
        );
        return draft.begin(Replace, format!("keep node {node}"), Step::SetOffline { node, offline: false });
    }
    match draft.facts.class_swap() {
        Some((old, new)) if is_useful(draft, old, new) => hand_over(draft, old, new),
        Some((_, new)) => remove(draft, new, "the specification has changed since it was added"),
        None => add_successor(draft),
    }
}

/// An old node whose drain had already begun when the edit of the storage class was reverted.
fn drained_in_vain(draft: &Draft) -> Option<NodeId> {
    let facts = draft.facts;
    let can_stay = |id: &NodeId| {
        let node = &facts.nodes[id];
        let is_intact = node.is_sound() && facts.is_member(*id) && !facts.has_tombstone(*id);
        node.departing && is_intact && !facts.has_outdated_volume(*id)
    };
    facts.of_earlier_class().filter_map(|new| facts.predecessor(new)).find(can_stay)
}

/// Whether the extra node is what the specification asks for now.
fn is_useful(draft: &Draft, old: NodeId, new: NodeId) -> bool {
    let facts = draft.facts;
    let is_misplaced =
        facts.nodes[&new].blank && facts.zone_of(new).is_some_and(|zone| is_excluded(draft, &zone));
    facts.has_outdated_volume(old) && !facts.has_outdated_volume(new) && !is_misplaced
}

fn hand_over(draft: &mut Draft, old: NodeId, new: NodeId) -> OperationState {
    if !draft.facts.nodes[&new].serving {
        let waiting_for = format!("node {new} to get a volume and a machine, and to serve");
        return OperationState::blocked(Replace, work(old), waiting_for);
    }
    let others: Vec<NodeId> = remaining(draft).filter(|id| ![old, new].contains(id)).collect();
    if !keeps_zones(draft, old, &others, draft.facts.zone_of(new).as_ref()) {
        let why = format!(
            "node {new} is in another zone, so groups would have fewer zones; set the class back, and then use one \
             with volumeBindingMode: WaitForFirstConsumer"
        );
        return stop(draft, old, &why);
    }
    remove(draft, old, &format!("node {new} replaces it with the new storage class"))
}

fn remove(draft: &mut Draft, node: NodeId, why: &str) -> OperationState {
    let rest: BTreeSet<NodeId> = remaining(draft).filter(|id| *id != node).collect();
    if draft.facts.is_member(node)
        && let Some(why) = shortage(draft, &rest)
    {
        if draft.facts.nodes.values().any(|other| other.lost) {
            return OperationState::blocked(Replace, work(node), "a lost node to be replaced");
        }
        return stop(draft, node, &why);
    }
    if !draft.facts.most_answer(node) {
        return OperationState::blocked(Replace, work(node), "most of the other nodes to answer");
    }
    draft.announce("Draining", format!("node {node} is drained and removed: {why}"));
    begin_removal(draft, node)
}

fn add_successor(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    // A node that is down comes first, because a rollout does not repair its pod.
    let candidates = facts.of_earlier_class().filter(|id| !is_gone(draft, *id));
    let Some(old) = candidates.min_by_key(|id| (facts.nodes[id].serving, *id)) else {
        return OperationState::Idle;
    };
    if facts.nodes.values().any(|node| node.departing) || facts.nodes.len() != facts.wanted_nodes() {
        draft.postpone(work(old), "other nodes to be added or removed");
        return OperationState::Idle;
    }
    if let Some(why) = failures::limit(draft) {
        return OperationState::NeedsUser(ProblemKind::NodesNeverServed, why);
    }
    let node = draft.cluster().identity.next_node_id;
    let addition = facts.addition_for(AddedFor::StorageClass);
    let step = Step::CreateNode { node, zone: zone_of_successor(draft, old), replaces: Some(old), addition };
    draft.announce("ChangingStorageClass", format!("node {node} is added to replace node {old}"));
    draft.begin(Replace, work(old), step)
}

/// The zone for a successor: that of the old node, unless no machine there suits the new node and another zone is as
/// good. If none is, the old zone stays even without machines, because an autoscaler may add one.
fn zone_of_successor(draft: &Draft, old: NodeId) -> Option<String> {
    let own = draft.facts.zone_of(old)?;
    if draft.cluster().zones.contains(&own) {
        return Some(own);
    }
    let others: Vec<NodeId> = remaining(draft).filter(|id| *id != old).collect();
    let mut loads = zones::loads(draft, &others);
    for zone in &draft.cluster().policy.allowed_zones {
        let nodes = others.iter().filter(|id| draft.facts.zone_of(**id).as_ref() == Some(zone));
        // Among equally empty zones, one that has machines comes first.
        loads.entry(zone.clone()).or_insert((nodes.count(), u64::MAX));
    }
    loads.retain(|zone, _| keeps_zones(draft, old, &others, Some(zone)));
    zones::emptiest(&loads, None, false).or(Some(own))
}

/// Whether groups can span as many zones with a successor in `zone` as with the old node, or the user has excluded the
/// old zone.
fn keeps_zones(draft: &Draft, old: NodeId, others: &[NodeId], zone: Option<&String>) -> bool {
    let Some(own) = draft.facts.zone_of(old) else { return true };
    let rest: BTreeSet<String> = others.iter().filter_map(|id| draft.facts.zone_of(*id)).collect();
    let is_needed = !rest.contains(&own) && rest.len() < draft.cluster().policy.replicas as usize;
    !is_needed || zone.is_some_and(|zone| !rest.contains(zone)) || is_excluded(draft, &own)
}

fn is_excluded(draft: &Draft, zone: &str) -> bool {
    let allowed = &draft.cluster().policy.allowed_zones;
    !allowed.is_empty() && !allowed.contains(zone)
}

fn stop(draft: &mut Draft, node: NodeId, why: &str) -> OperationState {
    let text = format!("the change of the storage class cannot remove node {node}: {why}");
    draft.raise(ProblemKind::StorageChangeBlocked, text);
    OperationState::blocked(Replace, work(node), format!("a person to resolve this: {why}"))
}

fn work(node: NodeId) -> String {
    format!("replace node {node} for its storage class")
}
