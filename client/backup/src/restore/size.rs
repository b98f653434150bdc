//! Sizes a cluster for a restore: how many nodes the backup needs once all its groups have their voters. The planner
//! decides what fits.

use super::{Options, survey};
use crate::Result;
use crate::manifest::{Group, Manifest};
use dtkv_client::admin::Admin;
use dtkv_client::admin::placing::{Seeded, place_seeded};
use dtkv_client::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_client::v1::IdentityResponse;
use dtkv_contract::capacity;
use dtkv_planner::utilization::needs_relief;
use dtkv_planner::{GroupInput, NodeInput, PlacementInput};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The largest cluster that an operator runs.
const NODES_MAX: usize = 256;

/// How the operator will grow the restored cluster.
#[derive(Clone, Copy, Debug)]
pub struct Growth {
    /// The number of voters that each group gets.
    pub replicas: usize,
    /// The cluster may have up to this many nodes.
    pub nodes_max: usize,
}

/// The number of nodes that a backup needs. Neither number is below the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct NodesNeeded {
    /// The minimum: on fewer nodes, some group does not fit even with one replica. After a disaster, one replica is
    /// better than none.
    pub least: usize,
    /// The number at which all voters fit, and no node is so short of headroom that the planner would ask for another.
    pub wanted: usize,
}

/// The size that the cluster should have before the restore begins. Returns `None` if the cluster is large enough, if
/// the restore has begun, or if no number of such nodes is enough. In the last case, the restore itself reports what
/// does not fit.
///
/// # Errors
/// When a node does not answer.
pub async fn nodes_needed(admin: &Admin, manifest: &Manifest, growth: Growth) -> Result<Option<NodesNeeded>> {
    let (nodes, existing) = survey(&admin.clone().with_shards(), &BTreeSet::new()).await?;
    if existing.iter().any(|group| group.group_id != CATALOG_GROUP) {
        return Ok(None);
    }
    let eligible_nodes = Vec::from_iter(Options::default().eligible_nodes(&nodes).into_iter().cloned());
    let groups = Vec::from_iter(manifest.groups_and_shards().map(|group| seeded(group, growth.replicas)));
    let needed = size(&eligible_nodes, &groups);
    Ok(needed.filter(|needed| needed.wanted.min(growth.nodes_max).max(needed.least) > eligible_nodes.len()))
}

fn seeded(group: &Group, replicas: usize) -> Seeded {
    Seeded {
        group_id: group.id,
        is_shard: group.shard.is_some(),
        replicas,
        memory_bytes: group.memory_bytes,
        disk_bytes: group.bytes,
    }
}

/// The number of nodes that these groups need, given these empty nodes and more like them.
fn size(nodes: &[IdentityResponse], groups: &[Seeded]) -> Option<NodesNeeded> {
    let placed_on = |count, groups: &[Seeded]| placed(&grown(nodes, count)?, groups);
    let seeds = Vec::from_iter(groups.iter().map(|group| Seeded { replicas: 1, ..*group }));
    let least = first_count(nodes.len(), |count| placed_on(count, &seeds).is_some())?;
    let has_headroom =
        |count| placed_on(count, groups).is_some_and(|cluster| needs_relief(&cluster).is_none());
    Some(NodesNeeded { least, wanted: first_count(least, has_headroom).unwrap_or(least) })
}

/// The lowest node count from `from` on that is enough. This is a binary search, because planning for many shards is
/// slow.
fn first_count(from: usize, is_enough: impl Fn(usize) -> bool) -> Option<usize> {
    if is_enough(from) {
        return Some(from);
    }
    let counts = Vec::from_iter(from + 1..=NODES_MAX);
    let too_few = counts.partition_point(|count| !is_enough(*count));
    counts.into_iter().skip(too_few).find(|count| is_enough(*count))
}

/// Extends the nodes to `count`. Each added node is a copy of the newest node in the emptiest zone, where the operator
/// would add it.
fn grown(nodes: &[IdentityResponse], count: usize) -> Option<Vec<IdentityResponse>> {
    let mut all = nodes.to_vec();
    while all.len() < count {
        let in_zone = |zone: &str| all.iter().filter(|node| node.zone == zone).count();
        let like = nodes.iter().min_by_key(|node| (in_zone(&node.zone), Reverse(node.node_id)))?;
        let node_id = all.iter().map(|node| node.node_id).max()? + 1;
        all.push(IdentityResponse { node_id, ..like.clone() });
    }
    Some(all)
}

/// Simulates placing all voters. Returns `None` if any voter exceeds the headroom of its node: a real restore would
/// place it anyway, and leave a node that refuses writes.
fn placed(nodes: &[IdentityResponse], groups: &[Seeded]) -> Option<PlacementInput> {
    let ids = Vec::from_iter(nodes.iter().map(|node| node.node_id));
    let voters = place_seeded(nodes, &ids, &[], groups).ok()?;
    let nodes = nodes.iter().map(|node| (node.node_id, empty_site(node))).collect();
    let mut cluster = PlacementInput { nodes, by_bytes: true, ..PlacementInput::default() };
    for group in groups {
        cluster.groups.insert(group.group_id, without_voters(group));
        for node in voters.get(&group.group_id)? {
            let headroom = cluster.nodes.get(node)?.headroom;
            let fits = headroom.memory_bytes.is_none_or(|free| free >= group.memory_bytes)
                && headroom.disk_bytes.is_none_or(|free| free >= group.disk_bytes);
            if !fits {
                return None;
            }
            cluster.apply(group.group_id, None, Some(*node));
        }
    }
    Some(cluster)
}

fn empty_site(node: &IdentityResponse) -> NodeInput {
    NodeInput {
        zone: node.zone.clone(),
        capacity: node.disk_free_bytes.saturating_sub(node.disk_reserve_bytes),
        headroom: capacity::of_node(node, 0),
        keeps_replicas: true,
        open: true,
        ..NodeInput::default()
    }
}

fn without_voters(group: &Seeded) -> GroupInput {
    GroupInput {
        replicas: group.replicas,
        keyspace: if group.is_shard {
            numbers_of(group.group_id).map(|(keyspace, _)| keyspace)
        } else {
            None
        },
        memory: group.memory_bytes,
        bytes: group.disk_bytes,
        movable: true,
        ..GroupInput::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::v1::Headroom;

    const MIB: u64 = 1 << 20;

    /// The nodes needed for twelve groups of this size, starting from three nodes with 100 MiB of headroom.
    fn size_for(mebibytes: u64, replicas: usize, zones: u64) -> Option<(usize, usize)> {
        let node = |node_id: u64| IdentityResponse {
            node_id,
            zone: format!("zone-{}", node_id % zones),
            disk_free_bytes: 10_000 * MIB,
            headroom: Some(Headroom { memory_bytes: Some(100 * MIB), disk_bytes: Some(9_000 * MIB) }),
            ..IdentityResponse::default()
        };
        let bytes = mebibytes * MIB;
        let group = |id| seeded(&Group { id, memory_bytes: bytes, bytes, ..Group::default() }, replicas);
        let needed = size(&[1, 2, 3].map(node), &Vec::from_iter((1..=12).map(group)))?;
        Some((needed.least, needed.wanted))
    }

    #[test]
    fn all_voters_count_and_no_node_is_left_tight() {
        for zones in [1, 3] {
            assert_eq!(size_for(5, 3, zones), Some((3, 3)));
            // A node holds three of these, and is tight with more than two.
            let (least, wanted) = size_for(30, 3, zones).expect("a size");
            assert!(least == 4 && (18..=19).contains(&wanted), "{least} {wanted}");
        }
        assert_eq!(size_for(30, 1, 1), Some((4, 6)));
    }

    #[test]
    fn no_node_is_added_that_would_not_help() {
        assert_eq!(size_for(80, 1, 1), Some((12, 12)), "each group makes any node tight");
        assert_eq!(size_for(101, 3, 1), None, "a group is larger than a node");
    }
}
