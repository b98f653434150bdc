//! Replaces pods of an older revision whose processes do not start, one at a time. That is always safe, and a mistake
//! in that revision may be the reason why a group has no quorum.
//!
//! Pods that are merely not ready stay: their machines may be cut off from Kubernetes only.

use crate::decision::OperationKind::RollOut;
use crate::draft::Draft;
use crate::observed::{NodeId, Process, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::pods::{is_outdated, pod, restart};
use crate::step::{PodDeletion, Step};

/// How long a pod of an older revision may take to start its process.
const BROKEN_AFTER: Seconds = 30;

pub fn run(draft: &mut Draft) -> OperationState {
    if !draft.cluster().policy.upgrade.automatic {
        return OperationState::Idle;
    }
    let now = draft.cluster().now;
    let grace = draft.cluster().policy.grace(BROKEN_AFTER);
    let broken = |id: &NodeId| {
        let node = &draft.cluster().nodes[id];
        let pod = node.pod.as_ref().filter(|pod| !pod.terminating);
        let pod = pod.filter(|pod| pod.process == Process::Absent || draft.facts.nodes[id].new);
        let old = pod.is_some_and(|pod| is_outdated(draft, pod) && now >= pod.created + grace);
        let is_left_alone = draft.facts.keeps_its_pod(*id) || draft.memory.withdrawn.contains_key(id);
        old && node.store.answer().is_none() && !is_left_alone
    };
    let Some(node) = draft.facts.nodes.keys().copied().find(broken) else { return OperationState::Idle };
    let text = format!("replace the pod of node {node}, which does not start");
    match pod(draft, node).filter(|pod| pod.process != Process::Absent) {
        // No rollout reaches a new node that runs without answering.
        Some(pod) => draft.begin(
            RollOut,
            text,
            Step::DeletePod { node, uid: pod.uid.clone(), why: PodDeletion::Withdrawn },
        ),
        None => restart(draft, node, text),
    }
}

#[cfg(test)]
mod tests {
    use crate::simulation::{Event, converged, events, policy, run};

    #[test]
    fn a_new_node_that_runs_without_answering_gets_the_corrected_template() {
        let (mut world, mut operator) = converged(policy(3, 4, 3));
        world.policy.nodes = 4;
        world.unreachable.insert(4, u64::MAX);
        events(&mut world, &mut operator, 20);
        world.policy.revision = "corrected".into();
        events(&mut world, &mut operator, 100);
        assert!(world.pods.values().all(|pod| pod.revision == "corrected"), "{:?}", world.pods);
    }

    #[test]
    fn pods_stay_while_only_kubernetes_has_lost_contact() {
        let apart = [Event::Apart(0, 200, true), Event::Apart(1, 200, true), Event::Revision(true)];
        let waits = [Event::Wait(30), Event::Wait(39), Event::Wait(39)];
        let events: Vec<Event> = waits[..1].iter().chain(&apart).chain(&waits[1..]).cloned().collect();
        run(policy(3, 6, 3), 0, 7, &events);
    }
}
