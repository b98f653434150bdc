//! Replaces pods of an older revision whose processes do not start, one at a time. That is always safe, and a mistake
//! in that revision may be the reason why a group has no quorum.
//!
//! Pods that are merely not ready stay: their machines may be cut off from Kubernetes only.

use crate::draft::Draft;
use crate::observed::{NodeId, Process, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::pods::{is_outdated, restart};

/// How long a pod of an older revision may take to start its process.
const BROKEN_AFTER: Seconds = 30;

pub fn run(draft: &mut Draft) -> OperationState {
    if !draft.cluster().policy.upgrade.automatic {
        return OperationState::Idle;
    }
    let (now, grace) = (draft.cluster().now, draft.cluster().policy.grace(BROKEN_AFTER));
    let broken = |id: &NodeId| {
        let node = &draft.cluster().nodes[id];
        let pod = node.pod.as_ref().filter(|pod| !pod.terminating && pod.process == Process::Absent);
        let old = pod.is_some_and(|pod| is_outdated(draft, pod) && now >= pod.created + grace);
        let is_left_alone = draft.facts.keeps_its_pod(*id) || draft.memory.withdrawn.contains_key(id);
        old && node.store.answer().is_none() && !is_left_alone
    };
    let Some(node) = draft.facts.nodes.keys().copied().find(broken) else { return OperationState::Idle };
    restart(draft, node, format!("replace the pod of node {node}, which does not start"))
}

#[cfg(test)]
mod tests {
    use crate::simulation::{Event, policy, run};

    #[test]
    fn pods_stay_while_only_kubernetes_has_lost_contact() {
        let apart = [Event::Apart(0, 200, true), Event::Apart(1, 200, true), Event::Revision(true)];
        let waits = [Event::Wait(30), Event::Wait(39), Event::Wait(39)];
        let events: Vec<Event> = waits[..1].iter().chain(&apart).chain(&waits[1..]).cloned().collect();
        run(policy(3, 6, 3), 0, 7, &events);
    }
}
