//! The check of steps that could remove or hide the last copy of a group.

use super::{Invariant, Violation, ensure, has_tombstone};
use crate::observed::{Cluster, Node, NodeId, Volume};
use crate::step::{PodDeletion, Step};

/// I21: nothing removes or hides what may be the last copy of a group.
pub fn last_copy_stays(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I21, || format!("{step}: {why}"));
    match step {
        Step::RecordClusterId { adopt: Some(id), groups } => {
            let volumes = cluster.nodes.values().filter_map(|node| node.volume.as_ref());
            let mut its = volumes.filter(|volume| volume.cluster_id.as_ref() == Some(id));
            require(its.all(|volume| volume.groups <= *groups), "groups of its volumes would be forgotten")
        }
        Step::RecordLayout(_) if !cluster.identity.bootstrapped => {
            require(cluster.identity.groups == 0, "its volumes have had groups")?;
            let is_unknown = |(id, node): (&NodeId, &Node)| is_unheard(node) && !has_tombstone(cluster, *id);
            require(!cluster.nodes.iter().any(is_unknown), "a volume that was found may have groups")
        }
        Step::DestroyReplica { node, group, .. } => {
            let Some(group) = cluster.groups.get(group) else { return Ok(()) };
            let generation = |node: NodeId| group.replicas.get(&node).map_or(0, |it| it.end.generation);
            let its = generation(*node);
            let leading = group.leader.as_ref().map_or(0, |it| generation(it.node));
            // Nodes before 0.20.0 report generation 0.
            require(its == leading || its == 0 || leading == 0, "the replica is of another generation")
        }
        // I4 checks a removal, and a misplaced pod has no machine, so it keeps no claim.
        Step::DeletePod { why: PodDeletion::Removal | PodDeletion::Misplaced, .. } => Ok(()),
        Step::DeletePod { node, .. } => {
            let Some(node @ Node { object: Some(object), .. }) = cluster.nodes.get(node) else {
                return Ok(());
            };
            let was_used = object.adopted || object.recorded.incarnation.is_some();
            require(!(was_used && node.is_claim_terminating()), "its deleted claim would go with the pod")
        }
        Step::DeleteVolume { node, .. } => {
            let Some(Node { object: Some(object), volume: Some(volume), store, .. }) =
                cluster.nodes.get(node)
            else {
                return Ok(());
            };
            let was_used = object.adopted || object.recorded.incarnation.is_some();
            require(!(volume.lost && was_used), "a lost volume may come back with data")?;
            require(
                !(was_used && has_tombstone(cluster, *node)),
                "a node with a tombstone hides its replicas",
            )?;
            let own =
                store.answer().filter(|it| object.recorded.incarnation.as_ref() == Some(&it.incarnation));
            require(
                !was_used || own.is_some_and(|it| it.replicas == 0),
                "the node does not report that it is empty",
            )
        }
        _ => Ok(()),
    }
}

/// Whether a node has an adopted volume that may have data, and does not answer.
fn is_unheard(node: &Node) -> bool {
    let is_found = node.object.as_ref().is_none_or(|object| object.adopted);
    let is_kept = |volume: &Volume| volume.cluster_id.is_some() && !volume.retired && !volume.terminating;
    is_found && node.volume.as_ref().is_some_and(is_kept) && node.store.answer().is_none()
}
