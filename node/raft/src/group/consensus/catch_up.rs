//! Tracks how far another member has caught up with the leader's log.
//!
//! Lag in entries is no reliable measure: twenty entries may hold all the data of a group, and a single missing one may
//! require a snapshot. So the leader records the end of its log, and waits until the member gets there.

use crate::group::Group;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use openraft::async_runtime::WatchReceiver;
use std::time::{Duration, Instant};

/// How often the leader polls the progress of a member that it waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);

impl Group {
    /// On a leader: the match index of a member, or 0. openraft may still be probing for the end of the member's log,
    /// so the commit index that the member has reported in this term counts too.
    pub(in crate::group) fn stored_by(&self, node: NodeId) -> u64 {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&node)?);
        matched.map_or(0, |id| id.index()).max(self.0.quorum.known_commit(node, metrics.current_term))
    }

    pub(super) fn entries_behind(&self, node: NodeId) -> u64 {
        self.0.log.last_index().saturating_sub(self.stored_by(node))
    }

    /// Waits until these members have the present log, and lack at most `lag_max` later entries. Returns one that has
    /// not got there by the deadline.
    ///
    /// # Errors
    /// NOT_LEADER.
    pub(super) async fn find_laggard(
        &self,
        nodes: &[NodeId],
        lag_max: u64,
        deadline: Instant,
    ) -> Result<Option<NodeId>, Failure> {
        let end = self.0.log.last_index();
        let lags = |node: &NodeId| self.stored_by(*node) < end || self.entries_behind(*node) > lag_max;
        loop {
            let laggard = nodes.iter().copied().find(lags);
            if laggard.is_none() || clock::now() >= deadline {
                return Ok(laggard);
            }
            if !self.is_leader() {
                return Err(Failure::not_leader(self.id(), self.leader()));
            }
            tokio::time::sleep(PROGRESS_INTERVAL).await;
        }
    }

    /// Describes a member's lag for an error message.
    pub(super) fn describe_lag(&self, node: NodeId) -> String {
        if self.0.transport.is_sending_snapshot(node, self.id()) {
            return format!("{node} is receiving a snapshot");
        }
        match self.stored_by(node) {
            0 => format!("{node} has not stored any entry"),
            _ => format!("{node} is not up to date (entries behind: {})", self.entries_behind(node)),
        }
    }
}
