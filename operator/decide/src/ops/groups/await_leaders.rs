//! Reports groups without a confirmed leader. Until all have one, operations that move replicas or stop nodes do not run.

use crate::decision::OperationKind::Frozen;
use crate::draft::{Draft, list};
use crate::facts::Health;
use crate::observed::GroupId;
use crate::ops::OperationState;

pub fn run(draft: &mut Draft) -> OperationState {
    let without: Vec<(GroupId, Health)> = draft.facts.without_leader().collect();
    let quorumless = without
        .iter()
        .filter(|(id, health)| *health != Health::Leaderless && !draft.facts.may_serve_unheard(*id));
    let quorumless: Vec<GroupId> = quorumless.map(|(id, _)| *id).collect();
    if !quorumless.is_empty() {
        let note = format!(
            "groups {} have no quorum; the operator moves, removes and restarts nothing; if volumes are lost for \
             good, see kubectl dtkv recovery --help",
            list(quorumless)
        );
        draft.warn("QuorumLost", note);
    }
    let waiting_for = if without.is_empty() {
        "the catalog of keyspaces to be readable".to_owned()
    } else {
        format!("a leader of groups {}", list(without.iter().map(|(id, _)| *id)))
    };
    OperationState::blocked(Frozen, "leave everything as it is", waiting_for)
}

#[cfg(test)]
mod tests {
    use crate::decide::decide;
    use crate::decision::Truth;
    use crate::observed::{Cluster, Reach};
    use crate::simulation::{converged, policy};

    /// Whether the event, the count and the condition report a lost quorum.
    fn alarms(cluster: &Cluster) -> [bool; 3] {
        let decision = decide(cluster);
        [
            decision.events.iter().any(|event| event.reason == "QuorumLost"),
            decision.groups.without_quorum > 0,
            decision.conditions.iter().any(|it| it.kind == "Available" && it.status == Truth::False),
        ]
    }

    #[test]
    fn ready_nodes_that_the_operator_cannot_ask_are_no_lost_quorum() {
        let (world, operator) = converged(policy(3, 1, 3));
        for a_follower_answers in [false, true] {
            let mut cluster = world.observe(operator.epoch, &Default::default());
            let group = cluster.groups.get_mut(&1).unwrap();
            let follower = group.leader.take().unwrap().node % 3 + 1;
            group.replicas.retain(|id, _| a_follower_answers && *id == follower);
            for (_, node) in cluster.nodes.iter_mut().filter(|(id, _)| !group.replicas.contains_key(id)) {
                node.store = Reach::Silent;
            }
            assert_eq!(alarms(&cluster), [false; 3]);
            cluster.nodes.values_mut().for_each(|node| node.pod.as_mut().unwrap().ready_since = None);
            assert_eq!(alarms(&cluster), [true, true, a_follower_answers]);
        }
    }
}
