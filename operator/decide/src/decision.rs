//! The result of one reconcile: the steps to take, and the content of status, events and metrics.

use crate::invariant::Violation;
use crate::memory::{Memory, MoveReason};
use crate::observed::{GroupId, NodeId, Seconds};
use crate::rebalance::RebalanceStatus;
use crate::recovery::RecoveryStatus;
use crate::step::Step;
use std::collections::BTreeMap;

/// The outcome of [`crate::decide::decide`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub operation: Option<Operation>,
    /// Steps to take now, in this order.
    pub steps: Vec<Step>,
    /// Steps that would have broken an invariant: mistakes of the operator, to be counted and logged.
    pub refused: Vec<(Step, Violation)>,
    /// Every condition of the cluster, in a fixed order.
    pub conditions: Vec<Condition>,
    /// Events for the users of the cluster. They are the same in every reconcile; the publisher sends each once.
    pub events: Vec<Event>,
    /// `minAvailable` of the disruption budget; `None` if there is to be no budget.
    pub min_available: Option<u32>,
    /// Moves in progress, for the status.
    pub moves: Vec<MoveStatus>,
    /// The state of every node that has an object.
    pub nodes: BTreeMap<NodeId, NodeStatus>,
    pub groups: GroupCounts,
    /// The new status of every rebalance object.
    pub rebalances: BTreeMap<String, RebalanceStatus>,
    /// The new status of the recoveries that have not completed before.
    pub recoveries: BTreeMap<String, RecoveryStatus>,
    /// Why a keyspace is not yet ready or destroyed, by name.
    pub keyspaces: BTreeMap<String, String>,
    /// The state to pass to the next reconcile.
    pub memory: Memory,
}

/// The current operation, as `status.operation` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Scripts may parse this.
    pub kind: OperationKind,
    /// The current step, in a few words.
    pub step: String,
    /// What has to happen before the next step; empty if it does not wait.
    pub waiting_for: String,
    /// When `step` or `waiting_for` last changed.
    pub since: Seconds,
}

/// The kinds of operations that the status shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperationKind {
    /// Nothing is changed: the cluster is paused, a group has no confirmed leader, or the user has to act.
    Frozen,
    /// The cluster is being created.
    Bootstrap,
    /// A group or a node is being repaired.
    Repair,
    /// A node is being replaced, because it is lost or has an earlier storage class.
    Replace,
    /// The members of a group change, for a reason that the operator does not know.
    Move,
    /// A node is being drained or removed.
    Drain,
    /// Nodes are being added.
    ScaleOut,
    /// New groups are being created.
    AddGroups,
    /// The number of voters of a group changes.
    Resize,
    /// Replicas move to other zones.
    Zones,
    /// Nodes restart with a new revision.
    RollOut,
    /// Replicas move for balance.
    Balance,
    /// Leaderships are handed over for balance.
    Leaders,
    /// A keyspace is being created or destroyed.
    Keyspaces,
}

impl OperationKind {
    /// The reason that the `Progressing` condition gives.
    pub fn reason(self) -> &'static str {
        match self {
            OperationKind::Frozen => "Frozen",
            OperationKind::Bootstrap => "Bootstrapping",
            OperationKind::Repair => "Repairing",
            OperationKind::Replace => "Replacing",
            OperationKind::Move => "Moving",
            OperationKind::Drain => "Draining",
            OperationKind::ScaleOut => "ScalingOut",
            OperationKind::AddGroups => "AddingGroups",
            OperationKind::Resize => "ChangingReplicas",
            OperationKind::Zones => "RepairingZones",
            OperationKind::RollOut => "RollingUpdate",
            OperationKind::Balance => "Rebalancing",
            OperationKind::Leaders => "BalancingLeaders",
            OperationKind::Keyspaces => "ChangingKeyspaces",
        }
    }
}

/// A kind of problem that only the user can resolve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// No node has its volume any more.
    AllVolumesLost,
    /// Groups cannot be placed on the existing nodes.
    CannotPlaceGroups,
    /// Volumes or nodes belong to different clusters.
    ConflictingIdentities,
    /// A node still has replicas that cannot be moved.
    DrainStalled,
    /// Volumes belong to an earlier store with the same id.
    ForeignVolumes,
    /// Several new nodes never served, so no more are created.
    NodesNeverServed,
    /// A lost node is not replaced.
    ReplacementHeld,
    /// A group lacks a working replica, and no node can take one.
    ReplicaFitsNowhere,
    /// The backup of a new cluster cannot be restored.
    RestoreFailed,
    /// A node does not hand its leaderships over before its restart, or does not recover after it.
    RolloutStalled,
    /// Nodes cannot be removed or drained.
    ScaleInBlocked,
    /// Work has made no progress for ten minutes.
    Stalled,
    /// A node cannot be replaced by one of the new storage class.
    StorageChangeBlocked,
    /// The storage class does not let a volume grow.
    VolumeCannotGrow,
    /// Volume claims with data were deleted, and last only as long as their pods.
    VolumesDeleted,
}

impl ProblemKind {
    /// The reason of the problem's event.
    pub fn reason(self) -> &'static str {
        match self {
            ProblemKind::AllVolumesLost => "AllVolumesLost",
            ProblemKind::CannotPlaceGroups => "CannotPlaceGroups",
            ProblemKind::ConflictingIdentities => "ConflictingIdentities",
            ProblemKind::DrainStalled => "DrainStalled",
            ProblemKind::ForeignVolumes => "ForeignVolumes",
            ProblemKind::NodesNeverServed => "NodesNeverServed",
            ProblemKind::ReplacementHeld => "ReplacementHeld",
            ProblemKind::ReplicaFitsNowhere => "ReplicaFitsNowhere",
            ProblemKind::RestoreFailed => "RestoreFailed",
            ProblemKind::RolloutStalled => "RolloutStalled",
            ProblemKind::ScaleInBlocked => "ScaleInBlocked",
            ProblemKind::Stalled => "Stalled",
            ProblemKind::StorageChangeBlocked => "StorageChangeBlocked",
            ProblemKind::VolumeCannotGrow => "VolumeCannotGrow",
            ProblemKind::VolumesDeleted => "VolumesDeleted",
        }
    }
}

/// A condition without its times. `lastTransitionTime` changes only with the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// `Ready`, `Available`, `Progressing`, `Degraded`, `Balanced`, `PlacementSatisfied`, `ScaleInBlocked`,
    /// `NodeNeeded`, `Bootstrapped`, `Intact` or `Stalled`. The last is left out unless it is true.
    pub kind: &'static str,
    /// `Unknown` when the store could not be asked.
    pub status: Truth,
    /// One word.
    pub reason: &'static str,
    /// At most 512 characters.
    pub message: String,
}

/// The value of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truth {
    True,
    False,
    /// The operator cannot determine the value.
    Unknown,
}

/// A Kubernetes event for the users of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// One word.
    pub reason: &'static str,
    /// A sentence.
    pub note: String,
    /// Whether its type is `Warning`, otherwise `Normal`.
    pub warning: bool,
}

/// A move in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveStatus {
    pub group: GroupId,
    /// The node that gets a replica; none if the group only shrinks.
    pub add: Option<NodeId>,
    /// The node that loses its replica; none if the group only grows.
    pub remove: Option<NodeId>,
    pub phase: MovePhase,
    pub reason: MoveReason,
    pub since: Seconds,
}

/// The progress of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MovePhase {
    /// The learner is being added.
    AddLearner,
    /// The learner receives the log.
    CatchUp,
    /// The voters are being changed.
    Change,
    /// The old replica is being destroyed.
    Destroy,
}

/// A node, for its status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub state: NodeState,
    /// Number of groups in which the node is a voter.
    pub voters: u32,
    /// Number of groups in which the node is a learner.
    pub learners: u32,
    /// Number of groups that the node leads.
    pub leaders: u32,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// The node has not joined the cluster yet.
    Joining,
    /// The pod is ready, and the node answers.
    Serving,
    /// The node's replicas are being moved away.
    Draining,
    /// The node has no replicas, and is removed or stays drained.
    Drained,
    /// The node does not answer.
    Down,
    /// The node's disk is lost.
    Lost,
}

/// The numbers of groups by health.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// All specified groups, the catalog and the shards.
    pub total: u32,
    /// With the specified number of voters, all of them healthy.
    pub healthy: u32,
    /// With a quorum, but with too few voters or an unhealthy one.
    pub under_replicated: u32,
    /// Without a quorum.
    pub without_quorum: u32,
    /// With zones that break the placement rule.
    pub misplaced: u32,
    /// Ids of the groups that are not fully replicated, at most 32.
    pub unhealthy: Vec<GroupId>,
}
