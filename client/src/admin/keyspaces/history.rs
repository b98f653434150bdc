//! Sets the limits of a keyspace's history. They are written to the catalog, and the leaders of the shards apply them.

use super::{Catalog, Retries, check_ready, not_yet, refused, shards_of};
use crate::admin::planner_input::leader_of;
use crate::admin::{Admin, GroupInfo, POLL_INTERVAL};
use crate::error::Error;
use crate::keyspace::SHARDS_MAX;
use crate::v1::{HistoryLimits, IdentityResponse, Keyspace};
use dtkv_contract::history::{
    DATA_FORMAT, QUOTA_PART, SIZE_BYTES_DEFAULT, SIZE_BYTES_MIN, UNRECOVERABLE_DATA_FORMAT,
};
use dtkv_health::widest_limits;
use tokio::time::Instant;

/// Leaders apply new limits in the background, which may take longer than a request.
const APPLY_TIMEOUT_MIN: std::time::Duration = std::time::Duration::from_secs(5);

impl Admin {
    /// Sets how much of its past a keyspace keeps; an age of 0 turns its history off. **Lower limits erase
    /// changes for good.** It returns once every shard has applied the limits, so the next write is recorded.
    ///
    /// # Errors
    /// `InvalidArgument` for limits out of range. `KeyspaceNotFound`. `Precondition` if a node is of an earlier release, or
    /// an operator manages the cluster. The outcome is unknown while a shard has no leader; its next one applies the limits.
    pub async fn keyspace_set_history(&self, name: &str, limits: HistoryLimits) -> Result<Keyspace, Error> {
        limits.check().map_err(Error::invalid)?;
        let change = |catalog: &Catalog, before: &Keyspace| {
            check_ready(before)?;
            // The next history begins with the default again.
            let refuses_unrecoverable = before.refuses_unrecoverable.filter(|_| limits.is_on());
            let after = Keyspace { history: Some(limits), refuses_unrecoverable, ..before.clone() };
            catalog.check_history_format(&after).map(|()| after)
        };
        let entry = self.change_keyspace(name, "history", change).await?;
        Box::pin(self.await_history(&entry)).await.map(|()| entry)
    }

    /// Sets whether a recursive remove that the history cannot hold is refused, unless it says that it is meant. A new
    /// history refuses them. It returns once every shard has applied the setting.
    ///
    /// # Errors
    /// `Precondition` if the keyspace keeps no history. See also [`Admin::keyspace_set_history`].
    pub async fn keyspace_set_refuses_unrecoverable(
        &self,
        name: &str,
        refuses: bool,
    ) -> Result<Keyspace, Error> {
        let change = |catalog: &Catalog, before: &Keyspace| {
            check_ready(before)?;
            if !before.keeps_history() {
                return Err(refused(format!(
                    "keyspace {name} keeps no history, so it holds no removal; turn one on first"
                )));
            }
            catalog.check_unrecoverable_format()?;
            Ok(Keyspace { refuses_unrecoverable: Some(refuses), ..before.clone() })
        };
        let entry = self.change_keyspace(name, "setting for unrecoverable removes", change).await?;
        Box::pin(self.await_history(&entry)).await.map(|()| entry)
    }

    /// Waits until the shards have the limits of the catalog, which another caller may have changed again.
    pub(super) async fn await_history(&self, entry: &Keyspace) -> Result<(), Error> {
        let unfinished = format!("the history of {} is set, but not yet in every shard", entry.name);
        let mut retries =
            Retries { number: Some(entry.number), has_written: true, ..Retries::new(self, unfinished) };
        retries.deadline = retries.deadline.max(Instant::now() + APPLY_TIMEOUT_MIN);
        loop {
            let attempt = async {
                let catalog = Catalog::open(self).await?;
                Ok(catalog.lagging_shard(retries.living_entry(&catalog, &entry.name)?))
            };
            match attempt.await {
                Ok(None) => return Ok(()),
                Ok(Some(_)) if Instant::now() < retries.deadline => tokio::time::sleep(POLL_INTERVAL).await,
                Ok(Some(shard)) => {
                    let why = format!("shard {shard} applies it once it has a leader; see dtkv status");
                    retries.back_off(not_yet(&why)).await?;
                }
                Err(error) => retries.back_off(error).await?,
            }
        }
    }
}

impl Catalog {
    /// Refuses a history while a node runs an earlier release, which would drop the limits from its copy of the entry.
    pub(super) fn check_history_release(&self, entry: &Keyspace) -> Result<(), Error> {
        // The disk format alone does not show the release, because a node keeps its old format for a moment after the
        // upgrade.
        match self.nodes.iter().find(|node| entry.history.is_some() && node.next_first_index == 0) {
            Some(IdentityResponse { node_id, version, .. }) => Err(refused(format!(
                "n{node_id} runs {version}; for a history, upgrade all nodes to 0.25.0 or later"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that the nodes have the data format for histories. A node switches to it shortly after it learns that all
    /// nodes support it, so the failure is transient.
    pub(super) fn check_history_format(&self, entry: &Keyspace) -> Result<(), Error> {
        self.check_history_release(entry)?;
        if entry.history.is_none() || self.nodes.iter().any(|node| node.disk_format_version >= DATA_FORMAT) {
            return Ok(());
        }
        let rule = format!("a history needs data format {DATA_FORMAT} on every node");
        self.check_all_answer(&rule)?;
        Err(not_yet(&format!("{rule}; start all nodes, upgrade them to 0.25.0 or later, and try again")))
    }

    /// Upgrade from 0.26.0: such a node would drop the setting from its copy of the entry.
    fn check_unrecoverable_format(&self) -> Result<(), Error> {
        if self.nodes.iter().any(|node| node.disk_format_version >= UNRECOVERABLE_DATA_FORMAT) {
            return Ok(());
        }
        Err(not_yet(&format!(
            "this setting needs data format {UNRECOVERABLE_DATA_FORMAT}; start all nodes, upgrade them to 0.27.0 or later, and \
             try again"
        )))
    }

    /// A shard whose leader does not report the limits of the entry.
    fn lagging_shard(&self, entry: &Keyspace) -> Option<u32> {
        entry.history?;
        let shards = shards_of(&entry.grown_to(SHARDS_MAX), &self.groups);
        (0..entry.shards_with_split()).find(|shard| {
            let group = shards.iter().find(|group| group.group_id == entry.group_id(*shard));
            match group.filter(|group| group.shard().is_some()) {
                Some(group) => leader_of(group).is_none_or(|it| entry.is_history_pending(it.history)),
                // The child of a split begins with the limits of its parent.
                None => *shard < entry.shards,
            }
        })
    }

    /// The entry with at least the limits that its shards have applied. An entry that was lost or is outdated would
    /// otherwise make them erase changes.
    pub(super) fn keeping_history(&self, entry: &Keyspace) -> Keyspace {
        let newest = |shard: &GroupInfo| shard.replicas.iter().max_by_key(|it| it.applied_index)?.history;
        let applied = Vec::from_iter(shards_of(entry, &self.groups).iter().filter_map(newest));
        widest_limits(&applied).map_or_else(|| entry.clone(), |applied| widened(entry, applied))
    }
}

/// Raises the limits of an entry to the applied ones, and its quota as far as these need.
fn widened(entry: &Keyspace, applied: HistoryLimits) -> Keyspace {
    let mut limits = entry.history.filter(HistoryLimits::is_on).unwrap_or(applied);
    limits.age_ms = limits.age_ms.max(applied.age_ms);
    let own_size = if limits.size_bytes == 0 { SIZE_BYTES_DEFAULT } else { limits.size_bytes };
    if own_size < applied.size_bytes || !entry.keeps_history() {
        // A quota may have made the size smaller than can be set.
        let is_default = applied.size_bytes == SIZE_BYTES_DEFAULT;
        limits.size_bytes = if is_default { 0 } else { applied.size_bytes.max(SIZE_BYTES_MIN) };
    }
    let quota_bytes = match entry.quota_bytes {
        0 => 0,
        quota => quota.max(applied.size_bytes * QUOTA_PART),
    };
    Keyspace { history: Some(limits), quota_bytes, ..entry.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_widened_only_as_far_as_its_shards_need() {
        const MIB: u64 = 1 << 20;
        let limits = |(age_ms, size)| HistoryLimits { age_ms, size_bytes: size * MIB };
        let entry = |(history, quota): (Option<(u64, u64)>, u64)| Keyspace {
            history: history.map(limits),
            quota_bytes: quota * MIB,
            ..Keyspace::default()
        };
        for (before, applied, after) in [
            ((Some((9, 0)), 40), (9, 10), (Some((9, 0)), 40)),
            ((Some((9, 100)), 0), (5, 10), (Some((9, 100)), 0)),
            ((Some((5, 100)), 0), (9, 10), (Some((9, 100)), 0)),
            ((Some((9, 0)), 0), (5, 100), (Some((9, 100)), 0)),
            ((Some((9, 0)), 8), (9, 10), (Some((9, 0)), 40)),
            ((Some((0, 0)), 0), (9, 10), (Some((9, 10)), 0)),
            ((None, 8), (9, 64), (Some((9, 0)), 256)),
        ] {
            assert_eq!(widened(&entry(before), limits(applied)), entry(after), "{before:?}");
        }
    }
}
