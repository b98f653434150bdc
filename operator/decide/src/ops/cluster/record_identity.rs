//! Records the cluster id, which is found on volumes and nodes or else generated once, and the next node id.

use crate::decision::OperationKind::{Bootstrap, Frozen};
use crate::decision::ProblemKind;
use crate::draft::{Draft, list};
use crate::observed::{Cluster, NodeId};
use crate::ops::OperationState;
use crate::step::Step;
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let found = found_ids(cluster);
    let known: BTreeSet<&str> =
        found.iter().map(String::as_str).chain(cluster.identity.cluster_id.as_deref()).collect();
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
    if cluster.identity.cluster_id.is_none() {
        let step = Step::RecordClusterId { adopt: found.into_iter().next() };
        return draft.begin(Bootstrap, "record the cluster id", step);
    }
    let next = first_free(cluster);
    if cluster.identity.next_node_id < next {
        return draft.begin(Bootstrap, "record the next node id", Step::RecordNextNodeId { next });
    }
    if is_all_lost(draft) {
        let text = "every node has lost its volume; the operator creates no empty ones in their place";
        draft.raise(ProblemKind::AllVolumesLost, text.to_owned());
        return OperationState::blocked(
            Frozen,
            "all volumes are lost",
            "a person to restore the volumes, or to create a new cluster from a backup",
        );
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

/// The lowest node id above all that anything names.
fn first_free(cluster: &Cluster) -> NodeId {
    let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
    let known = stores.flat_map(|store| store.knows.iter().chain(&store.tombstones));
    let leaders = cluster.groups.values().filter_map(|group| group.leader.as_ref());
    let members = leaders.flat_map(|leader| leader.config.voters.iter().chain(&leader.config.learners));
    let highest = cluster.nodes.keys().chain(known).chain(members).max();
    highest.map_or(1, |highest| highest + 1)
}

/// Whether there were groups, and no node has its disk any more.
fn is_all_lost(draft: &Draft) -> bool {
    let cluster = draft.cluster();
    let alive = |id: &NodeId| draft.facts.nodes.get(id).is_none_or(|node| !node.lost);
    let has_disk = cluster.nodes.iter().any(|(id, node)| {
        node.volume.as_ref().is_some_and(|volume| !volume.retired && !volume.terminating && !volume.lost)
            && alive(id)
    });
    cluster.identity.bootstrapped && !has_disk
}
