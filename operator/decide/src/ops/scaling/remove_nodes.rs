//! Removes empty nodes, one at a time: every other node gets a tombstone of the node, and then its pod and its object
//! are deleted. Its machine may be out of contact, because no node talks to the removed one again.
//!
//! A node stays while it has a quarantined state, or may have the last copy of a group. Its volume is deleted only
//! while the node itself reports that it is empty, and so before its tombstones; otherwise the volume is retired.

use crate::decision::{OperationKind, ProblemKind};
use crate::draft::{Draft, list, nodes};
use crate::observed::{AddedFor, GroupId, Node, NodeId, Store, Volume};
use crate::ops::OperationState;
use crate::ops::shared::catalog::silent_with_data;
use crate::ops::shared::groups;
use crate::ops::shared::nodes::away;
use crate::planted::{Mistake, has};
use crate::step::{PodDeletion, Step};

pub fn run(draft: &mut Draft) -> OperationState {
    // A removal may have been cancelled in this very decision.
    let stays = |id: &NodeId| draft.steps.contains(&Step::SetOffline { node: *id, offline: false });
    let ready = |id: &NodeId| {
        let is_needed = || has_quarantined_states(draft, *id) || !last_copies(draft, *id).is_empty();
        draft.facts.nodes[id].departing && !stays(id) && is_empty(draft, *id) && !is_needed()
    };
    let Some(node) = draft.facts.nodes.keys().copied().find(ready) else { return wait(draft) };
    let kind = kind(draft, node);
    let text = format!("remove node {node}");
    if !draft.facts.most_answer(node) {
        return OperationState::waiting(kind, text, "most of the other nodes to answer");
    }
    if let Some(volume) = disposable_volume(draft, node) {
        if let Some(waiting_for) = lacking_proof(draft, node) {
            return OperationState::blocked(kind, text, waiting_for);
        }
        // Kubernetes keeps the claim until the pod is gone.
        draft.take(Step::DeleteVolume { node, uid: volume.uid.clone() });
        return OperationState::working(kind, text);
    }
    let unaware = unaware(draft, node);
    if unaware.is_empty() {
        dismantle(draft, node, &draft.cluster().nodes[&node]);
    }
    for other in unaware {
        draft.take(Step::Tombstone { node: other, dead: node });
    }
    OperationState::working(kind, text)
}

/// Reports what the removal of a node that is in no group still waits for, such as its confirmation that it is empty.
fn wait(draft: &Draft) -> OperationState {
    let leaves = |id: &NodeId| draft.facts.nodes[id].departing && !draft.facts.is_member(*id);
    let Some(node) = draft.facts.nodes.keys().copied().find(leaves) else { return OperationState::Idle };
    if has_quarantined_states(draft, node) {
        let text = format!(
            "node {node} is not removed while it keeps states set aside; check and remove them with dtkv set-aside"
        );
        return OperationState::NeedsUser(ProblemKind::ScaleInBlocked, text);
    }
    let copies = last_copies(draft, node);
    if !copies.is_empty() && is_empty(draft, node) {
        let text = format!(
            "node {node} is not removed, because it may have the last copy of groups that no other node reports ({}); \
             bring it back, or give them up with dtkv group destroy, or delete its volume claim and its pod",
            list(copies)
        );
        return OperationState::NeedsUser(ProblemKind::ScaleInBlocked, text);
    }
    let longest = draft.cluster().policy.recovery.node_down;
    let waiting_for = format!("node {node} to answer, or to be down for {longest} s");
    OperationState::blocked(kind(draft, node), format!("remove node {node}"), waiting_for)
}

/// Whether a node has quarantined states, which may be the last copy of some keys.
fn has_quarantined_states(draft: &Draft, id: NodeId) -> bool {
    let store = draft.cluster().nodes[&id].store.answer();
    store.is_some_and(|store| store.states_set_aside > 0) && !draft.facts.has_tombstone(id)
}

/// The groups that were made by hand and may exist only on this node's volume. A person who deletes the claim and
/// the pod gives them up.
fn last_copies(draft: &Draft, id: NodeId) -> Vec<GroupId> {
    let has_claim = draft.cluster().nodes[&id].volume.as_ref().is_some_and(|volume| !volume.terminating);
    let has_volume = has_claim || draft.facts.nodes[&id].claim_deleted;
    let may_have_them = has_volume && groups::absent(draft.facts).contains(&id);
    if may_have_them { groups::unreported(draft.cluster()) } else { Vec::new() }
}

fn kind(draft: &Draft, node: NodeId) -> OperationKind {
    let facts = &draft.facts.nodes[&node];
    if facts.lost || facts.claim_deleted { OperationKind::Replace } else { OperationKind::Drain }
}

/// Whether no group names the node, and it has no replica or is lost.
fn is_empty(draft: &Draft, id: NodeId) -> bool {
    let facts = draft.facts;
    if has(Mistake::RemovedWithoutProof) {
        return true;
    }
    if !facts.all_confirmed() || facts.is_member(id) || draft.cluster().identity.layout.is_some() {
        return false;
    }
    if draft.memory.moves.values().any(|note| note.add == id) {
        return false;
    }
    let node = &facts.nodes[&id];
    if !draft.cluster().identity.bootstrapped && !node.blank {
        return false;
    }
    // The person who has deleted the claim of a broken node does not expect it back.
    let is_given_up = node.claim_deleted && !draft.cluster().nodes[&id].is_ready_but_silent();
    let stays_away = away(draft, id) >= draft.cluster().policy.recovery.node_down;
    let gone = node.lost || node.blank || is_given_up || stays_away;
    let store = draft.cluster().nodes[&id].store.answer();
    match store {
        Some(store) if store.node_id == id && !node.lost => store.replicas == 0,
        _ => gone || facts.has_tombstone(id),
    }
}

/// Nodes that answer and have no tombstone of this one yet. Lost nodes do not count: their old replicas may still
/// name it.
fn unaware(draft: &Draft, dead: NodeId) -> Vec<NodeId> {
    let cluster = draft.cluster();
    let is_unaware = |id: &NodeId| {
        let store = cluster.nodes[id].store.answer();
        let ours = store.filter(|store| store.cluster_id == cluster.identity.cluster_id);
        *id != dead && ours.is_some_and(|store| !store.tombstones.contains(&dead))
    };
    let counting = draft.facts.nodes.iter().filter(|(_, node)| !node.lost);
    counting.map(|(id, _)| *id).filter(is_unaware).collect()
}

/// The node's volume, if it may be deleted: the node has never joined, or was not lost and reports now that it is
/// empty. A node that learns of its own tombstone hides its replicas, so its report counts only while no node can have
/// that tombstone.
fn disposable_volume<'a>(draft: &Draft<'a>, id: NodeId) -> Option<&'a Volume> {
    let cluster = draft.cluster();
    let node = &draft.facts.nodes[&id];
    let stays_away = |other: &NodeId| away(draft, *other) >= cluster.policy.recovery.node_down;
    let may_hide = draft.facts.has_tombstone(id) || silent_with_data(draft.facts).iter().any(stays_away);
    let is_ours = |store: &&Store| node.joined || !node.lost && store.cluster_id.is_none();
    let store = if may_hide { None } else { cluster.nodes[&id].store.answer().filter(is_ours) };
    let has_nothing = store.is_some_and(|store| store.replicas == 0 && store.states_set_aside == 0);
    let is_empty = node.blank || has_nothing && !was_lost(draft, id);
    let volume = cluster.nodes[&id].volume.as_ref().filter(|volume| !volume.terminating)?;
    // A claim without a volume has nothing to retain, and could still get one or use up a quota.
    let is_unused = node.blank && volume.is_unused;
    (is_unused || is_empty && cluster.policy.delete_scaled_volumes).then_some(volume)
}

/// Whether the node has a successor for another reason than its storage class.
fn was_lost(draft: &Draft, id: NodeId) -> bool {
    let objects = draft.cluster().nodes.values().filter_map(|node| node.object.as_ref());
    let mut successors = objects.filter(|object| object.replaces == Some(id));
    successors.any(|object| object.addition.is_none_or(|addition| addition.reason != AddedFor::StorageClass))
}

/// What the deletion of a disposable volume waits for. The tombstones wait too, because after the first one the volume
/// could only be retired.
fn lacking_proof(draft: &Draft, id: NodeId) -> Option<String> {
    let silent = silent_with_data(draft.facts);
    if draft.facts.nodes[&id].blank {
        None
    } else if draft.cluster().nodes[&id].store.answer().is_some_and(|store| !store.draining) {
        Some(format!("node {id} to refuse new replicas"))
    } else {
        (!silent.is_empty()).then(|| format!("an answer from {}", nodes(silent)))
    }
}

fn dismantle(draft: &mut Draft, id: NodeId, node: &Node) {
    if let Some(pod) = node.pod.as_ref().filter(|pod| !pod.terminating) {
        let uid = pod.uid.clone();
        draft.take(Step::DeletePod { node: id, uid, why: PodDeletion::Removal });
        return;
    }
    match node.volume.as_ref().filter(|volume| !volume.terminating) {
        Some(volume) => {
            draft.take(Step::RetireVolume { node: id, uid: volume.uid.clone() });
        }
        None => {
            draft.announce("NodeRemoved", format!("node {id} was removed"));
            draft.take(Step::DeleteNode { node: id });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::policy::ReplaceRule;
    use crate::simulation::{Event, policy, run};

    #[test]
    fn a_dead_machine_blocks_nothing() {
        let mut policy = policy(4, 6, 3);
        policy.recovery.replace = ReplaceRule::WhenDown;
        run(
            policy.clone(),
            0,
            7,
            &[Event::Wait(30), Event::Dead(0), Event::Revision(true), Event::MoreGroups(3)],
        );
        run(policy, 0, 7, &[Event::Wait(30), Event::DeleteClaim(0), Event::Dead(0), Event::Revision(true)]);
    }
}
