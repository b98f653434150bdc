//! Moves of replicas: which ones may begin, and how the status shows them.

use super::members;
use crate::decision::{MovePhase, MoveStatus, OperationKind};
use crate::draft::Draft;
use crate::facts::{GroupFacts, Health};
use crate::memory::{MoveReason, MoveRecord};
use crate::observed::{GroupId, Leader, NodeId};
use crate::placement::membership::{Goal, Learner, Next, Progress};
use std::collections::BTreeMap;

/// Whether all replicas must leave a node: it is drained or removed, or does not exist any more.
pub fn must_go(draft: &Draft, node: NodeId) -> bool {
    draft.facts.nodes.get(&node).is_none_or(|facts| facts.offline)
}

/// Why replicas leave a node that is to have none.
pub fn reason_to_leave(draft: &Draft, node: NodeId) -> MoveReason {
    match draft.facts.nodes.get(&node) {
        Some(facts) if facts.is_sound() => MoveReason::Drain,
        _ => MoveReason::Repair,
    }
}

/// The operation that the status shows for a move.
pub fn kind_of(reason: MoveReason) -> OperationKind {
    match reason {
        MoveReason::Repair | MoveReason::Unloaded => OperationKind::Repair,
        MoveReason::Drain => OperationKind::Drain,
        MoveReason::Zones => OperationKind::Zones,
        MoveReason::Balance => OperationKind::Balance,
        MoveReason::Resize => OperationKind::Resize,
        MoveReason::Found => OperationKind::Move,
    }
}

/// The concurrency limit for moves: how many may still begin, in total and for each node.
pub struct Budget {
    moves: u32,
    per_node: u32,
    into: BTreeMap<NodeId, u32>,
    out_of: BTreeMap<NodeId, u32>,
}

impl Budget {
    /// The budget that remains of `moves` after the moves in progress.
    pub fn of(draft: &Draft, moves: u32) -> Budget {
        let per_node = draft.cluster().policy.rebalance.moves_per_node.max(1);
        let mut budget =
            Budget { moves: moves.max(1), per_node, into: BTreeMap::new(), out_of: BTreeMap::new() };
        for (id, group) in &draft.facts.groups {
            let note = draft.memory.moves.get(id);
            let learners = group.leader.map_or(0, |leader| leader.config.learners.len());
            if note.is_none() && learners == 0 {
                continue;
            }
            budget.moves = budget.moves.saturating_sub(1);
            let learning = group.leader.into_iter().flat_map(|leader| leader.config.learners.iter().copied());
            let not_yet_added = if learners == 0 { note.map(|note| note.add) } else { None };
            for node in learning.chain(not_yet_added) {
                *budget.into.entry(node).or_default() += 1;
            }
            if let Some(from) = note.and_then(|note| note.remove) {
                *budget.out_of.entry(from).or_default() += 1;
            }
        }
        for (id, note) in &draft.memory.moves {
            if !draft.facts.groups.contains_key(id) {
                *budget.into.entry(note.add).or_default() += 1;
            }
        }
        budget
    }

    /// Whether no more moves may begin.
    pub fn is_spent(&self) -> bool {
        self.moves == 0
    }

    /// Whether a node has reached its limit of incoming moves.
    pub fn is_full(&self, node: NodeId) -> bool {
        self.into.get(&node).copied().unwrap_or_default() >= self.per_node
    }

    fn gives_enough(&self, node: NodeId) -> bool {
        self.out_of.get(&node).copied().unwrap_or_default() >= self.per_node
    }

    fn spend(&mut self, add: NodeId, remove: Option<NodeId>) {
        self.moves = self.moves.saturating_sub(1);
        *self.into.entry(add).or_default() += 1;
        if let Some(remove) = remove {
            *self.out_of.entry(remove).or_default() += 1;
        }
    }
}

/// Begins a move, if the budget allows it and nothing is in the way. Returns whether it has.
pub fn begin(
    draft: &mut Draft,
    budget: &mut Budget,
    group: GroupId,
    add: NodeId,
    remove: Option<NodeId>,
    reason: MoveReason,
) -> bool {
    let facts = draft.facts;
    let Some(known) = facts.groups.get(&group) else { return false };
    let serves = remove.is_some_and(|node| facts.nodes.get(&node).is_some_and(|facts| facts.serving));
    let too_many = budget.is_spent()
        || budget.is_full(add)
        || (serves && remove.is_some_and(|node| budget.gives_enough(node)));
    if too_many || obstacle(draft, group, known, remove, reason).is_some() {
        return false;
    }
    let Some(leader) = known.leader else { return false };
    let note = new_move(draft, leader, add, remove, reason);
    let first = members::next(draft, known, leader, goal(&note), Learner::Loading);
    if !matches!(first, Next::AddLearner { .. }) || !members::take(draft, group, known, first) {
        return false;
    }
    draft.memory.moves.insert(group, note);
    budget.spend(add, remove);
    true
}

/// The record of a move that begins now.
pub fn new_move(
    draft: &Draft,
    leader: &Leader,
    add: NodeId,
    remove: Option<NodeId>,
    reason: MoveReason,
) -> MoveRecord {
    let since = draft.cluster().now;
    MoveRecord {
        add,
        remove,
        reason,
        since,
        voters: leader.config.voters.len() + usize::from(remove.is_none()),
        headroom: draft.memory.headroom.get(&add).copied().unwrap_or_default(),
        progress: Progress::new(since * 1_000),
    }
}

/// The goal of a move, for the planner.
pub fn goal(note: &MoveRecord) -> Goal {
    Goal { add: Some(note.add), remove: note.remove, voters: note.voters }
}

/// The reason why a replica of a group cannot move now, if there is one.
pub fn obstacle(
    draft: &Draft,
    id: GroupId,
    group: &GroupFacts,
    remove: Option<NodeId>,
    reason: MoveReason,
) -> Option<&'static str> {
    let Some(leader) = group.leader else { return Some("it has no leader") };
    if group.is_disputed() {
        return Some("its replicas differ, and a person has to choose one");
    }
    if draft.memory.moves.contains_key(&id) || !group.is_at_rest() {
        return Some("its members are changing already");
    }
    let mut others = leader.config.voters.clone();
    if let Some(remove) = remove {
        others.remove(&remove);
    }
    let fine = match reason {
        MoveReason::Repair | MoveReason::Unloaded => group.has_majority(&leader.config.voters),
        MoveReason::Drain => group.healthy_of(&others) == others.len(),
        _ => group.health == Health::Healthy,
    };
    (!fine).then_some("another of its replicas is unhealthy")
}

/// Moves in progress, for the status.
pub fn statuses(draft: &Draft) -> Vec<MoveStatus> {
    let phase = |id: &GroupId, note: &MoveRecord| {
        let config = draft.facts.groups.get(id).and_then(|group| group.leader).map(|leader| &leader.config);
        match config {
            Some(config) if !config.outgoing.is_empty() => MovePhase::Change,
            Some(config) if config.learners.contains(&note.add) => MovePhase::CatchUp,
            Some(config) if config.voters.contains(&note.add) => MovePhase::Destroy,
            _ => MovePhase::AddLearner,
        }
    };
    let status = |(id, note): (&GroupId, &MoveRecord)| MoveStatus {
        group: *id,
        add: Some(note.add),
        remove: note.remove,
        phase: phase(id, note),
        reason: note.reason,
        since: note.since,
    };
    draft.memory.moves.iter().map(status).collect()
}
