//! The PodDisruptionBudget. Kubernetes enforces it without the operator, so it must stay correct when a pod becomes
//! ready between two reconciles.

use crate::facts::{Facts, GroupFacts};
use crate::observed::NodeId;
use crate::planted::{Mistake, has};

/// The budget's `minAvailable`: all pods but one while the cluster is fully replicated, and otherwise all. `None` for a
/// cluster of one node, which could otherwise never be evicted. While a deleted claim has data, no pod may be evicted,
/// because the eviction could destroy that disk.
///
/// If the only fault is one pod that is not ready, the number is all but one as well. That prevents the eviction of the
/// other pods, but not of that one.
///
/// The number does not depend on which pods exist at the moment: until an evicted pod is back, no other one may be
/// evicted, even if the operator does not run.
pub fn min_available(facts: &Facts) -> Option<u32> {
    let pod = |id: &NodeId| facts.cluster.nodes[id].pod.as_ref().filter(|pod| !pod.terminating);
    let is_ready = |id: &NodeId| pod(id).is_some_and(|pod| pod.ready_since.is_some());
    // The pod of a new node gets ready only once the operator has joined it, and the budget is written before that.
    let is_new = |id: &NodeId| facts.nodes[id].new && facts.cluster.identity.bootstrapped;
    // The pod of a node that has lost its disk can be ready, and then Kubernetes counts it.
    let counts = |id: &NodeId| !facts.nodes[id].lost && !is_new(id) || is_ready(id);
    let counted: Vec<NodeId> = facts.nodes.keys().copied().filter(counts).collect();
    let do_disks_last = facts.awaiting_evacuation().next().is_none();
    if do_disks_last && counted.len().max(facts.cluster.policy.nodes as usize) <= 1 {
        return None;
    }
    let unready = counted.iter().copied().find(|id| !is_ready(id));
    if do_disks_last && is_whole_but_for(facts, unready) || has(Mistake::BudgetRegardless) {
        return Some((counted.len() as u32).saturating_sub(1));
    }
    let may_get_ready = |id: &&NodeId| counts(id) || pod(id).is_some() && !is_new(id);
    Some(facts.nodes.keys().filter(may_get_ready).count() as u32)
}

/// Whether all nodes serve and all groups are fully replicated, or will be once the node `away` is back.
fn is_whole_but_for(facts: &Facts, away: Option<NodeId>) -> bool {
    let cluster = facts.cluster;
    let is_whole = |group: &GroupFacts| {
        let Some(voters) = group.leader.map(|leader| &leader.config.voters) else { return false };
        // Two voters need each other, also on the way from three to one.
        let are_enough = !group.has_fewer_voters(cluster.policy.replicas) && voters.len() != 2;
        are_enough && voters.difference(&group.healthy).all(|voter| Some(*voter) == away)
    };
    // During a restore, groups exist before they are recorded.
    let are_all_known =
        cluster.identity.bootstrapped || cluster.groups.values().all(|group| group.replicas.is_empty());
    are_all_known && facts.groups.values().all(is_whole) && facts.down().all(|node| Some(node) == away)
}
