//! A `DtKvUnsafeRecovery` as plain data.

use crate::observed::{GroupId, LogEnd, NodeId};
use dtkv_client::admin::revival;
use dtkv_client::v1::GroupStatus;

/// Maximum number of groups in one proposal, so that it fits into a status.
const GROUPS_MAX: usize = 1_000;

/// A `DtKvUnsafeRecovery` object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The nodes that the user has named as lost.
    pub lost: Vec<NodeId>,
    /// The hash that the user has approved.
    pub approved: Option<String>,
    /// The proposal for the replicas of this observation. It is valid only if all other nodes have answered.
    pub current: Proposal,
    /// The status as it is stored in the object.
    pub status: RecoveryStatus,
}

/// The status of a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryStatus {
    pub phase: Phase,
    /// Empty while the recovery is pending. Once the recovery runs, this is the approved proposal.
    pub proposal: Proposal,
    /// The result, or what the recovery is waiting for.
    pub message: String,
}

/// The phase of a recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// There is no proposal.
    #[default]
    Pending,
    /// The proposal is waiting for approval.
    ProposalReady,
    /// The approved proposal is being carried out.
    Running,
    /// All groups of the proposal serve again.
    Completed,
}

/// The groups to revive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proposal {
    /// Covers the cluster, the lost nodes and every source.
    pub hash: String,
    /// By group.
    pub revivals: Vec<Revival>,
}

/// The revival of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revival {
    /// The replica that the group continues from.
    pub source: Source,
    /// The data that the revival gives up, in words.
    pub given_up: String,
    /// A node has reported the new generation.
    pub is_done: bool,
}

/// A surviving replica. Its node refuses the revival if any of this has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    pub group: GroupId,
    pub node: NodeId,
    pub end: LogEnd,
}

impl Proposal {
    /// Computes the proposal, in the same way as `dtkv group revive`. `time` formats ms since the Unix epoch.
    pub fn new(
        cluster_id: &str,
        lost: &[NodeId],
        replicas: &[GroupStatus],
        time: fn(u64) -> String,
    ) -> Proposal {
        let mut proposal = revival::propose(cluster_id, lost, replicas);
        proposal.revivals.truncate(GROUPS_MAX);
        let plain = |revival: &revival::Revival| {
            let from = revival.source;
            let end = LogEnd { generation: from.generation, term: from.last_term, index: from.last_index };
            let source = Source { group: from.group_id, node: from.node_id, end };
            Revival { source, given_up: revival.describe(time), is_done: false }
        };
        Proposal { hash: proposal.hash(), revivals: proposal.revivals.iter().map(plain).collect() }
    }

    /// Whether the proposal revives a group from this replica.
    pub fn has(&self, source: &Source) -> bool {
        self.revivals.iter().any(|revival| revival.source == *source)
    }
}
