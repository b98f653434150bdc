//! Deletes the objects of removed nodes whose volumes are kept: the last step of their removal.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    for (&id, node) in &draft.cluster().nodes {
        let retired = node.volume.as_ref().is_some_and(|volume| volume.retired);
        let has_pod = node.pod.as_ref().is_some_and(|pod| !pod.terminating);
        if retired && node.object.as_ref().is_some_and(|object| !object.deleting) && !has_pod {
            draft.announce("NodeRemoved", format!("node {id} was removed; its volume is kept"));
            draft.take(Step::DeleteNode { node: id });
        }
    }
    OperationState::Idle
}
