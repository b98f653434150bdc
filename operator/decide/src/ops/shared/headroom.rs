//! Decides whether the cluster needs another node: because a repair or a split fits nowhere, or because a node's memory
//! or disk is getting full, and only another node would help.

use super::growth::{candidates, evaluate, growth_input};
use super::pods::outdated;
use super::{repairs, zones};
use crate::draft::Draft;
use crate::observed::{GroupId, NodeId};
use dtkv_contract::capacity;
use dtkv_planner::growth::{GrowthInput, Verdict};
use dtkv_planner::utilization::{balanced, needs_relief, with_another};
use dtkv_planner::{Members, Need, PlacementInput, Shortfall, plan_members};
use std::collections::BTreeMap;

/// The need for another node.
pub struct NodeDemand {
    /// The reason, as a sentence that does not change with the writes.
    pub why: String,
    /// The zone in which another node is known to help.
    pub zone: Option<String>,
}

/// Whether the cluster needs another node if the new nodes in `without` are left out. Any other new node counts as
/// capacity, even if its pod has no machine.
pub fn node_demand(draft: &Draft, without: &[NodeId]) -> Option<NodeDemand> {
    if let Some(group) = repair_that_needs_node(draft, without) {
        let why = format!("group {group} lacks a replica that fits on none of the nodes");
        return Some(NodeDemand { why, zone: None });
    }
    let mut growth_input = growth_input(draft);
    growth_input.placement_input.groups.values_mut().for_each(|group| group.movable = true);
    prepare(&mut growth_input.placement_input, without);
    if let Some(tight) = needs_relief(&growth_input.placement_input) {
        let why = "the memory or the disk of a node is getting full, and no other node has room".to_owned();
        let zone = draft.facts.zone_of(tight).filter(|zone| draft.cluster().zones.contains(zone));
        return Some(NodeDemand { why, zone });
    }
    let name = split_without_headroom(draft, &growth_input)?;
    Some(NodeDemand { why: format!("keyspace {name} has no room for another shard"), zone: None })
}

/// Removes the nodes in `without`, and ignores temporary restrictions. A node that takes no replicas at this moment
/// soon will, and a learner that has failed on one node would also fail on a new one like it.
fn prepare(placement_input: &mut PlacementInput, without: &[NodeId]) {
    placement_input.nodes.retain(|id, _| !without.contains(id));
    placement_input.nodes.values_mut().for_each(|node_input| node_input.open = node_input.keeps_replicas);
    placement_input.groups.values_mut().for_each(|group| group.excluded.clear());
}

/// A group whose repair fits nowhere, and would fit with another node.
fn repair_that_needs_node(draft: &Draft, without: &[NodeId]) -> Option<GroupId> {
    let replicas_min = draft.cluster().policy.replicas as usize;
    let possible = repairs::due(draft).into_iter().filter(|repair| repair.obstacle(draft).is_none());
    let members: BTreeMap<GroupId, Members> =
        possible.map(|repair| (repair.group, Members { replicas_min, ..Members::default() })).collect();
    if members.is_empty() || draft.facts.staying().count() < draft.facts.wanted_nodes() {
        return None;
    }
    let mut placement_input = draft.facts.for_repairs(&draft.memory);
    prepare(&mut placement_input, without);
    let before = unplaced(&placement_input, &members);
    let after = unplaced(&with_new_node(draft, placement_input)?, &members);
    before.iter().copied().find(|group| after.len() < before.len() && !after.contains(group))
}

/// The groups whose repair lacks headroom. Missing nodes and zones do not count: they are specified, so `scale_out`
/// adds them anyway.
fn unplaced(placement_input: &PlacementInput, members: &BTreeMap<GroupId, Members>) -> Vec<GroupId> {
    let lacks_headroom = |(need, shortfall): &(Need, Shortfall)| match need {
        Need::Reload(_) => true,
        Need::Leave(_) | Need::MoreVoters => {
            matches!(shortfall, Shortfall::Memory { .. } | Shortfall::Disk { .. })
        }
        Need::FewerVoters | Need::OtherZone(_) | Need::Headroom(_) => false,
    };
    let unmet = plan_members(placement_input, members, false).unmet;
    unmet.into_iter().filter(|(_, unmet)| lacks_headroom(unmet)).map(|(group, _)| group).collect()
}

/// The cluster with the node that `scale_out` would create. That node is like the newest one, unless the specification
/// has changed. Overestimating its size would add one useless node after another.
fn with_new_node(draft: &Draft, placement_input: PlacementInput) -> Option<PlacementInput> {
    let policy = &draft.cluster().policy;
    let (&newest, _) = placement_input.nodes.iter().rfind(|(_, node_input)| node_input.keeps_replicas)?;
    let mut placement_input = with_another(placement_input, newest);
    let node_input = placement_input.nodes.values_mut().next_back()?;
    if let Some(limit) = policy.memory_limit
        && outdated(draft).contains(&newest)
    {
        node_input.headroom = capacity::of_empty_node(limit, policy.volume_bytes);
    }
    let staying: Vec<NodeId> = draft.facts.staying().collect();
    if let Some(zone) = zones::emptiest(&zones::loads(draft, &staying), None, false) {
        node_input.zone = zone;
    }
    Some(placement_input)
}

/// A keyspace whose next shard would fit with more nodes. Each of its replicas may need one.
fn split_without_headroom<'a>(draft: &Draft<'a>, growth_input: &GrowthInput) -> Option<&'a str> {
    // While nodes leave, a split waits for their moves and not for headroom.
    if draft.facts.nodes.values().any(|node| node.departing) {
        return None;
    }
    // New nodes go to each zone in turn, as the last ones have.
    let newest = growth_input
        .placement_input
        .nodes
        .iter()
        .rev()
        .filter(|(_, node_input)| node_input.keeps_replicas)
        .map(|(id, _)| *id);
    let with_more = |count| {
        let placement_input =
            newest.clone().take(count).fold(growth_input.placement_input.clone(), with_another);
        GrowthInput { placement_input: balanced(placement_input), ..growth_input.clone() }
    };
    let (entry, _) = candidates(draft.cluster()).find(|(entry, wanted)| {
        let lacks_headroom = |growth_input: &GrowthInput| {
            matches!(evaluate(growth_input, entry, wanted), Verdict::NoHeadroom(_))
        };
        lacks_headroom(growth_input)
            && lacks_headroom(&with_more(0))
            && !lacks_headroom(&with_more(draft.cluster().policy.replicas as usize))
    })?;
    Some(&entry.name)
}
