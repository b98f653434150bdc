//! Evictions (`kubectl drain`) and the disruption budget, counted as Kubernetes does.

use super::world::World;
use crate::observed::{GroupId, NodeId};

/// The disruption budget, as the operator last wrote it.
#[derive(Clone, Debug, Default)]
pub struct Budget {
    min_available: Option<u32>,
    /// Nothing has happened since the operator wrote the budget.
    pub is_fresh: bool,
}

impl World {
    /// The operator writes the budget in every reconcile, unless the cluster is paused.
    pub fn keep_budget(&mut self, min_available: Option<u32>) {
        if !self.policy.paused {
            self.budget = Budget { min_available, is_fresh: true };
        }
    }

    /// Whether a pod is ready. The readiness probe fails until the node has joined.
    fn is_ready(&self, node: NodeId) -> bool {
        let is_new =
            self.objects.get(&node).is_some_and(|object| object.addition.is_some_and(|it| !it.has_joined));
        !is_new && self.pods.get(&node).is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating)
    }

    /// Whether the budget allows an eviction. A pod that is not ready may be evicted if enough others are ready
    /// (`IfHealthyBudget`).
    fn is_granted(&self, node: NodeId) -> bool {
        let Some(least) = self.budget.min_available else { return true };
        let ready = self.pods.keys().filter(|id| self.is_ready(**id)).count();
        ready >= least as usize + usize::from(self.is_ready(node))
    }

    /// Requests the eviction of every pod, one after the other. Evicted pods are gone before the next request, and
    /// none is created again.
    pub fn evict(&mut self, first: u8) {
        let mut nodes: Vec<NodeId> = self.pods.keys().copied().collect();
        let first = usize::from(first) % nodes.len().max(1);
        nodes.rotate_left(first);
        let serving: Vec<GroupId> =
            self.in_use().map(|(id, _)| *id).filter(|group| self.has_quorum(*group)).collect();
        // Only a budget that was written after the deletion of a claim can protect its pod.
        nodes.retain(|node| self.budget.is_fresh || !self.needs_its_pod(*node));
        let at_risk = self.voters_on_deleted_claims();
        let gone: Vec<NodeId> = nodes
            .into_iter()
            .filter(|node| {
                let granted = self.is_granted(*node);
                if granted {
                    self.end_pod(*node);
                }
                granted
            })
            .collect();
        let are_disks_kept = !self.budget.is_fresh || gone.iter().all(|node| !at_risk.contains(node));
        self.history.require(are_disks_kept, || format!("evictions of {gone:?} took deleted claims"));
        // A group with one voter, or two for a moment, needs all of them.
        let is_few = |group: &GroupId| self.groups[group].config.voters.len() < 3;
        let lost: Vec<GroupId> =
            serving.into_iter().filter(|group| !is_few(group) && !self.has_quorum(*group)).collect();
        let holds = lost.is_empty() || !self.budget.is_fresh || self.budget.min_available.is_none();
        self.history.require(holds, || format!("evictions of {gone:?} took the quorum of groups {lost:?}"));
    }
}
