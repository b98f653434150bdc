//! Nodes that have never joined. They have no data, so their pods may be preempted for those of voters.

use super::pods::pod;
use crate::draft::Draft;
use crate::memory::Withdrawal;
use crate::observed::{NodeId, Seconds};
use crate::planted::{Mistake, has};
use crate::step::{PodDeletion, Step};

/// A pod stays withdrawn for this long for a restart or a successor, which is enough for the next reconcile to see
/// either.
pub const HAND_OFF: Seconds = 10;

/// Whether a new node waits for a machine, or has given up waiting.
pub fn lacks_machine(draft: &Draft, id: NodeId) -> bool {
    let has_given_up = matches!(draft.memory.withdrawn.get(&id), Some(Withdrawal::NoMachine { .. }));
    draft.facts.nodes[&id].new
        && (has_given_up || pod(draft, id).is_some_and(|pod| pod.unplaced_since.is_some()))
}

/// Deletes the pod of a new node, and keeps `maintain_nodes` from creating another. Returns whether it had one.
pub fn withdraw(draft: &mut Draft, id: NodeId, withdrawal: Withdrawal) -> bool {
    let is_for_voter = matches!(withdrawal, Withdrawal::ForVoter { .. });
    if is_for_voter && has(Mistake::NewNodesCompete) {
        return false;
    }
    // A voter's restart does not shorten the back-off of a node without a machine.
    let known = draft.memory.withdrawn.entry(id).or_insert(withdrawal);
    if !is_for_voter || matches!(known, Withdrawal::ForVoter { .. }) {
        *known = withdrawal;
    }
    let Some(pod) = pod(draft, id).filter(|pod| !pod.terminating) else { return false };
    let step = Step::DeletePod { node: id, uid: pod.uid.clone(), why: PodDeletion::Withdrawn };
    if !draft.steps.contains(&step) && draft.take(step) {
        draft.announce(
            "NodeWithdrawn",
            format!("the pod of the new node {id} is withdrawn, {}", explain(withdrawal)),
        );
    }
    true
}

/// Withdraws all new nodes before a voter gives up its pod. Returns whether none of them has a pod any more.
pub fn preempt_new_nodes_for(draft: &mut Draft, voter: NodeId) -> bool {
    let withdrawal = Withdrawal::ForVoter { voter, until: draft.cluster().now + HAND_OFF };
    let mut is_clear = true;
    for id in draft.facts.preemptible_nodes() {
        is_clear &= !withdraw(draft, id, withdrawal);
    }
    is_clear && !draft.steps.iter().any(|step| matches!(step, Step::CreatePod { .. }))
}

/// The reason for a withdrawal, as the end of a sentence.
pub fn explain(withdrawal: Withdrawal) -> String {
    match withdrawal {
        Withdrawal::ForVoter { voter, .. } => format!("because node {voter} needs a machine first"),
        Withdrawal::NoMachine { .. } => "because no machine took it; it is tried again later".to_owned(),
    }
}
