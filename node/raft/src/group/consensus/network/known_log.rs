//! Shortens a new leader's search for the point where a follower's log matches its own.
//!
//! A new leader knows nothing of its followers. If one lacks the end of the log, openraft bisects the whole log with
//! requests that carry old entries, and the follower gets no write until then: 20 round trips for 10,000 entries. But the
//! first answer already says how much the follower has committed, and it would accept every request up to there. So those
//! are answered here.
//!
//! Such an answer can commit nothing, because it covers only what is committed. It confirms no leader either: only real
//! answers reach the [`QuorumClock`](crate::group::leader::quorum_clock::QuorumClock).

use dtkv_node_base::clock;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How long a reported commit index is trusted. The search follows the follower's answer at once. A later search has
/// another cause: the follower may have lost its log.
const VALID_FOR: Duration = Duration::from_secs(1);

/// What a leader knows to be committed in the log of one follower.
#[derive(Debug)]
pub(super) struct KnownLog {
    /// The leader's applied index, which caps what followers report. After a rollback that no peer has noticed, a
    /// returning replica may have committed different entries beyond it.
    applied_index: Arc<AtomicU64>,
    /// The index, and when the follower's answer arrived.
    committed: Mutex<Option<(u64, Instant)>>,
}

impl KnownLog {
    pub fn new(applied_index: Arc<AtomicU64>) -> KnownLog {
        KnownLog { applied_index, committed: Mutex::default() }
    }

    /// Records the commit index in a follower's answer. That is 0 if the follower knows of no commit, or runs an
    /// earlier release.
    pub fn record(&self, committed_index: u64) {
        let index = committed_index.min(self.applied_index.load(Ordering::Acquire));
        *self.committed.lock() = Some((index, clock::now()));
    }

    /// Whether a request that ends at this index can be answered locally.
    pub fn covers(&self, index: u64) -> bool {
        self.committed.lock().is_some_and(|(committed, at)| index < committed && at.elapsed() < VALID_FOR)
            && !planted::has(Mistake::CommittedLogSearched)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_answer_counts_and_not_for_long() {
        let known = KnownLog::new(Arc::new(AtomicU64::new(9)));
        known.record(7);
        assert!(known.covers(6) && !known.covers(7));
        known.record(0);
        assert!(!known.covers(0));
        *known.committed.lock() = Some((7, clock::now() - VALID_FOR));
        assert!(!known.covers(6));
    }

    #[test]
    fn a_follower_is_not_believed_beyond_what_the_leader_has_applied() {
        let known = KnownLog::new(Arc::new(AtomicU64::new(500)));
        known.record(1_000);
        assert!(known.covers(499) && !known.covers(500));
    }
}
