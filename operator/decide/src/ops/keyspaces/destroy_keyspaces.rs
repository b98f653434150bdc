//! Destroys the keyspaces that `spec.destroy` names: marks the entry, destroys all replicas, and frees the name once no
//! node can have one. An old replica would otherwise serve old keys under the name of a new keyspace.

use crate::decision::OperationKind::Keyspaces;
use crate::draft::{Draft, list, nodes};
use crate::facts::Facts;
use crate::observed::{Group, GroupId, Node, NodeId, Replica};
use crate::ops::OperationState;
use crate::ops::shared::catalog::{STEPS_AT_ONCE, change, keeps_replicas, silent_with_data};
use crate::planted::{Mistake, has};
use crate::step::Step;
use dtkv_client::v1::{Keyspace, keyspace::State};

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let most = draft.steps.len() + STEPS_AT_ONCE;
    let Some(last_number) = cluster.catalog.last_number() else { return OperationState::Idle };
    let is_due = |entry: &&Keyspace| {
        entry.state() == State::Destroying
            || cluster.is_marked_for_destroy(&entry.name)
            || has(Mistake::DestroyedWithItsObject) && !cluster.keyspaces.contains_key(&entry.name)
    };
    let mut state = OperationState::Idle;
    for entry in cluster.catalog.entries().filter(is_due) {
        let waiting_for = if draft.steps.len() < most {
            advance(draft, entry)
        } else {
            "other keyspaces to be destroyed".to_owned()
        };
        draft.keyspace_waits(&entry.name, &waiting_for);
        state = state.or(OperationState::waiting(
            Keyspaces,
            format!("destroy keyspace {}", entry.name),
            waiting_for,
        ));
    }
    destroy_strays(draft, last_number);
    state
}

/// Takes the next steps of a keyspace's destruction, and returns what it waits for.
fn advance(draft: &mut Draft, entry: &Keyspace) -> String {
    let cluster = draft.cluster();
    let silent = may_return(draft.facts);
    if entry.state() != State::Destroying {
        change(draft, Some(entry), Some(Keyspace { state: State::Destroying.into(), ..entry.clone() }));
    } else if cluster.shards_of(entry).next().is_some() {
        cluster.shards_of(entry).for_each(|(id, group)| destroy(draft, id, group));
    } else if !silent.is_empty() && !has(Mistake::NameFreedEarly) {
        return awaited_answers(draft.facts, silent);
    } else if change(draft, Some(entry), None) {
        draft.announce("KeyspaceDestroyed", format!("keyspace {} was destroyed", entry.name));
    }
    "its shards to be destroyed".to_owned()
}

/// Silent nodes that may bring replicas back. A lost volume can return with its machine until the node has a tombstone.
fn may_return(facts: &Facts) -> Vec<NodeId> {
    let silent_with_data = silent_with_data(facts);
    let is_away = |id: NodeId, node: &Node| {
        node.store.answer().is_none()
            && !facts.has_tombstone(id)
            && node.volume.as_ref().is_some_and(|volume| volume.lost && !volume.retired)
    };
    let nodes = facts.cluster.nodes.iter();
    nodes
        .filter(|(id, node)| silent_with_data.contains(id) || is_away(**id, node))
        .map(|(id, _)| *id)
        .collect()
}

/// Describes the wait for silent nodes. The operator removes a lost node only if that has an object. Any other needs a
/// person, once the operator has taken it out of its groups.
fn awaited_answers(facts: &Facts, silent: Vec<NodeId>) -> String {
    let needs_person = |id: &NodeId| {
        let node = &facts.cluster.nodes[id];
        let is_lost = node.volume.as_ref().is_some_and(|volume| volume.lost);
        is_lost && node.object.is_none() && facts.all_confirmed() && !facts.is_member(*id)
    };
    let abandoned = silent.iter().copied().find(needs_person);
    let answers = format!("an answer from {}, which may have replicas of it", nodes(silent));
    let Some(id) = abandoned else { return answers };
    format!(
        "{answers}; node {id} has a lost volume and no DtKvNode: if it is gone for good, the owner of the cluster runs \
         kubectl dtkv connect {} -- dtkv node tombstone --despite-operator {id}",
        facts.cluster.name
    )
}

fn destroy(draft: &mut Draft, id: GroupId, group: &Group) {
    for &node in group.replicas.keys().chain(group.replaced.keys()) {
        draft.take(Step::DestroyShard { node, group: id });
    }
}

/// Destroys shards without a catalog entry that were never defined, which a new keyspace number or a late call leaves
/// behind. Defined ones are only reported, unless `spec.destroy` names them: they may have keys, because a revived
/// catalog can lack its last entries.
fn destroy_strays(draft: &mut Draft, last_number: u32) {
    let facts = draft.facts;
    let cluster = draft.cluster();
    // A node that is starting may not have loaded the definition yet.
    let all_report = !facts.down().any(|node| keeps_replicas(facts, node));
    let mut kept = Vec::new();
    for (id, group) in cluster.strays() {
        let is_old = cluster.keyspace_number(id).is_some_and(|number| number <= last_number);
        match group.keyspace() {
            Some(name) if cluster.is_marked_for_destroy(name) => destroy(draft, id, group),
            Some(name) => kept.push(format!("{id} of {name}")),
            None if is_old && all_report && group.replicas.values().all(Replica::is_unused) => {
                destroy(draft, id, group)
            }
            None => {}
        }
    }
    if !kept.is_empty() {
        let note = format!(
            "the catalog has no entry for the shards {}, which may have keys; see dtkv keyspace repair --help",
            list(kept)
        );
        draft.warn("ShardsWithoutKeyspace", note);
    }
}
