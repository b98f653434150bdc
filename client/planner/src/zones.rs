//! How many voters of one group a zone may have.

use crate::NodeId;
use crate::input::{NodeInput, ZoneRule};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of a group's voters in one zone. For `Preferred` it is the lowest limit that the nodes allow, but
/// at least the largest minority, because a lower one adds no fault tolerance.
pub fn zone_limit(nodes: &BTreeMap<NodeId, NodeInput>, rule: ZoneRule, replicas: usize) -> usize {
    if rule == ZoneRule::Required {
        return 1;
    }
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for node_input in
        nodes.values().filter(|node_input| node_input.keeps_replicas && !node_input.is_zone_unknown)
    {
        *sizes.entry(&node_input.zone).or_default() += 1;
    }
    let placeable = |limit: usize| sizes.values().map(|size| limit.min(*size)).sum::<usize>();
    let minority = (replicas.saturating_sub(1) / 2).max(1);
    (minority..=replicas).find(|limit| placeable(*limit) >= replicas).unwrap_or(replicas.max(1))
}

/// The zone whose loss would leave these voters without a majority, if a plan for `replicas` voters would avoid that.
pub fn avoidable_majority<'a>(
    nodes: &'a BTreeMap<NodeId, NodeInput>,
    voters: &BTreeSet<NodeId>,
    replicas: usize,
) -> Option<&'a str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for node_input in
        voters.iter().filter_map(|node| nodes.get(node)).filter(|node_input| !node_input.is_zone_unknown)
    {
        *counts.entry(&node_input.zone).or_default() += 1;
    }
    let (zone, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let limit = zone_limit(nodes, ZoneRule::Preferred, replicas);
    let is_avoidable = count > limit && 2 * limit <= replicas;
    (is_avoidable && 2 * count >= voters.len()).then_some(zone)
}
