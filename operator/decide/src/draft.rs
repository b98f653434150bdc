//! A decision under construction: the operations add their steps to it.

use crate::decision::{Event, Operation, OperationKind, ProblemKind};
use crate::facts::Facts;
use crate::invariant::{self, Violation};
use crate::memory::Memory;
use crate::observed::{Cluster, NodeId};
use crate::ops::{Activity, OperationState};
use crate::placement::Planner;
use crate::rebalance::RebalanceStatus;
use crate::recovery::RecoveryStatus;
use crate::step::Step;
use std::collections::BTreeMap;

/// The facts that operations read, and the decision that they write.
pub struct Draft<'a> {
    /// Facts about the observed cluster.
    pub facts: &'a Facts<'a>,
    /// The state to pass to the next reconcile.
    pub memory: Memory,
    /// Steps that passed all invariants.
    pub steps: Vec<Step>,
    /// Steps that would have broken an invariant.
    pub refused: Vec<(Step, Violation)>,
    /// Kubernetes events for the users of the cluster.
    pub events: Vec<Event>,
    /// Problems that only the user can resolve, for the conditions.
    pub problems: BTreeMap<ProblemKind, String>,
    /// The number of moves that would balance the replicas, if that was computed.
    pub unbalanced: Option<u32>,
    /// Whether the cluster needs another node.
    pub headroom: HeadroomCheck,
    /// New status of the rebalance objects.
    pub rebalances: BTreeMap<String, RebalanceStatus>,
    /// The new status of the recoveries that have not completed before.
    pub recoveries: BTreeMap<String, RecoveryStatus>,
    /// Why a keyspace is not yet ready or destroyed, by name.
    pub keyspaces: BTreeMap<String, String>,
    /// The first work that is due, but that no operation can begin, and why.
    pub postponed: Option<String>,
    activity: Option<Activity>,
    is_busy: bool,
}

/// Whether the nodes that have joined are enough for the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeadroomCheck {
    /// The capacity was not checked, or the sizes of some groups are unknown.
    Unknown,
    /// Another node would not help.
    Enough,
    /// Another node is needed, for this reason.
    Short(String),
}

impl<'a> Draft<'a> {
    pub fn new(facts: &'a Facts<'a>) -> Draft<'a> {
        let mut memory = facts.cluster.memory.clone();
        if facts.is_unstable() {
            memory.last_fault = Some(facts.cluster.now);
        }
        memory.failed_learners.expire(facts.cluster.now);
        memory.headroom =
            facts.placement_input.nodes.iter().map(|(id, node_input)| (*id, node_input.headroom)).collect();
        Draft {
            facts,
            memory,
            steps: Vec::new(),
            refused: Vec::new(),
            events: Vec::new(),
            problems: BTreeMap::new(),
            unbalanced: None,
            headroom: HeadroomCheck::Unknown,
            rebalances: BTreeMap::new(),
            recoveries: BTreeMap::new(),
            keyspaces: BTreeMap::new(),
            postponed: None,
            activity: None,
            is_busy: false,
        }
    }

    pub fn cluster(&self) -> &'a Cluster {
        self.facts.cluster
    }

    /// Adds a step, unless it would break an invariant. Returns whether it was added.
    pub fn take(&mut self, step: Step) -> bool {
        match invariant::check(self.cluster(), &self.steps, &step) {
            Ok(()) => {
                // Drop the creation of this node's claim and pod. If a quota refused either, the executor would skip
                // all later steps for the node, including this one.
                if let Step::SetOffline { node, offline: true } = step {
                    self.steps
                        .retain(|it| *it != Step::CreateVolume { node } && *it != Step::CreatePod { node });
                }
                self.steps.push(step);
                true
            }
            Err(violation) => {
                self.refused.push((step, violation));
                false
            }
        }
    }

    /// Adds the only step of an operation. The operation is then working, or blocked if an invariant forbids the step.
    pub fn begin(&mut self, kind: OperationKind, text: impl Into<String>, step: Step) -> OperationState {
        if self.take(step) {
            OperationState::working(kind, text)
        } else {
            OperationState::blocked(kind, text, "a state in which this is safe")
        }
    }

    /// Records the state of an operation. If `holds` is set, less urgent operations wait while it works.
    pub fn record(&mut self, state: OperationState, holds: bool) {
        match state {
            OperationState::Idle => {}
            // Of several operations that need the user for the same reason, the last one is named.
            OperationState::NeedsUser(problem, text) => {
                self.warn(problem.reason(), text.clone());
                self.problems.insert(problem, text);
            }
            OperationState::Blocked(activity) => drop(self.activity.get_or_insert(activity)),
            OperationState::Working(activity) => {
                self.activity.get_or_insert(activity);
                self.is_busy |= holds;
            }
        }
    }

    /// Whether a more urgent operation works, for which others have to wait.
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Whether the members of a group are changing, or are about to.
    pub fn is_moving(&self) -> bool {
        let mut groups = self.facts.groups.values();
        !self.memory.moves.is_empty() || groups.any(|group| group.leader.is_some() && !group.is_at_rest())
    }

    /// Whether there has been no fault for the specified time.
    pub fn is_calm(&self) -> bool {
        let facts = self.facts;
        let cluster = self.cluster();
        let is_rested = self
            .memory
            .last_fault
            .is_none_or(|at| cluster.now >= at + cluster.policy.grace(cluster.policy.rebalance.calm));
        is_rested && !facts.is_unstable() && facts.former_members.is_empty()
    }

    /// Adds an event of type `Normal`.
    pub fn announce(&mut self, reason: &'static str, note: impl Into<String>) {
        self.events.push(Event { reason, note: note.into(), warning: false });
    }

    /// Adds a warning.
    pub fn warn(&mut self, reason: &'static str, note: impl Into<String>) {
        self.events.push(Event { reason, note: note.into(), warning: true });
    }

    /// Adds a warning that also appears in the conditions. They show the first warning of each kind.
    pub fn raise(&mut self, problem: ProblemKind, text: String) {
        self.warn(problem.reason(), text.clone());
        self.problems.entry(problem).or_insert(text);
    }

    /// Records work that is due but cannot begin. It blocks nothing, and is reported only if it stalls.
    pub fn postpone(&mut self, work: impl Into<String>, waiting_for: &str) {
        self.postponed.get_or_insert_with(|| format!("{}; waiting for {waiting_for}", work.into()));
    }

    /// Records what a keyspace waits for.
    pub fn keyspace_waits(&mut self, name: &str, what: &str) {
        self.keyspaces.insert(name.to_owned(), format!("waiting for {what}"));
    }

    /// A planner for the cluster as it will be after all moves that are decided so far.
    pub fn planner(&self) -> Planner {
        Planner::new(&self.facts.after_moves(&self.memory))
    }

    /// The first working or blocked operation, with the time of its last progress.
    pub fn operation(&mut self) -> Option<Operation> {
        let Some(Activity { kind, step, waiting_for }) = self.activity.take() else {
            self.memory.waiting = None;
            return None;
        };
        let point = format!("{kind:?}/{step}/{waiting_for}");
        let since = match &self.memory.waiting {
            Some((before, since)) if *before == point => *since,
            _ => self.cluster().now,
        };
        self.memory.waiting = Some((point, since));
        Some(Operation { kind, step, waiting_for, since })
    }

    /// When the last reconcile's operation last made progress, if it is of this kind.
    pub fn waiting_since(&self, kind: OperationKind) -> u64 {
        let same = |point: &&(String, u64)| point.0.starts_with(&format!("{kind:?}/"));
        self.memory.waiting.as_ref().filter(same).map_or(self.cluster().now, |point| point.1)
    }
}

/// Ids as text: `1, 2, 3`, at most eight.
pub fn list(ids: impl IntoIterator<Item = impl ToString>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    match ids.len() {
        0..=8 => ids.join(", "),
        more => format!("{} and {} more", ids[..8].join(", "), more - 8),
    }
}

/// `node 1`, `nodes 1, 2`.
pub fn nodes(ids: impl IntoIterator<Item = NodeId>) -> String {
    let ids: Vec<NodeId> = ids.into_iter().collect();
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, list(ids))
}
