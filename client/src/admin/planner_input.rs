//! Builds the placement input from the reports of the nodes, and decides which groups may change.

use super::GroupInfo;
use super::known::ClusterSurvey;
use crate::error::Error;
use crate::keyspace::numbers_of;
use crate::text;
use crate::v1::failure::Reason;
use crate::v1::keyspace::State;
use crate::v1::{GroupStatus, IdentityResponse, Integrity, Keyspace};
use dtkv_contract::capacity;
use dtkv_planner::{GroupInput, NodeInput, PlacementInput};

/// The tolerated imbalance, equal to the operator's default.
const TOLERANCE_PERCENT: u32 = 10;
/// The obstacle of a group that [`is_of_unfinished_keyspace`].
pub(super) const UNFINISHED_KEYSPACE: &str = "belongs to a keyspace that is being created, restored or destroyed; if that command has ended, repeat it";

/// The placement input, in which every group has its target number of replicas.
pub(super) fn placement_input(survey: &ClusterSurvey) -> PlacementInput {
    let absent = absent_members(&survey.silent, &survey.empty, &survey.report.groups);
    let mut placement_input = placement_input_of(&survey.nodes, &absent, &survey.report.groups);
    for group in &survey.report.groups {
        let replicas = survey.known.replica_count(group).target(group.voters.len());
        placement_input.groups.entry(group.group_id).and_modify(|placed| placed.replicas = replicas);
    }
    placement_input
}

/// The placement input, in which every group keeps its present number of voters. `absent` nodes are silent or empty:
/// they keep their replicas, but take no more.
pub(super) fn placement_input_of(
    nodes: &[IdentityResponse],
    absent: &[u64],
    groups: &[GroupInfo],
) -> PlacementInput {
    let absent = absent
        .iter()
        .map(|id| (*id, NodeInput { keeps_replicas: true, is_zone_unknown: true, ..NodeInput::default() }));
    PlacementInput {
        nodes: nodes.iter().map(|node| (node.node_id, node_input(node, groups))).chain(absent).collect(),
        groups: groups.iter().map(|group| (group.group_id, placed(group))).collect(),
        tolerance_percent: TOLERANCE_PERCENT,
        by_bytes: true,
        ..PlacementInput::default()
    }
}

fn node_input(node: &IdentityResponse, groups: &[GroupInfo]) -> NodeInput {
    let replicas = || groups.iter().flat_map(|group| &group.replicas).filter(|it| it.node_id == node.node_id);
    let data: u64 = replicas().map(|replica| replica.tree_bytes).sum();
    let used = data + replicas().map(|replica| replica.log_bytes).sum::<u64>();
    NodeInput {
        zone: node.zone.clone(),
        // Other programs may share the disk.
        capacity: match node.disk_free_bytes {
            0 => 0,
            free => used + free.saturating_sub(node.disk_reserve_bytes),
        },
        headroom: capacity::of_node(node, data),
        keeps_replicas: !node.draining,
        open: !node.draining && !node.disk_low && !node.memory_low,
        is_full: node.disk_low || node.memory_low,
        leads: !node.evicting_leaders,
        ..NodeInput::default()
    }
}

fn placed(group: &GroupInfo) -> GroupInput {
    // An unloaded replica has no tree, and a new one only a part of it.
    let size = |replica: &GroupStatus| replica.tree_bytes.max(replica.unloaded_bytes);
    let memory = group.replicas.iter().map(size).max().unwrap_or(0);
    let loaded = |node: u64| replica_on(group, node).map_or(0, |replica| replica.tree_bytes);
    let unloaded = group.replicas.iter().filter(|replica| replica.unloaded_bytes > 0);
    GroupInput {
        voters: group.voters.iter().copied().collect(),
        replicas: group.voters.len(),
        learners: group.learners.iter().map(|node| (*node, loaded(*node))).collect(),
        unloaded: unloaded.map(|replica| replica.node_id).collect(),
        leader: group.leader,
        // Leave out the logs, whose sizes fluctuate and would make plans unstable.
        bytes: memory,
        memory,
        keyspace: if group.is_numbered() {
            None
        } else {
            numbers_of(group.group_id).map(|(keyspace, _)| keyspace)
        },
        movable: is_healthy(group) && !is_joint(group),
        ..GroupInput::default()
    }
}

fn replica_on(group: &GroupInfo, node: u64) -> Option<&GroupStatus> {
    group.replicas.iter().find(|replica| replica.node_id == node)
}

pub(super) fn is_joint(group: &GroupInfo) -> bool {
    let newest = group.replicas.iter().max_by_key(|status| status.config_index);
    newest.is_some_and(|status| !status.outgoing_voters.is_empty())
}

pub(super) fn is_healthy(group: &GroupInfo) -> bool {
    obstacle(group).is_none() && unhealthy_voters(group).is_empty()
}

/// The leader, if it serves.
pub(super) fn leader_of(group: &GroupInfo) -> Option<&GroupStatus> {
    leading_replica(group).filter(|leader| leader.ready)
}

fn leading_replica(group: &GroupInfo) -> Option<&GroupStatus> {
    replica_on(group, group.leader?)
}

/// The generation for which a change is planned; unknown without a leader.
pub(super) fn generation_of(group: &GroupInfo) -> Option<u64> {
    leading_replica(group).map(|leader| leader.generation)
}

pub(super) fn unhealthy_voters(group: &GroupInfo) -> Vec<u64> {
    let current = group.current();
    let serves = |node: u64| replica_on(&current, node).is_some_and(|it| it.ready && it.failure.is_empty());
    group.voters.iter().copied().filter(|node| !serves(*node)).collect()
}

pub(super) fn is_member(status: &GroupStatus, node: u64) -> bool {
    [&status.voters, &status.learners, &status.outgoing_voters].iter().any(|members| members.contains(&node))
}

/// Whether a removed replica of this generation may be destroyed. Any other may be the last copy of another group.
pub(super) fn may_destroy(leader: &GroupStatus, generation: u64) -> bool {
    let replaced = leader.origin.as_ref().map(|origin| origin.replaced_generation);
    generation == leader.generation || generation != 0 && replaced == Some(generation)
}

/// The nodes that still have a replica, although they are no members.
pub(super) fn leftovers(group: &GroupInfo) -> Vec<u64> {
    let Some(leader) = leading_replica(group) else { return Vec::new() };
    let is_left = |it: &&GroupStatus| !is_member(leader, it.node_id) && may_destroy(leader, it.generation);
    group.replicas.iter().filter(is_left).map(|replica| replica.node_id).collect()
}

/// Why the members of a group cannot change now. Continues a sentence that begins with the name of the group.
pub(super) fn obstacle(group: &GroupInfo) -> Option<String> {
    // An unloaded replica serves no keys, but leads if no other can, and then sends its records to a learner.
    let has_leader = leading_replica(group).is_some_and(|leader| leader.ready || leader.unloaded_bytes > 0);
    lasting_obstacle(group).or_else(|| (!has_leader).then(|| "has no leader; see dtkv status".to_owned()))
}

/// Like [`obstacle`], but only obstacles that an election would not remove.
pub(super) fn lasting_obstacle(group: &GroupInfo) -> Option<String> {
    if let Err(sentence) = group.check_one_generation() {
        return Some(sentence.trim_start_matches(group.name().as_str()).trim_start().to_owned());
    }
    if is_being_created(group) {
        // A replica that cannot be opened, or has not applied its log, does not know its shard either.
        let why = match group.leader {
            Some(_) => "is still being created, as by a split; try again when dtkv keyspace show lists it",
            None => "has no leader, or is still being created; see dtkv status",
        };
        return Some(why.to_owned());
    }
    let is_disputed = group.replicas.iter().any(|replica| replica.integrity() == Integrity::Disputed);
    is_disputed.then(|| "has replicas that differ; see dtkv status".to_owned())
}

/// Whether it is a shard that has not been defined yet.
pub(super) fn is_being_created(group: &GroupInfo) -> bool {
    !group.is_numbered() && numbers_of(group.group_id).is_some() && group.shard().is_none()
}

/// Whether a group is a shard of a keyspace that is not ready. The command that creates or restores a keyspace gives
/// its shards their voters, so other drivers leave them alone.
pub(super) fn is_of_unfinished_keyspace(survey: &ClusterSurvey, group: &GroupInfo) -> bool {
    entry_of(survey, group).is_some_and(|entry| entry.state() != State::Ready)
}

/// Whether it is the parent or the child of a split in progress.
pub(super) fn is_splitting(survey: &ClusterSurvey, group: &GroupInfo) -> bool {
    let Some(entry) = entry_of(survey, group) else { return false };
    let Some(child) = entry.split().map(|split| split.shard) else { return false };
    let parent = entry.parent_of(child).map(|parent| parent.number);
    parent.into_iter().chain([child]).any(|shard| entry.group_id(shard) == group.group_id)
}

fn entry_of<'a>(survey: &'a ClusterSurvey, group: &GroupInfo) -> Option<&'a Keyspace> {
    if group.is_numbered() {
        return None;
    }
    let (number, _) = numbers_of(group.group_id)?;
    survey.keyspaces.iter().find(|entry| entry.number == number)
}

/// Refuses to give replicas to more nodes while a majority may be elsewhere. With those replicas, a minority and its new
/// nodes would pass for a majority, and could create a group again that the absent nodes have.
pub(super) fn check_majority(survey: &ClusterSurvey) -> Result<(), Error> {
    let absent = absent_members(&survey.silent, &survey.empty, &survey.report.groups);
    // A tie is safe: the absent nodes alone could not have created a group either.
    if absent.is_empty() || survey.nodes.len() > absent.len() && survey.witnesses() >= absent.len() {
        return Ok(());
    }
    let message = format!(
        "no majority of the nodes answers, so no replica moves: {} may have groups that the others do not know of. \
         Bring these nodes back or, if they are gone for good, remove them with dtkv node remove",
        text::nodes(&absent)
    );
    Err(Error::did_not_happen(Reason::GroupNotReady, message))
}

/// The silent nodes, and the voters that have lost their disk. Any other empty node may not have been added yet.
pub(super) fn absent_members(silent: &[u64], empty: &[u64], groups: &[GroupInfo]) -> Vec<u64> {
    let is_voter = |node: &&u64| groups.iter().any(|group| group.voters.contains(*node));
    silent.iter().chain(empty.iter().filter(is_voter)).copied().collect()
}
