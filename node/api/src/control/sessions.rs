//! Leaders trim the deduplication cache of their groups: the sessions of keyspaces that are beyond their limit, and idle
//! sessions and markers that no write has dropped.

use crate::quota::Quotas;
use dtkv_node_base::disk_format::FORMAT_TRIMMED_SESSIONS;
use dtkv_node_base::supervisor::Task;
use dtkv_node_engine::Engine;
use dtkv_node_raft::group::Group;
use dtkv_node_raft::store::Store;
use futures::{StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

const EXCESS_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// A trim frees this fraction more than it must, so that the next write does not need another one.
const HYSTERESIS_DIVISOR: u64 = 8;
const GROUPS_AT_ONCE: usize = 16;

pub(super) struct SessionUpkeep {
    pub store: Store,
    pub engine: Engine,
    pub quotas: Arc<Quotas>,
}

impl SessionUpkeep {
    /// Evicts answers and sessions of the keyspaces that are beyond their limit.
    pub async fn trim_excess_answers(&self, task: Task) -> Infallible {
        loop {
            tokio::time::sleep(EXCESS_INTERVAL).await;
            let trim = |(id, bytes_max)| async move {
                let Ok(group) = self.store.group(id) else { return };
                let is_too_large = || group.answers_bytes().saturating_sub(group.marker_bytes()) > bytes_max;
                self.trim(&group, bytes_max - bytes_max / HYSTERESIS_DIVISOR, is_too_large).await;
            };
            stream::iter(self.quotas.excessive_shards()).for_each_concurrent(GROUPS_AT_ONCE, trim).await;
            task.succeeded();
        }
    }

    /// Drops idle sessions and markers in all groups, with or without a quota.
    pub async fn drop_idle_sessions(&self, task: Task) -> Infallible {
        loop {
            tokio::time::sleep(IDLE_INTERVAL).await;
            for group in self.store.groups() {
                self.trim(&group, u64::MAX, || group.has_idle_sessions(IDLE_INTERVAL.as_millis() as u64))
                    .await;
            }
            task.succeeded();
        }
    }

    /// Trims sessions as long as `is_needed` holds and each step frees bytes. After a failure, the next round tries
    /// again.
    async fn trim(&self, group: &Group, bytes_max: u64, is_needed: impl Fn() -> bool) {
        let all_bytes = || group.answers_bytes() + group.copied_answers_bytes();
        while self.engine.format() >= FORMAT_TRIMMED_SESSIONS && group.is_leader() && is_needed() {
            let before = all_bytes();
            if group.trim_sessions(bytes_max).await.is_err() || all_bytes() >= before {
                return;
            }
        }
    }
}
