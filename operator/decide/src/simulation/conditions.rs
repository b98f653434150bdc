//! Checks the conditions of every decision against the true state, and against each other.

use super::world::World;
use crate::decision::{Decision, Truth};
use crate::observed::{GroupId, NodeId};
use dtkv_client::keyspace::CATALOG_GROUP;

impl World {
    /// Records a violation for every condition that is untrue.
    pub fn check_conditions(&mut self, decision: &Decision) {
        let find = |kind: &str| decision.conditions.iter().find(|condition| condition.kind == kind);
        let is = |kind: &str, status: Truth| find(kind).is_some_and(|condition| condition.status == status);
        let has_reason =
            |kind: &str, reason: &str| find(kind).is_some_and(|condition| condition.reason == reason);
        let is_ready = is("Ready", Truth::True);
        let numbered = || (1..=self.identity.groups).filter(|id| self.groups.contains_key(id));
        let has_replicas =
            |id: GroupId| self.groups[&id].config.voters.len() == self.policy.replicas as usize;
        let is_full = |node: &NodeId| self.answers(*node) && self.is_full(*node);
        let mut data = self.in_use().filter(|(id, _)| **id != CATALOG_GROUP);
        let takes_writes = data.any(|(_, group)| !group.config.voters.iter().any(is_full));
        drop(data);
        let has_new_node =
            self.objects.values().any(|it| !it.offline && it.addition.is_some_and(|it| !it.has_joined));
        let rules = [
            (
                "available without a quorum",
                is("Available", Truth::True) && !numbered().all(|id| self.has_quorum(id)),
            ),
            ("ready, but not available", is_ready && !is("Available", Truth::True)),
            ("ready with other replicas", is_ready && !numbered().all(has_replicas)),
            ("ready with too few nodes", is_ready && self.objects.len() < self.policy.nodes as usize),
            ("ready without writes", is_ready && !takes_writes),
            ("ready and stalled", is_ready && is("Stalled", Truth::True)),
            ("stalled and progressing", is("Stalled", Truth::True) && is("Progressing", Truth::True)),
            ("stalled in a pause", self.policy.paused && is("Stalled", Truth::True)),
            ("stable, but not ready", has_reason("Progressing", "Stable") && !is_ready),
            ("stable and degraded", has_reason("Progressing", "Stable") && is("Degraded", Truth::True)),
            ("sound without an answer", is("Degraded", Truth::False) && is("Available", Truth::Unknown)),
            ("room is known in a pause", self.policy.paused && !is("NodeNeeded", Truth::Unknown)),
            ("asks for a node beside a new one", has_reason("NodeNeeded", "MaxNodesReached") && has_new_node),
        ];
        for (what, is_broken) in rules {
            self.history.require(!is_broken, || format!("{what}: {:?}", decision.conditions));
        }
    }
}
