//! Nodes that are replaced because of their volume claims: for another storage class, or after a deletion. The progress
//! is derived from the claims, so it survives the loss of the status.

use super::Facts;
use crate::observed::NodeId;
use crate::planted::{Mistake, has};

impl Facts<'_> {
    /// Whether the claim of a node is from before an edit of `spec.storage`.
    pub fn has_outdated_volume(&self, id: NodeId) -> bool {
        self.cluster.nodes[&id].volume.as_ref().is_some_and(|volume| volume.is_outdated)
    }

    /// Whether a node has to keep its pod until it is replaced. A deleted claim would go with the pod. An edit of
    /// the class may also have chosen other machines, which cannot use its volume.
    pub fn keeps_its_pod(&self, id: NodeId) -> bool {
        let node = &self.cluster.nodes[&id];
        if node.is_claim_terminating() && !has(Mistake::DeletedClaimRestarted) {
            return true;
        }
        let has_groups = node.volume.as_ref().is_some_and(|volume| volume.groups > 0);
        self.has_outdated_volume(id) && (self.cluster.identity.bootstrapped || has_groups)
    }

    /// Nodes whose claims were deleted, and that are not known to be drained.
    pub fn awaiting_evacuation(&self) -> impl Iterator<Item = NodeId> {
        let is_drained = move |id: NodeId| {
            let store = self.cluster.nodes[&id].store.answer();
            let is_empty = store.is_some_and(|store| store.replicas == 0 && store.states_set_aside == 0);
            self.has_tombstone(id) || self.nodes[&id].offline && !self.is_member(id) && is_empty
        };
        let deleted = self.nodes.iter().filter(|(_, node)| node.claim_deleted);
        deleted.map(|(id, _)| *id).filter(move |id| !is_drained(*id))
    }

    /// Nodes that are to be replaced for their storage class. One that is drained on request stays as it is.
    pub fn of_earlier_class(&self) -> impl Iterator<Item = NodeId> {
        let in_use = self.nodes.iter().filter(|(_, node)| !node.offline && !node.lost);
        in_use.map(|(id, _)| *id).filter(move |id| self.has_outdated_volume(*id))
    }

    /// The node that this one was created to replace, while it exists.
    pub fn predecessor(&self, id: NodeId) -> Option<NodeId> {
        let node = &self.cluster.nodes[&id];
        let of_object = node.object.as_ref().and_then(|object| object.replaces);
        let replaced = of_object.or_else(|| node.volume.as_ref()?.replaces);
        replaced.filter(|old| self.nodes.contains_key(old))
    }

    /// The current replacement, as (old, new): an old node whose drain has not begun, and the extra node that was
    /// created for it. The edit may have been reverted since, even before the extra node got a claim.
    pub fn class_swap(&self) -> Option<(NodeId, NodeId)> {
        let mut extras = self.nodes.iter().filter(|(_, node)| !node.offline);
        extras.find_map(|(&new, node)| {
            let old = self.predecessor(new).filter(|old| !self.nodes[old].offline)?;
            let lacks_claim = node.blank && self.cluster.nodes[&new].volume.is_none();
            let is_for_class = self.has_outdated_volume(old) || self.has_outdated_volume(new) || lacks_claim;
            is_for_class.then_some((old, new))
        })
    }
}
