//! Volumes that the operator has found instead of creating them. Until their nodes answer, they may have any groups.

use crate::facts::Facts;
use crate::observed::{Cluster, GroupId, Node, NodeId, Volume};
use crate::planted::{Mistake, has};

/// How a person accepts the loss of volumes while the operator waits for them.
pub const HOW_TO_GIVE_UP: &str = "delete the DtKvCluster, delete all its volume claims or annotate each with \
                                  dtkv.dev/retired=true, and apply it again";

/// The highest number of groups that any volume claim of this store records, even one that is lost or being deleted.
pub fn recorded_groups(cluster: &Cluster, cluster_id: &str) -> GroupId {
    let volumes = cluster.nodes.values().filter_map(|node| node.volume.as_ref());
    let its = volumes.filter(|volume| volume.cluster_id.as_deref() == Some(cluster_id));
    let counting = its.filter(|volume| !volume.lost || !has(Mistake::LostVolumesForgotten));
    counting.map(|volume| volume.groups).max().unwrap_or_default()
}

/// The volume of a node without an object, if it has the id of the cluster and a pod could use it.
pub fn adoptable<'a>(cluster: &Cluster, node: &'a Node) -> Option<&'a Volume> {
    let cluster_id = cluster.identity.cluster_id.as_ref()?;
    if node.object.is_some() {
        return None;
    }
    let volume = node.volume.as_ref()?;
    let is_usable = !volume.retired && !volume.lost && !volume.terminating;
    (is_usable && volume.cluster_id.as_ref() == Some(cluster_id)).then_some(volume)
}

/// Adopted or adoptable nodes whose volumes are lost. Skips nodes with a tombstone, which have no replicas.
pub fn lost(facts: &Facts) -> Vec<NodeId> {
    let is_lost = |id: &NodeId, node: &Node| match (&node.object, &node.volume) {
        (Some(object), _) => object.adopted && facts.nodes.get(id).is_some_and(|node| node.lost),
        (None, Some(volume)) => volume.lost && !volume.retired && !volume.terminating,
        (None, None) => false,
    };
    let nodes = facts.cluster.nodes.iter().filter(|(id, node)| is_lost(id, node));
    nodes.map(|(id, _)| *id).filter(|id| !facts.has_tombstone(*id)).collect()
}

/// Whether a volume belongs to an earlier store with the same id: it is older than every node that the running ones
/// have ever known, and all groups exist without it. Operators up to 0.24.0 could give empty groups the id of lost
/// volumes.
pub fn is_of_earlier_store(facts: &Facts, id: NodeId) -> bool {
    let stores = facts.cluster.nodes.values().filter_map(|node| node.store.answer());
    let known = stores.flat_map(|store| store.knows.iter().chain(&store.tombstones).chain([&store.node_id]));
    let is_oldest = known.min().is_some_and(|oldest| id < *oldest);
    let mut configs = facts.groups.values().map(|group| group.known_config());
    facts.cluster.identity.bootstrapped
        && is_oldest
        && configs.all(|config| config.is_some_and(|config| !config.voters.is_empty() && !config.names(id)))
}
