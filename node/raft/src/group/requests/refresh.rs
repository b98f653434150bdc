//! Keeps stale reads recent: a replica that serves them asks the leader from time to time what is committed.

use crate::group::Group;
use crate::group::leader::leader_view::CommitMark;
use dtkv_node_base::clock;
use std::time::{Duration, Instant};

/// How long a read waits for the leader's answer and what it leads to. Then the read reports the older age.
const PATIENCE: Duration = Duration::from_millis(100);

/// One read asks, and the others wait for it.
#[derive(Debug, Default)]
pub struct Refresh(tokio::sync::Mutex<Option<Instant>>);

impl Group {
    /// Whether the data of this replica is recent enough for a stale read.
    pub(in crate::group) fn is_fresh(&self) -> bool {
        self.0.contact.data_age().is_some_and(|age| age <= self.fresh_for())
    }

    fn fresh_for(&self) -> Duration {
        Duration::from_millis(self.0.options.heartbeat_interval_ms)
    }

    /// Finds out what is committed, and waits until it is applied. Without an answer, nobody tries again for a while.
    pub(in crate::group) async fn refresh(&self) {
        let mut last = self.0.refresh.0.lock().await;
        if self.is_fresh() || last.is_some_and(|at| at.elapsed() < self.fresh_for()) {
            return;
        }
        let _ = tokio::time::timeout(PATIENCE, self.catch_up()).await;
        *last = Some(clock::now());
    }

    async fn catch_up(&self) {
        let at = clock::now();
        let Ok(index) = self.committed_index().await else { return };
        self.0.leader_view.expect(CommitMark { index, at });
        while self.0.leader_view.reached(self.0.replica.applied_index()).is_none_or(|mark| mark.at < at) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}
