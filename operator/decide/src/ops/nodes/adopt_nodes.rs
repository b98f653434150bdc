//! Creates the object of a node whose volume was found without one.

use crate::decision::OperationKind::Repair;
use crate::draft::{Draft, nodes};
use crate::observed::{Node, NodeId};
use crate::ops::OperationState;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let mut adopted: Vec<NodeId> = Vec::new();
    for (&node, found) in cluster.nodes.iter().filter(|(_, node)| node.object.is_none()) {
        let volume = found.volume.as_ref().filter(|_| is_ours(draft, found));
        let Some(volume) = volume else { continue };
        if draft.take(Step::AdoptNode { node, zone: volume.zone.clone() }) {
            adopted.push(node);
        }
    }
    match adopted.is_empty() {
        true => OperationState::Idle,
        // The other operations count nodes by their objects.
        false => OperationState::working(Repair, format!("adopt {}", nodes(adopted))),
    }
}

fn is_ours(draft: &Draft, node: &Node) -> bool {
    let cluster_id = draft.cluster().identity.cluster_id.as_ref();
    let volume = node.volume.as_ref().filter(|volume| !volume.retired && !volume.lost && !volume.terminating);
    cluster_id.is_some() && volume.is_some_and(|volume| volume.cluster_id.as_ref() == cluster_id)
}
