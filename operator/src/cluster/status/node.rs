//! Computes the status of a node.

use super::super::convert;
use crate::cluster::problems::oom_kill;
use dtkv_crds::condition::{self, Condition, Status};
use dtkv_crds::{DtKvNode, DtKvNodeStatus, GROUPS_LISTED_MAX, HostedGroup, Role, names};
use dtkv_operator_decide::decision::{Decision, NodeState, NodeStatus};
use dtkv_operator_decide::observed::Cause;
use dtkv_operator_decide::observed::{Cluster, Group, Node, NodeId, Reach};
use jiff::Timestamp;

/// The status of a node, without its permanent fields.
pub fn node_status(
    object: &DtKvNode,
    id: NodeId,
    observed: &Cluster,
    decision: &Decision,
    problem: Option<&Cause>,
    now: Timestamp,
) -> DtKvNodeStatus {
    let live = object.status.clone().unwrap_or_default();
    let node = observed.nodes.get(&id).cloned().unwrap_or_default();
    let decided = decision.nodes.get(&id);
    let version = node.store.answer().map(|store| store.version.clone());
    let selector = format!("{}={},{}={id}", names::LABEL_CLUSTER, observed.name, names::LABEL_NODE_ID);
    DtKvNodeStatus {
        observed_generation: object.metadata.generation,
        state: decided.map(|status| convert::node_state(status.state)),
        replicas: Some(u32::from(node.pod.is_some())),
        selector: Some(selector),
        pod_uid: node.pod.as_ref().map(|pod| pod.uid.clone()),
        version: version.or(live.version),
        revision: node.pod.as_ref().map(|pod| pod.revision.clone()),
        hosted_voters: decided.map(|status| status.voters),
        hosted_learners: decided.map(|status| status.learners),
        leaders: decided.map(|status| status.leaders),
        groups: groups(id, observed, &live.groups),
        conditions: conditions(live.conditions, object, &node, decided, problem, observed, now),
        ..DtKvNodeStatus::default()
    }
}

/// Groups whose configuration contains the node. A group that no node reports keeps its last known role.
fn groups(id: NodeId, observed: &Cluster, last: &[HostedGroup]) -> Vec<HostedGroup> {
    let role = |(group, view): (&u32, &Group)| match view.config() {
        Some(config) if config.voters.contains(&id) || config.outgoing.contains(&id) => {
            Some(HostedGroup { id: *group, role: Role::Voter })
        }
        Some(config) if config.learners.contains(&id) => {
            Some(HostedGroup { id: *group, role: Role::Learner })
        }
        Some(_) => None,
        None => last.iter().find(|hosted| hosted.id == *group).cloned(),
    };
    observed.groups.iter().filter_map(role).take(GROUPS_LISTED_MAX).collect()
}

fn conditions(
    live: Vec<Condition>,
    object: &DtKvNode,
    node: &Node,
    decided: Option<&NodeStatus>,
    problem: Option<&Cause>,
    observed: &Cluster,
    now: Timestamp,
) -> Vec<Condition> {
    let mut all = live;
    let mut set = |kind: &str, status: Status, reason: &str, message: &str| {
        condition::set(&mut all, kind, status, reason, message, object.metadata.generation, now);
    };
    let is_pod_ready = node.pod.as_ref().is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating);
    let or = |reason| problem.map_or((reason, ""), |problem| (problem.reason, problem.message.as_str()));
    match (is_pod_ready, &node.store) {
        (true, Reach::Answered(_)) => {
            let (reason, message) = or("Serves");
            set(condition::READY, Status::True, reason, message)
        }
        (true, Reach::Silent) => {
            set(condition::READY, Status::Unknown, "Silent", "the process does not answer")
        }
        (false, _) => {
            let (reason, message) = or("PodNotReady");
            set(condition::READY, Status::False, reason, message)
        }
    }
    // `Served` is never reset, because the operator counts nodes that never served. A node without voters serves no
    // clients.
    if decided.is_some_and(|status| status.state == NodeState::Serving && status.voters > 0) {
        set(condition::SERVED, Status::True, "HasServed", "");
    }
    let hosted = decided.map(|status| status.voters + status.learners);
    let leaders = decided.map(|status| status.leaders);
    let done = |is_asked: bool, rest: Option<u32>| match (is_asked, rest) {
        (false, _) => (Status::False, "NotAsked"),
        (true, Some(0)) => (Status::True, "Done"),
        (true, Some(_)) => (Status::False, "UnderWay"),
        (true, None) => (Status::Unknown, "NotKnown"),
    };
    let (status, reason) = done(object.spec.evict_leaders, leaders);
    set(condition::LEADERS_EVICTED, status, reason, "");
    let (status, reason) = done(object.spec.offline, hosted);
    set(condition::DRAINED, status, reason, "");
    let revision = node.pod.as_ref().map(|pod| pod.revision.as_str());
    let is_synced = revision == Some(observed.policy.revision.as_str()) && node.volume.is_some();
    let reason = if is_synced { "UpToDate" } else { "Outdated" };
    set(condition::SYNCED, is_synced.into(), reason, "");
    oom_kill::record(&mut all, object, node, now);
    all
}
