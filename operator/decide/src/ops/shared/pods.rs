//! Pods of an older revision.

use crate::decision::OperationKind;
use crate::draft::Draft;
use crate::observed::{NodeId, Pod};
use crate::ops::OperationState;
use crate::step::{PodDeletion, Step};

/// The pod of a node.
pub fn pod<'a>(draft: &Draft<'a>, node: NodeId) -> Option<&'a Pod> {
    draft.cluster().nodes[&node].pod.as_ref()
}

/// Whether a pod was created from another template than the current one.
pub fn is_outdated(draft: &Draft, pod: &Pod) -> bool {
    pod.revision != draft.cluster().policy.revision
}

/// Deletes the pod of a node; `maintain_nodes` creates the new one.
pub fn restart(draft: &mut Draft, node: NodeId, text: String) -> OperationState {
    let Some(pod) = pod(draft, node) else { return OperationState::Idle };
    draft.announce("Restarting", format!("the pod of node {node} is replaced"));
    let step = Step::DeletePod { node, uid: pod.uid.clone(), why: PodDeletion::Restart };
    draft.begin(OperationKind::RollOut, text, step)
}
