//! Faults of a group's leader. Each has two phases: another node becomes leader, then the old leader recovers.

use super::Cluster;
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderFault {
    /// The process is killed with SIGKILL, and restarted later.
    Kill,
    /// The process is paused with SIGSTOP. When it resumes, it still believes that it is the leader.
    Pause,
    /// The leader hands over leadership, as in a rolling restart.
    Transfer,
}

impl LeaderFault {
    /// Every kind of fault, once.
    pub const ALL: [LeaderFault; 3] = [LeaderFault::Kill, LeaderFault::Pause, LeaderFault::Transfer];

    /// Injects the fault, waits until another node leads the group, and returns the old leader.
    ///
    /// # Errors
    /// When the fault cannot be injected, or the same node becomes leader again.
    pub async fn begin(self, cluster: &mut Cluster, group: u32) -> Result<u64> {
        let leader = cluster.leader(group).await?;
        match self {
            LeaderFault::Kill => cluster.node_mut(leader).kill()?,
            LeaderFault::Pause => cluster.node_mut(leader).pause()?,
            LeaderFault::Transfer => {
                cluster.client().admin().transfer_leader(group, None).await?;
            }
        }
        let mut next = cluster.leader(group).await?;
        // The old leader may have responded just before it stopped, and the others may not have noticed yet.
        let deadline = Instant::now() + Duration::from_secs(20);
        while next == leader && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(100)).await;
            next = cluster.leader(group).await?;
        }
        ensure!(next != leader, "{self:?}: n{leader} leads g{group} again");
        Ok(leader)
    }

    /// Ends the fault: restarts or resumes the old leader.
    ///
    /// # Errors
    /// When the node does not recover.
    pub async fn end(self, cluster: &mut Cluster, leader: u64) -> Result<()> {
        match self {
            LeaderFault::Kill => cluster.restart(leader).await,
            LeaderFault::Pause => cluster.node_mut(leader).resume(),
            LeaderFault::Transfer => Ok(()),
        }
    }
}
