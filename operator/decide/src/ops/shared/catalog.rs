//! Changes of the catalog, and the first replicas of the catalog and of shards.

use crate::draft::Draft;
use crate::facts::Facts;
use crate::keyspace::{Change, Wanted};
use crate::observed::{Cluster, GroupId, Node, NodeId};
use crate::step::Step;
use dtkv_client::admin::HISTORY_DATA_FORMAT;
use dtkv_client::history::UNRECOVERABLE_DATA_FORMAT;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::first_index::beginning_at;
use dtkv_client::placement::{GroupPlacement, keyspace_layout_hash};
use dtkv_client::v1::{Keyspace, keyspace::State};
use std::collections::BTreeSet;

/// An operation begins no further keyspace once it has added this many steps in one reconcile.
pub const STEPS_AT_ONCE: usize = 192;
/// The limit for changes of the catalog in one reconcile. It is lower, because they run one after the other.
pub const CHANGES_AT_ONCE: usize = 16;

/// Wanted keyspaces without an entry.
pub fn missing(cluster: &Cluster) -> impl Iterator<Item = (&String, &Wanted)> {
    cluster.keyspaces.iter().filter(|(name, wanted)| !wanted.destroy && cluster.catalog.entry(name).is_none())
}

/// Nodes that do not answer and may have replicas.
pub fn silent_with_data(facts: &Facts) -> Vec<NodeId> {
    let may_have_data = |id: &NodeId, node: &Node| match facts.nodes.get(id) {
        Some(known) => !known.lost && !known.blank,
        None => {
            node.volume.as_ref().is_some_and(|volume| !volume.retired && !volume.lost && !volume.terminating)
        }
    };
    let silent = facts.cluster.nodes.iter().filter(|(_, node)| node.store.answer().is_none());
    silent
        .filter(|(id, node)| may_have_data(id, node) && !facts.has_tombstone(**id))
        .map(|(id, _)| *id)
        .collect()
}

/// The node that leads the catalog, if that is confirmed.
pub fn catalog_leader(cluster: &Cluster) -> Option<NodeId> {
    Some(cluster.groups.get(&CATALOG_GROUP)?.leader.as_ref()?.node)
}

/// Replaces an entry, if the catalog has a confirmed leader.
pub fn change(draft: &mut Draft, before: Option<&Keyspace>, after: Option<Keyspace>) -> bool {
    let leader = catalog_leader(draft.cluster());
    let change = Box::new(Change { before: before.cloned(), after });
    leader.is_some_and(|node| draft.take(Step::ChangeCatalog { node, change }))
}

/// The entry with the quota of its object, and with its history once all nodes support that. Nodes of an earlier
/// release would drop the history limits from their copies of the entry.
pub fn with_limits(facts: &Facts, entry: &Keyspace, wanted: &Wanted) -> Keyspace {
    let joined = facts.nodes.iter().filter(|(_, node)| node.joined);
    let stores = joined.filter_map(|(id, _)| facts.cluster.nodes[id].store.answer());
    let format = stores.map(|store| store.usage.data_format).min().unwrap_or(u32::MAX);
    let history = wanted.history.filter(|_| format >= HISTORY_DATA_FORMAT).or(entry.history);
    let refuses = wanted.refuses_unrecoverable.filter(|_| format >= UNRECOVERABLE_DATA_FORMAT);
    // A history that is turned on again begins with the default.
    let refuses_unrecoverable =
        refuses.or(entry.refuses_unrecoverable).filter(|_| history.is_some_and(|it| it.is_on()));
    Keyspace { quota_bytes: wanted.quota_bytes, history, refuses_unrecoverable, ..entry.clone() }
}

/// Whether a node should hold replicas in the long run.
pub fn keeps_replicas(facts: &Facts, node: NodeId) -> bool {
    facts.placement_input.nodes.get(&node).is_some_and(|node_input| node_input.keeps_replicas)
        && !facts.has_tombstone(node)
}

/// The index at which the catalog or a new shard begins.
fn first_index(cluster: &Cluster, id: GroupId) -> u64 {
    let mut new = cluster.catalog.in_state(State::Creating);
    new.find(|entry| entry.group_ids().contains(&id)).map_or(0, |entry| entry.first_index)
}

/// The first members that still need their replica.
pub fn lacking(facts: &Facts, id: GroupId, members: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let group = facts.cluster.groups.get(&id);
    // The first configuration is the first entry of the log.
    let first = first_index(facts.cluster, id).max(1);
    if group.and_then(|group| group.config()).is_some_and(|config| config.index > first) {
        return Vec::new();
    }
    let lacks = |node: &NodeId| !group.is_some_and(|group| group.replicas.contains_key(node));
    members.iter().copied().filter(|node| lacks(node) && keeps_replicas(facts, *node)).collect()
}

/// Whether a new shard has a leader, and all replicas that it can get.
pub fn is_complete(facts: &Facts, id: GroupId, members: &[NodeId]) -> bool {
    facts.cluster.groups.get(&id).is_some_and(|group| group.leader.is_some())
        && lacking(facts, id, &members.iter().copied().collect()).is_empty()
}

/// Creates the replica on a node, if that answers. The call to `first` also begins the log.
pub fn bootstrap(draft: &mut Draft, node: NodeId, group: GroupId, members: &BTreeSet<NodeId>, first: NodeId) {
    let Some(cluster_id) = &draft.cluster().identity.cluster_id else { return };
    if draft.facts.nodes.get(&node).is_some_and(|node| node.joined) {
        let placement = GroupPlacement {
            group_id: group,
            members: members.iter().copied().collect(),
            preferred_leader: first,
        };
        let layout_hash = keyspace_layout_hash(cluster_id, &placement, 0);
        let layout_hash = beginning_at(layout_hash, first_index(draft.cluster(), group));
        draft.take(Step::Bootstrap {
            node,
            group,
            members: members.clone(),
            preferred_leader: first,
            layout_hash,
        });
    }
}
