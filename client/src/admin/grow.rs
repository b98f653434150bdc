//! Gives a restored or revived group its other voters.

use super::{Admin, POLL_INTERVAL};
use crate::error::Error;
use crate::v1::failure::Reason;
use crate::v1::{GroupStatus, NodeAddress};
use std::time::Duration;
use tokio::time::Instant;

/// A learner that lacks fewer entries gets its vote.
const LAG_MAX: u64 = 1_000;
/// How long a learner may get neither a snapshot nor closer to its leader.
const STALL_MAX: Duration = Duration::from_secs(60);

impl Admin {
    /// Adds these nodes to the voters of a group, once they have its data. It takes as long as the group is large.
    ///
    /// # Errors
    /// `Timeout` if a node makes no progress for a minute, `Precondition` if it refuses the replica.
    pub async fn add_voters(&self, group_id: u32, nodes: &[NodeAddress]) -> Result<(), Error> {
        let (mut least_lag, mut progressed) = (u64::MAX, Instant::now());
        loop {
            let status = self.group_status(group_id, true).await?;
            let GroupStatus { voters, learners, config_index, .. } = &status;
            let new: Vec<&NodeAddress> =
                nodes.iter().filter(|node| !voters.contains(&node.node_id)).collect();
            let is_new = |id: u64| new.iter().any(|node| node.node_id == id);
            let peers = || status.peers.iter().filter(|peer| is_new(peer.node_id));
            let lag =
                peers().map(|peer| status.commit_index.saturating_sub(peer.match_index)).max().unwrap_or(0);
            if lag < least_lag || peers().any(|peer| peer.snapshot_in_flight) {
                (least_lag, progressed) = (lag, Instant::now());
            }
            if status.config_committed && status.outgoing_voters.is_empty() {
                if new.is_empty() {
                    return Ok(());
                }
                if let Some(node) = new.iter().find(|node| !learners.contains(&node.node_id)) {
                    self.add_learner(group_id, (*node).clone(), Some(*config_index), false).await?;
                    least_lag = u64::MAX;
                    continue;
                }
                if lag < LAG_MAX && peers().filter(|peer| peer.match_index > 0).count() == new.len() {
                    let (promoted, learners): (Vec<u64>, _) = learners.iter().partition(|id| is_new(**id));
                    self.change_membership(
                        group_id,
                        *config_index,
                        [&voters[..], &promoted].concat(),
                        learners,
                    )
                    .await?;
                    return Ok(());
                }
            }
            if progressed.elapsed() > STALL_MAX {
                let message = format!(
                    "the new members of g{group_id} made no progress for {STALL_MAX:?}; see their logs"
                );
                return Err(Error::did_not_happen(Reason::Timeout, message));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
