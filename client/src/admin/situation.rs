//! Turns what the nodes report into the input of the planner.

use super::GroupInfo;
use super::grow::is_joint;
use crate::keyspace::numbers_of;
use crate::v1::{GroupStatus, IdentityResponse, Integrity};
use dtkv_planner::room::memory_room;
use dtkv_planner::{Picture, Placed, Site};

pub(super) const VOTERS_DEFAULT: usize = 3;
/// As the operator's default.
const TOLERANCE_PERCENT: u32 = 10;

/// `absent` nodes are silent or empty. They keep their replicas, but take no more.
pub(super) fn picture(nodes: &[IdentityResponse], absent: &[u64], groups: &[GroupInfo]) -> Picture {
    let absent =
        absent.iter().map(|id| (*id, Site { keeps: true, is_place_unknown: true, ..Site::default() }));
    Picture {
        sites: nodes.iter().map(|node| (node.node_id, site(node, groups))).chain(absent).collect(),
        groups: groups.iter().map(|group| (group.group_id, placed(group))).collect(),
        replicas: VOTERS_DEFAULT,
        tolerance_percent: TOLERANCE_PERCENT,
        by_bytes: true,
        ..Picture::default()
    }
}

fn site(node: &IdentityResponse, groups: &[GroupInfo]) -> Site {
    let replicas = || groups.iter().flat_map(|group| &group.replicas).filter(|it| it.node_id == node.node_id);
    let data: u64 = replicas().map(|replica| replica.tree_bytes).sum();
    let used = data + replicas().map(|replica| replica.log_bytes).sum::<u64>();
    let room =
        if node.memory_low { 0 } else { memory_room(node.memory_limit_bytes, node.memory_bytes, data) };
    Site {
        zone: node.zone.clone(),
        // Other programs may share the disk.
        capacity: if node.disk_free_bytes == 0 {
            0
        } else {
            used + node.disk_free_bytes.saturating_sub(node.disk_reserve_bytes)
        },
        used,
        memory_room: (node.memory_limit_bytes > 0).then_some(room),
        keeps: !node.draining,
        open: !node.draining && !node.disk_low && !node.memory_low,
        leads: !node.evicting_leaders,
        ..Site::default()
    }
}

fn placed(group: &GroupInfo) -> Placed {
    let memory = leader_of(group).map_or(0, |leader| leader.tree_bytes);
    Placed {
        voters: group.voters.iter().copied().collect(),
        leader: group.leader,
        // Logs come and go, and plans would change with them.
        bytes: memory,
        memory,
        keyspace: numbers_of(group.group_id).filter(|_| !group.is_numbered()).map(|(keyspace, _)| keyspace),
        movable: is_healthy(group) && !is_joint(group),
    }
}

pub(super) fn is_healthy(group: &GroupInfo) -> bool {
    obstacle(group).is_none() && unhealthy_voters(group).next().is_none()
}

pub(super) fn leader_of(group: &GroupInfo) -> Option<&GroupStatus> {
    group.replicas.iter().find(|replica| Some(replica.node_id) == group.leader && replica.ready)
}

pub(super) fn unhealthy_voters(group: &GroupInfo) -> impl Iterator<Item = u64> {
    let serves =
        |node: &u64| group.replicas.iter().any(|it| it.node_id == *node && it.ready && it.failure.is_empty());
    group.voters.iter().copied().filter(move |node| !serves(node))
}

/// Why the members of a group must not change now.
pub(super) fn obstacle(group: &GroupInfo) -> Option<&'static str> {
    if !group.is_numbered() && numbers_of(group.group_id).is_some() && group.shard().is_none() {
        return Some("is still being created, as by a split; try again when dtkv keyspace show lists it");
    }
    let Some(leader) = leader_of(group) else { return Some("has no leader; see dtkv status") };
    let differs =
        |it: &GroupStatus| it.integrity() == Integrity::Disputed || it.generation != leader.generation;
    group.replicas.iter().any(differs).then_some("has replicas that differ; see dtkv status")
}
