//! Asks the planner for the first nodes of groups that are created, restored or revived.

#[cfg(test)]
mod tests;

use super::{Admin, GroupInfo, planner_input};
use crate::error::Error;
use crate::keyspace::{CATALOG_GROUP, numbers_of};
use crate::placement::{GroupPlacement, PlacementError};
use crate::v1::failure::Reason;
use crate::v1::{FirstMembers, Headroom, IdentityResponse, Keyspace, NodeAddress};
use dtkv_contract::capacity;
use dtkv_planner::{GroupInput, Margin, NodeInput, PlacementInput, Planner, REPLICAS_DEFAULT};
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub use dtkv_planner::Shortfall;

/// A group that begins on one node, its seed, and gets its other voters afterwards.
#[derive(Clone, Copy, Debug)]
pub struct Seeded {
    /// Id of the group.
    pub group_id: u32,
    /// Whether it is a shard.
    pub is_shard: bool,
    /// The number of voters to place, if there are enough nodes.
    pub replicas: usize,
    /// The memory that a replica takes.
    pub memory_bytes: u64,
    /// The size of its records.
    pub disk_bytes: u64,
}

/// The voters that a group should get.
#[derive(Clone, Debug)]
pub struct NewVoters {
    /// The nodes of the new voters.
    pub nodes: Vec<NodeAddress>,
    /// The number of voters that the group should have.
    pub wanted: usize,
    /// Why the group gets fewer voters than wanted.
    pub shortfall: Option<Shortfall>,
}

/// The first members of the catalog. Two callers must choose the same ones, so loads and headroom do not count.
pub(super) fn catalog_members(nodes: &[IdentityResponse]) -> Vec<u64> {
    let node_input = |zone: &str| NodeInput {
        zone: zone.to_owned(),
        keeps_replicas: true,
        open: true,
        ..NodeInput::default()
    };
    let eligible_nodes = nodes.iter().filter(|node| !node.draining);
    let nodes: BTreeMap<u64, NodeInput> =
        eligible_nodes.map(|node| (node.node_id, node_input(&node.zone))).collect();
    let catalog = GroupInput { replicas: REPLICAS_DEFAULT, ..GroupInput::default() };
    let placement_input =
        PlacementInput { nodes, groups: [(CATALOG_GROUP, catalog)].into(), ..PlacementInput::default() };
    let (mut members, _) =
        choose_voters(&mut Planner::new(&placement_input), CATALOG_GROUP, REPLICAS_DEFAULT, &[]);
    members.sort_unstable();
    members
}

/// The nodes of a new numbered group.
pub(super) fn place_group(
    mut placement_input: PlacementInput,
    id: u32,
    replicas: usize,
) -> Result<GroupPlacement, Error> {
    check_count(&placement_input, replicas)?;
    placement_input.groups.insert(id, GroupInput { replicas, ..GroupInput::default() });
    let placed = dtkv_planner::place(&placement_input, &[id], Margin::Keep);
    let placed = placed.map_err(|shortfall| unplaced(&format!("group {id}"), replicas, shortfall))?;
    let mut members: Vec<u64> = placed.into_iter().flat_map(|first| first.nodes).collect();
    let preferred_leader = members[0];
    members.sort_unstable();
    Ok(GroupPlacement { group_id: id, members, preferred_leader })
}

/// The nodes of each shard of a new keyspace, the leader first.
pub(super) fn place_keyspace(
    placement_input: &PlacementInput,
    entry: &Keyspace,
    replicas: usize,
) -> Result<Vec<FirstMembers>, Error> {
    check_count(placement_input, replicas)?;
    let placed = dtkv_planner::place_shards(placement_input, entry, replicas);
    placed.map_err(|shortfall| unplaced(&format!("keyspace {}", entry.name), replicas, shortfall))
}

/// The nodes on which each of these groups should get a voter, by id. The first one is the seed, unless the group is
/// among the `existing` ones. Only the `eligible_nodes` get any.
///
/// # Errors
/// A group that does not fit, and why.
pub fn place_seeded(
    nodes: &[IdentityResponse],
    eligible_nodes: &[u64],
    existing: &[GroupInfo],
    groups: &[Seeded],
) -> Result<BTreeMap<u32, Vec<u64>>, (u32, Shortfall)> {
    let mut placement_input = planner_input::placement_input_of(nodes, &[], existing);
    placement_input
        .nodes
        .iter_mut()
        .for_each(|(id, node_input)| node_input.keeps_replicas = eligible_nodes.contains(id));
    if let Ok(placed) = place_in(placement_input.clone(), eligible_nodes, groups) {
        return Ok(placed);
    }
    // A node accepts more writes than its headroom promises, and a backup of that data must fit on an equal node.
    let has_only_seeds = groups.iter().all(|group| group.replicas == 1);
    let is_other = |id: u32| id != CATALOG_GROUP && groups.iter().all(|group| group.group_id != id);
    let others = Vec::from_iter(existing.iter().filter(|group| is_other(group.group_id)));
    for node in nodes {
        let may_fill = has_only_seeds && !others.iter().any(|group| group.involves(node.node_id));
        if let Some(node_input) = placement_input.nodes.get_mut(&node.node_id) {
            node_input.headroom = up_to_limits(node_input.headroom, node, may_fill);
        }
    }
    place_in(placement_input, eligible_nodes, groups)
}

/// Raises a node's headroom to the limit at which it refuses writes. With `may_fill`, raises it to all that the node
/// can load: a full node is never promoted from learner, but as a seed it serves reads and removes.
fn up_to_limits(headroom: Headroom, node: &IdentityResponse, may_fill: bool) -> Headroom {
    let memory = if may_fill {
        capacity::memory_for_loading(node.memory_limit_bytes, node.memory_bytes, 0)
    } else {
        capacity::memory_for_growth(node.memory_limit_bytes, node.memory_bytes, 0)
    };
    let disk = node.disk_free_bytes.saturating_sub(node.disk_reserve_bytes);
    Headroom {
        memory_bytes: headroom.memory_bytes.map(|bytes| bytes.max(memory)),
        disk_bytes: headroom.disk_bytes.map(|bytes| bytes.max(disk)),
    }
}

fn place_in(
    mut placement_input: PlacementInput,
    eligible_nodes: &[u64],
    groups: &[Seeded],
) -> Result<BTreeMap<u32, Vec<u64>>, (u32, Shortfall)> {
    let mut groups = groups.to_vec();
    // Small groups fit into the gaps that large ones leave.
    groups.sort_by_key(|group| Reverse(group.memory_bytes));
    let is_new = |group: &&Seeded| !placement_input.groups.contains_key(&group.group_id);
    let new: Vec<Seeded> = groups.iter().filter(is_new).copied().collect();
    for group in &groups {
        let placed = placement_input.groups.entry(group.group_id).or_insert_with(|| group.without_voters());
        placed.replicas = group.replicas;
    }

    let mut placed: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    let mut planner = Planner::new(&placement_input);
    for group in &new {
        let id = group.group_id;
        let seed = group
            .seed(&planner, eligible_nodes)
            .ok_or_else(|| (id, planner.shortfall(id, None, Margin::Use)))?;
        planner.apply(id, None, Some(seed));
        placement_input.apply(id, None, Some(seed));
        placed.insert(id, vec![seed]);
    }
    // A board measures loads against the means at its creation, and those of an empty cluster are 0.
    let mut planner = Planner::new(&placement_input);
    let mut added = BTreeMap::new();
    for &Seeded { group_id: id, replicas, .. } in &groups {
        let lacking = replicas.saturating_sub(placement_input.groups[&id].voters.len());
        let mut voters: Vec<u64> = Vec::new();
        loop {
            let (more, shortfall) = choose_voters(&mut planner, id, lacking - voters.len(), &[]);
            voters.extend(more);
            let Some(shortfall) = shortfall.filter(|it| *it != Shortfall::Nodes) else { break };
            if !free_node_for(&mut planner, id, &mut added) {
                return Err((id, shortfall));
            }
        }
        added.insert(id, voters);
    }
    for (id, voters) in added {
        placed.entry(id).or_default().extend(voters);
    }
    Ok(placed)
}

/// Backtracks one step, because the last groups may find headroom only on nodes where they already have a voter. Moves
/// one of the `added` voters of another group, if that makes a node available for this group.
fn free_node_for(planner: &mut Planner, id: u32, added: &mut BTreeMap<u32, Vec<u64>>) -> bool {
    for (&other, voters) in added {
        for voter in voters {
            let from = Some(*voter);
            let target = planner.repair_target(other, from, |_| false);
            let Some(to) = target.filter(|to| planner.may_replace(other, from, *to)) else { continue };
            planner.apply(other, from, Some(to));
            if planner.repair_target(id, None, |_| false).is_some() {
                *voter = to;
                return true;
            }
            planner.apply(other, Some(to), from);
        }
    }
    false
}

impl Seeded {
    fn keyspace_and_shard(&self) -> Option<(u32, u32)> {
        if self.is_shard { numbers_of(self.group_id) } else { None }
    }

    fn without_voters(&self) -> GroupInput {
        let keyspace = self.keyspace_and_shard().map(|(keyspace, _)| keyspace);
        GroupInput { keyspace, memory: self.memory_bytes, bytes: self.disk_bytes, ..GroupInput::default() }
    }

    /// Chooses the first node with enough headroom, in an order that follows from the group id alone. So a second run
    /// picks the same node instead of creating a duplicate, and the first leaders are spread evenly.
    fn seed(&self, planner: &Planner, eligible_nodes: &[u64]) -> Option<u64> {
        let position = self.keyspace_and_shard().map_or(self.group_id, |(keyspace, shard)| keyspace + shard);
        let mut nodes = eligible_nodes.to_vec();
        nodes.rotate_left(position.saturating_sub(1) as usize % eligible_nodes.len().max(1));
        nodes.into_iter().find_map(|node| planner.repair_target(self.group_id, None, |other| other != node))
    }
}

impl Admin {
    /// Chooses nodes for the voters that these groups lack. Groups that no node reports are left out.
    ///
    /// # Errors
    /// `DidNotHappen` if no node answers.
    #[doc(hidden)]
    pub async fn place_missing_voters(&self, ids: &[u32]) -> Result<BTreeMap<u32, NewVoters>, Error> {
        self.place_missing_voters_preferring(ids, &BTreeMap::new()).await
    }

    /// Like [`Admin::place_missing_voters`], but first takes the nodes that `preferred` has for a group, if they can
    /// take a replica.
    ///
    /// # Errors
    /// `DidNotHappen` if no node answers.
    #[doc(hidden)]
    pub async fn place_missing_voters_preferring(
        &self,
        ids: &[u32],
        preferred: &BTreeMap<u32, Vec<u64>>,
    ) -> Result<BTreeMap<u32, NewVoters>, Error> {
        let survey = self.survey_cluster().await?;
        let placement_input = planner_input::placement_input(&survey);
        let address = |id: &u64| survey.nodes.iter().find(|node| node.node_id == *id)?.address.clone();
        let mut groups = Vec::from_iter(ids.iter().filter_map(|id| placement_input.groups.get_key_value(id)));
        groups.sort_by_key(|(_, group)| Reverse(group.memory));
        let mut planner = Planner::new(&placement_input);
        let mut placed = BTreeMap::new();
        for (&id, group) in groups {
            let lacking = group.replicas.saturating_sub(group.voters.len());
            let preferred = preferred.get(&id).map_or(&[][..], Vec::as_slice);
            let (voters, shortfall) = choose_voters(&mut planner, id, lacking, preferred);
            let nodes = voters.iter().filter_map(address).collect();
            placed.insert(id, NewVoters { nodes, wanted: group.replicas, shortfall });
        }
        Ok(placed)
    }
}

/// Up to `count` further voters, and why there are fewer. They may use the margins of their nodes.
fn choose_voters(
    planner: &mut Planner,
    id: u32,
    count: usize,
    preferred: &[u64],
) -> (Vec<u64>, Option<Shortfall>) {
    let mut voters = Vec::new();
    while voters.len() < count {
        let among_preferred = planner.repair_target(id, None, |node| !preferred.contains(&node));
        let Some(node) = among_preferred.or_else(|| planner.repair_target(id, None, |_| false)) else {
            return (voters, Some(planner.shortfall(id, None, Margin::Use)));
        };
        planner.apply(id, None, Some(node));
        voters.push(node);
    }
    (voters, None)
}

/// Checks that there are enough nodes. Fewer voters tolerate fewer failures, so a new group gets all of them or none.
fn check_count(placement_input: &PlacementInput, replicas: usize) -> Result<(), Error> {
    let nodes = placement_input
        .nodes
        .values()
        .filter(|node_input| node_input.keeps_replicas && !node_input.is_zone_unknown)
        .count();
    let refusal = match replicas {
        0 => PlacementError::NoReplicas,
        _ if replicas > nodes => PlacementError::TooFewNodes { replicas, nodes },
        _ => return Ok(()),
    };
    Err(Error::invalid(refusal.to_string()))
}

fn unplaced(name: &str, replicas: usize, shortfall: Shortfall) -> Error {
    let why = match shortfall {
        Shortfall::Unavailable { node } => {
            format!("n{node} is full or does not answer; see dtkv status, or add a node")
        }
        other => other.to_string(),
    };
    let voters = crate::text::count(replicas, "voter");
    Error::did_not_happen(Reason::Precondition, format!("{name} cannot get {voters}: {why}"))
}
