//! Nodes and groups in the form that the command lines print, with warnings.

mod backups;
mod history;
mod keyspace;
mod rate_limits;

pub use backups::{BackupsView, backup_history};
pub use history::{HistoryView, widest_limits};
pub use keyspace::{KeyspaceView, ShardView};
pub use rate_limits::RateLimitsView;

use super::survey::newest_config;
use super::{GroupInfo, GroupsReport, Health, NodeInfo, Reports, assess};
use dtkv_contract::v1::{GroupStatus, Role};
use serde::Serialize;
use std::collections::BTreeSet;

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

/// Includes only the warnings that follow from the report of this one node.
impl From<NodeInfo> for NodeView {
    fn from(info: NodeInfo) -> NodeView {
        let health = assess(&Reports::new(std::slice::from_ref(&info), &GroupsReport::default()));
        NodeView::new(info, &health)
    }
}

impl NodeView {
    /// Builds the view of a node, with its warnings from the assessment of the whole cluster.
    pub fn new(info: NodeInfo, health: &Health) -> NodeView {
        let failure = info.identity.as_ref().err().map(|e| e.message().to_string());
        let warnings = health.node_warnings.get(&info.address.node_id).cloned().unwrap_or_default();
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
    /// Whether the group is quiescent: it is idle, so the node sends no heartbeats for it.
    pub parked: bool,
    /// Why the replica has stopped; empty while it runs.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub failure: String,
}

/// Includes only the warnings that follow from the reports of the group's own replicas.
impl From<GroupInfo> for GroupView {
    fn from(info: GroupInfo) -> GroupView {
        let health = assess(&Reports { groups: vec![info.clone()], ..Reports::default() });
        GroupView::new(info, &health)
    }
}

impl GroupView {
    /// Builds the view of a group, with its warnings from the assessment of the whole cluster.
    pub fn new(info: GroupInfo, health: &Health) -> GroupView {
        let newest = newest_config(&info.replicas);
        let outgoing_voters = newest.map(|status| status.outgoing_voters.clone()).unwrap_or_default();
        let commit_index =
            info.current().replicas.iter().map(|status| status.commit_index).max().unwrap_or(0);
        let leader = info.leader.and_then(|id| info.replicas.iter().find(|status| status.node_id == id));
        let shown = leader.or(newest).cloned().unwrap_or_default();
        let replicas = replicas(&info, &outgoing_voters, commit_index);
        let judged = health.groups.get(&info.group_id).cloned().unwrap_or_default();
        GroupView {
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
            has_quorum: judged.has_quorum,
            replicas,
            warnings: judged.warnings,
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::v1::failure::Reason;
    use dtkv_contract::v1::{IdentityResponse, Integrity, NodeAddress, PeerProgress};
    use dtkv_text::error::Error;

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
        let term = 3;
        let voters = vec![1, 2, 3];
        let learners = Vec::new();
        let missing = Vec::new();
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
        let wanted = ["no quorum: 1 of 3 voters answer", "n1 does not answer", "n2 does not answer"];
        assert_eq!(group.warnings, wanted);
    }

    #[test]
    fn slow_stopped_and_forgotten_replicas_are_named() {
        let mut replicas = healthy();
        replicas[0].commit_index = 500_000;
        replicas[0].applied_index = 500_000;
        replicas[0].peers = vec![PeerProgress { node_id: 3, match_index: 120, ..PeerProgress::default() }];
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
        let leader = None;
        let voters = vec![1, 2, 3];
        let info =
            GroupInfo { group_id: 1, leader, term: 3, voters, learners: vec![], replicas, missing: vec![1] };
        let group = GroupView::from(info);
        assert_eq!(group.warnings, ["no leader", "n1 is a member but has no replica"]);
        assert_eq!((group.replicas[0].role, group.has_quorum), ("missing", true));
    }

    #[test]
    fn a_replica_that_is_not_ready_shows_its_last_contact() {
        let mut replicas = healthy();
        for (replica, last_contact_ms) in replicas[1..].iter_mut().zip([u64::MAX, 9_000]) {
            replica.ready = false;
            replica.last_contact_ms = last_contact_ms;
        }
        let wanted = [
            "n2 is not ready and has never had contact with a leader",
            "n3 is not ready and had contact with a leader 9 s ago",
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
        let disk_free_bytes = 1 << 20;
        let disk_reserve_bytes = 1 << 30;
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
                replica.ready = integrity != Integrity::Damaged;
                replica.integrity_detail = "why".into();
            }
            group_of(replicas).warnings
        };
        let one = warnings([Integrity::Sound, Integrity::Damaged, Integrity::Unspecified]);
        assert_eq!(one, ["n2 is damaged: why"]);
        let all = warnings([Integrity::Damaged; 3]);
        assert!(all[1] == "n1 is damaged: why" && all[0].starts_with("no sound replica answers"), "{all:?}");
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
