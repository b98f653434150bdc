//! Creates the shards of new entries, defines them once all have a leader, and then marks the entry as ready.

use crate::decision::OperationKind::Keyspaces;
use crate::draft::Draft;
use crate::observed::{Group, GroupId, NodeId};
use crate::ops::OperationState;
use crate::ops::shared::catalog::{STEPS_AT_ONCE, bootstrap, change, is_complete, keeps_replicas, lacking};
use crate::step::Step;
use dtkv_client::v1::{Keyspace, keyspace::State};
use std::collections::BTreeSet;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let most = draft.steps.len() + STEPS_AT_ONCE;
    let mut state = OperationState::Idle;
    for entry in cluster.catalog.in_state(State::Creating) {
        if !entry.backup.is_empty() {
            draft.keyspace_waits(
                &entry.name,
                &format!("its restore from the backup {}; if that has stopped, run it again", entry.backup),
            );
        // If the keyspace has a message already, `add_keyspaces` is choosing other members.
        } else if !cluster.is_marked_for_destroy(&entry.name) && !draft.keyspaces.contains_key(&entry.name) {
            let waiting_for = if draft.steps.len() < most {
                advance(draft, entry)
            } else {
                "other keyspaces to be created".to_owned()
            };
            draft.keyspace_waits(&entry.name, &waiting_for);
            state = state.or(OperationState::waiting(
                Keyspaces,
                format!("create keyspace {}", entry.name),
                waiting_for,
            ));
        }
    }
    state
}

/// Takes the next steps of a keyspace's creation, and returns what it waits for.
fn advance(draft: &mut Draft, entry: &Keyspace) -> String {
    let cluster = draft.cluster();
    let placed = entry.group_ids().zip(&entry.first_members);
    placed.clone().for_each(|(id, members)| create(draft, id, &members.nodes));
    let created = placed.filter(|(id, members)| is_complete(draft.facts, *id, &members.nodes)).count() as u32;
    if created < entry.shards {
        return format!("a leader and all replicas of {} of {} shards", entry.shards - created, entry.shards);
    }
    let before = draft.steps.len();
    for (number, (id, group)) in (0..).zip(cluster.shards_of(entry)) {
        if let Some(leader) = &group.leader
            && group.keyspace() != Some(&entry.name)
        {
            draft.take(Step::DefineShard { group: id, leader: leader.node, shard: entry.shard(number) });
        }
    }
    let ready =
        Keyspace { state: State::Ready.into(), first_members: Vec::new(), first_index: 0, ..entry.clone() };
    if draft.steps.len() == before && change(draft, Some(entry), Some(ready)) {
        draft.announce("KeyspaceCreated", format!("keyspace {} was created", entry.name));
    }
    "its shards to serve".to_owned()
}

/// Creates the missing replicas of a shard, that of the first leader last.
fn create(draft: &mut Draft, id: GroupId, nodes: &[NodeId]) {
    let facts = draft.facts;
    let group = draft.cluster().groups.get(&id);
    let members: BTreeSet<NodeId> = nodes.iter().copied().collect();
    let lacking = lacking(facts, id, &members);
    let has_begun = group.and_then(Group::config).is_some_and(|config| !config.voters.is_empty());
    let is_there = |node: &NodeId| keeps_replicas(facts, *node) && facts.nodes[node].joined;
    if let Some(first) = nodes.iter().copied().find(is_there) {
        let last = (!has_begun || lacking.contains(&first)).then_some(first);
        for node in lacking.iter().copied().filter(|node| *node != first).chain(last) {
            bootstrap(draft, node, id, &members, first);
        }
    }
}
