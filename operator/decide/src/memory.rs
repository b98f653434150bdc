//! Soft state that an operator keeps from one reconcile to the next. It can be lost at any time, which causes a delay
//! but never a wrong step.

use crate::observed::{GroupId, NodeId, Seconds};
use dtkv_client::v1::Headroom;
use dtkv_planner::{FailedLearners, membership};
use std::collections::{BTreeMap, BTreeSet};

/// The caller keeps this between two calls of [`crate::decide::decide`], which returns the updated version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Moves in progress, by group.
    pub moves: BTreeMap<GroupId, MoveRecord>,
    /// Nodes that a group failed to move to, and until when they are not tried again.
    pub failed_learners: FailedLearners,
    /// The headroom of each node with which the last reconcile has planned.
    pub headroom: BTreeMap<NodeId, Headroom>,
    /// When each node went down.
    pub down_since: BTreeMap<NodeId, Seconds>,
    /// When each node was last asked to hand over its leaderships.
    pub evictions: BTreeMap<NodeId, Seconds>,
    /// When the eviction of each node's leaders began.
    pub evicting_since: BTreeMap<NodeId, Seconds>,
    /// The number of replicas on a draining node, and when it last changed.
    pub drains: BTreeMap<NodeId, (u32, Seconds)>,
    /// The current operation with its step, and when they last changed.
    pub waiting: Option<(String, Seconds)>,
    /// The progress of unfinished work; `None` without any.
    pub progress: Option<Progress>,
    /// When a node or group was last unhealthy.
    pub last_fault: Option<Seconds>,
    /// How often the operator tried to record a node's zone, and when it last did.
    pub zones: BTreeMap<NodeId, (u32, Seconds)>,
    /// When each empty node got a volume in a zone where its pod cannot run.
    pub stranded: BTreeMap<NodeId, Seconds>,
    /// Zones that were tried for empty nodes whose pods find no machine.
    pub unplaced: BTreeMap<NodeId, Tries>,
    /// New nodes that get no pod at present.
    pub withdrawn: BTreeMap<NodeId, Withdrawal>,
    /// When the leadership of a group was last handed over for balance.
    pub transfers: BTreeMap<GroupId, Seconds>,
}

/// When unfinished work last made progress. The status has a copy, so that a new operator does not begin again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Hashes of the last states that the work has reached, the newest last.
    pub reached: Vec<u64>,
    /// When the work reached the newest state.
    pub since: Seconds,
    /// The condition `Stalled` is not set before this time, because the cluster was ready or nothing worked on it.
    pub grace_until: Seconds,
}

/// Why a new node gets no pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// The node's pod could take the machine or the quota that a voter needs.
    ForVoter {
        voter: NodeId,
        /// The withdrawal lasts at least until this time.
        until: Seconds,
    },
    /// The node's pod has waited too long for a machine.
    NoMachine {
        /// From this time on the pod is tried again, if the node is still needed.
        until: Seconds,
    },
}

/// Zones that were tried for a pod that finds no machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tries {
    pub count: u32,
    /// Time of the last try.
    pub last: Seconds,
    /// The zones that had no machine for the pod, in the current round.
    pub zones: BTreeSet<String>,
}

/// The record of one replica's move in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveRecord {
    /// The node that gets a replica.
    pub add: NodeId,
    /// The node that loses its replica; none if the group only grows.
    pub remove: Option<NodeId>,
    /// The reason, which decides whether the move is still needed.
    pub reason: MoveReason,
    /// When the move began.
    pub since: Seconds,
    /// The number of voters that the group has afterwards.
    pub voters: usize,
    /// The headroom of the node that gets a replica, when the move began.
    pub headroom: Headroom,
    /// How far the new replica has come.
    pub progress: membership::Progress,
}

/// Why a replica moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    /// A voter is lost or does not serve.
    Repair,
    /// A voter does not fit into the memory of its node.
    Unloaded,
    /// The node is being drained or removed.
    Drain,
    /// The group's zones break the placement rule.
    Zones,
    /// The loads of nodes differ too much.
    Balance,
    /// The group needs more voters.
    Resize,
    /// The operator found a learner and does not know its purpose.
    Found,
}
