//! Leaders apply the catalog's history limits to the journals of their shards. A journal expires changes only when an
//! entry is applied, so they also commit empty entries to idle shards.

use super::catalog::CatalogFollower;
use dtkv_contract::v1::HistoryLimits;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{FORMAT_JOURNAL, FORMAT_UNRECOVERABLE_REMOVES};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::NewLimits;
use dtkv_node_base::peer_v1::journal_step::Step;
use dtkv_node_base::supervisor::Task;
use dtkv_node_engine::Engine;
use dtkv_node_raft::group::Group;
use dtkv_node_raft::store::Store;
use futures::{StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(2);
const GROUPS_AT_ONCE: usize = 64;

pub(super) struct JournalUpkeep {
    pub store: Store,
    pub engine: Engine,
    pub catalog: Arc<CatalogFollower>,
}

impl JournalUpkeep {
    pub async fn run(&self, task: Task) -> Infallible {
        loop {
            task.succeeded();
            tokio::time::sleep(INTERVAL).await;
            if self.engine.format() < FORMAT_JOURNAL || !self.store.catalog().exists() {
                continue;
            }
            let mut shards = self.store.groups();
            shards.retain(|group| {
                (group.has_journal() || self.wanted_limits(group, &HistoryLimits::default()).is_some())
                    && group.is_leader()
            });
            let maintain = |group: Group| async move {
                // After a failure, the next round tries again.
                let _ = self.set_journal_limits(&group).await;
                let _ = trim(&group).await;
            };
            stream::iter(shards).for_each_concurrent(GROUPS_AT_ONCE, maintain).await;
        }
    }

    /// The history limits in this node's copy of the catalog, and its setting for unrecoverable removes. `None` where the
    /// shard should keep its `present` ones.
    fn wanted_limits(&self, group: &Group, present: &HistoryLimits) -> Option<(HistoryLimits, Option<bool>)> {
        let name = &group.shard()?.shard.keyspace;
        let catalog = self.store.catalog();
        let entry = catalog.of_group(group.id().0).filter(|entry| entry.name == *name)?;
        let limits = entry.history_in_effect().filter(|_| !catalog.would_erase_history(entry, present))?;
        let can_refuse = entry.keeps_history() && self.engine.format() >= FORMAT_UNRECOVERABLE_REMOVES;
        Some((limits, entry.refuses_unrecoverable.filter(|_| can_refuse)))
    }

    /// Commits new limits, if they differ. Lower limits drop changes for good, so they must not come from a stale copy
    /// of the catalog. The step is a compare-and-set: it names the limits that the shard had before the catalog was
    /// read, and fails if another leader has set newer ones since.
    async fn set_journal_limits(&self, group: &Group) -> Result<(), Failure> {
        let (((present, replaces), refuses), _) =
            group.with_tree(|tree| (tree.journal().limits(), tree.journal().refuses_unrecoverable()))?;
        let differs = |(limits, setting): &(HistoryLimits, Option<bool>)| {
            *limits != present || *setting == Some(!refuses)
        };
        let other_limits = || self.wanted_limits(group, &present).filter(differs);
        if other_limits().is_none() {
            return Ok(());
        }
        self.catalog.refresh(clock::now() + TIMEOUT).await?;
        let Some((HistoryLimits { age_ms, size_bytes }, refuses_unrecoverable)) = other_limits() else {
            return Ok(());
        };
        let step = Step::Limits(NewLimits { age_ms, size_bytes, replaces, refuses_unrecoverable });
        group.commit_journal_step(Some(step), clock::now() + TIMEOUT).await
    }
}

/// Commits an empty entry if one is due, and more while they free something.
async fn trim(group: &Group) -> Result<(), Failure> {
    let mut bytes_before = u64::MAX;
    loop {
        let ((is_due, bytes), _) = group
            .with_tree(|tree| (tree.journal_needs_entry(group.entry_clocks()), tree.journal().bytes()))?;
        if !is_due || bytes >= std::mem::replace(&mut bytes_before, bytes) {
            return Ok(());
        }
        group.commit_journal_step(None, clock::now() + TIMEOUT).await?;
    }
}
