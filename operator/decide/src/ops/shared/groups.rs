//! Which groups exist, if the cluster's status has no record of them: it was lost, or they were made by hand.

use super::catalog::silent_with_data;
use super::found;
use crate::decision::OperationKind;
use crate::draft::nodes;
use crate::facts::Facts;
use crate::observed::{Cluster, Group, GroupId, GroupRecord, NodeId, Replica, Restore, Store};
use dtkv_client::keyspace::CATALOG_GROUP;
use std::collections::BTreeMap;

/// The kind of all operations that create groups.
pub fn kind(cluster: &Cluster) -> OperationKind {
    if cluster.identity.bootstrapped { OperationKind::AddGroups } else { OperationKind::Bootstrap }
}

/// Whether the record of the groups was lost: nodes or their volumes report some, or nodes may have some and have not
/// answered yet.
pub fn are_unrecorded(facts: &Facts) -> bool {
    let exists = |group: &Group| group.leader.is_some() || !group.replicas.is_empty();
    let identity = &facts.cluster.identity;
    let is_recorded = identity.bootstrapped || identity.layout.is_some();
    let are_noted = last_recorded(facts) > 0 && !await_restore(facts.cluster);
    let are_unknown = !silent_nodes(facts).is_empty() || !found::lost(facts).is_empty();
    !is_recorded && (are_noted || are_unknown || facts.cluster.groups.values().any(exists))
}

/// Adopted or adoptable nodes that have not reported their replicas yet. Skips nodes with a tombstone, which have none.
pub fn silent_nodes(facts: &Facts) -> Vec<NodeId> {
    let is_silent = |id: &NodeId| {
        let adopted = facts.cluster.nodes[id].object.as_ref().is_some_and(|object| object.adopted);
        adopted && !facts.nodes[id].joined && !facts.has_tombstone(*id)
    };
    let nodes = facts.nodes.iter().filter(|(_, node)| !node.lost).map(|(id, _)| *id);
    let cluster = facts.cluster;
    let is_due = |id: &NodeId| {
        let is_adoptable = found::adoptable(cluster, &cluster.nodes[id]).is_some();
        is_adoptable && !cluster.identity.bootstrapped && !facts.has_tombstone(*id)
    };
    nodes.filter(is_silent).chain(cluster.nodes.keys().copied().filter(is_due)).collect()
}

/// The highest id of a numbered group that some node has a replica of.
pub fn last_reported(cluster: &Cluster) -> GroupId {
    let reported =
        cluster.groups.iter().filter(|(id, group)| cluster.is_numbered(**id) && !group.replicas.is_empty());
    reported.map(|(id, _)| *id).max().unwrap_or_default()
}

/// The highest number of groups in the status or on the volume claims of joined nodes; 0 if none records one.
pub fn last_recorded(facts: &Facts) -> GroupId {
    let joined = facts.nodes.iter().filter(|(_, node)| node.joined);
    let noted = joined.filter_map(|(id, _)| Some(facts.cluster.nodes[id].volume.as_ref()?.groups));
    noted.fold(facts.cluster.identity.groups, GroupId::max)
}

/// Whether the record was lost while the first groups were being created: some were not created, although no node is
/// missing. The same nodes lead to the same layout again.
pub fn is_layout_interrupted(facts: &Facts) -> bool {
    let cluster = facts.cluster;
    let began = |id: GroupId| {
        let group = cluster.groups.get(&id);
        group.is_some_and(|group| group.replicas.values().any(|replica| !replica.config.voters.is_empty()))
    };
    let joined = |id: &NodeId| facts.nodes.get(id).is_some_and(|node| node.joined);
    let stores: Vec<&Store> = cluster.nodes.values().filter_map(|node| node.store.answer()).collect();
    let is_young = stores.iter().all(|store| store.tombstones.is_empty() && store.knows.iter().all(joined));
    are_unrecorded(facts) && is_young && last_recorded(facts) == 0 && !(1..=last_reported(cluster)).all(began)
}

/// Whether the first groups are to come from a backup, so that none may be created empty or recorded as found.
pub fn await_restore(cluster: &Cluster) -> bool {
    // A restore builds a new catalog.
    let groups = cluster.groups.iter().filter(|(id, _)| **id != CATALOG_GROUP || cluster.is_numbered(**id));
    let mut replicas = groups.flat_map(|(_, group)| group.replicas.values()).peekable();
    let identity = &cluster.identity;
    let is_new = !identity.bootstrapped && identity.groups == 0 && identity.layout.is_none();
    let has_backup = cluster.restore.as_ref().is_some_and(|restore| *restore != Restore::NoBackup);
    is_new && (has_backup || replicas.peek().is_some()) && replicas.all(Replica::is_seed)
}

/// The newest record of each group, from the nodes that answer.
pub fn records(cluster: &Cluster) -> BTreeMap<GroupId, GroupRecord> {
    let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
    let mut all: Vec<_> = stores.flat_map(|store| store.records.clone()).collect();
    all.sort_unstable();
    all.into_iter().collect()
}

/// The groups that exist by the records of the nodes, although none that answers has a replica.
pub fn unreported(cluster: &Cluster) -> Vec<GroupId> {
    let is_reported = |id: &GroupId| {
        cluster.groups.get(id).is_some_and(|group| group.replicas.values().any(|replica| !replica.is_blank()))
    };
    let existing = records(cluster).into_iter().filter(|(_, record)| record.exists);
    existing.map(|(id, _)| id).filter(|id| !is_reported(id)).collect()
}

/// Nodes that may have groups and do not report them: they are silent, or lost and not removed yet.
pub fn absent(facts: &Facts) -> Vec<NodeId> {
    let lost = facts.nodes.iter().filter(|(id, node)| node.lost && !node.blank && !facts.has_tombstone(**id));
    silent_with_data(facts).into_iter().chain(lost.map(|(id, _)| *id)).collect()
}

/// What the creation of a group or keyspace has to wait for if no majority of the nodes answers, because a minority may
/// not know of all that exist. A node without replicas may have just been added, so it counts only against a single
/// absent node.
pub fn lacking_majority(facts: &Facts) -> Option<String> {
    let joined = facts.nodes.iter().filter(|(_, node)| node.joined);
    let stores: Vec<&Store> = joined.filter_map(|(id, _)| facts.cluster.nodes[id].store.answer()).collect();
    let witnesses = stores.iter().filter(|store| store.replicas > 0).count();
    let absent = absent(facts);
    let is_majority = match absent.len() {
        0 => true,
        1 => stores.len() > 1,
        more => witnesses > more,
    };
    (!is_majority)
        .then(|| format!("a majority of the nodes to answer; {} may know of other groups", nodes(absent)))
}

/// Whether each of these nodes has the addresses of all the others.
pub fn know_each_other(cluster: &Cluster, ready: &[NodeId]) -> bool {
    ready.iter().all(|id| {
        let store = cluster.nodes[id].store.answer();
        store.is_some_and(|store| ready.iter().all(|other| other == id || store.knows.contains(other)))
    })
}
