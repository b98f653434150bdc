//! Rebalance objects: plans that a user reviews and approves by their hash.

use crate::observed::{GroupId, NodeId, Seconds};

/// A `DtKvRebalance` object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rebalance {
    /// When the object was created; older ones run first.
    pub created: Seconds,
    pub mode: Scope,
    /// The nodes that the mode refers to; empty for all.
    pub nodes: Vec<NodeId>,
    /// The rebalance runs without approval.
    pub automatic: bool,
    /// Hash of the approved proposal.
    pub approved: Option<String>,
    /// The user has asked to stop the rebalance.
    pub stop: bool,
    /// Moves at a time; by default as many as the cluster's specification allows.
    pub moves: Option<u32>,
    pub status: RebalanceStatus,
}

/// What a rebalance may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Scope {
    /// Everything.
    #[default]
    Full,
    /// Replicas to the named nodes.
    AddNodes,
    /// Replicas away from the named nodes.
    RemoveNodes,
    /// Leaders only.
    LeadersOnly,
    /// Replicas of groups whose zones break the placement rule.
    ZoneRepair,
}

/// The progress of a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Phase {
    /// No proposal yet.
    #[default]
    Pending,
    /// A proposal waits for its approval.
    ProposalReady,
    /// The approved proposal is being carried out.
    Running,
    /// The user has stopped the rebalance.
    Stopped,
    /// Nothing is left to move.
    Completed,
    /// The rebalance cannot be done.
    Failed,
}

impl Phase {
    /// Whether the rebalance has ended.
    pub fn is_final(self) -> bool {
        matches!(self, Phase::Stopped | Phase::Completed | Phase::Failed)
    }
}

/// The status of a rebalance.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RebalanceStatus {
    pub phase: Phase,
    pub proposal: Option<Proposal>,
    /// Moves and transfers that have begun.
    pub done: u32,
    /// Moves and transfers of the proposal that runs.
    pub total: u32,
    /// Why the rebalance has failed, or what it waits for.
    pub message: String,
}

impl Eq for RebalanceStatus {}

/// A plan, in figures.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Proposal {
    /// Identifies the result: equal for plans in which each node loses and gets as much.
    pub hash: String,
    /// Replicas that move.
    pub moves: u32,
    /// Leaderships that are handed over.
    pub transfers: u32,
    /// Bytes that are copied.
    pub bytes: u64,
    /// Imbalance of the replicas now, as the planner's cost.
    pub imbalance_before: f64,
    /// The cost after the last move.
    pub imbalance_after: f64,
    /// The first moves and transfers, which the object shows.
    pub first: Vec<Planned>,
}

/// A replica or a leadership that moves from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planned {
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
    /// Only the leadership moves.
    pub leader_only: bool,
}
