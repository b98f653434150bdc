//! Distinguishes a slow learner from one that has failed. A copy may take hours, so the timeout counts from the last progress.

use super::{Learner, peer};
use crate::NodeId;
use dtkv_contract::v1::GroupStatus;

/// How long a learner may make no progress.
const STALL_MS: u64 = 60_000;
/// A learner reports no progress while it installs a snapshot, so its timeout grows by 1 ms for each of this many
/// bytes.
const INSTALLED_BYTES_PER_MS: u64 = 10_000;
/// A leader up to 0.25.0 does not report how much of a snapshot it has sent. Such a snapshot counts as progress for as
/// long as it would take at this rate.
const SENT_BYTES_PER_MS_MIN: u64 = 10;
/// How often a leader's snapshot may begin again, as after a restart of the learner, and still count as progress.
const RESTARTS_MAX: u32 = 2;
/// How long a learner may be unloaded. Its node loads it again if the memory was short only during the copy.
const UNLOADED_MS: u64 = 10_000;
/// How long the node of a loaded learner may be full. It needs a checkpoint and a compaction to free what the copy took.
const FULL_MS: u64 = 30_000;

/// Tracks the best progress that a driver has seen of one learner. Times are in ms. A clock that jumps back only delays
/// the timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    term: u64,
    least_unstored: u64,
    least_unapplied: u64,
    most_sent: u64,
    restarts: u32,
    began_at: u64,
    progressed_at: u64,
    /// When the learner was first seen unloaded. Never reset, because a learner that does not fit may alternate between
    /// loaded and unloaded.
    unloaded_since: Option<u64>,
    full_since: Option<u64>,
}

impl Progress {
    /// Starts tracking a learner that is added at `now`.
    pub fn new(now: u64) -> Progress {
        Progress {
            term: 0,
            least_unstored: u64::MAX,
            least_unapplied: u64::MAX,
            most_sent: 0,
            restarts: 0,
            began_at: now,
            progressed_at: now,
            unloaded_since: None,
            full_since: None,
        }
    }

    /// Returns the state of the learner on `node`, from the leader's status and, if it has answered, its own.
    pub fn observe(
        &mut self,
        now: u64,
        leader: &GroupStatus,
        node: NodeId,
        own: Option<&GroupStatus>,
    ) -> Learner {
        if own.is_some_and(|own| own.unloaded_bytes > 0) {
            let since = *self.unloaded_since.get_or_insert(now);
            return if now.saturating_sub(since) >= UNLOADED_MS {
                Learner::CannotLoad
            } else {
                Learner::Loading
            };
        }
        let state = Learner::of(leader, own);
        let is_ready = state == Learner::Loaded && super::has_log(leader, node);
        let bytes = leader.tree_bytes.max(leader.unloaded_bytes);
        let may_be_sending = is_sent_by_older_node(leader, node)
            && now.saturating_sub(self.began_at) <= STALL_MS + bytes / SENT_BYTES_PER_MS_MIN;
        if self.has_progressed(leader, node, own) || is_ready || may_be_sending {
            self.progressed_at = now;
        }
        let timeout = STALL_MS + bytes / INSTALLED_BYTES_PER_MS;
        if now.saturating_sub(self.progressed_at) > timeout { Learner::Stalled } else { state }
    }

    /// Corrects the result of [`Progress::observe`]. A node can load a replica into its reserve, but then refuses the
    /// writes of all its groups, so such a learner does not fit.
    pub fn check_reserve(&mut self, now: u64, learner: Learner, is_node_full: bool) -> Learner {
        if learner != Learner::Loaded {
            return learner;
        }
        if !is_node_full {
            self.full_since = None;
            return learner;
        }
        let since = *self.full_since.get_or_insert(now);
        if now.saturating_sub(since) >= FULL_MS { Learner::CannotLoad } else { Learner::Loading }
    }

    fn has_progressed(&mut self, leader: &GroupStatus, node: NodeId, own: Option<&GroupStatus>) -> bool {
        let Some(peer) = peer(leader, node) else { return false };
        if leader.term != self.term {
            // A new leader begins its snapshot again.
            self.term = leader.term;
            self.most_sent = 0;
        }
        let has_restarted = peer.snapshot_sent_bytes.is_some_and(|sent| sent < self.most_sent);
        if has_restarted && self.restarts < RESTARTS_MAX {
            self.restarts += 1;
            self.most_sent = 0;
        }
        let before = *self;
        if let Some(sent) = peer.snapshot_sent_bytes.filter(|sent| *sent > self.most_sent) {
            // The log grows during a snapshot, so the learner catches up from further behind than it was before.
            self.most_sent = sent;
            self.least_unstored = u64::MAX;
            self.least_unapplied = u64::MAX;
        }
        let applied = own.map_or(0, |own| own.applied_index);
        self.least_unstored = self.least_unstored.min(leader.commit_index.saturating_sub(peer.match_index));
        self.least_unapplied = self.least_unapplied.min(leader.commit_index.saturating_sub(applied));
        *self != before
    }
}

fn is_sent_by_older_node(leader: &GroupStatus, node: NodeId) -> bool {
    peer(leader, node).is_some_and(|peer| peer.snapshot_in_flight && peer.snapshot_sent_bytes.is_none())
}
