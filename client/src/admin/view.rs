//! Nodes and groups in the form that the command lines print, with warnings.

use super::survey::newest_config;
use super::{GroupInfo, NodeInfo, integrity};
use crate::error::Error;
use crate::text::{age, size};
use crate::v1::{GroupStatus, IdentityResponse, Integrity, Role};
use serde::Serialize;
use std::collections::BTreeSet;

/// A replica that is more entries behind has a warning.
const LAG_ENTRIES_MAX: u64 = 100_000;

/// A node with its state and warnings, for output. Convert it from a [`NodeInfo`].
#[derive(Clone, Debug, Serialize)]
pub struct NodeView {
    /// Id of the node.
    pub node_id: u64,
    /// `up`, `draining`, `evicting`, `empty`, `down` or `tombstone`.
    pub state: &'static str,
    /// Advertised address for clients.
    pub client_address: String,
    /// Advertised address for other nodes.
    pub peer_address: String,
    /// Id of the cluster; empty before the node has joined one.
    pub cluster_id: String,
    /// Version of the program.
    pub version: String,
    /// `fsync` or `os`.
    pub durability: String,
    /// Time since the start.
    pub uptime_ms: u64,
    /// Number of replicas.
    pub groups: u32,
    /// Number of groups that the node leads.
    pub leaders: u32,
    /// Free disk space; 0 if unknown.
    pub disk_free_bytes: u64,
    /// Whether the disk is nearly full, so that the node refuses writes that need more space.
    pub disk_low: bool,
    /// Used memory; 0 if unknown.
    pub memory_bytes: u64,
    /// Highest operator epoch that the node has seen.
    pub operator_epoch: u64,
    /// Why the node does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Problems and their solutions. Each text continues a sentence that starts with the name of the node.
    pub warnings: Vec<String>,
}

impl From<NodeInfo> for NodeView {
    fn from(info: NodeInfo) -> NodeView {
        let failure = info.identity.as_ref().err().map(|e| e.message().to_string());
        let warnings = if info.tombstone { Vec::new() } else { node_warnings(info.identity.as_ref()) };
        let identity = info.identity.unwrap_or_default();
        let state = match () {
            () if info.tombstone => "tombstone",
            () if failure.is_some() => "down",
            () if identity.cluster_id.is_empty() => "empty",
            () if identity.draining => "draining",
            () if identity.evicting_leaders => "evicting",
            () => "up",
        };
        NodeView {
            node_id: info.address.node_id,
            state,
            client_address: info.address.client_address,
            peer_address: info.address.peer_address,
            cluster_id: identity.cluster_id,
            version: identity.version,
            durability: identity.durability,
            uptime_ms: identity.uptime_ms,
            groups: identity.groups,
            leaders: identity.leaders,
            disk_free_bytes: identity.disk_free_bytes,
            disk_low: identity.disk_low,
            memory_bytes: identity.memory_bytes,
            operator_epoch: identity.operator_epoch,
            failure,
            warnings,
        }
    }
}

fn node_warnings(identity: Result<&IdentityResponse, &Error>) -> Vec<String> {
    let identity = match identity {
        Ok(identity) => identity,
        Err(error) => return vec![format!("does not answer: {}", error.message())],
    };
    let low = identity.disk_low.then(|| {
        format!(
            "has a nearly full disk and refuses writes that grow: {} are free, node.disk_reserve_bytes is {}; free \
             some space, or move groups to other nodes",
            size(identity.disk_free_bytes),
            size(identity.disk_reserve_bytes)
        )
    });
    let full = identity.memory_low.then(|| {
        format!(
            "has nearly full memory and refuses writes that grow: the limit is {}; remove keys, move groups to other \
             nodes, or raise the limit",
            size(identity.memory_limit_bytes)
        )
    });
    let set_aside = integrity::of_node(identity);
    low.into_iter().chain(full).chain(identity.problems.iter().cloned()).chain(set_aside).collect()
}

/// A group with its state and warnings, for output. Convert it from a [`GroupInfo`].
#[derive(Clone, Debug, Serialize)]
pub struct GroupView {
    /// Id of the group.
    pub group_id: u32,
    /// The node that leads.
    pub leader: Option<u64>,
    /// Highest term of a replica.
    pub term: u64,
    /// Members that vote.
    pub voters: Vec<u64>,
    /// Members that do not vote.
    pub learners: Vec<u64>,
    /// Voters that a membership change is removing.
    pub outgoing_voters: Vec<u64>,
    /// Index of the newest configuration.
    pub config_index: u64,
    /// Highest commit index of a replica.
    pub commit_index: u64,
    /// Number of nodes in the tree, without the root.
    pub keys: u64,
    /// Size of the tree in memory.
    pub tree_bytes: u64,
    /// Size of the log.
    pub log_bytes: u64,
    /// Number of entries by which the slowest replica is behind.
    pub lag_entries: u64,
    /// Whether a majority of the voters answers and can vote, and of the outgoing voters.
    pub has_quorum: bool,
    /// Replicas of all members, and those on other nodes.
    pub replicas: Vec<ReplicaView>,
    /// Problems of the group.
    pub warnings: Vec<String>,
}

/// A replica of a group.
#[derive(Clone, Debug, Serialize)]
pub struct ReplicaView {
    /// Id of its node.
    pub node_id: u64,
    /// `voter`, `learner` or `leaving`; `none` if the node is not a member.
    pub member: &'static str,
    /// `leader`, `follower`, `candidate`, `learner`, `stopped` or `unknown`; `missing` if the node has no replica,
    /// `unreachable` if the node does not answer.
    pub role: &'static str,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Number of entries between the applied index and the highest commit index.
    pub lag_entries: u64,
    /// Time since the last contact, of a leader with a quorum, of others with the leader; `None` if there was none.
    pub last_contact_ms: Option<u64>,
    /// Size of the log.
    pub log_bytes: u64,
    /// Size of the event history for watches.
    pub history_bytes: u64,
    /// Whether the replica can serve requests.
    pub ready: bool,
    /// Whether the group is idle, so that the node sends no heartbeats for it.
    pub parked: bool,
    /// Why the replica has stopped; empty while it runs.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub failure: String,
}

impl From<GroupInfo> for GroupView {
    fn from(info: GroupInfo) -> GroupView {
        let newest = newest_config(&info.replicas);
        let outgoing_voters = newest.map(|status| status.outgoing_voters.clone()).unwrap_or_default();
        let commit_index = info.replicas.iter().map(|status| status.commit_index).max().unwrap_or(0);
        let leader = info.leader.and_then(|id| info.replicas.iter().find(|status| status.node_id == id));
        let shown = leader.or(newest).cloned().unwrap_or_default();
        let replicas = replicas(&info, &outgoing_voters, commit_index);
        let gone_back: Vec<u64> =
            info.replicas.iter().filter(|status| status.gone_back).map(|status| status.node_id).collect();
        let of_states = integrity::of_group(&info, &outgoing_voters);
        let mut view = GroupView {
            group_id: info.group_id,
            leader: info.leader,
            term: info.term,
            voters: info.voters,
            learners: info.learners,
            outgoing_voters,
            config_index: newest.map_or(0, |status| status.config_index),
            commit_index,
            keys: shown.tree_nodes.saturating_sub(1),
            tree_bytes: shown.tree_bytes,
            log_bytes: shown.log_bytes,
            lag_entries: replicas.iter().map(|replica| replica.lag_entries).max().unwrap_or(0),
            has_quorum: true,
            replicas,
            warnings: Vec::new(),
        };
        let missing = missing_quorums(&view, &gone_back);
        view.has_quorum = missing.is_empty();
        view.warnings = warnings(&view, &info.replicas, missing);
        view.warnings.extend(of_states);
        view
    }
}

fn replicas(info: &GroupInfo, outgoing: &[u64], commit_index: u64) -> Vec<ReplicaView> {
    let members = info.voters.iter().chain(&info.learners).chain(outgoing).copied();
    let hosts = info.replicas.iter().map(|status| status.node_id);
    let ids: BTreeSet<u64> = members.chain(hosts).collect();
    let member = |id: u64| match id {
        id if info.voters.contains(&id) => "voter",
        id if info.learners.contains(&id) => "learner",
        id if outgoing.contains(&id) => "leaving",
        _ => "none",
    };
    let of = |id| info.replicas.iter().find(|status| status.node_id == id);
    let replica = |id| {
        let view = replica(id, member(id), of(id), commit_index);
        if info.missing.contains(&id) { ReplicaView { role: "missing", ..view } } else { view }
    };
    ids.into_iter().map(replica).collect()
}

fn replica(
    node_id: u64,
    member: &'static str,
    status: Option<&GroupStatus>,
    commit_index: u64,
) -> ReplicaView {
    let known = status.cloned().unwrap_or_default();
    let role = match status.map(GroupStatus::role) {
        Some(Role::Leader) => "leader",
        Some(Role::Follower) => "follower",
        Some(Role::Candidate) => "candidate",
        Some(Role::Learner) => "learner",
        Some(Role::Shutdown) => "stopped",
        Some(Role::Unspecified) => "unknown",
        None => "unreachable",
    };
    ReplicaView {
        node_id,
        member,
        role,
        applied_index: known.applied_index,
        lag_entries: status.map_or(0, |status| commit_index.saturating_sub(status.applied_index)),
        last_contact_ms: Some(known.last_contact_ms).filter(|ms| *ms < u64::MAX && status.is_some()),
        log_bytes: known.log_bytes,
        history_bytes: known.history_bytes,
        ready: known.ready,
        parked: known.parked,
        failure: known.failure,
    }
}

/// A warning for each set of voters without a majority.
fn missing_quorums(group: &GroupView, gone_back: &[u64]) -> Vec<String> {
    let is_alive = |id: &&u64| group.replicas.iter().any(|r| r.node_id == **id && is_alive(r));
    let sets = [&group.voters, &group.outgoing_voters].into_iter().filter(|voters| !voters.is_empty());
    let missing = sets.filter_map(|voters| {
        let alive = voters.iter().filter(is_alive).count();
        let whole = voters.iter().filter(is_alive).filter(|id| !gone_back.contains(id)).count();
        let all = voters.len();
        if alive * 2 <= all {
            return Some(format!("no quorum: {alive} of {all} voters answer"));
        }
        (whole * 2 <= all).then(|| {
            format!(
                "no quorum: {whole} of {all} voters answer and have not gone back in time; bring back the others, or \
                 see dtkv cluster accept-loss --help"
            )
        })
    });
    missing.collect()
}

fn warnings(group: &GroupView, statuses: &[GroupStatus], missing_quorums: Vec<String>) -> Vec<String> {
    let is_damaged = |id| statuses.iter().any(|s| s.node_id == id && s.integrity() == Integrity::Damaged);
    let mut warnings = missing_quorums;
    if group.leader.is_none() {
        warnings.push("no leader".into());
    }
    for replica in &group.replicas {
        let id = replica.node_id;
        match replica {
            r if r.role == "unreachable" => warnings.push(format!("n{id} does not answer")),
            r if r.role == "missing" => warnings.push(format!("n{id} is a member but has no replica")),
            r if !r.failure.is_empty() => warnings.push(format!("n{id} stopped: {}", r.failure)),
            r if r.member == "none" => warnings.push(format!("n{id} has a replica but is not a member")),
            _ if statuses.iter().any(|s| s.node_id == id && s.gone_back) => {
                warnings.push(format!("n{id} went back in time, and does not vote until it has caught up"));
            }
            // It is not ready and falls behind, but the cause has a warning of its own.
            _ if is_damaged(id) => {}
            r if !r.ready => warnings.push(format!("n{id} is not ready and {}", contact(r))),
            r if r.lag_entries > LAG_ENTRIES_MAX => {
                warnings.push(format!("n{id} is {} entries behind", r.lag_entries));
            }
            _ => {}
        }
    }
    if !group.outgoing_voters.is_empty() {
        warnings.push("membership change in progress".into());
    }
    warnings
}

/// The last contact, which shows whether a replica is not ready because it is disconnected or because it has to catch
/// up.
fn contact(replica: &ReplicaView) -> String {
    let peer = if replica.role == "leader" { "a quorum" } else { "a leader" };
    match replica.last_contact_ms {
        Some(ms) => format!("had contact with {peer} {} ago", age(ms)),
        None => format!("has never had contact with {peer}"),
    }
}

fn is_alive(replica: &ReplicaView) -> bool {
    replica.failure.is_empty() && !matches!(replica.role, "missing" | "unreachable" | "stopped")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::NodeAddress;
    use crate::v1::failure::Reason;

    /// A healthy replica.
    fn status_of(node_id: u64, role: Role, voters: &[u64]) -> GroupStatus {
        GroupStatus {
            group_id: 1,
            node_id,
            role: role.into(),
            term: 3,
            voters: voters.to_vec(),
            config_index: 5,
            commit_index: 120,
            applied_index: 120,
            tree_nodes: 10,
            tree_bytes: 2048,
            log_bytes: 4096,
            ready: true,
            ..GroupStatus::default()
        }
    }

    /// A group on n1, n2 and n3 with these replicas.
    fn group_of(replicas: Vec<GroupStatus>) -> GroupView {
        let leader =
            replicas.iter().find(|status| status.role() == Role::Leader).map(|status| status.node_id);
        let (term, voters, learners, missing) = (3, vec![1, 2, 3], Vec::new(), Vec::new());
        GroupInfo { group_id: 1, leader, term, voters, learners, replicas, missing }.into()
    }

    /// n1 leads, n2 and n3 follow.
    fn healthy() -> Vec<GroupStatus> {
        let voters = [1, 2, 3];
        vec![
            status_of(1, Role::Leader, &voters),
            status_of(2, Role::Follower, &voters),
            status_of(3, Role::Follower, &voters),
        ]
    }

    #[test]
    fn healthy_group_has_no_warning() {
        let group = group_of(healthy());
        assert_eq!(group.warnings, Vec::<String>::new());
        assert_eq!((group.leader, group.lag_entries, group.keys), (Some(1), 0, 9));
    }

    #[test]
    fn quorum_is_lost_without_a_majority() {
        let group = group_of(healthy().split_off(2));
        let wanted =
            ["no quorum: 1 of 3 voters answer", "no leader", "n1 does not answer", "n2 does not answer"];
        assert_eq!(group.warnings, wanted);
    }

    #[test]
    fn slow_stopped_and_forgotten_replicas_are_named() {
        let mut replicas = healthy();
        replicas[0].commit_index = 500_000;
        replicas[0].applied_index = 500_000;
        replicas[1].failure = "bad record".into();
        replicas.push(status_of(4, Role::Learner, &[1, 2, 3]));
        let group = group_of(replicas);
        let wanted =
            ["n2 stopped: bad record", "n3 is 499880 entries behind", "n4 has a replica but is not a member"];
        assert_eq!(group.warnings, wanted);
        assert_eq!(group.replicas[3].member, "none");
    }

    #[test]
    fn a_member_without_a_replica_is_not_unreachable() {
        let replicas = healthy().split_off(1);
        let (leader, voters) = (None, vec![1, 2, 3]);
        let info =
            GroupInfo { group_id: 1, leader, term: 3, voters, learners: vec![], replicas, missing: vec![1] };
        let group = GroupView::from(info);
        assert_eq!(group.warnings, ["no leader", "n1 is a member but has no replica"]);
        assert_eq!((group.replicas[0].role, group.has_quorum), ("missing", true));
    }

    #[test]
    fn a_replica_that_is_not_ready_shows_its_last_contact() {
        let mut replicas = healthy();
        for (replica, last_contact_ms) in replicas.iter_mut().zip([9_000, u64::MAX, 0]) {
            (replica.ready, replica.last_contact_ms) = (false, last_contact_ms);
        }
        let wanted = [
            "n1 is not ready and had contact with a quorum 9 s ago",
            "n2 is not ready and has never had contact with a leader",
            "n3 is not ready and had contact with a leader 0 ms ago",
        ];
        assert_eq!(group_of(replicas).warnings, wanted);
    }

    #[test]
    fn a_node_that_refuses_writes_has_a_warning() {
        let node = |identity: Result<IdentityResponse, Error>| {
            NodeView::from(NodeInfo { address: NodeAddress::default(), tombstone: false, identity })
        };
        let well = IdentityResponse { cluster_id: "c".into(), ..IdentityResponse::default() };
        assert_eq!(node(Ok(well.clone())).warnings, Vec::<String>::new());
        let problems = vec!["is stopping: wait".to_string()];
        let (disk_free_bytes, disk_reserve_bytes) = (1 << 20, 1 << 30);
        let full = IdentityResponse {
            disk_low: true,
            disk_free_bytes,
            disk_reserve_bytes,
            problems,
            ..well.clone()
        };
        let warnings = node(Ok(full)).warnings;
        assert!(warnings[0].contains("1.0 MiB are free, node.disk_reserve_bytes is 1.0 GiB"), "{warnings:?}");
        assert_eq!(warnings[1..], ["is stopping: wait"]);
        let full = IdentityResponse { memory_low: true, memory_limit_bytes: 1 << 30, ..well };
        let warnings = node(Ok(full)).warnings;
        assert!(
            warnings[0]
                .starts_with("has nearly full memory and refuses writes that grow: the limit is 1.0 GiB")
        );
        let silent = node(Err(Error::did_not_happen(Reason::Timeout, "no answer"))).warnings;
        assert_eq!(silent, ["does not answer: no answer"]);
    }

    #[test]
    fn damage_and_disputes_are_warnings_that_say_what_happens_next() {
        let warnings = |found: [Integrity; 3]| {
            let mut replicas = healthy();
            for (replica, integrity) in replicas.iter_mut().zip(found) {
                replica.set_integrity(integrity);
                (replica.ready, replica.integrity_detail) = (integrity != Integrity::Damaged, "why".into());
            }
            group_of(replicas).warnings
        };
        let one = warnings([Integrity::Sound, Integrity::Damaged, Integrity::Unspecified]);
        assert_eq!(one, ["n2 is damaged: why; it copies the state of a sound replica by itself"]);
        let all = warnings([Integrity::Damaged; 3]);
        assert!(all[0] == "n1 is damaged: why" && all[3].starts_with("no sound replica answers"), "{all:?}");
        let disputed = warnings([Integrity::Disputed; 3]);
        assert!(disputed.len() == 1 && disputed[0].ends_with("dtkv group repair"), "{disputed:?}");
    }

    #[test]
    fn membership_change_has_a_warning() {
        let mut replicas = healthy();
        replicas[0].outgoing_voters = vec![1, 2, 4];
        replicas[0].config_index = 9;
        let group = group_of(replicas);
        assert_eq!(group.warnings, ["n4 does not answer", "membership change in progress"]);
        assert_eq!(group.replicas[3].member, "leaving");
    }
}
