//! Pods of an older revision.

use crate::decision::OperationKind;
use crate::draft::Draft;
use crate::observed::{NodeId, Pod};
use crate::ops::OperationState;
use crate::step::{PodDeletion, Step};

pub fn pod<'a>(draft: &Draft<'a>, node: NodeId) -> Option<&'a Pod> {
    draft.cluster().nodes[&node].pod.as_ref()
}

/// Whether a pod was created from another template than the current one.
pub fn is_outdated(draft: &Draft, pod: &Pod) -> bool {
    pod.revision != draft.cluster().policy.revision
}

/// Nodes that stay with their volumes, and whose pod is of another revision.
pub fn outdated(draft: &Draft) -> Vec<NodeId> {
    let old = |id: &NodeId| pod(draft, *id).is_some_and(|pod| is_outdated(draft, pod));
    draft.facts.staying().filter(old).filter(|id| !draft.facts.keeps_its_pod(*id)).collect()
}

/// The outdated nodes, if the specification lets the operator restart another one. No rollout waits for a new node.
pub fn awaiting_restart(draft: &Draft) -> Vec<NodeId> {
    let has_joined = |id: &NodeId| !draft.facts.nodes[id].new;
    let outdated: Vec<NodeId> = outdated(draft).into_iter().filter(has_joined).collect();
    let updated = draft.facts.staying().filter(has_joined).count() - outdated.len();
    let upgrade = &draft.cluster().policy.upgrade;
    let may_restart = upgrade.automatic && upgrade.max_nodes.is_none_or(|most| updated < most as usize);
    if may_restart { outdated } else { Vec::new() }
}

/// Deletes the pod of a node; `maintain_nodes` creates the new one.
pub fn restart(draft: &mut Draft, node: NodeId, text: String) -> OperationState {
    let Some(pod) = pod(draft, node) else { return OperationState::Idle };
    draft.announce("Restarting", format!("the pod of node {node} is replaced"));
    let step = Step::DeletePod { node, uid: pod.uid.clone(), why: PodDeletion::Restart };
    draft.begin(OperationKind::RollOut, text, step)
}
