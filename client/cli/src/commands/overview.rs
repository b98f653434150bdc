//! `groups`, `nodes`, `status` and `group members`: the state of the cluster, with warnings.

mod members;
mod node;
mod report;

use crate::context::Context;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::health::{self, Finding, Reports};
use dtkv_client::admin::{BackupsView, GroupInfo, GroupView, GroupsReport, KeyspaceView, NodeInfo};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::ListKeyspacesResponse;
pub use members::MembersTable;
use node::NodeDetails;
use report::{GroupsTable, NodesPage, StatusPage};
use serde::Serialize;
use std::time::SystemTime;

#[derive(Clone, Debug, Serialize)]
pub struct Overview {
    pub cluster_id: String,
    pub nodes: Vec<NodeDetails>,
    /// The numbered groups.
    pub groups: Vec<GroupView>,
    pub keyspaces: Vec<KeyspaceView>,
    pub catalog: Option<GroupView>,
    /// One finding for each cause.
    pub findings: Vec<Finding>,
    /// The findings in short form: one line for each affected node and group.
    pub warnings: Vec<String>,
    pub backups: BackupsView,
}

impl Overview {
    fn of(nodes: Vec<NodeInfo>, report: GroupsReport) -> Overview {
        Overview::with_keyspaces(nodes, report, ListKeyspacesResponse::default())
    }

    fn with_keyspaces(nodes: Vec<NodeInfo>, report: GroupsReport, listed: ListKeyspacesResponse) -> Overview {
        let reports = Reports::new(&nodes, &report).with_keyspaces(listed).at(SystemTime::now());
        let health = health::assess(&reports);
        let now_ms = jiff::Timestamp::now().as_millisecond().cast_unsigned();
        let backups = BackupsView::new(nodes.iter().flat_map(|node| &node.identity), now_ms);
        let nodes: Vec<_> = nodes.into_iter().map(|node| NodeDetails::new(node, &health)).collect();
        let (numbered, others): (Vec<_>, Vec<_>) =
            report.groups.into_iter().partition(GroupInfo::is_numbered);
        let view = |group| GroupView::new(group, &health);
        let groups = numbered.into_iter().map(view).collect();
        let catalog = others.into_iter().find(|group| group.group_id == CATALOG_GROUP).map(view);
        let keyspaces = KeyspaceView::all(&reports, &health);
        let cluster_id = nodes.iter().map(|node| &node.cluster_id).find(|id| !id.is_empty()).cloned();
        let of_nodes = nodes.iter().flat_map(|node| {
            node.warnings
                .iter()
                .map(|warning| format!("n{} at {} {warning}", node.node_id, node.client_address))
        });
        let of_groups = reports.groups.iter().flat_map(|group| {
            health.groups[&group.group_id]
                .warnings
                .iter()
                .map(|warning| format!("{}: {warning}", group.name()))
        });
        let warnings = of_nodes.chain(health.cluster_warnings).chain(of_groups).collect();
        Overview {
            cluster_id: cluster_id.unwrap_or_default(),
            nodes,
            groups,
            keyspaces,
            catalog,
            findings: health.findings,
            warnings,
            backups,
        }
    }
}

/// Prints the nodes that did not answer. Returns a failure if their groups may be missing from the report.
pub fn warn_of_silent_nodes(report: &GroupsReport) -> Exit {
    for (address, error) in &report.unreachable {
        eprintln!("dtkv: note: {address} does not answer: {}", error.message());
    }
    if !report.is_partial {
        return Exit::Done;
    }
    eprintln!("dtkv: note: groups may be missing, because some nodes did not answer; try again later");
    Exit::Failed
}

pub async fn groups(context: &Context) -> Result<Exit, CommandError> {
    let admin = context.admin();
    let (nodes, report) = tokio::try_join!(admin.nodes(), admin.groups())?;
    let exit = warn_of_silent_nodes(&report);
    let groups = Overview::of(nodes, report).groups;
    context.print(&GroupsTable(&groups))?;
    Ok(exit)
}

pub async fn nodes(context: &Context) -> Result<Exit, CommandError> {
    let overview = Overview::of(context.admin().nodes().await?, GroupsReport::default());
    context.print(&NodesPage(&overview.nodes))?;
    Ok(Exit::Done)
}

pub async fn members(context: &Context, id: u32) -> Result<Exit, CommandError> {
    context.print(&MembersTable::from(find_group(context, id).await?))?;
    Ok(Exit::Done)
}

pub async fn find_group(context: &Context, id: u32) -> Result<GroupInfo, CommandError> {
    let report = context.admin().with_shards().groups().await?;
    report.groups.iter().find(|group| group.group_id == id).cloned().ok_or_else(|| no_group(id, &report))
}

/// The failure of a command for a group that is not in the report.
pub fn no_group(id: u32, report: &GroupsReport) -> CommandError {
    if !report.is_partial {
        return CommandError::refused(format!("group {id} does not exist; dtkv groups lists all groups"));
    }
    let silent: Vec<&str> = report.unreachable.iter().map(|(_, error)| error.message()).collect();
    CommandError::failed(format!(
        "group {id} was not found, but some nodes did not answer: {}",
        silent.join("; ")
    ))
}

pub async fn status(context: &Context, all_groups: bool) -> Result<Exit, CommandError> {
    let admin = context.admin().with_shards();
    let (nodes, report, listed) = tokio::join!(admin.nodes(), admin.groups(), admin.keyspaces(false));
    let nodes = nodes?;
    let report = report?;
    // An endpoint that is not a node of the cluster says nothing about the cluster's health.
    let is_node = |address: &str| nodes.iter().any(|node| node.address.client_address == address);
    for (address, error) in report.unreachable.iter().filter(|(address, _)| !is_node(address)) {
        eprintln!(
            "dtkv: note: {address}, which is no node of the cluster, does not answer: {}",
            error.message()
        );
    }
    let overview = Overview::with_keyspaces(nodes, report, listed?);
    let exit = if overview.findings.is_empty() { Exit::Done } else { Exit::Refused };
    context.print(&StatusPage { overview: &overview, all_groups })?;
    Ok(exit)
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use dtkv_client::Error;
    use dtkv_client::v1::failure::Reason;
    use dtkv_client::v1::{GroupStatus, IdentityResponse, NodeAddress, Role};

    /// A healthy replica.
    pub fn status_of(node_id: u64, role: Role, voters: &[u64]) -> GroupStatus {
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
            history_bytes: 1024,
            ready: true,
            ..GroupStatus::default()
        }
    }

    /// A group of n1, n2 and n3 with these replicas.
    pub fn group_of(replicas: Vec<GroupStatus>) -> GroupView {
        info_of(replicas).into()
    }

    pub fn info_of(replicas: Vec<GroupStatus>) -> GroupInfo {
        let leader =
            replicas.iter().find(|status| status.role() == Role::Leader).map(|status| status.node_id);
        let term = 3;
        let voters = vec![1, 2, 3];
        let learners = Vec::new();
        GroupInfo { group_id: 1, leader, term, voters, learners, replicas, missing: Vec::new() }
    }

    pub fn node_of(node_id: u64, answers: bool) -> NodeInfo {
        let address = NodeAddress {
            node_id,
            client_address: format!("10.0.0.{node_id}:9332"),
            peer_address: format!("10.0.0.{node_id}:9331"),
        };
        let identity = IdentityResponse {
            cluster_id: "c-1".into(),
            version: "0.1.0".into(),
            durability: "fsync".into(),
            uptime_ms: 7_260_000,
            groups: 8,
            leaders: 3,
            ..IdentityResponse::default()
        };
        let refused = || Error::did_not_happen(Reason::Unspecified, "connection refused");
        NodeInfo { address, tombstone: false, identity: answers.then_some(identity).ok_or_else(refused) }
    }

    /// n1 leads, n2 and n3 follow.
    pub fn healthy() -> Vec<GroupStatus> {
        let voters = [1, 2, 3];
        vec![
            status_of(1, Role::Leader, &voters),
            status_of(2, Role::Follower, &voters),
            status_of(3, Role::Follower, &voters),
        ]
    }

    #[test]
    fn cluster_warnings_cover_nodes_and_groups() {
        let overview = Overview::of(vec![node_of(1, true), node_of(2, false)], GroupsReport::default());
        assert_eq!(overview.cluster_id, "c-1");
        assert_eq!(overview.nodes[1].state, "down");
        let wanted = [
            "n2 at 10.0.0.2:9332 does not answer: connection refused",
            "there are no groups yet; see dtkv keyspace create --help",
        ];
        assert_eq!(overview.warnings, wanted);
    }

    #[test]
    fn problems_of_nodes_are_warnings() {
        let mut full = node_of(1, true);
        full.identity.as_mut().unwrap().disk_low = true;
        full.identity.as_mut().unwrap().memory_limit_bytes = 1 << 30;
        let unlisted = ("10.0.0.2:9332".to_string(), Error::did_not_happen(Reason::Timeout, "no answer"));
        let report =
            GroupsReport { unreachable: vec![unlisted], is_partial: true, ..GroupsReport::default() };
        let overview = Overview::of(vec![full, node_of(2, true)], report);
        let json = serde_json::to_value(&overview.nodes[0]).unwrap();
        assert_eq!((&json["disk_low"], &json["memory_limit_bytes"]), (&true.into(), &(1 << 30).into()));
        let warnings = overview.warnings;
        assert!(warnings[0].starts_with("n1 at 10.0.0.1:9332 has a nearly full disk"), "{warnings:?}");
        let wanted = [
            "n2 at 10.0.0.2:9332 does not answer: no answer",
            "groups may be missing, because some nodes did not answer",
        ];
        assert_eq!(warnings[1..], wanted);
    }
}
