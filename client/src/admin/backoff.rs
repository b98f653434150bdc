//! Backoff for replica placement: remembers the nodes on which steps have failed, so that the next plans avoid them.

use super::membership::{Fault, LearnerFailure};
use crate::v1::{Headroom, IdentityResponse};
use dtkv_planner::{FailedLearners, PlacementInput};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// A node on which a learner has failed gets that group again after this time, or once it has more headroom.
const LEARNER_BACKOFF: Duration = Duration::from_secs(600);
/// A node that has stalled takes replicas again once its disk waits less than this.
const DISK_WAIT_MS_MAX: u64 = 1_000;

pub(super) struct Backoff {
    began: Instant,
    learners: FailedLearners,
    stalled_nodes: BTreeSet<u64>,
    /// The groups whose last step has failed, but not because of its learner.
    pub failed_groups: BTreeSet<u32>,
}

impl Backoff {
    pub fn new() -> Backoff {
        Backoff {
            began: Instant::now(),
            learners: FailedLearners::default(),
            stalled_nodes: BTreeSet::new(),
            failed_groups: BTreeSet::new(),
        }
    }

    /// Records the failure of a learner. `before` is the input of the plan that has added the learner.
    pub fn record(&mut self, group: u32, failure: &LearnerFailure, before: &PlacementInput) {
        let headroom =
            before.nodes.get(&failure.node).map(|node_input| node_input.headroom).unwrap_or_default();
        let headroom = match failure.fault {
            // More disk space would not help.
            Fault::CannotLoad => Headroom { disk_bytes: None, ..headroom },
            _ => headroom,
        };
        if failure.fault == Fault::NodeStalled {
            self.stalled_nodes.insert(failure.node);
        }
        let retry_at = self.began.elapsed() + LEARNER_BACKOFF;
        self.learners.record(group, failure.node, headroom, retry_at.as_secs());
    }

    /// Keeps groups off the nodes on which they have failed, and all groups off the nodes that still stall.
    pub fn apply_to(&mut self, placement_input: &mut PlacementInput, nodes: &[IdentityResponse]) {
        self.learners.expire(self.began.elapsed().as_secs());
        self.learners.exclude_from(placement_input);
        for node in nodes {
            if node.health.as_ref().is_none_or(|health| health.disk_wait_ms < DISK_WAIT_MS_MAX) {
                self.stalled_nodes.remove(&node.node_id);
            }
        }
        for (id, node_input) in &mut placement_input.nodes {
            node_input.open &= !self.stalled_nodes.contains(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;
    use crate::v1::NodeHealth;
    use dtkv_planner::{GroupInput, NodeInput};

    /// Groups 1 and 2, and node 4.
    fn placement_input(memory_mib: u64, disk_mib: u64) -> PlacementInput {
        let headroom = Headroom { memory_bytes: Some(memory_mib << 20), disk_bytes: Some(disk_mib << 20) };
        PlacementInput {
            nodes: [(4, NodeInput { headroom, keeps_replicas: true, open: true, ..NodeInput::default() })]
                .into(),
            groups: [(1, GroupInput::default()), (2, GroupInput::default())].into(),
            ..PlacementInput::default()
        }
    }

    fn after(fault: Fault) -> Backoff {
        let mut backoff = Backoff::new();
        let failure = LearnerFailure { node: 4, fault, error: Error::invalid("why"), removal_error: None };
        backoff.record(1, &failure, &placement_input(100, 100));
        backoff
    }

    /// The groups that node 4 may get.
    fn allowed(backoff: &mut Backoff, mut placement_input: PlacementInput, disk_wait_ms: u64) -> Vec<u32> {
        let health = Some(NodeHealth { disk_wait_ms, ..NodeHealth::default() });
        backoff
            .apply_to(&mut placement_input, &[IdentityResponse { node_id: 4, health, ..Default::default() }]);
        let is_allowed =
            |id: &u32| placement_input.nodes[&4].open && placement_input.groups[id].excluded.is_empty();
        [1, 2].into_iter().filter(is_allowed).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_learner_that_did_not_fit_is_tried_again_with_more_memory_or_after_the_backoff() {
        let mut backoff = after(Fault::CannotLoad);
        assert_eq!(allowed(&mut backoff, placement_input(100, 900), 0), [2]);
        assert_eq!(allowed(&mut backoff, placement_input(200, 100), 0), [1, 2]);
        tokio::time::advance(LEARNER_BACKOFF).await;
        assert_eq!(allowed(&mut backoff, placement_input(100, 100), 0), [1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_node_takes_no_group_until_its_disk_works() {
        let mut backoff = after(Fault::NodeStalled);
        assert!(allowed(&mut backoff, placement_input(100, 100), 9_000).is_empty());
        assert_eq!(allowed(&mut backoff, placement_input(100, 100), 0), [2]);
    }
}
