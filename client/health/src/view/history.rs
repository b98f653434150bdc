//! The history of a keyspace, summed up over its shards.

use crate::GroupInfo;
use crate::shards::newest;
use dtkv_contract::v1::{HistoryLimits, HistoryStatus, Keyspace};
use dtkv_text::text::size;
use serde::Serialize;

const UNITS: [(&str, u64); 4] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];

/// The limits and the usage of a history, for output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct HistoryView {
    /// How long changes are kept.
    pub age_ms: u64,
    /// The limit for `used_bytes`, after applying the default and the quota. The shards divide it among them.
    pub size_bytes: u64,
    /// Whether the quota makes `size_bytes` smaller than the configured size.
    pub is_limited_by_quota: bool,
    /// Size in all reported shards. It does not count against the quota.
    pub used_bytes: u64,
    /// The earliest moment that all reported shards can read, in ms since the Unix epoch; 0 if none records yet.
    pub horizon_ms: u64,
    /// Whether the size limit evicts changes of some shard before they reach half of `age_ms`.
    pub is_cut_short: bool,
    /// Whether a recursive remove that the history cannot hold is refused, unless it says that it is meant.
    pub refuses_unrecoverable: bool,
}

impl HistoryView {
    /// Sums up one status of each shard. Returns `None` if the keyspace keeps no history.
    #[doc(hidden)]
    pub fn new(entry: &Keyspace, shards: &[HistoryStatus]) -> Option<HistoryView> {
        let of_shards = || widest_limits(shards);
        let limits = entry.history_in_effect().or_else(of_shards).filter(HistoryLimits::is_on)?;
        let without_quota = Keyspace { history: entry.history, ..Keyspace::default() }.history_in_effect();
        Some(HistoryView {
            age_ms: limits.age_ms,
            size_bytes: limits.size_bytes,
            is_limited_by_quota: without_quota.is_some_and(|set| set != limits),
            used_bytes: shards.iter().map(|shard| shard.used_bytes).sum(),
            horizon_ms: shards.iter().map(|shard| shard.horizon_ms).max().unwrap_or(0),
            is_cut_short: shards.iter().any(|shard| shard.is_cut_short),
            refuses_unrecoverable: entry
                .refuses_unrecoverable
                .unwrap_or_else(|| shards.iter().any(|shard| shard.refuses_unrecoverable)),
        })
    }

    pub(crate) fn of_groups(entry: &Keyspace, shards: &[GroupInfo]) -> Option<HistoryView> {
        HistoryView::new(entry, &Vec::from_iter(shards.iter().filter_map(|shard| newest(shard)?.history)))
    }

    /// The age as people type it, like `90d`.
    pub fn age(&self) -> String {
        let whole = UNITS.into_iter().find(|(_, ms)| self.age_ms.is_multiple_of(*ms));
        let (unit, ms) = whole.unwrap_or(("ms", 1));
        format!("{}{unit}", self.age_ms / ms)
    }

    /// `90d and at most 64.0 MiB`.
    pub fn limits(&self) -> String {
        format!("{} and at most {}", self.age(), self.size())
    }

    /// `90d, 1.0 MiB of 64.0 MiB`.
    pub fn usage(&self) -> String {
        format!("{}, {} of {}", self.age(), size(self.used_bytes), self.size())
    }

    pub(crate) fn size(&self) -> String {
        let cause = if self.is_limited_by_quota { " (a quarter of the quota)" } else { "" };
        format!("{}{cause}", size(self.size_bytes))
    }
}

/// The largest age and size limits among these shards, so that no shard would drop a change under them. `None` if no
/// shard has limits.
#[doc(hidden)]
pub fn widest_limits(shards: &[HistoryStatus]) -> Option<HistoryLimits> {
    shards.iter().filter_map(|shard| shard.limits).reduce(|a, b| HistoryLimits {
        age_ms: a.age_ms.max(b.age_ms),
        size_bytes: a.size_bytes.max(b.size_bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(age_ms: u64, size_bytes: u64) -> Option<HistoryLimits> {
        Some(HistoryLimits { age_ms, size_bytes })
    }

    #[test]
    fn the_entry_decides_on_the_limits_unless_it_has_none() {
        let shard = |used_bytes, horizon_ms| HistoryStatus {
            limits: limits(90_000, 1 << 20),
            used_bytes,
            horizon_ms,
            ..HistoryStatus::default()
        };
        let shown = |history, quota_bytes| {
            let entry = Keyspace { history, quota_bytes, ..Keyspace::default() };
            let view = HistoryView::new(&entry, &[shard(1, 7), shard(2, 5)])?;
            assert_eq!(view.horizon_ms, 7);
            Some(view.usage())
        };
        let day = limits(86_400_000, 0);
        assert_eq!(shown(day, 1 << 30).unwrap(), "1d, 3 B of 64.0 MiB");
        assert_eq!(shown(day, 8 << 20).unwrap(), "1d, 3 B of 2.0 MiB (a quarter of the quota)");
        assert_eq!(shown(None, 0).unwrap(), "90s, 3 B of 1.0 MiB");
        assert_eq!(shown(limits(0, 0), 0), None);
    }
}
