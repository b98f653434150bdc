//! The whole cluster as one node sees it. It collects a report from every node, merges their `groups`, and sums up the
//! `problems`.

mod groups;
mod integrity;
mod problems;
#[cfg(test)]
mod tests;

use crate::monitoring::statuses;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use groups::GroupStatus;
use problems::Finding;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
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

/// What a node has answered.
enum ReportOutcome {
    Report(Box<Report>),
    /// Its release makes no reports.
    Outdated,
    Silent,
}

/// By node id.
type ReportsByNode = BTreeMap<u64, ReportOutcome>;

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
    groups: Vec<GroupStatus>,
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

/// An `empty` node has not joined a cluster. An `unknown` one runs a release before 0.9.0.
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
}

impl ReportOutcome {
    fn report(&self) -> Option<&Report> {
        if let ReportOutcome::Report(report) = self { Some(report) } else { None }
    }
}

impl NodeStatus {
    fn new(address: v1::NodeAddress, answer: &ReportOutcome) -> NodeStatus {
        let state = match answer {
            ReportOutcome::Silent => NodeState::Down,
            ReportOutcome::Outdated => NodeState::Unknown,
            ReportOutcome::Report(report) if report.identity.cluster_id.is_empty() => NodeState::Empty,
            ReportOutcome::Report(report) if report.identity.draining => NodeState::Draining,
            ReportOutcome::Report(report) if report.identity.evicting_leaders => NodeState::Evicting,
            ReportOutcome::Report(_) => NodeState::Up,
        };
        let details = answer.report().map(|Report { identity, .. }| Details {
            version: identity.version.clone(),
            uptime_ms: identity.uptime_ms,
            replicas: identity.groups,
            leaders: identity.leaders,
            disk_free_bytes: identity.disk_free_bytes,
            memory_bytes: identity.memory_bytes,
            memory_limit_bytes: identity.memory_limit_bytes,
            states_set_aside: identity.states_set_aside,
        });
        NodeStatus { id: address.node_id, state, address: address.client_address, details }
    }
}

impl Service {
    pub(crate) fn report(&self) -> Report {
        let (store, memory_bytes) = (&self.0.store, self.0.memory.bytes());
        Report {
            identity: v1::IdentityResponse { memory_bytes, problems: self.problems(), ..store.identity() },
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
        let json = serde_json::to_string(&self.gather().await).unwrap_or_default() + "\n";
        last.insert((clock::now(), json.into())).1.clone()
    }

    async fn gather(&self) -> Status {
        let nodes = self.nodes();
        let answers =
            futures::future::join_all(nodes.iter().map(|node| self.answer_of(NodeId(node.node_id)))).await;
        let answers: ReportsByNode = nodes.iter().map(|node| node.node_id).zip(answers).collect();
        let (nodes, groups) = (nodes.into_iter().zip(answers.values()), groups::merge(&answers));
        Status {
            cluster_id: self.0.store.cluster_id().to_string(),
            node_id: self.0.store.node_id().0,
            time_ms: clock::wall_ms(),
            problems: problems::find(&answers, &groups),
            nodes: nodes.map(|(node, answer)| NodeStatus::new(self.as_reached(node), answer)).collect(),
            groups,
        }
    }

    async fn answer_of(&self, node: NodeId) -> ReportOutcome {
        let report = if node == self.0.store.node_id() {
            Ok(self.report())
        } else {
            self.ask_node(node, METHOD).await
        };
        match report {
            Ok(report) => ReportOutcome::Report(Box::new(report)),
            Err(Failure { reason: Reason::Precondition, .. }) => ReportOutcome::Outdated,
            Err(_) if self.0.transport.predates_forwarding(node) && self.0.transport.is_connected(node) => {
                ReportOutcome::Outdated
            }
            Err(_) => ReportOutcome::Silent,
        }
    }
}
