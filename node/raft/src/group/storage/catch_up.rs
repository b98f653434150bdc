//! Keeps the log after a snapshot until the follower that receives the snapshot has caught up. Otherwise the log could
//! be purged during the transfer, and the follower would need another snapshot.
//!
//! A follower that is slower than the writes never catches up, so the log is not kept for it: it gets one snapshot after
//! another.

use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Nothing is kept for a follower that has made no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The progress of followers that catch up from a snapshot.
#[derive(Debug, Default)]
pub struct CatchUp {
    followers: Mutex<FxHashMap<NodeId, Follower>>,
    /// The index up to which the log is to be purged.
    given_up: AtomicU64,
}

#[derive(Debug)]
struct Follower {
    index: u64,
    snapshots: u32,
    progress_at: Instant,
    /// Bytes of log that it lacked when it had its snapshot.
    first_backlog: Option<u64>,
    /// When a snapshot began that has failed, and when it failed.
    failed: Option<(Instant, Instant)>,
}

/// A guard for a snapshot in flight.
pub struct Sending {
    all: Arc<CatchUp>,
    to: NodeId,
}

impl CatchUp {
    /// Records that `to` is getting a snapshot up to `index`, until the guard is dropped.
    pub fn sending(self: &Arc<CatchUp>, to: NodeId, index: u64) -> Sending {
        let mut followers = self.followers.lock();
        let new =
            Follower { index, snapshots: 0, progress_at: clock::now(), first_backlog: None, failed: None };
        let follower = followers.entry(to).or_insert(new);
        follower.index = index;
        follower.snapshots += 1;
        follower.first_backlog = None;
        Sending { all: self.clone(), to }
    }

    /// Records the failure of a snapshot that began at this time.
    pub fn record_failure(&self, to: NodeId, began: Instant) {
        self.followers.lock().entry(to).and_modify(|follower| follower.failed = Some((began, clock::now())));
    }

    /// Whether a snapshot has just failed after taking longer than `limit`.
    pub fn has_broken_off(&self, to: NodeId, limit: Duration) -> bool {
        let failed = self.followers.lock().get(&to).and_then(|follower| follower.failed);
        failed.is_some_and(|(began, at)| at > began + limit && at.elapsed() < 2 * limit)
            && !planted::has(Mistake::FailingSnapshotAwaited)
    }

    /// The lowest index that a catching-up follower has; None if no follower is catching up. `matched` returns a
    /// follower's match index.
    pub fn index(&self, now: Instant, matched: impl Fn(NodeId) -> u64) -> Option<u64> {
        let mut followers = self.followers.lock();
        followers.retain(|node, follower| {
            let matched = matched(*node);
            if matched > follower.index {
                follower.index = matched;
                follower.progress_at = now;
            }
            follower.snapshots > 0 || now.saturating_duration_since(follower.progress_at) < STALL_TIMEOUT
        });
        followers.values().map(|follower| follower.index).min()
    }

    /// Stops retaining the log for followers whose backlog has grown by half, plus `slack` bytes, since their snapshot.
    /// `backlog` is the size of the log after an index.
    pub fn drop_slow(&self, slack: u64, backlog: impl Fn(u64) -> u64) {
        self.followers.lock().retain(|_, follower| {
            follower.snapshots > 0 || {
                let bytes = backlog(follower.index);
                let first = *follower.first_backlog.get_or_insert(bytes);
                bytes <= first + first / 2 + slack
            }
        });
    }

    /// The log is to be purged up to this index, even if a follower still needs it.
    pub fn give_up(&self, index: u64) {
        self.given_up.store(index, Ordering::Relaxed);
    }

    /// Whether a follower that has the log up to this index needs entries that are to be purged. openraft purges nothing
    /// while it sends any of them, so that follower's session must end.
    pub fn is_given_up(&self, index: u64) -> bool {
        index < self.given_up.load(Ordering::Relaxed) && !planted::has(Mistake::SlowFollowerPinsLog)
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        if let Some(follower) = self.all.followers.lock().get_mut(&self.to) {
            follower.snapshots -= 1;
            follower.progress_at = clock::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_stays_while_a_follower_gets_a_snapshot_and_while_it_catches_up() {
        let all = Arc::new(CatchUp::default());
        let began = clock::now();
        let after = |seconds| began + Duration::from_secs(seconds);
        assert_eq!(all.index(began, |_| 0), None);
        let sending = all.sending(NodeId(2), 100);
        assert_eq!(all.index(after(1_000), |_| 0), Some(100));
        drop(sending);
        assert_eq!(all.index(after(20), |_| 150), Some(150));
        assert_eq!(all.index(after(40), |_| 200), Some(200));
        assert_eq!(all.index(after(60), |_| 200), Some(200));
        assert_eq!(all.index(after(71), |_| 200), None);
    }

    #[test]
    fn nothing_is_kept_for_a_follower_that_falls_further_behind_after_its_snapshot() {
        let all = Arc::new(CatchUp::default());
        let is_kept = |backlog| {
            all.drop_slow(10, |_| backlog);
            all.index(clock::now(), |_| 0).is_some()
        };
        let sending = all.sending(NodeId(2), 100);
        assert!(is_kept(1) && is_kept(1_000), "the snapshot is on its way");
        drop(sending);
        assert!(is_kept(1_000) && is_kept(200) && is_kept(1_510));
        assert!(!is_kept(1_511));
    }

    #[test]
    fn the_slowest_follower_counts() {
        let all = Arc::new(CatchUp::default());
        let _sending = [all.sending(NodeId(2), 100), all.sending(NodeId(3), 80)];
        assert_eq!(all.index(clock::now(), |node| if node == NodeId(3) { 90 } else { 0 }), Some(90));
    }
}
