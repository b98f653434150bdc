//! Back-off for failed learners. Keeps a group off a node on which its learner has failed, so that the operator or the
//! CLI does not copy it there again and again.

use crate::input::PlacementInput;
use crate::{GroupId, NodeId};
use dtkv_contract::v1::Headroom;
use std::collections::BTreeMap;

/// Headroom varies a little all the time. It counts as grown only if it has risen by a tenth of the replica's memory,
/// and by at least this many bytes.
const GROWTH_BYTES_MIN: u64 = 4 << 20;
const GROWTH_DIVISOR: u64 = 10;

/// The learners that did not load or catch up. A node is tried again when it has more headroom, or after a back-off,
/// because the cause may have been the network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedLearners(BTreeMap<(GroupId, NodeId), Failure>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Failure {
    headroom: Headroom,
    retry_at: u64,
}

impl FailedLearners {
    /// Records a failure. `headroom` is that of the node before it got the learner. `retry_at` may be in any unit, as
    /// long as `expire` gets the same.
    pub fn record(&mut self, group: GroupId, node: NodeId, headroom: Headroom, retry_at: u64) {
        self.0.insert((group, node), Failure { headroom, retry_at });
    }

    /// Forgets the failures whose back-off has expired.
    pub fn expire(&mut self, now: u64) {
        self.0.retain(|_, failure| failure.retry_at > now);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Excludes each group from the nodes on which its learner has failed, unless their headroom has grown since.
    pub fn exclude_from(&self, input: &mut PlacementInput) {
        for (&(id, node), failure) in &self.0 {
            let (Some(group), Some(node_input)) = (input.groups.get_mut(&id), input.nodes.get(&node)) else {
                continue;
            };
            let step = (group.memory / GROWTH_DIVISOR).max(GROWTH_BYTES_MIN);
            let has_grown = |now: Option<u64>, then: Option<u64>| match (now, then) {
                (Some(now), Some(then)) => now >= then.saturating_add(step),
                _ => false,
            };
            let has_more = has_grown(node_input.headroom.memory_bytes, failure.headroom.memory_bytes)
                || has_grown(node_input.headroom.disk_bytes, failure.headroom.disk_bytes);
            if !has_more {
                group.excluded.insert(node);
            }
        }
    }
}
