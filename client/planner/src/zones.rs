//! How many voters of one group a zone may have.

use crate::NodeId;
use crate::input::{Site, ZoneRule};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of a group's voters in one zone. For `Preferred` it is the lowest limit that the nodes allow, but
/// at least the largest minority, because a lower one adds no fault tolerance.
pub fn zone_limit(sites: &BTreeMap<NodeId, Site>, rule: ZoneRule, replicas: usize) -> usize {
    if rule == ZoneRule::Required {
        return 1;
    }
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for site in sites.values().filter(|site| site.keeps && !site.is_place_unknown) {
        *sizes.entry(&site.zone).or_default() += 1;
    }
    let placeable = |limit: usize| sizes.values().map(|size| limit.min(*size)).sum::<usize>();
    let minority = (replicas.saturating_sub(1) / 2).max(1);
    (minority..=replicas).find(|limit| placeable(*limit) >= replicas).unwrap_or(replicas.max(1))
}

/// The zone whose loss would leave these voters without a majority, if a plan for `replicas` voters would avoid that.
pub fn avoidable_majority<'a>(
    sites: &'a BTreeMap<NodeId, Site>,
    voters: &BTreeSet<NodeId>,
    replicas: usize,
) -> Option<&'a str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for site in voters.iter().filter_map(|node| sites.get(node)).filter(|site| !site.is_place_unknown) {
        *counts.entry(&site.zone).or_default() += 1;
    }
    let (zone, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let limit = zone_limit(sites, ZoneRule::Preferred, replicas);
    let is_avoidable = count > limit && 2 * limit <= replicas;
    (is_avoidable && 2 * count >= voters.len()).then_some(zone)
}
