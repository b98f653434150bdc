//! How many nodes a cluster should have, and which of them it can do without.

use super::{Facts, NodeFacts};
use crate::observed::{AddedFor, Addition, NodeId, Restore};
use std::collections::BTreeSet;

impl Facts<'_> {
    /// The number of nodes that the cluster should have. A change of the storage class temporarily needs one more.
    pub fn wanted_nodes(&self) -> usize {
        self.autoscaled_nodes().max(self.cluster.policy.nodes as usize)
            + usize::from(self.class_swap().is_some())
    }

    /// The number of nodes that `spec.autoscale` keeps, and replaces if they are lost. Nodes that only `spec.nodes` has
    /// asked for do not raise it. Without a record, all nodes count.
    pub fn autoscaled_nodes(&self) -> usize {
        let replaced: BTreeSet<NodeId> =
            self.cluster.nodes.values().filter_map(|node| node.object.as_ref()?.replaces).collect();
        let counts = |(id, node): &(&NodeId, &NodeFacts)| {
            !node.departing || !node.is_sound() && self.is_member(**id) && !replaced.contains(id)
        };
        let counted: Vec<NodeId> = self.nodes.iter().filter(counts).map(|(id, _)| *id).collect();
        let newest = counted.last().and_then(|id| self.addition(*id));
        let recorded = newest.map_or(usize::MAX, |addition| addition.autoscaled_nodes as usize);
        let present = counted.len() - usize::from(self.class_swap().is_some());
        let kept = present.min(recorded).min(self.cluster.policy.max_nodes.unwrap_or(0) as usize);
        kept.max(self.nodes_for_restore())
    }

    /// The size that `spec.autoscale` grants to a restore which has asked for nodes; otherwise 0. After the restore's
    /// pod is gone, the records of the added nodes preserve that size.
    pub fn nodes_for_restore(&self) -> usize {
        let Some(Restore::NeedsNodes(needed)) = self.cluster.restore else { return 0 };
        self.cluster.policy.max_nodes.and_then(|most| needed.within(most)).unwrap_or(0) as usize
    }

    /// The record for a node that is created now, without permanently raising the autoscaled number of nodes.
    pub fn addition_for(&self, reason: AddedFor) -> Addition {
        Addition { reason, autoscaled_nodes: self.autoscaled_nodes() as u32, has_joined: false }
    }

    /// The nodes that stay and have never joined.
    pub fn new_nodes(&self) -> Vec<NodeId> {
        self.staying().filter(|id| self.nodes[id].new).collect()
    }

    /// The nodes whose pods may be preempted for those of voters: all new nodes, even while they are being removed.
    pub fn preemptible_nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| node.new).map(|(id, _)| *id).collect()
    }

    /// Whether `spec.autoscale` has added a node.
    pub fn is_for_headroom(&self, id: NodeId) -> bool {
        self.addition(id).is_some_and(|addition| addition.reason == AddedFor::Headroom)
    }

    /// The new nodes that `spec.autoscale` has added beyond `spec.nodes`. The cluster is as specified without them.
    pub fn optional_nodes(&self) -> Vec<NodeId> {
        let beyond = self.staying().count().saturating_sub(self.cluster.policy.nodes as usize);
        self.new_nodes().into_iter().rev().filter(|id| self.is_for_headroom(*id)).take(beyond).collect()
    }

    fn addition(&self, id: NodeId) -> Option<Addition> {
        self.cluster.nodes.get(&id)?.object.as_ref()?.addition
    }
}
