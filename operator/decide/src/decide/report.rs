//! Derives from a finished draft the status of the cluster, its nodes and groups, and the disruption budget.

use super::{budget, progress};
use crate::conditions::{self, Summary};
use crate::decision::{Decision, GroupCounts, NodeState, NodeStatus};
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::shared::moves;
use std::collections::BTreeMap;

/// Maximum number of unhealthy groups that the status names.
const NAMED: usize = 32;

/// Turns a finished draft into the decision.
pub fn conclude(mut draft: Draft) -> Decision {
    let groups = count_groups(&draft);
    let operation = draft.operation();
    let mut summary = Summary::of(&draft, operation, &groups);
    summary.is_stalled = progress::watch(&mut draft, summary.operation.as_ref(), summary.unready());
    Decision {
        conditions: conditions::all(&draft, &summary, &groups),
        operation: summary.operation,
        min_available: budget::min_available(draft.facts),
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

fn count_groups(draft: &Draft) -> GroupCounts {
    let groups = &draft.facts.groups;
    let replicas = draft.cluster().policy.replicas;
    let lacking = groups.iter().filter(|(_, group)| !group.is_fully_replicated(replicas));
    let identity = &draft.cluster().identity;
    let made = if identity.bootstrapped { identity.groups } else { 0 };
    GroupCounts {
        total: groups.len() as u32 + draft.cluster().policy.groups.saturating_sub(made),
        healthy: (groups.len() - lacking.clone().count()) as u32,
        under_replicated: lacking.clone().filter(|(_, group)| group.leader.is_some()).count() as u32,
        without_quorum: draft
            .facts
            .without_leader()
            .filter(|(id, _)| !draft.facts.may_serve_unheard(*id))
            .count() as u32,
        misplaced: draft.planner().misplaced().count() as u32,
        unhealthy: lacking.map(|(id, _)| *id).take(NAMED).collect(),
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
        node if node.offline && draft.facts.is_member(id) => NodeState::Draining,
        node if node.offline => NodeState::Drained,
        node if node.serving => NodeState::Serving,
        _ if recorded.is_none() => NodeState::Joining,
        _ => NodeState::Down,
    }
}
