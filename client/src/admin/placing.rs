//! Asks the planner for the first nodes of groups that are created, restored or revived.

#[cfg(test)]
mod tests;

use super::{Admin, GroupInfo, situation};
use crate::error::Error;
use crate::keyspace::{CATALOG_GROUP, numbers_of};
use crate::placement::{GroupPlacement, PlacementError};
use crate::v1::failure::Reason;
use crate::v1::{FirstMembers, Headroom, IdentityResponse, Keyspace, NodeAddress};
use dtkv_contract::capacity;
use dtkv_planner::{Board, Margin, Picture, Placed, REPLICAS_DEFAULT, Site};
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
    let site = |zone: &str| Site { zone: zone.to_owned(), keeps: true, open: true, ..Site::default() };
    let takers = nodes.iter().filter(|node| !node.draining);
    let sites: BTreeMap<u64, Site> = takers.map(|node| (node.node_id, site(&node.zone))).collect();
    let catalog = Placed { replicas: REPLICAS_DEFAULT, ..Placed::default() };
    let picture = Picture { sites, groups: [(CATALOG_GROUP, catalog)].into(), ..Picture::default() };
    let (mut members, _) = choose_voters(&mut Board::new(&picture), CATALOG_GROUP, REPLICAS_DEFAULT);
    members.sort_unstable();
    members
}

/// The nodes of a new numbered group.
pub(super) fn place_group(mut picture: Picture, id: u32, replicas: usize) -> Result<GroupPlacement, Error> {
    check_count(&picture, replicas)?;
    picture.groups.insert(id, Placed { replicas, ..Placed::default() });
    let placed = dtkv_planner::place(&picture, &[id], Margin::Keep);
    let placed = placed.map_err(|shortfall| unplaced(&format!("group {id}"), replicas, shortfall))?;
    let mut members: Vec<u64> = placed.into_iter().flat_map(|first| first.nodes).collect();
    let preferred_leader = members[0];
    members.sort_unstable();
    Ok(GroupPlacement { group_id: id, members, preferred_leader })
}

/// The nodes of each shard of a new keyspace, the leader first.
pub(super) fn place_keyspace(
    picture: &Picture,
    entry: &Keyspace,
    replicas: usize,
) -> Result<Vec<FirstMembers>, Error> {
    check_count(picture, replicas)?;
    let placed = dtkv_planner::place_shards(picture, entry, replicas);
    placed.map_err(|shortfall| unplaced(&format!("keyspace {}", entry.name), replicas, shortfall))
}

/// The nodes on which each of these groups should get a voter, by id. The first one is the seed, unless the group is
/// among the `existing` ones. Only the `takers` get any.
///
/// # Errors
/// A group that does not fit, and why.
pub fn place_seeded(
    nodes: &[IdentityResponse],
    takers: &[u64],
    existing: &[GroupInfo],
    groups: &[Seeded],
) -> Result<BTreeMap<u32, Vec<u64>>, (u32, Shortfall)> {
    let mut picture = situation::picture_of(nodes, &[], existing);
    picture.sites.iter_mut().for_each(|(id, site)| site.keeps = takers.contains(id));
    if let Ok(placed) = place_in(picture.clone(), takers, groups) {
        return Ok(placed);
    }
    // A node accepts more writes than its headroom promises, and a backup of that data must fit on an equal node.
    let has_only_seeds = groups.iter().all(|group| group.replicas == 1);
    let is_other = |id: u32| id != CATALOG_GROUP && groups.iter().all(|group| group.group_id != id);
    let others = Vec::from_iter(existing.iter().filter(|group| is_other(group.group_id)));
    for node in nodes {
        let may_fill = has_only_seeds && !others.iter().any(|group| group.involves(node.node_id));
        if let Some(site) = picture.sites.get_mut(&node.node_id) {
            site.headroom = up_to_limits(site.headroom, node, may_fill);
        }
    }
    place_in(picture, takers, groups)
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
    mut picture: Picture,
    takers: &[u64],
    groups: &[Seeded],
) -> Result<BTreeMap<u32, Vec<u64>>, (u32, Shortfall)> {
    let mut groups = groups.to_vec();
    // Small groups fit into the gaps that large ones leave.
    groups.sort_by_key(|group| Reverse(group.memory_bytes));
    let is_new = |group: &&Seeded| !picture.groups.contains_key(&group.group_id);
    let new: Vec<Seeded> = groups.iter().filter(is_new).copied().collect();
    for group in &groups {
        let placed = picture.groups.entry(group.group_id).or_insert_with(|| group.without_voters());
        placed.replicas = group.replicas;
    }

    let mut placed: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    let mut board = Board::new(&picture);
    for group in &new {
        let id = group.group_id;
        let seed = group.seed(&board, takers).ok_or_else(|| (id, board.shortfall(id, None, Margin::Use)))?;
        board.apply(id, None, Some(seed));
        picture.apply(id, None, Some(seed));
        placed.insert(id, vec![seed]);
    }
    // A board measures loads against the means at its creation, and those of an empty cluster are 0.
    let mut board = Board::new(&picture);
    let mut added = BTreeMap::new();
    for &Seeded { group_id: id, replicas, .. } in &groups {
        let lacking = replicas.saturating_sub(picture.groups[&id].voters.len());
        let mut voters: Vec<u64> = Vec::new();
        loop {
            let (more, shortfall) = choose_voters(&mut board, id, lacking - voters.len());
            voters.extend(more);
            let Some(shortfall) = shortfall.filter(|it| *it != Shortfall::Nodes) else { break };
            if !free_node_for(&mut board, id, &mut added) {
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
fn free_node_for(board: &mut Board, id: u32, added: &mut BTreeMap<u32, Vec<u64>>) -> bool {
    for (&other, voters) in added {
        for voter in voters {
            let from = Some(*voter);
            let target = board.repair_target(other, from, |_| false);
            let Some(to) = target.filter(|to| board.may_replace(other, from, *to)) else { continue };
            board.apply(other, from, Some(to));
            if board.repair_target(id, None, |_| false).is_some() {
                *voter = to;
                return true;
            }
            board.apply(other, Some(to), from);
        }
    }
    false
}

impl Seeded {
    fn keyspace_and_shard(&self) -> Option<(u32, u32)> {
        if self.is_shard { numbers_of(self.group_id) } else { None }
    }

    fn without_voters(&self) -> Placed {
        let keyspace = self.keyspace_and_shard().map(|(keyspace, _)| keyspace);
        Placed { keyspace, memory: self.memory_bytes, bytes: self.disk_bytes, ..Placed::default() }
    }

    /// Chooses the first node with enough headroom, in an order that follows from the group id alone. So a second run
    /// picks the same node instead of creating a duplicate, and the first leaders are spread evenly.
    fn seed(&self, board: &Board, takers: &[u64]) -> Option<u64> {
        let position = self.keyspace_and_shard().map_or(self.group_id, |(keyspace, shard)| keyspace + shard);
        let mut nodes = takers.to_vec();
        nodes.rotate_left(position.saturating_sub(1) as usize % takers.len().max(1));
        nodes.into_iter().find_map(|node| board.repair_target(self.group_id, None, |other| other != node))
    }
}

impl Admin {
    /// Chooses nodes for the voters that these groups lack. Groups that no node reports are left out.
    ///
    /// # Errors
    /// `DidNotHappen` if no node answers.
    #[doc(hidden)]
    pub async fn place_missing_voters(&self, ids: &[u32]) -> Result<BTreeMap<u32, NewVoters>, Error> {
        let census = self.census().await?;
        let picture = situation::picture(&census);
        let address = |id: &u64| census.nodes.iter().find(|node| node.node_id == *id)?.address.clone();
        let mut groups = Vec::from_iter(ids.iter().filter_map(|id| picture.groups.get_key_value(id)));
        groups.sort_by_key(|(_, group)| Reverse(group.memory));
        let mut board = Board::new(&picture);
        let mut placed = BTreeMap::new();
        for (&id, group) in groups {
            let lacking = group.replicas.saturating_sub(group.voters.len());
            let (voters, shortfall) = choose_voters(&mut board, id, lacking);
            let nodes = voters.iter().filter_map(address).collect();
            placed.insert(id, NewVoters { nodes, wanted: group.replicas, shortfall });
        }
        Ok(placed)
    }
}

/// Up to `count` further voters, and why there are fewer. They may use the margins of their nodes.
fn choose_voters(board: &mut Board, id: u32, count: usize) -> (Vec<u64>, Option<Shortfall>) {
    let mut voters = Vec::new();
    while voters.len() < count {
        let Some(node) = board.repair_target(id, None, |_| false) else {
            return (voters, Some(board.shortfall(id, None, Margin::Use)));
        };
        board.apply(id, None, Some(node));
        voters.push(node);
    }
    (voters, None)
}

/// Checks that there are enough nodes. Fewer voters tolerate fewer failures, so a new group gets all of them or none.
fn check_count(picture: &Picture, replicas: usize) -> Result<(), Error> {
    let nodes = picture.sites.values().filter(|site| site.keeps && !site.is_place_unknown).count();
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
