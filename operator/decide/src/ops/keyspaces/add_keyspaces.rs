//! Writes the entries of new keyspaces, with the first members of their shards. If one of these nodes leaves before all
//! shards exist, the entry gets new members and a new number, so no group is ever created with two sets of members.

use crate::decision::OperationKind::Keyspaces;
use crate::draft::{Draft, nodes};
use crate::ops::OperationState;
use crate::ops::shared::catalog::{
    CHANGES_AT_ONCE, change, is_complete, keeps_replicas, missing, silent_with_data,
};
use crate::ops::shared::groups::lacking_majority;
use crate::placement::{PlacementInput, place_shards};
use dtkv_client::keyspace::{CLUSTER_SHARDS_MAX, KEYSPACES_MAX, NUMBER_MAX, check_name, check_shape};
use dtkv_client::placement::first_index;
use dtkv_client::v1::{Keyspace, keyspace::State};

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let Some(last) = cluster.catalog.last_number() else { return OperationState::Idle };
    let again = cluster.catalog.in_state(State::Creating).filter(|entry| is_stranded(draft, entry)).cloned();
    let new = missing(cluster).map(|(name, wanted)| Keyspace {
        name: name.clone(),
        partition_depth: wanted.partition_depth,
        shards: wanted.shards,
        quota_bytes: wanted.quota_bytes,
        ..Keyspace::default()
    });
    let entries: Vec<Keyspace> = again.chain(new).collect();
    if entries.is_empty() {
        return OperationState::Idle;
    }
    // A revived catalog may have forgotten numbers.
    let last = cluster.shards().filter_map(|(id, _)| cluster.keyspace_number(id)).fold(last, u32::max);
    let mut placement_input = placement_input(draft);
    let mut added = Vec::new();
    let mut tries = 0;
    let lacking = lacking_majority(draft.facts);
    let replicas = cluster.policy.replicas as usize;
    for mut entry in entries {
        entry.number = last + 1 + added.len() as u32;
        if let Err(why) = check(draft, &entry, &added) {
            draft.keyspaces.insert(entry.name, why);
            continue;
        }
        if let Some(answers) = &lacking
            && cluster.catalog.entry(&entry.name).is_none()
        {
            draft.keyspace_waits(&entry.name, answers);
            continue;
        }
        tries += 1;
        draft.keyspace_waits(&entry.name, "its entry in the catalog");
        if tries > CHANGES_AT_ONCE {
            continue;
        }
        let Ok(first_members) = place_shards(&placement_input, &entry, replicas) else {
            let nodes =
                format!("{replicas} nodes that can take replicas, in the zones that spec.placement demands");
            draft.keyspace_waits(&entry.name, &nodes);
            continue;
        };
        entry.first_members = first_members;
        let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
        entry.first_index = first_index::choose(stores.map(|store| store.next_first_index));
        if change(draft, cluster.catalog.entry(&entry.name), Some(entry.clone())) {
            placement_input.expect(&entry, replicas);
            added.push(entry);
        }
    }
    added.first().map_or(OperationState::Idle, |entry| {
        OperationState::working(Keyspaces, format!("create keyspace {}", entry.name))
    })
}

/// Whether a keyspace that is being created needs new first members: one of them has left, a shard is incomplete, and
/// no shard can have keys yet.
fn is_stranded(draft: &Draft, entry: &Keyspace) -> bool {
    let cluster = draft.cluster();
    let mut members = entry.first_members.iter().flat_map(|members| &members.nodes);
    entry.backup.is_empty()
        && !cluster.is_marked_for_destroy(&entry.name)
        && members.any(|node| !keeps_replicas(draft.facts, *node))
        && !entry
            .group_ids()
            .zip(&entry.first_members)
            .all(|(id, first)| is_complete(draft.facts, id, &first.nodes))
        && cluster.shards_of(entry).all(|(_, group)| group.keyspace().is_none())
        && !silent_with_data(draft.facts).into_iter().any(|node| keeps_replicas(draft.facts, node))
}

fn placement_input(draft: &Draft) -> PlacementInput {
    let mut placement_input = draft.facts.after_moves(&draft.memory);
    placement_input
        .nodes
        .iter_mut()
        .for_each(|(id, node_input)| node_input.open &= keeps_replicas(draft.facts, *id));
    let replicas = draft.cluster().policy.replicas as usize;
    draft
        .cluster()
        .catalog
        .in_state(State::Creating)
        .for_each(|entry| placement_input.expect(entry, replicas));
    placement_input
}

/// Whether an entry may be written beside those that were `added` in this reconcile.
fn check(draft: &Draft, entry: &Keyspace, added: &[Keyspace]) -> Result<(), String> {
    let cluster = draft.cluster();
    check_name(&entry.name)?;
    check_shape(entry.partition_depth, entry.shards)?;
    let others = cluster.catalog.entries().chain(added).filter(|other| other.name != entry.name);
    let (count, shards) =
        others.fold((1, entry.shards), |(count, shards), other| (count + 1, shards + other.shards));
    if count > KEYSPACES_MAX || shards > CLUSTER_SHARDS_MAX {
        return Err(format!(
            "a cluster has at most {KEYSPACES_MAX} keyspaces with {CLUSTER_SHARDS_MAX} shards together; destroy one, or use another cluster"
        ));
    }
    if entry.number > NUMBER_MAX {
        return Err(format!(
            "a cluster can create at most {NUMBER_MAX} keyspaces in its life; use another cluster"
        ));
    }
    let stray = cluster.shards().find(|(_, group)| group.keyspace() == Some(&entry.name));
    stray.map_or(Ok(()), |(id, group)| Err(format!(
        "the catalog lacks this keyspace, but group {id} on {} is one of its shards, so no empty one is created; \
         get it back with dtkv keyspace repair, or set spec.destroy",
        nodes(group.replicas.keys().copied())
    )))
}
