//! Nodes: merges Kubernetes object, pod and process of each.

use super::pod;
use crate::kubernetes::Objects;
use crate::store::Answers;
use dtkv_client::admin::NodeView;
use dtkv_crds::{DtKvNode, NodeState, names};
use jiff::Timestamp;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct NodeRow {
    pub name: String,
    pub node_id: u64,
    /// Joining, Serving, Draining, Drained, Down or Lost, from the operator; otherwise Unknown.
    pub state: String,
    pub zone: Option<String>,
    /// The Kubernetes node that it runs on.
    pub machine: Option<String>,
    /// State of the pod; None without a pod.
    pub pod: Option<String>,
    pub ready: bool,
    pub restarts: i32,
    /// Why the node's container last terminated, like `OOMKilled`.
    pub restart_reason: Option<String>,
    /// up, draining, evicting, empty, down ..., from the store; None if it did not answer.
    pub store: Option<String>,
    pub voters: usize,
    pub learners: usize,
    pub leaders: usize,
    pub version: String,
    pub disk_free_bytes: u64,
    /// Whether a user or the operator has requested a drain.
    pub draining: bool,
    pub warnings: Vec<String>,
    pub age_ms: Option<u64>,
}

/// A row for each `DtKvNode`, and for each node that only the store knows.
pub fn rows(objects: &Objects, answers: &Answers, now: Timestamp) -> Vec<NodeRow> {
    let mut rows: Vec<NodeRow> = objects.nodes.iter().map(|node| row(objects, answers, node, now)).collect();
    let known = |id: u64| objects.nodes.iter().any(|node| node.spec.node_id == id);
    let unmanaged = answers.nodes.values().filter(|node| node.state != "tombstone" && !known(node.node_id));
    rows.extend(unmanaged.map(|node| unmanaged_row(objects, node)));
    rows
}

fn row(objects: &Objects, answers: &Answers, node: &DtKvNode, now: Timestamp) -> NodeRow {
    let id = node.spec.node_id;
    let status = node.status.clone().unwrap_or_default();
    let pod = objects.pod(id);
    let store = answers.nodes.get(&id);
    let hosts = |members: fn(&dtkv_client::admin::GroupView) -> &[u64]| {
        answers.groups.iter().filter(|group| members(group).contains(&id)).count()
    };
    // If the store does not answer, use the operator's last status.
    let asked = answers.silence.is_none();
    let or =
        |counted: usize, recorded: Option<u32>| if asked { counted } else { recorded.unwrap_or(0) as usize };
    let annotations = node.metadata.annotations.as_ref();
    let asked_to_drain = annotations.is_some_and(|all| all.contains_key(names::ANNOTATION_DRAIN));
    NodeRow {
        name: node.metadata.name.clone().unwrap_or_default(),
        node_id: id,
        state: status.state.map_or("Unknown", state_word).to_owned(),
        zone: node.spec.zone.clone(),
        machine: pod.and_then(|pod| pod.spec.as_ref()?.node_name.clone()),
        pod: pod.map(pod::state),
        ready: pod.is_some_and(pod::is_ready),
        restarts: pod.map_or(0, pod::restarts),
        restart_reason: pod.and_then(pod::restart_reason),
        store: store.map(|store| store.state.to_owned()),
        voters: or(hosts(|group| &group.voters), status.hosted_voters),
        learners: or(hosts(|group| &group.learners), status.hosted_learners),
        leaders: or(answers.groups.iter().filter(|group| group.leader == Some(id)).count(), status.leaders),
        version: store
            .map(|store| store.version.clone())
            .filter(|version| !version.is_empty())
            .or(status.version)
            .unwrap_or_default(),
        disk_free_bytes: store.map_or(0, |store| store.disk_free_bytes),
        draining: node.spec.offline || asked_to_drain,
        warnings: warnings(pod, store),
        age_ms: node.metadata.creation_timestamp.as_ref().map(|since| super::age_ms(since, now)),
    }
}

fn warnings(pod: Option<&k8s_openapi::api::core::v1::Pod>, store: Option<&NodeView>) -> Vec<String> {
    let mut warnings = Vec::new();
    match pod {
        None => warnings.push("has no pod".to_owned()),
        Some(pod) if !pod::is_ready(pod) => {
            let why = pod::problem(pod).map(|why| format!(": {why}")).unwrap_or_default();
            warnings.push(format!("its pod is not ready ({}){why}", pod::state(pod)));
        }
        Some(_) => {}
    }
    // If the node has no pod, a warning that it is down would add nothing.
    if let Some(store) = store
        && (store.state != "down" || pod.is_some())
    {
        warnings.extend(store.warnings.iter().cloned());
    }
    warnings
}

/// The row of a node that the store knows but that has no `DtKvNode`.
fn unmanaged_row(objects: &Objects, node: &NodeView) -> NodeRow {
    NodeRow {
        name: names::node(objects.name(), node.node_id),
        node_id: node.node_id,
        state: "Unknown".to_owned(),
        zone: None,
        machine: None,
        pod: None,
        ready: false,
        restarts: 0,
        restart_reason: None,
        store: Some(node.state.to_owned()),
        voters: 0,
        learners: 0,
        leaders: node.leaders as usize,
        version: node.version.clone(),
        disk_free_bytes: node.disk_free_bytes,
        draining: false,
        warnings: std::iter::once("the store knows this node, but it has no DtKvNode".to_owned())
            .chain(node.warnings.iter().cloned())
            .collect(),
        age_ms: None,
    }
}

fn state_word(state: NodeState) -> &'static str {
    match state {
        NodeState::Joining => "Joining",
        NodeState::Serving => "Serving",
        NodeState::Draining => "Draining",
        NodeState::Drained => "Drained",
        NodeState::Down => "Down",
        NodeState::Lost => "Lost",
    }
}
