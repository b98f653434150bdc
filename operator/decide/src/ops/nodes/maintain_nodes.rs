//! Gives every node its volume, its pod, its membership in the cluster and the addresses of the other nodes, and
//! applies the node's object to its process.

mod evictions;

use crate::decision::ProblemKind;
use crate::draft::Draft;
use crate::facts::NodeFacts;
use crate::observed::{Node, NodeId, NodeObject, Seconds, Store, Volume};
use crate::ops::OperationState;
use crate::ops::shared::volumes;
use crate::quantity;
use crate::step::{PodDeletion, Step};
use std::collections::BTreeSet;

/// The TTL of a leader eviction: one call keeps a node from leading for this long.
const EVICTION_TTL_MS: u64 = 300_000;
/// How often the eviction is renewed.
const EVICTION_RENEWAL: Seconds = 60;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let evicting = evictions::choose(draft.facts);
    for (&id, facts) in &draft.facts.nodes {
        let node = &cluster.nodes[&id];
        if let Some(object) = node.object.as_ref().filter(|object| !object.deleting) {
            objects(draft, id, node, object, *facts);
            process(draft, id, node, object, *facts, evicting.contains(&id));
        }
    }
    draft.memory.evictions.retain(|id, _| cluster.nodes.contains_key(id));
    OperationState::Idle
}

fn objects(draft: &mut Draft, id: NodeId, node: &Node, object: &NodeObject, facts: NodeFacts) {
    let leaves = draft.facts.has_tombstone(id) || (facts.departing && facts.blank);
    match &node.volume {
        None if !leaves && !facts.lost => {
            draft.take(Step::CreateVolume { node: id });
        }
        Some(volume) if !leaves && !facts.lost && !volume.terminating && object.recorded.volume.is_none() => {
            draft.take(Step::RecordVolume { node: id, uid: volume.uid.clone() });
        }
        _ => {}
    }
    let waits = draft.memory.withdrawn.contains_key(&id) || volumes::is_awaiting_zone(draft, id);
    match (&node.pod, &node.volume) {
        // No other pod could use the claim, and until this one is deleted, a person can still retain the volume.
        (Some(_), Some(volume)) if volume.terminating => {}
        (Some(pod), _) if (pod.finished || pod.machine_gone) && !pod.terminating => {
            let uid = pod.uid.clone();
            draft.take(Step::DeletePod { node: id, uid, why: PodDeletion::Finished });
        }
        (None, Some(_)) if !facts.lost && !leaves && !waits => {
            draft.take(Step::CreatePod { node: id });
        }
        _ => {}
    }
    if let Some(volume) = &node.volume {
        expand(draft, id, volume, facts);
    }
}

fn expand(draft: &mut Draft, id: NodeId, volume: &Volume, facts: NodeFacts) {
    let bytes = draft.cluster().policy.volume_bytes;
    if facts.lost || facts.departing || volume.terminating || volume.is_outdated {
        return;
    }
    if volume.requested >= bytes {
        if (1..bytes).contains(&volume.capacity) {
            draft.postpone(format!("grow the volume of node {id}"), "its storage driver");
        }
        return;
    }
    if volume.expandable {
        draft.take(Step::ExpandVolume { node: id, bytes });
        return;
    }
    if volume.capacity >= bytes {
        return;
    }
    let size = quantity::of_bytes(bytes);
    let note = format!(
        "the storage class of the volume of node {id} does not let it grow to {size}; spec.storage.size can be set \
         back to what status.volumeSize says"
    );
    draft.raise(ProblemKind::VolumeCannotGrow, note);
}

fn process(
    draft: &mut Draft,
    id: NodeId,
    node: &Node,
    object: &NodeObject,
    facts: NodeFacts,
    lead_nothing: bool,
) {
    let Some(store) = node.store.answer().filter(|store| store.node_id == id) else { return };
    if facts.lost || draft.facts.has_tombstone(id) || draft.memory.withdrawn.contains_key(&id) {
        return;
    }
    if object.recorded.incarnation.is_none() {
        let incarnation = store.incarnation.clone();
        draft.take(Step::RecordIncarnation { node: id, incarnation });
    }
    if store.cluster_id.is_none() {
        if object.recorded.incarnation.is_some() {
            draft.take(Step::Join { node: id });
        }
        return;
    }
    if !facts.joined {
        return;
    }
    let others = unknown_peers(draft, id, store);
    if !others.is_empty() {
        draft.take(Step::AddNodes { node: id, others });
    }
    if store.draining != object.offline {
        draft.take(Step::SetDraining { node: id, draining: object.offline });
    }
    evict(draft, id, store, lead_nothing);
}

/// Nodes that have joined, have no tombstone, and are not known to this one.
fn unknown_peers(draft: &Draft, id: NodeId, store: &Store) -> BTreeSet<NodeId> {
    let wanted = |other: &NodeId| {
        *other != id
            && !store.knows.contains(other)
            && !store.tombstones.contains(other)
            && !draft.facts.has_tombstone(*other)
    };
    draft.facts.nodes.iter().filter(|(_, facts)| facts.joined).map(|(id, _)| *id).filter(wanted).collect()
}

fn evict(draft: &mut Draft, id: NodeId, store: &Store, lead_nothing: bool) {
    let now = draft.cluster().now;
    if !lead_nothing {
        if store.evicting {
            draft.take(Step::EvictLeaders { node: id, ttl_ms: 0 });
        }
        draft.memory.evictions.remove(&id);
        draft.memory.evicting_since.remove(&id);
        return;
    }
    draft.memory.evicting_since.entry(id).or_insert(now);
    let last = draft.memory.evictions.get(&id).copied();
    let due = last.is_none_or(|last| now >= last + EVICTION_RENEWAL);
    if (due || !store.evicting) && draft.take(Step::EvictLeaders { node: id, ttl_ms: EVICTION_TTL_MS }) {
        draft.memory.evictions.insert(id, now);
    }
}
