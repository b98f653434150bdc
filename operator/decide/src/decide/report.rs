//! Derives from a finished draft the status of the cluster, its nodes and groups, and the disruption budget.

use crate::conditions;
use crate::decision::{Decision, GroupCounts, NodeState, NodeStatus};
use crate::draft::Draft;
use crate::facts::{GroupFacts, Health, NodeFacts};
use crate::observed::NodeId;
use crate::ops::shared::moves;
use crate::planted::{Mistake, has};
use std::collections::BTreeMap;

/// Maximum number of unhealthy groups that the status names.
const NAMED: usize = 32;

/// Makes the decision.
pub fn conclude(mut draft: Draft) -> Decision {
    let operation = draft.operation();
    let groups = count_groups(&draft);
    Decision {
        conditions: conditions::all(&draft, operation.as_ref(), &groups),
        operation,
        min_available: min_available(&draft),
        moves: moves::statuses(&draft),
        nodes: node_statuses(&draft),
        groups,
        steps: draft.steps,
        refused: draft.refused,
        events: draft.events,
        rebalances: draft.rebalances,
        recoveries: draft.recoveries,
        keyspaces: draft.keyspaces,
        memory: draft.memory,
    }
}

/// How many pods must stay ready after an eviction: all but one, or all while a node or group is unhealthy although
/// every pod is ready. While a pod is not ready, this number prevents the eviction of the others but not of that one.
/// `None` for a cluster of one node, which could otherwise never be evicted.
///
/// The number does not depend on which pods exist at the moment: until an evicted pod is back, no other one may be
/// evicted, even if the operator does not run.
fn min_available(draft: &Draft) -> Option<u32> {
    let is_ready = |id: &NodeId| {
        let pod = draft.cluster().nodes[id].pod.as_ref();
        pod.is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating)
    };
    // The pod of a node that has lost its disk can be ready, and then Kubernetes counts it.
    let counts = |(id, node): &(&NodeId, &NodeFacts)| !node.lost || is_ready(id);
    let counted: Vec<NodeId> = draft.facts.nodes.iter().filter(counts).map(|(id, _)| *id).collect();
    if counted.len().max(draft.cluster().policy.nodes as usize) <= 1 {
        return None;
    }
    // A group that grows from two voters to three needs both of them.
    let is_whole = |group: &GroupFacts| {
        let voters = group.leader.map_or(0, |leader| leader.config.voters.len());
        group.health == Health::Healthy && voters != 2
    };
    let whole = draft.facts.groups.values().all(is_whole) && draft.facts.down().next().is_none();
    let one_may_go = whole || !counted.iter().all(is_ready) || has(Mistake::BudgetRegardless);
    Some((counted.len() as u32).saturating_sub(u32::from(one_may_go)))
}

fn count_groups(draft: &Draft) -> GroupCounts {
    let groups = &draft.facts.groups;
    let count =
        |wanted: fn(Health) -> bool| groups.values().filter(|group| wanted(group.health)).count() as u32;
    GroupCounts {
        total: groups.len() as u32
            + draft.cluster().policy.groups.saturating_sub(draft.cluster().identity.groups),
        healthy: count(|health| health == Health::Healthy),
        under_replicated: count(|health| health == Health::Degraded),
        without_quorum: draft
            .facts
            .without_leader()
            .filter(|(id, _)| !draft.facts.may_serve_unheard(*id))
            .count() as u32,
        misplaced: draft.board().misplaced().count() as u32,
        unhealthy: groups
            .iter()
            .filter(|(_, group)| group.health != Health::Healthy)
            .map(|(id, _)| *id)
            .take(NAMED)
            .collect(),
    }
}

fn node_statuses(draft: &Draft) -> BTreeMap<NodeId, NodeStatus> {
    let mut statuses: BTreeMap<NodeId, NodeStatus> = draft
        .facts
        .nodes
        .keys()
        .map(|id| (*id, NodeStatus { state: state(draft, *id), voters: 0, learners: 0, leaders: 0 }))
        .collect();
    for leader in draft.facts.groups.values().filter_map(|group| group.leader) {
        for voter in &leader.config.voters {
            statuses.entry(*voter).and_modify(|status| status.voters += 1);
        }
        for learner in &leader.config.learners {
            statuses.entry(*learner).and_modify(|status| status.learners += 1);
        }
        statuses.entry(leader.node).and_modify(|status| status.leaders += 1);
    }
    statuses
}

fn state(draft: &Draft, id: NodeId) -> NodeState {
    let node = &draft.facts.nodes[&id];
    let recorded =
        draft.cluster().nodes[&id].object.as_ref().and_then(|object| object.recorded.incarnation.as_ref());
    match node {
        node if node.lost => NodeState::Lost,
        node if node.offline && draft.facts.is_named(id) => NodeState::Draining,
        node if node.offline => NodeState::Drained,
        node if node.serving => NodeState::Serving,
        _ if recorded.is_none() => NodeState::Joining,
        _ => NodeState::Down,
    }
}
