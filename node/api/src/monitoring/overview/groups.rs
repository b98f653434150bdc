//! Merges what the replicas of each group report.

use super::integrity::Integrity;
use super::{ReportOutcome, ReportsByNode};
use dtkv_contract::v1;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Under load, a healthy follower is a few dozen entries behind.
const LAG_ENTRIES_MAX: u64 = 1_000;

#[derive(Serialize, JsonSchema)]
pub struct GroupStatus {
    pub id: u32,
    pub state: GroupState,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// Number of nodes in the tree, without the root.
    keys: u64,
    /// Size of the tree in memory.
    bytes: u64,
    /// Number of temporary nodes and lock entries.
    temporary: u64,
    pub replicas: Vec<ReplicaStatus>,
    #[serde(skip)]
    pub has_quorum: bool,
    /// Its majority includes replicas that do not vote, because their disks went back in time.
    #[serde(skip)]
    pub has_gone_back: bool,
}

/// A `degraded` group serves, but one of its voters is not `ok`, or is `disputed`.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GroupState {
    Ok,
    Degraded,
    Unavailable,
}

#[derive(Serialize, JsonSchema)]
pub struct ReplicaStatus {
    pub node: u64,
    role: Role,
    pub state: ReplicaState,
    /// Number of committed entries that it lacks.
    pub lag: u64,
    pub integrity: Integrity,
    /// What was found in a `damaged` or `disputed` replica.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(default)]
    pub integrity_detail: String,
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
pub enum ReplicaState {
    Ok,
    Lagging,
    Away,
    Stopped,
}

pub(super) fn merge(answers: &ReportsByNode) -> Vec<GroupStatus> {
    let mut groups = BTreeMap::<u32, Vec<&v1::GroupStatus>>::new();
    for replica in answers.values().filter_map(ReportOutcome::report).flat_map(|report| &report.replicas) {
        groups.entry(replica.group_id).or_default().push(replica);
    }
    groups.values().filter_map(|reported| group(answers, reported)).collect()
}

fn group(answers: &ReportsByNode, reported: &[&v1::GroupStatus]) -> Option<GroupStatus> {
    // A replica that is cut off may have a higher term than the leader, and a new one has no configuration.
    let best = reported.iter().max_by_key(|own| {
        (!own.voters.is_empty(), own.config_index, own.ready, own.term, own.role() == v1::Role::Leader)
    })?;
    let members: BTreeSet<u64> = match best.voters.is_empty() {
        true => reported.iter().map(|own| own.node_id).collect(),
        false => best.voters.iter().chain(&best.outgoing_voters).chain(&best.learners).copied().collect(),
    };
    let own = |node: u64| reported.iter().find(|own| own.node_id == node).copied();
    let replicas: Vec<_> =
        members.into_iter().map(|node| replica(node, answers.get(&node), own(node), best)).collect();
    let runs = |node: &&u64| replicas.iter().any(|replica| replica.node == **node && replica.state.runs());
    let is_quorum = |counts: &dyn Fn(&&u64) -> bool| {
        let is_majority = |voters: &[u64]| 2 * voters.iter().filter(counts).count() > voters.len();
        is_majority(&best.voters) && (best.outgoing_voters.is_empty() || is_majority(&best.outgoing_voters))
    };
    let has_quorum = is_quorum(&runs);
    let has_gone_back =
        has_quorum && !is_quorum(&|node| runs(node) && own(**node).is_none_or(|own| !own.gone_back));
    let leader = replicas.iter().find(|replica| replica.role == Role::Leader).map(|replica| replica.node);
    let is_well = |replica: &ReplicaStatus| {
        replica.state == ReplicaState::Ok && replica.integrity != Integrity::Disputed
            || replica.role == Role::Learner
    };
    let state = match has_quorum && !has_gone_back && leader.is_some() {
        true if replicas.iter().all(is_well) => GroupState::Ok,
        true => GroupState::Degraded,
        false => GroupState::Unavailable,
    };
    let temporary = answers.get(&best.node_id)?.report()?.temporary.get(&best.group_id).copied().unwrap_or(0);
    let (id, keys, bytes) = (best.group_id, best.tree_nodes.saturating_sub(1), best.tree_bytes);
    Some(GroupStatus { id, state, leader, keys, bytes, temporary, replicas, has_quorum, has_gone_back })
}

fn replica(
    node: u64,
    answer: Option<&ReportOutcome>,
    own: Option<&v1::GroupStatus>,
    best: &v1::GroupStatus,
) -> ReplicaStatus {
    // From the leader's report alone, because reports are made at different times.
    let progress = best.peers.iter().find(|peer| peer.node_id == node);
    let lag = progress.map_or(0, |peer| best.commit_index.saturating_sub(peer.match_index));
    let is_behind = lag > LAG_ENTRIES_MAX || progress.is_some_and(|peer| peer.snapshot_in_flight);
    let integrity = Integrity::of(own);
    let state = match answer {
        None | Some(ReportOutcome::Silent) => ReplicaState::Away,
        Some(ReportOutcome::Report(_)) if own.is_none_or(|own| !own.failure.is_empty()) => {
            ReplicaState::Stopped
        }
        _ if integrity == Integrity::Damaged => ReplicaState::Lagging,
        _ if is_behind || best.ready && own.is_some_and(|own| !own.ready) => ReplicaState::Lagging,
        _ if own.is_some_and(|own| own.gone_back) => ReplicaState::Lagging,
        _ => ReplicaState::Ok,
    };
    let role = match best.learners.contains(&node) {
        true => Role::Learner,
        false if node == best.leader_id && best.ready && state.runs() => Role::Leader,
        false => Role::Follower,
    };
    let (integrity_detail, compared_index) =
        own.map(|own| (own.integrity_detail.clone(), own.compared_index)).unwrap_or_default();
    ReplicaStatus { node, role, state, lag, integrity, integrity_detail, compared_index }
}

impl ReplicaState {
    pub fn runs(self) -> bool {
        matches!(self, ReplicaState::Ok | ReplicaState::Lagging)
    }
}
