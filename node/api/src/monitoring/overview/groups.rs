//! The groups in `/v1/status`.

use super::Temporary;
use dtkv_contract::v1;
use dtkv_health::{FindingKind, GroupHealth, GroupInfo, Health, ReplicaHealth, Reports};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Serialize, JsonSchema)]
pub struct GroupStatus {
    id: u32,
    pub state: GroupState,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u64>,
    /// Number of nodes in the tree, without the root.
    keys: u64,
    /// Size of the tree in memory.
    bytes: u64,
    /// Number of temporary nodes and lock entries.
    temporary: u64,
    replicas: Vec<ReplicaStatus>,
}

/// A `degraded` group serves, but one of its voters is not `ok`. An `unavailable` one takes no writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GroupState {
    Ok,
    Degraded,
    Unavailable,
}

#[derive(Serialize, JsonSchema)]
struct ReplicaStatus {
    node: u64,
    role: Role,
    state: ReplicaState,
    /// Number of committed entries that it lacks.
    lag: u64,
    integrity: Integrity,
    /// What was found in a `damaged` or `disputed` replica.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(default)]
    integrity_detail: String,
    /// The index at which its state last agreed with that of a majority; 0 = never.
    compared_index: u64,
}

#[derive(PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Role {
    Leader,
    Follower,
    Learner,
}

/// A replica is `away` if its node does not respond, and `stopped` if it has failed or is missing there. A
/// `damaged` one is `lagging`: it votes, but applies nothing.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum ReplicaState {
    Ok,
    Lagging,
    Away,
    Stopped,
}

/// A `damaged` replica serves nothing until its state has been replaced. `disputed` ones differ without a majority that
/// agrees, and serve only stale reads. An `unchecked` one waits for a comparison, does not respond, or runs an
/// earlier release.
#[derive(Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Integrity {
    Unchecked,
    Sound,
    Damaged,
    Disputed,
}

impl GroupStatus {
    /// A group that no node has reported.
    pub fn missing(id: u32) -> GroupStatus {
        let state = GroupState::Unavailable;
        GroupStatus { id, state, leader: None, keys: 0, bytes: 0, temporary: 0, replicas: Vec::new() }
    }
}

/// The numbered groups; and the shards with the catalog, by id.
pub(super) fn all(
    reports: &Reports,
    health: &Health,
    temporary: &Temporary,
) -> (Vec<GroupStatus>, BTreeMap<u32, GroupStatus>) {
    let statuses = |is_numbered: bool| {
        let infos = reports.groups.iter().filter(move |info| info.is_numbered() == is_numbered);
        infos.filter_map(|info| group(info, health.groups.get(&info.group_id)?, temporary))
    };
    (statuses(true).collect(), statuses(false).map(|status| (status.id, status)).collect())
}

fn group(info: &GroupInfo, health: &GroupHealth, temporary: &Temporary) -> Option<GroupStatus> {
    let id = info.group_id;
    let leader = health.leader;
    let replicas: Vec<_> =
        health.members.iter().map(|(node, own)| replica(info, leader, *node, own)).collect();
    let is_healthy =
        |replica: &ReplicaStatus| replica.state == ReplicaState::Ok || replica.role == Role::Learner;
    let state = if health.can_commit {
        if replicas.iter().all(is_healthy) { GroupState::Ok } else { GroupState::Degraded }
    } else {
        GroupState::Unavailable
    };
    let best = info.replicas.iter().max_by_key(|own| (leader == Some(own.node_id), own.applied_index))?;
    let temporary = temporary.get(&best.node_id).and_then(|groups| groups.get(&id)).copied().unwrap_or(0);
    let keys = best.tree_nodes.saturating_sub(1);
    let bytes = best.tree_bytes;
    Some(GroupStatus { id, state, leader, keys, bytes, temporary, replicas })
}

fn replica(info: &GroupInfo, leader: Option<u64>, node: u64, health: &ReplicaHealth) -> ReplicaStatus {
    let role = if info.learners.contains(&node) {
        Role::Learner
    } else if leader == Some(node) {
        Role::Leader
    } else {
        Role::Follower
    };
    let state = match health.fault {
        None => ReplicaState::Ok,
        Some(FindingKind::NodeDown) => ReplicaState::Away,
        Some(FindingKind::ReplicaMissing | FindingKind::ReplicaStopped) => ReplicaState::Stopped,
        Some(_) => ReplicaState::Lagging,
    };
    let own = info.replicas.iter().find(|own| own.node_id == node);
    let integrity = match own.map(v1::GroupStatus::integrity) {
        None | Some(v1::Integrity::Unspecified) => Integrity::Unchecked,
        Some(v1::Integrity::Sound) => Integrity::Sound,
        Some(v1::Integrity::Damaged) => Integrity::Damaged,
        Some(v1::Integrity::Disputed) => Integrity::Disputed,
    };
    let (integrity_detail, compared_index) =
        own.map(|own| (own.integrity_detail.clone(), own.compared_index)).unwrap_or_default();
    ReplicaStatus { node, role, state, lag: health.lag_entries, integrity, integrity_detail, compared_index }
}
