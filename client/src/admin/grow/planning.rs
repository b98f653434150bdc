//! Asks the planner where to place the voters that groups lack. It plans no other change.

use super::Growth;
use crate::admin::GroupInfo;
use crate::admin::backoff::Backoff;
use crate::admin::known::ClusterSurvey;
use crate::admin::planner_input::{self, UNFINISHED_KEYSPACE};
use crate::error::Error;
use crate::keyspace::numbers_of;
use dtkv_planner::{Margin, PlacementInput, Planner};
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(super) struct GrowthPlan {
    pub survey: ClusterSurvey,
    /// The cluster before any group has grown.
    pub placement_input: PlacementInput,
    /// One for each named group, by id.
    pub growths: Vec<Growth>,
}

impl GrowthPlan {
    /// Whether a group gets voters, or has an interrupted change to complete.
    pub fn has_work(&self, growth: &Growth) -> bool {
        let can_complete = |group: &GroupInfo| {
            planner_input::is_joint(group) && planner_input::lasting_obstacle(group).is_none()
        };
        !growth.added.is_empty() || self.survey.group(growth.group_id).is_some_and(can_complete)
    }

    /// Whether a group has its voters already.
    pub fn is_complete(&self, id: u32) -> bool {
        let mut growths = self.growths.iter().filter(|growth| growth.group_id == id);
        growths.all(|growth| growth.shortfall.is_none() && !self.has_work(growth))
    }
}

/// The groups with these ids, or all groups if `ids` is empty.
pub(super) fn named<'a>(survey: &'a ClusterSurvey, ids: &[u32]) -> Vec<&'a GroupInfo> {
    let is_named = |group: &&GroupInfo| ids.is_empty() || ids.contains(&group.group_id);
    survey.report.groups.iter().filter(is_named).collect()
}

pub(super) fn plan(
    survey: ClusterSurvey,
    ids: &[u32],
    voters: Option<usize>,
    backoff: &mut Backoff,
) -> Result<GrowthPlan, Error> {
    let mut placement_input = planner_input::placement_input(&survey);
    backoff.apply_to(&mut placement_input, &survey.nodes);
    let groups = named(&survey, ids);
    let whole = survey.known.whole_keyspaces(&groups.iter().map(|group| group.group_id).collect());
    let mut growths = Vec::new();
    for group in groups {
        let wanted = voters.unwrap_or_else(|| wanted_voters(&survey, &placement_input, group));
        let is_left_alone = ids.is_empty() && planner_input::is_of_unfinished_keyspace(&survey, group);
        let unfinished = is_left_alone.then(|| UNFINISHED_KEYSPACE.to_owned());
        let obstacle = planner_input::lasting_obstacle(group).or(unfinished);
        growths.push(Growth {
            group_id: group.group_id,
            name: group.name(),
            voters: group.voters.clone(),
            added: Vec::new(),
            wanted,
            shortfall: match obstacle {
                Some(why) if group.voters.len() < wanted => Some(format!("it {why}")),
                _ => None,
            },
            kept_count: voters.and_then(|voters| kept_count(&survey, group, &whole, voters)),
        });
        if let Some(voters) = voters {
            placement_input.groups.entry(group.group_id).and_modify(|placed| placed.replicas = voters);
        }
    }
    choose_nodes(&survey, &placement_input, &mut growths);
    if ids.is_empty() && growths.iter().any(|growth| !growth.added.is_empty()) {
        planner_input::check_majority(&survey)?;
    }
    Ok(GrowthPlan { survey, placement_input, growths })
}

/// The number of voters that a group should have. The default count is capped at the available nodes, but not below the
/// number of voters that the group had before a restore or a revival.
fn wanted_voters(survey: &ClusterSurvey, placement_input: &PlacementInput, group: &GroupInfo) -> usize {
    let count = survey.known.replica_count(group);
    if count.is_requested {
        return count.count;
    }
    let leaves =
        |node: &&u64| placement_input.nodes.get(*node).is_none_or(|node_input| !node_input.keeps_replicas);
    let possible = placement_input.keeping_nodes() + group.voters.iter().filter(leaves).count();
    let origins = group.replicas.iter().filter_map(|replica| replica.origin.as_ref());
    let before = origins.map(|origin| origin.voters as usize).max().unwrap_or(0);
    count.count.min(possible.max(before))
}

/// Computes [`Growth::kept_count`]. `whole` has the keyspaces of which all shards are named.
fn kept_count(
    survey: &ClusterSurvey,
    group: &GroupInfo,
    whole: &BTreeSet<u32>,
    voters: usize,
) -> Option<(String, usize)> {
    let shard = group.shard()?;
    let (number, _) = numbers_of(group.group_id)?;
    let count = survey.known.replica_count(group).count;
    (!whole.contains(&number) && count != voters).then(|| (shard.keyspace.clone(), count))
}

/// Chooses the nodes for new voters. Every group gets its second copy before any takes the headroom for a third. Large
/// groups go first, because they fit on the fewest nodes.
fn choose_nodes(survey: &ClusterSurvey, placement_input: &PlacementInput, growths: &mut [Growth]) {
    let address = |id: u64| survey.nodes.iter().find(|node| node.node_id == id)?.address.clone();
    let mut by_size: Vec<&mut Growth> = growths.iter_mut().collect();
    by_size.sort_by_key(|growth| Reverse(placement_input.groups[&growth.group_id].memory));
    let mut planner = Planner::new(placement_input);
    let is_open = |growth: &Growth| growth.shortfall.is_none() && growth.voters.len() < growth.wanted;
    while let Some(fewest) = by_size.iter().filter(|it| is_open(it)).map(|it| it.voters.len()).min() {
        for growth in by_size.iter_mut().filter(|it| is_open(it) && it.voters.len() == fewest) {
            let id = growth.group_id;
            let Some(node) = planner.repair_target(id, None, |_| false).and_then(address) else {
                growth.shortfall = Some(planner.shortfall(id, None, Margin::Use).to_string());
                continue;
            };
            planner.apply(id, None, Some(node.node_id));
            growth.voters.push(node.node_id);
            growth.voters.sort_unstable();
            growth.added.push(node);
        }
    }
}
