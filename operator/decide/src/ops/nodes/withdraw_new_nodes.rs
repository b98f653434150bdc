//! Preempts the pods of nodes that have never joined. Such a pod is deleted while a voter may need its machine or its
//! quota, and after it has waited too long for a machine. Otherwise a pending pod stays, because it makes an autoscaler
//! add that machine.

use crate::draft::Draft;
use crate::facts::NodeFacts;
use crate::memory::Withdrawal;
use crate::observed::{NodeId, Process};
use crate::ops::OperationState;
use crate::ops::shared::headroom;
use crate::ops::shared::new_nodes::{HAND_OFF, withdraw};
use crate::ops::shared::pods::pod;
use crate::policy::ReplaceRule;

pub fn run(draft: &mut Draft) -> OperationState {
    let now = draft.cluster().now;
    let wait = draft.cluster().policy.machine_wait;
    let new = draft.facts.preemptible_nodes();
    let optional = draft.facts.optional_nodes();
    draft.memory.withdrawn.retain(|id, _| new.contains(id));
    for id in new {
        let is_optional = optional.contains(&id);
        let unplaced_since = pod(draft, id).filter(|pod| !pod.terminating).and_then(|pod| pod.unplaced_since);
        if let Some(voter) = draft.facts.nodes.keys().copied().find(|voter| competes(draft, id, *voter)) {
            withdraw(draft, id, Withdrawal::ForVoter { voter, until: now });
        } else if let Some(voter) = awaits_successor(draft)
            && !is_successor(draft, id)
        {
            withdraw(draft, id, Withdrawal::ForVoter { voter, until: now + HAND_OFF });
        } else if is_optional && unplaced_since.is_some_and(|since| now >= since + wait) {
            withdraw(draft, id, Withdrawal::NoMachine { until: now + wait });
        } else if may_return(draft, id, is_optional) {
            draft.memory.withdrawn.remove(&id);
        }
    }
    OperationState::Idle
}

/// A lost voter that has no pod any more. Its machine and quota are reserved for its successor, which restores the
/// zones of its groups.
fn awaits_successor(draft: &Draft) -> Option<NodeId> {
    let is_replaced = draft.cluster().policy.recovery.replace != ReplaceRule::Never;
    let awaits = |(id, node): &(&NodeId, &NodeFacts)| {
        node.lost
            && !node.offline
            && draft.facts.is_member(**id)
            && pod(draft, **id).is_none_or(|pod| pod.terminating)
    };
    let (id, _) = draft.facts.nodes.iter().find(awaits)?;
    is_replaced.then_some(*id)
}

/// Whether a node was created for one that is lost, and is still needed for the repair.
fn is_successor(draft: &Draft, id: NodeId) -> bool {
    draft
        .facts
        .predecessor(id)
        .is_some_and(|old| draft.facts.nodes[&old].offline && draft.facts.is_member(old))
}

/// Whether the pod of a new node could take the machine or the quota that a voter's pod needs. False for a voter that
/// is being replaced, because its groups need the new node more.
fn competes(draft: &Draft, new: NodeId, voter: NodeId) -> bool {
    let facts = draft.facts;
    let node = &facts.nodes[&voter];
    // After a loss of the status, the members of the groups are unknown until their nodes run.
    let may_vote = facts.is_member(voter) || !node.new && !facts.cluster.identity.bootstrapped;
    let comes_first = node.new && is_successor(draft, voter) && !is_successor(draft, new);
    if !(may_vote || comes_first) || node.lost || node.offline {
        return false;
    }
    let zones = facts.zone_of(new).zip(facts.zone_of(voter));
    let are_apart =
        facts.cluster.scheduling.are_pods_pinned && zones.is_some_and(|(one, other)| one != other);
    match pod(draft, voter) {
        // Zones do not matter here, because a resource quota applies to all of them.
        None => true,
        // A pod on a machine without contact frees nothing.
        Some(pod) if pod.terminating => pod.process != Process::Unknown,
        Some(pod) => pod.unplaced_since.is_some() && !are_apart && facts.class_swap() != Some((voter, new)),
    }
}

fn may_return(draft: &Draft, id: NodeId, is_optional: bool) -> bool {
    let now = draft.cluster().now;
    match draft.memory.withdrawn.get(&id) {
        Some(Withdrawal::ForVoter { until, .. }) => now >= *until,
        Some(Withdrawal::NoMachine { until }) if is_optional => {
            now >= *until && headroom::node_demand(draft, &[id]).is_some()
        }
        Some(Withdrawal::NoMachine { .. }) | None => true,
    }
}
