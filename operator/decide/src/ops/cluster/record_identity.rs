//! Records the cluster id, which is found on volumes and nodes or else generated once, and the next node id. Stops
//! everything while all volumes are lost, or some are copies from another cluster.

use crate::decision::OperationKind::{Bootstrap, Frozen};
use crate::decision::ProblemKind;
use crate::draft::{Draft, list, nodes};
use crate::observed::{Cluster, Node, NodeId, Volume};
use crate::ops::OperationState;
use crate::ops::shared::found;
use crate::planted::{Mistake, has};
use crate::step::Step;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    if let Some((id, original)) = first_copy(cluster) {
        return report_copy(draft, id, original);
    }
    let ids = found_ids(cluster);
    let known: BTreeSet<&str> =
        ids.iter().map(String::as_str).chain(cluster.identity.cluster_id.as_deref()).collect();
    if known.len() > 1 {
        let ids = list(known);
        draft.raise(
            ProblemKind::ConflictingIdentities,
            format!("volumes or nodes belong to different clusters: {ids}"),
        );
        return OperationState::blocked(
            Frozen,
            "conflicting identities",
            format!("a person to remove what does not belong here: {ids}"),
        );
    }
    // Check this before the id is recorded: once a person has given the volumes up, the cluster gets a new id.
    if is_all_lost(draft) {
        return report_loss(draft);
    }
    if cluster.identity.cluster_id.is_none() {
        let adopt = ids.into_iter().next();
        if adopt.is_none() && !unnamed(cluster).is_empty() {
            return report_unnamed(draft);
        }
        let groups = adopt.as_deref().map_or(0, |id| found::recorded_groups(cluster, id));
        return draft.begin(Bootstrap, "record the cluster id", Step::RecordClusterId { adopt, groups });
    }
    let next = first_free(cluster);
    if cluster.identity.next_node_id < next {
        return draft.begin(Bootstrap, "record the next node id", Step::RecordNextNodeId { next });
    }
    OperationState::Idle
}

/// Cluster ids on volumes in use, and of running nodes.
fn found_ids(cluster: &Cluster) -> BTreeSet<String> {
    let volumes = cluster.nodes.values().filter_map(|node| node.volume.as_ref());
    let volumes = volumes.filter(|volume| !volume.retired).filter_map(|volume| volume.cluster_id.clone());
    let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
    volumes.chain(stores.filter_map(|store| store.cluster_id.clone())).collect()
}

/// A node whose volume claim was made for a cluster in another namespace or with another name, and that cluster.
fn first_copy(cluster: &Cluster) -> Option<(NodeId, &str)> {
    cluster.nodes.iter().find_map(|(id, node)| {
        let volume = node.volume.as_ref().filter(|volume| !volume.retired)?;
        Some((*id, volume.copied_from.as_deref()?))
    })
}

/// Stops the operator because of a copied volume. A copy has the id of its original, so it would write into the same
/// folder of backups. Its nodes would also call those of the original, whose addresses are on the volumes.
fn report_copy(draft: &mut Draft, id: NodeId, original: &str) -> OperationState {
    let text = format!(
        "the volume claim of node {id} belongs to the cluster {original}, and works only under that namespace and \
         name; to move or copy the data, delete this DtKvCluster, annotate the copied claims with \
         dtkv.dev/retired=true, and apply it again with a backup in spec.bootstrap"
    );
    draft.raise(ProblemKind::ConflictingIdentities, text.clone());
    OperationState::blocked(Frozen, "volumes of another cluster", format!("a person to resolve this: {text}"))
}

/// Nodes whose volume claims have no cluster id, because a person has made them, as for volumes that were retained.
fn unnamed(cluster: &Cluster) -> Vec<NodeId> {
    let is_unnamed = |volume: &Volume| volume.cluster_id.is_none() && !volume.retired && !volume.terminating;
    let found = cluster.nodes.iter().filter(|(_, node)| node.volume.as_ref().is_some_and(is_unnamed));
    found.map(|(id, _)| *id).collect()
}

fn report_unnamed(draft: &mut Draft) -> OperationState {
    let text = format!(
        "the volume claims of {} have no cluster id and may have data, so no empty cluster is created beside them; \
         annotate each with dtkv.dev/cluster-id=ID to use it, or with dtkv.dev/retired=true to give it up",
        nodes(unnamed(draft.cluster()))
    );
    draft.raise(ProblemKind::ConflictingIdentities, text.clone());
    OperationState::blocked(
        Frozen,
        "volumes without a cluster id",
        format!("a person to resolve this: {text}"),
    )
}

/// The lowest node id above all that any object, node or group mentions.
fn first_free(cluster: &Cluster) -> NodeId {
    let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
    let known = stores.flat_map(|store| store.knows.iter().chain(&store.tombstones));
    let leaders = cluster.groups.values().filter_map(|group| group.leader.as_ref());
    let members = leaders.flat_map(|leader| leader.config.voters.iter().chain(&leader.config.learners));
    let highest = cluster.nodes.keys().chain(known).chain(members).max();
    highest.map_or(1, |highest| highest + 1)
}

/// Whether there were groups, or may have been, and no node has its disk any more.
fn is_all_lost(draft: &Draft) -> bool {
    let cluster = draft.cluster();
    let identity = &draft.cluster().identity;
    let alive = |id: &NodeId| draft.facts.nodes.get(id).is_none_or(|node| !node.lost);
    let has_claim = cluster.nodes.iter().any(|(id, node)| {
        node.volume.as_ref().is_some_and(|volume| !volume.retired && !volume.terminating && !volume.lost)
            && alive(id)
    });
    let has_disk = has_claim || draft.facts.nodes.values().any(|node| node.claim_deleted);
    let is_recorded = identity.bootstrapped || identity.groups > 0;
    let is_found = identity.cluster_id.is_none() && !found_ids(cluster).is_empty();
    let may_have_groups = is_found || !found::lost(draft.facts).is_empty();
    !has_disk && (is_recorded || may_have_groups && !has(Mistake::LostVolumesForgotten))
}

fn report_loss(draft: &mut Draft) -> OperationState {
    let is_empty = |node: &Node| node.store.answer().is_some_and(|store| store.cluster_id.is_none());
    let empty: Vec<NodeId> =
        draft.cluster().nodes.iter().filter(|(_, node)| is_empty(node)).map(|(id, _)| *id).collect();
    if !empty.is_empty() {
        let text = format!(
            "no disk has the id of this cluster, and those of {} are empty; mount the real disks and delete the pods, \
             or delete the DtKvCluster and create the claims again with the spec.volumeName of the old volumes; to \
             start empty or from a backup, {}",
            nodes(empty),
            found::HOW_TO_GIVE_UP
        );
        draft.raise(ProblemKind::AllVolumesLost, text);
        return OperationState::blocked(
            Frozen,
            "the disks are empty",
            "a person to bring the data back, or to give it up",
        );
    }
    let text = format!(
        "every node has lost its volume, and the operator creates no empty ones in their place; bring them back, or \
         give them up: {}",
        found::HOW_TO_GIVE_UP
    );
    draft.raise(ProblemKind::AllVolumesLost, text);
    OperationState::blocked(Frozen, "all volumes are lost", "a person to bring them back, or to give them up")
}
