//! Volume claims that a user deletes while their pods run, and what the status has to say until their groups are copied.

mod tests;

use super::world::World;
use crate::decision::{Decision, NodeState, Truth};
use crate::observed::NodeId;

impl World {
    /// Deletes the claims of those of [some nodes](World::some_nodes) that run and have joined.
    pub fn delete_claims(&mut self, choice: u8) {
        let has_joined = |node: &NodeId| self.objects[node].recorded.incarnation.is_some();
        let runs = |node: &NodeId| self.runs(*node) && !self.pods[node].terminating;
        let nodes: Vec<NodeId> = self.some_nodes(choice).filter(has_joined).filter(runs).collect();
        for node in nodes {
            self.volumes.entry(node).and_modify(|volume| volume.terminating = true);
        }
    }

    /// Whether only its pod keeps the disk of a node.
    pub fn is_on_deleted_claim(&self, node: NodeId) -> bool {
        self.volumes.get(&node).is_some_and(|volume| volume.terminating)
            && self.has_machine(node)
            && !self.pods[&node].terminating
    }

    /// Whether deleting the pod of a node could cost a group its majority for good.
    pub fn needs_its_pod(&self, node: NodeId) -> bool {
        self.is_on_deleted_claim(node) && !self.can_lose(node)
    }

    /// The nodes that have a voter on a deleted claim.
    pub fn voters_on_deleted_claims(&self) -> Vec<NodeId> {
        let votes = |node: &NodeId| {
            self.in_use()
                .any(|(id, truth)| truth.config.voters.contains(node) && self.has_replica(*node, *id))
        };
        self.objects.keys().copied().filter(|node| self.is_on_deleted_claim(*node)).filter(votes).collect()
    }

    /// Records a violation if the status hides a deleted claim that has data, or calls its serving node down.
    pub fn check_deleted_claims(&mut self, decision: &Decision) {
        let nodes = self.voters_on_deleted_claims();
        let Some(degraded) = decision.conditions.iter().find(|condition| condition.kind == "Degraded") else {
            return;
        };
        for node in nodes {
            let is_named = degraded.message.contains(&format!("data-sample-{node}"));
            self.history.require(degraded.status == Truth::True && is_named, || {
                format!("the deleted claim of node {node} is not reported: {degraded:?}")
            });
            let state = decision.nodes[&node].state;
            let serves = self.answers(node) && self.identity.bootstrapped;
            self.history.require(!serves || !matches!(state, NodeState::Down | NodeState::Lost), || {
                format!("node {node} serves, and is reported as {state:?}")
            });
        }
    }
}
