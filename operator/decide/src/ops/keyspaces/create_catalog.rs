//! Creates the catalog for the first keyspace. Nothing records its members beforehand, so its first leader gets its
//! replica first. After an interruption, the next operator reads the other members from that replica.

use crate::decision::OperationKind::Keyspaces;
use crate::draft::{Draft, nodes};
use crate::keyspace::Catalog;
use crate::observed::{Group, LayoutNode, NodeId};
use crate::ops::OperationState;
use crate::ops::shared::catalog::{bootstrap, keeps_replicas, lacking, missing, silent_with_data};
use crate::ops::shared::groups::{await_restore, know_each_other};
use crate::placement::{initial_layout, layout_record};
use crate::step::Step;
use dtkv_client::keyspace::{CATALOG_GROUP, DATA_FORMAT};
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let before = draft.steps.len();
    let waiting_for = match (&cluster.catalog, cluster.groups.get(&CATALOG_GROUP)) {
        _ if await_restore(cluster) => Some("the backup of the cluster to be restored".to_owned()),
        _ if !cluster.identity.bootstrapped => Some("the cluster to be created".to_owned()),
        (Catalog::Absent, _) if missing(cluster).next().is_some() => begin(draft).err(),
        (Catalog::Absent, _) => None,
        (_, group) => {
            group.into_iter().for_each(|group| complete(draft, group));
            None
        }
    };
    if cluster.catalog.last_number().is_none() || !cluster.identity.bootstrapped {
        let waiting_for = waiting_for.as_deref().unwrap_or("the catalog of keyspaces to have a leader");
        missing(cluster).for_each(|(name, _)| draft.keyspace_waits(name, waiting_for));
    }
    if draft.steps.len() > before {
        OperationState::working(Keyspaces, "create the catalog of keyspaces")
    } else {
        OperationState::Idle
    }
}

/// Bootstraps the catalog, or returns what that has to wait for.
fn begin(draft: &mut Draft) -> Result<(), String> {
    let facts = draft.facts;
    let cluster = draft.cluster();
    if let Some((id, _)) = cluster.groups.range(CATALOG_GROUP..).next() {
        return Err(format!(
            "a person to destroy group {id}, because keyspaces need the ids from {CATALOG_GROUP}"
        ));
    }
    let silent = silent_with_data(facts);
    if !silent.is_empty() {
        return Err(format!("an answer from {}, which may have a catalog of keyspaces", nodes(silent)));
    }
    let joined = facts.nodes.iter().filter(|(_, node)| node.joined);
    if joined
        .filter_map(|(id, _)| cluster.nodes[id].store.answer())
        .any(|store| store.data_format < DATA_FORMAT)
    {
        return Err(format!(
            "all nodes to use data format {DATA_FORMAT}; set the cluster's spec.version to 0.22.0 or later"
        ));
    }
    // No node is repaired or removed until the catalog has a leader, so all its members must accept it.
    let members = first_members(draft)?;
    let is_stable = facts.all_confirmed()
        && know_each_other(cluster, &members.iter().copied().collect::<Vec<_>>())
        && !draft.steps.iter().any(|step| matches!(step, Step::SetOffline { .. } | Step::DeletePod { .. }));
    let first = match members.first() {
        Some(&first) if is_stable => first,
        _ => return Err("all nodes and groups to be healthy".into()),
    };
    members.iter().for_each(|node| bootstrap(draft, *node, CATALOG_GROUP, &members, first));
    Ok(())
}

/// The catalog's first members: the lowest ids that the zones allow. Loads do not count, so that two operators choose
/// the same.
fn first_members(draft: &Draft) -> Result<BTreeSet<NodeId>, String> {
    let facts = draft.facts;
    let cluster = draft.cluster();
    let has_capacity = |id: &NodeId| {
        cluster.nodes[id].store.answer().is_some_and(|store| !store.disk_low && !store.memory_low)
    };
    let takes = |id: &NodeId| facts.nodes[id].joined && keeps_replicas(facts, *id) && has_capacity(id);
    let layout_node = |node| LayoutNode { node, zone: facts.zone_of(node), replicas: 0, leaders: 0 };
    let layout_nodes = facts.nodes.keys().copied().filter(takes).map(layout_node).collect();
    let layout = layout_record(
        (CATALOG_GROUP, CATALOG_GROUP),
        cluster.policy.replicas,
        layout_nodes,
        cluster.policy.zones,
    )
    .and_then(|record| initial_layout(&record))
    .map_err(|error| format!("nodes with room for the catalog of keyspaces: {error}"))?;
    Ok(layout.into_iter().flat_map(|group| group.members).collect())
}

/// Continues an interrupted creation. The first step goes to a node that has a replica, because that node would refuse
/// a different catalog.
fn complete(draft: &mut Draft, group: &Group) {
    let known = group.config().map(|config| config.voters.clone()).filter(|voters| !voters.is_empty());
    let has_begun = known.is_some();
    let guessed = || {
        let members = first_members(draft).ok()?;
        silent_with_data(draft.facts).is_empty().then_some(members)
    };
    let Some(members) = known.or_else(guessed) else { return };
    let is_joined = |node: &NodeId| draft.facts.nodes.get(node).is_some_and(|node| node.joined);
    let holders = members.iter().copied().filter(|node| group.replicas.contains_key(node) && is_joined(node));
    let Some(first) = holders.min_by_key(|node| group.replicas[node].config.voters.is_empty()) else {
        return;
    };
    let rest: Vec<NodeId> =
        lacking(draft.facts, CATALOG_GROUP, &members).into_iter().filter(is_joined).collect();
    if !has_begun || !rest.is_empty() {
        [first]
            .into_iter()
            .chain(rest)
            .for_each(|node| bootstrap(draft, node, CATALOG_GROUP, &members, first));
    }
}
