//! The status of the whole cluster, for `/v1/status`. One node collects a report from every node, and `dtkv_health`
//! evaluates them.

mod groups;
mod keyspaces;
#[cfg(test)]
mod tests;

use crate::monitoring::statuses;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_health::{BackupsView, FindingKind, NodeReport, Reports};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_net::transport::Feature;
use groups::GroupStatus;
use keyspaces::KeyspaceStatus;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::sync::Mutex;

/// Under this name, nodes ask each other for a [`Report`].
pub const METHOD: &str = "Report";

/// However many consoles are open, a node asks the others no more often than this.
const AGE_MAX: Duration = Duration::from_secs(1);

/// The state of one node.
#[derive(prost::Message)]
pub struct Report {
    #[prost(message, required, tag = "1")]
    pub identity: v1::IdentityResponse,
    #[prost(message, repeated, tag = "2")]
    pub replicas: Vec<v1::GroupStatus>,
    /// Number of temporary nodes and lock entries, by group.
    #[prost(btree_map = "uint32, uint64", tag = "3")]
    pub temporary: BTreeMap<u32, u64>,
}

/// Number of temporary nodes and lock entries, by node and group.
type Temporary = BTreeMap<u64, BTreeMap<u32, u64>>;

/// The last overview for each audience, as JSON.
#[derive(Default)]
pub struct Cache([Mutex<Option<(Instant, Bytes)>>; 2]);

/// The state of the cluster.
#[derive(Serialize, JsonSchema)]
pub struct Status {
    cluster_id: String,
    /// The node that answers.
    node_id: u64,
    /// Its wall clock, in ms since the Unix epoch.
    time_ms: u64,
    /// The worst first.
    problems: Vec<Finding>,
    nodes: Vec<NodeStatus>,
    /// Sorted by name.
    keyspaces: Vec<KeyspaceStatus>,
    /// The group that lists the keyspaces; absent if no node reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    catalog: Option<GroupStatus>,
    /// Only the numbered groups.
    groups: Vec<GroupStatus>,
    backups: Backups,
}

/// Times are in ms since the Unix epoch; 0 means never.
#[derive(Serialize, JsonSchema)]
struct Backups {
    /// When the newest backup of all groups began.
    newest_at_ms: u64,
    /// When a backup was last restored.
    restored_at_ms: u64,
    /// Both, for people.
    text: String,
}

#[derive(Serialize, JsonSchema)]
struct Finding {
    /// What is wrong, for programs, like `no_quorum` or `cannot_connect`. Later releases add kinds.
    #[schemars(with = "String")]
    kind: FindingKind,
    severity: Severity,
    /// What is wrong, for people.
    text: String,
    /// What to do, with commands in backticks.
    advice: String,
    /// For links: first the node that calls, then those that it cannot reach.
    nodes: Vec<u64>,
    /// Also the group ids of shards and of the catalog.
    groups: Vec<u32>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Severity {
    Error,
    Warning,
}

#[derive(Serialize, JsonSchema)]
struct NodeStatus {
    id: u64,
    state: NodeState,
    /// For clients.
    address: String,
    #[serde(flatten)]
    details: Option<Details>,
}

/// An `empty` node has not joined a cluster. An `unknown` one runs, but its release is older than 0.9.0, or the node that
/// answers cannot call it.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum NodeState {
    Up,
    Draining,
    Evicting,
    Empty,
    Down,
    Unknown,
}

#[derive(Serialize, JsonSchema)]
struct Details {
    version: String,
    uptime_ms: u64,
    replicas: u32,
    leaders: u32,
    disk_free_bytes: u64,
    memory_bytes: u64,
    /// 0 without a limit.
    memory_limit_bytes: u64,
    /// Number of states that it has replaced, and keeps until a person removes them.
    states_set_aside: u32,
    /// Its `node.zone`; absent without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
}

impl From<dtkv_health::Finding> for Finding {
    fn from(finding: dtkv_health::Finding) -> Finding {
        let dtkv_health::Finding { kind, severity, text, advice, nodes, groups, .. } = finding;
        let severity =
            if severity == dtkv_health::Severity::Error { Severity::Error } else { Severity::Warning };
        Finding { kind, severity, text, advice, nodes, groups }
    }
}

impl NodeStatus {
    fn new(address: v1::NodeAddress, report: &NodeReport) -> NodeStatus {
        let state = match report {
            NodeReport::Answered(identity) if identity.cluster_id.is_empty() => NodeState::Empty,
            NodeReport::Answered(identity) if identity.draining => NodeState::Draining,
            NodeReport::Answered(identity) if identity.evicting_leaders => NodeState::Evicting,
            NodeReport::Answered(_) => NodeState::Up,
            NodeReport::Silent(_) => NodeState::Down,
            _ => NodeState::Unknown,
        };
        let details = report.identity().map(|identity| Details {
            version: identity.version.clone(),
            uptime_ms: identity.uptime_ms,
            replicas: identity.groups,
            leaders: identity.leaders,
            disk_free_bytes: identity.disk_free_bytes,
            memory_bytes: identity.memory_bytes,
            memory_limit_bytes: identity.memory_limit_bytes,
            states_set_aside: identity.states_set_aside,
            zone: Some(identity.zone.clone()).filter(|zone| !zone.is_empty()),
        });
        NodeStatus { id: address.node_id, state, address: address.client_address, details }
    }
}

impl Service {
    pub(crate) fn report(&self) -> Report {
        let store = &self.0.store;
        Report {
            identity: self.own_state(),
            replicas: statuses(store),
            temporary: store.groups().iter().map(|group| (group.id().0, group.temporary_count())).collect(),
        }
    }

    /// A recent [`Status`], as JSON.
    pub(crate) async fn overview(&self) -> Bytes {
        let mut last = self.0.overview.0[self.1 as usize].lock().await;
        if let Some((_, json)) = last.as_ref().filter(|(made, _)| made.elapsed() < AGE_MAX) {
            return json.clone();
        }
        let json = serde_json::to_string(&self.cluster_status().await).unwrap_or_default() + "\n";
        last.insert((clock::now(), json.into())).1.clone()
    }

    async fn cluster_status(&self) -> Status {
        let nodes = self.0.peers.nodes();
        let time_ms = clock::wall_ms();
        let (reports, temporary) = self.collect_reports(&nodes).await;
        let mut reports = reports.at(UNIX_EPOCH + Duration::from_millis(time_ms));
        let catalog = self.0.store.catalog();
        // Without a copy of the catalog, all shards would look like leftovers of destroyed keyspaces.
        if catalog.exists() {
            let keyspaces = catalog.all().map(|entry| entry.without_keys()).collect();
            reports = reports.with_keyspaces(v1::ListKeyspacesResponse {
                keyspaces,
                hidden: 0,
                last_number: catalog.last_number,
                rate_limits: catalog.all_rate_limits().collect(),
                replica_counts: catalog.replica_counts().collect(),
            });
        }
        let health = dtkv_health::assess(&reports);
        let node = |(address, report)| NodeStatus::new(self.as_reached(address), report);
        let BackupsView { newest_at_ms, restored_at_ms, text, .. } =
            BackupsView::new(reports.nodes.values().filter_map(NodeReport::identity), time_ms);
        let (groups, mut shards) = groups::all(&reports, &health, &temporary);
        Status {
            backups: Backups { newest_at_ms, restored_at_ms, text },
            cluster_id: self.0.store.cluster_id().to_string(),
            node_id: self.0.store.node_id().0,
            time_ms,
            nodes: nodes.into_iter().zip(reports.nodes.values()).map(node).collect(),
            catalog: shards.remove(&CATALOG_GROUP),
            keyspaces: keyspaces::all(&reports, &health, shards),
            groups,
            problems: health.findings.into_iter().map(Finding::from).collect(),
        }
    }

    /// Asks these nodes for their reports.
    async fn collect_reports(&self, nodes: &[v1::NodeAddress]) -> (Reports, Temporary) {
        let ask = |node: NodeId| async move {
            let is_own = node == self.0.store.node_id();
            (
                node,
                if is_own { Ok(self.report()) } else { self.0.peers.ask_node::<Report>(node, METHOD).await },
            )
        };
        let mut by_node = BTreeMap::new();
        let mut replicas = Vec::new();
        let mut temporary = Temporary::new();
        for (node, answer) in
            futures::future::join_all(nodes.iter().map(|node| ask(NodeId(node.node_id)))).await
        {
            let report = match answer {
                Ok(report) => {
                    replicas.extend(report.replicas);
                    temporary.insert(node.0, report.temporary);
                    NodeReport::Answered(Box::new(report.identity))
                }
                Err(failure) => self.missing_report(node, &failure),
            };
            by_node.insert(node.0, report);
        }
        (Reports::from_replicas(by_node, replicas), temporary)
    }

    fn missing_report(&self, node: NodeId, failure: &Failure) -> NodeReport {
        let transport = &self.0.transport;
        if failure.reason == Reason::Precondition
            || !transport.supports(node, Feature::Forwarding) && transport.is_connected(node)
        {
            NodeReport::Outdated
        } else if transport.links().iter().any(|link| link.node_id == node.0 && dtkv_health::is_one_way(link))
        {
            NodeReport::OutOfReach
        } else {
            NodeReport::Silent(String::new())
        }
    }
}
