//! Collects the nodes of a cluster that have a problem, for its status.

use super::pod;
use crate::cluster::objects::Objects;
use dtkv_crds::{DtKvNode, condition};
use dtkv_operator_decide::draft;
use dtkv_operator_decide::memory::Memory;
use dtkv_operator_decide::observed::Cause;
use dtkv_operator_decide::observed::{Cluster, Node, NodeId, Process, Seconds};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod as KubePod;
use std::collections::BTreeMap;

/// A problem counts as persistent after this time. Shorter ones are normal, because nodes start and restart.
const PERSISTENT_AFTER: Seconds = 60;
/// Maximum number of different problems in a status.
const NAMED_MAX: usize = 3;

/// The problems of one cluster, by node.
#[derive(Debug, Default)]
pub struct NodeProblems(BTreeMap<NodeId, Found>);

#[derive(Debug)]
struct Found {
    problem: Cause,
    is_persistent: bool,
}

impl NodeProblems {
    /// Collects the problems that pods, volume claims and nodes report.
    pub fn of(objects: &Objects, observed: &Cluster, now: Timestamp) -> NodeProblems {
        let found = |(id, node): (&NodeId, &Node)| {
            let pod = objects.pods.get(id);
            let claim = objects.volumes.get(id);
            let object = objects.nodes.get(id);
            let is_moved = observed.memory.unplaced.contains_key(id);
            let awaits_pod = pod.is_none() && wants_pod(*id, node, &observed.memory);
            let problem = pod
                .and_then(|pod| pod::of_pod(pod, claim, now))
                .or_else(|| if is_moved { object.and_then(while_relocating) } else { None })
                .or_else(|| if awaits_pod { claim.and_then(pod::of_claim) } else { None })
                .or_else(|| silent_machine(pod?, node))
                .or_else(|| full(node))?;
            let problem = object.map_or(problem.clone(), |object| with_stable_message(problem, object, node));
            let made = claim.and_then(|claim| claim.metadata.creation_timestamp.as_ref());
            let made = made.and_then(|made| Seconds::try_from(made.0.as_second()).ok());
            let since = node.pod.as_ref().map_or(made, |pod| pod.unready_since).unwrap_or_default();
            Some((
                *id,
                Found {
                    problem,
                    is_persistent: is_moved
                        || observed.now >= since + observed.policy.grace(PERSISTENT_AFTER),
                },
            ))
        };
        NodeProblems(observed.nodes.iter().filter_map(found).collect())
    }

    /// The problem of a node.
    pub fn get(&self, node: NodeId) -> Option<&Cause> {
        self.0.get(&node).map(|found| &found.problem)
    }

    /// All problems in one line; `None` if there are none.
    pub fn text(&self) -> Option<String> {
        let texts: Vec<String> = grouped(self.0.iter()).map(|problem| problem.message).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    /// The persistent problems, each with its nodes.
    pub fn persistent(&self) -> impl Iterator<Item = Cause> {
        grouped(self.0.iter().filter(|(_, found)| found.is_persistent))
    }
}

/// Combines nodes with the same problem.
fn grouped<'a>(all: impl Iterator<Item = (&'a NodeId, &'a Found)>) -> impl Iterator<Item = Cause> {
    let mut nodes: BTreeMap<&Cause, Vec<NodeId>> = BTreeMap::new();
    for (id, found) in all {
        nodes.entry(&found.problem).or_default().push(*id);
    }
    let mut groups: Vec<(Vec<NodeId>, &Cause)> =
        nodes.into_iter().map(|(problem, nodes)| (nodes, problem)).collect();
    groups.sort();
    let text = |(nodes, problem): (Vec<NodeId>, &Cause)| Cause {
        reason: problem.reason,
        message: format!("{}: {}: {}", draft::nodes(nodes), problem.reason, problem.message),
    };
    let texts: Vec<Cause> = groups.into_iter().take(NAMED_MAX).map(text).collect();
    texts.into_iter()
}

/// Whether the node should get a pod. The claim of any other node may be pending merely because it has no pod.
fn wants_pod(id: NodeId, node: &Node, memory: &Memory) -> bool {
    let stays = node.object.as_ref().is_some_and(|object| !object.offline && !object.deleting);
    stays && !memory.withdrawn.contains_key(&id)
}

/// The last scheduling problem of a node that is being relocated. An empty node that fits on no machine moves from zone
/// to zone, and between two pods the problem of the previous one still applies.
fn while_relocating(object: &DtKvNode) -> Option<Cause> {
    let known = condition::get(&object.status.as_ref()?.conditions, condition::READY)?;
    let is_same = known.reason == pod::UNSCHEDULABLE;
    is_same.then(|| Cause { reason: pod::UNSCHEDULABLE, message: known.message.clone() })
}

/// Reports a machine that has stopped reporting. Kubernetes then does not update the state of its containers, so the
/// pod itself shows no problem.
fn silent_machine(pod: &KubePod, node: &Node) -> Option<Cause> {
    let view =
        node.pod.as_ref().filter(|view| view.process == Process::Unknown && view.ready_since.is_none())?;
    if view.terminating {
        return None;
    }
    let machine = pod.spec.as_ref()?.node_name.as_ref()?;
    Some(Cause {
        reason: "MachineSilent",
        message: format!(
            "Kubernetes node {machine} does not report; if it is permanently lost, delete its Node object"
        ),
    })
}

fn full(node: &Node) -> Option<Cause> {
    let store = node.store.answer()?;
    let (reason, message) = if store.disk_low {
        (
            "DiskFull",
            "it refuses writes because its disk is nearly full; raise spec.storage.size or add nodes in its zone",
        )
    } else if store.memory_low {
        (
            "MemoryFull",
            "it refuses writes because its memory is nearly full; raise spec.resources.limits.memory or add nodes in its zone",
        )
    } else {
        return None;
    };
    Some(Cause { reason, message: message.to_owned() })
}

/// Keeps the previous message while the pod and the problem are the same, so that the status does not flap: logs may
/// contain ports or durations, and not every report of a failed pull has the cause. The scheduler's message is stable
/// anyway.
fn with_stable_message(new: Cause, object: &DtKvNode, node: &Node) -> Cause {
    if new.reason == pod::UNSCHEDULABLE {
        return new;
    }
    let Some(status) = object.status.as_ref() else { return new };
    let is_same_pod = status.pod_uid.as_ref() == node.pod.as_ref().map(|pod| &pod.uid);
    let known = condition::get(&status.conditions, condition::READY);
    let known = known.filter(|known| is_same_pod && known.reason == new.reason);
    let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    match known {
        Some(known) if known.message.starts_with(&new.message) => {
            Cause { message: known.message.clone(), ..new }
        }
        Some(known) if without_digits(&known.message) == without_digits(&new.message) => {
            Cause { message: known.message.clone(), ..new }
        }
        _ => new,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::at;
    use dtkv_crds::{DtKvNodeSpec, DtKvNodeStatus};
    use dtkv_operator_decide::memory::Withdrawal;
    use dtkv_operator_decide::observed::{NodeObject, Pod, Reach, Store};

    fn found(reason: &'static str, message: &str, is_persistent: bool) -> Found {
        Found { problem: Cause { reason, message: message.to_owned() }, is_persistent }
    }

    #[test]
    fn nodes_with_the_same_problem_are_named_together() {
        let mut of_nodes = NodeProblems(BTreeMap::from([
            (1, found("A", "x", false)),
            (2, found("B", "y", true)),
            (3, found("A", "x", true)),
        ]));
        assert_eq!(of_nodes.text().as_deref(), Some("nodes 1, 3: A: x; node 2: B: y"));
        let lasting: Vec<String> = of_nodes.persistent().map(|problem| problem.message).collect();
        assert_eq!(lasting, ["node 2: B: y", "node 3: A: x"]);
        of_nodes.0.extend((4..100).map(|id| (id, found("C", &id.to_string(), true))));
        assert_eq!(of_nodes.persistent().count(), NAMED_MAX);
        assert_eq!(NodeProblems::default().text(), None);
    }

    #[test]
    fn the_text_of_a_problem_changes_with_the_problem_only() {
        let node =
            |uid: &str| Node { pod: Some(Pod { uid: uid.to_owned(), ..Pod::default() }), ..Node::default() };
        let mut object = DtKvNode::new("orders-1", DtKvNodeSpec::new("orders", 1, None));
        let mut status = DtKvNodeStatus { pod_uid: Some("a".to_owned()), ..DtKvNodeStatus::default() };
        let known = "cannot pull image: port 123";
        condition::set(
            &mut status.conditions,
            condition::READY,
            condition::Status::False,
            "R",
            known,
            None,
            at(1),
        );
        object.status = Some(status);
        for (reason, message, uid, expected) in [
            ("R", "cannot pull image: port 4567", "a", known),
            ("R", "cannot pull image", "a", known),
            ("R", "cannot pull image: not found", "a", "cannot pull image: not found"),
            ("R", "cannot pull image: port 4567", "b", "cannot pull image: port 4567"),
            ("S", "cannot pull image", "a", "cannot pull image"),
        ] {
            let new = Cause { reason, message: message.to_owned() };
            assert_eq!(
                with_stable_message(new, &object, &node(uid)).message,
                expected,
                "{reason} {message} {uid}"
            );
        }
    }

    #[test]
    fn the_claim_of_a_withdrawn_node_may_be_pending() {
        let node = Node { object: Some(NodeObject::default()), ..Node::default() };
        let mut memory = Memory::default();
        memory.withdrawn.insert(4, Withdrawal::NoMachine { until: 1 });
        assert!(!wants_pod(4, &node, &memory));
        assert!(wants_pod(5, &node, &memory));
    }

    #[test]
    fn a_machine_that_does_not_report_is_named() {
        let pod = |process| {
            let pod = Pod { process, unready_since: Some(5), ..Pod::default() };
            Node { pod: Some(pod), ..Node::default() }
        };
        let object: KubePod =
            serde_json::from_value(serde_json::json!({"spec": {"containers": [], "nodeName": "m-1"}}))
                .expect("a pod");
        let said = silent_machine(&object, &pod(Process::Unknown)).expect("a problem").message;
        assert!(said.contains("Kubernetes node m-1 does not report"), "{said}");
        assert_eq!(silent_machine(&object, &pod(Process::Runs)), None);
    }

    #[test]
    fn a_full_or_memory_is_a_problem_of_a_node_that_serves() {
        let reason = |disk_low, memory_low| {
            let store = Reach::Answered(Store { disk_low, memory_low, ..Store::default() });
            full(&Node { store, ..Node::default() }).map(|problem| problem.reason)
        };
        assert_eq!(reason(false, false), None);
        assert_eq!(reason(true, false), Some("DiskFull"));
        assert_eq!(reason(false, true), Some("MemoryFull"));
    }
}
